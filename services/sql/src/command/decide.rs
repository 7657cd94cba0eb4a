//! Deciding a statement: all but `CREATE STREAM`, `CREATE TABLE` and `INSERT INTO`.

use super::{Change, Command, Decision, Effect, Request};
use crate::catalog::{
    Catalog, Column, Creation, Explanation, Purpose, Role, Settings, Source, kind_name,
};
use crate::plan::{Plan, Target, comma_separated};
use crate::run::{Environment, Job};
use crate::syntax::{Name, SourceKind, Statement, quoted};
use crate::{Error, Result, Type};

/// Validates one statement against a snapshot of the catalogue, and produces its [`Decision`].
pub(super) struct StatementValidator<'a> {
    pub catalog: &'a Catalog,
    pub text: &'a str,
    pub request: &'a Request<'a>,
}

impl Catalog {
    /// Validates a statement that would change the catalogue, and returns its command and effects
    /// without applying them. This may call the schema registry.
    pub fn decide(
        &self,
        statement: &Statement,
        text: &str,
        request: &Request<'_>,
    ) -> Result<Decision> {
        let decider = StatementValidator {
            catalog: self,
            text,
            request,
        };
        match statement {
            Statement::Create(create) => decider.create(create),
            Statement::InsertInto {
                target,
                properties,
                query,
            } => decider.insert_into(target, properties, query),
            Statement::Drop {
                kind,
                name,
                if_exists,
                ..
            } if *if_exists && self.source(&name.text).is_none() => Ok(Decision::without_change(
                format_command_id(kind_name(*kind), name, "drop"),
                format!("Source `{}` does not exist.", name.text),
            )),
            Statement::Drop {
                kind,
                name,
                delete_topic,
                ..
            } => decider.drop(*kind, name, *delete_topic),
            Statement::Alter { kind, name, added } => decider.alter(*kind, name, added),
            Statement::CreateType {
                name,
                if_not_exists,
                definition,
            } => decider.create_type(name, *if_not_exists, definition),
            Statement::DropType { name, if_exists } => decider.drop_type(name, *if_exists),
            Statement::Terminate(query) => decider.change_query_state(query.as_ref(), None),
            Statement::Pause(query) => decider.change_query_state(query.as_ref(), Some(true)),
            Statement::Resume(query) => decider.change_query_state(query.as_ref(), Some(false)),
            _ => Err(Error::invalid(
                "The statement changes no stream, table, type or query.",
            )),
        }
    }

    /// Returns the statement's source and sink topics, whose metadata `Self::decide` needs to
    /// validate it.
    pub fn topics_of(&self, statement: &Statement, settings: &Settings) -> Vec<String> {
        let sink = match statement {
            Statement::Create(create) => self.topic_of(create, settings).ok(),
            Statement::InsertInto { target, .. } => {
                self.source(&target.text).map(|source| source.topic.clone())
            }
            Statement::Explain(statement) => return self.topics_of(statement, settings),
            _ => return Vec::new(),
        };
        let names = statement
            .relations()
            .into_iter()
            .map(|relation| &relation.name.text);
        let sources =
            names.filter_map(|name| self.source(name).or(self.source(&name.to_uppercase())));
        sources
            .map(|source| source.topic.clone())
            .chain(sink)
            .collect()
    }

    /// Explains a push query, or the query that a statement would start.
    pub fn explain(
        &self,
        statement: &Statement,
        text: &str,
        request: &Request<'_>,
    ) -> Result<Explanation> {
        if let Statement::Query(query) = statement {
            let plan = Plan::new(
                query,
                self.sources_of(query)?,
                &[],
                Target::Client,
                request.settings,
                Some(Creation::of_push_query(request.now_ms)),
            )?;
            return Ok(Explanation::of(
                &plan,
                None,
                &Job::for_push_query(&plan, request.settings, &Environment::default())?,
            ));
        }

        match self.decide(statement, text, request)?.command {
            Some(Command {
                change: Change::Put {
                    query: Some(query), ..
                },
                ..
            }) => query.explain(),
            _ => Err(Error::invalid(
                "The statement starts no query, so there is nothing to explain.",
            )),
        }
    }
}

impl Decision {
    /// Creates the result of a statement that changes nothing. It has a message for the user, but
    /// no command to write.
    pub(super) fn without_change(command_id: String, message: String) -> Self {
        Self {
            command: None,
            effects: Vec::new(),
            message,
            query_id: None,
            command_id,
            warnings: Vec::new(),
            must_be_empty: None,
            registrations: Vec::new(),
        }
    }
}

impl StatementValidator<'_> {
    /// Builds the outcome of a valid statement that changes the catalogue: a record of `change` to
    /// append to the command topic, and a `message` for the user.
    pub(super) fn decision(&self, change: Change, command_id: String, message: String) -> Decision {
        let command = Command::new(self.text.to_owned(), self.catalog.next_number(), change);
        Decision {
            command: Some(command),
            ..Decision::without_change(command_id, message)
        }
    }

    /// Looks up a stream or table in the SQL catalogue. Fails if it is unknown or not of the given
    /// `kind`.
    fn find(&self, kind: SourceKind, name: &Name) -> Result<&Source> {
        let source = self.catalog.find(name)?;
        let other = || {
            format!(
                "{} is a {}, not a {}.",
                quoted(&name.text),
                kind_name(source.kind),
                kind_name(kind)
            )
        };
        if source.kind == kind {
            Ok(source)
        } else {
            Err(Error::invalid(other()).at(name.span))
        }
    }

    /// Validates `DROP STREAM` or `DROP TABLE`, and returns its command with any topic and subjects
    /// to delete.
    fn drop(&self, kind: SourceKind, name: &Name, deletes_topic: bool) -> Result<Decision> {
        let source = self.find(kind, name)?;
        let shown = quoted(&name.text);
        let inserters = self
            .catalog
            .writers_of(&source.name)
            .filter(|query| query.purpose == Purpose::Insert);
        let users: Vec<_> = self
            .catalog
            .readers_of(&source.name)
            .chain(inserters)
            .map(|query| &query.id)
            .collect();

        let sharer = self
            .catalog
            .sources()
            .find(|other| other.topic == source.topic && other.name != source.name);
        let refusal = match sharer {
            _ if !users.is_empty() => Some(format!(
                "{shown} is used by {}. Terminate these queries first.",
                comma_separated(users)
            )),
            _ if deletes_topic && source.is_read_only => Some(format!(
                "{shown} is read-only, so its topic cannot be deleted."
            )),
            Some(other) if deletes_topic => Some(format!(
                "The topic {} is also that of {}.",
                source.topic,
                quoted(&other.name)
            )),
            _ => None,
        };

        if let Some(message) = refusal {
            return Err(Error::invalid(message).at(name.span));
        }

        let message = format!(
            "Source `{}` (topic: {}) was dropped.",
            source.name, source.topic
        );
        let mut decision = self.decision(
            Change::Drop {
                name: source.name.clone(),
            },
            format_command_id(kind_name(kind), name, "drop"),
            message,
        );

        if deletes_topic {
            let registered = [true, false]
                .into_iter()
                .filter(|is_key| source.part(*is_key).0.format.is_registered());
            decision
                .effects
                .push(Effect::DeleteTopic(source.topic.clone()));
            decision
                .effects
                .extend(registered.map(|is_key| Effect::DeleteSubject(source.subject(is_key))));
        }
        Ok(decision)
    }

    /// Validates an `ALTER` that adds value columns, and returns its command.
    fn alter(&self, kind: SourceKind, name: &Name, added: &[(Name, Type)]) -> Result<Decision> {
        let mut source = self.find(kind, name)?.clone();
        let shown = quoted(&name.text);
        let refusal = match &source {
            Source {
                is_read_only: true, ..
            } => Some(format!("{shown} is read-only, so it cannot be altered.")),
            Source {
                is_derived: true, ..
            } => Some(format!(
                "A query gives {shown} its columns. Use CREATE OR REPLACE."
            )),
            _ => None,
        };
        if let Some(message) = refusal {
            return Err(Error::invalid(message).at(name.span));
        }

        for (name, ty) in added {
            source
                .add_column(Column::new(&name.text, ty.clone(), Role::Value))
                .map_err(|error| error.at(name.span))?;
        }

        source.check()?;
        source
            .value_format
            .written
            .take_if(|_| source.value_format.schema_id.is_none());
        source.statement += &format!("\n{}", self.text);

        let message = format!("{} {} altered.", capitalized_kind(kind), source.name);
        Ok(self.decision(
            Change::Put {
                source: Some(source),
                query: None,
            },
            format_command_id(kind_name(kind), name, "alter"),
            message,
        ))
    }

    /// Validates a `CREATE TYPE` statement, and returns the change that it makes to the catalogue.
    /// An existing type of that name is an error, unless `if_not_exists` is set.
    fn create_type(&self, name: &Name, if_not_exists: bool, definition: &Type) -> Result<Decision> {
        let command_id = format!("type/{}/create", name.text);
        if let Some(known) = self.catalog.types().get(&name.text) {
            let message = format!("{} is already registered with type {known}", name.text);
            return if if_not_exists {
                Ok(Decision::without_change(command_id, message))
            } else {
                Err(Error::invalid(message + ".").at(name.span))
            };
        }

        let message = format!(
            "Registered custom type with name '{}' and SQL type {definition}",
            name.text
        );
        Ok(self.decision(
            Change::PutType {
                name: name.text.clone(),
                definition: definition.clone(),
            },
            command_id,
            message,
        ))
    }

    /// Validates `DROP TYPE`, and returns its change to the catalogue. An unknown type is an error
    /// unless `if_exists` is set.
    fn drop_type(&self, name: &Name, if_exists: bool) -> Result<Decision> {
        let command_id = format!("type/{}/drop", name.text);
        let types = self.catalog.types();
        match types.contains_key(&name.text) {
            true => Ok(self.decision(
                Change::DropType {
                    name: name.text.clone(),
                },
                command_id,
                format!("Dropped type '{}'", name.text),
            )),
            false if if_exists => Ok(Decision::without_change(
                command_id,
                format!("Type '{}' does not exist", name.text),
            )),
            false => Err(
                Error::unknown("type", &name.text, types.keys().map(String::as_str)).at(name.span),
            ),
        }
    }

    /// Validates a statement that changes the state of the persistent query `name`, or of all
    /// queries if that is `None`, and returns its command. `is_paused` is `Some(true)` for `PAUSE`,
    /// `Some(false)` for `RESUME` and `None` for `TERMINATE`.
    fn change_query_state(&self, name: Option<&Name>, is_paused: Option<bool>) -> Result<Decision> {
        let is_chosen = |id: &str| name.is_none_or(|name| name.text == id);
        // The query of a source table ends with its table.
        let (kept, chosen): (Vec<_>, Vec<_>) = self
            .catalog
            .queries()
            .filter(|query| is_chosen(&query.id))
            .partition(|query| query.purpose == Purpose::Keep && is_paused.is_none());

        if chosen.is_empty()
            && let Some(name) = name
        {
            return Err(match kept.first() {
                Some(query) => Error::invalid(format!(
                    "{} keeps a source table. Drop {} to end it.",
                    query.id,
                    quoted(&query.sink.name)
                )),
                None => Error::unknown(
                    "query",
                    &name.text,
                    self.catalog.queries().map(|query| query.id.as_str()),
                ),
            }
            .at(name.span));
        }

        let ids = chosen.iter().map(|query| query.id.clone()).collect();
        let (change, verb, done) = match is_paused {
            None => (Change::Terminate { ids }, "terminate", "terminated"),
            Some(true) => (
                Change::SetPaused {
                    ids,
                    is_paused: true,
                },
                "pause",
                "paused",
            ),
            Some(false) => (
                Change::SetPaused {
                    ids,
                    is_paused: false,
                },
                "resume",
                "resumed",
            ),
        };
        let command_id = format!("{verb}/{}/execute", name.map_or("ALL", |name| &name.text));
        Ok(self.decision(change, command_id, format!("Query {done}.")))
    }
}

/// Builds the id of a statement in the command topic, in ksqlDB's form `entity/name/action`. The
/// name is put in backquotes.
pub(super) fn format_command_id(entity: &str, name: &Name, action: &str) -> String {
    format!("{entity}/`{}`/{action}", name.text)
}

/// Returns `"Stream"` or `"Table"`.
pub(super) fn capitalized_kind(kind: SourceKind) -> &'static str {
    match kind {
        SourceKind::Stream => "Stream",
        SourceKind::Table => "Table",
    }
}
