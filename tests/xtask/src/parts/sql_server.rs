//! The suites of SQL's server and tools.

use std::path::Path;
use std::time::Duration;

use crate::phase::Given;
use crate::phases::{live, suites};
use crate::shell::{Outcome, command, run};
use crate::tools;

const SUITE: &[&str] = &["sql_server"];

pub fn gate(given: &Given) -> Outcome {
    clients()?;
    suites(SUITE, given, |test| {
        test.args(["--", "--skip", "deep::"]);
    })
}

pub fn deep(given: &Given) -> Outcome {
    clients()?;
    tools::kafka()?;
    tools::jars("postgres-jdbc", "tests/peers/postgres-jdbc.xml")?;
    live(SUITE, given)
}

/// Measures the optimised binary. The arguments are those of `tests/bench/sql/measure.py`.
pub fn bench(binary: &Path, arguments: &[&str]) -> Outcome {
    tools::debian(&[("kcat", "kcat"), ("time", "time")])?;
    tools::python_packages("duckdb", &["duckdb==2.0.1"])?;
    tools::jars("flink-2.2.0", "tests/peers/flink.xml")?;
    let mut measure = command([tools::folder().join("duckdb/bin/python")]);
    measure.arg("tests/bench/sql/measure.py").arg(binary).args(arguments);
    run(measure, Duration::from_secs(60 * 60))
}

fn clients() -> Outcome {
    tools::debian(&[("curl", "curl"), ("psql", "postgresql-client")])?;
    tools::python_packages("sql-python", &["psycopg[binary]==3.3.11", "asyncpg==0.32.0"])?;
    tools::npm_packages("sql-node", &["ksqldb-client@1.0.5"])
}
