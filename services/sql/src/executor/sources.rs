//! The meaning of a name: a stream or table, else a topic whose columns are inferred.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_client::ConsumerRecord;
use ottla_formats::topic::schema_id;

use super::{Executor, Host, Permission, Topics, system};
use crate::bounded::{self, Input, Options, Plan};
use crate::catalog::{Catalog, PersistentQuery, Source};
use crate::command::TopicFacts;
use crate::error::state;
use crate::format::{Registry, TopicInference, begins_with_copy, table_of_changes};
use crate::functions::SessionFacts;
use crate::syntax::{self, Dialect, Expr, ExprKind, Name, Query, Select, SourceKind};
use crate::topics::{self, is_internal};
use crate::values::SessionZone;
use crate::{Error, Result, Type, Value};

/// The data source that a name in a query refers to: a stream, a table, or a plain topic whose
/// columns are inferred.
#[derive(Clone, Debug)]
pub struct Found {
    pub source: Source,
    /// The number of records that the columns of an undeclared topic were guessed from.
    pub sampled: Option<u64>,
    pub notice: Option<String>,
    /// The query whose stores can be read in place of a table's topic.
    pub keeper: Option<Box<PersistentQuery>>,
}

/// A `SELECT` that runs to completion rather than streaming, with the streams, tables and other
/// relations that it reads already looked up.
#[derive(Clone, Debug)]
pub struct Bounded {
    pub select: Select,
    /// One for each of [`Select::relations`].
    pub relations: Vec<Relation>,
    pub notices: BTreeSet<String>,
    pub(super) facts: Arc<SessionFacts>,
    /// The value of `ksql.fail.on.deserialization.error`, if it is set.
    fails_on_error: Option<bool>,
}

/// A resolved relation of a bounded query: a source's records, or the columns and rows of a system
/// view.
#[derive(Clone, Debug)]
pub enum Relation {
    Records(Box<Found>),
    Rows(Vec<(String, Type)>, Vec<Vec<Value>>),
}

impl<H: Host> Executor<'_, H> {
    /// Prepares a bounded `SELECT`, which reads existing data and then finishes, unlike a push
    /// query. Resolves the relations that it names, and checks that the caller may read their
    /// topics.
    pub async fn bounded(&self, select: &Select) -> Result<Bounded, H::Error> {
        let mut facts = self.session.facts.clone();
        facts.user = self.host.user().unwrap_or(facts.user);
        let tables = if system::needs_table_list(select) {
            self.tables().await?
        } else {
            Vec::new()
        };
        facts.tables = tables
            .iter()
            .map(|table| table.name.clone())
            .chain(system::names().map(String::from))
            .collect();

        let fails_on_error = self.settings.flag("ksql.fail.on.deserialization.error");
        let zone = facts
            .variables
            .get("timezone")
            .and_then(|name| SessionZone::named(name));
        let mut query = Bounded {
            select: Select {
                zone: zone.unwrap_or_default(),
                ..select.clone()
            },
            relations: Vec::new(),
            notices: BTreeSet::new(),
            facts: facts.into(),
            fails_on_error,
        };

        for (position, named) in select.relations().iter().enumerate() {
            let twin = select.relations()[..position].iter().position(|earlier| {
                (&earlier.schema, &earlier.name) == (&named.schema, &named.name)
            });
            let relation = match (system::find(named, select.dialect())?, twin) {
                (Some(view), _) => self.system_table(view, &tables, &mut query).await?,
                (None, Some(twin)) => query.relations[twin].clone(),
                (None, None) => {
                    let mut found = self.find(&named.name).await?;
                    self.host
                        .need(Permission::Read(&found.source.topic))
                        .await?;
                    found.keeper.take_if(|_| select.needs_records());
                    query.notices.extend(found.notice.take());
                    query.notices.extend(self.check_freshness(&found.source)?);
                    Relation::Records(found.into())
                }
            };
            query.relations.push(relation);
        }
        Ok(query)
    }

    /// Fails if a query that feeds the table `source` has failed, since its rows may be wrong by
    /// now and drivers hide notices. Returns a notice for a stream, whose rows stay true, and for
    /// a query that the user has paused.
    fn check_freshness(&self, source: &Source) -> Result<Option<String>> {
        let has_failed = |query| self.host.status(query).is_some_and(|it| it.has_failed);
        let writers = self.host.catalog().queries_before(&source.topic);
        let failed = writers.filter(|query| has_failed(query));
        let Some(query) = failed.min_by_key(|query| query.is_paused) else {
            return Ok(None);
        };

        let id = &query.id;
        let message = format!(
            "{} is out of date, since the query {id} has failed. EXPLAIN {id}; shows why.",
            source.name
        );
        if source.kind == SourceKind::Table && !query.is_paused {
            return Err(Error::invalid(format!(
                "{message} After PAUSE {id}; its last rows can be read."
            )));
        }
        Ok(Some(message))
    }

    /// Builds a temporary catalogue of the streams, tables and topics that a push query reads,
    /// checking Read permission on each. Also returns any notices about them for the user.
    pub async fn catalog_of(&self, query: &Query) -> Result<(Catalog, Vec<String>), H::Error> {
        let mut catalog = Catalog::default();
        let mut notices = Vec::new();
        for relation in Vec::from_iter(query.relations()) {
            let mut found = self.find(&relation.name).await?;
            self.host
                .need(Permission::Read(&found.source.topic))
                .await?;
            notices.extend(found.notice);
            found.source.name.clone_from(&relation.name.text);
            // A table may be declared over a topic that a query has written under another name.
            found.source.is_derived |= found.source.kind == SourceKind::Table
                && self.host.catalog().has_query_output(&found.source.topic);
            if found.source.kind == SourceKind::Table {
                let contents = self.host.contents(&found.source.topic).await;
                found.source.is_captured = found.source.may_be_captured(contents);
            }
            catalog.declare(found.source.for_query(query));
        }
        Ok((catalog, notices))
    }

    /// Resolves a name to a declared stream or table, or else to a topic with inferred columns.
    pub async fn find(&self, name: &Name) -> Result<Found, H::Error> {
        let mut catalog = Arc::clone(self.host.catalog());
        if self.find_declared(&catalog, &name.text).is_none() {
            catalog = self.host.latest_catalog().await;
        }
        if let Some(source) = self.find_declared(&catalog, &name.text) {
            // Any user may have declared the name before a topic got it.
            let topics = if self.host.has_logins() {
                self.host.topics().await?
            } else {
                Topics::new()
            };
            let shadowed = topics
                .keys()
                .find(|topic| topic.eq_ignore_ascii_case(&source.name) && **topic != source.topic);

            if shadowed.is_none() || topics.contains_key(&source.topic) {
                let notice = shadowed.map(|other_topic| {
                    format!(
                        "{} is declared over the topic {}, not {other_topic}.",
                        source.name, source.topic
                    )
                });
                let keeper = catalog
                    .filler_of(&source.name)
                    .filter(|writer| writer.is_materialized() && writer.sink == *source);
                return Ok(Found {
                    source: source.clone(),
                    sampled: None,
                    notice,
                    keeper: keeper.cloned().map(Box::new),
                });
            }
        }
        if let Some(table) = self.find_changes(name).await? {
            return Ok(table);
        }
        self.infer(&self.topic(name, "stream, table or topic").await?)
            .await
    }

    /// Resolves a name such as `shop.orders` to the current rows of a topic of change events,
    /// unless a topic has that very name.
    pub(super) async fn find_changes(&self, name: &Name) -> Result<Option<Found>, H::Error> {
        if !name.text.contains('.') {
            return Ok(None);
        }
        let all = self.host.topics().await?;
        let names = || all.keys().map(String::as_str);
        if topics::named(name, names())?.is_some() {
            return Ok(None);
        }
        let Some(topic) = topics::of_changes(name, names())? else {
            return Ok(None);
        };

        self.host.need(Permission::Read(topic)).await?;
        let samples = self.host.sample(topic).await?;
        let registry = self.host.environment().registry;
        let table = || table_of_changes(&name.text, topic, &samples, registry.as_ref());
        let source = self.host.compute(table)?;

        let mut facts = TopicFacts::default();
        self.host.history(topic, &mut facts).await?;
        let notice = (facts.lacks_history && !begins_with_copy(topic, &samples)).then(|| {
            format!(
                "The topic {topic} has lost its oldest events, so rows of {} may be missing.",
                name.text
            )
        });
        Ok(Some(Found {
            source,
            sampled: None,
            notice,
            keeper: None,
        }))
    }

    /// Finds a declared stream or table by name. In the PostgreSQL dialect, a lower-case name is
    /// also tried in upper case. PostgreSQL folds unquoted names to lower case, while ksqlDB stores
    /// them in upper case.
    pub(super) fn find_declared<'c>(&self, catalog: &'c Catalog, name: &str) -> Option<&'c Source> {
        let is_folded =
            self.session.dialect == Dialect::Postgres && !name.contains(char::is_uppercase);
        match catalog.source(name) {
            None if is_folded => catalog.source(&name.to_uppercase()),
            exact => exact,
        }
    }

    /// Resolves a name to the topic with exactly that name, or else to the only one that matches
    /// ignoring case. `noun` names the kind of object in the error if there is none.
    pub async fn topic(&self, name: &Name, noun: &str) -> Result<String, H::Error> {
        let topics = self.host.topics().await?;
        if let Some(topic) = topics::named(name, topics.keys().map(String::as_str))? {
            return Ok(topic.to_owned());
        }

        // A topic that the caller may not describe is not listed.
        self.host.need(Permission::Describe(&name.text)).await?;
        let catalog = self.host.visible_catalog().await?;
        let known = catalog
            .sources()
            .map(|source| &source.name)
            .chain(topics.keys().filter(|topic| !is_internal(topic)));
        Err(Error::unknown(noun, &name.text, known.map(String::as_str))
            .with_state(state::UNDEFINED_TABLE)
            .at(name.span)
            .into())
    }

    /// Checks the read permission, and infers a topic's columns from a sample of its records.
    pub(super) async fn infer(&self, topic: &str) -> Result<Found, H::Error> {
        self.host.need(Permission::Read(topic)).await?;
        let samples = self.host.sample(topic).await?;
        let (source, notice) = self.host.compute(|| self.infer_from(topic, &samples))?;
        Ok(Found {
            source,
            sampled: Some(samples.len() as u64),
            notice,
            keeper: None,
        })
    }

    /// Infers a topic's columns from sample records, and returns them with any notice for the user.
    /// If the schema registry fails, it retries without it, since bytes can look like a schema id
    /// by chance.
    fn infer_from(
        &self,
        topic: &str,
        samples: &[ConsumerRecord],
    ) -> Result<(Source, Option<String>)> {
        let has_logical_types = self.settings.flag("ottla.sql.logical.types") != Some(false);
        let types_times = self.settings.flag("ottla.sql.infer.times") == Some(true);
        let registry = self.host.environment().registry;
        let infer = |registry| {
            let observed = TopicInference::new(topic, registry, has_logical_types)
                .with_time_inference(types_times);
            bounded::observe(observed, samples.iter().map(Into::into))
        };
        let needs_registry = samples.iter().any(|sample| {
            [(&sample.key, true), (&sample.value, false)]
                .into_iter()
                .any(|(part, is_key)| {
                    part.as_ref()
                        .is_some_and(|bytes| schema_id(bytes, &sample.headers, is_key).is_some())
                })
        });

        let cause = match registry.as_ref().map(|registry| infer(Some(registry))) {
            None => needs_registry
                .then(|| "None is set (--schema-registry, ksql.schema.registry.url).".to_owned()),
            Some(Ok(source)) => return Ok((source, None)),
            Some(Err(error)) => Some(error.to_string()),
        };
        let notice = |cause| {
            format!("{topic} seems to have a schema, but is read without a registry. {cause}")
        };
        Ok((infer(None)?, cause.map(notice)))
    }
}

impl Bounded {
    /// Builds the execution plan of this bounded query over `inputs`.
    pub fn plan(&self, inputs: Vec<Input>, options: Options) -> Result<Plan> {
        let mut plan = Plan::of(&self.select, inputs, options)?;
        plan.set_session(Arc::clone(&self.facts));
        Ok(plan)
    }

    /// Returns the names and types of the query's result columns. For a system view the names are
    /// lower-cased even in ksqlDB's upper-case dialect, because PostgreSQL clients look them up in
    /// lower case.
    pub fn columns(&self, plan: &Plan) -> Vec<(String, Type)> {
        // Clients of PostgreSQL look for the columns of its views in lower case.
        let is_view = self.select.dialect() == Dialect::Ksql
            && matches!(self.relations.first(), Some(Relation::Rows(..)));
        plan.columns()
            .iter()
            .map(|(name, ty)| {
                (
                    if is_view {
                        name.to_lowercase()
                    } else {
                        name.clone()
                    },
                    ty.clone(),
                )
            })
            .collect()
    }

    /// Builds the pull query that fetches this query's input rows from the state stores of `table`.
    /// `WHERE` conditions are pushed down into it if they mean the same in ksqlDB's dialect.
    pub fn lookup(&self, table: &Source) -> Query {
        use ExprKind::{Between, Cast, Column, Compare, In, Literal, Or};
        let only = self
            .select
            .as_query()
            .filter(|query| query.joins.is_empty());
        if let (Some(query), Dialect::Ksql) = (only, self.select.dialect()) {
            return query.clone();
        }

        let means_the_same = |node: &Expr| match &node.kind {
            // The value of a parameter has this form.
            Cast {
                value,
                to: Type::BigInt,
            } => matches!(value.kind, Literal(syntax::Literal::Integer(_))),
            kind => matches!(
                kind,
                Literal(_) | Column { .. } | Compare { .. } | In { .. } | Between { .. } | Or(_)
            ),
        };
        let conditions = only
            .iter()
            .flat_map(|query| &query.filter)
            .flat_map(Expr::conjuncts)
            .filter(|conjunct| conjunct.walk().all(means_the_same));

        let mut filter = Expr::new(ExprKind::And(
            conditions.cloned().chain([Expr::boolean(true)]).collect(),
        ));
        let mut pending = vec![&mut filter];
        while let Some(expr) = pending.pop() {
            if let Column { name, .. } = &mut expr.kind
                && table.position(&name.text).is_err()
            {
                name.text = name.text.to_uppercase();
            }
            pending.extend(expr.operands_mut());
        }

        let from = syntax::Relation {
            schema: None,
            name: Name::new(&table.name),
            alias: None,
        };
        Query {
            from: Some(from),
            filter: Some(filter),
            ..Query::star(Default::default())
        }
    }

    /// Returns the warnings to show with the query's result, once `plan` has been executed.
    pub fn warnings(&self, plan: &Plan) -> Vec<String> {
        self.notices
            .iter()
            .cloned()
            .chain(plan.mixed_fields(&self.select))
            .chain(plan.report().warnings())
            .collect()
    }

    /// Fails a query in PostgreSQL's dialect if it lost data while decoding, since PostgreSQL
    /// drivers would not show a warning. By default, only values that became NULL for not fitting
    /// their columns count. `ksql.fail.on.deserialization.error=true` adds unreadable records, and
    /// `false` turns the check off.
    pub fn check(&self, plan: &Plan) -> Result<()> {
        let report = plan.report();
        let has_lost = self.fails_on_error.map_or(report.unfit > 0, |fails| {
            fails && report.unfit + report.unreadable > 0
        });
        if !has_lost || self.select.dialect() == Dialect::Ksql {
            return Ok(());
        }

        let advice = "To accept that: SET 'ksql.fail.on.deserialization.error'='false';";
        Err(
            Error::invalid(format!("{} {advice}", report.warnings().join(" ")))
                .with_state(state::DATA),
        )
    }
}

impl Relation {
    /// Describes this topic, stream, table or list of rows as an input for the query planner.
    pub fn input(&self, registry: Option<Arc<dyn Registry>>) -> Input {
        match self {
            Self::Records(found) if found.sampled.is_some() => {
                Input::topic(found.source.clone(), registry)
            }
            Self::Records(found) => Input::source(found.source.clone(), registry),
            Self::Rows(columns, rows) => {
                Input::rows(columns.clone()).with_records(rows.len() as u64)
            }
        }
    }

    /// Returns the stream, table or topic that this SQL relation reads from Kafka, or `None` if its
    /// rows are already in memory.
    pub fn found(&self) -> Option<&Found> {
        if let Self::Records(found) = self {
            Some(found)
        } else {
            None
        }
    }
}
