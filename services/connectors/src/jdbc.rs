//! Confluent's JDBC source and sink, on the drivers of PostgreSQL, MySQL and SQLite.

mod dialect;
mod driver;
mod mysql;
mod postgres;
mod sink;
mod source;
mod sqlite;
pub(crate) mod url;

use ottla_connect_api::{Config, ConfigDef, ConfigKey, Context, Error, Result};
use ottla_formats::time_pattern::Zone;

use self::dialect::Dialect;
use self::driver::Driver;
pub(crate) use self::sink::{
    CopyState, ExistingTable, JdbcSink, ORIGINS_PREFIX, edit_any_definition,
};
pub(crate) use self::source::JdbcSource;
use self::url::{PASSWORD, URL, Url};
use crate::calendar;

/// Defines the configuration keys that the JDBC source and sink share, such as `connection.url`.
fn definition() -> ConfigDef {
    let dialects = [
        "",
        "GenericDatabaseDialect",
        "PostgreSqlDatabaseDialect",
        "MySqlDatabaseDialect",
        "SqliteDatabaseDialect",
    ];
    let connection = [
        ConfigKey::string(URL).high().path().doc(
            "The JDBC URL: jdbc:postgresql://HOST:PORT/DATABASE, jdbc:mysql://HOST:PORT/DATABASE, \
             jdbc:mariadb://HOST:PORT/DATABASE or jdbc:sqlite:PATH.",
        ),
        ConfigKey::string("connection.user").optional().high().doc("The user, unless the URL names one."),
        ConfigKey::password(PASSWORD).optional().high().doc("The password, unless the URL has one."),
        ConfigKey::string("dialect.name")
            .default("")
            .one_of(&dialects)
            .low()
            .doc("The URL decides the dialect."),
        ConfigKey::string("db.timezone")
            .default("UTC")
            .doc("The time zone of the timestamps that the database holds without one, such as Asia/Seoul."),
        ConfigKey::string("date.timezone")
            .default("DB_TIMEZONE")
            .one_of(&["DB_TIMEZONE", "UTC"])
            .low()
            .doc("With either, no time zone moves a date."),
        ConfigKey::boolean("ottla.logical.types")
            .default(true)
            .low()
            .doc("With false, money and bit(1) are polled as text, and new columns for Debezium's times are integers."),
        ConfigKey::string("quote.sql.identifiers").default("always").one_of(&["always", "never"]).doc(
            "With never, names mean what they would mean without quotes: PostgreSQL takes them in lower \
             case.",
        ),
    ];

    ConfigDef::new()
        .group("Connection", connection)
        .only(
            "jdbc.credentials.provider.class",
            "io.confluent.connect.jdbc.util.DefaultJdbcCredentialsProvider",
        )
        .only("trim.sensitive.log", "false")
}

/// The database of a JDBC source or sink: its URL, SQL dialect, time zone and handling of names.
#[derive(Clone)]
struct Database {
    url: Url,
    dialect: Dialect,
    zone: Zone,
    folds_names: bool,
    has_logical_types: bool,
}

impl Database {
    /// Reads the JDBC URL, SQL dialect and time zone from a connector's configuration, without
    /// connecting.
    fn new(config: &Config) -> Result<Self> {
        let url = Url::parse(config.string(URL), &config.below("connection."))?;
        let dialect = url.dialect();
        // SQLite holds instants, and its own functions write them in UTC.
        let zone = if dialect == Dialect::Sqlite {
            Zone::UTC
        } else {
            calendar::zone(config, "db.timezone")?
        };
        let folds_names =
            dialect == Dialect::Postgres && config.string("quote.sql.identifiers") == "never";
        Ok(Self {
            url,
            dialect,
            zone,
            folds_names,
            has_logical_types: config.boolean("ottla.logical.types"),
        })
    }

    /// Connects to the database with the driver for its URL. With `creates`, a missing SQLite file
    /// is created, which a sink wants and a source does not.
    fn connect(&self, creates: bool, context: &Context) -> Result<Box<dyn Driver>> {
        fn boxed(driver: impl Driver + 'static) -> Box<dyn Driver> {
            Box::new(driver)
        }
        let driver = match &self.url {
            Url::Postgres(url) => postgres::Postgres::connect(url, context).map(boxed),
            Url::MySql(url) => mysql::MySql::connect(url, context).map(boxed),
            Url::Sqlite(url) => sqlite::Sqlite::open(url, creates).map(boxed),
        };
        driver.map_err(|error| error.into_connection_error(URL, PASSWORD))
    }

    /// Returns a table's or column's name as the database stores it. For PostgreSQL it is cut to 63
    /// bytes, and put in lower case if identifiers are never quoted.
    fn name(&self, name: &str) -> String {
        /// PostgreSQL cuts longer names.
        const POSTGRES_NAME_BYTES: usize = 63;
        let bytes = if self.dialect == Dialect::Postgres {
            POSTGRES_NAME_BYTES
        } else {
            name.len()
        };
        let name = &name[..name.floor_char_boundary(bytes)];
        if self.folds_names {
            name.to_ascii_lowercase()
        } else {
            name.to_owned()
        }
    }
}

/// Returns a configuration error with `message` for the setting `key`, unless `holds` is true.
fn require(holds: bool, key: &str, message: &str) -> Result<()> {
    if holds {
        Ok(())
    } else {
        Err(Error::setting(key, message))
    }
}
