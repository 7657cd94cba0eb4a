//! Push queries, the stores of tables, and records that cannot be read.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use ottla_client::{ConsumerRecord, ProducerRecord};
use ottla_formats::registry::{self, Definition, MemoryRegistry, Registered, Registry};
use ottla_formats::wire::SchemaId;
use ottla_sql::Value;
use ottla_sql::format::RowReader;
use ottla_sql::run::{Incident, Inserter, Lookup, Materialization, PushQuery};
use ottla_streams::{Record, TopologyTest};

use crate::session::{Session, query};

fn sales() -> Session {
    let mut session = Session::default();
    let with = "KAFKA_TOPIC='sales', VALUE_FORMAT='JSON', PARTITIONS=1";
    session
        .run(&format!(
            "CREATE STREAM sales (item INT KEY, n INT) WITH ({with});"
        ))
        .unwrap();
    session
}

fn push(session: &Session, text: &str) -> PushQuery {
    PushQuery::new(
        &session.catalog,
        &query(text),
        &session.settings,
        &session.environment,
    )
    .unwrap()
}

/// The record of an `INSERT … VALUES`, as it is read.
fn record(session: &Session, insert: &str) -> ConsumerRecord {
    let ProducerRecord {
        topic,
        timestamp,
        key,
        value,
        headers,
        ..
    } = session.insert(insert);
    let timestamp = timestamp.unwrap();
    ConsumerRecord {
        topic,
        partition: 0,
        offset: 0,
        timestamp,
        log_append_time: false,
        key,
        value,
        headers,
        leader_epoch: -1,
    }
}

fn rows(push: &mut PushQuery) -> Vec<(Vec<Value>, bool)> {
    push.take_rows()
        .into_iter()
        .map(|change| (change.values, change.is_tombstone))
        .collect()
}

#[test]
fn a_push_query_gives_deleted_rows_their_keys_and_stops_at_its_limit() {
    let session = sales();
    let mut push = push(
        &session,
        "SELECT SUM(n), item FROM sales GROUP BY item HAVING SUM(n) > 0 EMIT CHANGES LIMIT 2",
    );
    assert_eq!(push.inputs(), [("sales".to_owned(), false)]);

    for n in [-1, 3, -2, 5] {
        push.feed(record(
            &session,
            &format!("INSERT INTO sales VALUES (7, {n})"),
        ))
        .unwrap();
    }

    assert_eq!(
        rows(&mut push),
        [
            (vec![2_i64.into(), 7.into()], false),
            (vec![Value::Null, 7.into()], true)
        ]
    );
    assert!(push.is_satisfied());
}

#[test]
fn a_final_push_query_says_when_its_window_closes() {
    let session = sales();
    let mut push = push(
        &session,
        "SELECT COUNT(*) FROM sales
            WINDOW TUMBLING (SIZE 10 MILLISECONDS, GRACE PERIOD 2 MILLISECONDS) EMIT FINAL",
    );
    let mut feed = |time: i64| {
        push.feed(record(
            &session,
            &format!("INSERT INTO sales (ROWTIME, n) VALUES ({time}, 1)"),
        ))
        .unwrap();
        (rows(&mut push).len(), push.next_close_ms().unwrap())
    };
    assert_eq!([3, 11, 12].map(&mut feed), [(0, 12), (0, 12), (1, 22)]);
}

#[test]
fn a_record_that_cannot_be_read_is_logged_and_skipped() {
    let mut session = sales();
    let incidents = Arc::new(Mutex::new(Vec::<Incident>::new()));
    let log = incidents.clone();
    session.environment.log = Arc::new(move |incident| log.lock().unwrap().push(incident));
    let mut push = push(&session, "SELECT 6 / n FROM sales EMIT CHANGES");
    let record = record(&session, "INSERT INTO sales VALUES (1, 0)");
    push.feed(ConsumerRecord {
        value: Some("{\"n\":".into()),
        offset: 9,
        ..record.clone()
    })
    .unwrap();

    push.feed(record).unwrap();
    assert_eq!(rows(&mut push), [(vec![Value::Null], false)]);
    let incidents = incidents.lock().unwrap();
    assert!(
        matches!(
            incidents[..],
            [
                Incident::Unreadable {
                    offset: 9,
                    is_key: false,
                    ..
                },
                Incident::Failed { .. }
            ]
        ),
        "{incidents:?}"
    );
}

#[test]
fn a_table_is_read_by_keys_by_a_range_and_in_pages() {
    let mut session = sales();
    session
        .run("CREATE TABLE sold AS SELECT item, SUM(n) AS total FROM sales GROUP BY item HAVING SUM(n) <> 0;")
        .unwrap();
    let job = session
        .catalog
        .queries()
        .next()
        .unwrap()
        .build(&session.environment)
        .unwrap();
    let mut test = TopologyTest::new(job.topology).unwrap();
    let table = job.table.unwrap();
    for item in -2..5_000_i32 {
        test.pipe("sales", item, format!("{{\"n\": {item}}}"))
            .unwrap();
    }

    let source = Materialization::source(session.catalog.source("SOLD").unwrap());
    let reader = RowReader::new(&source, &[true, true], None).unwrap();
    let totals = |condition: &str| {
        let mut lookup = Lookup::of(
            &source,
            &query(&format!("SELECT * FROM sold WHERE {condition}")),
        );
        let mut totals = Vec::new();
        while !lookup.is_done() {
            for record in table.records(test.stores(), &mut lookup).unwrap() {
                let mut row = Vec::new();
                reader.read(&(&record).into(), &mut row).unwrap();
                totals.extend(row[1].as_i64());
            }
        }
        totals
    };
    assert_eq!(totals("item IN (9, 0, 7, 9) AND total > 8"), [9, 7]);
    assert_eq!(totals("3 = item OR item = 6000"), [3]);
    assert_eq!(totals("item > -1 AND item < 2"), [-1, 1, 2]);
    assert_eq!(totals("item = 1.5 OR total = 2").len(), 5_001);
}

#[test]
fn a_windowed_table_is_scanned_in_pages() {
    for window in ["TUMBLING (SIZE 1 MINUTE)", "SESSION (1 SECOND)"] {
        let mut session = sales();
        let statement = format!(
            "CREATE TABLE sold WITH (RETENTION_MS=-1) AS SELECT item, SUM(n) FROM sales WINDOW {window} GROUP BY item;"
        );
        session.run(&statement).unwrap();

        let job = session
            .catalog
            .queries()
            .next()
            .unwrap()
            .build(&session.environment)
            .unwrap();
        let mut test = TopologyTest::new(job.topology).unwrap();
        let table = job.table.unwrap();

        for n in 0..5_000_i32 {
            let record = Record::new(
                n % 2_500,
                format!("{{\"n\": {n}}}"),
                i64::from(n / 2_500) * 60_000,
            );
            test.pipe_record("sales", record).unwrap();
        }

        let source = Materialization::source(session.catalog.source("SOLD").unwrap());
        let reader = RowReader::new(&source, &[true, true], None).unwrap();
        let mut lookup = Lookup::default();
        let mut pages = Vec::new();
        let mut totals = Vec::new();
        while !lookup.is_done() {
            let page = table.records(test.stores(), &mut lookup).unwrap();
            pages.push(page.len());
            for record in page {
                let mut row = Vec::new();
                reader.read(&(&record).into(), &mut row).unwrap();
                totals.extend(row[1].as_i64());
            }
        }

        totals.sort_unstable();
        assert_eq!(
            (pages, totals),
            (vec![4_096, 904], (0..5_000).collect()),
            "{window}"
        );
    }
}

#[test]
fn an_object_is_inserted_by_the_names_of_its_members() {
    let session = sales();
    let inserter = Inserter::new(
        session.catalog.source("SALES").unwrap(),
        &session.environment,
    )
    .unwrap();
    let record = inserter
        .json(br#"{"item": 1, "N": "2", "rowtime": 3}"#)
        .unwrap();
    assert_eq!(
        (record.key.unwrap(), record.value.unwrap(), record.timestamp),
        (vec![0, 0, 0, 1].into(), r#"{"N":2}"#.into(), Some(3))
    );

    assert!(
        inserter
            .json(br#"{"iten": 1}"#)
            .unwrap_err()
            .to_string()
            .contains("Did you mean ITEM?")
    );
}

/// A registry that can be taken away.
#[derive(Debug, Default)]
struct Distant {
    registry: MemoryRegistry,
    is_away: AtomicBool,
}

impl Distant {
    fn reach(&self) -> registry::Result<&MemoryRegistry> {
        if self.is_away.load(Relaxed) {
            Err(registry::ErrorKind::Unreachable.because("it is away"))
        } else {
            Ok(&self.registry)
        }
    }
}

macro_rules! forward {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name(&self, $($argument: $type),*) -> registry::Result<$result> {
            self.reach()?.$name($($argument),*)
        }
    )*};
}

impl Registry for Distant {
    forward! {
        schema(id: SchemaId, subject: Option<&str>) -> Definition;
        register(subject: &str, definition: &Definition, normalize: bool) -> Registered;
        lookup(subject: &str, definition: &Definition, normalize: bool) -> Registered;
        version(subject: &str, version: Option<i32>) -> Registered;
        subjects() -> Vec<String>;
        versions(subject: &str) -> Vec<i32>;
        delete(subject: &str, version: Option<i32>, permanent: bool) -> Vec<i32>;
        test_compatibility(subject: &str, definition: &Definition) -> Vec<String>;
    }
}

#[test]
fn a_query_starts_without_the_registry_and_its_records_wait_for_it() {
    let mut session = sales();
    let registry = Arc::new(Distant::default());
    session.environment.registry = Some(registry.clone());
    session
        .run("CREATE STREAM coded WITH (FORMAT='AVRO') AS SELECT * FROM sales;")
        .unwrap();

    let names = ["CODED-key", "CODED-value"];
    assert_eq!(registry.subjects().unwrap(), names);
    let value = registry.version(names[1], None).unwrap().definition.text;
    assert!(
        value.starts_with(
            r#"{"type":"record","name":"KsqlDataSourceSchema","namespace":"io.confluent.ksql.avro_schemas""#
        ),
        "{value}"
    );

    registry.is_away.store(true, Relaxed);
    session
        .catalog
        .queries()
        .next()
        .unwrap()
        .build(&session.environment)
        .unwrap();

    let mut push = push(&session, "SELECT n FROM coded EMIT CHANGES");
    push.feed(record(&session, "INSERT INTO coded VALUES (1, 2)"))
        .unwrap();
    push.resume().unwrap();
    assert!(push.is_waiting() && push.take_rows().is_empty());

    registry.is_away.store(false, Relaxed);
    push.resume().unwrap();
    assert_eq!(
        (push.is_waiting(), rows(&mut push)),
        (false, vec![(vec![2.into()], false)])
    );
}

#[test]
fn a_sum_that_overflows_ends_its_query() {
    let session = sales();
    let mut push = push(
        &session,
        "SELECT SUM(n * 100000000000000000) FROM sales GROUP BY item EMIT CHANGES",
    );
    let mut feed = || push.feed(record(&session, "INSERT INTO sales VALUES (1, 60)"));
    feed().unwrap();
    assert!(
        feed()
            .unwrap_err()
            .to_string()
            .contains("SUM: the sum is too large")
    );
}

#[test]
fn a_push_query_that_cannot_wait_for_a_derived_table_says_so_once() {
    let mut session = sales();
    session
        .run("CREATE TABLE totals AS SELECT item, SUM(n) AS total FROM sales GROUP BY item;")
        .unwrap();
    let logged = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&logged);
    session.environment.log =
        Arc::new(move |incident: Incident| log.lock().unwrap().push(incident.to_string()));

    let mut push = push(
        &session,
        "SELECT total FROM sales s JOIN totals t ON s.item = t.item EMIT CHANGES",
    );
    for _ in 0..2 {
        push.feed(record(&session, "INSERT INTO sales VALUES (7, 1)"))
            .unwrap();
    }

    assert_eq!(
        logged
            .lock()
            .unwrap()
            .iter()
            .filter(|line| line.contains("writes TOTALS"))
            .count(),
        1
    );
}

#[test]
fn a_push_query_with_a_set_cache_gives_one_row_for_what_it_has_read() {
    for (cache, counts) in [
        (None, vec![1, 2, 3]),
        (Some("0"), vec![1, 2, 3]),
        (Some("10000000"), vec![3]),
    ] {
        let mut session = sales();
        if let Some(bytes) = cache {
            session
                .settings
                .set("cache.max.bytes.buffering", bytes)
                .unwrap();
        }

        let mut push = push(
            &session,
            "SELECT COUNT(*) FROM sales GROUP BY item EMIT CHANGES",
        );
        push.follow_topics(false);
        (0..3).for_each(|_| {
            push.feed(record(
                &session,
                "INSERT INTO sales (item, n) VALUES (7, 1)",
            ))
            .unwrap();
        });

        push.end_backlog().unwrap();
        let rows = Vec::from_iter(push.take_rows().into_iter().map(|row| row.values));
        assert_eq!(
            rows,
            Vec::from_iter(counts.into_iter().map(|count: i64| vec![count.into()]))
        );
    }
}

/// Feeds events with these times to a count by minutes, each list after a pause of three seconds.
/// Returns the counts of the closed windows, and the number of late records.
fn final_counts(is_out_of_order: bool, lists: &[&[i64]]) -> (Vec<ottla_sql::Value>, usize) {
    const NOW: i64 = 6_000_000;
    let mut session = sales();
    let clock = Arc::new(Mutex::new(NOW));
    let late = Arc::new(Mutex::new(0));
    let now = Arc::clone(&clock);
    let count = Arc::clone(&late);
    session.environment.now_ms = Arc::new(move || *now.lock().unwrap());
    session.environment.log = Arc::new(move |_| *count.lock().unwrap() += 1);

    let window = "WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 0 SECONDS)";
    let mut push = push(
        &session,
        &format!("SELECT COUNT(*) FROM sales {window} GROUP BY item EMIT FINAL"),
    );
    push.follow_topics(is_out_of_order);

    for minutes in lists {
        for minute in *minutes {
            let insert = format!(
                "INSERT INTO sales (ROWTIME, item, n) VALUES ({}, 7, 1)",
                NOW + minute * 60_000
            );
            push.feed(record(&session, &insert)).unwrap();
            push.end_backlog().unwrap();
        }

        for _ in 0..2 {
            *clock.lock().unwrap() += 3_000;
            push.end_backlog().unwrap();
        }
    }

    let late = *late.lock().unwrap();
    (
        push.take_rows()
            .into_iter()
            .flat_map(|row| row.values)
            .collect(),
        late,
    )
}

#[test]
fn times_that_all_lie_ahead_close_the_windows_of_a_push_query_and_make_nothing_late() {
    let counts = |counts: &[i64]| {
        (
            Vec::from_iter(counts.iter().map(|count| (*count).into())),
            0,
        )
    };
    assert_eq!(final_counts(false, &[&[1, 2, 2, 3]]), counts(&[1, 2]));
    assert_eq!(
        final_counts(false, &[&[540, 9_999, 540, 541]]),
        counts(&[2])
    );
    assert_eq!(
        final_counts(false, &[&[540, 541], &[-3, -3, -2]]),
        counts(&[1, 2])
    );
    assert_eq!(final_counts(false, &[&[-3, 540], &[-3, -2]]), counts(&[2]));
}

#[test]
fn a_push_query_waits_for_records_that_a_query_passes_on_out_of_order() {
    assert_eq!(
        final_counts(true, &[&[-3, -2, -3]]),
        (vec![2_i64.into()], 0)
    );
    assert_eq!(
        final_counts(false, &[&[-3, -2, -3]]),
        (vec![1_i64.into()], 1)
    );
}

#[test]
fn an_integer_that_overflows_is_a_reported_null() {
    let mut session = sales();
    let logged = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&logged);
    session.environment.log =
        Arc::new(move |incident: Incident| log.lock().unwrap().push(incident.to_string()));

    let mut push = push(&session, "SELECT n * n FROM sales EMIT CHANGES");
    for n in [1, i32::MAX, -1] {
        push.feed(record(
            &session,
            &format!("INSERT INTO sales VALUES (1, {n})"),
        ))
        .unwrap();
    }
    let expected = [Value::Int32(1), Value::Null, Value::Int32(1)];
    assert_eq!(rows(&mut push), expected.map(|value| (vec![value], false)));

    assert_eq!(
        logged
            .lock()
            .unwrap()
            .iter()
            .filter(|line| line.contains("too large"))
            .count(),
        1
    );
}
