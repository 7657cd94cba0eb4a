//! A record of the JDBC sink changes only the row of its own key.

use ottla_connect_api::Record;
use ottla_formats::{Schema, SchemaAndValue, Value};

use crate::databases::Settings;
use crate::databases::jdbc_sink::structure;
use crate::databases::servers::Database;

#[test]
#[ignore = "needs databases and Python"]
fn postgres_keeps_other_rows() {
    keeps_other_rows(&Database::postgres());
}

#[test]
#[ignore = "needs databases and Python"]
fn sqlite_keeps_other_rows() {
    keeps_other_rows(&Database::sqlite());
}

#[test]
#[ignore = "needs databases and Python"]
fn mariadb_keeps_other_rows() {
    keeps_other_rows_of_mysql(&Database::mariadb());
}

#[test]
#[ignore = "needs Oracle's MySQL"]
fn oracle_mysql_keeps_other_rows() {
    keeps_other_rows_of_mysql(&Database::oracle_mysql());
}

fn keeps_other_rows(database: &Database) {
    let counted = database.pick(
        "serial PRIMARY KEY",
        "int AUTO_INCREMENT PRIMARY KEY",
        "INTEGER PRIMARY KEY",
    );
    for key in [counted, "int PRIMARY KEY", "int NULL UNIQUE"] {
        an_upsert_is_refused_at_another_unique_index(database, &sink(database), key);
    }
    zero_is_a_key(database, counted);
    a_number_finds_only_its_own_text(database, &sink(database));
    text_finds_only_its_own_number(database, &sink(database));
    a_long_key_is_not_cut(database, &sink(database));
}

fn keeps_other_rows_of_mysql(database: &Database) {
    keeps_other_rows(database);

    let url = database.url() + "?sessionVariables=sql_mode=''";
    let lax = sink(database).with(&[("connection.url", &url)]);
    an_upsert_is_refused_at_another_unique_index(database, &lax, "int PRIMARY KEY");
    a_number_finds_only_its_own_text(database, &lax);
    text_finds_only_its_own_number(database, &lax);
    a_long_key_is_not_cut(database, &lax);

    for (kind, rows, key, left) in [
        (
            "decimal(30, 1)",
            "(1e20), (100000000000000000000.1)",
            "100000000000000000000.1",
            "100000000000000000000.0",
        ),
        (
            "bigint unsigned",
            "(18446744073709551614), (18446744073709551615)",
            "18446744073709551615",
            "18446744073709551614",
        ),
        ("varchar(9) CHARACTER SET utf8mb3", "('?')", "😀", "?"),
        ("date", "('2024-01-01')", "2024-01-01x", "2024-01-01"),
        ("double", "(0)", "x", "0"),
        ("year", "(0)", "x", "0000"),
    ] {
        for count in [1, 2] {
            create(
                database,
                &format!("(id {kind} PRIMARY KEY); INSERT INTO t VALUES {rows}"),
            );
            write(&lax, vec![tombstone(key); count]);
            assert_eq!(database.sql("SELECT * FROM t"), left, "{kind}");
        }
    }

    create(
        database,
        "(id bit(8) PRIMARY KEY); INSERT INTO t VALUES (0), (97)",
    );
    write(&lax, vec![tombstone(b"a".to_vec())]);
    assert_eq!(database.sql("SELECT id + 0 FROM t"), "0");

    create(
        database,
        "(id int PRIMARY KEY, mail varchar(9) NOT NULL DEFAULT 'a' UNIQUE); INSERT INTO t (id) VALUES (1)",
    );
    let only_key = lax.with(&[("fields.whitelist", "id")]);
    assert_eq!(write(&only_key, vec![row(1, "b"), row(2, "b")]), [1]);
    assert_eq!(database.sql("SELECT * FROM t"), "1|a");
}

fn an_upsert_is_refused_at_another_unique_index(database: &Database, sink: &Settings, key: &str) {
    for size in ["1", "4"] {
        create(
            database,
            &format!(
                "(id {key}, mail varchar(9) UNIQUE); INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c')"
            ),
        );
        let records = vec![row(4, "d"), row(42, "a"), row(2, "c"), row(3, "e")];
        assert_eq!(
            write(&sink.clone().with(&[("batch.size", size)]), records),
            [1, 2],
            "{key}"
        );
        assert_eq!(rows(database), "1|a\n2|b\n3|e\n4|d", "{key}");
    }
}

fn zero_is_a_key(database: &Database, key: &str) {
    create(database, &format!("(id {key}, mail text)"));
    write(&sink(database), vec![row(0, "a"), row(0, "b"), row(1, "c")]);
    assert_eq!(rows(database), "0|b\n1|c");
}

fn a_number_finds_only_its_own_text(database: &Database, sink: &Settings) {
    create(
        database,
        "(id varchar(9) PRIMARY KEY, mail text);
         INSERT INTO t (id) VALUES ('007'), ('7'), ('08'), ('8'), ('09'), ('9'), ('01'), ('1'), ('02'), ('2')",
    );
    write(
        sink,
        vec![tombstone(7), row(1, "a"), tombstone(8), tombstone(9)],
    );
    write(
        &sink.clone().with(&[("insert.mode", "update")]),
        vec![row(2, "b")],
    );
    assert_eq!(rows(database), "007|\n01|\n02|\n08|\n09|\n1|a\n2|b");
}

fn text_finds_only_its_own_number(database: &Database, sink: &Settings) {
    create(
        database,
        "(id bigint PRIMARY KEY, mail text);
         INSERT INTO t (id) VALUES (0), (7), (8), (9007199254740992), (9007199254740993)",
    );
    let keys = ["9007199254740993", "8", "x", "7x", "", "6.9"];
    write(sink, keys.map(tombstone).into());
    let updates = ["x", "7x", "6.9", "9007199254740993"].map(|key| row(key, "a"));
    write(
        &sink.clone().with(&[("insert.mode", "update")]),
        updates.into(),
    );
    assert_eq!(rows(database), "0|\n7|\n9007199254740992|");
}

fn a_long_key_is_not_cut(database: &Database, sink: &Settings) {
    create(
        database,
        "(id varchar(3) PRIMARY KEY, mail text); INSERT INTO t VALUES ('abc', 'a')",
    );
    write(sink, vec![row("abcd", "b"), row("abc ", "c")]);
    // SQLite's columns have no length.
    assert_eq!(
        rows(database),
        database.pick("abc|a", "abc|a", "abc|a\nabc |c\nabcd|b")
    );
}

fn create(database: &Database, definition: &str) {
    database.sql(&format!(
        "DROP TABLE IF EXISTS t; CREATE TABLE t {definition}"
    ));
}

fn rows(database: &Database) -> String {
    database.sql("SELECT * FROM t ORDER BY id")
}

fn sink(database: &Database) -> Settings {
    database.jdbc_sink().with(&[
        ("insert.mode", "upsert"),
        ("pk.mode", "record_key"),
        ("pk.fields", "id"),
        ("delete.enabled", "true"),
        ("errors.tolerance", "all"),
    ])
}

/// Writes one batch, and returns the offsets of the refused records.
#[track_caller]
pub fn write(settings: &Settings, records: Vec<Record>) -> Vec<i64> {
    let mut sink = settings.sink().expect("it starts");
    sink.put(records).expect("bad records are skipped");
    Vec::from_iter(sink.reported().iter().map(|(_, offset, _)| *offset))
}

fn row(key: impl Into<Value>, mail: &str) -> Record {
    let value = structure(vec![("mail", Schema::string(), mail.into())]);
    Record::new("t", value).with_key(SchemaAndValue::schemaless(key.into()))
}

fn tombstone(key: impl Into<Value>) -> Record {
    Record::new("t", SchemaAndValue::NULL).with_key(SchemaAndValue::schemaless(key.into()))
}
