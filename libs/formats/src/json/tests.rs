//! JSON against serde's parser, Jackson's bytes, and ksqlDB's rules.

use super::{Decoder, Json, MAX_DEPTH, Mapping, Reader, Writer};
use crate::{Schema, Value, decimal};

#[test]
fn a_tree_keeps_order_and_digits() {
    let text =
        r#"{"z":1.10,"a":[123456789012345678901234567890,-0,1E+400],"한글":"\u0001\n\"😀","e":{}}"#;
    assert_eq!(
        Json::parse(format!("\u{feff} {text}\r\n"))
            .unwrap()
            .to_string(),
        text
    );
}

/// The reader takes a string in steps of 8, 32 and single bytes, so each piece is tried at every
/// position of several such steps, and at several distances from the end of the text.
#[test]
fn a_long_string_is_read_as_serde_does_whatever_stands_at_any_position() {
    let texts = [
        "",
        r#"\""#,
        r"\\",
        r"\n",
        r"\u00e9",
        r"\ud83d\ude00",
        r"\x",
        "é",
        "가",
        "😀",
    ];

    let bytes = (0..=b'#').chain([b'[', b'\\', b']', 0x7f, 0x80, 0x9f, 0xa2, 0xdc, 0xff]);
    let pieces = texts
        .into_iter()
        .map(|text| text.as_bytes().to_vec())
        .chain(bytes.map(|byte| vec![byte]));
    for piece in pieces {
        for before in 0..128 {
            for after in [0, 1, 7, 8, 30, 31, 32, 70] {
                let mut text = format!("\"{}", "a".repeat(before)).into_bytes();
                text.extend(&piece);
                text.extend("z".repeat(after).bytes());
                for end in ["", "\"", "\"                                "] {
                    let text = [text.as_slice(), end.as_bytes()].concat();
                    let mut reader = Reader::new(&text);
                    let string = reader.string().ok();
                    let read = if reader.at_end() { string } else { None };
                    let expected = serde_json::from_slice::<String>(&text).ok();
                    assert_eq!(
                        read.as_deref(),
                        expected.as_deref(),
                        "{}",
                        text.escape_ascii()
                    );
                }
            }
        }
    }
}

#[test]
fn a_record_escapes_surrogates_as_jackson_does() {
    let mut writer = Writer::record();
    writer.string("가😀\u{1f}/");
    let text = writer.finish();
    assert_eq!(text, r#""가\uD83D\uDE00\u001F/""#);
    assert_eq!(Json::parse(text).unwrap().as_str(), Some("가😀\u{1f}/"));
}

#[test]
fn errors_have_their_places() {
    for (text, message) in [
        (
            "{\n \"가\": tru}",
            "line 2, column 7: expected a value, but found 't'",
        ),
        ("[1,]", "line 1, column 4: expected a value, but found ']'"),
        (
            "{\"a\":1,}",
            "line 1, column 8: expected a field's name in double quotes, but found '}'",
        ),
        (
            "\"a\nb\"",
            "line 1, column 3: expected the '\"' that ends the string, but found the byte 0x0a",
        ),
        (
            "01",
            "line 1, column 2: expected the end of the text, but found '1'",
        ),
        (
            "",
            "line 1, column 1: expected a value, but found the end of the text",
        ),
    ] {
        assert_eq!(Json::parse(text).unwrap_err().to_string(), message);
    }
}

#[test]
fn depth_and_numbers_are_bounded() {
    assert!(Json::parse("[".repeat(MAX_DEPTH) + &"]".repeat(MAX_DEPTH)).is_ok());
    assert!(
        Json::parse("[".repeat(1 << 20))
            .unwrap_err()
            .message
            .contains("nested")
    );
    assert!(
        Json::parse("9".repeat(5000))
            .unwrap_err()
            .message
            .contains("longer")
    );
    assert!(decimal::parse("1e999999999").is_err());
}

#[test]
fn defaults_cannot_multiply_a_record() {
    let element = Schema::array(Schema::int8()).with_default(vec![Value::Int8(0); 10_000]);
    let text = format!("[{}null]", "null,".repeat(10_000));
    let error = Mapping::default()
        .decode(Some(&Schema::array(element)), text.as_bytes())
        .unwrap_err();
    assert!(error.message().contains("MAX_RECORD_VALUES"), "{error}");

    let error = Json::parse(format!(
        "[{}0]",
        "0,".repeat(crate::budget::MAX_RECORD_VALUES)
    ))
    .unwrap_err();
    assert!(error.message.contains("MAX_RECORD_VALUES"), "{error}");
}

#[test]
fn a_number_that_would_lose_digits_is_refused() {
    let schema = Schema::structure([("n", Schema::int8())]);
    let read = |text: &str| Mapping::default().decode(Some(&schema), text.as_bytes());
    assert_eq!(
        read(r#"{"n": 7.0}"#),
        Ok(Value::Struct(vec![Value::Int8(7)]))
    );

    let error = read(r#"{"n": 300}"#).unwrap_err();
    assert_eq!(
        error.to_string(),
        "field n: the schema says INT8, but the JSON has the number 300"
    );

    let large = b"[18446744073709551616]";
    let value = Mapping::default().decode(None, large).unwrap();
    assert_eq!(Mapping::default().encode(None, &value).unwrap(), large);
}

fn columns() -> Schema {
    let price = Schema::decimal(2).with_parameter(Schema::PRECISION, "4");
    Schema::structure([
        ("ID", Schema::int32()),
        ("id", Schema::string()),
        ("PRICE", price),
        ("이름", Schema::string()),
    ])
}

fn row(decoder: &Decoder, text: &str) -> String {
    decoder.decode(text.as_bytes()).map_or_else(
        |error| error.to_string(),
        |row| crate::java::to_string(Some(&columns()), &row),
    )
}

#[test]
fn a_decoder_coerces_as_ksqldb_does() {
    let decoder = Decoder::new(&columns());
    for (text, expected) in [
        (
            r#"{"Id": "7", "price": 1.5, "other": [{}]}"#,
            "Struct{ID=7,PRICE=1.50}",
        ),
        (r#"{"id": 7.9}"#, "Struct{ID=7,id=7.9}"),
        (r#"{"ID": 1, "id": 2, "iD": 3}"#, "Struct{ID=1,id=2}"),
        (
            r#"{"이름": {"b": [1, "x"], "a": null}}"#,
            r#"Struct{이름={"b":[1,"x"],"a":null}}"#,
        ),
        (
            r#"{"\u0049D": 1, "이름": [1, "x"]}"#,
            "Struct{ID=1,이름=[1, x]}",
        ),
        (
            r#"{"ID": 2147483648}"#,
            "field ID: the schema says INT32, but the JSON has the number 2147483648",
        ),
        (
            r#"{"PRICE": 100}"#,
            "field PRICE: the schema says DECIMAL(4, 2), but the JSON has the number 100",
        ),
    ] {
        assert_eq!(row(&decoder, text), expected, "{text}");
    }
}

#[test]
fn a_decoder_passes_over_other_columns_and_counts_misfits() {
    assert_eq!(
        row(
            &Decoder::new(&columns()).only([2]),
            r#"{"ID": true, "PRICE": 1}"#
        ),
        "Struct{PRICE=1.00}"
    );

    let lenient = Decoder::new(&columns()).lenient();
    let mut misfits = 0;
    let row = lenient.decode_counting(br#"{"ID": 1.5, "PRICE": {"a": 1}}"#, &mut misfits);
    assert_eq!((row, misfits), (Ok(Value::Struct(vec![Value::Null; 4])), 2));
    assert!(lenient.decode(br#"{"ID": 1, "other": [1 2]}"#).is_err());
}
