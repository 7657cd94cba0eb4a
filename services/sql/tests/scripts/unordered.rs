//! Random chains of queries without a `SET` or a grace period, over records in no order of time.
//!
//! The records are out of order by seconds and by days, and have NULLs and large numbers. Some wait
//! as a backlog, and servers are killed meanwhile. Each result has an oracle in standard SQL, which
//! both the bounded engine and DuckDB run. `OTTLA_SQL_SEEDS=FROM..TO` plays other seeds.

mod chain;

use ottla_client::ProducerRecord;
use ottla_sql::bounded::{Input, Options, Plan};
use ottla_sql::syntax::{Dialect, Select};
use ottla_sql::values;
use serde_json::{Value as Json, json};

use self::chain::{Chain, KEYS, Outcome};
use super::generated::seeds;
use super::site::{AT_LEAST_ONCE, DAY, Site};
use crate::random::ask_peer;

const FAULTS: usize = 5;

#[test]
fn a_script_gives_the_rows_of_its_bounded_queries() {
    for seed in seeds("0..2") {
        Script::new(seed, Site::without_settings(seed))
            .play()
            .settle();
    }
}

#[test]
#[ignore = "needs Python"]
fn a_script_gives_the_rows_of_duckdb() {
    for seed in seeds("2..6").take(20) {
        let mut script = Script::new(seed, Site::without_settings(seed)).play();
        script.settle();

        let outcomes = script.chain.outcomes.clone();
        let selects = outcomes
            .iter()
            .flat_map(|outcome| [&outcome.oracle, &outcome.spare]);
        let statements = Vec::from_iter(script.for_peer.iter().chain(selects).cloned());
        let answers = ask_peer(&statements, None);
        let answers = answers[script.for_peer.len()..].as_chunks().0;
        for (outcome, [wanted, spare]) in outcomes.iter().zip(answers) {
            let rows = |answer: &Json| answer.as_array().cloned().expect("DuckDB takes the query");
            let difference = script.difference(outcome, rows(wanted), rows(spare));
            assert_eq!(difference, None, "{}", script.site.journal.join("\n"));
        }
    }
}

/// Each of ksqlDB's defaults loses or repeats rows, which some of the first seeds must notice.
#[test]
#[ignore = "further seeds, which the phase `sql` plays"]
fn planted_losses_are_found() {
    let plants: [fn(&mut Script); 3] = [
        |script| script.chain.close_windows_at_once(),
        |script| {
            _ = script
                .site
                .session
                .settings
                .set("auto.offset.reset", "latest");
        },
        |script| {
            _ = script
                .site
                .session
                .settings
                .set(AT_LEAST_ONCE.0, AT_LEAST_ONCE.1);
        },
    ];
    for (number, plant) in plants.into_iter().enumerate() {
        let is_found = (0..10).any(|seed| {
            let mut script = Script::new(seed, Site::without_settings(seed));
            plant(&mut script);
            let mut script = script.play();
            script.site.pass(60_000);
            script.first_difference().is_some()
        });
        assert!(is_found, "the planted loss {number} is not found");
    }
}

struct Script {
    site: Site,
    chain: Chain,
    partitions: u64,
    /// The statements that give DuckDB the records that were written.
    for_peer: Vec<String>,
    /// The midnight before the script has begun.
    today: i64,
}

impl Script {
    fn new(seed: u64, mut site: Site) -> Self {
        let chain = Chain::new(seed);
        let partitions = 1 + site.rng.below(3);
        let mut for_peer = Vec::new();
        for name in &chain.inputs {
            site.streams(&[name], partitions as i32, "");
            for_peer.push(format!("CREATE TABLE {name} (k INT, n BIGINT, t BIGINT)"));
        }

        let columns = "id INT PRIMARY KEY, m BIGINT";
        let with = "KAFKA_TOPIC='R', FORMAT='JSON', PARTITIONS=2";
        site.run(&format!("CREATE TABLE r ({columns}) WITH ({with})"));
        for_peer.push(format!("CREATE TABLE r ({columns})"));
        for id in 1..KEYS {
            let (now, m) = (site.now(), id * 7);
            let row = format!("INSERT INTO r (ROWTIME, id, m) VALUES ({now}, {id}, {m})");
            site.write(site.session.insert(&row));
            for_peer.push(format!("INSERT INTO r VALUES ({id}, {m})"));
        }

        let today = site.now() / DAY * DAY;
        Self {
            site,
            chain,
            partitions,
            for_peer,
            today,
        }
    }

    fn below(&mut self, end: i64) -> i64 {
        self.site.rng.below(end.cast_unsigned()).cast_signed()
    }

    /// Runs the statements between records and faults, and leaves the servers at work.
    fn play(mut self) -> Self {
        let backlog = self.below(3) * self.below(80);
        (0..backlog).for_each(|_| self.feed());
        for statement in self.chain.statements.clone() {
            self.site.run(&statement);
            let ms = self.below(2) * self.below(3_000);
            self.load(ms);
        }

        for _ in 0..FAULTS {
            let ms = 3_000 + self.below(5_000);
            self.load(ms);
            self.strike();
        }

        // A later record of each input ends the windows of an outer join.
        for name in self.chain.inputs.clone() {
            self.write(&name, [Some(0), Some(1), Some(self.site.now())]);
        }
        self
    }

    fn strike(&mut self) {
        let server = self.below(2) as usize;
        let ms = self.below(6_000);
        match self.below(8) {
            0..=4 => {
                let keeps_disk = self.site.rng.chance(1, 2);
                self.site.kill(server, keeps_disk);
                self.load(ms / 2);
                self.site.start(server);
            }
            5 => self.site.stop(1),
            6 => self.site.freeze(server, ms),
            _ => {
                self.site.run("PAUSE ALL");
                self.load(ms);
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

    /// Writes a record whose time is within half a minute of one of eight midnights in 40 days.
    fn feed(&mut self) {
        let input = self.below(self.chain.inputs.len() as i64) as usize;
        let time = self.today - (1 + 5 * self.below(8)) * DAY + self.below(60_000) - 30_000;
        let key = Some(self.below(KEYS + 1)).filter(|key| *key < KEYS);
        let number = match self.below(8) {
            0 => None,
            1..=3 => Some(self.below(20)),
            4 => Some(self.below(1 << 45) - (1 << 44)),
            _ => Some(i64::from(i32::MAX) - self.below(1_000)),
        };
        self.write(&self.chain.inputs[input].clone(), [key, number, Some(time)]);
    }

    fn write(&mut self, input: &str, [k, n, t]: [Option<i64>; 3]) {
        let value = json!({"K": k, "N": n, "T": t}).to_string();
        let partition = self.site.rng.below(self.partitions) as i32;
        self.site
            .write(ProducerRecord::new(input, value).with_partition(partition));
        let [k, n, t] = [k, n, t].map(Json::from);
        self.for_peer
            .push(format!("INSERT INTO {input} VALUES ({k}, {n}, {t})"));
    }

    /// Waits until each result equals its bounded query, and checks that it stays so.
    fn settle(&mut self) {
        let mut difference = None;
        for _ in 0..40 {
            self.site.pass(4_000);
            difference = self.first_difference();
            if difference.is_none() || !self.site.failures.is_empty() {
                break;
            }
        }

        self.site.pass(10_000);
        let difference = difference.or_else(|| self.first_difference());
        let mut reports = self.site.skipped.clone();
        reports.retain(|report| !report.contains("reported as unmatched"));
        reports.extend(self.site.failures.iter().cloned().chain(difference));
        assert!(
            reports.is_empty(),
            "{}\n{reports:#?}",
            self.site.journal.join("\n")
        );
    }

    fn first_difference(&mut self) -> Option<String> {
        self.chain.outcomes.clone().iter().find_map(|outcome| {
            let [wanted, spare] = [&outcome.oracle, &outcome.spare].map(|select| self.rows(select));
            self.difference(outcome, wanted, spare)
        })
    }

    /// Compares a result with the rows that it must have, and the `spare` ones that it may have.
    fn difference(
        &mut self,
        outcome: &Outcome,
        wanted: Vec<Json>,
        mut spare: Vec<Json>,
    ) -> Option<String> {
        let mut others = self.rows(&outcome.reading);
        let mut missing = wanted;
        missing.retain(|row| !take(&mut others, row));
        others.retain(|row| !take(&mut spare, row));
        (!missing.is_empty() || !others.is_empty()).then(|| {
            let [missing, others] = [missing, others].map(Json::from);
            format!(
                "{} lacks {missing} and has {others}, by {}",
                outcome.reading, outcome.oracle
            )
        })
    }

    /// Runs a bounded query over the committed records.
    fn rows(&mut self, text: &str) -> Vec<Json> {
        let parsed = Select::parse(text, &Default::default(), Dialect::Ksql);
        let (select, _) = parsed.unwrap().unwrap();
        let catalog = &self.site.session.catalog;
        let sources: Vec<_> = select
            .relations()
            .iter()
            .map(|relation| catalog.source(&relation.name.text).unwrap().clone())
            .collect();
        let inputs = sources
            .iter()
            .map(|source| Input::source(source.clone(), None));
        let options = Options {
            memory_bytes_max: usize::MAX,
            now_ms: 0,
            seed: 0,
        };

        let mut plan = Plan::of(&select, inputs.collect(), options).expect(text);
        for scan in plan.scans().to_vec() {
            for record in &self.site.records(&sources[scan.input].topic) {
                plan.push(&record.into()).unwrap();
            }
            plan.end_scan().unwrap();
        }

        let mut rows = Vec::new();
        while let Some(row) = plan.next_row().unwrap() {
            let cells = row.iter().zip(plan.columns()).map(|(value, (_, ty))| {
                let mut text = String::new();
                values::write_json(&mut text, value, ty);
                serde_json::from_str::<Json>(&text).unwrap()
            });
            rows.push(cells.collect());
        }
        assert_eq!(plan.report().warnings(), [""; 0], "{text}");
        rows
    }
}

/// Removes one row like `row` from `rows`, and tells whether there was one.
fn take(rows: &mut Vec<Json>, row: &Json) -> bool {
    let position = rows.iter().position(|other| are_alike(row, other));
    position
        .map(|position| rows.swap_remove(position))
        .is_some()
}

/// Compares integers exactly, and doubles but for the rounding that the order of their terms
/// causes.
fn are_alike(left: &Json, right: &Json) -> bool {
    match (left, right, left.as_f64().zip(right.as_f64())) {
        (Json::Array(left), Json::Array(right), _) => {
            left.len() == right.len() && left.iter().zip(right).all(|(a, b)| are_alike(a, b))
        }
        (.., Some((a, b))) if !left.is_i64() || !right.is_i64() => {
            (a - b).abs() <= 1e-7 * (1.0 + a.abs())
        }
        _ => left == right,
    }
}
