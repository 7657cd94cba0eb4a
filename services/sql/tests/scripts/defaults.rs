//! Without a setting, a running query gives the answer of the same query run once.

use ottla_sql::command::Contents;

use super::site::{DAY, HOUR, MINUTE, Site, event};

/// Returns a site whose session has no setting, with the streams `s` and `u`.
fn site(seed: u64, partitions: i32) -> Site {
    let mut site = Site::without_settings(seed);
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
fn a_backlog_meets_the_last_rows_of_a_table_whose_cache_has_dropped_versions() {
    let mut site = site(1, 3);
    site.run("CREATE TABLE counts AS SELECT k, COUNT(*) AS c FROM u GROUP BY k");
    let start = site.now() - HOUR;
    for round in 0..4 {
        for step in 0..20 {
            let time = start + (round * 20 + step) * 1_000;
            site.write(event("s", step % 3, [step % 2, time, time]));
            site.write(event("u", step % 3, [step % 2, 0, time]));
        }
        site.until_rows("SELECT SUM(c) FROM counts", &[[20 * (round + 1)]]);
    }

    for topic in ["s", "COUNTS"] {
        site.session.topics.get_mut(topic).unwrap().contents = Contents::Records;
    }
    site.run("CREATE STREAM j AS SELECT s.k, n, c FROM s JOIN counts ON s.k = counts.k");
    until_equal(
        &mut site,
        "SELECT n, c FROM j",
        "SELECT n, c FROM s JOIN counts ON s.k = counts.k",
    );
}

#[test]
fn an_outer_join_of_a_shuffled_backlog_reports_only_rows_without_a_match() {
    for seed in 0..3 {
        let mut site = site(seed, 3);
        write_shuffled(&mut site, 600);
        site.run(
            "CREATE STREAM j AS SELECT s.k, s.n AS a, u.n AS b FROM s LEFT JOIN u WITHIN 5 SECONDS ON s.k = u.k",
        );
        site.pass(10_000);
        // A later record ends the last windows.
        site.write(event("u", 0, [9, 0, site.now()]));
        until_equal(
            &mut site,
            "SELECT a, b FROM j",
            "SELECT s.n, u.n FROM s LEFT JOIN u ON s.k = u.k AND ABS(s.t - u.t) <= 5000",
        );
    }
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

#[test]
fn distinct_values_are_counted_exactly_and_a_histogram_has_them_all() {
    let mut site = site(1, 1);
    let time = site.now() - HOUR;
    (0..5_000).for_each(|n| site.write(event("s", 0, [1, n % 2_500, time])));
    site.run(
        "CREATE TABLE whole AS SELECT k, COUNT_DISTINCT(n) AS c FROM s GROUP BY k;
         CREATE TABLE daily AS SELECT k, COUNT(DISTINCT n) AS c FROM s WINDOW TUMBLING (SIZE 1 DAY) GROUP BY k;
         CREATE TABLE visits AS SELECT k, COUNT_DISTINCT(n) AS c FROM s WINDOW SESSION (1 HOUR) GROUP BY k;
         CREATE TABLE often AS SELECT k, HISTOGRAM(CAST(n AS STRING)) AS h FROM s WHERE ROWOFFSET <= 1000 GROUP BY k",
    );
    for table in ["whole", "daily", "visits"] {
        site.until_rows(&format!("SELECT c FROM {table}"), &[[2_500]]);
    }
    site.until_rows("SELECT ARRAY_LENGTH(MAP_KEYS(h)) FROM often", &[[1_001]]);
    let once = "SELECT ARRAY_LENGTH(MAP_KEYS(HISTOGRAM(CAST(n AS STRING)))) FROM s";
    assert_eq!(site.rows(once), [[2_500]]);

    // The changelog gives the values back.
    site.kill(0, false);
    site.start(0);
    (2_499..2_501).for_each(|n| site.write(event("s", 0, [1, n, time])));
    for table in ["whole", "daily", "visits"] {
        site.until_rows(&format!("SELECT c FROM {table}"), &[[2_501]]);
    }
}

#[test]
fn large_aggregates_keep_each_value_through_kills() {
    for seed in 0..3 {
        let mut site = site(seed, 3);
        let lists = "ARRAY_LENGTH(COLLECT_LIST(n)) AS l, ARRAY_SORT(COLLECT_SET(n % 90)) AS u,
            HISTOGRAM(CAST(n % 40 AS STRING))['7'] AS h, COUNT(DISTINCT n % 500) AS d";
        let select = format!("SELECT k, {lists} FROM s GROUP BY k");
        site.run(&format!("CREATE TABLE kept AS {select}"));
        for _ in 0..4 {
            write_shuffled(&mut site, 300);
            let pause = site.rng.below(200) as i64;
            site.pass(pause);
            site.kill(0, false);
            site.start(0);
        }
        let cells = "k, l, ARRAY_LENGTH(u), u[3], h, d";
        until_equal(
            &mut site,
            &format!("SELECT {cells} FROM kept"),
            &format!("SELECT {cells} FROM ({select}) AS once"),
        );
    }
}

#[test]
fn a_double_that_leaves_a_table_leaves_no_trace_in_its_aggregates() {
    let mut site = site(1, 1);
    site.run(
        "CREATE TABLE r (id INT PRIMARY KEY, k INT, x STRING) WITH (KAFKA_TOPIC='r', FORMAT='JSON', PARTITIONS=1);
         CREATE TABLE a AS SELECT k, COUNT(*) AS c, SUM(CAST(x AS DOUBLE)) AS total, AVG(CAST(x AS DOUBLE)) AS mean,
             STDDEV_SAMP(CAST(x AS DOUBLE)) AS spread FROM r GROUP BY k",
    );
    let put = |site: &mut Site, id: i64, x: &str| {
        let row = format!("INSERT INTO r VALUES ({id}, 1, '{x}')");
        site.write(site.session.insert(&row));
    };
    for (id, x) in (1..).zip(["1", "1e20", "NaN"]) {
        put(&mut site, id, x);
    }
    site.until_rows("SELECT c FROM a", &[[3]]);

    put(&mut site, 2, "3");
    put(&mut site, 3, "5");
    site.until_rows(
        "SELECT c FROM a WHERE total = 9 AND mean = 3 AND spread = 2",
        &[[3]],
    );
}

#[test]
fn a_row_past_a_limit_stops_its_query_until_it_is_filtered_out() {
    let large = "LPAD('', CAST(n AS INT), 'x')";
    let cases = [
        (
            format!("LEN({large}) AS c"),
            "",
            200_000_000,
            "MAX_EVALUATION_BYTES",
        ),
        (
            "n AS c".to_owned(),
            " AND LEN(LPAD('', CAST(n AS INT), 'x')) > 0",
            200_000_000,
            "MAX_EVALUATION_BYTES",
        ),
        (format!("{large} AS c"), "", 9_000_000, "ROW_BYTES_MAX"),
        (
            format!("EXPLODE(GENERATE_SERIES(1, 30)) AS i, {large} AS c"),
            "",
            5_000_000,
            "EXPLODED_BYTES_MAX",
        ),
    ];
    for (columns, condition, n, limit) in cases {
        let mut site = site(1, 1);
        site.write(event("s", 0, [0, n, site.now()]));
        site.write(event("s", 0, [1, 1, site.now()]));
        let from_key =
            |k| format!("STREAM m AS SELECT k, {columns} FROM s WHERE k >= {k}{condition}");
        let id = site.run(&format!("CREATE {}", from_key(0)));
        site.until_failure(limit);
        assert!(site.records("M").is_empty(), "{limit}");

        site.run(&format!("PAUSE {id}"));
        site.pass(2_000);
        site.failures.clear();
        site.run(&format!("CREATE OR REPLACE {}; RESUME {id}", from_key(1)));
        site.until_rows("SELECT DISTINCT k FROM m", &[[1]]);
    }
}

#[test]
fn a_row_without_a_time_for_its_result_stops_the_query() {
    let mut site = site(1, 1);
    site.write(event("s", 0, [1, 0, site.now()]));
    site.run("CREATE STREAM m WITH (TIMESTAMP='due') AS SELECT k, NULLIF(n, CAST(0 AS BIGINT)) AS due FROM s");
    site.until_failure("COALESCE");
}
