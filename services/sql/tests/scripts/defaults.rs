//! Without a setting, a running query gives the answer of the same query run once.

use super::site::{HOUR, MINUTE, Site, event};

const DAY: i64 = 24 * HOUR;

/// Returns a site whose session has no setting, with the streams `s` and `u`.
fn site(seed: u64, partitions: i32) -> Site {
    let mut site = Site::new(seed, &[]);
    site.session.settings = Default::default();
    site.streams(&["s", "u"], partitions, "");
    site
}

/// Waits until the two bounded queries have the same rows, and checks that nothing was left out.
fn until_equal(site: &mut Site, result: &str, once: &str) {
    site.until(|site| {
        let [running, bounded] = [result, once].map(|select| site.rows(select));
        assert!(!bounded.is_empty(), "{once} has no rows");
        (running != bounded).then(|| format!("{result} gives {running:?}, not {bounded:?}"))
    });
    assert_eq!(site.skipped, [""; 0]);
}

/// Writes events to both streams, whose times are spread over 40 days in no order.
fn write_shuffled(site: &mut Site, count: i64) {
    for _ in 0..count {
        let [topic, partition, k, n, day, second] =
            [2, 3, 4, 1 << 31, 40, 20].map(|end| site.rng.below(end) as i64);
        let time = site.now() / DAY * DAY - (day + 1) * DAY + second * 1_000;
        site.write(event(["s", "u"][topic as usize], partition, [k, n, time]));
    }
}

#[test]
fn groups_windows_and_joins_take_records_in_any_order_and_through_kills() {
    for seed in 0..3 {
        let mut site = site(seed, 3);
        write_shuffled(&mut site, 150);
        site.run(
            "CREATE TABLE sums AS SELECT NULLIF(k, 0) AS g, COUNT(*) AS c, SUM(CAST(n AS INT)) AS size FROM s GROUP BY g;
             CREATE TABLE days AS SELECT k, COUNT(*) AS c FROM s WINDOW TUMBLING (SIZE 1 DAY) GROUP BY k;
             CREATE STREAM pairs AS SELECT s.k, s.n AS a, u.n AS b FROM s JOIN u WITHIN 5 SECONDS ON s.k = u.k",
        );
        for keeps_disk in [true, false] {
            site.pass(4_000);
            write_shuffled(&mut site, 100);
            site.pass(100);
            site.kill(0, keeps_disk);
            site.start(0);
        }

        until_equal(
            &mut site,
            "SELECT g, c, size FROM sums",
            "SELECT NULLIF(k, 0), COUNT(*), SUM(CAST(n AS INT)) FROM s GROUP BY 1",
        );
        until_equal(
            &mut site,
            "SELECT k, WINDOWSTART, c FROM days",
            &format!("SELECT k, t / {DAY} * {DAY}, COUNT(*) FROM s GROUP BY 1, 2"),
        );
        until_equal(
            &mut site,
            "SELECT a, b FROM pairs",
            "SELECT s.n, u.n FROM s JOIN u ON s.k = u.k AND ABS(s.t - u.t) <= 5000",
        );
    }
}

#[test]
fn a_backlog_meets_the_rows_that_a_table_has_by_then() {
    let mut site = site(1, 3);
    site.run("CREATE TABLE r (id INT PRIMARY KEY, m INT) WITH (KAFKA_TOPIC='r', FORMAT='JSON', PARTITIONS=2)");
    write_shuffled(&mut site, 40);
    for id in 0..3 {
        let now = site.now();
        site.write(site.session.insert(&format!(
            "INSERT INTO r (ROWTIME, id, m) VALUES ({now}, {id}, {id})"
        )));
    }

    site.run("CREATE STREAM j AS SELECT k, n, m FROM s JOIN r ON k = id");
    until_equal(
        &mut site,
        "SELECT n, m FROM j",
        "SELECT n, m FROM s JOIN r ON k = id",
    );
}

#[test]
fn an_outer_join_reports_a_row_when_its_window_ends_and_counts_a_later_match() {
    let mut site = site(1, 1);
    let start = site.now() - HOUR;
    site.run(
        "CREATE STREAM j AS SELECT s.k, u.n AS n FROM s LEFT JOIN u WITHIN 1 MINUTE ON s.k = u.k",
    );
    let rows = "SELECT S_K, n FROM j";
    (1..3).for_each(|k| site.write(event("s", 0, [k, 0, start])));
    site.pass(15_000);
    site.write(event("u", 0, [1, 7, start + 1]));
    site.until_rows(rows, &[[1, 7]]);

    site.write(event("u", 0, [3, 0, start + 2 * MINUTE]));
    site.until_rows(rows, &[[1, 7], [2, -1]]);
    assert_eq!(site.skipped, [""; 0]);

    site.write(event("u", 0, [2, 8, start + 2]));
    site.until_rows(rows, &[[1, 7], [2, -1], [2, 8]]);
    site.pass(1_000);
    assert_eq!(site.skipped.len(), 1, "{:?}", site.skipped);
}

#[test]
fn a_result_with_old_times_outlasts_the_checks_of_retention() {
    let mut site = site(1, 1);
    site.run("CREATE STREAM kept WITH (RETENTION_MS=3600000) AS SELECT * FROM s");
    site.write(event("s", 0, [1, 1, site.now() - 30 * DAY]));
    site.until_rows("SELECT n FROM kept", &[[1]]);
    site.pass(MINUTE);
    assert_eq!(site.rows("SELECT n FROM kept"), [[1]]);
}
