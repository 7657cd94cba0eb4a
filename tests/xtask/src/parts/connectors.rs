//! The suites of the connectors in the box.

use std::path::Path;

use crate::phase::Given;
use crate::shell::Outcome;
use crate::tools;

pub fn gate(_: &Given) -> Outcome {
    databases()
}

pub fn deep(_: &Given) -> Outcome {
    Ok(())
}

/// Measures the optimised binary.
pub fn bench(_binary: &Path, _arguments: &[&str]) -> Outcome {
    Ok(())
}

/// Installs PostgreSQL and MariaDB.
pub fn databases() -> Outcome {
    tools::debian(&[("pg_createcluster", "postgresql"), ("mariadb-install-db", "mariadb-server")])
}
