//! The suites of the connectors in the box.

use std::path::Path;
use std::time::Duration;

use crate::phase::Given;
use crate::phases::{WHOLE, live_tests, suites};
use crate::repository::target;
use crate::shell::{Outcome, command, run};
use crate::tools;

const BENCH_MAX: Duration = Duration::from_secs(60 * 60);

pub fn gate(given: &Given) -> Outcome {
    servers()?;
    suites(&["databases", "mirror"], given, |_| {})
}

/// Debezium itself answers, and the pipelines also run against Apache Kafka.
pub fn deep(given: &Given) -> Outcome {
    servers()?;
    debezium()?;
    live_tests(&["databases", "mirror"], &["debezium", "pipelines", "mirror"], given)
}

/// Measures the optimised binary beside Debezium in Java's worker. An argument counts the rows.
pub fn bench(binary: &Path, arguments: &[&str]) -> Outcome {
    databases()?;
    debezium()?;
    tools::jars("debezium-jdbc-3.2.0", "tests/peers/debezium-jdbc.xml")?;
    run(command(format!("cargo build {WHOLE} --example connectors_bench").split(' ')), BENCH_MAX)?;
    let mut bench = command([target().join("debug/examples/connectors_bench")]);
    bench.args(arguments).env("OTTLA_BIN", binary);
    run(bench, BENCH_MAX)
}

/// Installs PostgreSQL and MariaDB.
pub fn databases() -> Outcome {
    tools::debian(&[("pg_createcluster", "postgresql"), ("mariadb-install-db", "mariadb-server")])
}

fn servers() -> Outcome {
    databases()?;
    s3()
}

/// Installs the S3 server.
pub fn s3() -> Outcome {
    tools::python_packages(
        "s3",
        &["moto[s3]==5.2.5", "flask==3.1.3", "flask-cors==6.0.5", "cramjam==2.15.1", "fastavro==1.14.0"],
    )
}

fn debezium() -> Outcome {
    tools::kafka()?;
    tools::jars("debezium-postgres-3.7.1", "tests/peers/debezium-postgres.xml")
}
