//! `ottla sql` and `ksql`.

use super::{Tab, words};

const STREAM: &str = "CREATE STREAM people (name STRING, city STRING) WITH (KAFKA_TOPIC='exam-topic', VALUE_FORMAT='JSON');";
const CITIES: &str = "CREATE TABLE cities AS SELECT city, COUNT(*) AS n, LATEST_BY_OFFSET(name) AS newest FROM people GROUP BY city;";

fn with_people() -> Tab {
    let mut tab = Tab::new();
    tab.types(&[
        "kafka-topics.sh --create --bootstrap-server localhost:9092 --topic exam-topic --partitions 2 --replication-factor 3",
        r#"echo -e '{"name":"김민준","city":"서울"}\n{"name":"이서연","city":"부산"}\n{"name":"박지호","city":"서울"}' > people"#,
        "kafka-console-producer.sh --bootstrap-server localhost:9092 --topic exam-topic < people",
    ]);
    tab
}

#[test]
fn a_topic_is_asked_without_a_server() {
    let mut tab = with_people();
    assert_eq!(
        tab.answer(
            "ottla sql 'SELECT city, COUNT(*) AS n FROM `exam-topic` GROUP BY city ORDER BY n DESC'"
        ),
        " CITY | N\n------+---\n 서울 | 2\n 부산 | 1\n(2 rows)"
    );
    assert!(words(&tab.boards().sql.cards).contains("batch query read once"));

    tab.types(&["echo 'SELECT 6 * 7 AS x;' > a.sql"]);
    for (line, said) in [
        ("ottla sql --output json -f a.sql", r#"{"X":42}"#),
        (
            "ottla sql \"SELECT FORMAT_TIMESTAMP(FROM_UNIXTIME(0), 'HH:mm', 'Asia/Seoul')\"",
            "09:00",
        ),
        ("cat a.sql | ottla sql", "42"),
        ("ottla sql 'SHOW TOPICS'", " exam-topic  |          2 |"),
        ("ottla sql 'DESCRIBE `exam-topic`'", "CREATE STREAM"),
        (
            "ottla sql \"PRINT 'exam-topic' FROM BEGINNING LIMIT 1\"",
            "Value format: JSON or KAFKA_STRING",
        ),
        (
            &format!("ottla sql \"{STREAM} SELECT COUNT(*) FROM people\""),
            "for this session only",
        ),
        (
            &format!("ottla sql \"{STREAM} {CITIES}\""),
            "give it to ksql",
        ),
        ("ottla sql 'SELECT * FROM `exam-topik`'", "exam-topic"),
        ("ottla sql 'SELECT FROM'", "line 1"),
        ("ottla sql SELECT 1", "between single quotes"),
        ("ottla sql --memory 1", "does not have that option"),
        ("ksql http://localhost:1", "http://localhost:8088"),
    ] {
        tab.says(line, said);
    }
}

#[test]
fn a_table_is_kept_after_the_prompt_has_ended_and_after_its_server_was_killed() {
    let mut tab = with_people();
    tab.types(&[
        "ksql",
        "SET 'auto.offset.reset' = 'earliest';",
        STREAM,
        CITIES,
    ]);
    tab.says("SHOW QUERIES;", "CTAS_CITIES_1 | PERSISTENT | RUNNING");
    tab.types(&[
        "#2",
        "ksql",
        "SELECT city, n, UUID() AS id",
        "FROM cities EMIT CHANGES;",
    ]);

    tab.types(&["INSERT INTO people VALUES ('최유나', '부산');"]);
    assert!(tab.screens().contains(" 부산 | 2 | "), "{}", tab.screens());
    assert_eq!(
        tab.answer("SELECT n, newest FROM cities WHERE city = '부산';"),
        " N | NEWEST\n---+--------\n 2 | 최유나\n(1 row)"
    );

    tab.types(&["INSERT INTO people VALUES ('정하준', '대구');", "exit"]);
    tab.assert_replays();

    tab.types(&["pkill -9 -f KsqlServerMain"]);
    assert!(tab.screens().contains("The server has ended"));
    tab.types(&[
        "ksql",
        "INSERT INTO people VALUES ('강도윤', '서울');",
        "+10",
    ]);
    assert!(
        words(&tab.boards().sql.cards).contains("강도윤"),
        "{}",
        words(&tab.boards().sql.cards)
    );
    tab.says("SELECT n FROM cities WHERE city = '서울';", " 3\n");
}

#[test]
fn a_query_may_begin_at_its_statement_and_leaves_nothing_behind() {
    let mut tab = with_people();
    tab.types(&[
        &format!("ksql -e \"SET 'auto.offset.reset'='latest'; {STREAM} {CITIES} INSERT INTO people VALUES ('a', 'b');\""),
        "ksql",
    ]);
    tab.says("SELECT * FROM cities;", " b    | 1 | a\n(1 row)");
    tab.types(&["SELECT * FROM people EMIT CHANGES;", "^C"]);
    assert!(
        tab.screens().contains("4 earlier records are skipped"),
        "{}",
        tab.screens()
    );

    tab.says("EXPLAIN CTAS_CITIES_1;", "Processing topology");
    tab.says("DROP STREAM people;", "Terminate these queries first");
    tab.types(&["DROP TABLE cities DELETE TOPIC;"]);
    let view = tab.0.view();
    let names: Vec<_> = view
        .topics
        .iter()
        .map(|topic| &*topic.name)
        .filter(|name| !name.starts_with("__"))
        .collect();
    assert_eq!(
        (names, view.groups.len()),
        (vec!["_ottla-sql-default__commands", "exam-topic"], 0)
    );
}

#[test]
fn windows_and_joins_are_rewound_with_their_world() {
    let mut tab = with_people();
    let statements = [
        "SET 'auto.offset.reset'='earliest';",
        STREAM,
        "CREATE TABLE w AS SELECT city, COUNT(*) AS n FROM people WINDOW TUMBLING (SIZE 2 SECONDS) GROUP BY city EMIT FINAL;",
        "CREATE STREAM j AS SELECT a.city, b.name, RANDOM() AS r FROM people a JOIN others b WITHIN 1 HOUR ON a.city = b.city;",
    ];
    let others = STREAM
        .replace("people", "others")
        .replace("'exam-topic'", "'others', PARTITIONS=2");
    tab.types(&[
        "ksql",
        &others,
        &statements.concat(),
        "+2",
        "INSERT INTO others VALUES ('x', '부산');",
    ]);

    tab.types(&["INSERT INTO people VALUES ('y', '부산');"]);
    tab.says("SELECT COUNT(*) FROM j;", " 2\n");
    tab.says(
        "SELECT city, n FROM w EMIT CHANGES LIMIT 1;",
        "Limit Reached",
    );
    tab.assert_replays();
}

#[test]
fn a_windowed_table_has_its_old_windows_and_with_final_no_open_one() {
    let mut tab = with_people();
    tab.types(&["ksql", "SET 'auto.offset.reset'='earliest';", STREAM]);
    let select = "SELECT city, COUNT(*) AS n FROM people WINDOW TUMBLING (SIZE 2 SECONDS, GRACE PERIOD 0 SECONDS) GROUP BY city";
    tab.types(&[
        &format!("CREATE TABLE c AS {select}; CREATE TABLE f AS {select} EMIT FINAL;"),
        "+5",
    ]);
    tab.types(&["INSERT INTO people VALUES ('y', '부산');", "+10"]);
    tab.says("SELECT SUM(n) AS n FROM c;", " 4\n");
    tab.says("SELECT SUM(n) AS n FROM f;", " 3\n");
}

#[test]
fn a_push_query_waits_for_the_query_that_fills_its_table() {
    let mut tab = with_people();
    tab.types(&["ksql", STREAM, CITIES]);
    let join =
        "SELECT UCASE(newest) AS met FROM people p JOIN cities c ON p.city = c.city EMIT CHANGES;";
    tab.types(&["#2", "ksql", join]);
    tab.types(&["INSERT INTO people VALUES ('ada', 'Bonn');", "+10"]);
    assert!(tab.screens().contains("ADA"), "{}", tab.screens());

    tab.types(&[
        "PAUSE ALL;",
        "+2",
        "INSERT INTO people VALUES ('bob', 'Ulm');",
        "+3",
    ]);
    assert!(
        tab.screens().contains("feeds a joined table and is paused"),
        "{}",
        tab.screens()
    );

    tab.types(&["RESUME ALL;", "+20"]);
    assert!(tab.screens().contains("BOB"), "{}", tab.screens());
    tab.assert_replays();
}

#[test]
fn a_stalled_join_names_the_paused_query() {
    let mut tab = with_people();
    let join =
        "CREATE STREAM j AS SELECT p.city, newest FROM people p JOIN cities c ON p.city = c.city;";
    tab.types(&[
        "ksql",
        STREAM,
        CITIES,
        join,
        "+10",
        "PAUSE CTAS_CITIES_1;",
        "+2",
    ]);

    tab.types(&["INSERT INTO people VALUES ('bob', 'Ulm');", "+10"]);
    tab.says(
        "SHOW QUERIES EXTENDED;",
        "Waits for CTAS_CITIES_1, which feeds a source and is paused",
    );
}

#[test]
fn a_statement_gives_up_on_brokers_that_are_away() {
    let mut tab = Tab::new();
    tab.types(&[
        "ottla sql --bootstrap-server localhost:9 'SHOW TOPICS'",
        "+30",
    ]);
    assert!(tab.screens().contains("The brokers have not answered"));
    assert_eq!(tab.0.view().terminals[0].exit_code, Some(1));
}
