//! The demands for security in the stored settings of a capture's connectors, for a command that is
//! given no URL.

use ottla_connect_api::Properties;
use url::form_urlencoded;

use super::inspection::{Result, Source, Target, error_message};
use crate::capture::definition::definition;
use crate::capture::settings::parse_security;
use crate::database::{Root, Security};
use crate::jdbc::url::{URL, sink_server};
use crate::postgres::environment;

impl Source {
    /// Adds the demands of libpq's environment, such as `PGSSLMODE`, to a capture connector's
    /// settings.
    pub fn obey_environment(config: &mut Properties) -> Result<()> {
        let stored = stored_security(config)?;
        let both = environment::tighten(&stored)?;
        if both != stored {
            config.retain(|key, _| !key.strip_prefix("database.").is_some_and(is_demand));
            for (name, value) in both.to_postgres() {
                config.insert(format!("database.{name}"), value);
            }
        }
        Ok(())
    }

    /// Builds the `postgres://` URL of a capture connector's database, with its demands for
    /// security but without passwords and embedded certificates.
    pub fn url(config: &Properties) -> Result<String> {
        let [user, host, port, database] = ["user", "hostname", "port", "dbname"].map(|name| {
            config
                .get(&format!("database.{name}"))
                .map_or("", String::as_str)
        });
        let address = format!("postgres://{user}@{host}:{port}/{database}");

        let mut security = stored_security(config)?;
        security.tls.key_password = None;
        security
            .tls
            .root
            .take_if(|root| matches!(root, Root::Pem(_)));
        if security == Security::default() {
            return Ok(address);
        }
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(security.to_postgres())
            .finish();
        Ok(format!("{address}?{query}"))
    }
}

impl Target {
    /// Adds the demands of libpq's environment, such as `PGSSLMODE`, to a JDBC sink's settings.
    pub fn obey_environment(config: &mut Properties) -> Result<()> {
        let stored = sink_server(config)?.security;
        let both = environment::tighten(&stored)?;
        if both != stored
            && let Some(url) = config.get_mut(URL)
        {
            let (address, query) = url.split_once('?').unwrap_or((url, ""));
            let others =
                form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| !is_demand(name));
            let query = form_urlencoded::Serializer::new(String::new())
                .extend_pairs(others)
                .extend_pairs(both.to_postgres())
                .finish();
            *url = format!("{address}?{query}");
        }
        Ok(())
    }
}

fn stored_security(config: &Properties) -> Result<Security> {
    let config = definition().parse(config).map_err(error_message)?;
    parse_security(&config).map_err(error_message)
}

fn is_demand(parameter: &str) -> bool {
    Security::POSTGRES_NAMES
        .iter()
        .any(|name| name.eq_ignore_ascii_case(parameter))
}
