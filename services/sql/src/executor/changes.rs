//! The statements that change the catalogue.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::{Executor, Found, Host, NEEDS_SERVER, Parsed};
use crate::catalog::{Catalog, OFFSET_RESET, PersistentQuery, Source};
use crate::command::{Decision, Effect, Request};
use crate::format::Survey;
use crate::run::Environment;
use crate::syntax::{ExprKind, Name, Query, Select, SelectItem, SourceKind, Statement};
use crate::topics::{self, check_writable};
use crate::{Error, Result, entity};

/// A validated change of the SQL catalogue that is yet to be applied. To apply it, the server
/// creates any new topics, commits a new query's start offsets (see [`Self::pinned`]) and writes to
/// the command topic. It deletes dropped topics and subjects last, once the affected queries have
/// started or stopped.
#[derive(Clone, Debug)]
pub struct Change {
    pub decision: Decision,
    /// The catalogue with the command.
    pub after: Catalog,
    pub started: Option<PersistentQuery>,
    is_creation: bool,
}

impl<H: Host> Executor<'_, H> {
    /// Infers the columns of each topic that the statement's query reads directly, without a
    /// declared stream or table.
    pub async fn undeclared(&self, statement: Option<&Statement>) -> Result<Vec<Found>, H::Error> {
        let Some(statement) = statement else {
            return Ok(Vec::new());
        };
        let select = match statement {
            Statement::Create(create) if let (None, Some(view)) = (&create.query, &create.view) => {
                view.select.clone()
            }
            _ if let Some(query) = query_of(statement) => query.into(),
            _ => return Ok(Vec::new()),
        };

        let mut all = Vec::<Found>::new();
        for name in select.relations().iter().map(|relation| &relation.name) {
            let is_known = self
                .find_declared(self.host.catalog(), &name.text)
                .is_some();
            if is_known || all.iter().any(|found| found.source.name == name.text) {
                continue;
            }

            if let Some(source) = self.stored_source(statement, name) {
                all.push(Found {
                    source,
                    sampled: None,
                    notice: None,
                    keeper: None,
                });
                continue;
            }
            if let Some(table) = self.find_changes(name).await? {
                all.push(table);
                continue;
            }
            let topics = self.host.topics().await?;
            let Some(topic) = topics::named(name, topics.keys().map(String::as_str))? else {
                continue;
            };
            let mut found = self.infer(topic).await?;
            let is_taken = matches!(statement, Statement::Create(create) if create.name == *name);
            let refusal = match found.notice.take() {
                _ if is_taken => Some(format!(
                    "The query reads the topic {topic}, so its result needs another name."
                )),
                _ if found.sampled == Some(0) => Some(format!(
                    "The topic {topic} has no records to take columns from. Declare them by CREATE STREAM."
                )),
                notice => notice,
            };

            refusal.map_or(Ok(()), |sentence| {
                Err(Error::invalid(sentence).at(name.span))
            })?;
            if self.settings.get(OFFSET_RESET) != Some("latest") {
                found.source = self.survey(found.source, &select).await?;
            }
            if let Some(query) = select.queries().last() {
                found.source = found.source.for_block(query, |name| select.names(name));
            }
            found.source = found.source.into_stored(&name.text);
            if let Statement::Create(create) = statement
                && create.or_replace
                && let Some(running) = self.host.catalog().filler_of(&create.name.text)
                && running.view.is_none()
            {
                found.source.continue_from(running)?;
            }
            all.push(found);
        }
        Ok(all)
    }

    /// Returns the columns that a running view has for the topic `name`, if the statement goes on
    /// from its state. The topic may have lost the records that they were inferred from.
    fn stored_source(&self, statement: &Statement, name: &Name) -> Option<Source> {
        let Statement::Create(create) = statement else {
            return None;
        };
        let running = self.host.catalog().filler_of(&create.name.text)?;
        let is_repeated = create.or_replace && create.view.as_ref()?.text == running.select;
        let mut sources = running.sources.iter();
        sources
            .find(|source| source.guess.is_some() && source.name == name.text)
            .filter(|_| running.view.is_some() && (create.keeps_state || is_repeated))
            .cloned()
    }

    /// Extends the columns that were inferred from a sample to the whole backlog of `select`. Once
    /// it runs, its keys and its earlier rows cannot change.
    async fn survey(&self, source: Source, select: &Select) -> Result<Source, H::Error> {
        // One word among numbers must not take the operators of numbers from the query.
        let is_copied = |item: &SelectItem| match item {
            SelectItem::Single { expr, .. } => {
                matches!(expr.kind, ExprKind::Column { .. } | ExprKind::Field { .. })
            }
            _ => true,
        };
        let may_mix = select.as_query().is_some_and(|query| {
            query.filter.is_none() && query.joins.is_empty() && query.select.iter().all(is_copied)
        });

        let topic = source.topic.clone();
        let mut survey = Survey::new(source, self.host.environment().registry, may_mix)?;
        self.host
            .scan(&topic, |records| survey.add(records))
            .await?;
        Ok(survey.source)
    }

    /// Validates a statement that changes the catalogue (see [`Parsed::is_change`]), and returns
    /// the change without applying it. `undeclared` holds the topics that it reads without a
    /// declared stream or table, as found by [`Self::undeclared`].
    pub async fn decide(&self, parsed: &Parsed, undeclared: &[Found]) -> Result<Change, H::Error> {
        let before = self.host.catalog();
        let statement = parsed.statement().expect("a bounded query is no change");
        let mut decision = self
            .with_planning_context(before, statement, undeclared, |catalog, request| {
                catalog.decide(statement, &parsed.text, request)
            })
            .await?;
        let mut after = Catalog::clone(before);
        decision
            .command
            .iter()
            .try_for_each(|command| after.replay(command))?;

        let started = after
            .queries()
            .find(|query| before.query(&query.id).is_none())
            .cloned();
        started
            .iter()
            .try_for_each(|query| check_writable(&query.sink.topic))?;
        for effect in &decision.effects {
            if let Effect::CreateTopic { name, .. }
            | Effect::ConfigureTopic { name, .. }
            | Effect::DeleteTopic(name) = effect
            {
                check_writable(name)?;
            }
        }

        // A stream cannot take rows back, so reading its sources again would give each row twice.
        let is_creation = matches!(statement, Statement::Create(_));
        if let Some(query) = &started
            && is_creation
            && self.settings.get(OFFSET_RESET).is_none()
            && before.has_former_rows_of(query)
        {
            let topic = &query.sink.topic;
            decision.must_be_empty = Some((topic.clone(), repeats_rows(topic)));
        }

        Ok(Change {
            decision,
            after,
            started,
            is_creation,
        })
    }

    /// Validates the declaration of a stream, table or type when SQL runs without a server, and
    /// returns the catalogue change. The declaration lasts until the process exits.
    pub async fn declare(&self, parsed: &Parsed) -> Result<Change, H::Error> {
        match parsed.statement() {
            Some(Statement::CreateType { .. }) => {}
            Some(Statement::Create(create)) if !create.has_query() => {}
            _ => return Err(Error::invalid(NEEDS_SERVER).into()),
        }

        let mut change = self.decide(parsed, &[]).await?;
        let Decision {
            effects,
            command,
            message,
            ..
        } = &mut change.decision;

        if let Some(Effect::CreateTopic { name, .. }) = effects.first() {
            return Err(Error::invalid(format!(
                "There is no topic {name}, and ottla sql creates none: a server does, by ksql."
            ))
            .into());
        } else if command.is_some() {
            *message = format!("{}, for this session only", message.trim_end_matches('.'));
        }
        Ok(change)
    }

    /// Calls `plan` with the catalogue and the fresh topic metadata needed to validate `statement`.
    /// The catalogue is `known` plus `undeclared`, the topics that the statement reads without
    /// their having been declared as streams or tables.
    pub(super) async fn with_planning_context<T>(
        &self,
        known: &Catalog,
        statement: &Statement,
        undeclared: &[Found],
        plan: impl FnOnce(&Catalog, &Request<'_>) -> Result<T>,
    ) -> Result<T, H::Error> {
        let mut catalog = known.clone();
        let mut settings = self.settings.clone();
        let mut topics = BTreeMap::new();
        undeclared
            .iter()
            .filter(|found| known.source(&found.source.name).is_none())
            .for_each(|found| catalog.declare(found.source.clone()));

        // `INSERT INTO` then adds the rows that the same SELECT has given. Over a declared stream
        // it begins at the end.
        let declared = || {
            let relations = statement.relations().into_iter();
            relations.filter_map(|relation| self.find_declared(known, &relation.name.text))
        };
        let has_stream = declared().any(|source| source.kind == SourceKind::Stream);
        if !undeclared.is_empty() && !has_stream && settings.get(OFFSET_RESET).is_none() {
            settings.set(OFFSET_RESET, "earliest")?;
        }
        let reads_table = matches!(statement, Statement::Create(create) if create.is_source)
            || declared().any(|source| source.kind == SourceKind::Table);
        for name in catalog.topics_of(statement, &settings) {
            if let Some(mut facts) = self.host.facts(&name).await? {
                if reads_table {
                    facts.contents = self.host.contents(&name).await;
                }
                if matches!(statement, Statement::Create(create) if create.kind == SourceKind::Table && create.has_query())
                {
                    self.host.history(&name, &mut facts).await?;
                }
                topics.insert(name, facts);
            }
        }

        let Environment {
            registry, now_ms, ..
        } = self.host.environment();
        let owner = self.session.user.as_deref();
        let request = Request {
            settings: &settings,
            owner,
            cluster: &topics,
            registry: registry.as_deref(),
            now_ms: now_ms(),
        };
        Ok(self.host.compute(|| plan(&catalog, &request))?)
    }
}

impl Change {
    /// Returns the persistent query that this change starts, with the stream topics whose start
    /// offsets must be fixed now. This applies only if the query reads from `latest`. The caller
    /// must commit those topics' current end offsets for the query's group, or it could miss
    /// records that arrive before its first commit.
    pub fn pinned(&self) -> Option<(&PersistentQuery, Vec<String>)> {
        let query = self
            .started
            .as_ref()
            .filter(|query| query.settings.get(OFFSET_RESET) != Some("earliest"))?;
        let topics: Vec<_> = query
            .sources
            .iter()
            .filter(|source| source.kind == SourceKind::Stream)
            .map(|source| source.topic.clone())
            .collect();
        (!topics.is_empty()).then_some((query, topics))
    }

    /// Builds the JSON response to a statement that changes the catalogue: the command's status and
    /// any warnings. A `CREATE` that changed nothing gets only a warning.
    pub fn entity(&self, sequence_number: i64) -> Json {
        if self.is_creation && self.decision.command.is_none() {
            return entity::warning(&self.decision.message);
        }
        let mut entity = entity::status(&self.decision, sequence_number);
        entity["warnings"] = self
            .decision
            .warnings
            .iter()
            .map(|message| json!({"message": message}))
            .collect();
        entity
    }
}

/// Returns the refusal of a query whose `topic` has the rows of an earlier one.
fn repeats_rows(topic: &str) -> Error {
    Error::invalid(format!(
        "The topic {topic} has the rows of an earlier query, which this one would write again. \
         To compute them anew, delete that topic or name another KAFKA_TOPIC. To keep them and add \
         only new rows, SET 'auto.offset.reset'='latest' first."
    ))
}

/// Returns the query in a `SELECT`, `CREATE … AS` or `INSERT INTO … SELECT` statement, or `None`
/// for any other.
fn query_of(statement: &Statement) -> Option<&Query> {
    match statement {
        Statement::Create(create) => create.query.as_ref(),
        Statement::InsertInto { query, .. } | Statement::Query(query) => Some(query),
        _ => None,
    }
}
