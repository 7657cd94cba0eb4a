//! Statements from their text to their records, without a cluster.

mod catalogue;
mod joins;
mod queries;

use ottla_formats::json::Json;
use ottla_sql::runner::{Case, Outcome};

fn play(file: &str) {
    let tests = Case::all(&Json::parse_with_comments(file).unwrap()).unwrap();
    let outcomes = tests
        .iter()
        .flat_map(|(name, cases)| cases.iter().map(move |case| (name, case.run(0))));
    let failures: Vec<_> = outcomes
        .filter(|(_, outcome)| *outcome != Outcome::Passed)
        .collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn each_kind_of_query_gives_its_records() {
    play(include_str!(
        "../../../libs/sql/tests/statements/cases.json"
    ));
}

#[test]
fn the_formats_with_schemas_give_their_records() {
    play(include_str!("statements/schemas.json"));
}

#[test]
fn the_runner_fails_on_every_difference() {
    let script =
        "CREATE STREAM s (k INT KEY, v DECIMAL(3, 1)) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
        INSERT INTO s (ROWTIME, k, v) VALUES (5, 1, 2.5);";
    let outcome = |script: &str, records: &str| {
        Case::new(
            script,
            None,
            &Json::parse(format!(r#"{{"outputs": [{records}]}}"#)).unwrap(),
        )
        .unwrap()
        .run(0)
    };

    let right = r#"{"topic": "s", "key": 1, "value": {"v": 2.5}, "timestamp": 5}"#;
    assert_eq!(outcome(script, right), Outcome::Passed);
    let changes = [
        ("1", "2"),
        ("2.5", "2.50"),
        ("\"v\"", "\"w\""),
        (": 5", ": 6"),
        ("\"s\"", "\"t\""),
    ];

    for wrong in changes
        .map(|(old, new)| right.replace(old, new))
        .into_iter()
        .chain([[right; 2].join(",")])
    {
        assert!(
            matches!(outcome(script, &wrong), Outcome::Failed(_)),
            "{wrong}"
        );
    }

    let Outcome::Refused(shown) = outcome(&script.replace("k, v)", "k, w)"), right) else {
        panic!()
    };
    assert!(shown.starts_with("line 2:"), "{shown}");
}
