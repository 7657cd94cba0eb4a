//! Random bounded queries give the rows of DuckDB, and in the dialect `postgres` of PostgreSQL.
//!
//! `OTTLA_TEST_SEED` and `OTTLA_TEST_QUERIES` choose the queries.

mod queries;

use std::process::Command;

use ottla_client::ConsumerRecord;
use ottla_sql::bounded::{Input, Options, Plan, infer};
use ottla_sql::syntax::{Dialect, Select, SourceKind};
use ottla_sql::values;
use ottla_tests::databases::{DATABASE, PASSWORD, Postgres, USER};
use ottla_tests::program;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use self::queries::{Generator, WORDS};

/// Two topics, and a table whose keys repeat.
const RELATIONS: [(&str, i64); 3] = [("A", 90), ("B", 30), ("T", 60)];
const PARTITIONS: i64 = 3;

struct Record {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    key: String,
    value: Option<Json>,
}

impl Record {
    fn consumed(&self, value: Option<String>) -> ConsumerRecord {
        ConsumerRecord {
            topic: Default::default(),
            partition: self.partition,
            offset: self.offset,
            timestamp: self.timestamp_ms,
            log_append_time: false,
            key: Some(self.key.clone().into()),
            value: value.map(Into::into),
            headers: Vec::new(),
            leader_epoch: 0,
        }
    }
}

fn records(name: &str, count: i64, random: &mut StdRng) -> Vec<Record> {
    let record = |index: i64| {
        let key = if name == "T" {
            random.random_range(0..20)
        } else {
            index
        };
        let fields = [
            ("k", json!(random.random_range(0..8))),
            ("n", json!(random.random_range(-50..50))),
            ("x", json!(f64::from(random.random_range(-40..40)) / 4.0)),
            ("s", json!(WORDS[random.random_range(0..WORDS.len())])),
            ("f", json!(random.random_bool(0.5))),
        ];
        let fields =
            fields
                .into_iter()
                .filter_map(|(name, value)| match random.random_range(0..12) {
                    0 => None,
                    1 => Some((name.to_owned(), Json::Null)),
                    _ => Some((name.to_owned(), value)),
                });

        let row = Json::Object(fields.collect());
        let is_tombstone = random.random_range(0..10) == 0;
        let value = if is_tombstone { None } else { Some(row) };
        let timestamp_ms = index * 10 + random.random_range(0..50);
        Record {
            partition: (key % PARTITIONS) as i32,
            offset: index,
            timestamp_ms,
            key: format!("key{key}"),
            value,
        }
    };
    (0..count).map(record).collect()
}

fn peer_table(name: &str, records: &[Record]) -> [String; 3] {
    let rows = records.iter().map(
        |Record {
             partition,
             offset,
             timestamp_ms,
             key,
             value,
         }| {
            let field = |name| {
                value.as_ref().map_or("null".into(), |value| {
                    value[name].to_string().replace('"', "'")
                })
            };
            let fields = ["k", "n", "x", "s", "f"].map(field).join(", ");
            format!(
                "('{key}', {fields}, {timestamp_ms}, {partition}, {offset}, {})",
                value.is_some()
            )
        },
    );

    let columns = "rowkey TEXT, k BIGINT, n BIGINT, x FLOAT8, s TEXT, f BOOLEAN, rowtime BIGINT, rowpartition INT, \
                   rowoffset BIGINT, has_value BOOLEAN";
    let latest =
        "WHERE rowoffset IN (SELECT MAX(rowoffset) FROM all_t GROUP BY rowkey) AND has_value";
    [
        format!("CREATE TABLE all_{name} ({columns})"),
        format!(
            "INSERT INTO all_{name} VALUES {}",
            rows.collect::<Vec<_>>().join(", ")
        ),
        format!(
            "CREATE TABLE {name} AS SELECT * FROM all_{name} {}",
            if name == "T" { latest } else { "" }
        ),
    ]
}

/// Returns the rows of each statement from the PostgreSQL at `url`, or else from DuckDB.
pub fn ask_peer(statements: &[String], url: Option<String>) -> Vec<Json> {
    let mut python = Command::new(program::python());
    python
        .arg(ottla_tests::root().join("services/sql/tests/random/answer.py"))
        .args(url);
    serde_json::from_str(&program::run_with(python, &json!(statements).to_string()).ok()).unwrap()
}

/// The inputs, with their records as text.
struct Topics(Vec<(&'static str, Input, Vec<(Record, Option<String>)>)>);

impl Topics {
    fn add(&mut self, name: &'static str, records: Vec<Record>) {
        let texts = records
            .into_iter()
            .map(|record| (record.value.as_ref().map(Json::to_string), record));
        let records: Vec<_> = texts.map(|(text, record)| (record, text)).collect();
        let samples = records.iter().map(|(record, text)| {
            (
                Some(record.key.as_bytes()),
                text.as_deref().map(str::as_bytes),
            )
        });
        let mut source = infer(name, &samples.collect::<Vec<_>>(), None).unwrap();
        let input = if name == "T" {
            source.kind = SourceKind::Table;
            Input::source(source, None)
        } else {
            Input::topic(source, None)
        };
        self.0
            .push((name, input.with_records(records.len() as u64), records));
    }

    /// Feeds only what the scans ask for, so that a wrong seek loses rows. A worker reads the
    /// second partition.
    fn ask(&self, text: &str, dialect: Dialect) -> ottla_sql::Result<Vec<Json>> {
        let (query, _) = Select::parse(text, &Default::default(), dialect)?.unwrap();
        let topics: Vec<_> = query
            .relations()
            .iter()
            .map(|it| {
                self.0
                    .iter()
                    .find(|topic| topic.0 == it.name.text.to_uppercase())
                    .unwrap()
            })
            .collect();
        let options = Options {
            memory_bytes_max: 1 << 28,
            now_ms: 0,
            seed: 0,
        };

        let mut plan = Plan::of(
            &query,
            topics.iter().map(|topic| topic.1.clone()).collect(),
            options,
        )?;
        for scan in plan.scans().to_vec() {
            for partition in
                (0..PARTITIONS as i32).filter(|partition| scan.partitions.contains(partition))
            {
                let records = topics[scan.input]
                    .2
                    .iter()
                    .filter(|(record, _)| record.partition == partition);
                let records =
                    records.skip_while(|(record, _)| Some(record.timestamp_ms) < scan.from_ms);
                let records = records.filter(|(record, _)| scan.offsets.contains(&record.offset));
                let records: Vec<_> = records
                    .map(|(record, text)| record.consumed(text.clone()))
                    .collect();

                if partition == 1 {
                    let mut batch = plan.worker().unwrap().read(&records);
                    while plan.push_next(&mut batch)? {}
                } else {
                    records
                        .iter()
                        .try_for_each(|record| plan.push(&record.into()))?;
                }
            }
            plan.end_scan()?;
        }

        let mut rows = Vec::new();
        while let Some(row) = plan.next_row()? {
            let cells = row.iter().zip(plan.columns()).map(|(value, (_, ty))| {
                let mut text = String::new();
                values::write_json(&mut text, value, ty);
                serde_json::from_str::<Json>(&text).unwrap()
            });
            rows.push(cells.collect());
        }
        assert_eq!(plan.report().warnings(), [""; 0], "{text}");
        Ok(rows)
    }
}

/// Numbers are compared by five places, which hides their types and the order of a sum's terms.
fn comparable(rows: &[Json], is_ordered: bool) -> Vec<String> {
    let cell = |cell: &Json| {
        cell.as_f64().map_or(cell.to_string(), |number| {
            format!("{:.5}", number + 1.234e-7)
        })
    };
    let row = |row: &Json| {
        row.as_array()
            .unwrap()
            .iter()
            .map(cell)
            .collect::<Vec<_>>()
            .join(", ")
    };
    let mut rows: Vec<String> = rows.iter().map(row).collect();
    if !is_ordered {
        rows.sort();
    }
    rows
}

/// The first row that differs, or an error of either side.
fn difference(topics: &Topics, query: &str, dialect: Dialect, answer: &Json) -> Option<String> {
    let Some(expected) = answer.as_array() else {
        return Some(format!("The peer refuses it: {answer}"));
    };
    let rows = match topics.ask(query, dialect) {
        Ok(rows) => rows,
        Err(error) => return Some(error.show(query, 1)),
    };
    let [ours, theirs] =
        [&rows, expected].map(|rows| comparable(rows, query.contains("\nORDER BY")));
    let row = (0..ours.len().max(theirs.len())).find(|row| ours.get(*row) != theirs.get(*row))?;
    Some(format!(
        "row {row} is {:?}, but at the peer {:?}",
        ours.get(row),
        theirs.get(row)
    ))
}

#[test]
#[ignore = "needs PostgreSQL and Python"]
fn random_queries_give_the_rows_of_duckdb() {
    compare(Dialect::Ksql, None);
}

#[test]
#[ignore = "needs PostgreSQL and Python"]
fn random_queries_give_the_rows_of_postgresql() {
    let postgres = Postgres::start();
    compare(
        Dialect::Postgres,
        Some(format!(
            "postgresql://{USER}:{PASSWORD}@127.0.0.1:{}/{DATABASE}",
            postgres.port()
        )),
    );
}

fn compare(dialect: Dialect, url: Option<String>) {
    let setting = |name: &str, default: u64| {
        std::env::var(name).map_or(default, |text| text.parse().unwrap())
    };
    let seed = setting("OTTLA_TEST_SEED", 1);
    let count = setting("OTTLA_TEST_QUERIES", 1000);
    let mut random = StdRng::seed_from_u64(seed);
    let mut topics = Topics(Vec::new());
    let mut statements = Vec::new();
    for (name, count) in RELATIONS {
        let records = records(name, count, &mut random);
        statements.extend(peer_table(name, &records));
        topics.add(name, records);
    }

    let mut generator = Generator::new(random, dialect == Dialect::Postgres);
    let queries: Vec<String> = (0..count).map(|_| generator.query()).collect();
    let answers = ask_peer(&[statements.clone(), queries.clone()].concat(), url);

    let answers = &answers[statements.len()..];
    let wrong = queries.iter().zip(answers).filter_map(|(query, answer)| {
        Some(format!(
            "{query}\n    {}",
            difference(&topics, query, dialect, answer)?
        ))
    });
    let wrong: Vec<String> = wrong.collect();
    assert!(
        wrong.is_empty(),
        "seed {seed}: {} queries differ:\n{}",
        wrong.len(),
        wrong.join("\n")
    );

    let with_rows = answers
        .iter()
        .filter(|answer| **answer != json!([]))
        .count() as u64;
    assert!(
        with_rows * 2 > count,
        "only {with_rows} of {count} queries had rows"
    );
}
