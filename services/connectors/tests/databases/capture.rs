//! Change capture: beside Debezium, and where it goes on after a crash.

mod comparison;

use ottla_connect_api::testing::SourceHarness;
use ottla_connect_api::{ErrorKind, Record};
use ottla_tests::databases::{DATABASE, PASSWORD, Postgres};
use ottla_tests::part::eventually;
use serde_json::Value as Json;

use crate::databases::servers::{self, Database};
use crate::databases::{json, take};

/// The operation and the key's `id` of each event, such as `c1 d1 -1`, where `-` is a tombstone.
fn summary(records: &[Record]) -> String {
    let event = |record: &Record| {
        let operation = record
            .value
            .get("op")
            .and_then(|operation| operation.as_str())
            .unwrap_or("-");
        format!(
            "{operation}{}",
            record
                .key
                .get("id")
                .and_then(|id| id.as_i64())
                .expect("a key")
        )
    };
    records.iter().map(event).collect::<Vec<_>>().join(" ")
}

fn items() -> Database {
    let database = Database::postgres();
    database.sql(
        "CREATE TABLE items (id int PRIMARY KEY, name text); INSERT INTO items VALUES (1, 'one')",
    );
    database
}

fn saved_lsn(source: &mut SourceHarness<'_>) -> Option<u64> {
    source
        .commit()
        .expect("a commit")
        .first()?
        .offset
        .as_ref()?
        .get("lsn_commit")?
        .as_u64()
}

fn confirmed_lsn(database: &Database) -> u64 {
    let sql = "SELECT confirmed_flush_lsn - '0/0' FROM pg_replication_slots \
               WHERE database = current_database() AND NOT temporary";
    database.sql(sql).parse().expect("an LSN")
}

#[test]
#[ignore = "needs databases and Python"]
fn a_restart_inside_a_transaction_repeats_and_misses_nothing() {
    let database = items();
    let mut source = database
        .capture()
        .with(&[("max.batch.size", "1")])
        .source()
        .expect("it starts");
    assert_eq!(summary(&take(&mut source, 1)), "r1");

    // The rows of a COPY share one LSN, and the transaction that commits last has begun first.
    database.sql(&format!(
        "CREATE EXTENSION dblink; BEGIN; INSERT INTO items VALUES (2);
         SELECT dblink_exec(format('host=127.0.0.1 port=%s dbname=%s user=%s password={PASSWORD}',
                                   inet_server_port(), current_database(), current_user), 'INSERT INTO items VALUES (3)');
         COPY items (id) FROM STDIN;\n4\n5\n6\n\\.\nUPDATE items SET id = 7 WHERE id = 1; COMMIT; INSERT INTO items VALUES (8)"
    ));

    let mut records = Vec::new();
    while records.len() < 9 {
        source.commit().expect("a commit");
        source.restart().expect("it starts again");
        // The old stream may still hold the slot.
        records.extend(eventually("a record comes", || {
            source.poll().ok().filter(|polled| !polled.is_empty())
        }));
    }
    assert_eq!(summary(&records), "c3 c2 c4 c5 c6 d1 -1 c7 c8");
}

#[test]
#[ignore = "needs databases and Python"]
fn a_slot_advances_only_to_saved_offsets_and_also_while_idle() {
    let database = items();
    let mut source = database
        .capture()
        .with(&[
            ("table.include.list", "public.items"),
            ("status.update.interval.ms", "1"),
        ])
        .source()
        .expect("it starts");
    take(&mut source, 1);

    let start = confirmed_lsn(&database);
    database.sql("INSERT INTO items VALUES (2); INSERT INTO items VALUES (3)");
    take(&mut source, 2);
    let end: u64 = database
        .sql("CREATE TABLE other AS SELECT 1; SELECT pg_current_wal_lsn() - '0/0'")
        .parse()
        .expect("an LSN");
    let has_reported = format!(
        "SELECT count(*) FROM pg_stat_replication r, pg_replication_slots s WHERE pid = active_pid \
         AND database = current_database() AND write_lsn - '0/0' >= {end}"
    );
    eventually("the server knows that all has arrived", || {
        assert!(source.poll().expect("a poll").is_empty());
        (database.sql(&has_reported) == "1").then_some(())
    });

    assert_eq!(confirmed_lsn(&database), start);
    eventually("the slot passes the other table", || {
        assert!(source.poll().expect("a poll").is_empty());
        let saved = saved_lsn(&mut source)?;
        let confirmed = confirmed_lsn(&database);
        assert!(confirmed <= saved);
        (confirmed >= end).then_some(())
    });
}

#[test]
#[ignore = "needs databases and Python"]
fn a_task_goes_on_after_a_crash_of_the_server() {
    let mut server = Postgres::start();
    server.sql("CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items VALUES (1)");
    let mut source = servers::capture(&server, DATABASE)
        .source()
        .expect("it starts");
    take(&mut source, 1);
    server.sql("INSERT INTO items VALUES (2)");
    take(&mut source, 1);
    server.restart();
    server.sql("INSERT INTO items VALUES (3)");
    assert_eq!(
        eventually("the loss is noticed", || source.poll().err()).kind,
        ErrorKind::Retriable
    );
    assert_eq!(summary(&take(&mut source, 1)), "c3");
}

#[test]
#[ignore = "needs databases and Python"]
fn snapshot_modes_say_when_rows_are_read() {
    for (mode, expected) in [
        ("initial", "r1 c2 c3"),
        ("no_data", "c2 c3"),
        ("always", "r1 c2 c3 r1 r2 r3"),
        ("initial_only", "r1"),
    ] {
        let database = items();
        let mut source = database
            .capture()
            .with(&[("snapshot.mode", mode)])
            .source()
            .expect("it starts");
        let mut records = take(&mut source, usize::from(mode != "no_data"));
        database.sql("INSERT INTO items VALUES (2)");
        records.extend(take(&mut source, usize::from(mode != "initial_only")));
        source.commit().expect("a commit");
        database.sql("INSERT INTO items VALUES (3)");
        source.restart().expect("it starts again");
        eventually("all has come", || {
            records.extend(source.poll().unwrap_or_default());
            (records.len() >= expected.split(' ').count()).then_some(())
        });
        assert_eq!(summary(&records), expected, "{mode}");
    }
}

#[test]
#[ignore = "needs databases and Python"]
fn a_lost_slot_is_an_error_unless_a_snapshot_may_be_taken() {
    for mode in ["initial", "when_needed"] {
        let database = items();
        let mut source = database
            .capture()
            .with(&[("snapshot.mode", mode)])
            .source()
            .expect("it starts");
        take(&mut source, 1);
        source.commit().expect("a commit");

        let end_stream = "SELECT count(pg_terminate_backend(active_pid)) FROM pg_replication_slots \
                          WHERE database = current_database() AND active";
        eventually("the stream has begun", || {
            (database.sql(end_stream) == "1").then_some(())
        });
        eventually("the stream has ended", || {
            (database.sql(end_stream) == "0").then_some(())
        });
        database.sql(
            "SELECT pg_drop_replication_slot(current_database()); INSERT INTO items VALUES (2)",
        );

        match (mode, source.restart()) {
            ("initial", started) => {
                assert_eq!(
                    started.expect_err("changes are lost").key.as_deref(),
                    Some("snapshot.mode")
                );
            }
            _ => assert_eq!(summary(&take(&mut source, 2)), "r1 r2"),
        }
    }
}

#[test]
#[ignore = "needs databases and Python"]
fn a_filtered_publication_has_only_the_captured_tables() {
    let database = items();
    database.sql("CREATE TABLE other (id int); INSERT INTO other VALUES (1)");
    let settings = database.capture().with(&[
        ("publication.autocreate.mode", "filtered"),
        ("publication.name", "it's \"ours\""),
        ("table.include.list", "public\\.ITEMS"),
        ("replica.identity.autoset.values", "public.*:FULL"),
    ]);
    let mut source = settings.source().expect("it starts");
    take(&mut source, 1);
    assert_eq!(
        database.sql("SELECT pubname, tablename FROM pg_publication_tables"),
        "it's \"ours\"|items"
    );

    database.sql("UPDATE other SET id = 2; UPDATE items SET name = 'uno'");
    let update: Json = serde_json::from_str(&json(&take(&mut source, 1)[0].value)).expect("JSON");
    assert_eq!(
        [&update["before"]["name"], &update["after"]["name"]],
        ["one", "uno"]
    );
}

#[test]
#[ignore = "needs databases and Python"]
fn wrong_settings_are_refused_by_their_keys() {
    let database = items();
    for (key, value) in [
        ("database.password", "wrong-secret"),
        ("database.gssEncMode", "require"),
        ("database.requireAuth", "gss"),
        ("plugin.name", "test_decoding"),
        ("slot.name", "a; DROP"),
        ("table.include.list", "public.("),
        ("message.key.columns", "id"),
        ("column.mask.hash.SHA-256.with.salt.a", "public.items.name"),
    ] {
        let error = database
            .capture()
            .with(&[(key, value)])
            .source()
            .expect_err(key);
        assert!(
            error.key.as_deref() == Some(key) && !error.message.contains("secret"),
            "{key}: {error}"
        );
    }
}

#[test]
#[ignore = "needs databases and Python"]
fn a_value_that_its_field_cannot_hold_may_fail_the_task() {
    let database = Database::postgres();
    database.sql(
        "CREATE TABLE prices (id int PRIMARY KEY, price numeric(5, 2)); INSERT INTO prices VALUES (1, 'NaN')",
    );
    let settings = database
        .capture()
        .with(&[("event.converting.failure.handling.mode", "fail")]);
    let mut source = settings.source().expect("it starts");
    let error = eventually("the value is refused", || source.poll().err());
    assert!(
        error.is_permanent() && error.message.contains("public.prices.price"),
        "{error}"
    );
}
