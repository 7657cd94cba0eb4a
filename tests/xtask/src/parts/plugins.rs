//! The suites of Connect's converters, transforms and plugin hosts.

use crate::phase::Given;
use crate::phases::{live, suites};
use crate::shell::Outcome;
use crate::tools;

/// Java's recorded answers, and the plugins in Rust.
pub fn gate(given: &Given) -> Outcome {
    tools::debian(&[("pgrep", "procps")])?;
    if given.record {
        java_plugins()?;
    }
    let kafka = if given.record { "record" } else { "recorded" };
    tools::python_packages("registry-python", &super::registry::PYTHON)?;
    suites(&["converters"], given, |test| _ = test.env("OTTLA_TEST_KAFKA", kafka))?;
    suites(&["plugins"], given, |test| {
        test.env("OTTLA_TEST_KAFKA", kafka);
        test.args(["--", "transforms::", "executables::"]);
    })
}

/// Java itself answers, and runs JARs.
pub fn deep(given: &Given) -> Outcome {
    tools::debian(&[("pgrep", "procps")])?;
    java_plugins()?;
    super::connectors::databases()?;
    tools::python_packages("registry-python", &super::registry::PYTHON)?;
    live(&["converters", "plugins"], given)
}

/// Kafka's JARs, and Debezium's for MariaDB.
fn java_plugins() -> Outcome {
    tools::kafka()?;
    tools::jars("debezium-mariadb-3.7.1", "tests/peers/debezium-mariadb.xml")
}
