//! The statements that commands print for DuckDB.

use std::path::Path;

/// Puts before `statements` the one that makes DuckDB trust the file of `authorities`.
pub fn trusting(authorities: &Path, statements: &str) -> String {
    let file = authorities.display().to_string().replace('\'', "''");
    format!("SET ca_cert_file = '{file}'; {statements}")
}
