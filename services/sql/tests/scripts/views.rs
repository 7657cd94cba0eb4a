//! Random views under inserts, updates, deletes, kills and replacements. The oracle is the bounded
//! query of the same text. `OTTLA_SQL_SEEDS=FROM..TO` plays other seeds.

mod queries;

use ottla_client::ProducerRecord;

use self::queries::{TABLES, draw};
use super::generated::seeds;
use super::site::Site;

const KEYS: u64 = 12;
const ROUNDS: usize = 6;

/// Returns a site with the [`TABLES`], each of the columns `k`, `g` and `n`.
fn shop(seed: u64) -> Site {
    let mut site = Site::without_settings(seed);
    for name in TABLES {
        let partitions = 1 + site.rng.below(3);
        site.run(&format!(
            "CREATE TABLE {name} (k INT PRIMARY KEY, g INT, n BIGINT)
             WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='JSON', PARTITIONS={partitions})"
        ));
    }
    site
}

fn put(table: &str, key: i32, row: Option<&str>) -> ProducerRecord {
    let mut record = ProducerRecord::new(table, row.unwrap_or_default().to_owned());
    record.key = Some(key.to_be_bytes().to_vec().into());
    record.value.take_if(|_| row.is_none());
    record
}

/// Inserts, updates and deletes rows. A few have NULLs.
fn change(site: &mut Site, count: usize) {
    for _ in 0..count {
        let rng = &mut site.rng;
        let table = TABLES[rng.below(3) as usize];
        let [g, n] = [5, KEYS].map(|bound| match rng.below(8) {
            0 => "null".to_owned(),
            _ => rng.below(bound).to_string(),
        });
        let row = format!(r#"{{"G":{g},"N":{n}}}"#);
        let row = (rng.below(4) > 0).then_some(&*row);
        let record = put(table, rng.below(KEYS) as i32, row);
        site.write(record);
        if site.rng.below(6) == 0 {
            site.pass(100);
        }
    }
}

/// Returns how the rows `x` and `y` of the view `name` differ from those of `select`.
fn difference(site: &mut Site, name: &str, select: &str) -> Option<String> {
    let shown = site.rows(&format!("SELECT x, y FROM {name}"));
    let wanted = site.rows(select);
    (shown != wanted).then(|| {
        let tables = TABLES.map(|table| site.rows(&format!("SELECT k, g, n FROM {table}")));
        format!("{select}\n  is {shown:?},\n not {wanted:?},\nover {tables:?}")
    })
}

fn play(seed: u64) {
    let mut site = shop(seed);
    change(&mut site, 30);
    let mut select = draw(&mut site.rng);
    site.run(&format!("CREATE MATERIALIZED VIEW v AS {select}"));
    site.start(1);

    for _ in 0..ROUNDS {
        change(&mut site, 20);
        let server = site.rng.below(2) as usize;
        match site.rng.below(4) {
            0 => {
                let keeps_disk = site.rng.below(2) == 0;
                site.kill(server, keeps_disk);
                change(&mut site, 10);
                site.start(server);
            }
            1 => {
                let next = draw(&mut site.rng);
                if next != select {
                    select = next;
                    let id = site.run(&format!(
                        "CREATE OR REPLACE MATERIALIZED VIEW v AS {select}"
                    ));
                    let wait_ms = site.rng.below(8_000) as i64;
                    site.pass(wait_ms);
                    change(&mut site, 10);
                    site.switch(&id);
                }
            }
            _ => {}
        }
        change(&mut site, 10);
        site.until(|site| difference(site, "v", &select));
    }
    assert_eq!(site.skipped, [""; 0], "{select}");
}

#[test]
fn a_view_equals_its_bounded_query() {
    seeds("0..3").for_each(play);
}

/// 25: the row of an aggregate of nothing was state without an offset.
/// 58: a column that only a subquery read was left out.
#[test]
fn seeds_that_once_found_something() {
    [25, 58].into_iter().for_each(play);
}

#[test]
fn a_lost_retraction_is_found() {
    let mut site = shop(1);
    let select = "SELECT g AS x, SUM(n) AS y FROM a GROUP BY g";
    site.run(&format!("CREATE MATERIALIZED VIEW v AS {select}"));
    site.write(put("a", 1, Some(r#"{"G":7,"N":2}"#)));
    site.until_rows("SELECT x, y FROM v", &[[7, 2]]);
    let row = site.records("V").pop().unwrap();
    site.write(put("a", 1, None));
    site.until_rows::<2>("SELECT x, y FROM v", &[]);

    // The topic ends as it would without the tombstone.
    let mut again = ProducerRecord::new("V", row.value.unwrap()).with_partition(row.partition);
    again.key = row.key;
    site.write(again);
    site.pass(1_000);
    assert!(difference(&mut site, "v", select).is_some());
}

#[test]
fn a_replacement_writes_only_the_difference_and_spares_foreign_rows() {
    let mut site = shop(2);
    for (k, g, n) in [(1, 1, 5), (2, 2, 50), (3, 3, 5), (4, 3, 50)] {
        site.write(put("a", k, Some(&format!(r#"{{"G":{g},"N":{n}}}"#))));
    }
    let view = |filter| {
        format!(
            "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT g AS x, SUM(n) AS y FROM a {filter} GROUP BY g"
        )
    };
    site.run(&view(""));
    site.run("CREATE MATERIALIZED VIEW total AS SELECT COUNT(*) AS x, SUM(y) AS y FROM v");
    site.write(put("V", 9, Some(r#"{"Y":1000}"#)));
    site.until_rows("SELECT x, y FROM total", &[[4, 1110]]);
    let before = site.records("V").len();

    let id = site.run(&view("WHERE n < 10"));
    site.pass(15_000);
    assert_eq!(
        site.records("V").len(),
        before,
        "a building view writes nothing"
    );

    site.switch(&id);
    site.until_rows("SELECT x, y FROM v", &[[1, 5], [3, 5], [9, 1000]]);
    site.until_rows("SELECT x, y FROM total", &[[3, 1010]]);
    assert_eq!(site.records("V").len(), before + 2);
}

#[test]
fn a_view_that_is_made_again_deletes_the_rows_that_it_lacks() {
    let mut site = shop(3);
    site.write(put("a", 1, Some(r#"{"G":1,"N":5}"#)));
    site.write(put("a", 2, Some(r#"{"G":2,"N":50}"#)));
    site.run("CREATE MATERIALIZED VIEW v AS SELECT g AS x, SUM(n) AS y FROM a GROUP BY g");
    site.until_rows("SELECT x, y FROM v", &[[1, 5], [2, 50]]);

    site.run("DROP MATERIALIZED VIEW v");
    let id = site.run(
        "CREATE MATERIALIZED VIEW v AS SELECT g AS x, SUM(n) AS y FROM a WHERE n < 10 GROUP BY g",
    );
    site.switch(&id);
    site.until_rows("SELECT x, y FROM v", &[[1, 5]]);
}

#[test]
fn a_replacement_without_history_is_refused_and_a_new_view_is_warned() {
    let mut site = shop(4);
    let select = |bound| format!("SELECT g, SUM(n) AS y FROM a WHERE n < {bound} GROUP BY g");
    let facts = site.session.topics.get_mut("a").unwrap();
    (facts.lacks_history, facts.begins_ms) = (true, Some(86_400_000));

    let mut run = |verb, bound| {
        let statement = format!("{verb} MATERIALIZED VIEW v AS {}", select(bound));
        site.session.run(&statement)
    };
    let warnings = run("CREATE", 1).unwrap().warnings;
    assert!(warnings[0].contains("begins at 1970-01-02"), "{warnings:?}");
    let refusal = run("CREATE OR REPLACE", 2).unwrap_err().to_string();
    assert!(refusal.contains("run ALTER MATERIALIZED VIEW"), "{refusal}");
    run("ALTER", 2).unwrap();
}
