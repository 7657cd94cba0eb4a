//! The lines with which `ottla lake add` says how query engines read a table.

use ottla_auth::Keys;
use ottla_link::tls::save_authorities;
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
            duckdb = ottla_service::duckdb::trusting(&file, &duckdb);
            let file = file.display().to_string();
            let in_python = Json::from(&*file);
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
