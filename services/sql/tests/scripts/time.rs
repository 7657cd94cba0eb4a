//! Windows and joins behind other queries, behind other operators, and with odd clocks.

use ottla_client::ProducerRecord;
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::delete_topics_request::DeleteTopicsRequest;

use super::site::{EXACTLY_ONCE, HOUR, MINUTE, Site, event};

const TUMBLING: &str = "WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 0 SECONDS)";

/// Returns a site, and a full hour that lies twelve hours back.
fn site(settings: &[(&str, &str)]) -> (Site, i64) {
    let site = Site::new(1, settings);
    let start = site.now() / HOUR * HOUR - 12 * HOUR;
    (site, start)
}

fn count(site: &mut Site, from: &str, group: &str, emit: &str) {
    site.run(&format!(
        "CREATE TABLE c AS SELECT {group}, COUNT(*) AS n FROM {from} {TUMBLING} GROUP BY {group} EMIT {emit}"
    ));
}

/// Asserts that nothing is reported, also a while later.
fn assert_silence(site: &mut Site) {
    site.pass(10_000);
    assert_eq!(site.skipped, [""; 0]);
    assert_eq!(site.failures, [""; 0]);
}

#[test]
fn a_join_waits_for_a_paused_query_two_steps_upstream() {
    let (mut site, start) = site(&[]);
    site.streams(&["a", "b"], 3, "");
    let first = site.run("CREATE STREAM l AS SELECT * FROM b");
    site.run(&format!(
        "CREATE STREAM m AS SELECT * FROM l; PAUSE {first};
         CREATE STREAM j AS SELECT a.k, m.n FROM a JOIN m WITHIN 1 SECOND GRACE PERIOD 1 SECOND ON a.k = m.k"
    ));

    for (topic, i) in ["a", "b"]
        .into_iter()
        .flat_map(|topic| (0..60).map(move |i| (topic, i)))
    {
        site.write(event(topic, i % 3, [i, i, start + i * MINUTE]));
    }

    site.pass(15_000);
    site.run("RESUME ALL");
    site.until_rows("SELECT COUNT(*) FROM j", &[[60]]);
}

#[test]
fn a_join_waits_for_the_query_that_fills_its_table() {
    for partitions in [1, 3] {
        let (mut site, start) = site(&[]);
        site.streams(&["a", "b"], partitions, "id STRING KEY,");
        for (topic, time, i) in [("a", start + 1), ("b", start)]
            .into_iter()
            .flat_map(|(topic, time)| (0..20).map(move |i| (topic, time, i)))
        {
            site.write(
                event(topic, i % i64::from(partitions), [i, i, time]).with_key(i.to_string()),
            );
        }

        let filler = site.run("CREATE TABLE t AS SELECT id, MAX(n) AS n FROM b GROUP BY id");
        site.run(&format!(
            "PAUSE {filler}; CREATE STREAM j AS SELECT a.id, t.n FROM a JOIN t ON a.id = t.id"
        ));
        site.pass(10_000);
        assert_eq!(site.rows("SELECT COUNT(*) FROM j"), [[0]]);

        site.run("RESUME ALL");
        site.until(|site| {
            let rows = site.rows("SELECT COUNT(*) FROM t");
            let joined = site.rows("SELECT COUNT(*) FROM j");
            (rows != [[20]] || joined != rows).then(|| format!("{joined:?} of {rows:?}"))
        });
    }
}

#[test]
fn a_join_waits_for_a_table_that_is_joined_by_a_foreign_key() {
    let (mut site, start) = site(&[("commit.interval.ms", "100")]);
    site.streams(&["s"], 2, "");
    for name in ["l", "r"] {
        site.run(&format!(
            "CREATE TABLE {name} (id INT PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='{name}', FORMAT='JSON', PARTITIONS=2)"
        ));
        for i in 0..20 {
            site.write(site.session.insert(&format!(
                "INSERT INTO {name} (ROWTIME, id, m) VALUES ({start}, {i}, {i})"
            )));
        }
    }

    (0..20).for_each(|i| site.write(event("s", i % 2, [i, i, start + 1])));
    site.run(
        "CREATE TABLE t AS SELECT l.id AS id, r.m AS m FROM l JOIN r ON l.m = r.id;
         CREATE STREAM j AS SELECT k, m FROM s LEFT JOIN t ON k = id",
    );
    site.until_rows("SELECT COUNT(*), COUNT(m) FROM j", &[[20, 20]]);
}

#[test]
fn a_window_waits_for_every_query_that_inserts_into_its_stream() {
    let (mut site, start) = site(&[]);
    site.streams(&["a", "b"], 1, "");
    site.run("CREATE STREAM m AS SELECT k, n FROM a");
    count(&mut site, "m", "k", "CHANGES");
    site.pass(3_000);

    let second = site.run("INSERT INTO m SELECT k, n FROM b");
    site.run(&format!("PAUSE {second}"));
    (0..40).for_each(|i| {
        site.write(event(
            ["a", "b"][i as usize % 2],
            0,
            [0, i, start + i * MINUTE],
        ));
    });
    site.pass(15_000);
    site.run("RESUME ALL");
    site.until_rows("SELECT SUM(n) FROM c", &[[40]]);
}

#[test]
fn a_kill_between_commits_lowers_no_final_result() {
    for window in [
        TUMBLING,
        "WINDOW HOPPING (SIZE 1 MINUTE, ADVANCE BY 30 SECONDS)",
    ] {
        let (mut site, start) = site(&[
            ("commit.interval.ms", "600000"),
            ("statestore.cache.max.bytes", "0"),
        ]);
        site.streams(&["s"], 1, "id STRING KEY,");
        site.run(&format!(
            "CREATE TABLE c AS SELECT id, COUNT(*) AS n FROM s {window} GROUP BY id EMIT FINAL"
        ));

        let write = |site: &mut Site, range: std::ops::Range<i64>| {
            range.for_each(|i| site.write(event("s", 0, [0, i, start + i * 10_000]).with_key("a")));
            site.pass(8_000);
        };
        write(&mut site, 0..29);
        site.stop(0);
        site.pass(2_000);
        site.start(0);
        write(&mut site, 29..90);
        site.kill(0, true);
        site.start(0);
        write(&mut site, 360..361);

        let full = format!(
            "n >= 6 AND WINDOWSTART BETWEEN {start} AND {} AND WINDOWSTART % {MINUTE} = 0",
            start + 14 * MINUTE
        );
        site.pass(10_000);
        site.until_rows(&format!("SELECT COUNT(*) FROM c WHERE {full}"), &[[15]]);
    }
}

#[test]
fn rows_without_a_partner_are_late_neither_in_their_statement_nor_in_the_next() {
    for partitions in [1, 3] {
        let (mut site, start) = site(&[]);
        site.streams(&["a", "b", "d"], partitions, "");
        for topic in ["a", "b", "d"] {
            let numbers = (0..40).filter(|i| topic != "b" || i % 2 == 1).chain([540]);
            numbers.for_each(|i| {
                site.write(event(
                    topic,
                    i % i64::from(partitions),
                    [i, i, start + i * MINUTE],
                ));
            });
        }

        site.run(
            "CREATE STREAM j AS SELECT a.k AS k, d.n AS n FROM a
             LEFT JOIN b WITHIN 10 MINUTES GRACE PERIOD 10 SECONDS ON a.k = b.k
             LEFT JOIN d WITHIN 1 MINUTE GRACE PERIOD 10 SECONDS ON a.n = d.n",
        );
        count(&mut site, "j", "k", "FINAL");
        site.until_rows("SELECT COUNT(*), COUNT(n) FROM j", &[[41, 41]]);
        site.until_rows("SELECT SUM(n) FROM c", &[[40]]);
        assert_eq!(site.skipped, [""; 0]);
    }
}

#[test]
fn a_fast_clock_makes_no_record_late_in_a_backlog_or_after_a_pause() {
    for group in ["k", "id"] {
        let (mut site, start) = site(&[]);
        site.streams(&["s"], 3, "id STRING KEY,");
        let write = |site: &mut Site, i: i64, time| {
            site.write(event("s", i % 3, [0, i, time]).with_key((i % 3).to_string()));
        };
        for i in 0..30 {
            let time = if i % 20 == 9 {
                site.now() + 30 * MINUTE
            } else {
                start + i * MINUTE
            };
            write(&mut site, i, time);
        }

        count(&mut site, "s", group, "CHANGES");
        site.pass(15_000);
        (30..60).for_each(|i| write(&mut site, i, start + i * MINUTE));
        site.until_rows("SELECT SUM(n) FROM c", &[[60]]);
    }
}

#[test]
fn a_fast_clock_makes_no_record_late_after_its_time_has_passed() {
    for (from, group) in [("s", "k"), ("s", "id"), ("m", "k")] {
        let (mut site, start) = site(&[("max.partition.fetch.bytes", "1")]);
        site.streams(&["s"], 3, "id STRING KEY,");
        for i in 0..90 {
            let is_fast = [0, 19, 41, 44, 47].contains(&i);
            let time = start + i * 10_000 + if is_fast { HOUR } else { 0 };
            site.write(event("s", i % 3, [i % 4, i, time]).with_key((i % 3).to_string()));
            // Each record is a batch, and so a fetch.
            site.pass(100);
        }

        site.run("CREATE STREAM m AS SELECT * FROM s");
        count(&mut site, from, group, "FINAL");
        site.until_rows(
            &format!("SELECT SUM(n) FROM c WHERE WINDOWSTART < {}", start + HOUR),
            &[[85]],
        );
        assert_eq!(site.skipped, [""; 0]);
    }
}

#[test]
fn a_straggler_in_a_backlog_is_still_late() {
    let (mut site, start) = site(&[]);
    site.streams(&["s"], 1, "");
    (0..10)
        .chain([2, 10])
        .for_each(|i| site.write(event("s", 0, [0, i, start + i * MINUTE])));
    count(&mut site, "s", "k", "FINAL");
    site.until_rows("SELECT COUNT(*), SUM(n) FROM c", &[[10, 10]]);
    assert_eq!(site.skipped.len(), 1);
}

#[test]
fn a_record_from_the_future_closes_windows_when_its_time_has_come() {
    let (mut site, _) = site(&[]);
    site.streams(&["s"], 3, "");
    count(&mut site, "s", "k", "FINAL");
    (0..9).for_each(|i| site.write(event("s", i % 3, [i, i, site.now()])));
    site.write(event("s", 0, [0, 0, site.now() + 70_000]));
    site.pass(10_000);
    assert_eq!(site.rows("SELECT COUNT(*) FROM c"), [[0]]);
    site.until_rows("SELECT SUM(n) FROM c", &[[9]]);
}

#[test]
fn a_partition_that_runs_behind_delays_no_count_and_loses_none() {
    let (mut site, start) = site(&[]);
    site.streams(&["s"], 2, "");
    count(&mut site, "s", "k", "CHANGES");
    for i in 0..40 {
        site.write(event("s", 0, [0, i, start + i * MINUTE]));
        site.write(event("s", 1, [0, i, start + 9 * HOUR + i * MINUTE]));
        site.pass(500);
    }

    let ahead = site.rows(&format!(
        "SELECT COUNT(*) FROM c WHERE WINDOWSTART >= {}",
        start + 9 * HOUR
    ));
    assert!(ahead[0][0] >= 20, "{ahead:?}");
    site.until_rows("SELECT SUM(n) FROM c", &[[80]]);
}

#[test]
fn aborted_records_are_not_counted() {
    let (mut site, start) = site(&[]);
    site.streams(&["s"], 1, "");
    site.abort((0..10).map(|i| event("s", 0, [0, i, start + HOUR])));
    (0..5).for_each(|i| site.write(event("s", 0, [0, i, start])));
    count(&mut site, "s", "k", "CHANGES");
    site.until_rows("SELECT SUM(n) FROM c", &[[5]]);
}

#[test]
fn an_idle_partition_holds_no_window_open() {
    let (mut site, start) = site(&[]);
    site.streams(&["s"], 3, "id STRING KEY,");
    site.start(1);
    count(&mut site, "s", "id", "FINAL");
    (0..12).for_each(|i| site.write(event("s", i % 3, [0, i, start]).with_key(i.to_string())));
    site.write(event("s", 0, [0, 0, start + HOUR]).with_key("0"));
    site.until_rows("SELECT SUM(n) FROM c", &[[12]]);
}

#[test]
fn an_idle_partition_of_a_stream_with_two_writers_holds_no_window_open() {
    let (mut site, start) = site(&[]);
    site.streams(&["a", "b"], 3, "");
    site.run("CREATE STREAM m AS SELECT k, n FROM a PARTITION BY k; INSERT INTO m SELECT k, n FROM b PARTITION BY k");
    count(&mut site, "m", "k", "FINAL");
    (0..12).for_each(|i| site.write(event(["a", "b"][i as usize % 2], 0, [i, i, start])));
    site.write(event("a", 0, [0, 0, start + HOUR]));
    site.until_rows("SELECT SUM(n) FROM c", &[[12]]);
}

#[test]
fn the_clock_closes_the_last_window_on_request_but_only_after_the_backlog() {
    for group in ["k", "id"] {
        let (mut site, start) = site(&[("ottla.watermarks.clock.delay.ms", "5000")]);
        site.streams(&["s"], 3, "id STRING KEY,");
        for i in 0..30 {
            let time = if i < 27 {
                start + i * MINUTE
            } else {
                site.now()
            };
            site.write(event("s", i % 3, [i % 2, i, time]).with_key((i % 3).to_string()));
        }
        count(&mut site, "s", group, "FINAL");
        site.until_rows("SELECT SUM(n) FROM c", &[[30]]);
    }
}

#[test]
fn older_events_meet_a_table_of_today_only_on_request() {
    for (rows, partitions, joined) in [
        ("as_of_event", 3, 0),
        ("current", 3, 20),
        ("current", 1, 20),
    ] {
        let (mut site, start) = site(&[("ottla.join.table.rows", rows)]);
        site.streams(&["s"], partitions, "");
        site.run(&format!(
            "CREATE TABLE t (id INT PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='t', FORMAT='JSON', PARTITIONS={partitions})"
        ));

        for i in 0..20 {
            site.write(event("s", i % i64::from(partitions), [i, i, start + i]));
            site.write(site.session.insert(&format!(
                "INSERT INTO t (ROWTIME, id, m) VALUES ({}, {i}, 1)",
                site.now()
            )));
        }
        site.run("CREATE STREAM j AS SELECT k, m FROM s LEFT JOIN t ON k = id");
        site.until_rows("SELECT COUNT(*), COUNT(m) FROM j", &[[20, joined]]);
    }
}

#[test]
fn an_event_that_an_outer_join_has_held_meets_the_row_of_its_own_time() {
    let outer = "FROM a LEFT JOIN b WITHIN 10 MINUTES GRACE PERIOD 0 SECONDS ON a.k = b.k";
    let scripts = [
        format!("CREATE STREAM j AS SELECT a.k, a.n AS n, m {outer} LEFT JOIN r ON a.k = id"),
        format!("CREATE STREAM j AS SELECT id, a.n AS n, m {outer} LEFT JOIN r ON a.k + 0 = id"),
        format!(
            "CREATE STREAM o AS SELECT a.k AS k, a.n AS n {outer};
             CREATE STREAM j AS SELECT k, n, m FROM o LEFT JOIN r ON k = id"
        ),
    ];

    for (script, partitions) in scripts.iter().flat_map(|script| [(script, 1), (script, 2)]) {
        let (mut site, start) = site(&[EXACTLY_ONCE]);
        site.streams(&["a", "b"], partitions, "");
        site.run(&format!(
            "CREATE TABLE r (id INT PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='r', FORMAT='JSON', PARTITIONS={partitions})"
        ));

        for i in 0..300 {
            let time = start + i * MINUTE;
            let mut row = site.session.insert(&format!(
                "INSERT INTO r (ROWTIME, id, m) VALUES ({time}, 1, {i})"
            ));
            row.value.take_if(|_| i % 3 == 1);
            site.write(row);
            site.write(event("a", 0, [1, i, time + i % 2]));
        }

        site.run(script);
        site.pass(10_000);
        site.kill(0, false);
        site.start(0);
        site.write(event("b", 0, [1, 0, start + 6 * HOUR]));
        site.until_rows(
            "SELECT COUNT(*), COUNT(m), SUM(ABS(m - n)) FROM j",
            &[[300, 200, 0]],
        );
    }
}

#[test]
fn a_new_filter_opens_no_closed_window() {
    let (mut site, start) = site(&[]);
    site.streams(&["s"], 1, "");
    let create = format!("CREATE OR REPLACE TABLE c AS SELECT k, COUNT(*) AS n FROM s {TUMBLING}");
    site.run(&format!("{create} GROUP BY k"));
    (0..9)
        .chain([HOUR])
        .for_each(|ms| site.write(event("s", 0, [0, 1, start + ms])));
    site.until_rows("SELECT n FROM c", &[[1], [9]]);
    site.stop(0);
    site.pass(2_000);
    site.run(&format!("{create} WHERE n > 0 GROUP BY k"));
    site.start(0);
    [20, HOUR]
        .into_iter()
        .for_each(|ms| site.write(event("s", 0, [0, 1, start + ms])));
    site.until_rows("SELECT n FROM c", &[[2], [9]]);
}

#[test]
fn a_window_behind_a_copy_loses_nothing_when_the_source_gains_partitions() {
    let (mut site, start) = site(&[]);
    site.streams(&["s"], 1, "");
    let copy = site.run("CREATE STREAM m AS SELECT * FROM s");
    site.run(&format!("PAUSE {copy}"));
    count(&mut site, "m", "k", "CHANGES");

    let topics = vec![CreatePartitionsTopic {
        name: "s".into(),
        count: 3,
        assignments: None,
    }];
    site.request(
        (0, 3),
        CreatePartitionsRequest {
            topics,
            timeout_ms: 1_000,
            ..Default::default()
        },
    );
    site.pass(8_000);
    (0..150).for_each(|i| site.write(event("s", i % 3, [0, i, start + i * MINUTE])));
    site.run("RESUME ALL");
    site.until_rows("SELECT SUM(n) FROM c", &[[150]]);
}

#[test]
fn events_meet_the_rows_of_a_table_that_a_query_writes() {
    for is_filled_first in [false, true] {
        let (mut site, start) = site(&[]);
        site.streams(&["u", "s"], 3, "");
        for i in 0..90 {
            site.write(event("u", i % 3, [i % 30, i, start + i * MINUTE]));
            site.write(event("s", i % 2, [i % 30, i, start + i * MINUTE + 1]));
        }

        site.run("CREATE TABLE r AS SELECT k, MAX(n) AS m FROM u GROUP BY k");
        site.pass(if is_filled_first { 15_000 } else { 0 });
        site.run("CREATE STREAM j AS SELECT s.k, n, m FROM s JOIN r ON s.k = r.k");

        // Before the join exists, the cache drops versions.
        let condition = if is_filled_first {
            "m % 30 = n % 30"
        } else {
            "m = n"
        };
        site.until_rows(
            &format!("SELECT COUNT(*) FROM j WHERE {condition}"),
            &[[90]],
        );
        assert!(
            is_filled_first || site.skipped.is_empty(),
            "{:?}",
            site.skipped
        );
    }
}

#[test]
fn the_events_of_two_writers_meet_the_rows_of_their_times() {
    let (mut site, start) = site(&[]);
    site.streams(&["a", "s"], 1, "");
    site.run(
        "CREATE TABLE r (id INT PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='r', FORMAT='JSON', PARTITIONS=1)",
    );

    for i in 0..50 {
        let time = start + i * MINUTE;
        site.write(site.session.insert(&format!(
            "INSERT INTO r (ROWTIME, id, m) VALUES ({time}, 1, {i})"
        )));
        site.write(event("a", 0, [1, i, time]));
    }

    site.run(&"INSERT INTO s SELECT * FROM a;".repeat(2));
    site.run("CREATE STREAM j AS SELECT k, n, m FROM s JOIN r ON k = id");
    site.until_rows("SELECT COUNT(*) FROM j WHERE m = n", &[[100]]);
}

#[test]
fn a_long_run_from_the_future_makes_no_record_behind_it_late() {
    let (mut site, start) = site(&[("max.partition.fetch.bytes", "1")]);
    site.streams(&["s"], 2, "");
    (0..4_000).for_each(|i| site.write(event("s", 0, [0, i, site.now() + 30 * MINUTE])));
    (0..60).for_each(|i| site.write(event("s", i % 2, [0, i, start + i * MINUTE])));
    count(&mut site, "s", "k", "CHANGES");
    site.until_rows("SELECT SUM(n) FROM c", &[[4_060]]);
}

#[test]
fn on_request_an_event_out_of_order_meets_the_row_of_its_time_or_is_late() {
    for partitions in [1, 2] {
        let (mut site, start) = site(&[("ottla.join.table.rows", "as_of_event")]);
        site.streams(&["s"], partitions, "");
        site.run(&format!(
            "CREATE TABLE r (id INT PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='r', FORMAT='JSON', PARTITIONS={partitions})"
        ));

        for i in 0..9 {
            let time = start + i * MINUTE;
            let mut row = site.session.insert(&format!(
                "INSERT INTO r (ROWTIME, id, m) VALUES ({time}, 1, {i})"
            ));
            row.value.take_if(|_| i % 3 == 2);
            site.write(row);
        }

        site.run("CREATE STREAM j AS SELECT k, n, m FROM s LEFT JOIN r ON k = id");
        site.pass(15_000);
        (0..9)
            .rev()
            .for_each(|i| site.write(event("s", 0, [1, i, start + i * MINUTE + 1])));
        site.until_rows(
            "SELECT COUNT(*), COUNT(m), SUM(ABS(m - n)) FROM j",
            &[[9, 6, 0]],
        );
        site.write(event("s", 0, [1, 0, start - 25 * HOUR]));
        site.until(|site| {
            site.skipped
                .is_empty()
                .then(|| "no record is late".to_owned())
        });
    }
}

#[test]
fn by_default_an_event_that_meets_a_later_row_is_reported() {
    for (settings, reports) in [
        (&[][..], 1),
        (&[("ottla.join.table.rows", "current")][..], 0),
    ] {
        let (mut site, _) = site(settings);
        site.streams(&["s"], 1, "");
        site.run(
            "CREATE TABLE r (id INT PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='r', FORMAT='JSON', PARTITIONS=1);
             CREATE STREAM j AS SELECT k, m FROM s LEFT JOIN r ON k = id",
        );
        let start = site.now();
        site.pass(MINUTE);

        // Row 1 stays, row 2 is replaced, and row 3 is deleted.
        for (id, m) in [(1, 0), (2, 0), (3, 0), (2, 1), (3, 1)] {
            let time = start + m * MINUTE;
            let mut row = site.session.insert(&format!(
                "INSERT INTO r (ROWTIME, id, m) VALUES ({time}, {id}, {m})"
            ));
            row.value.take_if(|_| (id, m) == (3, 1));
            site.write(row);
        }

        site.pass(15_000);
        site.kill(0, false);
        site.start(0);
        for time in [start + 1, start + MINUTE] {
            (1..=3).for_each(|id| site.write(event("s", 0, [id, 0, time])));
        }
        site.until_rows("SELECT COUNT(*), COUNT(m), SUM(m) FROM j", &[[6, 4, 2]]);
        assert_eq!(site.skipped.len(), reports, "{:?}", site.skipped);
    }
}

#[test]
fn an_event_older_than_all_versions_of_a_derived_row_meets_the_row_of_the_creation() {
    let (mut site, start) = site(&[("statestore.cache.max.bytes", "0")]);
    site.streams(&["u", "s"], 1, "");
    (1..3).for_each(|i| site.write(event("u", 0, [1, i, start + i * MINUTE])));
    (0..3).for_each(|i| site.write(event("s", 0, [1, i, start + i * MINUTE + 1])));
    site.run(
        "CREATE TABLE r AS SELECT k, MAX(n) AS m FROM u GROUP BY k;
         CREATE STREAM j AS SELECT s.k, n, m FROM s JOIN r ON s.k = r.k",
    );
    site.until_rows("SELECT n, m FROM j", &[[0, 2], [1, 1], [2, 2]]);
    assert_eq!(site.skipped, [""; 0]);
}

#[test]
fn an_event_whose_version_a_cache_has_dropped_meets_an_earlier_one() {
    let (mut site, start) = site(&[]);
    site.streams(&["u", "s"], 1, "");
    site.run("CREATE TABLE r AS SELECT k, MAX(n) AS m FROM u GROUP BY k");
    for versions in [0..1, 1..50] {
        versions.for_each(|i| site.write(event("u", 0, [1, i, start + i * MINUTE])));
        site.pass(15_000);
    }

    [40, 49, 55]
        .into_iter()
        .for_each(|i| site.write(event("s", 0, [1, i, start + i * MINUTE])));
    let join = site.run("CREATE STREAM j AS SELECT s.k, n, m FROM s JOIN r ON s.k = r.k");
    site.run(&format!("PAUSE {join}"));

    // Now that the join exists, every version is written.
    (50..60).for_each(|i| site.write(event("u", 0, [1, i, start + i * MINUTE])));
    site.pass(5_000);
    site.run("RESUME ALL");
    site.until_rows("SELECT n, SIGN(n - m) FROM j", &[[40, 1], [49, 0], [55, 0]]);
    assert_silence(&mut site);
}

#[test]
fn a_chain_of_filters_that_has_caught_up_waits_for_no_commit() {
    for ordered in [None, Some(("ottla.sql.sink.ordered", "true"))] {
        let (mut site, _) = site(ordered.as_slice());
        site.streams(&["s"], 3, "id STRING KEY,");
        site.run(
            "CREATE STREAM a AS SELECT * FROM s WHERE n >= 0; CREATE STREAM b AS SELECT * FROM a;
             CREATE STREAM c AS SELECT * FROM b",
        );
        site.pass(15_000);

        let mut prompt = 0;
        for i in 0..6 {
            site.write(event("s", i % 3, [i, i, site.now()]).with_key(i.to_string()));
            site.pass(200);
            prompt += i64::from(site.rows("SELECT COUNT(*) FROM c") == [[i + 1]]);
            site.pass(3_000);
        }
        assert_eq!(prompt, 6);
    }
}

#[test]
fn a_backlog_keeps_its_order_through_stateless_queries() {
    for is_paused in [false, true] {
        let (mut site, start) = site(&[]);
        site.streams(&["s"], 3, "");
        let write = |site: &mut Site| {
            (0..300).for_each(|i| site.write(event("s", i % 3, [0, i, start + i * MINUTE])));
        };
        if !is_paused {
            write(&mut site);
        }

        let first = site.run("CREATE STREAM a AS SELECT * FROM s PARTITION BY n % 7");
        site.run("CREATE STREAM b AS SELECT k, n FROM a PARTITION BY k");
        if is_paused {
            site.pass(15_000);
            site.run(&format!("PAUSE {first}"));
            site.pass(5_000);
            write(&mut site);
            site.run("RESUME ALL");
        }

        site.until_rows("SELECT COUNT(*) FROM b", &[[300]]);
        let rows = site.rows("SELECT ROWOFFSET, n FROM b");
        assert!(rows.is_sorted_by_key(|row| row[1]), "{rows:?}");
    }
}

#[test]
fn times_that_all_lie_ahead_close_windows_and_make_no_punctual_record_late() {
    for (partitions, group) in [(1, "k"), (3, "k"), (3, "id")] {
        let (mut site, _) = site(&[]);
        site.streams(&["s"], partitions, "id INT KEY,");
        count(&mut site, "s", group, "FINAL");
        let start = site.now() / HOUR * HOUR + 9 * HOUR;
        for i in 0..9 {
            let time = start + i * MINUTE;
            site.write(site.session.insert(&format!(
                "INSERT INTO s (id, k, n, t) VALUES ({i}, {i}, 0, {time})"
            )));
        }

        site.until_rows("SELECT COUNT(*), SUM(n) FROM c", &[[8, 8]]);
        for minutes in [5, 5, 4] {
            let time = site.now() / MINUTE * MINUTE - minutes * MINUTE;
            site.write(site.session.insert(&format!(
                "INSERT INTO s (id, k, n, t) VALUES (1, 1, 0, {time})"
            )));
        }
        site.until_rows("SELECT COUNT(*), SUM(n) FROM c", &[[9, 10]]);
        assert_silence(&mut site);
    }
}

#[test]
fn an_outer_join_gives_its_unmatched_rows_when_all_times_lie_ahead() {
    let (mut site, _) = site(&[]);
    site.streams(&["a", "b"], 2, "");
    site.run("CREATE STREAM j AS SELECT a.k, b.n AS n FROM a LEFT JOIN b WITHIN 1 SECOND GRACE PERIOD 1 SECOND ON a.k = b.k");
    let start = site.now() + 30 * MINUTE;
    (0..5).for_each(|i| site.write(event("a", i % 2, [i, i, start + i * MINUTE])));
    site.write(event("b", 0, [1, 7, start + MINUTE]));
    site.until_rows("SELECT COUNT(*), COUNT(n) FROM j", &[[4, 1]]);
    assert_silence(&mut site);
}

#[test]
fn a_lookup_table_whose_topic_is_created_again_is_read_again() {
    let counts = [(1, 1), (3, 3), (3, 1), (1, 3)];
    for ((of_events, of_rows), is_paused) in counts
        .into_iter()
        .flat_map(|counts| [(counts, false), (counts, true)])
    {
        let (mut site, _) = site(&[]);
        site.streams(&["s"], of_events, "");
        let with = format!("WITH (KAFKA_TOPIC='r', FORMAT='JSON', PARTITIONS={of_rows})");
        site.run(&format!(
            "CREATE TABLE r (id INT PRIMARY KEY, m INT) {with};
             CREATE STREAM j AS SELECT k, n, m FROM s JOIN r ON k = id"
        ));

        let load = |site: &mut Site, ids: std::ops::Range<i64>, round: i64| {
            for id in ids {
                let insert = format!(
                    "INSERT INTO r (ROWTIME, id, m) VALUES ({}, {id}, {round})",
                    site.now()
                );
                site.write(
                    site.session
                        .insert(&insert)
                        .with_partition(id as i32 % of_rows),
                );
            }
            site.pass(1_000);
            (0..8).for_each(|k| site.write(event("s", 0, [k, round, site.now()])));
        };

        // The first topic leaves a partition empty, and the second another.
        load(&mut site, 0..2, 1);
        site.until_rows("SELECT k, m FROM j", &[[0, 1], [1, 1]]);
        if is_paused {
            site.run("PAUSE ALL");
        }

        site.pass(5_000);
        let topic_names = vec!["r".into()];
        site.request(
            (5, 5),
            DeleteTopicsRequest {
                topic_names,
                timeout_ms: 5_000,
                ..Default::default()
            },
        );
        site.create_topic("r", of_rows, &[]);
        site.pass(15_000);
        load(&mut site, 1..3, 2);
        site.run("RESUME ALL");
        site.until_rows("SELECT k, m FROM j WHERE n = 2", &[[1, 2], [2, 2]]);
        assert_silence(&mut site);
    }
}

#[test]
fn a_kill_while_a_lookup_table_is_loaded_again_keeps_no_old_row_and_loses_no_new_one() {
    for (of_events, ms) in [(3, 20), (3, 300), (1, 20), (1, 300), (1, 3_000)] {
        let (mut site, _) = site(&[]);
        site.streams(&["s"], of_events, "");
        site.run(
            "CREATE TABLE r (id INT PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='r', FORMAT='JSON', PARTITIONS=3);
             CREATE STREAM j AS SELECT k, m FROM s JOIN r ON k = id",
        );

        let write_row = |site: &mut Site, id: i64, round: i64| {
            let insert = format!(
                "INSERT INTO r (ROWTIME, id, m) VALUES ({}, {id}, {round})",
                site.now()
            );
            site.write(site.session.insert(&insert).with_partition(id as i32 % 3));
        };
        (0..4).for_each(|id| write_row(&mut site, id, 1));
        site.pass(10_000);

        let topic_names = vec!["r".into()];
        site.request(
            (5, 5),
            DeleteTopicsRequest {
                topic_names,
                timeout_ms: 5_000,
                ..Default::default()
            },
        );
        site.create_topic("r", 3, &[]);
        site.pass(15_000);

        for id in 3..6 {
            write_row(&mut site, id, 2);
            site.pass(ms);
            site.kill(0, id == 4);
            site.start(0);
            site.pass(10_000);
        }
        (0..8).for_each(|k| site.write(event("s", 0, [k, 0, site.now()])));
        site.until_rows("SELECT k, m FROM j ORDER BY k", &[[3, 2], [4, 2], [5, 2]]);
    }
}

#[test]
fn a_source_table_whose_topic_is_created_again_has_only_the_new_rows() {
    let (mut site, _) = site(&[]);
    let id = site.run(
        "CREATE SOURCE TABLE r (id INT PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='r', FORMAT='JSON', PARTITIONS=3)",
    );
    for count in [9, 1] {
        for key in 0..count {
            let row = ProducerRecord::new("r", r#"{"m":1}"#).with_key(key.to_string());
            site.write(row.with_partition(key as i32 % 3));
        }

        site.until(|site| {
            (site.stored(0, &id) != Some(count)).then(|| format!("not {count} rows"))
        });
        let topic_names = vec!["r".into()];
        site.request(
            (5, 5),
            DeleteTopicsRequest {
                topic_names,
                timeout_ms: 5_000,
                ..Default::default()
            },
        );
        site.create_topic("r", 3, &[]);
    }
    assert_silence(&mut site);
}
