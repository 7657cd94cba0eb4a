//! Runs a connection's statements, for both the simple and the extended query protocol.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_sql::entity::{items, text};
use ottla_sql::executor::{Body, Parsed};
use ottla_sql::printer::Cell;
use ottla_sql::syntax::{Dialect, Expr, ExprKind, Literal, Piece, Statement};
use ottla_sql::values::SessionZone;

use super::{Command, Connection, Portal};
use crate::postgres::outcome::CommandResult;
use crate::postgres::setup::{Destination, SessionStatement};
use crate::postgres::variables::{READ_ONLY, REPORTED};
use crate::postgres::wire::PostgresError;
use crate::{query, statement};

impl Connection {
    /// Parses one statement as a PostgreSQL session statement, or else as SQL against the current
    /// catalogue.
    pub(super) fn parse_command(&mut self, piece: &Piece<'_>) -> Result<Command, PostgresError> {
        let (destination, text) = match SessionStatement::parse(piece.text)?
            .filter(|setup| !matches!(setup, SessionStatement::Show(name) if !self.variables.all().contains_key(name)))
        {
            Some(SessionStatement::Send(destination, text)) => (destination, text),
            Some(setup) => return Ok(Command::Setup(setup)),
            None => (Destination::Client, piece.text.to_owned()),
        };
        self.context.catalog = self.context.require_server()?.server.own_context().catalog;
        // A view keeps the time zone of its statement.
        self.session.facts.variables = self.variables.all();

        match statement::parse(
            &self.session,
            &text,
            piece.line,
            self.context.catalog.types(),
        )? {
            parsed if parsed.is_query() || destination == Destination::Client => {
                Ok(Command::Sql(parsed, destination))
            }
            _ => Err(PostgresError::new(
                "42601",
                "COPY and DECLARE take a query.",
            )),
        }
    }

    /// Starts executing a PostgreSQL client's command, and returns its command tag or its pending
    /// rows.
    pub(super) async fn run(&mut self, command: &Command) -> Result<CommandResult, PostgresError> {
        self.start(command, false).await
    }

    /// Starts a command only to learn its result's columns, without side effects.
    pub(super) async fn dry_run(
        &mut self,
        command: &Command,
    ) -> Result<CommandResult, PostgresError> {
        if command.returns_rows() {
            self.start(command, true).await
        } else {
            Ok(CommandResult::default())
        }
    }

    /// Starts executing a PostgreSQL client's command. Returns its completion tag, such as `DECLARE
    /// CURSOR`, or the rows to send. `is_trial` marks a dry run that only finds the result's
    /// columns.
    async fn start(
        &mut self,
        command: &Command,
        is_trial: bool,
    ) -> Result<CommandResult, PostgresError> {
        self.session.facts.variables = self.variables.all();
        self.wire.style.zone = SessionZone::named(self.variables.zone()).unwrap_or_default();
        let (parsed, destination) = match command {
            Command::Empty => return Ok(CommandResult::default()),
            Command::Setup(setup) => return self.run_session_statement(setup),
            Command::Sql(parsed, _) if !parsed.is_query() => {
                return self.run_statement(parsed, command.returns_rows()).await;
            }
            Command::Sql(parsed, destination) => (parsed, destination),
        };
        self.context.catalog = self.context.require_server()?.server.own_context().catalog;

        let parsed = self.set_config(parsed, is_trial)?;
        let mut rows = query::start(&self.context, &self.session, &parsed).await?;
        let outcome = tokio::select! {
            biased;
            settled = rows.settle() => CommandResult::from_query(settled.map(|()| rows)?)?,
            failure = self.wire.closed() => return Err(failure),
        };

        match destination {
            Destination::Client => Ok(outcome),
            Destination::Copy(format) => outcome.copy(&mut self.wire, format).await,
            Destination::Cursor { name, is_held } => {
                self.free_portal_slot(name)?;
                let (statement, formats) = Default::default();
                self.portals.insert(
                    name.clone(),
                    Portal {
                        statement,
                        command: command.clone(),
                        formats,
                        outcome: Some(outcome),
                        is_held: *is_held,
                    },
                );
                Ok(CommandResult::from_tag("DECLARE CURSOR"))
            }
        }
    }

    /// Applies the session variable changes in a statement such as `SELECT set_config('a', 'b',
    /// false)`. Returns the statement rewritten so that each call only yields the variable's new
    /// value. `is_trial` makes this a dry run. A query with `FROM` is left alone.
    fn set_config<'a>(
        &mut self,
        parsed: &'a Parsed,
        is_trial: bool,
    ) -> Result<Cow<'a, Parsed>, PostgresError> {
        let Body::Select(select) = &parsed.body else {
            return Ok(Cow::Borrowed(parsed));
        };
        if !select
            .as_query()
            .is_some_and(|query| query.from.is_none() && query.filter.is_none())
        {
            return Ok(Cow::Borrowed(parsed));
        }

        let mut select = select.clone();
        for expr in select.expressions_mut() {
            let ExprKind::Call {
                name, arguments, ..
            } = &mut expr.kind
            else {
                continue;
            };
            let literals: Vec<_> = arguments.iter().map(literal).collect();

            let (
                "SET_CONFIG",
                [
                    Some(Literal::String(name)),
                    Some(value),
                    Some(Literal::Boolean(is_local)),
                ],
            ) = (&*name.text, &literals[..])
            else {
                continue;
            };

            let name = name.to_lowercase();
            let value = if let Literal::String(text) = value {
                Some(text.clone())
            } else {
                None
            };
            if !is_trial {
                self.set(&name, value.as_deref(), *is_local)?;
            }

            let value = self
                .variables
                .all()
                .remove(&name)
                .or(value)
                .unwrap_or_default();
            *arguments = vec![Expr::new(ExprKind::Literal(Literal::String(value)))];
        }

        Ok(Cow::Owned(Parsed {
            body: Body::Select(select),
            text: parsed.text.clone(),
            line: parsed.line,
        }))
    }

    /// Sends `outcome`, the result of `command`, to the PostgreSQL client. For a `FETCH`, the rows
    /// are taken from the named cursor instead of from `outcome`.
    pub(super) async fn send_result(
        &mut self,
        command: &Command,
        outcome: &mut CommandResult,
        formats: &[i16],
        rows_max: usize,
    ) -> Result<(), PostgresError> {
        if let Command::Setup(SessionStatement::Fetch(name, count)) = command {
            let mut cursor = self.take_portal(name)?;
            let count = cursor
                .outcome
                .get_or_insert_default()
                .send_rows(&mut self.wire, formats, *count)
                .await?;
            self.portals.insert(name.clone(), cursor);
            *outcome = CommandResult::from_tag(format!("FETCH {count}"));
        }
        outcome.send(&mut self.wire, formats, rows_max).await
    }

    /// Executes a SQL statement that is not a query. With `gives_rows`, as for `SHOW`, the outcome
    /// is returned as rows rather than as a command tag.
    async fn run_statement(
        &mut self,
        parsed: &Parsed,
        gives_rows: bool,
    ) -> Result<CommandResult, PostgresError> {
        let verb = parsed
            .text
            .split_whitespace()
            .next()
            .unwrap_or_default()
            .to_uppercase();
        if parsed.writes() && self.variables.is_read_only() {
            return Err(PostgresError::new(
                "25006",
                format!("cannot execute {verb} in a read-only transaction"),
            ));
        }

        Arc::clone(&self.context.require_server()?.server)
            .refresh(&mut self.context)
            .await;
        let entities = statement::execute(&self.context, &mut self.session, parsed).await?;
        if matches!(parsed.body, Body::Explain(_)) && self.session.dialect == Dialect::Postgres {
            let plan = String::from_iter(
                entities
                    .iter()
                    .map(|entity| text(&entity["queryDescription"]["executionPlan"])),
            );
            let rows = plan
                .lines()
                .map(|line| vec![Cell::Text(line.into())])
                .collect();
            return Ok(CommandResult::from_text_rows(
                vec!["QUERY PLAN".into()],
                rows,
            ));
        } else if gives_rows {
            return Ok(CommandResult::from_entities(&entities, &mut self.wire));
        }

        let parts = entities.iter().flat_map(|entity| {
            [&entity["commandStatus"], entity]
                .into_iter()
                .chain(items(&entity["warnings"]))
        });
        parts
            .filter_map(|part| part.get("message"))
            .for_each(|message| self.wire.notice(&text(message)));
        self.variables
            .transaction
            .iter_mut()
            .for_each(|transaction| transaction.has_written |= parsed.writes());

        let is_insert = matches!(parsed.statement(), Some(Statement::InsertValues(_)));
        Ok(CommandResult::from_tag(if verb == "INSERT" {
            format!("INSERT 0 {}", u8::from(is_insert))
        } else {
            verb
        }))
    }

    /// Executes a session, transaction or cursor statement, such as `SET`, `BEGIN` or `CLOSE`.
    fn run_session_statement(
        &mut self,
        setup: &SessionStatement,
    ) -> Result<CommandResult, PostgresError> {
        let is_kept = |known: &String, dropped: &Option<String>| {
            dropped.as_ref().is_some_and(|name| name != known)
        };
        Ok(CommandResult::from_tag(match setup {
            SessionStatement::Show(name) => {
                let label = REPORTED
                    .iter()
                    .map(|variable| variable.0)
                    .find(|reported| reported.eq_ignore_ascii_case(name))
                    .unwrap_or(name);
                return Ok(CommandResult::from_text_rows(
                    vec![label.into()],
                    vec![vec![Cell::Text(self.variables.all()[name].clone())]],
                ));
            }
            SessionStatement::Fetch(name, _) => {
                let cursor = self
                    .portals
                    .get(name)
                    .and_then(|portal| portal.outcome.as_ref());
                let missing =
                    || PostgresError::new("34000", format!("cursor \"{name}\" does not exist"));
                return cursor
                    .map(|outcome| CommandResult::from_columns(outcome.columns.clone()))
                    .ok_or_else(missing);
            }
            SessionStatement::Begin(is_read_only) => {
                self.variables.begin();
                self.set(READ_ONLY, is_read_only.as_deref(), true)
                    .map(|()| "BEGIN")?
            }
            &SessionStatement::End {
                is_commit,
                is_chained,
            } => {
                if !is_commit
                    && self
                        .variables
                        .transaction
                        .as_ref()
                        .is_some_and(|transaction| transaction.has_written)
                {
                    self.wire
                        .notice("Nothing is undone: each statement took effect when it ran.");
                }
                self.variables.end_transaction(is_commit, is_chained);
                if is_commit { "COMMIT" } else { "ROLLBACK" }
            }
            SessionStatement::Set {
                name,
                value,
                is_local,
            } => self
                .set(name, value.as_deref(), *is_local)
                .map(|()| "SET")?,
            SessionStatement::Reset(Some(name)) => self.set(name, None, false).map(|()| "RESET")?,
            SessionStatement::Reset(None) => {
                self.variables.reset();
                "RESET"
            }
            SessionStatement::Deallocate(name) => {
                self.statements.retain(|known, _| is_kept(known, name));
                "DEALLOCATE"
            }
            SessionStatement::Close(name) => {
                self.portals.retain(|known, _| is_kept(known, name));
                "CLOSE CURSOR"
            }
            SessionStatement::Discard => {
                self.variables.reset();
                (
                    self.session.settings,
                    self.session.variables,
                    self.statements,
                    self.portals,
                ) = Default::default();
                "DISCARD ALL"
            }
            SessionStatement::Ignored(tag) => tag,
            SessionStatement::Send(..) => unreachable!("it is read as its query"),
        }))
    }

    /// Sets or resets a PostgreSQL variable, or a ksqlDB property if the name contains a dot.
    fn set(
        &mut self,
        name: &str,
        value: Option<&str>,
        is_local: bool,
    ) -> Result<(), PostgresError> {
        match value {
            _ if !name.contains('.') => self.variables.set(name, value, is_local)?,
            Some(value) => self.session.settings.set(name, value)?,
            None => {
                self.session.settings.unset(name);
            }
        }
        Ok(())
    }
}

/// Returns the expression as a literal, looking through a cast; `None` if it is not one.
fn literal(expr: &Expr) -> Option<&Literal> {
    match &expr.kind {
        ExprKind::Literal(literal) => Some(literal),
        ExprKind::Cast {
            value,
            to: ottla_sql::Type::String | ottla_sql::Type::Boolean,
        } => literal(value),
        _ => None,
    }
}

impl Command {
    /// Tells whether the command returns rows. Such a command is read-only, so it may be run merely
    /// to learn its columns for PostgreSQL's `Describe` message.
    pub(super) fn returns_rows(&self) -> bool {
        use Statement::{
            Describe, DescribeAll, DescribeConnector, DescribeFunction, Explain, ExplainQuery, Show,
        };

        let Self::Sql(parsed, Destination::Client) = self else {
            return matches!(
                self,
                Self::Setup(SessionStatement::Show(_) | SessionStatement::Fetch(..))
            );
        };
        parsed.is_query()
            || parsed.statement().is_none_or(|statement| {
                matches!(
                    statement,
                    Show(_) | Describe { .. } | DescribeAll { .. } | DescribeFunction(_)
                ) || matches!(
                    statement,
                    DescribeConnector(_) | Explain(_) | ExplainQuery(_)
                )
            })
    }
}
