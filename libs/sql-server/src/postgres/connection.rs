//! A connection after its login: simple queries, prepared statements and portals.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_sql::Type;
use ottla_sql::entity::text;
use ottla_sql::printer::Cell;
use ottla_sql::syntax::{self, Piece, Statement};
use pgwire::messages::data::ParameterDescription;
use pgwire::messages::extendedquery::{Bind, BindComplete, CloseComplete, Parse, ParseComplete};
use pgwire::messages::response::{EmptyQueryResponse, ReadyForQuery, TransactionStatus};
use pgwire::messages::startup::ParameterStatus;
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};
use postgres_types::Type as Pg;
use tokio::sync::Notify;

use super::outcome::{Outcome, is_binary};
use super::parameters;
use super::setup::{self, Setup};
use super::types::pg_type;
use super::wire::{Failure, Wire};
use crate::context::Context;
use crate::session::{Parsed, Session};
use crate::{query, statement};

/// The texts of a connection's prepared statements, each counted with [`STATEMENT_BYTES_MIN`] more.
const PREPARED_BYTES_MAX: usize = 4 << 20;
const STATEMENT_BYTES_MIN: usize = 1 << 10;
const PORTALS_MAX: usize = 8;
const STATEMENT: u8 = b'S';
const CANCELED: &str = "canceling statement due to user request";

pub(super) struct Connection {
    wire: Wire,
    context: Context,
    user: String,
    cancelled: Arc<Notify>,
    session: Session,
    statements: BTreeMap<String, Prepared>,
    portals: BTreeMap<String, Portal>,
    /// Between `BEGIN` and its end, with whether anything was written. Nothing is held back.
    transaction: Option<bool>,
}

#[derive(Clone, Debug)]
enum Command {
    Empty,
    Setup(Setup),
    Sql(Parsed),
}

#[derive(Debug)]
struct Prepared {
    command: Command,
    parameters: Vec<Pg>,
    bytes: usize,
    /// The columns that the client has last been told of, and may rely on.
    described: Option<Vec<(String, Type)>>,
}

#[derive(Debug)]
struct Portal {
    statement: String,
    command: Command,
    formats: Vec<i16>,
    outcome: Option<Outcome>,
}

impl Connection {
    pub(super) fn new(wire: Wire, context: Context, user: String, cancelled: Arc<Notify>) -> Self {
        let (session, statements, portals) = Default::default();
        Self { wire, context, user, cancelled, session, statements, portals, transaction: None }
    }

    pub(super) async fn serve(mut self) -> Option<()> {
        for (name, value) in setup::REPORTED {
            self.wire.send(Backend::ParameterStatus(ParameterStatus::new((*name).into(), (*value).into())));
        }
        self.ready();
        // After an error the extended protocol drops all messages up to the next Sync.
        let (cancelled, mut is_skipping) = (Arc::clone(&self.cancelled), false);
        loop {
            let message = match self.wire.receive().await {
                Ok(Frontend::Terminate(_)) => return None,
                Ok(message) => message,
                Err(failure) => return self.wire.say_goodbye(&failure).await,
            };
            let ends_turn = matches!(message, Frontend::Sync(_) | Frontend::Query(_));
            if is_skipping && !matches!(message, Frontend::Sync(_)) {
                continue;
            }
            let handled = tokio::select! {
                handled = self.handle(message) => handled,
                () = cancelled.notified() => Err(Failure::new("57014", CANCELED)),
            };
            is_skipping = handled.is_err() && !ends_turn;
            match handled {
                Err(failure) if failure.is_fatal() => return self.wire.say_goodbye(&failure).await,
                Err(failure) => self.wire.error(&failure),
                Ok(()) => {}
            }
            if ends_turn {
                self.ready();
            }
        }
    }

    fn ready(&mut self) {
        let status =
            if self.transaction.is_some() { TransactionStatus::Transaction } else { TransactionStatus::Idle };
        self.portals.retain(|_, _| self.transaction.is_some());
        self.wire.send(Backend::ReadyForQuery(ReadyForQuery::new(status)));
    }

    async fn handle(&mut self, message: Frontend) -> Result<(), Failure> {
        match message {
            Frontend::Query(query) => self.simple(&query.query).await?,
            Frontend::Parse(parse) => self.parse(parse).await?,
            Frontend::Bind(bind) => self.bind(bind)?,
            Frontend::Describe(it) if it.target_type == STATEMENT => {
                self.describe_statement(&it.name.unwrap_or_default()).await?;
            }
            Frontend::Describe(it) => self.describe_portal(it.name.unwrap_or_default()).await?,
            Frontend::Execute(it) => self.execute(it.name.unwrap_or_default(), it.max_rows).await?,
            Frontend::Close(close) => {
                match (close.target_type, close.name.unwrap_or_default()) {
                    (STATEMENT, name) => _ = self.statements.remove(&name),
                    (_, name) => _ = self.portals.remove(&name),
                }
                self.wire.send(Backend::CloseComplete(CloseComplete::new()));
            }
            Frontend::Flush(_) => self.wire.flush().await?,
            Frontend::Sync(_) => {}
            _ => return Err(Failure::protocol("This message is not expected now.")),
        }
        Ok(())
    }

    async fn simple(&mut self, script: &str) -> Result<(), Failure> {
        let pieces = syntax::split(script);
        if pieces.is_empty() {
            self.wire.send(Backend::EmptyQueryResponse(EmptyQueryResponse::new()));
        }
        for piece in &pieces {
            let command = self.read(piece)?;
            let mut outcome = self.run(&command).await?;
            if !outcome.columns.is_empty() {
                self.wire.send(outcome.description(&[]));
            }
            outcome.send(&mut self.wire, &[], usize::MAX).await?;
        }
        Ok(())
    }

    fn read(&mut self, piece: &Piece<'_>) -> Result<Command, Failure> {
        if let Some(setup) = Setup::read(piece.text) {
            return Ok(Command::Setup(setup));
        }
        self.context.catalog = self.context.access()?.server.own_context().catalog;
        let parse = |text| self.session.parse(text, piece.line, self.context.catalog.types());
        let unqualified = piece.text.replace("pg_catalog.", "");
        let mut parsed = match parse(piece.text) {
            // The functions of `pg_catalog` that are answered need no table.
            Err(_) if unqualified != piece.text => {
                let is_call =
                    |it: &Parsed| matches!(&it.statement, Statement::Query(it) if it.from.is_none());
                parse(&unqualified).ok().filter(is_call).ok_or_else(query::no_pg_catalog)?
            }
            parsed => parsed?,
        };
        if let Statement::Query(query) = &mut parsed.statement {
            setup::answer_calls(query, &self.user);
        }
        Ok(Command::Sql(parsed))
    }

    async fn parse(&mut self, Parse { name, query, type_oids, .. }: Parse) -> Result<(), Failure> {
        let (name, bytes) =
            (name.unwrap_or_default(), query.len() + type_oids.len() * 16 + STATEMENT_BYTES_MIN);
        self.statements.remove(&name);
        if self.statements.iter().map(|(name, it)| name.len() + it.bytes).sum::<usize>() + bytes
            > PREPARED_BYTES_MAX
        {
            let sentence =
                format!("The prepared statements of a connection have at most {PREPARED_BYTES_MAX} bytes.");
            return Err(Failure::new("54000", sentence));
        }
        let command = match syntax::split(&query)[..] {
            [] => Command::Empty,
            [piece] => self.read(&piece)?,
            _ => {
                return Err(Failure::new(
                    "42601",
                    "cannot insert multiple commands into a prepared statement",
                ));
            }
        };
        let parameters = match &command {
            Command::Sql(parsed) => parameters::types(&self.context, &parsed.statement, &type_oids).await?,
            _ => Vec::new(),
        };
        self.statements.insert(name, Prepared { command, parameters, bytes, described: None });
        self.wire.send(Backend::ParseComplete(ParseComplete::new()));
        Ok(())
    }

    fn bind(&mut self, bind: Bind) -> Result<(), Failure> {
        let (name, statement) =
            (bind.portal_name.unwrap_or_default(), bind.statement_name.unwrap_or_default());
        self.portals.remove(&name);
        if self.portals.len() >= PORTALS_MAX {
            return Err(Failure::new(
                "54000",
                format!("A connection has at most {PORTALS_MAX} open portals."),
            ));
        }
        let values: Vec<_> = bind.parameters.iter().map(Option::as_deref).collect();
        let command = self.prepared(&statement)?.bound(&values, &bind.parameter_format_codes)?;
        self.portals.insert(
            name,
            Portal { statement, command, formats: bind.result_column_format_codes, outcome: None },
        );
        self.wire.send(Backend::BindComplete(BindComplete::new()));
        Ok(())
    }

    /// The columns of a topic are known only from its records, so the query is started and dropped.
    async fn describe_statement(&mut self, name: &str) -> Result<(), Failure> {
        let prepared = self.prepared(name)?;
        let types = prepared.parameters.iter().map(Pg::oid).collect();
        let command = prepared.bound(&vec![None; prepared.parameters.len()], &[])?;
        let outcome = if command.gives_rows() { self.run(&command).await? } else { Outcome::default() };
        self.wire.send(Backend::ParameterDescription(ParameterDescription::new(types)));
        self.wire.send(outcome.description(&[]));
        self.prepared(name)?.described = Some(outcome.columns);
        Ok(())
    }

    async fn describe_portal(&mut self, name: String) -> Result<(), Failure> {
        let mut portal = self.take_portal(&name)?;
        if portal.outcome.is_none() && portal.command.gives_rows() {
            let outcome = self.run(&portal.command).await?;
            self.statements.get_mut(&portal.statement).map(|it| it.described.insert(outcome.columns.clone()));
            portal.outcome = Some(outcome);
        }
        self.wire.send(portal.outcome.as_ref().unwrap_or(&Outcome::default()).description(&portal.formats));
        self.portals.insert(name, portal);
        Ok(())
    }

    async fn execute(&mut self, name: String, rows_max: i32) -> Result<(), Failure> {
        let mut portal = self.take_portal(&name)?;
        if matches!(portal.command, Command::Empty) {
            self.wire.send(Backend::EmptyQueryResponse(EmptyQueryResponse::new()));
            return Ok(());
        }
        let mut outcome = match portal.outcome.take() {
            Some(outcome) => outcome,
            None => {
                let outcome = self.run(&portal.command).await?;
                let types =
                    |columns: &[(String, Type)]| Vec::from_iter(columns.iter().map(|(_, ty)| pg_type(ty)));
                let described = self.statements.get(&portal.statement).and_then(|it| it.described.as_ref());
                if described.is_some_and(|described| types(described) != types(&outcome.columns)) {
                    return Err(Failure::new("0A000", "cached plan must not change result type"));
                }
                outcome
            }
        };
        let rows_max = usize::try_from(rows_max).ok().filter(|count| *count > 0).unwrap_or(usize::MAX);
        outcome.send(&mut self.wire, &portal.formats, rows_max).await?;
        self.portals.insert(name, Portal { outcome: Some(outcome), ..portal });
        Ok(())
    }

    fn prepared(&mut self, name: &str) -> Result<&mut Prepared, Failure> {
        let missing = || Failure::new("26000", format!("prepared statement \"{name}\" does not exist"));
        self.statements.get_mut(name).ok_or_else(missing)
    }

    fn take_portal(&mut self, name: &str) -> Result<Portal, Failure> {
        self.portals
            .remove(name)
            .ok_or_else(|| Failure::new("34000", format!("portal \"{name}\" does not exist")))
    }

    async fn run(&mut self, command: &Command) -> Result<Outcome, Failure> {
        let parsed = match command {
            Command::Empty => return Ok(Outcome::default()),
            Command::Setup(setup) => return self.set_up(setup),
            Command::Sql(parsed) => parsed,
        };
        let server = Arc::clone(&self.context.access()?.server);
        self.context.catalog = server.own_context().catalog;
        if parsed.is_query() {
            let mut rows = query::start(&self.context, &self.session, parsed).await?;
            return tokio::select! {
                biased;
                settled = rows.settle() => Outcome::of_query(settled.map(|()| rows)?),
                failure = self.wire.closed() => Err(failure),
            };
        }
        server.refresh(&mut self.context).await;
        let entities = statement::execute(&self.context, &mut self.session, parsed).await?;
        if command.gives_rows() {
            return Ok(Outcome::of_entities(&entities, &mut self.wire));
        }
        let messages = entities.iter().flat_map(|it| [&it["commandStatus"]["message"], &it["message"]]);
        messages.filter(|message| message.is_string()).for_each(|message| self.wire.notice(&text(message)));
        let is_insert = matches!(parsed.statement, Statement::InsertValues(_));
        self.transaction.iter_mut().for_each(|has_written| *has_written |= is_insert || !entities.is_empty());
        let verb = parsed.text.split_whitespace().next().unwrap_or_default().to_uppercase();
        Ok(Outcome::tag(if verb == "INSERT" { format!("INSERT 0 {}", u8::from(is_insert)) } else { verb }))
    }

    fn set_up(&mut self, setup: &Setup) -> Result<Outcome, Failure> {
        Ok(Outcome::tag(match setup {
            Setup::Show(name, value) => {
                return Ok(Outcome::of_texts(vec![(*name).into()], vec![vec![Cell::Text((*value).into())]]));
            }
            Setup::Begin => {
                self.transaction.get_or_insert(false);
                "BEGIN"
            }
            Setup::Commit => {
                self.transaction = None;
                "COMMIT"
            }
            Setup::Rollback => {
                if self.transaction.take() == Some(true) {
                    self.wire.notice("Nothing is undone: each statement took effect when it ran.");
                }
                "ROLLBACK"
            }
            Setup::Set(key, value) => {
                if key.contains('.') {
                    self.session.settings.set(key, value).map_err(crate::error::Error::from)?;
                } else if key == "client_encoding"
                    && !["UTF8", "UTF-8", "UNICODE"].contains(&&*value.to_uppercase())
                {
                    return Err(Failure::new("0A000", "The only client_encoding is UTF8."));
                }
                "SET"
            }
            Setup::Deallocate(name) => {
                self.statements.retain(|known, _| name.as_ref().is_some_and(|name| name != known));
                "DEALLOCATE"
            }
            Setup::Discard => {
                (self.session, self.statements) = Default::default();
                "DISCARD ALL"
            }
            Setup::Ignored(tag) => tag,
        }))
    }
}

impl Command {
    /// Such a command changes nothing, so it may run just to be described.
    fn gives_rows(&self) -> bool {
        use Statement::{
            Describe, DescribeAll, DescribeConnector, DescribeFunction, Explain, ExplainQuery, Show,
        };
        let Self::Sql(parsed) = self else { return matches!(self, Self::Setup(Setup::Show(..))) };
        parsed.is_query()
            || matches!(
                parsed.statement,
                Show(_) | Describe { .. } | DescribeAll { .. } | DescribeFunction(_)
            )
            || matches!(parsed.statement, DescribeConnector(_) | Explain(_) | ExplainQuery(_))
    }
}

impl Prepared {
    fn bound(&self, values: &[Option<&[u8]>], formats: &[i16]) -> Result<Command, Failure> {
        if values.len() != self.parameters.len() {
            let (given, needed) = (values.len(), self.parameters.len());
            return Err(Failure::new(
                "42P02",
                format!("The statement has {needed} parameters, and got {given}."),
            ));
        }
        let value = |(index, (bytes, ty)): (usize, (&Option<&[u8]>, &Pg))| {
            let malformed = || {
                Failure::new("22P02", format!("The parameter ${} is no {ty} that is taken here.", index + 1))
            };
            let value = parameters::value(*bytes, ty, is_binary(formats, index)).ok_or_else(malformed)?;
            Ok::<_, Failure>((value, bytes.map_or(0, <[u8]>::len)))
        };
        let values =
            values.iter().zip(&self.parameters).enumerate().map(value).collect::<Result<Vec<_>, _>>()?;
        let mut command = self.command.clone();
        if let Command::Sql(parsed) = &mut command {
            parameters::bind(&mut parsed.statement, &values)
                .map_err(|sentence| Failure::new("54000", sentence))?;
        }
        Ok(command)
    }
}
