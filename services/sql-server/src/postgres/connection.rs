//! A connection after its login: simple queries, prepared statements and portals.

mod commands;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_sql::Type;
use ottla_sql::executor::{Body, Parsed, Session};

use ottla_sql::syntax;
use pgwire::messages::data::ParameterDescription;
use pgwire::messages::extendedquery::{Bind, BindComplete, CloseComplete, Parse, ParseComplete};
use pgwire::messages::response::{EmptyQueryResponse, ReadyForQuery, TransactionStatus};
use pgwire::messages::startup::ParameterStatus;
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};
use postgres_types::Type as Pg;
use tokio::sync::Notify;

use super::outcome::{CommandResult, is_binary};
use super::setup::{Destination, SessionStatement};
use super::variables::{REPORTED, Variables};

use super::wire::{MessageStream, PostgresError};
use super::{asyncpg, parameters};
use crate::context::Context;

/// The limit on the total text of a connection's prepared statements. Each is charged an extra
/// [`STATEMENT_BYTES_MIN`].
const PREPARED_BYTES_MAX: usize = 4 << 20;
const STATEMENT_BYTES_MIN: usize = 1 << 10;
const PORTALS_MAX: usize = 8;
const TIME_ZONE: &str = "TimeZone";
const STATEMENT: u8 = b'S';
const CANCELED: &str = "canceling statement due to user request";

/// A PostgreSQL client's connection, with its session, prepared statements, portals and variables.
pub(super) struct Connection {
    wire: MessageStream,
    context: Context,
    cancelled: Arc<Notify>,
    session: Session,
    statements: BTreeMap<String, Prepared>,
    portals: BTreeMap<String, Portal>,
    variables: Variables,
    /// The name of the time zone that the client has last been told of.
    reported_zone: String,
}

/// A parsed statement from a PostgreSQL client.
#[derive(Clone, Debug)]
enum Command {
    Empty,
    Setup(SessionStatement),
    Sql(Parsed, Destination),
}

/// A prepared statement with the types of its parameters.
#[derive(Debug)]
struct Prepared {
    command: Command,
    parameters: Vec<Pg>,
    bytes: usize,
    /// The columns that the client has last been told of, and may rely on.
    described: Option<Vec<(String, Type)>>,
}

/// A statement with bound parameters, or a cursor, whose rows can be fetched in portions.
#[derive(Debug)]
struct Portal {
    statement: String,
    command: Command,
    formats: Vec<i16>,
    outcome: Option<CommandResult>,
    /// Whether this is a `WITH HOLD` cursor, which outlives its transaction.
    is_held: bool,
}

impl Connection {
    /// Creates the server's state for a PostgreSQL client connected as `user`. `cancelled` signals
    /// the client's requests to cancel a query.
    pub(super) fn new(
        wire: MessageStream,
        context: Context,
        user: String,
        variables: Variables,
        cancelled: Arc<Notify>,
    ) -> Self {
        let mut session = Session {
            dialect: wire.style.dialect,
            ..Session::default()
        };
        session.facts.user = user;
        Self {
            wire,
            context,
            cancelled,
            session,
            statements: BTreeMap::new(),
            portals: BTreeMap::new(),
            variables,
            reported_zone: String::new(),
        }
    }

    /// Serves a PostgreSQL client until it disconnects or a fatal error occurs. The result is
    /// always `None` and can be ignored.
    pub(super) async fn serve(mut self) -> Option<()> {
        for (name, value) in REPORTED.iter().filter(|(name, _)| *name != TIME_ZONE) {
            self.wire
                .send(Backend::ParameterStatus(ParameterStatus::new(
                    (*name).into(),
                    (*value).into(),
                )));
        }

        self.send_ready_for_query();
        // After an error the extended protocol drops all messages up to the next Sync.
        let cancelled = Arc::clone(&self.cancelled);
        let mut is_skipping = false;
        loop {
            let message = match self.wire.receive().await {
                Ok(Frontend::Terminate(_)) => return None,
                Ok(message) => message,
                Err(failure) => return self.wire.send_final_error(&failure).await,
            };
            let ends_turn = matches!(message, Frontend::Sync(_) | Frontend::Query(_));
            if is_skipping && !matches!(message, Frontend::Sync(_)) {
                continue;
            }

            let timeout = tokio::time::sleep(self.variables.timeout());
            let handled = tokio::select! {
                () = timeout => Err(PostgresError::new("57014", "canceling statement due to statement timeout")),
                handled = self.handle(message) => handled,
                () = cancelled.notified() => Err(PostgresError::new("57014", CANCELED)),
            };
            is_skipping = handled.is_err() && !ends_turn;

            match handled {
                Err(failure) if failure.is_fatal() => {
                    return self.wire.send_final_error(&failure).await;
                }
                Err(failure) => self.wire.error(&failure),
                Ok(()) => {}
            }

            if ends_turn {
                self.send_ready_for_query();
            }
        }
    }

    /// Sends `ReadyForQuery`, after reporting any change of time zone. Outside a transaction it
    /// first drops `SET LOCAL` values, and all portals except `WITH HOLD` cursors.
    fn send_ready_for_query(&mut self) {
        let mut status = TransactionStatus::Transaction;
        if self.variables.transaction.is_none() {
            self.variables.end_transaction(true, false);
            self.portals.retain(|_, portal| portal.is_held);
            status = TransactionStatus::Idle;
        }

        if self.reported_zone != self.variables.zone() {
            self.reported_zone = self.variables.zone().to_owned();
            self.wire
                .send(Backend::ParameterStatus(ParameterStatus::new(
                    TIME_ZONE.into(),
                    self.reported_zone.clone(),
                )));
        }
        self.wire
            .send(Backend::ReadyForQuery(ReadyForQuery::new(status)));
    }

    /// Handles one PostgreSQL protocol message from the client, such as Query, Parse, Bind or
    /// Execute.
    async fn handle(&mut self, message: Frontend) -> Result<(), PostgresError> {
        match message {
            Frontend::Query(query) => self.simple_query(&query.query).await?,
            Frontend::Parse(parse) => self.parse(parse).await?,
            Frontend::Bind(bind) => self.bind(bind)?,
            Frontend::Describe(describe) if describe.target_type == STATEMENT => {
                self.describe_statement(&describe.name.unwrap_or_default())
                    .await?;
            }
            Frontend::Describe(describe) => {
                self.describe_portal(describe.name.unwrap_or_default())
                    .await?;
            }
            Frontend::Execute(execute) => {
                self.execute(execute.name.unwrap_or_default(), execute.max_rows)
                    .await?;
            }
            Frontend::Close(close) => {
                match (close.target_type, close.name.unwrap_or_default()) {
                    (STATEMENT, name) => {
                        self.statements.remove(&name);
                    }
                    (_, name) => {
                        self.portals.remove(&name);
                    }
                }
                self.wire.send(Backend::CloseComplete(CloseComplete::new()));
            }
            Frontend::Flush(_) => self.wire.flush().await?,
            Frontend::Sync(_) => {}
            _ => return Err(PostgresError::protocol("This message is not expected now.")),
        }
        Ok(())
    }

    /// Runs the statements of a simple query message in order, and sends their results.
    async fn simple_query(&mut self, script: &str) -> Result<(), PostgresError> {
        let pieces = syntax::split(script);
        if pieces.is_empty() {
            self.wire
                .send(Backend::EmptyQueryResponse(EmptyQueryResponse::new()));
        }

        for piece in &pieces {
            let command = self.parse_command(piece)?;
            let mut outcome = self.run(&command).await?;
            if !outcome.columns.is_empty() {
                self.wire
                    .send(outcome.description(&[], self.wire.style.dialect));
            }
            self.send_result(&command, &mut outcome, &[], usize::MAX)
                .await?;
        }
        Ok(())
    }

    /// Handles a `Parse` message by storing a prepared statement.
    async fn parse(
        &mut self,
        Parse {
            name,
            query,
            type_oids,
            ..
        }: Parse,
    ) -> Result<(), PostgresError> {
        let (query, type_oids) = asyncpg::plain_type_query(&query).unwrap_or((query, type_oids));
        let name = name.unwrap_or_default();
        let bytes = query.len() + type_oids.len() * 16 + STATEMENT_BYTES_MIN;
        self.statements.remove(&name);
        if self
            .statements
            .iter()
            .map(|(name, statement)| name.len() + statement.bytes)
            .sum::<usize>()
            + bytes
            > PREPARED_BYTES_MAX
        {
            let sentence = format!(
                "The prepared statements of a connection have at most {PREPARED_BYTES_MAX} bytes."
            );
            return Err(PostgresError::new("54000", sentence));
        }

        let command = match syntax::split(&query)[..] {
            [] => Command::Empty,
            [piece] => self.parse_command(&piece)?,
            _ => {
                return Err(PostgresError::new(
                    "42601",
                    "cannot insert multiple commands into a prepared statement",
                ));
            }
        };
        let parameters = match &command {
            Command::Sql(parsed, _) => {
                parameters::types(&self.context, &self.session, &parsed.body, &type_oids).await?
            }
            _ => Vec::new(),
        };

        self.statements.insert(
            name,
            Prepared {
                command,
                parameters,
                bytes,
                described: None,
            },
        );
        self.wire.send(Backend::ParseComplete(ParseComplete::new()));
        Ok(())
    }

    /// Handles a `Bind` message by creating a portal from a prepared statement and its parameter
    /// values.
    fn bind(&mut self, bind: Bind) -> Result<(), PostgresError> {
        let name = bind.portal_name.unwrap_or_default();
        let statement = bind.statement_name.unwrap_or_default();
        self.free_portal_slot(&name)?;
        let values: Vec<_> = bind.parameters.iter().map(Option::as_deref).collect();
        let command = self
            .prepared(&statement)?
            .bind_parameters(&values, &bind.parameter_format_codes)?;
        self.portals.insert(
            name,
            Portal {
                statement,
                command,
                formats: bind.result_column_format_codes,
                outcome: None,
                is_held: false,
            },
        );
        self.wire.send(Backend::BindComplete(BindComplete::new()));
        Ok(())
    }

    /// Sends a PostgreSQL client the parameter types and result columns of a prepared statement.
    /// The query is started and then abandoned, because a topic's columns can be learnt only from
    /// its records.
    async fn describe_statement(&mut self, name: &str) -> Result<(), PostgresError> {
        let prepared = self.prepared(name)?;
        let types = prepared.parameters.iter().map(Pg::oid).collect();
        // Some counts, such as those of a window's frame, may not be NULL.
        let is_count = |ty: &Pg| matches!(*ty, Pg::INT2 | Pg::INT4 | Pg::INT8);
        let ones: Vec<_> = prepared
            .parameters
            .iter()
            .map(|ty| is_count(ty).then_some(&b"1"[..]))
            .collect();
        let [with_nulls, with_ones] =
            [&vec![None; ones.len()], &ones].map(|values| prepared.bind_parameters(values, &[]));
        let outcome = match self.dry_run(&with_nulls?).await {
            Err(failure) if !failure.is_fatal() && ones.iter().any(Option::is_some) => {
                self.dry_run(&with_ones?).await.map_err(|_| failure)?
            }
            outcome => outcome?,
        };

        self.wire
            .send(Backend::ParameterDescription(ParameterDescription::new(
                types,
            )));
        self.wire
            .send(outcome.description(&[], self.wire.style.dialect));
        self.prepared(name)?.described = Some(outcome.columns);
        Ok(())
    }

    /// Answers PostgreSQL's Describe message for a portal (a statement with bound parameters) with
    /// its result columns. A statement that returns rows is started now, to learn them.
    async fn describe_portal(&mut self, name: String) -> Result<(), PostgresError> {
        let mut portal = self.take_portal(&name)?;
        if portal.outcome.is_none() && portal.command.returns_rows() {
            let outcome = self.run(&portal.command).await?;
            self.statements
                .get_mut(&portal.statement)
                .map(|statement| statement.described.insert(outcome.columns.clone()));
            portal.outcome = Some(outcome);
        }

        self.wire.send(
            portal
                .outcome
                .as_ref()
                .unwrap_or(&CommandResult::default())
                .description(&portal.formats, self.wire.style.dialect),
        );
        self.portals.insert(name, portal);
        Ok(())
    }

    /// Starts or resumes a portal, and sends at most `rows_max` rows, or all if that is not
    /// positive.
    async fn execute(&mut self, name: String, rows_max: i32) -> Result<(), PostgresError> {
        let mut portal = self.take_portal(&name)?;
        if matches!(portal.command, Command::Empty) {
            self.wire
                .send(Backend::EmptyQueryResponse(EmptyQueryResponse::new()));
            return Ok(());
        }

        let mut outcome = match portal.outcome.take() {
            Some(outcome) => outcome,
            None => {
                let outcome = self.run(&portal.command).await?;
                let types = |columns: &[(String, Type)]| {
                    Vec::from_iter(
                        columns
                            .iter()
                            .map(|(_, ty)| self.wire.style.dialect.type_id(ty)),
                    )
                };
                let described = self
                    .statements
                    .get(&portal.statement)
                    .and_then(|statement| statement.described.as_ref());
                if described.is_some_and(|described| types(described) != types(&outcome.columns)) {
                    return Err(PostgresError::new(
                        "0A000",
                        "cached plan must not change result type",
                    ));
                }
                outcome
            }
        };

        let rows_max = usize::try_from(rows_max)
            .ok()
            .filter(|count| *count > 0)
            .unwrap_or(usize::MAX);
        self.send_result(&portal.command, &mut outcome, &portal.formats, rows_max)
            .await?;
        self.portals.insert(
            name,
            Portal {
                outcome: Some(outcome),
                ..portal
            },
        );
        Ok(())
    }

    /// Looks up a prepared statement by name.
    fn prepared(&mut self, name: &str) -> Result<&mut Prepared, PostgresError> {
        let missing = || {
            PostgresError::new(
                "26000",
                format!("prepared statement \"{name}\" does not exist"),
            )
        };
        self.statements.get_mut(name).ok_or_else(missing)
    }

    /// Makes room for a new PostgreSQL portal (a bound statement) by closing any with the same
    /// name. Fails if the connection still has `PORTALS_MAX` open portals.
    fn free_portal_slot(&mut self, portal: &str) -> Result<(), PostgresError> {
        self.portals.remove(portal);
        let full = || {
            PostgresError::new(
                "54000",
                format!("A connection has at most {PORTALS_MAX} open portals."),
            )
        };
        if self.portals.len() < PORTALS_MAX {
            Ok(())
        } else {
            Err(full())
        }
    }

    /// Removes and returns the named portal, which is a bound statement or a cursor. Fails with
    /// SQLSTATE 34000 if there is none.
    fn take_portal(&mut self, name: &str) -> Result<Portal, PostgresError> {
        self.portals
            .remove(name)
            .ok_or_else(|| PostgresError::new("34000", format!("portal \"{name}\" does not exist")))
    }
}

impl Prepared {
    /// Returns the statement with the given values in place of its parameters.
    fn bind_parameters(
        &self,
        values: &[Option<&[u8]>],
        formats: &[i16],
    ) -> Result<Command, PostgresError> {
        if values.len() != self.parameters.len() {
            let given = values.len();
            let needed = self.parameters.len();
            return Err(PostgresError::new(
                "42P02",
                format!("The statement has {needed} parameters, and got {given}."),
            ));
        }

        let is_bounded = matches!(
            &self.command,
            Command::Sql(
                Parsed {
                    body: Body::Select(_) | Body::Explain(_),
                    ..
                },
                _
            )
        );
        let value = |(index, (bytes, ty)): (usize, (&Option<&[u8]>, &Pg))| {
            let malformed = || {
                PostgresError::new(
                    "22P02",
                    format!(
                        "The parameter ${} is no {ty} that is taken here.",
                        index + 1
                    ),
                )
            };
            let value = parameters::decode_parameter(*bytes, ty, is_binary(formats, index))
                .ok_or_else(malformed)?;
            let value = if is_bounded {
                parameters::with_numeric_cast(value, ty)
            } else {
                value
            };
            Ok::<_, PostgresError>((value, bytes.map_or(0, <[u8]>::len)))
        };

        let values = values
            .iter()
            .zip(&self.parameters)
            .enumerate()
            .map(value)
            .collect::<Result<Vec<_>, _>>()?;
        let mut command = self.command.clone();
        if let Command::Sql(parsed, _) = &mut command {
            parameters::bind(&mut parsed.body, &values)
                .map_err(|sentence| PostgresError::new("54000", sentence))?;
        }
        Ok(command)
    }
}
