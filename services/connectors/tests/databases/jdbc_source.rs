//! The JDBC source, on each of the three databases.

use ottla_connect_api::testing::SourceHarness;
use ottla_connect_api::{Context, Environment, MemoryFiles, Properties, Record, json, properties};
use ottla_tests::part::eventually;

use crate::databases::servers::Database;
use crate::databases::take;

pub fn ids(records: &[Record]) -> Vec<i64> {
    records
        .iter()
        .map(|record| {
            record
                .value
                .get("id")
                .and_then(|id| id.as_i64())
                .expect("an id")
        })
        .collect()
}

pub fn restart(source: &mut SourceHarness<'_>) {
    source.commit().expect("a commit");
    source.restart().expect("it starts again");
}

fn reads(database: &Database) {
    maps_each_type(database);
    goes_on_after_the_greatest_number(database);
    goes_on_within_one_timestamp(database);
    reads_a_query(database);
    divides_the_tables_among_tasks(database);
}

#[test]
#[ignore = "needs databases and Python"]
fn postgres_is_read() {
    let database = Database::postgres();
    reads(&database);
    let query = "SELECT timestamp 'infinity' AS until, date '0044-03-15 BC' AS day, \
                 '{1,2}'::int[] AS list, inet '::1' AS host";
    let mut source = database
        .jdbc_source()
        .with(&[("mode", "bulk"), ("topic.prefix", "t"), ("query", query)])
        .source()
        .expect("it starts");
    let expected = r#"{"until":9223372036825200000,"day":-735160,"list":"{1,2}","host":"::1"}"#;
    assert_eq!(
        crate::databases::json(&take(&mut source, 1)[0].value),
        expected
    );
}

#[test]
#[ignore = "needs databases and Python"]
fn mariadb_is_read() {
    let database = Database::mariadb();
    reads(&database);
    finds_a_late_row_without_a_newer_one(&database);
}

#[test]
#[ignore = "needs Oracle's MySQL"]
fn oracle_mysql_is_read() {
    let database = Database::oracle_mysql();
    reads(&database);
    finds_a_late_row_without_a_newer_one(&database);
}

#[test]
#[ignore = "needs databases and Python"]
fn sqlite_is_read() {
    reads(&Database::sqlite());
}

#[test]
#[ignore = "needs databases and Python"]
fn a_query_of_sqlite_reaches_no_other_file() {
    let database = Database::sqlite();
    let folder = tempfile::TempDir::new().expect("a folder");
    database.sql("CREATE TABLE items (id int)");
    let query = format!("VACUUM INTO '{}/copy.db'", folder.path().display());
    let settings =
        database
            .jdbc_source()
            .with(&[("mode", "bulk"), ("topic.prefix", "t"), ("query", &query)]);
    let mut source = settings.source().expect("it starts");
    eventually("it is refused", || source.poll().err());
    assert!(!folder.path().join("copy.db").exists());
}

fn maps_each_type(database: &Database) {
    let raw = database.pick("bytea", "blob", "blob");
    let bytes = database.pick("'\\x00ff'", "X'00ff'", "X'00ff'");
    let moment = timestamp(database);
    database.sql(&format!(
        "CREATE TABLE kinds (id bigint NOT NULL, yes boolean, word varchar(9), twice double precision, exact numeric(6, 2),
                             whole numeric(3), raw {raw}, day date, clock time(3), moment {moment});
         INSERT INTO kinds VALUES (9007199254740993, true, '한글', 0.1, -1.5, 12, {bytes}, '2024-02-29', '13:14:15.123',
                                   '2024-02-29 22:14:15.123');"
    ));

    let settings = database.jdbc_source().with(&[
        ("mode", "bulk"),
        ("table.whitelist", "kinds"),
        ("topic.prefix", "db-"),
    ]);
    let mut source = settings
        .clone()
        .with(&[("db.timezone", "Asia/Seoul")])
        .source()
        .expect("it starts");
    let records = take(&mut source, 2);
    let yes = database.pick("true", "1", "true");
    let moment = database.pick("1709212455123", "1709212455123", "1709244855123");
    assert_eq!(
        crate::databases::json(&records[1].value),
        format!(
            r#"{{"id":9007199254740993,"yes":{yes},"word":"한글","twice":0.1,"exact":"/2o=","whole":"DA==","raw":"AP8=","day":19782,"clock":47655123,"moment":{moment}}}"#
        )
    );

    let schema = records[0].value.schema.clone().expect("a schema");
    let optional = ["id", "yes"].map(|name| schema.field(name).expect(name).schema().is_optional());
    assert_eq!(
        (&*records[0].topic, schema.name(), optional),
        ("db-kinds", Some("kinds"), [false, true])
    );
    assert!(source.commit().expect("a commit").is_empty());

    let mut fitted = settings
        .with(&[
            ("numeric.mapping", "best_fit"),
            ("timestamp.granularity", "micros_long"),
        ])
        .source()
        .expect("it starts");
    let value = take(&mut fitted, 1).remove(0).value;
    let kinds = ["exact", "whole", "moment"]
        .map(|name| value.get(name).expect(name).kind())
        .join(" ");

    // As in Confluent's connector, the mapping is for NUMERIC, which MySQL calls DECIMAL.
    assert_eq!(
        kinds,
        database.pick(
            "FLOAT64 INT16 INT64",
            "Decimal Decimal INT64",
            "FLOAT64 INT16 INT64"
        )
    );
}

fn timestamp(database: &Database) -> &str {
    database.pick("timestamp", "datetime(6)", "timestamp")
}

fn goes_on_after_the_greatest_number(database: &Database) {
    let id = database.pick(
        "serial PRIMARY KEY",
        "int PRIMARY KEY AUTO_INCREMENT",
        "INTEGER PRIMARY KEY",
    );
    let rows: Vec<_> = (1..=25).map(|id| format!("({id}, NULL)")).collect();
    database.sql(&format!(
        "CREATE TABLE \"번호 `\" (id {id}, n int); INSERT INTO \"번호 `\" VALUES {}",
        rows.join(", ")
    ));

    let settings = database.jdbc_source().with(&[
        ("mode", "incrementing"),
        ("table.whitelist", "번호 `"),
        ("batch.max.rows", "10"),
    ]);
    let mut source = settings.source().expect("it starts");
    assert_eq!(ids(&take(&mut source, 1)), Vec::from_iter(1..=10));

    let saved = source.commit().expect("a commit").remove(0);
    let table = format!(
        "{}번호 `",
        database.pick("public.", &format!("{}.", database.name()), "")
    );
    assert_eq!(
        json!([saved.partition, saved.offset]),
        json!([{"protocol": "1", "table": table}, {"incrementing": 10}])
    );

    source.restart().expect("it starts again");
    assert_eq!(ids(&take(&mut source, 15)), Vec::from_iter(11..=25));
    database.sql("INSERT INTO \"번호 `\" VALUES (30, NULL)");
    assert_eq!(ids(&take(&mut source, 1)), [30]);

    for (column, key) in [
        ("n", "validate.non.null"),
        ("none", "incrementing.column.name"),
    ] {
        let mut source = settings
            .clone()
            .with(&[("incrementing.column.name", column)])
            .source()
            .expect("it starts");
        assert_eq!(
            eventually("it is refused", || source.poll().err())
                .key
                .as_deref(),
            Some(key)
        );
    }
}

fn goes_on_within_one_timestamp(database: &Database) {
    database.sql(&format!(
        "CREATE TABLE changed (id int NOT NULL, at {0} NOT NULL, later {0});
         INSERT INTO changed (id, at) VALUES (4, '2020-01-01 00:00:00.000600'), (1, '2020-01-02 00:00:00.123456'),
             (2, '2020-01-02 00:00:00.123456'), (3, '2020-01-02 00:00:00.123456'), (5, '2999-01-01 00:00:00');",
        timestamp(database)
    ));

    let settings = database.jdbc_source().with(&[
        ("table.whitelist", "changed"),
        ("timestamp.column.name", "later,at"),
        ("incrementing.column.name", "id"),
        ("db.timezone", "America/New_York"),
        ("batch.max.rows", "1"),
    ]);
    let [mut both, mut timed] = ["timestamp+incrementing", "timestamp"].map(|mode| {
        settings
            .clone()
            .with(&[("mode", mode)])
            .source()
            .expect("it starts")
    });
    assert_eq!(ids(&take(&mut both, 2)), [4, 1]);

    restart(&mut both);
    assert_eq!(ids(&take(&mut both, 2)), [2, 3]);
    // Without a number, the rows of a timestamp that was read in part are read again.
    take(&mut timed, 2);
    restart(&mut timed);
    assert_eq!(ids(&take(&mut timed, 3)).iter().sum::<i64>(), 6);

    database.sql("UPDATE changed SET later = '2020-01-03 00:00:00' WHERE id = 4");
    for source in [&mut both, &mut timed] {
        restart(source);
        assert_eq!(ids(&take(source, 1)), [4]);
    }
}

fn reads_a_query(database: &Database) {
    database.sql(
        "CREATE TABLE asked (id int, name text); \
         INSERT INTO asked VALUES (-1, 'a'), (2, 'b'), (3, 'a'), (4, 'a')",
    );
    let settings = database.jdbc_source().with(&[
        ("mode", "incrementing"),
        ("incrementing.column.name", "id"),
        (
            "query",
            "SELECT id, upper(name) AS loud FROM asked WHERE name = 'a';",
        ),
        ("query.suffix", "LIMIT 2"),
        ("poll.interval.ms", "3600000"),
        ("topic.prefix", "answers"),
    ]);
    let mut source = settings.source().expect("it starts");
    let records = take(&mut source, 3);
    assert_eq!(
        (
            ids(&records),
            &*records[0].topic,
            crate::databases::json(&records[0].value).as_str()
        ),
        (vec![-1, 3, 4], "answers", r#"{"id":-1,"loud":"A"}"#)
    );
    assert_eq!(
        json!(source.commit().expect("a commit")[0].partition),
        json!({"query": "query"})
    );
}

fn finds_a_late_row_without_a_newer_one(database: &Database) {
    database.sql(
        "CREATE TABLE late (id int PRIMARY KEY); CREATE VIEW seen AS SELECT id FROM late;
         INSERT INTO late VALUES (1), (3)",
    );
    // Asking fills MySQL's cache of this time, and a later write must have another second.
    let is_old = "SELECT update_time < NOW() - INTERVAL 1 SECOND FROM information_schema.tables
                  WHERE table_schema = DATABASE() AND table_name = 'late'";
    eventually("the write is old", || {
        (database.sql(is_old) == "1").then_some(())
    });

    let settings = database.jdbc_source().with(&[
        ("mode", "incrementing"),
        ("incrementing.column.name", "id"),
        ("table.types", "TABLE,VIEW"),
        ("topic.prefix", "late"),
    ]);
    let choices = [
        ("table.whitelist", "late"),
        ("table.whitelist", "seen"),
        ("query", "SELECT * FROM late"),
    ];
    let mut sources = choices.map(|choice| {
        settings
            .clone()
            .with(&[choice])
            .source()
            .expect("it starts")
    });
    for source in &mut sources {
        assert_eq!(ids(&take(source, 2)), [1, 3]);
    }

    database.sql("INSERT INTO late VALUES (2)");
    for source in &mut sources {
        assert_eq!(ids(&take(source, 1)), [2]);
    }
}

fn divides_the_tables_among_tasks(database: &Database) {
    let settings = database.jdbc_source().with(&[
        ("mode", "bulk"),
        ("table.include.list", ".*new_.*"),
        ("table.exclude.list", ".*_c"),
    ]);
    let clock = std::sync::Arc::new(std::sync::atomic::AtomicI64::new(0));
    let context = Context::new(
        Environment::new(
            clock,
            std::sync::Arc::new(MemoryFiles::default()),
            Properties::new(),
        ),
        "source",
        0,
        &[],
    );

    let config = settings
        .connector()
        .definition()
        .parse(&properties(settings.pairs()))
        .expect("settings");
    let tasks = || {
        settings
            .connector()
            .task_configs(&config, 5, &context)
            .expect("tasks")
    };
    let before = tasks();
    assert_eq!((before.len(), &before), (1, &tasks()));

    database.sql(
        "CREATE TABLE new_a (id int); CREATE TABLE new_b (id int); CREATE TABLE new_c (id int); \
         CREATE VIEW new_d AS SELECT 1 AS id",
    );
    assert_eq!(tasks().len(), 2);
}
