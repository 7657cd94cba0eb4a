//! The lines with which `ottla lake add` says how query engines read a table.

use std::fs;
use std::path::PathBuf;

use ottla_auth::Keys;
use ottla_link::tls::authorities_as_pem;
use serde_json::Value as Json;

use super::text;

/// Formats the lake's `attach` lines. If this command has reached the lake at `url` with a trust
/// store of its own, they make the engines trust the same authorities.
pub(super) fn lines(attach: &Json, url: &str, keys: &Keys) -> String {
    let [mut duckdb, mut python, spark] =
        ["duckdb", "pyiceberg", "spark"].map(|engine| text(&attach[engine]));
    let mut advice = String::new();

    match save_authorities(url, keys) {
        Ok(None) => {}
        Ok(Some(file)) => {
            let file = file.display().to_string();
            let in_python = Json::from(&*file);
            duckdb = format!(
                "SET ca_cert_file = '{}'; {duckdb}",
                file.replace('\'', "''")
            );
            python = format!(
                "import os; os.environ.update(SSL_CERT_FILE={in_python}, REQUESTS_CA_BUNDLE={in_python}); {python}"
            );
            advice = format!(
                "\nSpark's Java must trust the cluster first:\n  \
                 keytool -importcert -cacerts -storepass changeit -alias ottla -file '{}'",
                file.replace('\'', "'\\''")
            );
        }
        Err(why) => advice = format!("\nThe engines must trust the cluster's authority: {why}"),
    }
    format!("\nDuckDB:\n  {duckdb}\nPyIceberg:\n  {python}\nSpark:\n  {spark}{advice}")
}

/// Writes the authorities that engines need to a file in the user's cache. It has the system's too,
/// since the tables' files may be at Amazon.
fn save_authorities(url: &str, keys: &Keys) -> Result<Option<PathBuf>, String> {
    let Some(address) = url.strip_prefix("https://") else {
        return Ok(None);
    };
    let Some(authorities) = authorities_as_pem(keys)? else {
        return Ok(None);
    };

    let host = address.split('/').next().unwrap_or_default();
    let home = std::env::home_dir().ok_or("there is no home folder to save it in")?;
    let folder = home.join(".cache/ottla");
    let file = folder.join(format!("authorities-{}.pem", host.replace(':', "-")));
    fs::create_dir_all(&folder)
        .and_then(|()| fs::write(&file, authorities))
        .map_err(|error| format!("{}: {error}", file.display()))?;
    Ok(Some(file))
}
