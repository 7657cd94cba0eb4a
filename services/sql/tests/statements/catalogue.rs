//! Decisions: their effects, their commands and their refusals.

use ottla_sql::ErrorKind;
use ottla_sql::command::{Command, Effect};

use crate::session::Session;

fn shop() -> Session {
    let mut session = Session::default();
    let script = "
        CREATE STREAM orders (id INT KEY, buyer INT, price INT)
            WITH (KAFKA_TOPIC='orders', FORMAT='JSON', PARTITIONS=4);
        CREATE TABLE buyers (id INT PRIMARY KEY, city STRING)
            WITH (KAFKA_TOPIC='buyers', FORMAT='JSON', PARTITIONS=4);
        CREATE SOURCE TABLE cities (id INT PRIMARY KEY, n INT)
            WITH (KAFKA_TOPIC='cities', FORMAT='JSON', PARTITIONS=1);
        CREATE TABLE spent AS SELECT buyer, SUM(price) AS total FROM orders GROUP BY buyer;";
    session.run(script).unwrap();
    session
}

fn ids(session: &Session) -> Vec<(&str, bool)> {
    session
        .catalog
        .queries()
        .map(|query| (&*query.id, query.is_paused))
        .collect()
}

#[test]
fn a_sink_has_the_partitions_of_its_source_and_the_policy_of_its_kind() {
    let topic = |script: &str| shop().run(script).unwrap().effects;
    let created = |partitions, inherits_retention, configs: &[(&str, &str)]| {
        let configs = configs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect();
        [Effect::CreateTopic {
            name: "S".to_owned(),
            partitions,
            replicas: Some(3),
            inherits_replicas: true,
            inherits_retention,
            configs,
        }]
    };
    assert_eq!(
        topic("CREATE STREAM s AS SELECT * FROM orders;"),
        created(
            4,
            true,
            &[
                ("cleanup.policy", "delete"),
                ("retention.ms", "7"),
                ("message.timestamp.after.max.ms", &i64::MAX.to_string()),
                ("ottla.retention.from.write", "true")
            ]
        )
    );

    assert_eq!(
        topic("CREATE TABLE s WITH (PARTITIONS=2) AS SELECT * FROM buyers;"),
        created(
            2,
            true,
            &[
                ("cleanup.policy", "compact"),
                ("max.compaction.lag.ms", "604800000")
            ]
        )
    );
    assert_eq!(
        topic(
            "CREATE TABLE s AS SELECT id, COUNT(*) FROM orders
                WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 2 DAYS) GROUP BY id;"
        ),
        created(
            4,
            false,
            &[
                ("cleanup.policy", "compact,delete"),
                ("max.compaction.lag.ms", "604800000"),
                ("retention.ms", "172800000"),
                ("ottla.retention.from.write", "true")
            ]
        )
    );
}

#[test]
fn queries_are_paused_terminated_and_dropped_with_their_sinks() {
    let mut session = shop();
    session.run("PAUSE ALL; RESUME CST_CITIES_2;").unwrap();
    assert_eq!(
        ids(&session),
        [("CST_CITIES_2", false), ("CTAS_SPENT_3", true)]
    );
    assert_eq!(
        session
            .run("DROP TABLE spent DELETE TOPIC;")
            .unwrap()
            .effects,
        [Effect::DeleteTopic("SPENT".to_owned())]
    );

    session
        .run("CREATE STREAM `주문` WITH (KAFKA_TOPIC='copy') AS SELECT * FROM orders;")
        .unwrap();
    assert_eq!(
        session
            .catalog
            .query("CSAS_주문_7")
            .unwrap()
            .application_id("default_"),
        "_ottla-sql-default_query_CSAS____7"
    );

    session.run("TERMINATE ALL;").unwrap();
    assert_eq!(ids(&session), [("CST_CITIES_2", false)]);
    assert!(
        session
            .run("DROP TABLE IF EXISTS spent;")
            .unwrap()
            .command
            .is_none()
    );
}

#[test]
fn the_output_of_a_dropped_query_is_out_of_order_until_its_topic_is_deleted() {
    let mut session = shop();
    session
        .run("CREATE STREAM sold AS SELECT * FROM orders; DROP STREAM sold;")
        .unwrap();
    assert!(session.catalog.is_out_of_order("SOLD"));
    session
        .run("CREATE STREAM sold AS SELECT * FROM orders; DROP STREAM sold DELETE TOPIC;")
        .unwrap();
    assert!(!session.catalog.is_out_of_order("SOLD"));
}

#[test]
fn an_altered_query_keeps_its_id_and_its_stores() {
    let mut session = shop();
    let internal = |session: &Session| {
        let topology = session
            .catalog
            .query("CTAS_SPENT_3")
            .unwrap()
            .explain()
            .unwrap()
            .topology;
        let names = topology
            .lines()
            .filter_map(|line| line.split_once('('))
            .map(|(_, names)| names.to_owned());
        names
            .filter(|names| !names.contains("[]"))
            .collect::<std::collections::BTreeSet<_>>()
    };

    let before = internal(&session);
    let replace = "ALTER TABLE spent AS SELECT buyer, SUM(price) AS total, buyer + 1 AS next
        FROM orders WHERE id > 0 GROUP BY buyer;";
    session.run(replace).unwrap();
    assert_eq!(
        (
            internal(&session),
            session.catalog.query("CTAS_SPENT_3").unwrap().revision
        ),
        (before, 4)
    );
}

#[test]
fn a_command_of_a_newer_version_is_refused_by_its_version() {
    let command = shop()
        .run("CREATE TYPE t AS ARRAY<INT>;")
        .unwrap()
        .command
        .unwrap();
    let text = String::from_utf8(command.to_bytes()).unwrap();
    let wanted = r#"{"version":1,"statement":"CREATE TYPE t AS ARRAY<INT>;","number":4,"change":{"PutType":{"name":"T","definition":"ARRAY<INTEGER>"}}}"#;
    assert_eq!(text, wanted);
    assert_eq!(
        Command::from_bytes(text.replace(":1,", ":3,").as_bytes())
            .unwrap_err()
            .kind(),
        ErrorKind::NotBuilt
    );
}

#[test]
fn refusals_say_what_is_wrong() {
    let stream = |with: &str| {
        format!("CREATE STREAM s (k INT KEY, v INT) WITH (KAFKA_TOPIC='orders', {with});")
    };
    let declared = [
        (stream("FORMAT='JSN'"), "Did you mean JSON?"),
        (stream("VALUE_FROMAT='JSON'"), "Did you mean VALUE_FORMAT?"),
        (
            stream("FORMAT='JSON', PARTITIONS=3"),
            "PARTITIONS differs from the 4",
        ),
        (
            stream("FORMAT='JSON', VALUE_DELIMITER=';'"),
            "does not go with the format JSON",
        ),
        (
            stream("FORMAT='JSON', TIMESTAMP='v'"),
            "is INTEGER, not BIGINT",
        ),
        (
            stream("FORMAT='JSON', WINDOW_TYPE='HOPPING'"),
            "needs WINDOW_SIZE",
        ),
        (
            stream("FORMAT='AVRO'"),
            "ksql.schema.registry.url is not set",
        ),
        (
            stream("FORMAT='JSON'").replace("orders", "none"),
            "add PARTITIONS",
        ),
    ];

    let others = [
        (
            "CREATE TABLE t (v INT) WITH (KAFKA_TOPIC='orders', FORMAT='JSON');",
            "needs a PRIMARY KEY",
        ),
        (
            "CREATE STREAM s AS SELECT * FROM order_s;",
            "Did you mean ORDERS?",
        ),
        (
            "CREATE STREAM s AS SELECT price FROM orders;",
            "SELECT has to have ORDERS.ID",
        ),
        (
            "CREATE STREAM s AS SELECT id, id AS again, price FROM orders;",
            "AS_VALUE(ORDERS.ID)",
        ),
        (
            "CREATE STREAM s AS SELECT id, ROWTIME FROM orders;",
            "ROWTIME is a reserved",
        ),
        (
            "CREATE STREAM s AS SELECT * FROM orders ORDER BY id;",
            "ORDER BY needs a query that ends",
        ),
        (
            "CREATE STREAM `주문` AS SELECT * FROM orders;",
            "Give KAFKA_TOPIC",
        ),
        (
            "CREATE STREAM s AS SELECT * FROM buyers;",
            "Use CREATE TABLE",
        ),
        (
            "CREATE STREAM s AS SELECT * FROM orders JOIN buyers ON 'a' + CAST(price AS STRING) = city;",
            "on its primary key",
        ),
        (
            "CREATE MATERIALIZED VIEW t AS SELECT id, RANDOM() AS r FROM buyers;",
            "RANDOM",
        ),
        (
            "CREATE TABLE t AS SELECT id, COUNT(*) FROM orders
                WINDOW HOPPING (SIZE 1 DAY, ADVANCE BY 1 MILLISECOND) GROUP BY id;",
            "WINDOWS_PER_RECORD_MAX",
        ),
        (
            "ALTER TABLE spent AS SELECT buyer, COUNT(price) AS total FROM orders GROUP BY buyer;",
            "cannot keep its state and change the joins, groups",
        ),
        (
            "INSERT INTO orders SELECT id, price FROM orders;",
            "but ORDERS has (ID INTEGER KEY, BUYER INTEGER, PRICE INTEGER)",
        ),
        (
            "ALTER TABLE spent ADD COLUMN x INT;",
            "Use CREATE OR REPLACE",
        ),
        ("DROP STREAM orders;", "used by CTAS_SPENT_3"),
        ("DROP TABLE cities DELETE TOPIC;", "read-only"),
        ("TERMINATE CST_CITIES_2;", "Drop CITIES"),
    ];

    let session = shop();
    for (script, wanted) in declared
        .iter()
        .map(|(script, wanted)| (&**script, *wanted))
        .chain(others)
    {
        let refusal = session.clone().run(script).expect_err(script).to_string();
        assert!(refusal.contains(wanted), "{script}: {refusal}");
    }
}

#[test]
fn the_column_of_a_timestamp_may_have_a_reserved_name() {
    let script = "CREATE STREAM visits (page STRING, `AT` BIGINT)
        WITH (KAFKA_TOPIC='visits', FORMAT='JSON', PARTITIONS=1, TIMESTAMP='at');";
    Session::default().run(script).unwrap();

    let refusal = Session::default().run(&script.replace("'at'", "'at + 1'"));
    let refusal = refusal.unwrap_err().to_string();
    assert!(refusal.contains("the name of a column"), "{refusal}");
}
