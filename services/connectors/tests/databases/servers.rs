//! A new database for each test, on servers that tests which run at the same time share.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use ottla_tests::databases::{MariaDb, MySql, PASSWORD, Postgres, USER};
use rusqlite::types::Value;
use tempfile::TempDir;

use crate::databases::Settings;

pub enum Database {
    Postgres(Arc<Postgres>, String),
    MariaDb(Arc<MariaDb>, String),
    MySql(Arc<MySql>, String),
    Sqlite(TempDir),
}

fn shared<T>(server: &Mutex<Weak<T>>, start: fn() -> T) -> (Arc<T>, String) {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let mut weak = server.lock().unwrap_or_else(PoisonError::into_inner);
    let server = weak.upgrade().unwrap_or_else(|| Arc::new(start()));
    *weak = Arc::downgrade(&server);
    (
        server,
        format!("test{}", NEXT.fetch_add(1, Ordering::Relaxed)),
    )
}

impl Database {
    pub fn postgres() -> Self {
        static SERVER: Mutex<Weak<Postgres>> = Mutex::new(Weak::new());
        let (server, name) = shared(&SERVER, Postgres::start);
        server.sql(&format!("CREATE DATABASE {name}"));
        Self::Postgres(server, name)
    }

    pub fn mariadb() -> Self {
        static SERVER: Mutex<Weak<MariaDb>> = Mutex::new(Weak::new());
        let (server, name) = shared(&SERVER, MariaDb::start);
        server.sql(&format!("CREATE DATABASE {name}"));
        Self::MariaDb(server, name)
    }

    pub fn oracle_mysql() -> Self {
        static SERVER: Mutex<Weak<MySql>> = Mutex::new(Weak::new());
        let (server, name) = shared(&SERVER, MySql::start);
        server.sql(&format!("CREATE DATABASE {name}"));
        Self::MySql(server, name)
    }

    pub fn sqlite() -> Self {
        Self::Sqlite(TempDir::new().expect("a folder"))
    }

    /// The one of three texts that is for this database.
    pub fn pick<'a>(&self, postgres: &'a str, mysql: &'a str, sqlite: &'a str) -> &'a str {
        match self {
            Self::Postgres(..) => postgres,
            Self::MariaDb(..) | Self::MySql(..) => mysql,
            Self::Sqlite(_) => sqlite,
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Postgres(_, name) | Self::MariaDb(_, name) | Self::MySql(_, name) => name,
            Self::Sqlite(_) => "main",
        }
    }

    pub fn url(&self) -> String {
        match self {
            Self::Postgres(server, name) => server.url(name),
            Self::MariaDb(server, name) => server.url(name),
            Self::MySql(server, name) => server.url(name),
            Self::Sqlite(folder) => format!("jdbc:sqlite:{}/test.db", folder.path().display()),
        }
    }

    /// Rows come one on a line, with `|` between the columns. Names may be in double quotes.
    #[track_caller]
    pub fn sql(&self, statements: &str) -> String {
        let in_mysql = |name| format!("USE {name}; SET sql_mode = 'ANSI_QUOTES'; {statements}");
        match self {
            Self::Postgres(server, name) => server.sql_in(name, statements),
            Self::MariaDb(server, name) => server.sql(&in_mysql(name)).replace("NULL", ""),
            Self::MySql(server, name) => server.sql(&in_mysql(name)).replace("NULL", ""),
            Self::Sqlite(folder) => sqlite(folder, statements).expect(statements),
        }
    }

    pub fn jdbc_sink(&self) -> Settings {
        jdbc("Sink", &self.url())
    }

    pub fn jdbc_source(&self) -> Settings {
        jdbc("Source", &self.url()).with(&[("poll.interval.ms", "20")])
    }

    pub fn capture(&self) -> Settings {
        let Self::Postgres(server, name) = self else {
            panic!("only PostgreSQL's changes are captured")
        };
        capture(server, name)
    }
}

fn sqlite(folder: &TempDir, statements: &str) -> rusqlite::Result<String> {
    let connection = rusqlite::Connection::open(folder.path().join("test.db"))?;
    if !statements.starts_with("SELECT") {
        return connection.execute_batch(statements).map(|()| String::new());
    }

    let text = |value| match value {
        Value::Null => String::new(),
        Value::Integer(number) => number.to_string(),
        Value::Real(number) => number.to_string(),
        Value::Text(text) => text,
        Value::Blob(bytes) => hex::encode(bytes),
    };
    let mut statement = connection.prepare(statements)?;
    let count = statement.column_count();
    let rows = statement.query_map([], |row| {
        (0..count).map(|index| row.get(index).map(text)).collect()
    })?;
    Ok(rows
        .map(|row: rusqlite::Result<Vec<String>>| Ok(row?.join("|")))
        .collect::<rusqlite::Result<Vec<_>>>()?
        .join("\n"))
}

pub fn jdbc(kind: &str, url: &str) -> Settings {
    let class = format!("io.confluent.connect.jdbc.Jdbc{kind}Connector");
    let login = [("connection.user", USER), ("connection.password", PASSWORD)];
    Settings::default()
        .with(&[("connector.class", &class), ("connection.url", url)])
        .with(&login)
}

pub fn capture(server: &Postgres, database: &str) -> Settings {
    Settings::default().with(&[
        (
            "connector.class",
            "io.debezium.connector.postgresql.PostgresConnector",
        ),
        ("database.hostname", "127.0.0.1"),
        ("database.port", &server.port().to_string()),
        ("database.user", USER),
        ("database.password", PASSWORD),
        ("database.dbname", database),
        ("plugin.name", "pgoutput"),
        ("slot.name", database),
        ("topic.prefix", "shop"),
    ])
}
