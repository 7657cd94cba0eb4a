//! JDBC URLs. No error repeats a URL, since it may hold a password.
//!
//! As in Java's drivers, an unknown parameter is ignored. One that would change who is trusted or
//! what is written is refused.

use std::time::Duration;

use ottla_connect_api::{Error, Properties, Result};

use super::Dialect;
use crate::database::{CONNECT_TIMEOUT, FILES, Parameters, Refusal, Security, Server};
use crate::postgres::environment;

pub(crate) const URL: &str = "connection.url";
pub(super) const PASSWORD: &str = "connection.password";

/// Parameters that would change what is written, and their harmless values.
const NOT_BUILT: &[(&str, &[&str])] = &[
    ("createDatabaseIfNotExist", &["false"]),
    ("forceConnectionTimeZoneToSession", &["false"]),
    ("readOnly", &["false"]),
    ("targetServerType", &["any", "primary", "master"]),
];

/// A parsed JDBC URL, of either a database server or an SQLite file.
#[derive(Clone)]
pub(super) enum Url {
    Postgres(ServerUrl),
    MySql(ServerUrl),
    Sqlite(FileUrl),
}

/// A parsed JDBC URL of a database server, with its parameters.
#[derive(Clone)]
pub(super) struct ServerUrl {
    pub(super) server: Server,
    pub(super) parameters: Parameters,
}

/// A parsed `jdbc:sqlite:` URL: the database file's path and the parameters.
#[derive(Clone)]
pub(super) struct FileUrl {
    pub(super) path: String,
    pub(super) parameters: Parameters,
}

impl Url {
    /// Parses a JDBC URL for PostgreSQL, MySQL, MariaDB or SQLite. `properties` holds the settings
    /// below `connection.`, which count as further parameters.
    pub(super) fn parse(text: &str, properties: &Properties) -> Result<Self> {
        let (address, query) = text.split_once('?').unwrap_or((text, ""));
        let mut parameters = Parameters::from_query(query);
        for (name, value) in properties {
            // A worker checks the files that `connection.url` names, so no other key may name one.
            if FILES.iter().any(|file| file.eq_ignore_ascii_case(name)) {
                return Err(Error::setting(
                    format!("connection.{name}"),
                    "Name the file in connection.url.",
                ));
            }
            parameters.add_default(name, value);
        }
        parameters.refuse(NOT_BUILT).map_err(invalid_url_error)?;

        match address
            .strip_prefix("jdbc:")
            .and_then(|address| address.split_once(':'))
        {
            Some(("postgresql", address)) => ServerUrl::parse(
                Dialect::Postgres,
                address,
                parameters,
                Security::of_postgres,
            )
            .map(Self::Postgres),
            Some(("mysql", address)) => {
                ServerUrl::parse(Dialect::MySql, address, parameters, Security::of_mysql)
                    .map(Self::MySql)
            }
            Some(("mariadb", address)) => {
                ServerUrl::parse(Dialect::MySql, address, parameters, Security::of_mariadb)
                    .map(Self::MySql)
            }
            Some(("sqlite", path)) => match path.strip_prefix("file:").unwrap_or(path) {
                path if path.is_empty() || path.starts_with(':') || path.starts_with("file:") => {
                    Err(invalid_url_error(
                        "The URL names no file: write jdbc:sqlite:PATH.",
                    ))
                }
                path => Ok(Self::Sqlite(FileUrl {
                    path: path.to_owned(),
                    parameters,
                })),
            },
            _ => Err(invalid_url_error(
                "The URL must begin with jdbc:postgresql:, jdbc:mysql:, jdbc:mariadb: or jdbc:sqlite:. \
                 For other databases, put Confluent's connector and the driver's JAR in plugin.path.",
            )),
        }
    }

    /// Returns the SQL dialect of the database that this JDBC URL names.
    pub(super) fn dialect(&self) -> Dialect {
        match self {
            Self::Postgres(_) => Dialect::Postgres,
            Self::MySql(_) => Dialect::MySql,
            Self::Sqlite(_) => Dialect::Sqlite,
        }
    }
}

impl ServerUrl {
    /// Parses the `//HOST:PORT/DATABASE` part of a JDBC URL. A user or password in `parameters`
    /// overrides that in `address`. Fails if there is no user.
    fn parse(
        dialect: Dialect,
        address: &str,
        parameters: Parameters,
        security: fn(&Parameters) -> Result<Security, Refusal>,
    ) -> Result<Self> {
        let malformed = || {
            invalid_url_error("The URL must go on with //HOST:PORT/DATABASE?NAME=VALUE&NAME=VALUE.")
        };
        let (authority, database) = match address.strip_prefix("//") {
            Some(address) => address.split_once('/').unwrap_or((address, "")),
            None if dialect == Dialect::Postgres => ("", address.trim_start_matches('/')),
            None => return Err(malformed()),
        };
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let given = |name, written| {
            parameters
                .get(name)
                .map_or_else(|| percent_decode(written), str::to_owned)
        };
        let user = given("user", user);
        let password = given("password", password);

        // The server would repeat such a name, and the password in it, in its error.
        if database.contains(['=', '@']) || user.contains('=') {
            return Err(malformed());
        }
        if user.is_empty() {
            return Err(Error::setting(
                "connection.user",
                "The database needs a user.",
            ));
        }

        let (default_port, timeout_unit_ms) = if dialect == Dialect::Postgres {
            (5432, 1000)
        } else {
            (3306, 1)
        };
        let hosts = hosts
            .split(',')
            .map(|host| host_and_port(host, default_port))
            .collect::<Option<_>>();
        let connect_timeout = match parameters.get("connectTimeout").map(str::parse::<u32>) {
            None | Some(Ok(0)) => CONNECT_TIMEOUT,
            Some(Ok(count)) => Duration::from_millis(u64::from(count) * timeout_unit_ms),
            Some(Err(_)) => {
                return Err(invalid_url_error(
                    "The parameter connectTimeout is no number.",
                ));
            }
        };

        let hosts = hosts.ok_or_else(malformed)?;
        let database = percent_decode(database);
        let security = security(&parameters).map_err(invalid_url_error)?;
        Ok(Self {
            server: Server {
                hosts,
                database,
                user,
                password,
                security,
                connect_timeout,
            },
            parameters,
        })
    }
}

/// Parses `host` or `host:port`, where an empty host means `localhost`. Returns `None` if either
/// part is invalid.
fn host_and_port(text: &str, default_port: u16) -> Option<(String, u16)> {
    let (host, port) = match text.rsplit_once(':') {
        // The colons of a bracketed IPv6 address precede no port.
        Some((host, port)) if !text.ends_with(']') => (host, port.parse().ok()?),
        _ => (text, default_port),
    };
    let host = if host.is_empty() {
        "localhost"
    } else {
        host.trim_matches(['[', ']'])
    };
    host.chars()
        .all(|letter| letter.is_alphanumeric() || ".-_:".contains(letter))
        .then(|| (host.to_owned(), port))
}

/// Decodes percent escapes.
fn percent_decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text)
        .decode_utf8_lossy()
        .into_owned()
}

/// Builds a configuration error for `connection.url`.
fn invalid_url_error(message: impl std::fmt::Display) -> Error {
    Error::setting(URL, message)
}

/// Parses a `postgres://` URL into connection settings. As in `psql`, environment variables such as
/// `PGUSER` and `PGSSLMODE` supply what the URL lacks.
pub(crate) fn postgres_server(url: &str) -> Result<Server, String> {
    let rest = ["postgres://", "postgresql://"]
        .into_iter()
        .find_map(|scheme| url.strip_prefix(scheme));
    let rest = rest.ok_or("a database is named as postgres://USER@HOST:PORT/DATABASE")?;
    let variable = |name| std::env::var(name).ok();
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    let mut parameters = Parameters::from_query(query);
    if let Some(name) = ["host", "hostaddr", "port", "dbname", "service"]
        .iter()
        .find(|key| parameters.get(key).is_some())
    {
        return Err(format!(
            "the URL cannot have the parameter {name}: write postgres://USER@HOST:PORT/DATABASE"
        ));
    }

    let has_user = address
        .split('/')
        .next()
        .is_some_and(|authority| authority.contains('@'));
    if !has_user && let Some(name) = variable("PGUSER").or(variable("USER")) {
        parameters.add_default("user", &name);
    }
    environment::add_defaults(&mut parameters)?;
    parameters
        .refuse(NOT_BUILT)
        .map_err(|refusal| refusal.to_string())?;
    let parsed = ServerUrl::parse(
        Dialect::Postgres,
        &format!("//{address}"),
        parameters,
        Security::of_postgres,
    );
    let mut server = parsed.map_err(|error| error.message)?.server;

    if server.password.is_empty() {
        server.password = variable("PGPASSWORD").unwrap_or_default();
    }
    if server.database.is_empty() {
        server.database.clone_from(&server.user);
    }
    Ok(server)
}

/// Parses the `connection.*` settings of a JDBC sink into PostgreSQL connection settings. Fails for
/// any other database.
pub(crate) fn sink_server(config: &Properties) -> Result<Server, String> {
    let below = config
        .iter()
        .filter_map(|(key, value)| Some((key.strip_prefix("connection.")?, value.as_str())));
    match Url::parse(
        config.get(URL).map_or("", String::as_str),
        &ottla_connect_api::properties(below),
    ) {
        Ok(Url::Postgres(url)) => Ok(url.server),
        other => Err(other.err().map_or(
            "the sink does not write to PostgreSQL".to_owned(),
            |error| error.message,
        )),
    }
}

/// Parses arbitrary text as a URL, for the fuzzer.
pub(crate) fn parse_any(text: &str) {
    let _ = postgres_server(&text.replace("jdbc:", ""));
    let _ = Url::parse(text, &Properties::new());
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::properties;

    use super::*;
    use crate::database::TlsMode;

    fn server(text: &str) -> Server {
        match Url::parse(text, &properties([("user", "me"), ("password", "p")])).expect(text) {
            Url::Postgres(url) | Url::MySql(url) => url.server,
            Url::Sqlite(_) => panic!("{text} names a server"),
        }
    }

    #[test]
    fn a_url_gives_hosts_database_and_login() {
        let first = server(
            "jdbc:postgresql://a,[::1]:6,[::2]/%ED%95%9C?user=you&password=a%26b&connectTimeout=2",
        );
        assert_eq!(
            first.hosts,
            [("a".into(), 5432), ("::1".into(), 6), ("::2".into(), 5432)]
        );
        assert_eq!(
            [first.database, first.user, first.password],
            ["한", "you", "a&b"]
        );
        assert_eq!(first.connect_timeout, Duration::from_secs(2));
        assert_eq!(
            server("jdbc:postgresql:shop").hosts,
            [("localhost".into(), 5432)]
        );
        assert_eq!(
            server("jdbc:mariadb://db/shop?characterEncoding=UTF-8").hosts,
            [("db".into(), 3306)]
        );
    }

    #[test]
    fn each_driver_has_its_words_for_tls() {
        for (query, mode) in [
            ("", TlsMode::Prefer),
            (
                "useSSL=false&allowPublicKeyRetrieval=true",
                TlsMode::Disable,
            ),
            ("useSSL=true&requireSSL=true", TlsMode::Require),
            ("sslMode=VERIFY_IDENTITY", TlsMode::VerifyFull),
            ("sslmode=verify-ca", TlsMode::VerifyCa),
            ("ssl=true", TlsMode::VerifyFull),
            (
                "ssl=true&sslfactory=org.postgresql.ssl.NonValidatingFactory",
                TlsMode::Require,
            ),
        ] {
            assert_eq!(
                server(&format!("jdbc:mysql://db/shop?{query}"))
                    .security
                    .tls
                    .mode,
                mode,
                "{query}"
            );
        }
    }

    #[test]
    fn a_refusal_does_not_show_the_password() {
        for text in [
            "jdbc:oracle:thin:me/secret@db",
            "jdbc:postgresql://db/shop;user=me;password=secret",
            "jdbc:postgresql://db;password=secret/shop?user=me",
            "jdbc:postgresql://db/shop?user=me;password=secret",
            "jdbc:mysql://me:secret/1@db/shop",
            "jdbc:mysql://db/shop?user=me&password=secret&trustCertificateKeyStoreUrl=file:a.jks",
            "jdbc:mysql://db/shop?user=me&sslMode=secret",
            "jdbc:sqlite::memory:",
        ] {
            let error = Url::parse(text, &Properties::new()).err().expect(text);
            assert!(
                error.key.as_deref() == Some(URL) && !error.message.contains("secret"),
                "{text}: {error}"
            );
        }
    }
}
