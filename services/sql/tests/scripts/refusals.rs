//! A record that a broker refuses takes no other with it.

use ottla_client::producer::ProducerOptions;
use ottla_client::{ProducerConfig, ProducerRecord};

use super::site::{AT_LEAST_ONCE, HOUR, MINUTE, Site, event};

const GUARANTEES: [&[(&str, &str)]; 2] = [&[], &[AT_LEAST_ONCE]];
const SKIPS: (&str, &str) = ("ksql.fail.on.production.error", "false");

/// Writes 100 punctual events of the key 1, with one of `ahead_ms` after every fortieth.
fn write_with_odd_clocks(site: &mut Site, ahead_ms: i64) {
    site.streams(&["s"], 1, "");
    for n in 0..100 {
        site.write(event("s", 0, [1, n, site.now()]));
        if n % 40 == 19 {
            site.write(event("s", 0, [1, -1, site.now() + ahead_ms]));
        }
    }
}

#[test]
fn a_stream_keeps_the_rows_from_the_future() {
    for settings in GUARANTEES {
        let mut site = Site::new(1, settings);
        write_with_odd_clocks(&mut site, 2 * HOUR);
        site.run("CREATE STREAM m AS SELECT * FROM s");
        site.until_rows("SELECT COUNT(*) FROM m WHERE ROWTIME = t", &[[103]]);
    }
}

#[test]
fn a_table_counts_rows_from_the_future_through_its_internal_topics() {
    for settings in GUARANTEES {
        let mut site = Site::new(1, settings);
        write_with_odd_clocks(&mut site, 2 * HOUR);
        site.run("CREATE TABLE c AS SELECT k, COUNT(*) AS n FROM s GROUP BY k");
        site.run("CREATE TABLE w AS SELECT k, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY k");
        site.until_rows("SELECT n FROM c", &[[103]]);
        site.until_rows("SELECT n FROM w", &[[3], [100]]);

        // The changelog gives the true timestamps back.
        site.kill(0, false);
        site.start(1);
        site.write(event("s", 0, [1, -1, site.now() + 2 * HOUR]));
        site.until(|site| {
            (site
                .rows("SELECT n FROM w WHERE n BETWEEN 4 AND 7")
                .is_empty())
            .then(String::new)
        });
        assert_eq!(site.skipped, [""; 0]);
    }
}

#[test]
fn a_table_keeps_its_rows_in_a_topic_that_takes_only_present_times() {
    let mut site = Site::new(1, &[]);
    let limits = [
        ("message.timestamp.after.max.ms", "1000"),
        ("message.timestamp.before.max.ms", "60000"),
    ];
    site.create_topic("C", 1, &limits);
    write_with_odd_clocks(&mut site, 10 * MINUTE);
    site.write(event("s", 0, [2, 0, site.now() - HOUR]));
    site.run("CREATE TABLE c AS SELECT k, COUNT(*) AS n FROM s GROUP BY k");
    site.until_rows("SELECT k, n FROM c", &[[1, 103], [2, 1]]);
}

#[test]
fn a_row_that_its_topic_refuses_stops_the_query() {
    let mut site = Site::new(1, &[]);
    site.streams(&["s"], 1, "");
    site.write(event("s", 0, [1, 3_000, site.now()]));
    site.create_topic("M", 1, &[("max.message.bytes", "2000")]);
    site.run("CREATE STREAM m AS SELECT LPAD('', CAST(n AS INT), 'x') AS pad FROM s");
    site.until_failure("Raise the topic's max.message.bytes");
}

#[test]
fn on_request_rows_that_are_too_large_or_lack_a_key_are_skipped_alone() {
    for settings in [&[SKIPS][..], &[SKIPS, AT_LEAST_ONCE]] {
        let mut site = Site::new(1, settings);
        site.streams(&["s"], 1, "");
        (0..100).for_each(|n| site.write(event("s", 0, [n % 10, n, site.now()])));
        site.create_topic(
            "M",
            1,
            &[("cleanup.policy", "compact"), ("max.message.bytes", "2000")],
        );
        site.run(
            "CREATE STREAM m AS SELECT NULLIF(n, CAST(70 AS BIGINT)) AS id, LPAD('', CASE WHEN k = 3 THEN 3000 ELSE 1 END, 'x') AS pad
             FROM s PARTITION BY NULLIF(n, CAST(70 AS BIGINT))",
        );
        site.until_rows("SELECT COUNT(*), COUNT(DISTINCT id) FROM m", &[[89, 89]]);
        assert_eq!(site.skipped.len(), 11, "{:?}", site.skipped);
    }
}

/// Connect's producers have five batches in flight.
#[test]
fn a_producer_with_batches_in_flight_keeps_the_order_of_the_others() {
    for seed in 0..4 {
        let mut site = Site::new(seed, &[]);
        let mut options = ProducerOptions::default();
        site.create_topic("t", 1, &[("max.message.bytes", "700")]);
        options.max_in_flight = Some(5);
        options.isolates_refused_records = true;

        let producer = site.producer(
            ProducerConfig {
                batch_size: 900,
                ..Default::default()
            },
            options,
        );
        let mut good = Vec::new();

        for number in 0..600 {
            let record = ProducerRecord::new("t", number.to_string());
            let record = match site.rng.below(30) {
                0 => ProducerRecord {
                    timestamp: Some(site.now() + 2 * HOUR),
                    ..record
                },
                1 => record.with_key("x".repeat(750)),
                _ => {
                    good.push(record.value.clone());
                    record
                }
            };
            site.send(&producer, record);
            site.pass(if number % 200 == 0 { 500 } else { 0 });
        }

        site.until(|_| (!producer.borrow().is_idle()).then(|| "records are left".to_owned()));
        let deliveries = producer.borrow_mut().take_deliveries();
        assert_eq!(
            (
                deliveries.len(),
                deliveries.iter().filter(|it| it.outcome.is_ok()).count()
            ),
            (600, good.len())
        );
        assert_eq!(
            Vec::from_iter(site.records("t").into_iter().map(|it| it.value)),
            good
        );
    }
}

#[test]
fn on_request_a_row_that_makes_its_window_too_large_is_skipped_alone() {
    for window in ["SESSION (1 MINUTE)", "TUMBLING (SIZE 1 HOUR)"] {
        let mut site = Site::new(
            1,
            &[
                SKIPS,
                ("producer.max.request.size", "10000"),
                ("statestore.cache.max.bytes", "0"),
            ],
        );
        let start = site.now() / HOUR * HOUR - 3 * HOUR;
        site.streams(&["s"], 1, "");
        site.run(&format!(
            "CREATE TABLE c AS SELECT k, COUNT(*) AS n, COLLECT_LIST(LPAD('', CAST(n AS INT), 'x')) AS texts
             FROM s WINDOW {window} GROUP BY k EMIT FINAL"
        ));

        for (bytes, ms) in [(4_000, 0), (4_000, 1), (4_000, 2), (1, 3), (1, HOUR)] {
            site.write(event("s", 0, [0, bytes, start + ms]));
        }
        site.until_rows("SELECT n FROM c", &[[3]]);
        assert_eq!(site.skipped.len(), 1);
    }
}
