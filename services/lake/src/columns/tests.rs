use arrow_cast::display::{ArrayFormatter, FormatOptions};
use ottla_base::rng::Rng;
use ottla_formats::codec::{Codec, Options};
use ottla_formats::registry::{Definition, MemoryRegistry, Registry as _};
use ottla_formats::wire::{self, SchemaId};
use ottla_formats::{Format, ParsedSchema};

use super::*;
use crate::decoder::{Decoder, RowError};
use crate::fuzz::record;
use crate::settings::Mode;

fn empty() -> Columns {
    Columns::empty().unwrap()
}

fn decoder(mode: Option<Mode>, registry: Arc<MemoryRegistry>) -> Decoder {
    Decoder::new(
        "orders",
        mode,
        &Default::default(),
        Some(registry),
        Default::default(),
    )
}

/// A line for each column but `_kafka`: its name, type and values.
fn shown(columns: &mut Columns) -> Vec<String> {
    let (schema, batch) = columns.take_batch().unwrap();
    let options = FormatOptions::default().with_null("-");
    let columns = schema
        .as_struct()
        .fields()
        .iter()
        .zip(batch.columns())
        .filter(|(it, _)| it.name != KAFKA);
    let line = |(field, array): (&Arc<NestedField>, _)| {
        let formatter = ArrayFormatter::try_new(array, &options).unwrap();
        let values: Vec<_> = (0..batch.num_rows())
            .map(|row| formatter.value(row).to_string())
            .collect();
        format!(
            "{} {} = {}",
            field.name,
            type_text(&field.field_type),
            values.join(" | ")
        )
    };
    columns
        .map(|(field, array)| line((field, array.as_ref())))
        .collect()
}

fn json(columns: &mut Columns, records: &[&str]) -> Vec<String> {
    for text in records {
        columns.set_json(Object::new(text.as_bytes()).unwrap());
        columns.end_row("id", &record(0, text.as_bytes()));
    }
    shown(columns)
}

#[test]
fn columns_are_added_as_their_values_come() {
    let records = [
        r#"{"id":9223372036854775807,"고객":{"이름":"김"},"note":null}"#,
        r#"{"items":[{"n":1},null,{"n":2,"on":true}],"고객":{"등급":[1.5]},"id":-1}"#,
        "{}",
    ];
    let expected = [
        "id long = 9223372036854775807 | -1 | -",
        "고객 struct<이름: string, 등급: list<double>> = {이름: 김, 등급: -} | {이름: -, 등급: [1.5]} | -",
        "items list<struct<n: long, on: boolean>> = - | [{n: 1, on: -}, -, {n: 2, on: true}] | -",
    ];
    assert_eq!(json(&mut empty(), &records), expected);
}

#[test]
fn a_value_that_fits_no_column_is_in_the_rest_at_its_place() {
    let records = [
        r#"{"a":1,"s":{"b":"x"},"l":[1]}"#,
        r#"{"a":"하나","s":{"b":2,"c":[]},"l":[2,"x",3],"a":4,"a":5}"#,
    ];
    let expected = [
        "a long = 1 | 4",
        "s struct<b: string, b__long: long> = {b: x, b__long: -} | {b: -, b__long: 2}",
        "l list<long> = [1] | [2, -, 3]",
        "a__string string = - | 하나",
        r#"_rest string = - | {"a":"하나","s":{"b":2,"c":[]},"l":[null,"x",null],"a":5}"#,
    ];
    assert_eq!(json(&mut empty(), &records), expected);
}

#[test]
fn no_digit_of_a_number_is_lost() {
    let mut columns = empty();
    let first = [
        r#"{"price":10,"id":9007199254740993}"#,
        r#"{"price":10.5,"id":0.5,"big":18446744073709551616}"#,
    ];
    let expected = [
        "price double = 10.0 | 10.5",
        "id long = 9007199254740993 | -",
        "id__double double = - | 0.5",
        "big decimal(38, 0) = - | 18446744073709551616",
    ];
    assert_eq!(json(&mut columns, &first), expected);

    let later = [
        "9007199254740993",
        "0.1234567890123456789",
        "1e400",
        "1e-400",
    ];

    for number in later {
        let lines = json(
            &mut columns,
            &[&format!(r#"{{"price":{number},"id":7.00}}"#)],
        );
        assert_eq!(lines[..2], ["price double = -", "id long = 7"]);
        assert_eq!(
            lines.iter().filter(|line| line.contains(number)).count(),
            1,
            "{lines:?}"
        );
    }
}

#[test]
fn a_name_that_a_reader_could_mistake_gets_no_column() {
    let lines = json(
        &mut empty(),
        &[r#"{"a":{"b":1},"A":2,"a.b":3,"x.y":4,"_kafka":5,"_Rest":6,"_pos":7,"":8}"#],
    );
    let rest = r#"_rest string = {"A":2,"a.b":3,"_kafka":5,"_Rest":6,"_pos":7,"":8}"#;
    assert_eq!(lines, ["a struct<b: long> = {b: 1}", "x.y long = 4", rest]);
}

#[test]
fn fields_and_depth_are_bounded() {
    let wide: Vec<_> = (0..=fields::FIELDS_MAX)
        .map(|index| format!(r#""f{index}":1"#))
        .collect();
    let lines = json(&mut empty(), &[&format!("{{{}}}", wide.join(","))]);
    assert_eq!(
        (lines.len(), &*lines[1_000]),
        (1_001, r#"_rest string = {"f1000":1}"#)
    );

    let deep = format!("{}1{}", r#"{"a":"#.repeat(200), "}".repeat(200));
    assert_eq!(
        json(&mut empty(), &[&deep]),
        [format!("_rest string = {deep}")]
    );
}

#[test]
fn empty_structs_do_not_multiply_with_the_members_of_one() {
    let wide: Vec<_> = (0..900)
        .map(|index| format!(r#""f{index}":true"#))
        .collect();
    let text = format!(
        r#"{{"l":[{{{}}}{}]}}"#,
        wide.join(","),
        ",{}".repeat(100_000)
    );
    let mut columns = empty();
    columns.set_json(Object::new(text.as_bytes()).unwrap());
    assert!(columns.growth.structs < 10_000 && columns.unplaced.is_some());
}

#[test]
fn mutated_records_never_break_a_batch() {
    let seed = "{\"a\":1,\"s\":{\"b\":[1.5,{\"c\":null}],\"한\":\"\\ud83d\"},\"l\":[[],[{\"a\":true}]]}\n\n\
        {\"a\":[1],\"s\":{\"B\":2,\"b\":[]},\"s.b\":1e3}\n{\"l\":[[{\"a\":{}},{\"z\":-0}],7]}\n/a?b\n\
        AWS4-HMAC-SHA256 Credential=k/d/r,SignedHeaders=host,Signature=00\n20130524T000000Z\nh\nx";
    let mut rng = Rng::from_seed(61);
    for _ in 0..300 {
        let mut bytes = seed.as_bytes().to_vec();
        for _ in 0..rng.below(4) {
            let [to, from] = [(); 2].map(|()| rng.below(bytes.len() as u64) as usize);
            bytes[to] = if rng.chance(1, 8) {
                rng.next_u64() as u8
            } else {
                bytes[from]
            };
        }

        let request = bytes.splitn(5, |byte| *byte == b'\n').last().unwrap();
        for (_, entry) in crate::fuzz::ENTRIES {
            [&*bytes, request].into_iter().for_each(entry);
        }
    }
}

/// Registers a schema, and gives a record of it.
fn registered(
    registry: &MemoryRegistry,
    format: Format,
    schema: &str,
    json: &str,
) -> ConsumerRecord {
    let subject = format!("s{}", registry.subjects().unwrap().len());
    let id = registry
        .register(&subject, &Definition::new(format, schema), false)
        .unwrap()
        .id;
    let mut value = Vec::new();
    wire::prefix(SchemaId::Id(id), &mut value);
    if format == Format::Protobuf {
        value.push(0);
    }

    let codec = Codec::new(
        &ParsedSchema::parse(format, schema, &[]).unwrap(),
        Options::default(),
    )
    .unwrap();
    codec.from_json(json.as_bytes(), &mut value).unwrap();
    record(0, &value)
}

fn decoded(records: &[((Format, &str), &str)]) -> Vec<String> {
    let registry = Arc::new(MemoryRegistry::default());
    let mut columns = empty();
    let records: Vec<_> = records
        .iter()
        .map(|((format, schema), json)| registered(&registry, *format, schema, json))
        .collect();
    let mut decoder = decoder(None, registry);
    decoder.detect_format(&records).unwrap();
    assert_eq!(decoder.mode, Some(Mode::Registry));

    for record in &records {
        decoder.decode(record, &mut columns).unwrap();
        columns.end_row("id", record);
    }
    shown(&mut columns)
}

#[test]
fn a_map_of_json_schema_is_a_map() {
    let schema = r#"{"type":"object","properties":{"m":{"type":"object","additionalProperties":{"type":"integer"}}}}"#;
    let lines = decoded(&[
        ((Format::Json, schema), r#"{"m":{"a":1}}"#),
        ((Format::Json, schema), r#"{"m":{"b":2}}"#),
    ]);
    assert_eq!(lines, ["m map<string, long> = {a: 1} | {b: 2}"]);
}

#[test]
fn a_later_avro_schema_adds_and_widens_columns() {
    let avro = |fields: &str| format!(r#"{{"type":"record","name":"Order","fields":[{fields}]}}"#);
    let decimal = |precision| {
        format!(r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":2}}"#)
    };
    let old = avro(&format!(
        r#"{{"name":"n","type":"int"}},{{"name":"f","type":"float"}},{{"name":"d","type":{}}},{{"name":"x","type":"int"}}"#,
        decimal(4)
    ));
    let new = avro(&format!(
        r#"{{"name":"n","type":"long"}},{{"name":"f","type":"double"}},{{"name":"d","type":{}}},{{"name":"x","type":"string"}},
        {{"name":"m","type":{{"type":"map","values":"long"}}}},{{"name":"later","type":["null","boolean"]}}"#,
        decimal(9)
    ));
    let lines = decoded(&[
        (
            (Format::Avro, &old),
            r#"{"n":1,"f":0.5,"d":"\u0001","x":1}"#,
        ),
        (
            (Format::Avro, &new),
            r#"{"n":4294967296,"f":0.1,"d":"\u0001\u0000\u0000","x":"둘","m":{"키":2},"later":null}"#,
        ),
    ]);

    let expected = [
        "n long = 1 | 4294967296",
        "f double = 0.5 | 0.1",
        "d decimal(9, 2) = 0.01 | 655.36",
        "x int = 1 | -",
        "m map<string, long> = - | {키: 2}",
        "later boolean = - | -",
        "x__string string = - | 둘",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn nothing_is_dropped_that_a_schema_cannot_declare() {
    let protobuf = (
        Format::Protobuf,
        r#"syntax = "proto3"; message M { uint64 u = 1; }"#,
    );
    let json = (
        Format::Json,
        r#"{"type":"object","properties":{"p":{"type":"number"}}}"#,
    );
    let tree = r#"{"type":"record","name":"T","fields":[{"name":"kids","type":{"type":"array","items":"T"}},
        {"name":"v","type":"int"}]}"#;
    let lines = decoded(&[
        (protobuf, r#"{"u":"18446744073709551615"}"#),
        (json, r#"{"p":1,"unnamed":"x"}"#),
        (
            (Format::Avro, tree),
            r#"{"kids":[{"kids":[],"v":2}],"v":1}"#,
        ),
        ((Format::Avro, r#""string""#), r#""alone""#),
    ]);

    let expected = [
        "u decimal(20, 0) = 18446744073709551615 | - | - | -",
        "p double = - | 1.0 | - | -",
        "unnamed string = - | x | - | -",
        r#"kids list<string> = - | - | [{"kids":[],"v":2}] | -"#,
        "v int = - | - | 1 | -",
        "value string = - | - | - | alone",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn the_mode_is_the_one_that_half_of_the_first_values_fit() {
    let chosen = |values: &[&[u8]]| {
        let mut decoder = decoder(None, Arc::default());
        decoder
            .detect_format(
                &values
                    .iter()
                    .map(|value| record(0, value))
                    .collect::<Vec<_>>(),
            )
            .unwrap();
        decoder.mode
    };
    assert_eq!(chosen(&[b"oops", b"{}"]), Some(Mode::Json));
    assert_eq!(chosen(&[b"12", b"text", b"{}"]), Some(Mode::Raw));
    assert_eq!(chosen(&[&7_i64.to_be_bytes()]), Some(Mode::Raw));
    assert_eq!(chosen(&[]), None);
}

#[test]
fn a_bad_record_changes_no_column() {
    let mut decoder = decoder(Some(Mode::Json), Arc::default());
    let mut columns = empty();
    for value in [
        &br#"{"a":1,"b":"#[..],
        b"{\"a\":\"\xff\"}",
        b"[1]",
        b"",
        b"{} {}",
    ] {
        assert!(matches!(
            decoder.decode(&record(0, value), &mut columns),
            Err(RowError::Bad(_))
        ));
    }
    assert!(shown(&mut columns).is_empty());
}
