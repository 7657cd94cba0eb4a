//! Joins on several columns, and the plans of joins across partitions.

use ottla_formats::json::Json;
use ottla_sql::command::Command;
use ottla_sql::runner::{Case, Outcome};

use crate::session::Session;

const SOURCES: &str = "
    CREATE STREAM a (x INT, y INT, v INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON', PARTITIONS=2);
    CREATE STREAM b (x INT, y INT, w INT) WITH (KAFKA_TOPIC='b', VALUE_FORMAT='JSON', PARTITIONS=3);
    CREATE TABLE t (y INT PRIMARY KEY, x INT PRIMARY KEY, w INT) WITH (KAFKA_TOPIC='t', FORMAT='JSON', PARTITIONS=1);
    CREATE TABLE u (x INT PRIMARY KEY, y INT, w INT) WITH (KAFKA_TOPIC='u', FORMAT='JSON', PARTITIONS=2);";
const ROWS: &str = "
    INSERT INTO t VALUES (2, 1, 7); INSERT INTO u VALUES (1, 2, 8);
    INSERT INTO b VALUES (1, 2, 5); INSERT INTO b VALUES (1, NULL, 6);
    INSERT INTO a VALUES (1, 2, 3); INSERT INTO a VALUES (1, NULL, 4);";

#[test]
fn all_conditions_of_a_join_hold_and_null_meets_nothing() {
    // Each record is its key and its value. No window ends, so no record is reported as unmatched.
    for (select, records) in [
        (
            "a.x, a.y, w FROM a JOIN b WITHIN 1 DAY ON a.x = b.x AND b.y = a.y",
            "1,2 5",
        ),
        (
            "a.x, v, w FROM a JOIN b WITHIN 1 DAY ON a.x = b.x AND w > v + 2",
            "1 3,6",
        ),
        (
            "a.x, a.y, v, w FROM a LEFT JOIN b WITHIN 1 DAY ON a.x = b.x AND a.y = b.y",
            "1,2 3,5",
        ),
        (
            "ROWKEY, ROWKEY_1, w, v, 0 FROM b FULL JOIN a WITHIN 1 DAY ON a.x = b.x AND a.y = b.y",
            "1,2 5,3,0",
        ),
        (
            "a.x, a.y, w FROM a JOIN t ON a.x = t.x AND a.y = t.y",
            "2,1 7",
        ),
        (
            "a.x, v, w FROM a LEFT JOIN u ON a.x = u.x AND a.y = u.y",
            "1 3,8|1 4,",
        ),
        ("u.x, t.w FROM u JOIN t ON u.x = t.x AND u.y = t.y", "1 7"),
    ] {
        let kind = if select.contains("FROM u") {
            "TABLE"
        } else {
            "STREAM"
        };
        let script = format!(
            "{SOURCES} CREATE {kind} r WITH (FORMAT='DELIMITED') AS SELECT {select}; {ROWS}"
        );
        let records = records.split('|').flat_map(|it| it.split_once(' '));
        let records = records
            .map(|(key, value)| serde_json::json!({"topic": "R", "key": key, "value": value}));
        let outputs =
            Json::parse(serde_json::json!({"outputs": Vec::from_iter(records)}).to_string())
                .unwrap();
        assert_eq!(
            Case::new(&script, None, &outputs).unwrap().run(0),
            Outcome::Passed,
            "{select}"
        );
    }
}

#[test]
fn an_outer_join_of_streams_takes_only_equalities() {
    let select = "SELECT * FROM a LEFT JOIN b WITHIN 1 DAY ON a.x = b.x AND";
    let run =
        |rest| Session::default().run(&format!("{SOURCES} CREATE STREAM r AS {select} {rest};"));
    run("v = w").unwrap();
    assert!(
        run("v < w")
            .unwrap_err()
            .to_string()
            .contains("only equalities")
    );
}

#[test]
fn a_query_of_the_first_planner_keeps_its_topology_when_it_is_replaced() {
    let mut session = Session::default();
    session.run(SOURCES).unwrap();
    let mut old = session.clone();
    let create = "CREATE OR REPLACE STREAM r AS SELECT * FROM a JOIN u ON a.x = u.x";
    let command =
        String::from_utf8(session.run(create).unwrap().command.unwrap().to_bytes()).unwrap();
    let command = command.replace(
        r#""planner_version":5,"partitions":[2,2]"#,
        r#""planner_version":1"#,
    );
    old.catalog
        .replay(&Command::from_bytes(command.as_bytes()).unwrap())
        .unwrap();
    old.run(create).unwrap();

    let topologies = [old, session].map(|it| {
        it.catalog
            .queries()
            .next()
            .unwrap()
            .explain()
            .unwrap()
            .topology
    });
    assert_eq!(
        topologies.map(|it| it.contains("right-repartition")),
        [false, true]
    );
}
