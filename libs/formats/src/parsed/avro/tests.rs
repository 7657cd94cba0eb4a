//! Avro's cases that the random pairs beside Java do not reach: references, bounds and messages.

use crate::{Compatibility, Format, JsonPolicy, ParsedSchema};

fn avro(text: &str) -> ParsedSchema {
    ParsedSchema::parse(Format::Avro, text, &[]).unwrap()
}

fn refusal(text: &str) -> String {
    ParsedSchema::parse(Format::Avro, text, &[])
        .unwrap_err()
        .to_string()
}

fn record(name: &str, fields: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#)
}

#[test]
fn a_referenced_type_is_named_in_the_canonical_text_and_written_out_in_the_resolved_one() {
    let money = avro(r#"{"type":"fixed","name":"bank.Money","size":8}"#);
    let item = record("shop.Item", r#"{"name":"price","type":"bank.Money"}"#);
    let item = ParsedSchema::parse(Format::Avro, &item, &[("bank.Money", &money)]).unwrap();
    let text = record(
        "shop.Order",
        r#"{"name":"item","type":"shop.Item"}, /* too */ {"name":"sum","type":"bank.Money"}"#,
    );
    let order =
        ParsedSchema::parse(Format::Avro, &text, &[("item", &item), ("again", &money)]).unwrap();
    let fields = r#"[{"name":"item","type":"Item"},{"name":"sum","type":"bank.Money"}]"#;
    assert_eq!(
        order.canonical(),
        format!(r#"{{"type":"record","name":"Order","namespace":"shop","fields":{fields}}}"#)
    );

    assert_eq!(order.name(), Some("shop.Order"));
    let resolved = avro(&order.formatted("resolved").unwrap());
    assert_eq!(resolved.incompatibilities(&order, JsonPolicy::Strict), []);
    assert!(
        refusal(&text).starts_with("line 1, column 75: Undefined schema: shop.Item"),
        "{}",
        refusal(&text)
    );
}

#[test]
fn the_normal_form_is_the_same_for_every_order_of_properties() {
    let one = avro(
        r#"{"type":"enum","name":"a.E","symbols":["X"],"b":{"y":1,"x":2},"a":0,"aliases":["G","F"]}"#,
    );
    let other = avro(
        r#"{"aliases":["a.F","G"],"a":0,"b":{"x":2,"y":1},"symbols":["X"],"namespace":"a","name":"E","type":"enum"}"#,
    );
    assert_ne!(one.canonical(), other.canonical());
    assert_eq!(one.normalized(), other.normalized());
}

#[test]
fn a_refusal_names_its_place() {
    let cases = [
        ("{\n \"type\": record}".to_owned(), "line 2, column 10: "),
        (
            record("A", r#"{"name":"a","type":{"type":"array"}}"#),
            "/fields/0/type: \"items\" is missing",
        ),
        (
            record("A", r#"{"name":"a","type":["int","int"]}"#),
            "/fields/0/type/1: Duplicate in union: int",
        ),
        (
            record("A", r#"{"name":"a","type":"int","default":null}"#),
            "A.a: Invalid default for field a",
        ),
        (
            record("A", r#"{"name":"a","type":"A"}"#),
            "A.a: the record is circular",
        ),
        (
            record("A", r#"{"name":"a","type":["A","null"],"default":{}}"#),
            "A.a: the default is circular",
        ),
        ("[".repeat(100_000), "line 1, column 257: "),
    ];
    for (text, start) in cases {
        assert!(refusal(&text).starts_with(start), "{}", refusal(&text));
    }
}

#[test]
fn a_stored_schema_keeps_its_wrong_names_and_defaults() {
    let text = record("my-shop.A", r#"{"name":"a","type":"int","default":null}"#);
    assert!(refusal(&text).contains("Illegal character in: my-shop"));
    assert!(ParsedSchema::parse_stored(Format::Avro, &text, &[]).is_ok());
}

/// A union of records, each of which uses the one before it twice. The last is of type `leaf`.
fn doubling(levels: usize, leaf: &str) -> Vec<String> {
    let fields =
        |inner: &str| format!(r#"{{"name":"a","type":"{inner}"}},{{"name":"b","type":"{inner}"}}"#);
    let inner = |level: usize| {
        if level == 0 {
            leaf.to_owned()
        } else {
            format!("R{}", level - 1)
        }
    };
    (0..levels)
        .map(|level| record(&format!("R{level}"), &fields(&inner(level))))
        .collect()
}

#[test]
fn types_that_are_used_twice_at_each_level_are_compared_once() {
    let [ints, longs] =
        ["int", "long"].map(|leaf| avro(&format!("[{}]", doubling(200, leaf).join(","))));
    assert_eq!(longs.incompatibilities(&ints, JsonPolicy::Strict), []);
    assert_eq!(ints.incompatibilities(&longs, JsonPolicy::Strict).len(), 50);
}

#[test]
fn a_long_chain_of_names_takes_no_stack() {
    let chain = doubling(5000, "int");
    let reversed = Vec::from_iter(chain.iter().rev().cloned()).join(",");
    assert!(refusal(&format!("[{reversed}]")).contains("too deep"));

    // The writer's field `all` is not read, so the chain is entered at its end.
    let [reader, writer] = ["other", "all"].map(|name| {
        let all = format!(
            r#"{{"name":"{name}","type":["null",{}],"default":null}}"#,
            chain.join(",")
        );
        avro(&record(
            "Top",
            &format!(r#"{all},{{"name":"last","type":"R4999"}}"#),
        ))
    });
    assert_eq!(
        reader.incompatibilities(&writer, JsonPolicy::Strict)[0].rule,
        "SCHEMA_TOO_COMPLEX"
    );
}

#[test]
fn a_refusal_names_the_field_the_rule_and_a_change_that_passes() {
    let id = r#"{"name":"id","type":"long"}"#;
    let old = avro(&record("Order", id));
    let new = avro(&record(
        "Order",
        &format!(r#"{id},{{"name":"note","type":"string"}}"#),
    ));
    let check = |level: Compatibility, new, old: &ParsedSchema| {
        level.check(new, &[(3, old.clone())], JsonPolicy::Strict)
    };
    let expected = [
        "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'note' at path '/fields/1' in the \
         new schema has no default value and is missing in the old schema. Give it a default, such as \
         \"default\": \"\"', additionalInfo:'note'}",
        "{oldSchemaVersion: 3}",
        &format!("{{oldSchema: '{}'}}", old.canonical()),
    ];

    assert_eq!(check(Compatibility::Backward, &new, &old), expected);
    assert!(check(Compatibility::Forward, &new, &old).is_empty());
    assert!(
        check(Compatibility::Full, &old, &new)[0].contains("is missing in the new schema. Keep it")
    );
}

#[test]
fn only_transitive_levels_look_behind_the_latest_version() {
    let earlier = [(1, avro(r#""string""#)), (2, avro(r#""int""#))];
    let refuses = |level: Compatibility| {
        !level
            .check(&avro(r#""long""#), &earlier, JsonPolicy::Strict)
            .is_empty()
    };
    assert_eq!(
        Compatibility::ALL.map(refuses),
        [false, false, true, true, true, true, true]
    );

    let json = ParsedSchema::parse(Format::Json, "{}", &[]).unwrap();
    let refusal = Compatibility::Full.check(&json, &earlier, JsonPolicy::Strict);
    assert_eq!(refusal, ["Incompatible because of different schema type"]);
}
