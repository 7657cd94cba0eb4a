//! The records that configurations give.

use std::time::Duration;

use ottla_connect_api::testing::SourceHarness;
use ottla_connect_api::{Record, Result, Value};
use ottla_formats::java;

use super::{DatagenConnector, quickstart};

fn start(settings: &[(&str, &str)]) -> Result<SourceHarness<'static>> {
    let usual = [
        ("kafka.topic", "t"),
        ("max.interval", "0"),
        ("iterations", "50"),
    ];
    SourceHarness::start(
        &DatagenConnector,
        usual.into_iter().chain(settings.iter().copied()),
    )
}

fn schema(kind: &str, rule: &str) -> String {
    format!(
        r#"{{"type":"record","name":"R","fields":[{{"name":"f","type":{{"type":{kind},"arg.properties":{rule}}}}}]}}"#
    )
}

/// The values of a field of this kind, as Java prints them.
fn drawn(kind: &str, rule: &str) -> Vec<String> {
    let records = start(&[
        ("schema.string", &schema(kind, rule)),
        ("schema.keyfield", "f"),
    ])
    .unwrap()
    .poll()
    .unwrap();
    records
        .iter()
        .map(|record| java::to_string(record.key.schema.as_ref(), &record.key.value))
        .collect()
}

#[test]
fn every_quickstart_has_records_with_keys() {
    assert!(quickstart::names().len() > 20);
    for name in quickstart::names() {
        let mut task = start(&[("quickstart", &name.to_uppercase())])
            .unwrap_or_else(|error| panic!("{name}: {error}"));
        let records = task.poll().unwrap();
        assert!(
            records.len() == 50 && task.poll().unwrap().is_empty(),
            "{name}"
        );
        for Record { key, value, .. } in records {
            assert!(!key.value.is_null(), "{name}");
            value.schema.unwrap().validate(&value.value).unwrap();
        }
    }
}

#[test]
fn rules_shape_the_values() {
    assert_eq!(
        drawn(
            r#""int""#,
            r#"{"iteration":{"start":5,"restart":0,"step":-2,"initial":3}}"#
        )[..4],
        ["3", "1", "4", "2"]
    );
    assert_eq!(
        drawn(r#""double""#, r#"{"iteration":{"start":0,"step":0.1}}"#)[3],
        "0.3"
    );
    assert_eq!(
        drawn(r#""boolean""#, r#"{"iteration":{"start":true}}"#)[..2],
        ["true", "false"]
    );

    let cases = [
        (r#""long""#, r#"{"range":{"min":-1,"max":2}}"#, "-1|0|1", 3),
        (
            r#""string""#,
            r#"{"regex":"[가-나]{2}-\\d(x|y)?","prefix":"<","suffix":">"}"#,
            "<[가-나]{2}-[0-9][xy]?>",
            40,
        ),
        (r#""string""#, r#"{"length":3}"#, "[a-z]{3}", 40),
        (
            r#""array","items":["null","int"]"#,
            r#"{"options":[[1,null],[]]}"#,
            r"\[(1, null)?\]",
            2,
        ),
        (
            r#""map","values":"boolean""#,
            r#"{"length":1,"keys":{"options":["k"]}}"#,
            r"\{k=(true|false)\}",
            2,
        ),
        (
            r#""fixed","name":"D","size":4,"logicalType":"decimal","precision":4,"scale":2"#,
            r#"{"range":{"min":-2,"max":-1}}"#,
            r"-[12]\.\d\d",
            20,
        ),
    ];

    for (kind, rule, pattern, different) in cases {
        let values = drawn(kind, rule);
        let pattern = ottla_pattern::JavaPattern::new(pattern).unwrap();
        assert!(
            values
                .iter()
                .all(|value| pattern.matches(value) == Ok(true)),
            "{values:?}"
        );
        assert!(
            std::collections::BTreeSet::from_iter(&values).len() >= different,
            "{values:?}"
        );
    }
}

#[test]
fn a_task_goes_on_with_the_records_that_it_would_have_drawn() {
    let settings = [
        ("quickstart", "orders"),
        ("random.seed", "7"),
        ("iterations", "600"),
    ];
    let values =
        |records: Vec<Record>| Vec::from_iter(records.into_iter().map(|record| record.value.value));
    let [mut steady, mut restarted] = [(); 2].map(|()| start(&settings).unwrap());
    assert_eq!(
        values(steady.poll().unwrap()),
        values(restarted.poll().unwrap())
    );

    assert_eq!(
        restarted.commit().unwrap()[0].offset.as_ref().unwrap()["current.iteration"],
        500
    );
    restarted.restart().unwrap();

    let rest = restarted.poll().unwrap();
    assert_eq!(
        Vec::from_iter(
            rest[0]
                .headers
                .iter()
                .map(|header| header.data.value.clone())
        ),
        [1, 0, 500].map(Value::Int64)
    );
    assert_eq!(values(steady.poll().unwrap()), values(rest));
}

#[test]
fn records_are_half_of_the_interval_apart_on_average() {
    let mut task = start(&[
        ("quickstart", "users"),
        ("max.interval", "20"),
        ("iterations", "-1"),
    ])
    .unwrap();
    let count: usize = (0..100)
        .map(|_| {
            task.poll()
                .inspect(|_| task.advance(Duration::from_millis(50)))
                .unwrap()
                .len()
        })
        .sum();
    assert!((400..600).contains(&count), "{count}");
}

#[test]
fn a_wrong_setting_is_refused_by_its_key() {
    let text = r#""string""#;
    let int = r#""int""#;
    let cases = [
        ("quickstart", "none".to_owned(), "is not built in"),
        ("schema.filename", "missing.avsc".to_owned(), "missing.avsc"),
        ("schema.string", text.to_owned(), "that of a record"),
        (
            "schema.string",
            schema(int, r#"{"options":["1"]}"#),
            "arg.properties of f: the option \"1\"",
        ),
        (
            "schema.string",
            schema(int, r#"{"range":{"min":2,"max":1}}"#),
            "'range' must be",
        ),
        (
            "schema.string",
            schema(text, r#"{"regexp":"a"}"#),
            "'regexp' is none of",
        ),
        (
            "schema.string",
            schema(text, r#"{"regex":"((a{999}){999}){999}"}"#),
            "more than",
        ),
        (
            "schema.string",
            schema(text, r#"{"length":999999999999}"#),
            "more than",
        ),
    ];

    for (key, value, part) in cases {
        let error = start(&[(key, &value)]).err().unwrap();
        assert!(
            error.key.as_deref() == Some(key) && error.message.contains(part),
            "{error}"
        );
    }

    assert!(
        start(&[])
            .err()
            .unwrap()
            .message
            .starts_with("Must set exactly one")
    );
}
