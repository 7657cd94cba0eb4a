//! A number that outgrows its type reaches the readers, is reported, or fails its query.

use ottla_sql::Type;

use super::site::{Site, event};

/// Creates the stream `d` with one row, whose `x` is the largest number of its type.
fn with_decimal() -> Site {
    let mut site = Site::new(1, &[]);
    site.run(
        "CREATE STREAM d (x DECIMAL(2, 1)) WITH (KAFKA_TOPIC='d', FORMAT='JSON', PARTITIONS=1)",
    );
    site.write(ottla_client::ProducerRecord::new("d", r#"{"X":9.9}"#));
    site
}

fn first_type(site: &Site, name: &str) -> Type {
    site.session.catalog.source(name).unwrap().columns[0]
        .ty
        .clone()
}

#[test]
fn a_rounded_decimal_keeps_its_carry() {
    let mut site = with_decimal();
    let select =
        "SELECT ROUND(x) AS a, FLOOR(-x) AS b, CASE WHEN x > 0 THEN CEIL(x) ELSE x END AS c,
        ARRAY[ROUND(x), x] AS e FROM d";
    site.run(&format!(
        "CREATE STREAM r AS {select}; INSERT INTO r {select}"
    ));
    assert_eq!(first_type(&site, "R"), Type::decimal(2, 0).unwrap());

    site.until_rows(
        "SELECT COUNT(*) FROM r WHERE a = 10 AND b = -10 AND c = 10 AND e[1] = 10",
        &[[2]],
    );
    site.run("CREATE STREAM copied AS SELECT * FROM r");
    site.until_rows("SELECT CAST(a AS INT) FROM copied", &[[10], [10]]);
    site.run("CREATE TABLE g AS SELECT ROUND(x) AS a, COUNT(*) AS n FROM d GROUP BY ROUND(x)");
    assert_eq!(first_type(&site, "G"), Type::decimal(2, 0).unwrap());
    site.until_rows("SELECT CAST(a AS INT), n FROM g", &[[10, 1]]);
}

#[test]
fn a_carry_that_a_declared_stream_cannot_hold_fails_the_query() {
    let mut site = with_decimal();
    site.run(
        "CREATE STREAM r (x DECIMAL(2, 1)) WITH (KAFKA_TOPIC='r', FORMAT='JSON', PARTITIONS=1)",
    );
    site.run("INSERT INTO r SELECT ROUND(x) AS x FROM d");
    site.until_failure("10 does not fit");
    assert!(site.records("r").is_empty());
}

#[test]
fn a_sum_of_integers_outgrows_their_type() {
    // The third event joins the sessions of the other two.
    for window in ["", "WINDOW SESSION (1 SECOND)"] {
        let mut site = Site::new(1, &[]);
        site.streams(&["s"], 1, "");
        let start = site.now() - 10_000;
        for (n, ms) in [(2_000_000_000, 0), (2_000_000_000, 1_600), (1, 800)] {
            site.write(event("s", 0, [1, n, start + ms]));
        }

        site.run(&format!(
            "CREATE TABLE c AS SELECT k, SUM(CAST(n AS INT)) AS n FROM s {window} GROUP BY k"
        ));
        site.until_rows("SELECT n FROM c", &[[4_000_000_001]]);
        site.stop(0);
        site.pass(4_000);
        site.kill(0, false);
        site.start(0);
        site.write(event("s", 0, [1, -2_000_000_000, start + 1_700]));
        site.until_rows("SELECT n FROM c", &[[2_000_000_001]]);
    }
}
