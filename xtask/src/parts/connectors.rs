//! The suites of the connectors in the box.

use super::operations::unittest;
use crate::phase::Given;
use crate::shell::{Outcome, run};
use crate::suites::suites;
use crate::tools;

const SUITES: &[&str] = &["connectors::databases", "connectors::mirror"];
/// Marks the names of the tests that need Oracle's MySQL.
const ORACLE: &[&str] = &["oracle_mysql"];

pub fn gate(given: &Given) -> Outcome {
    tools::python()?;
    suites(SUITES).without(ORACLE).run(given)
}

/// Runs against Oracle's MySQL all that `connectors` and `copies` run against MariaDB.
pub fn mysql(given: &Given) -> Outcome {
    tools::mysql()?;
    let in_rust = suites(&["connectors::databases"]).only(ORACLE).run(given);
    let in_python = run(unittest("env", "mysql_copies")?, given.limit);
    in_rust.and(in_python)
}

/// Copies random tables into Oracle's MySQL for ten minutes.
pub fn mysql_deep(given: &Given) -> Outcome {
    tools::mysql()?;
    let launcher = format!("env OTTLA_TEST_SEED={} OTTLA_TEST_SECONDS=600", given.seed);
    run(unittest(&launcher, "mysql_copies.Tables")?, given.limit)
}

/// Debezium itself answers, and the pipelines also run against Apache Kafka.
pub fn deep(given: &Given) -> Outcome {
    tools::python()?;
    debezium()?;
    suites(SUITES)
        .only(&["debezium", "pipelines", "mirror"])
        .run_live(given)
}

pub fn debezium() -> Outcome {
    tools::kafka()?;
    tools::jars(
        "debezium-postgres-3.7.1",
        "tests/fixtures/peers/debezium-postgres.xml",
    )
}
