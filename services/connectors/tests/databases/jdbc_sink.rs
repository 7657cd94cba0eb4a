//! The JDBC sink, on each of the three databases.

use ottla_connect_api::{ErrorKind, Record};
use ottla_formats::{Schema, SchemaAndValue, Value, decimal};
use ottla_tests::databases::{DATABASE, MariaDb, MySql, Postgres};

use crate::databases::servers::{self, Database};

pub fn structure(fields: Vec<(&str, Schema, Value)>) -> SchemaAndValue {
    let schema = Schema::structure(
        fields
            .iter()
            .map(|(name, schema, _)| (*name, schema.clone())),
    );
    SchemaAndValue::new(
        schema,
        Value::Struct(fields.into_iter().map(|(_, _, value)| value).collect()),
    )
}

/// Without a name it is a tombstone.
fn item(topic: &str, id: i32, name: Option<&str>) -> Record {
    let value = |name: &str| {
        structure(vec![
            ("id", Schema::int32(), id.into()),
            ("name", Schema::string().optional(), name.into()),
        ])
    };
    Record::new(topic, name.map_or(SchemaAndValue::NULL, value)).with_key(structure(vec![(
        "id",
        Schema::int32(),
        id.into(),
    )]))
}

fn writes(database: &Database) {
    creates_a_column_for_each_type(database);
    creates_a_column_for_text_of_any_length(database);
    keeps_the_order_of_upserts_and_deletes(database);
    takes_keys_from_kafka_a_value_or_a_plain_key(database);
    widens_a_table_and_quotes_every_name(database);
    reports_bad_records_one_by_one(database);
    names_the_key_that_refuses_a_record(database);
}

#[test]
#[ignore = "needs databases and Python"]
fn postgres_is_written() {
    writes(&Database::postgres());
}

#[test]
#[ignore = "needs databases and Python"]
fn mariadb_is_written() {
    let database = Database::mariadb();
    writes(&database);
    skips_only_the_records_that_mysql_refuses(&database);
}

#[test]
#[ignore = "needs Oracle's MySQL"]
fn oracle_mysql_is_written() {
    let database = Database::oracle_mysql();
    writes(&database);
    skips_only_the_records_that_mysql_refuses(&database);
}

#[test]
#[ignore = "needs databases and Python"]
fn sqlite_is_written() {
    writes(&Database::sqlite());
}

fn creates_a_column_for_each_type(database: &Database) {
    let mut sink = database
        .jdbc_sink()
        .with(&[("auto.create", "true"), ("db.timezone", "Asia/Seoul")])
        .sink()
        .expect("it starts");
    let row = structure(vec![
        ("tiny", Schema::int8(), Value::Int8(-8)),
        ("big", Schema::int64(), i64::MAX.into()),
        ("single", Schema::float32(), 0.1_f32.into()),
        ("yes", Schema::boolean(), true.into()),
        ("word", Schema::string(), "한글 😀".into()),
        (
            "exact",
            Schema::decimal(2),
            decimal::parse("-1234567890.25").expect("a decimal").into(),
        ),
        ("day", Schema::date(), Value::Date(19_782)),
        ("clock", Schema::time(), Value::Time(47_655_123)),
        (
            "moment",
            Schema::timestamp(),
            Value::Timestamp(1_709_212_455_123),
        ),
        ("raw", Schema::bytes(), b"\0\xff".to_vec().into()),
        ("absent", Schema::string().optional(), Value::Null),
        (
            "usual",
            Schema::int32().optional().with_default(7),
            Value::Null,
        ),
    ]);

    sink.put([Record::new("kinds", row)])
        .expect("it is written");
    let raw = database.pick("encode(raw, 'hex')", "lower(hex(raw))", "raw");
    let yes = database.pick("t", "1", "1");
    let times = "2024-02-29|13:14:15.123|2024-02-29 22:14:15.123";
    let times = database.pick(times, times, "1709164800000|47655123|1709212455123");
    assert_eq!(
        database.sql(&format!(
            "SELECT tiny, big, single, yes, word, exact, day, clock, moment, {raw}, absent, usual FROM kinds"
        )),
        format!("-8|9223372036854775807|0.1|{yes}|한글 😀|-1234567890.25|{times}|00ff||7"),
    );
}

fn creates_a_column_for_text_of_any_length(database: &Database) {
    let text = "글".repeat(30_000);
    let settings = database.jdbc_sink().with(&[("auto.create", "true")]);
    let mut sink = settings.sink().expect("it starts");
    sink.put([item("essays", 1, Some(&text))])
        .expect("it is written");
    assert_eq!(database.sql("SELECT name FROM essays"), text);
}

fn skips_only_the_records_that_mysql_refuses(database: &Database) {
    let partitions = "PARTITION BY LIST (name) (PARTITION one VALUES IN (1))";
    let cases = [
        ("varchar(9) CHARACTER SET utf8mb3", "", "커피", "좋아요 😀"),
        ("varchar(9) CHARACTER SET euckr", "", "커피", "😀"),
        ("text CHARACTER SET latin1", "", "tea", "커피"),
        ("enum('a')", "", "a", "b"),
        ("json", "", "1", "{"),
        ("int", "", "1", "1x"),
        ("int", partitions, "1", "2"),
        ("varchar(3)", "ENGINE = MyISAM", "abc", "abcd"),
        ("date", "", "2024-02-29", "2023-02-29"),
    ];
    for (number, (kind, options, good, bad)) in cases.into_iter().enumerate() {
        let table = format!("picky{number}");
        let key = if options == partitions {
            ""
        } else {
            "PRIMARY KEY"
        };
        database.sql(&format!(
            "CREATE TABLE {table} (id int {key}, name {kind}) {options}"
        ));
        let settings = database.jdbc_sink().with(&[
            ("errors.tolerance", "all"),
            ("insert.mode", "upsert"),
            ("pk.mode", "record_key"),
        ]);
        let mut sink = settings.sink().expect("it starts");
        let records = (1..).zip([good, bad, good]);
        sink.put(records.map(|(id, name)| item(&table, id, Some(name))))
            .expect(kind);
        assert_eq!(
            database.sql(&format!("SELECT * FROM {table} ORDER BY id")),
            format!("1|{good}\n3|{good}"),
            "{kind}"
        );
    }
}

fn keeps_the_order_of_upserts_and_deletes(database: &Database) {
    let settings = [
        ("auto.create", "true"),
        ("insert.mode", "upsert"),
        ("pk.mode", "record_key"),
        ("delete.enabled", "true"),
    ];
    let mut sink = database
        .jdbc_sink()
        .with(&settings)
        .with(&[("table.name.format", "copy_${topic}")])
        .sink()
        .expect("it starts");

    let mut expected = std::collections::BTreeMap::new();
    let records = (0..3000).map(|step: i32| {
        let id = step * step % 701;
        let name = (step % 40 > 5).then(|| step.to_string());
        expected.insert(id, name.clone());
        item("items", id, name.as_deref())
    });
    for records in records.collect::<Vec<_>>().chunks(1000) {
        sink.put(records.to_vec()).expect("they are written");
    }

    let expected: Vec<_> = expected
        .into_iter()
        .filter_map(|(id, name)| Some(format!("{id}|{}", name?)))
        .collect();
    assert_eq!(
        database.sql("SELECT id, name FROM copy_items ORDER BY id"),
        expected.join("\n")
    );
}

fn takes_keys_from_kafka_a_value_or_a_plain_key(database: &Database) {
    let sink = |settings| {
        database
            .jdbc_sink()
            .with(&[("auto.create", "true"), ("insert.mode", "upsert")])
            .with(settings)
            .sink()
            .expect("it starts")
    };
    let mut by_offset = sink(&[("pk.mode", "kafka"), ("fields.whitelist", "name")]);
    for _ in 0..2 {
        by_offset
            .put([item("placed", 5, Some("a")), item("placed", 5, Some("b"))])
            .expect("they are written");
        by_offset.restart().expect("it starts again");
    }

    assert_eq!(
        database.sql("SELECT * FROM placed ORDER BY __connect_offset"),
        "placed|0|0|a\nplaced|0|1|b"
    );

    let keyed = |key: &str| {
        item("keyed", 1, Some(key)).with_key(SchemaAndValue::new(Schema::string(), key))
    };
    sink(&[("pk.mode", "record_key"), ("pk.fields", "code")])
        .put([keyed("a"), keyed("A")])
        .expect("they are written");
    assert_eq!(
        database.sql("SELECT code, name FROM keyed ORDER BY code"),
        "A|A\na|a"
    );

    database
        .sql("CREATE TABLE updated (id int PRIMARY KEY, name text); INSERT INTO updated VALUES (1, 'old')");
    let mut updates = sink(&[
        ("insert.mode", "update"),
        ("pk.mode", "record_value"),
        ("pk.fields", "id"),
    ]);
    updates
        .put([
            item("updated", 1, Some("new")),
            item("updated", 2, Some("none")),
        ])
        .expect("they are written");
    assert_eq!(database.sql("SELECT * FROM updated"), "1|new");
}

fn widens_a_table_and_quotes_every_name(database: &Database) {
    let settings = [
        ("auto.create", "true"),
        ("auto.evolve", "true"),
        ("table.name.format", "주문 `${topic}\"; --"),
    ];
    let mut sink = database
        .jdbc_sink()
        .with(&settings)
        .sink()
        .expect("it starts");
    let odd = "a\"`'); DROP TABLE x; -- ? $1";
    let text = "'); DROP TABLE x; --";
    let wider = structure(vec![
        ("ID", Schema::int32(), 2.into()),
        (odd, Schema::string().with_default(text), "given".into()),
        (
            "path",
            Schema::string().optional().with_default("\\'"),
            "".into(),
        ),
    ]);

    sink.put([item("t", 1, Some(text))]).expect("it is written");
    sink.put([Record::new("t", wider)]).expect("it is written");
    let rows = database
        .sql("SELECT * FROM \"주문 `t\"\"; --\" ORDER BY id")
        .replace("\\\\", "\\");
    assert_eq!(rows, format!("1|{text}|{text}|\\'\n2||given|"));
}

fn reports_bad_records_one_by_one(database: &Database) {
    database.sql("CREATE TABLE checked (id int PRIMARY KEY, name text CHECK (name <> 'bad'))");
    let record = |offset| match offset {
        3 | 64 => item("checked", offset, Some("bad")),
        10 => item("checked", 9, Some("twice")),
        20 => Record::new("checked", SchemaAndValue::schemaless("text")),
        _ => item("checked", offset, Some("good")),
    };
    let mut strict = database.jdbc_sink().sink().expect("it starts");
    let error = strict
        .put((0..15).map(record))
        .expect_err("a record is bad");
    assert_eq!(
        (error.kind, strict.reported()[0].1),
        (ErrorKind::Record, 3),
        "{error}"
    );

    assert_eq!(database.sql("SELECT count(*) FROM checked"), "0");

    let mut tolerant = database
        .jdbc_sink()
        .with(&[("errors.tolerance", "all")])
        .sink()
        .expect("it starts");
    tolerant
        .put((0..100).map(record))
        .expect("bad records are skipped");
    assert_eq!(
        tolerant
            .reported()
            .iter()
            .map(|(_, offset, _)| *offset)
            .collect::<Vec<_>>(),
        [3, 10, 20, 64]
    );
    assert_eq!(
        database.sql("SELECT count(*), min(name), max(name) FROM checked"),
        "96|good|good"
    );
}

fn names_the_key_that_refuses_a_record(database: &Database) {
    database.sql("CREATE TABLE narrow (id int)");

    for (record, key) in [
        (item("missing", 1, Some("a")), "auto.create"),
        (item("narrow", 1, Some("a")), "auto.evolve"),
        (item("narrow", 1, None), "delete.enabled"),
        (
            Record::new("narrow", SchemaAndValue::schemaless(7)),
            "value.converter",
        ),
    ] {
        let error = database
            .jdbc_sink()
            .sink()
            .expect("it starts")
            .put([record])
            .expect_err(key);
        let kind = if key.starts_with("auto.") {
            ErrorKind::Setting
        } else {
            ErrorKind::Record
        };
        assert_eq!(
            (error.kind, error.key.as_deref()),
            (kind, Some(key)),
            "{error}"
        );
    }
}

#[test]
#[ignore = "needs databases and Python"]
fn a_write_is_repeated_after_a_restart_of_the_server() {
    let mut postgres = Postgres::start();
    let mut mariadb = MariaDb::start();
    survives(&postgres.url(DATABASE), &mut || postgres.restart());
    survives(&mariadb.url(DATABASE), &mut || mariadb.restart());
    assert_eq!(
        [
            postgres.sql("SELECT id FROM items"),
            mariadb.sql("SELECT id FROM items")
        ],
        ["1\n2", "1\n2"]
    );
}

#[test]
#[ignore = "needs Oracle's MySQL"]
fn a_write_is_repeated_after_a_restart_of_oracle_mysql() {
    let mut mysql = MySql::start();
    survives(&mysql.url(DATABASE), &mut || mysql.restart());
    assert_eq!(mysql.sql("SELECT id FROM items"), "1\n2");
}

fn survives(url: &str, restart: &mut dyn FnMut()) {
    let mut sink = servers::jdbc("Sink", url)
        .with(&[("auto.create", "true")])
        .sink()
        .expect("it starts");
    sink.put([item("items", 1, Some("a"))])
        .expect("it is written");
    restart();
    assert_eq!(
        sink.put([item("items", 2, Some("b"))])
            .expect_err("the connection is lost")
            .kind,
        ErrorKind::Retriable
    );

    sink.put([item("items", 2, Some("b"))])
        .expect("it is written");
    let error = servers::jdbc("Sink", &format!("{url}?password=wrong-secret"))
        .sink()
        .expect_err("no login");
    assert!(
        error.key.as_deref() == Some("connection.password") && !error.message.contains("secret"),
        "{error}"
    );
}
