//! MySQL's `TIMESTAMP` keeps its instant. The servers' clocks are those of New York.

use ottla_connect_api::testing::SourceHarness;
use ottla_connect_api::{Record, json};
use ottla_formats::{Schema, Value};

use crate::databases::jdbc_keys::write;
use crate::databases::jdbc_sink::structure;
use crate::databases::jdbc_source::{ids, restart};
use crate::databases::servers::Database;
use crate::databases::take;

/// Winter, summer, and then 01:30 and 01:50 of an hour that occurs twice, and 01:30 again.
const SECONDS: [i64; 5] = [
    1_700_000_000,
    1_720_000_000,
    1_730_611_800,
    1_730_613_000,
    1_730_615_400,
];
const HOUR_MS: i64 = 3_600_000;

#[test]
#[ignore = "needs databases and Python"]
fn mariadb_keeps_instants() {
    keeps_instants(&Database::mariadb());
}

#[test]
#[ignore = "needs Oracle's MySQL"]
fn oracle_mysql_keeps_instants() {
    keeps_instants(&Database::oracle_mysql());
}

fn keeps_instants(database: &Database) {
    let row = |(id, seconds)| format!("({id}, FROM_UNIXTIME({seconds}), '2024-01-01 09:00')");
    database.sql(&format!(
        "SET time_zone = '+00:00';
         CREATE TABLE plain (id int PRIMARY KEY, at timestamp(6) NOT NULL, local datetime, never timestamp NULL);
         INSERT INTO plain (id, at, local) VALUES {};
         CREATE TABLE indexed LIKE plain; CREATE INDEX by_time ON indexed (at);
         INSERT INTO indexed SELECT * FROM plain; CREATE VIEW seen AS SELECT * FROM plain",
        Vec::from_iter((0..).zip(SECONDS).map(row)).join(", ")
    ));

    every_mode_reads_each_instant_once(database);
    a_query_keeps_its_order_and_its_local_times(database);
    local_times_beside_an_instant_leave_it_whole(database);
    an_offset_is_the_printed_time_in_the_configured_zone(database);
    the_first_timestamp_is_an_instant(database);
    instants_and_local_times_are_written_in_one_batch(database);
}

fn every_mode_reads_each_instant_once(database: &Database) {
    let choices = [
        ("table.whitelist", "plain"),
        ("table.whitelist", "indexed"),
        ("table.whitelist", "seen"),
        ("query", "SELECT * FROM plain UNION SELECT * FROM indexed"),
    ];
    for choice in choices {
        for (mode, column) in [
            ("bulk", ""),
            ("incrementing", ""),
            ("timestamp", "at"),
            ("timestamp+incrementing", "never,at"),
        ] {
            let mut source = source(
                database,
                &[
                    choice,
                    ("mode", mode),
                    ("timestamp.column.name", column),
                    ("db.timezone", "Asia/Seoul"),
                ],
            );
            for seconds in SECONDS {
                let value = take(&mut source, 1).remove(0).value;
                let times =
                    ["at", "local", "never"].map(|name| value.get(name).cloned().expect(name));
                let local = Value::Timestamp(1_704_067_200_000);
                assert_eq!(
                    times,
                    [Value::Timestamp(seconds * 1000), local, Value::Null],
                    "{choice:?} {mode}"
                );
                if mode.starts_with("timestamp") {
                    restart(&mut source);
                }
            }
        }
    }
}

fn a_query_keeps_its_order_and_its_local_times(database: &Database) {
    for limit in ["", "LIMIT 2"] {
        let query = format!(
            "SELECT id, at, HOUR(at) AS hour FROM plain WHERE id < 2 ORDER BY id DESC {limit}"
        );
        let mut source = source(database, &[("mode", "bulk"), ("query", &query)]);
        let rows = [(); 2].map(|()| crate::databases::json(&take(&mut source, 1)[0].value));
        assert_eq!(
            rows,
            [
                r#"{"id":1,"at":1720000000000,"hour":5}"#,
                r#"{"id":0,"at":1700000000000,"hour":17}"#
            ]
        );
    }

    let query =
        "SELECT * FROM plain WHERE at BETWEEN '2023-11-14 17:13:20' AND '2024-07-03 05:46:40'";
    let mut source = source(database, &[("mode", "timestamp"), ("query", query)]);
    assert_eq!(ids(&take(&mut source, 1)), [0]);
    restart(&mut source);
    assert_eq!(ids(&take(&mut source, 1)), [1]);
}

fn local_times_beside_an_instant_leave_it_whole(database: &Database) {
    // With local times, a poll takes the whole repeated hour once a later row exists.
    let query = "SELECT id, at, HOUR(at) AS hour FROM passed";
    database.sql(&format!(
        "CREATE TABLE passed LIKE indexed; SET time_zone = '+00:00';
         INSERT INTO passed SELECT * FROM indexed; INSERT INTO passed (id, at) VALUES (5, '2024-12-01');
         CREATE VIEW hourly AS {query}"
    ));
    let wanted = (0..).zip(SECONDS).zip([17, 5, 1, 1, 1]);
    let wanted =
        Vec::from_iter(wanted.map(|((id, seconds), hour)| {
            format!(r#"{{"id":{id},"at":{seconds}000,"hour":{hour}}}"#)
        }));

    for choice in [("query", query), ("table.whitelist", "hourly")] {
        for mode in [
            "bulk",
            "incrementing",
            "timestamp",
            "timestamp+incrementing",
        ] {
            let settings = [choice, ("mode", mode), ("batch.max.rows", "6")];
            let records = take(&mut source(database, &settings), 6);
            let rows = records
                .iter()
                .map(|record| crate::databases::json(&record.value));
            let mut rows = Vec::from_iter(rows);
            rows.sort();
            assert_eq!(rows[..5], wanted, "{choice:?} {mode}");
        }
    }
}

/// So it is for a `DATETIME`, and the offsets of the two types must stay exchangeable.
fn an_offset_is_the_printed_time_in_the_configured_zone(database: &Database) {
    database.sql(
        "CREATE TABLE retyped (id int PRIMARY KEY, at datetime NOT NULL);
         INSERT INTO retyped VALUES (1, '2023-11-14 17:13:20'), (2, '2023-11-14 17:13:21')",
    );
    let mut source = source(
        database,
        &[("mode", "timestamp"), ("table.whitelist", "retyped")],
    );
    let printed_ms = SECONDS[0] * 1000 - 5 * HOUR_MS;
    let saved =
        |source: &mut SourceHarness<'_>| json!(source.commit().expect("a commit")[0].offset);
    assert_eq!(ids(&take(&mut source, 1)), [1]);
    assert_eq!(
        saved(&mut source),
        json!({"timestamp": printed_ms, "timestamp_nanos": 0})
    );

    database.sql("ALTER TABLE retyped MODIFY at timestamp NOT NULL");
    source.restart().expect("it starts again");
    assert_eq!(ids(&take(&mut source, 1)), [2]);
    assert_eq!(
        saved(&mut source),
        json!({"timestamp": printed_ms + 1000, "timestamp_nanos": 0, "timestamp_shift": -5 * HOUR_MS})
    );

    database.sql("INSERT INTO retyped VALUES (3, NOW())");
    assert_eq!(ids(&take(&mut source, 1)), [3]);
}

fn the_first_timestamp_is_an_instant(database: &Database) {
    for (millis, first) in [
        (-5000, 0),
        (0, 0),
        (SECONDS[1] * 1000 - 1, 1),
        (SECONDS[3] * 1000, 4),
    ] {
        let initial = millis.to_string();
        let mut source = source(
            database,
            &[
                ("mode", "timestamp"),
                ("table.whitelist", "indexed"),
                ("timestamp.initial", &initial),
            ],
        );
        assert_eq!(ids(&take(&mut source, 1)), [first]);
    }

    let mut source = source(
        database,
        &[
            ("mode", "timestamp"),
            ("table.whitelist", "indexed"),
            ("timestamp.initial", "-1"),
        ],
    );
    database.sql("INSERT INTO indexed (id, at) VALUES (8, NOW() - INTERVAL 1 MINUTE), (9, NOW(6))");
    assert_eq!(ids(&take(&mut source, 1)), [9]);
}

fn instants_and_local_times_are_written_in_one_batch(database: &Database) {
    database.sql("CREATE TABLE written (id int PRIMARY KEY, at timestamp(3) NULL)");
    let text = |text: &str| (Schema::string().optional(), Value::from(text));
    let values = [
        text("2023-11-14T22:13:20Z"),
        text("2024-07-03T18:46:40.25+09:00"),
        text("2024-11-03T05:30:00Z"),
        text("2024-11-03T01:30:00-05:00"),
        text("2023-11-14 17:13:20"),
        text("2024-07-03T05:46:40"),
        (Schema::string().optional(), Value::Null),
        (Schema::timestamp(), Value::Timestamp(SECONDS[4] * 1000)),
        text("1969-12-31T23:00:00Z"),
        text("9999-01-01T00:00:00Z"),
        text("tomorrow"),
    ];
    let record = |(id, (schema, value)): (i32, _)| {
        Record::new(
            "written",
            structure(vec![
                ("id", Schema::int32(), id.into()),
                ("at", schema, value),
            ]),
        )
    };
    let sink = database
        .jdbc_sink()
        .with(&[("errors.tolerance", "all"), ("db.timezone", "Asia/Seoul")]);
    let wanted = "1700000000.000\n1720000000.250\n1730611800.000\n1730615400.000\n\
                  1700000000.000\n1720000000.000\n\n1730615400.000";
    for (count, refused) in [(8, &[][..]), (11, &[8, 9, 10])] {
        let records = (0..count).zip(values.clone()).map(record);
        assert_eq!(write(&sink, records.collect()), refused);
        assert_eq!(
            database.sql("SELECT UNIX_TIMESTAMP(at) FROM written ORDER BY id; DELETE FROM written"),
            wanted
        );
    }
}

/// Starts a source whose polls have one record each.
fn source(database: &Database, settings: &[(&str, &str)]) -> SourceHarness<'static> {
    let common = database.jdbc_source().with(&[
        ("table.types", "TABLE,VIEW"),
        ("topic.prefix", "t"),
        ("incrementing.column.name", "id"),
        ("timestamp.column.name", "at"),
        ("batch.max.rows", "1"),
    ]);
    common.with(settings).source().expect("it starts")
}
