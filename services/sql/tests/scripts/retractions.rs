//! Queries that take rows back, with default guarantees and a kill between two commits.

use ottla_client::ProducerRecord;

use super::site::{HOUR, Site, event};

/// Returns a site whose caches are flushed long before a commit, as full ones are.
fn site(statement: &str) -> Site {
    let mut site = Site::new(
        1,
        &[
            ("commit.interval.ms", "600000"),
            ("statestore.cache.max.bytes", "1"),
        ],
    );
    site.streams(&["s"], 1, "id STRING KEY,");
    site.run("CREATE TABLE t (id STRING PRIMARY KEY, k INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON', PARTITIONS=1)");
    site.run(statement);
    site.pass(8_000);
    site
}

fn row(id: i64, k: i64) -> ProducerRecord {
    event("t", 0, [k, 0, 0]).with_key(id.to_string())
}

#[test]
fn an_aggregation_of_a_table_subtracts_no_row_twice() {
    let mut site = site("CREATE TABLE c AS SELECT k, COUNT(*) AS n FROM t GROUP BY k");
    (0..10).for_each(|id| site.write(row(id, 1)));
    site.until_rows("SELECT k, n FROM c", &[[1, 10]]);
    site.stop(0);
    site.pass(2_000);
    site.start(0);
    site.pass(8_000);
    (0..4).for_each(|id| site.write(row(id, 2)));
    site.pass(1_000);
    site.kill(0, true);
    site.start(0);
    site.write(row(10, 3));
    site.until_rows("SELECT k, n FROM c", &[[1, 6], [2, 4], [3, 1]]);
}

#[test]
fn a_row_that_was_written_before_a_kill_is_deleted_after_it() {
    for (select, rows) in [
        ("* FROM t", 0),
        (
            "id, COUNT(*) AS n FROM s GROUP BY id HAVING COUNT(*) = 1",
            0,
        ),
        (
            "id, COUNT(*) AS n FROM s WINDOW SESSION (1 MINUTE) GROUP BY id",
            1,
        ),
    ] {
        let mut site = site(&format!("CREATE TABLE c AS SELECT {select}"));
        let start = site.now() - HOUR;
        // A task begins with one record in each tick, so the cache merges only later changes.
        for id in 0..20 {
            site.write(row(id, 1));
            site.write(event("s", 0, [0, 0, start]).with_key(id.to_string()));
        }

        site.until_rows("SELECT COUNT(*) FROM c", &[[20]]);
        site.kill(0, true);
        for id in (0..20).rev() {
            site.write(ProducerRecord {
                value: None,
                ..row(id, 1)
            });
            site.write(event("s", 0, [0, 0, start + 1]).with_key(id.to_string()));
        }

        site.start(0);
        site.pass(60_000);
        site.until_rows("SELECT COUNT(*) FROM c", &[[20 * rows]]);
    }
}
