//! The statements of a connection, by whichever messages they have come.

use std::sync::Arc;

use ottla_sql::entity::{items, text};
use ottla_sql::executor::Parsed;
use ottla_sql::printer::Cell;
use ottla_sql::syntax::{Piece, Statement};

use super::{Command, Connection, Portal};
use crate::postgres::outcome::Outcome;
use crate::postgres::setup::{Destination, Setup};
use crate::postgres::variables::{READ_ONLY, REPORTED};
use crate::postgres::wire::Failure;
use crate::{query, statement};

impl Connection {
    pub(super) fn read(&mut self, piece: &Piece<'_>) -> Result<Command, Failure> {
        let (destination, text) = match Setup::read(piece.text)?
            .filter(|it| !matches!(it, Setup::Show(name) if !self.variables.all().contains_key(name)))
        {
            Some(Setup::Send(destination, text)) => (destination, text),
            Some(setup) => return Ok(Command::Setup(setup)),
            None => (Destination::Client, piece.text.to_owned()),
        };
        self.context.catalog = self.context.access()?.server.own_context().catalog;
        match statement::parse(&self.session, &text, piece.line, self.context.catalog.types())? {
            parsed if parsed.is_query() || destination == Destination::Client => {
                Ok(Command::Sql(parsed, destination))
            }
            _ => Err(Failure::new("42601", "COPY and DECLARE take a query.")),
        }
    }

    pub(super) async fn run(&mut self, command: &Command) -> Result<Outcome, Failure> {
        let (parsed, destination) = match command {
            Command::Empty => return Ok(Outcome::default()),
            Command::Setup(setup) => return self.set_up(setup),
            Command::Sql(parsed, _) if !parsed.is_query() => {
                return self.run_statement(parsed, command.gives_rows()).await;
            }
            Command::Sql(parsed, destination) => (parsed, destination),
        };
        self.context.catalog = self.context.access()?.server.own_context().catalog;
        self.session.facts.variables = self.variables.all();
        let mut rows = query::start(&self.context, &self.session, parsed).await?;
        let outcome = tokio::select! {
            biased;
            settled = rows.settle() => Outcome::of_query(settled.map(|()| rows)?)?,
            failure = self.wire.closed() => return Err(failure),
        };
        match destination {
            Destination::Client => Ok(outcome),
            Destination::Copy(format) => outcome.copy(&mut self.wire, format).await,
            Destination::Cursor { name, is_held } => {
                self.make_room(name)?;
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
                Ok(Outcome::tag("DECLARE CURSOR"))
            }
        }
    }

    /// The outcome of `FETCH` has only its columns. The rows are those of its cursor.
    pub(super) async fn send(
        &mut self,
        command: &Command,
        outcome: &mut Outcome,
        formats: &[i16],
        rows_max: usize,
    ) -> Result<(), Failure> {
        if let Command::Setup(Setup::Fetch(name, count)) = command {
            let mut cursor = self.take_portal(name)?;
            let count =
                cursor.outcome.get_or_insert_default().send_rows(&mut self.wire, formats, *count).await?;
            self.portals.insert(name.clone(), cursor);
            *outcome = Outcome::tag(format!("FETCH {count}"));
        }
        outcome.send(&mut self.wire, formats, rows_max).await
    }

    async fn run_statement(&mut self, parsed: &Parsed, gives_rows: bool) -> Result<Outcome, Failure> {
        let verb = parsed.text.split_whitespace().next().unwrap_or_default().to_uppercase();
        if parsed.writes() && self.variables.is_read_only() {
            return Err(Failure::new("25006", format!("cannot execute {verb} in a read-only transaction")));
        }
        Arc::clone(&self.context.access()?.server).refresh(&mut self.context).await;
        let entities = statement::execute(&self.context, &mut self.session, parsed).await?;
        if gives_rows {
            return Ok(Outcome::of_entities(&entities, &mut self.wire));
        }
        let parts = entities
            .iter()
            .flat_map(|it| [&it["commandStatus"], it].into_iter().chain(items(&it["warnings"])));
        parts.filter_map(|it| it.get("message")).for_each(|message| self.wire.notice(&text(message)));
        self.variables.transaction.iter_mut().for_each(|it| it.has_written |= parsed.writes());
        let is_insert = matches!(parsed.statement(), Some(Statement::InsertValues(_)));
        Ok(Outcome::tag(if verb == "INSERT" { format!("INSERT 0 {}", u8::from(is_insert)) } else { verb }))
    }

    fn set_up(&mut self, setup: &Setup) -> Result<Outcome, Failure> {
        let is_kept =
            |known: &String, dropped: &Option<String>| dropped.as_ref().is_some_and(|it| it != known);
        Ok(Outcome::tag(match setup {
            Setup::Show(name) => {
                let label =
                    REPORTED.iter().map(|it| it.0).find(|it| it.eq_ignore_ascii_case(name)).unwrap_or(name);
                return Ok(Outcome::of_texts(
                    vec![label.into()],
                    vec![vec![Cell::Text(self.variables.all()[name].clone())]],
                ));
            }
            Setup::Fetch(name, _) => {
                let cursor = self.portals.get(name).and_then(|it| it.outcome.as_ref());
                let missing = || Failure::new("34000", format!("cursor \"{name}\" does not exist"));
                return cursor.map(|it| Outcome::of_columns(it.columns.clone())).ok_or_else(missing);
            }
            Setup::Begin(is_read_only) => {
                self.variables.begin();
                self.set(READ_ONLY, is_read_only.as_deref(), true).map(|()| "BEGIN")?
            }
            &Setup::End { is_commit, is_chained } => {
                if !is_commit && self.variables.transaction.as_ref().is_some_and(|it| it.has_written) {
                    self.wire.notice("Nothing is undone: each statement took effect when it ran.");
                }
                self.variables.end(is_commit, is_chained);
                if is_commit { "COMMIT" } else { "ROLLBACK" }
            }
            Setup::Set { name, value, is_local } => {
                self.set(name, value.as_deref(), *is_local).map(|()| "SET")?
            }
            Setup::Reset(Some(name)) => self.set(name, None, false).map(|()| "RESET")?,
            Setup::Reset(None) => {
                self.variables.reset();
                "RESET"
            }
            Setup::Deallocate(name) => {
                self.statements.retain(|known, _| is_kept(known, name));
                "DEALLOCATE"
            }
            Setup::Close(name) => {
                self.portals.retain(|known, _| is_kept(known, name));
                "CLOSE CURSOR"
            }
            Setup::Discard => {
                self.variables.reset();
                (self.session.settings, self.session.variables, self.statements, self.portals) =
                    Default::default();
                "DISCARD ALL"
            }
            Setup::Ignored(tag) => tag,
            Setup::Send(..) => unreachable!("it is read as its query"),
        }))
    }

    /// A name with a dot is a property of ksqlDB.
    fn set(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<(), Failure> {
        match value {
            _ if !name.contains('.') => self.variables.set(name, value, is_local)?,
            Some(value) => self.session.settings.set(name, value)?,
            None => _ = self.session.settings.unset(name),
        }
        Ok(())
    }
}

impl Command {
    /// Such a command changes nothing, so it may run just to be described.
    pub(super) fn gives_rows(&self) -> bool {
        use Statement::{
            Describe, DescribeAll, DescribeConnector, DescribeFunction, Explain, ExplainQuery, Show,
        };
        let Self::Sql(parsed, Destination::Client) = self else {
            return matches!(self, Self::Setup(Setup::Show(_) | Setup::Fetch(..)));
        };
        parsed.is_query()
            || parsed.statement().is_none_or(|it| {
                matches!(it, Show(_) | Describe { .. } | DescribeAll { .. } | DescribeFunction(_))
                    || matches!(it, DescribeConnector(_) | Explain(_) | ExplainQuery(_))
            })
    }
}
