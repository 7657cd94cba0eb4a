//! `ottla sql` without a server: statements are carried out in this process.

use std::sync::Arc;

use futures_util::future::select_ok;
use futures_util::{StreamExt as _, TryStreamExt as _};
use ottla_auth::Keys;
use ottla_kafka::Config;
use ottla_service::command::read_keys;
use ottla_sql::catalog::Catalog;
use ottla_sql::executor::{Executor, Session};

use ottla_sql::Type;
use ottla_sql::syntax::Piece;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;

use ottla_sql::printer::Cell;
use ottla_sql::topics::{self, SERVICE_ID_DEFAULT};

use super::shell::{StatementResult, notice};
use crate::commands::CommandTopicState;
use crate::context::{Clients, Context};
use crate::error::{Code, Result};
use crate::rows::{Item, Row};
use crate::scan;

use crate::{query, registry, statement};

const BOOTSTRAP: &str = "bootstrap.servers";
const CONNECT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(15);

#[derive(clap::Args)]
pub(super) struct Brokers {
    #[arg(short, long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    #[arg(long, value_name = "ID", default_value = SERVICE_ID_DEFAULT)]
    pub(super) service_id: String,
}

/// The shell's backend that executes statements in this process.
pub(super) struct LocalBackend {
    /// The base context. Its catalogue is empty; each statement gets a current one.
    context: Context,
    command_topic: String,
    commands: Mutex<CommandTopicState>,
}

impl Brokers {
    /// Creates the Kafka clients, and returns them with their settings. Fails at once if no broker
    /// is listening, instead of letting a client retry for a minute.
    pub(super) async fn connect(&self) -> Result<(Keys, Arc<Clients>), String> {
        let mut keys = self
            .command_config
            .as_deref()
            .map(read_keys)
            .transpose()?
            .unwrap_or_default();
        self.bootstrap_server
            .iter()
            .for_each(|servers| keys.set(BOOTSTRAP, servers, "--bootstrap-server"));
        keys.set_default(BOOTSTRAP, "localhost:9092");
        keys.set_default("default.api.timeout.ms", "30000");
        warn_of_unknown(&keys);

        let clients = Clients::new(scan::with_consumer_settings(Config::from_keys(
            &keys.without("group.id"),
        )));
        clients.admin().map_err(|error| error.message)?;
        let attempts = addresses(&keys)
            .into_iter()
            .map(|address| Box::pin(TcpStream::connect(address)));
        let cause = match timeout(CONNECT_TIMEOUT, select_ok(attempts)).await {
            Ok(Ok(_)) => None,
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some("no answer".to_owned()),
        };

        match cause {
            None => Ok((keys, clients)),
            Some(cause) => Err(format!(
                "No Kafka broker can be reached at {}: {cause}\n\
                 Start one by ottla up, or name one by --bootstrap-server",
                keys.get(BOOTSTRAP).unwrap_or_default()
            )),
        }
    }
}

/// Warns of unknown configuration keys. A misspelt `security.protocol` would otherwise look like an
/// unresponsive broker.
fn warn_of_unknown(keys: &Keys) {
    let is_registrys = |key: &str| {
        ["schema.registry.", "basic.auth.", "bearer.auth."]
            .iter()
            .any(|prefix| key.starts_with(prefix))
    };
    let is_parts = |key: &str| key.starts_with("ottla.") && key.ends_with(".url");

    for (key, _) in keys
        .iter()
        .filter(|(key, _)| !is_registrys(key) && !is_parts(key))
    {
        let origin = keys.origin(key).unwrap_or_default();
        Config::default()
            .set(key, "")
            .warnings()
            .iter()
            .for_each(|warning| notice(&format!("{origin}: {warning}")));
    }
}

/// Returns the bootstrap servers without their protocol prefixes.
fn addresses(keys: &Keys) -> Vec<&str> {
    keys.list(BOOTSTRAP)
        .into_iter()
        .map(|entry| {
            entry
                .rsplit_once("://")
                .map_or(entry, |(_, address)| address)
        })
        .collect()
}

impl LocalBackend {
    /// Connects to the brokers to run SQL in this process, without a server. If all brokers are
    /// local, the schema registry defaults to `http://localhost:8081`.
    pub(super) async fn connect(
        brokers: &Brokers,
        registry: Option<&str>,
        memory_bytes_max: usize,
    ) -> Result<Self, String> {
        let (mut keys, clients) = brokers.connect().await?;
        let is_local = |address: &&str| {
            ["localhost:", "127.", "[::1]:"]
                .iter()
                .any(|prefix| address.starts_with(prefix))
        };
        registry
            .iter()
            .for_each(|url| keys.set(registry::URL, url, "--schema-registry"));

        // The registry is contacted only for a record that has a schema id.
        if keys.get(registry::URL).is_none() && addresses(&keys).iter().all(is_local) {
            keys.set_default(registry::URL, "http://localhost:8081");
            keys.set_default("max.retries", "0");
        }

        let registry = registry::open(&keys)?;
        let registry = registry.map(|registry| registry as _);
        let service_id = brokers.service_id.clone();
        let context = Context {
            clients,
            registry,
            catalog: Arc::default(),
            service_id,
            memory_bytes_max,
            access: None,
        };
        Ok(Self {
            context,
            command_topic: topics::of_commands(&brokers.service_id),
            commands: Mutex::default(),
        })
    }

    /// Executes the SQL statement `piece` in the client's own process, without a SQL server. A
    /// change to the catalogue lasts only as long as this process.
    pub(super) async fn ask(
        &self,
        piece: &Piece<'_>,
        session: &Session,
    ) -> Result<StatementResult> {
        let context = Context {
            catalog: self.catalog().await?,
            ..self.context.clone()
        };
        let parsed = statement::parse(session, piece.text, piece.line, context.catalog.types())?;
        if parsed.is_query() {
            let rows = query::start(&context, session, &parsed).await?;
            let kind = rows.kind;
            let (names, mut types): (_, Vec<_>) = rows.columns.iter().cloned().unzip();
            return Ok(StatementResult::Rows {
                names,
                kind,
                items: rows
                    .map_ok(move |item| to_printable(item, &mut types))
                    .boxed(),
            });
        }

        if !parsed.is_change() {
            return statement::execute(&context, &mut session.clone(), &parsed)
                .await
                .map(StatementResult::Entities);
        }

        let change = Executor::new(&context, session)?
            .declare(&parsed)
            .await
            .map_err(|error| error.at(&parsed))?;
        self.commands.lock().await.catalog = Arc::new(change.after.clone());
        Ok(StatementResult::Entities(vec![change.entity(-1)]))
    }

    /// Returns the catalogue, caught up with the command topic if the user has permission to read
    /// it.
    async fn catalog(&self) -> Result<Arc<Catalog>> {
        let mut commands = self.commands.lock().await;
        match commands
            .catch_up(&self.context.clients, &self.command_topic)
            .await
        {
            Err(error) if error.code != Code::Forbidden => Err(error),
            _ => Ok(Arc::clone(&commands.catalog)),
        }
    }
}

/// Converts one item of a query's result stream for printing, by formatting any row values as table
/// cells. `types` remembers the column types between calls, and is updated by an item that
/// announces the columns.
fn to_printable(item: Item, types: &mut Vec<Type>) -> Item<Cell> {
    let row = |row: Row| Row {
        values: row
            .values
            .iter()
            .zip(&*types)
            .map(|(value, ty)| Cell::of(value, ty))
            .collect(),
        is_tombstone: row.is_tombstone,
    };

    match item {
        Item::Rows(rows) => Item::Rows(rows.into_iter().map(row).collect()),
        Item::Lines(lines) => Item::Lines(lines),
        Item::Columns(columns) => {
            *types = columns.iter().map(|(_, ty)| ty.clone()).collect();
            Item::Columns(columns)
        }
        Item::Notice(sentence) => Item::Notice(sentence),
        Item::Progress { done, total } => Item::Progress { done, total },
        Item::LimitReached => Item::LimitReached,
    }
}
