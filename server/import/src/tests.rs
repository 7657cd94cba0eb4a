//! Files as people save them.

use ottla_base::rng::Rng;

use crate::fuzz::{ENTRIES, read};

const ORDERS: &str = "id,이름,zip,price,day,paid,note\n\
    1,이서연,007,1234.5,2024-03-02,true,\"a, \"\"b\"\"\nc\"\n\
    2,Bob,01234,-3,2024-12-25,false,\n";
const RECORDS: [&str; 2] = [
    r#"{"id":1,"이름":"이서연","zip":"007","price":1234.5,"day":"2024-03-02","paid":true,"note":"a, \"b\"\nc"}"#,
    r#"{"id":2,"이름":"Bob","zip":"01234","price":-3.0,"day":"2024-12-25","paid":false,"note":null}"#,
];

fn values(file: impl AsRef<[u8]>, options: &[&str]) -> Vec<String> {
    read(file.as_ref(), options)
        .unwrap()
        .0
        .into_iter()
        .map(|record| record.value)
        .collect()
}

#[track_caller]
fn assert_refused(file: impl AsRef<[u8]>, options: &[&str], pieces: &[&str]) {
    let refusal = read(file.as_ref(), options).err().expect("it is refused");
    assert!(
        pieces.iter().all(|piece| refusal.contains(piece)),
        "{refusal}"
    );
}

#[test]
fn every_encoding_and_line_end_gives_the_same_records() {
    for end in ["\n", "\r\n", "\r"] {
        let text = ORDERS.replace('\n', end);
        let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| {
            Vec::from_iter(text.encode_utf16().flat_map(unit))
        };
        let files = [
            text.trim_end().as_bytes().to_vec(),
            format!("\u{feff}{text}").into_bytes(),
            utf16(&format!("\u{feff}{text}"), u16::to_le_bytes),
            utf16(&format!("\u{feff}{text}"), u16::to_be_bytes),
            encoding_rs::EUC_KR.encode(&text).0.into_owned(),
        ];
        for file in &files {
            assert_eq!(values(file, &[]), RECORDS);
        }

        let unmarked = utf16(&text, u16::to_le_bytes);
        assert_refused(&unmarked, &[], &["--encoding UTF-16LE"]);
        assert_eq!(values(&unmarked, &["--encoding", "UTF-16LE"]), RECORDS);
    }
}

#[test]
fn options_keep_a_text_as_it_is_written() {
    let options = ["--text", "note", "--keep-line-breaks"];
    let file = "id,note\r\n1,\" e\u{301}\r\nb\rc\n\"\r\n2,x\r\n";
    let records = [
        "{\"id\":1,\"note\":\" e\u{301}\\r\\nb\\rc\\n\"}",
        r#"{"id":2,"note":"x"}"#,
    ];
    assert_eq!(values(file, &options), records);
    assert_refused("id,note\r1,x\r", &options, &["line 1", "LF or CRLF"]);
}

#[test]
fn every_layout_gives_the_same_records() {
    let german = "id;이름;zip;price;day;paid;note\n1;이서연;007;1.234,5;02.03.2024;TRUE;\"a, \"\"b\"\"\nc\"\n\
        2;Bob;01234;-3;25.12.2024;FALSE;\n";
    let files = [
        format!("Orders of March\n\n{ORDERS}"),
        format!("Orders,,,,,,\nExported by,Kim,,,,,\n,,,,,,\n{ORDERS},,,,,,\n  \n"),
        format!("sep=;\n{german}"),
        german.replace(';', "\t"),
        ORDERS.replace(',', ", ").replace("a,  ", "a, "),
        ORDERS
            .replace("note\n", "note,\n")
            .replace("c\"\n", "c\",\n"),
        ORDERS
            .replace("2024-03-02", "3/2/2024")
            .replace("2024-12-25", "12/25/2024"),
        ORDERS
            .replace("1234.5", "\"1,234.50\"")
            .replace("-3,", "(3),"),
        ORDERS.replace("이서연", "\u{110b}\u{1175}서연"),
    ];
    for file in &files {
        assert_eq!(values(file, &[]), RECORDS, "{file}");
    }
}

#[test]
fn an_ambiguous_value_is_refused_with_its_line_and_the_option_that_decides() {
    let dates = "Title\nid,day\n\n1,01/01/2024\n2,01/02/2024\n";
    assert_refused(
        dates,
        &[],
        &["f.csv, line 5", "01/02/2024", "--dates dmy for 2024-02-01"],
    );
    assert_eq!(
        values(dates, &["--dates", "mdy"])[1],
        r#"{"id":2,"day":"2024-01-02"}"#
    );
    assert_eq!(
        values(dates, &["--text", "DAY"])[1],
        r#"{"id":2,"day":"01/02/2024"}"#
    );

    assert_eq!(
        values("a,b\n01/02/2024,13/02/2024\n", &[]),
        [r#"{"a":"2024-02-01","b":"2024-02-13"}"#]
    );
    for numbers in [
        "id;n\n1;1.234\n",
        "id,n\n1,\"1,234\"\n",
        "id,n\n1,\"1,2\"\n",
    ] {
        assert_refused(numbers, &[], &["line 2", "--decimal comma"]);
    }

    assert_eq!(
        values("id;n\n1;1.234\n", &["--decimal", "comma"]),
        [r#"{"id":1,"n":1234}"#]
    );
    assert_eq!(
        values("n,ip\n1.234,192.168.100.200\n", &[]),
        [r#"{"n":1.234,"ip":"192.168.100.200"}"#]
    );
}

#[test]
fn rows_that_may_be_no_records_are_refused() {
    let units = "item,weight\n,kg\na,1\nb,2\n";
    let totals = "item,weight\na,1\nb,2\n합계,3\n";
    assert_refused(units, &[], &["line 2", "--lines 3-"]);
    assert_refused(totals, &[], &["line 4", "--lines 2-3"]);
    assert_eq!(
        values(units, &["--lines", "3-"]),
        values(totals, &["--lines", "2-3"])
    );
    assert_refused("a,1\nb,2\n", &[], &["line 1", "--columns"]);
    assert_eq!(
        values("a,1\nb,2\n", &["--columns", "item,weight"]),
        values(units, &["--lines", "3-"])
    );
}

#[test]
fn a_resumed_import_has_the_types_of_the_whole_file() {
    let file = "zip,price\n007,1.5\n123,2\n";
    assert_eq!(
        values(file, &["--resume", "3"]),
        [r#"{"zip":"123","price":2.0}"#]
    );
}

#[test]
fn weak_evidence_changes_no_value_and_drops_no_row() {
    assert_refused(
        "code,n\n3.1,a\n3.10,b\n",
        &["--key", "code"],
        &["line 3", "--text"],
    );
    assert_refused(
        "version;sum\n1.2;1.234\n",
        &[],
        &["line 2", "--decimal comma"],
    );
    assert_refused("tags\na;b\nc;d\n", &[], &["line 1", "--header-line 2"]);
    assert_refused(
        "name,city,\nKim,Seoul,note\nLee,Busan,\n",
        &[],
        &["line 1", "--header-line 1"],
    );

    assert_eq!(
        values("ip;n\n10.100.200.101;2,5\n", &[]),
        [r#"{"ip":"10.100.200.101","n":2.5}"#]
    );
    assert_eq!(
        values("n,tel,grade\n1,+1.4155551230,2-\n", &[]),
        [r#"{"n":1,"tel":"+1.4155551230","grade":"2-"}"#]
    );
    assert_eq!(
        values("day\n26-Mar-02\n", &["--dates", "ymd"]),
        [r#"{"day":"2026-03-02"}"#]
    );
}

#[test]
fn a_broken_file_is_refused_with_its_line() {
    assert_refused("a,b\n1,x\n2,\"y\n3,z\n", &[], &["line 3", "never closed"]);
    assert_refused("a,b\n1,x\n2,\"y\"z\n", &[], &["line 3", "closing quote"]);
    assert_refused("a,b\n1,x\n2,y\n3,z,z\n", &[], &["line 4", "3 fields"]);
    assert_refused("a,b\n1,x\n2,y\n3\n", &[], &["line 4", "--short-rows"]);
    assert_refused(b"a,b\r1,x\r2,M\xfcller\r", &[], &["line 3", "--encoding"]);
    assert_refused(
        encoding_rs::GBK.encode("a,b\n1,中文数据文件\n").0,
        &[],
        &["line 2", "--encoding"],
    );
    assert_refused(b"a,b\n1,20 \xb0C\n", &[], &["line 2", "--encoding"]);
    assert_refused("a,b\n1,x\n,y\n", &["--key", "a"], &["line 3", "no value"]);
    assert_refused("a,b\n1,x\n", &["--key", "c"], &[r#""a", "b""#]);
    assert_refused("PK\x03\x04", &[], &["workbook"]);
    assert_refused("", &[], &["is empty"]);
    assert_refused("a,b\n", &[], &["no records"]);
}

#[test]
fn the_summary_says_what_was_changed_or_left_as_text() {
    let (records, summary) = read(
        b"Title\n,n,N,code\n0,1,5 kg,1\n1,NA,6 kg,2\n2,3,7 kg,x\n",
        &[],
    )
    .unwrap();
    assert_eq!(
        records[1].value,
        r#"{"column_1":1,"n":null,"N_2":"6 kg","code":"2"}"#
    );

    for piece in [
        "Line 1 is left out",
        "taken for null",
        "have a unit",
        "\"x\" on line 5 is no number",
    ] {
        assert!(summary.contains(piece), "{summary}");
    }
}

#[test]
fn json_lines_are_sent_as_they_are() {
    let file = "\u{feff}{\"id\": \"a\", \"n\": 0.10}\r\n\r\n{\"id\":7,\"n\":2}";
    let keyed = |keys: &[&str]| {
        Vec::from_iter(
            read(file.as_bytes(), keys)
                .unwrap()
                .0
                .into_iter()
                .filter_map(|record| record.key),
        )
    };
    assert_eq!(
        values(file, &[]),
        [r#"{"id": "a", "n": 0.10}"#, r#"{"id":7,"n":2}"#]
    );

    assert_eq!(keyed(&["--key", "id"]), ["a", "7"]);
    assert_eq!(
        keyed(&["--key", "id", "--key", "n"])[0],
        r#"{"id":"a","n":0.10}"#
    );
    assert_refused("{\"a\":1}\n{\"a\":\n", &[], &["line 2"]);
    assert_refused("{\n\"a\":1\n}\n", &[], &["line 1", "jq"]);
}

#[test]
fn a_json_array_gives_a_record_for_each_object() {
    let records = [
        r#"{"id":"a \" ],\\","n":0.10}"#,
        r#"{"id":7,"in":[{"x":null}]}"#,
    ];
    let pretty = "\n[\n  {\n    \"id\": \"a \\\" ],\\\\\",\r\n\t\"n\": 0.10\n  },\n  {\"id\": 7, \"in\": [ {\"x\": null} ]}\n]\n";
    let compact = format!("[{}]", records.join(","));
    for file in [pretty, &compact] {
        assert_eq!(values(file, &[]), records);
        assert_eq!(values(file, &["--resume", "2"]), records[1..]);
        assert_refused(file, &["--key", "n"], &["object 2", "no value"]);
    }

    assert_refused(
        "[{\"a\":1},\n{\n\"a\":1 2}]",
        &[],
        &["line 3", "no valid JSON"],
    );
    assert_refused("[{\"a\":1},\n2]", &[], &["line 2", "must be a JSON object"]);
    assert_refused("[{\"a\":1}\n{\"a\":2}]", &[], &["line 2", "a comma"]);
    assert_refused("[{\"a\":1}]\n[{\"a\":2}]", &[], &["line 2", "goes on"]);
    assert_refused("[{\"a\":1}", &[], &["ends before"]);
    assert_refused("[{\"a\":", &[], &["ends within"]);
    assert_refused("[ ]", &[], &["no records"]);
}

/// Returns the values of a file's last column.
fn last_column(file: impl AsRef<[u8]>) -> Vec<String> {
    let last = |value: &String| {
        value
            .rsplit(':')
            .next()
            .unwrap()
            .trim_end_matches('}')
            .to_owned()
    };
    Vec::from_iter(values(file, &[]).iter().map(last))
}

#[test]
fn a_written_decimal_mark_makes_a_fractional_number() {
    assert_eq!(
        last_column("id,n\n1,0.00\n2,1000.00\n3,7\n"),
        ["0.0", "1000.0", "7.0"]
    );
    assert_eq!(last_column("id;n\n1;1.000,00\n"), ["1000.0"]);
    assert_eq!(last_column("id,n\n1,\"1,000,000\"\n"), ["1000000"]);
}

#[test]
fn a_number_with_one_reading_is_accepted() {
    let table: [(&str, &[&str]); 7] = [
        ("id,n\n1,\"-2,56\"\n2,\"1,395\"\n", &["-2.56", "1.395"]),
        ("id,n\n1,\"21,5\"\n2,3\n", &["21.5", "3.0"]),
        ("fee,n\n\"0,50\",\"1,395\"\n", &["1.395"]),
        ("fee,n\n0.50,\"1,395\"\n", &["1395"]),
        ("id,n\n1,\"1,395\"\n2,987\n", &["1395", "987"]),
        ("지역,n\n서울,\"1,395\"\n", &["1395"]),
        ("요금,n\n\"0,50\",\"1,395\"\n", &["1.395"]),
    ];
    for (file, numbers) in table {
        assert_eq!(last_column(file), numbers, "{file}");
    }

    assert_eq!(
        last_column(encoding_rs::EUC_KR.encode("city,n\n서울,\"1,395\"\n").0),
        ["1395"]
    );
    assert!(
        read(table[4].0.as_bytes(), &[])
            .unwrap()
            .1
            .contains(r#""1,395", taken for 1395"#)
    );

    for file in [
        "id,n\n1,\"1,395\"\n2,2\n",
        "id;n\n1;1,395\n2;987\n",
        "지역;n\n서울;1,395\n",
    ] {
        assert_refused(file, &[], &["line 2", "ambiguous"]);
    }
}

#[test]
fn a_dash_among_numbers_is_null() {
    let file = "city,sign,none,n\na,+,-,-\nb,-,-,12\nc,+,-,–\n";
    let (records, summary) = read(file.as_bytes(), &[]).unwrap();
    assert_eq!(
        records[1].value,
        r#"{"city":"b","sign":"-","none":"-","n":12}"#
    );
    assert_eq!(last_column(file), ["null", "12", "null"]);
    assert_eq!(summary.matches("Note:").count(), 1, "{summary}");
    assert!(
        summary.contains(r#""n" has 2 values "-", taken for null"#),
        "{summary}"
    );

    assert_refused(
        "item,weight,n\n,kg,-\na,1,1\n",
        &[],
        &["line 2", "part of the header"],
    );
    assert_refused(
        "item,weight,n\na,1,1\n합계,1,-\n",
        &[],
        &["line 3", "totals"],
    );
}

#[test]
fn an_avro_schema_has_the_types_that_were_found() {
    let table = [
        ("1 st,n\n1.5,2\n", "_1_st decimal(18,2), n long"),
        (
            "a,b\n1.2500,0.30000000000000004\n",
            "a decimal(18,4), b decimal(38,17)",
        ),
        (
            "a,b,text\n1e-300,,2026-03-01\n",
            "a double, b string, text string",
        ),
        (
            "a,text\n2026-03-01 09:00Z,x\n2026-03-01 09:00,x\n",
            "a string, text string",
        ),
        (
            r#"{"a":"2026-03-01","b":1e3,"text":"2026-03-01"}"#,
            "a date, b double, text string",
        ),
        (
            r#"{"a":"2026-03-01T09:00:00.1234567","b":18446744073709551616}"#,
            "a local-timestamp-nanos, b decimal(38,0)",
        ),
    ];

    for (file, fields) in table {
        let text: &[&str] = if file.contains("text") {
            &["--text", "text"]
        } else {
            &[]
        };
        let (_, summary) = read(file.as_bytes(), &[&["--format", "avro"], text].concat()).unwrap();
        assert!(
            summary.contains(&format!("The Avro schema has {fields}.")),
            "{summary}"
        );
    }

    assert_refused(
        "a b,a-b\n1,2\n",
        &["--format", "avro"],
        &["the same name in Avro"],
    );
}

#[test]
fn damaged_files_cause_no_panic() {
    let mut rng = Rng::from_seed(1);
    let letters = b",;\"\n\r .-:/e0T{\xff\0";
    let files = [
        ORDERS.replace("12-25", "12-25 09:05:07.5+09:00"),
        format!("[{}]", RECORDS.join(",\n")),
    ];

    for file in files.iter().cycle().take(1000) {
        let mut file = file.clone().into_bytes();
        for _ in 0..=rng.below(6) {
            let at = rng.below(file.len() as u64) as usize;
            file[at] = letters[rng.below(letters.len() as u64) as usize];
        }
        ENTRIES[0].1(&file);
    }
}
