//! Random chains of two to four queries, under kills, pauses, aborted transactions and odd records.
//!
//! The oracle is a bounded query for each statement, over the input and the oracle's earlier rows.
//! With exactly once every stream and table equals it. Otherwise no row is missing, and no count
//! is lower. `OTTLA_SQL_SEEDS=FROM..TO` plays other seeds.

use std::collections::BTreeMap;

use ottla_base::rng::Rng;
use ottla_client::{ConsumerRecord, ProducerRecord};

use super::site::{EXACTLY_ONCE, EXPIRY_MS, HOUR, MINUTE, Site, event, numbers};
use crate::session::{Session, query};
use crate::table_faults::bounded;

/// The keys below this are compared. No statement turns another key into one of them.
const KEYS: i64 = 5;
/// The key of the rows that close all windows in the end.
const LAST_KEY: i64 = 50;
/// The key of the rows from wrong clocks, which a topic may refuse.
const FUTURE_KEY: i64 = 95;
const FAULTS: usize = 8;

/// Returns the seeds of `OTTLA_SQL_SEEDS`, or else the `usual` ones, and prints each at its turn.
pub fn seeds(usual: &str) -> impl Iterator<Item = u64> {
    let range = std::env::var("OTTLA_SQL_SEEDS").unwrap_or_else(|_| usual.to_owned());
    let (from, to) = range.split_once("..").expect("FROM..TO");
    (from.parse().unwrap()..to.parse().unwrap()).inspect(|seed| println!("seed {seed}"))
}

#[test]
fn a_script_gives_the_rows_of_bounded_queries() {
    seeds("0..1").for_each(|seed| Script::new(seed).play());
}

#[test]
fn a_script_without_faults_or_odd_records_reports_nothing() {
    seeds("2..3").for_each(|seed| {
        Script {
            is_healthy: true,
            ..Script::new(seed)
        }
        .play();
    });
}

#[test]
#[ignore = "further seeds, which the phase `slow` plays"]
fn a_further_script_gives_the_rows_of_bounded_queries() {
    Script::new(1).play();
}

/// 9: a commit moved one lane's offset alone, and the offsets topic did not get it.
#[test]
#[ignore = "further seeds, which the phase `slow` plays"]
fn seeds_that_once_found_something() {
    Script::new(9).play();
}

struct Script {
    site: Site,
    is_exact: bool,
    /// Whether the script has neither faults nor odd records.
    is_healthy: bool,
    partitions: i32,
    /// The streams that the test writes.
    inputs: Vec<String>,
    /// The statements that have not run yet, the last one first.
    statements: Vec<String>,
    results: Vec<Expected>,
    queries: Vec<String>,
    time: i64,
}

struct Expected {
    name: String,
    is_stream: bool,
    /// The queries whose rows it has together. The last column of a table is a count.
    selects: Vec<String>,
    /// The query that reads these rows from it.
    reading: String,
}

impl Script {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::from_seed(!seed);
        let is_exact = seed % 2 == 1;
        let interval = if is_exact {
            ["300", "1000"]
        } else {
            ["2000", "6000"]
        }[rng.below(2) as usize];
        let mut settings = vec![("commit.interval.ms", interval)];
        if is_exact {
            settings.push(EXACTLY_ONCE);
        }
        if rng.chance(1, 2) {
            settings.push(("statestore.cache.max.bytes", "0"));
        }

        let site = Site::new(seed, &settings);
        let time = site.now() - 6 * HOUR;
        let partitions = 1 + rng.below(3) as i32;
        let (inputs, statements, results, queries) = Default::default();
        let mut script = Self {
            site,
            is_exact,
            is_healthy: false,
            partitions,
            inputs,
            statements,
            results,
            queries,
            time,
        };

        let count = 2 + rng.below(3) as usize;
        let mut last = script.input();
        while script.statements.len() + 1 < count {
            last = script.add_stream(&last, count - script.statements.len() > 2);
        }

        _ = if rng.chance(3, 4) {
            script.add_table(&last)
        } else {
            script.add_stream(&last, false)
        };
        script.statements.reverse();
        script
    }

    fn below(&mut self, end: i64) -> i64 {
        self.site.rng.below(end.cast_unsigned()).cast_signed()
    }

    fn input(&mut self) -> String {
        let name = format!("I{}", self.inputs.len());
        self.site.streams(&[&name], self.partitions, "");
        self.inputs.push(name.clone());
        name
    }

    /// Returns the clauses of a join with a new input, for a running query and for a bounded one.
    fn join(&mut self, kind: &str, alias: &str, time: &str) -> (String, String) {
        let input = self.input();
        let ms = 500 + self.below(3_000);
        let grace_ms = self.below(2) * self.below(1_000);
        let join = format!("{kind} JOIN {input} {alias}");
        let on = format!("ON x.k = {alias}.k");
        (
            format!("{join} WITHIN {ms} MILLISECONDS GRACE PERIOD {grace_ms} MILLISECONDS {on}"),
            format!("{join} {on} AND ABS({time} - {alias}.ROWTIME) <= {ms}"),
        )
    }

    /// Adds a stream of `k` and `n` that reads `from`, by one or two queries. Returns its name.
    fn add_stream(&mut self, from: &str, may_take_two: bool) -> String {
        let name = format!("S{}", self.results.len());
        let ideal = |columns: &str, time: &str, rest: &str| {
            format!("SELECT {columns}, {time} FROM {from} x {rest}")
        };
        let own_time = "x.ROWTIME";
        let pair_time = "GREATEST(x.ROWTIME, COALESCE(y.ROWTIME, CAST(0 AS BIGINT)))";
        let plain = "x.k AS k, x.n AS n";
        let pair = "x.k AS k, (x.n * 31 + COALESCE(y.n, CAST(0 AS BIGINT))) % 100003 AS n";
        let mut insert = None;
        let (columns, rest, mut selects) = match self.below(if may_take_two { 8 } else { 6 }) {
            0 => (
                plain,
                "WHERE k <> 3".to_owned(),
                vec![ideal(plain, own_time, "WHERE k <> 3")],
            ),
            1 => {
                let moved = "k * 2 % 5 + k / 5 * 5 AS k, n";
                (
                    moved,
                    "PARTITION BY k * 2 % 5 + k / 5 * 5".to_owned(),
                    vec![ideal(moved, own_time, "")],
                )
            }
            kind @ 2..=4 => {
                let (running, bounded) =
                    self.join(if kind == 2 { "INNER" } else { "LEFT" }, "y", own_time);
                (pair, running, vec![ideal(pair, pair_time, &bounded)])
            }
            5 => {
                let first = self.join("LEFT", "y", own_time);
                let second = self.join("LEFT", "z", pair_time);
                let columns = "x.k AS k, (x.n * 31 + COALESCE(y.n, CAST(0 AS BIGINT)) * 7 + COALESCE(z.n, CAST(0 AS BIGINT))) % 100003 AS n";
                let time = format!("GREATEST({pair_time}, COALESCE(z.ROWTIME, CAST(0 AS BIGINT)))");
                (
                    columns,
                    format!("{} {}", first.0, second.0),
                    vec![ideal(columns, &time, &format!("{} {}", first.1, second.1))],
                )
            }
            6 => {
                insert = Some(self.input());
                (
                    plain,
                    "PARTITION BY x.k".to_owned(),
                    vec![ideal(plain, own_time, "")],
                )
            }
            _ => {
                let table = self.add_lookup_table();
                (
                    pair,
                    format!("JOIN {table} y ON x.k = y.k"),
                    vec![ideal("x.k, (x.n * 31 + x.k) % 100003", own_time, "")],
                )
            }
        };

        self.statements.push(format!(
            "CREATE STREAM {name} AS SELECT {columns} FROM {from} x {rest}"
        ));
        if let Some(other) = insert {
            // Both writers exist before a reader does, whose windows would close otherwise.
            self.statements.push(format!(
                "INSERT INTO {name} SELECT k, n FROM {other} PARTITION BY k"
            ));
            selects.push(format!("SELECT k, n, ROWTIME FROM {other}"));
        }

        let reading = format!("SELECT k, n, ROWTIME FROM {name}");
        self.results.push(Expected {
            name: name.clone(),
            is_stream: true,
            selects,
            reading,
        });
        name
    }

    /// Adds a table that a query fills with a row for each key, whose `n` is that key.
    fn add_lookup_table(&mut self) -> String {
        let rows = format!("ROWS{}", self.results.len());
        let table = format!("L{}", self.results.len());
        self.site.streams(&[&rows], self.partitions, "");
        for key in (0..KEYS).chain([LAST_KEY]) {
            self.site.write(event(
                &rows,
                key % i64::from(self.partitions),
                [key, key, self.time - 1],
            ));
        }

        self.statements.push(format!(
            "CREATE TABLE {table} AS SELECT k, MAX(n) AS n FROM {rows} GROUP BY k"
        ));
        table
    }

    fn add_table(&mut self, from: &str) -> String {
        let size_ms = 2_000 + self.below(10_000);
        let grace_ms = self.below(2) * self.below(1_000);
        let window = format!(
            "WINDOW TUMBLING (SIZE {size_ms} MILLISECONDS, GRACE PERIOD {grace_ms} MILLISECONDS)"
        );
        let start = format!("ROWTIME / {size_ms} * {size_ms}");
        let (window, emit, start, read_start) = match self.below(4) {
            0 => ("", "CHANGES", "k * 0", "k * 0"),
            kind => (
                &*window,
                if kind == 1 { "CHANGES" } else { "FINAL" },
                &*start,
                "WINDOWSTART",
            ),
        };
        self.statements.push(format!(
            "CREATE TABLE t AS SELECT k, COUNT(*) AS n FROM {from} {window} GROUP BY k EMIT {emit}"
        ));
        self.results.push(Expected {
            name: "T".to_owned(),
            is_stream: false,
            selects: vec![format!(
                "SELECT k, {start}, COUNT(*) FROM {from} GROUP BY k, {start}"
            )],
            reading: format!("SELECT k, {read_start}, n FROM t"),
        });
        "T".to_owned()
    }

    fn play(mut self) {
        let backlog = self.below(2) * self.below(100);
        (0..backlog).for_each(|_| self.feed());
        while let Some(statement) = self.statements.pop() {
            let id = self.site.run(&statement);
            self.queries.push(id);
            let ms = self.below(2) * self.below(3_000);
            self.load(ms);
        }

        for _ in 0..FAULTS {
            if !self.is_healthy {
                self.strike();
            }
            let ms = self.below(6_000);
            self.load(ms);
        }

        self.site.run("RESUME ALL");
        self.site.start(0);
        for input in &self.inputs {
            self.site
                .write(event(input, 0, [LAST_KEY, 1, self.time + 10 * MINUTE]));
        }

        let expected = self.oracle();
        let Self {
            mut site,
            results,
            is_exact,
            is_healthy,
            ..
        } = self;
        let differences = |site: &mut Site| {
            results
                .iter()
                .zip(&expected)
                .find_map(|(result, rows)| result.difference(site, rows, is_exact))
        };
        site.until(differences);

        // Nothing that comes afterwards makes a result wrong again.
        site.pass(10_000);
        assert_eq!(
            (differences(&mut site), &site.failures[..]),
            (None, &[][..]),
            "{}",
            site.journal.join("\n")
        );
        assert!(!is_healthy || site.skipped.is_empty(), "{:?}", site.skipped);
    }

    fn strike(&mut self) {
        let server = self.below(2) as usize;
        let ms = self.below(8_000);
        let query = self.below(self.queries.len() as i64) as usize;
        let query = self.queries[query].clone();
        match self.below(16) {
            0..=4 => {
                let keeps_disk = self.site.rng.chance(2, 3);
                self.site.kill(server, keeps_disk);
                self.load(ms / 2);
                self.site.start(server);
            }
            5 | 6 => self.site.start(1),
            7 => self.site.stop(1),
            8 => self.site.freeze(server, ms),
            9..=12 => {
                self.site.run(&format!("PAUSE {query}"));
                self.load(4_000 + ms);
                self.site.run(&format!("RESUME {query}"));
            }
            13 | 14 => {
                let input = self.below(self.inputs.len() as i64) as usize;
                let time = self.time + HOUR;
                self.site
                    .abort([event(&self.inputs[input], 0, [0, 0, time])]);
            }
            _ => {
                self.site.run("PAUSE ALL");
                self.load(ms);
                self.site.pass(EXPIRY_MS);
                self.site.run("RESUME ALL");
            }
        }
    }

    fn load(&mut self, ms: i64) {
        for _ in 0..ms / 200 {
            self.feed();
            self.site.pass(200);
        }
    }

    /// Writes the next event. The events of all inputs are written in the order of their times.
    fn feed(&mut self) {
        let input = self.below(self.inputs.len() as i64) as usize;
        let partition = self.below(self.partitions.into());
        let input = self.inputs[input].clone();
        let key = self.below(KEYS);
        let number = self.below(100_000);
        self.time += 1 + self.below(1_000);

        let record = match self.below(40) {
            _ if self.is_healthy => event(&input, partition, [key, number, self.time]),
            0 => ProducerRecord::new(&*input, "{").with_partition(partition as i32),
            1 => event(
                &input,
                partition,
                [FUTURE_KEY, number, self.site.now() + 40 * MINUTE],
            ),
            2 => event(
                &input,
                partition,
                [FUTURE_KEY, number, self.site.now() + 2 * HOUR],
            ),
            _ => event(&input, partition, [key, number, self.time]),
        };
        self.site.write(record);
    }

    /// Returns the rows of each result, by bounded queries alone.
    fn oracle(&mut self) -> Vec<Vec<Vec<i64>>> {
        let mut session = Session::default();
        let mut records = Vec::new();
        let mut declare = |session: &mut Session, name: &str, rows: &[Vec<i64>]| {
            let with = format!("KAFKA_TOPIC='{name}', VALUE_FORMAT='JSON', PARTITIONS=1");
            session
                .run(&format!(
                    "CREATE STREAM {name} (k INT, n BIGINT) WITH ({with})"
                ))
                .unwrap();
            records.extend(rows.iter().map(|row| consumed(name, row)));
            records.clone()
        };

        let mut known = Vec::new();
        for input in &self.inputs {
            let rows = self.site.rows(&format!(
                "SELECT k, n, ROWTIME FROM {input} WHERE k < {KEYS}"
            ));
            known = declare(&mut session, input, &rows);
        }

        let mut all = Vec::new();
        for result in &self.results {
            let rows = result.selects.iter().flat_map(|select| {
                let source = |name: &str| session.catalog.source(name).unwrap().clone();
                let sources =
                    Vec::from_iter(query(select).relations().map(|it| source(&it.name.text)));
                bounded(select, &sources, &known)
            });
            let rows = numbers(rows.collect());
            if result.is_stream {
                known = declare(&mut session, &result.name, &rows);
            }
            all.push(rows);
        }
        all
    }
}

impl Expected {
    fn difference(&self, site: &mut Site, expected: &[Vec<i64>], is_exact: bool) -> Option<String> {
        let rows = site.rows(&format!("{} WHERE k < {KEYS}", self.reading));
        let counts: BTreeMap<_, _> = rows.iter().map(|row| (&row[..2], row[2])).collect();
        let is_there = |row: &Vec<i64>| {
            if self.is_stream || is_exact {
                rows.binary_search(row).is_ok()
            } else {
                counts.get(&row[..2]) >= Some(&row[2])
            }
        };
        let missing: Vec<_> = expected.iter().filter(|row| !is_there(row)).collect();
        (!missing.is_empty() || is_exact && rows != expected).then(|| {
            let others: Vec<_> = rows
                .iter()
                .filter(|row| expected.binary_search(row).is_err())
                .collect();
            format!(
                "{} has {} of {} rows, lacks {missing:?} and has {others:?}",
                self.name,
                rows.len(),
                expected.len()
            )
        })
    }
}

/// Returns a record of `k` and `n` whose timestamp is the row's third value.
fn consumed(topic: &str, row: &[i64]) -> ConsumerRecord {
    ConsumerRecord {
        topic: topic.into(),
        partition: 0,
        offset: 0,
        timestamp: row[2],
        log_append_time: false,
        key: None,
        value: event(topic, 0, [row[0], row[1], 0]).value,
        headers: Vec::new(),
        leader_epoch: -1,
    }
}
