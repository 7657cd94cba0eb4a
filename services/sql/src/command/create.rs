//! Deciding `CREATE STREAM`, `CREATE TABLE` and `INSERT INTO`.

use super::decide::{StatementValidator, capitalized_kind, format_command_id};
use super::properties::{COMMON, Properties, WITHOUT_QUERY, prefixed};
use super::{Change, Contents, Decision, Effect, RETENTION_FROM_WRITE, TopicFacts};
use crate::catalog::{
    Catalog, Column, Creation, OFFSET_RESET, PLANNER_VERSION, PersistentQuery, Purpose,
    RETENTION_MS_DEFAULT, Role, Settings, Source, kind_name,
};
use crate::format::registered::{self, Registration};
use crate::format::{Encoding, Format, RowTime};
use crate::plan::{Plan, Target, check_matches_sink, comma_separated};
use crate::run::{Environment, local_task};
use crate::syntax::{
    ColumnDefinition, Constraint, Create, Name, Property, Query, SourceKind, quoted,
};
use crate::{Error, Result, Type};

const TOPIC_CHARS_MAX: usize = 249;
const RESERVED_QUERY_IDS: [&str; 4] = ["CSAS_", "CTAS_", "CST_", "INSERTQUERY_"];

/// A new stream or table, with all that it needs.
pub(super) struct Planned {
    pub source: Source,
    pub query: Option<PersistentQuery>,
    /// The creation of its topic, unless that exists.
    pub topic: Option<Effect>,
    registrations: Vec<Registration>,
}

impl StatementValidator<'_> {
    /// Validates `CREATE STREAM` or `CREATE TABLE`, and returns its command with the topic and
    /// schemas to create.
    pub(super) fn create(&self, create: &Create) -> Result<Decision> {
        let name = &create.name;
        let with = Properties(&create.properties);
        let command_id = format_command_id(kind_name(create.kind), name, "create");
        let old = self.catalog.source(&name.text);
        if !create.or_replace
            && let Some(old) = old
        {
            let message = format!(
                "Cannot add {} `{}`: A {} with the same name already exists.",
                kind_name(create.kind),
                name.text,
                kind_name(old.kind)
            );
            return if create.if_not_exists {
                Ok(Decision::without_change(command_id, message))
            } else {
                Err(Error::invalid(message).at(name.span))
            };
        }

        if create.or_replace && (create.is_source || old.is_some_and(|old| old.is_read_only)) {
            return Err(Error::invalid(format!(
                "A source {} cannot be replaced.",
                kind_name(create.kind)
            ))
            .at(name.span));
        }

        with.check(
            &[
                COMMON,
                if create.has_query() {
                    &[]
                } else {
                    WITHOUT_QUERY
                },
            ]
            .concat(),
        )?;

        if create.keeps_state && old.is_none() {
            self.catalog.find(name)?;
        }

        let Some(view) = create.view.as_ref().filter(|_| self.may_be_view(create)) else {
            return self.put(create, self.planned_by_ksql(create)?);
        };
        // `CREATE TABLE` keeps ksqlDB's plan where there is one, with its keys and its times.
        let of_ksql = create.query.is_some() && !self.prefers_view(create);
        if of_ksql && let Ok(planned) = self.planned_by_ksql(create) {
            return self.put(create, planned);
        }
        self.put(create, self.planned_view(create, view)?)
    }

    /// Plans a declaration, or a query by ksqlDB's rules.
    fn planned_by_ksql(&self, create: &Create) -> Result<Planned> {
        let plan = create.query.as_ref();
        let plan = plan
            .map(|query| self.plan(query, Target::New))
            .transpose()?;
        let mut source = match &plan {
            Some(plan) => self.derived_sink(create, plan)?,
            None => self.declared_source(create)?,
        };
        self.keep_stored_types(&mut source);

        let inputs = plan.iter().flat_map(|plan| &plan.inputs);
        let inputs = Vec::from_iter(inputs.map(|input| input.source.clone()));
        self.planned(create, source, &inputs, |source, retention_ms| {
            self.query_of(create, source, retention_ms)
        })
    }

    /// Completes a new stream or table whose query reads `inputs`, if it has one. `query` makes
    /// that query from the result and its retention.
    pub(super) fn planned(
        &self,
        create: &Create,
        mut source: Source,
        inputs: &[Source],
        query: impl FnOnce(&Source, Option<i64>) -> Result<Option<PersistentQuery>>,
    ) -> Result<Planned> {
        let with = Properties(&create.properties);
        source.timestamp = with.timestamp()?;
        RowTime::new(&source).map_err(|error| with.locate("TIMESTAMP", error))?;
        source.check()?;

        let topic = self.create_topic_effect(create, &source, inputs)?;
        let registrations = self.registrations(&mut source, create.has_query())?;
        let retention_ms = match self.request.cluster.topic(&source.topic) {
            Some(facts) => named_retention_ms(create)?.or(facts.retention_ms),
            None => self.retention_ms(create, inputs)?,
        };
        let mut query = query(&source, retention_ms)?;
        let partitions = match topic {
            Some(Effect::CreateTopic { partitions, .. }) => partitions,
            _ => self.topic_metadata(&source)?.partitions,
        };
        query
            .iter_mut()
            .try_for_each(|query| query.choose_sink_order(partitions))?;
        Ok(Planned {
            source,
            query,
            topic,
            registrations,
        })
    }

    /// Returns the topic whose new settings could remove records that no query of its stream or
    /// table has written, with the refusal for the case that it has any.
    fn risk_of_loss(&self, planned: &Planned) -> Option<(String, Error)> {
        let Some(Effect::ConfigureTopic { name, configs }) = &planned.topic else {
            return None;
        };
        let (key, value) = configs.first()?;
        let kept_ms = |ms: i64| if ms < 0 { i64::MAX } else { ms };
        let present_ms = self.request.cluster.topic(name)?.retention_ms.map(kept_ms);
        let is_longer = value.parse().is_ok_and(|ms| Some(kept_ms(ms)) > present_ms);
        let old = self.catalog.source(&planned.source.name);
        if is_longer || old.is_some_and(|old| old.is_derived && old.topic == *name) {
            return None;
        }

        let refusal = Error::invalid(format!(
            "{} needs {key}={value}, which could remove records that the topic {name} has already. \
             Set that first, by `ottla topic set {name} {key}={value}`, or name another KAFKA_TOPIC.",
            quoted(&planned.source.name)
        ));
        Some((name.clone(), refusal))
    }

    /// Returns the decision that adds a stream or table, or replaces the one of its name.
    fn put(&self, create: &Create, mut planned: Planned) -> Result<Decision> {
        let succession = self
            .succeed(create, &mut planned)
            .map_err(|error| error.at(create.name.span))?;
        let must_be_empty = succession
            .must_be_empty
            .or_else(|| self.risk_of_loss(&planned));
        let Planned {
            source,
            query,
            topic,
            registrations,
        } = planned;

        let message = match &query {
            Some(query) if succession.is_beside_old => format!(
                "Created query with ID {}. It replaces the present one once it has caught up.",
                query.id
            ),
            Some(query) if create.has_query() => format!("Created query with ID {}", query.id),
            _ => format!("{} created", capitalized_kind(create.kind)),
        };
        let query_id = query.as_ref().map(|query| query.id.clone());
        let change = Change::Put {
            source: (!succession.is_beside_old).then_some(source),
            query,
        };
        let command_id = format_command_id(kind_name(create.kind), &create.name, "create");
        Ok(Decision {
            effects: topic.into_iter().collect(),
            query_id,
            warnings: succession.warnings,
            must_be_empty,
            registrations,
            ..self.decision(change, command_id, message)
        })
    }

    /// Validates an `INSERT INTO … SELECT` statement, and builds the catalogue change that adds its
    /// persistent query. The target must be a writable stream.
    pub(super) fn insert_into(
        &self,
        target: &Name,
        properties: &[Property],
        select: &Query,
    ) -> Result<Decision> {
        let mut sink = self.catalog.find(target)?.clone();
        let name = quoted(&target.text);
        let with = Properties(properties);
        let refusal = match &sink {
            Source {
                kind: SourceKind::Table,
                ..
            } => Some(format!(
                "INSERT INTO … SELECT fills a stream, and {name} is a table."
            )),
            Source {
                is_read_only: true, ..
            } => Some(format!("{name} is a source stream, which is read-only.")),
            _ => sink
                .headers()
                .next()
                .map(|_| format!("{name} has columns of headers, which a query cannot write.")),
        };

        if let Some(message) = refusal {
            return Err(Error::invalid(message).at(target.span));
        }
        with.check(&["QUERY_ID"])?;
        let query_id = match with.text("QUERY_ID")? {
            Some(chosen) => self
                .checked_query_id(chosen.to_uppercase())
                .map_err(|cause| with.blame("QUERY_ID", cause))?,
            None => format!("INSERTQUERY_{}", self.catalog.next_number()),
        };
        let plan = self.plan(select, Target::Existing(&sink))?;
        check_matches_sink(&plan, &sink)?;
        if plan.kind == SourceKind::Table {
            return Err(Error::invalid(format!(
                "The query gives a table, and {name} is a stream."
            ))
            .at(select.span));
        }

        let facts = self.topic_metadata(&sink)?;
        let registrations = self.registrations(&mut sink, true)?;
        let mut query = self.query(
            query_id.clone(),
            Purpose::Insert,
            select.to_string(),
            self.catalog.sources_of(select)?,
            sink,
            facts.retention_ms,
        )?;
        check_topology(&query)?;
        query.choose_sink_order(facts.partitions)?;

        let change = Change::Put {
            source: None,
            query: Some(query),
        };
        let decision = self.decision(
            change,
            format_command_id("stream", target, "create"),
            format!("Created query with ID {query_id}"),
        );
        Ok(Decision {
            query_id: Some(query_id),
            registrations,
            ..decision
        })
    }

    /// Validates a query id chosen by the user, and returns it. The error is a phrase such as
    /// "cannot begin with …", for the caller to put into a sentence.
    fn checked_query_id(&self, id: String) -> Result<String, String> {
        match RESERVED_QUERY_IDS
            .iter()
            .find(|prefix| id.starts_with(*prefix))
        {
            Some(prefix) => Err(format!("cannot begin with {prefix}")),
            None if !id.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') => {
                Err("has only letters, digits and '_'".to_owned())
            }
            None if self.catalog.query(&id).is_some() => {
                Err(format!("{id} is that of another query"))
            }
            None => Ok(id),
        }
    }

    /// Plans a persistent query, using the current partition counts of its source topics.
    fn plan(&self, query: &Query, target: Target<'_>) -> Result<Plan> {
        let sources = self.catalog.sources_of(query)?;
        let partitions = self.partitions(&sources)?;
        let creation = self.creation(&sources, None)?;
        Plan::new(
            query,
            sources,
            &partitions,
            target,
            self.request.settings,
            Some(creation),
        )
    }

    /// Takes the limits of a new query from its `sources`, and from its result's `retention_ms`.
    pub(super) fn creation(
        &self,
        sources: &[Source],
        retention_ms: Option<i64>,
    ) -> Result<Creation> {
        // A joined row may hold a record of each source.
        let mut message_bytes_max = None::<i32>;
        for source in sources {
            if let Some(bytes) = self.topic_metadata(source)?.message_bytes_max {
                message_bytes_max = Some(message_bytes_max.unwrap_or(0).saturating_add(bytes));
            }
        }
        let retention_ms = retention_ms.unwrap_or(RETENTION_MS_DEFAULT);
        Ok(Creation::new(
            self.request.now_ms,
            retention_ms,
            message_bytes_max,
        ))
    }

    /// Returns the retention of a new topic: the longest that the statement names, or else that of
    /// the query's first source.
    fn retention_ms(&self, create: &Create, inputs: &[Source]) -> Result<Option<i64>> {
        match (named_retention_ms(create)?, inputs.first()) {
            (None, Some(first)) => Ok(self.topic_metadata(first)?.retention_ms),
            (named, _) => Ok(named),
        }
    }

    /// Gives the result of a query that replaces another the column types that it was stored with,
    /// wherever both queries compute the same type.
    fn keep_stored_types(&self, sink: &mut Source) {
        let Some(running) = self.catalog.filler_of(&sink.name).cloned() else {
            return;
        };
        let computed = running.plan().map(|plan| plan.columns).unwrap_or_default();
        let before = computed.iter().zip(&running.sink.columns);
        for (column, (computed, stored)) in sink.columns.iter_mut().zip(before) {
            if column == computed {
                column.clone_from(stored);
            }
        }
    }

    /// Returns the partition count of each source's topic.
    pub(super) fn partitions(&self, sources: &[Source]) -> Result<Vec<i32>> {
        sources
            .iter()
            .map(|source| Ok(self.topic_metadata(source)?.partitions))
            .collect()
    }

    /// Returns the metadata of the source's topic, and fails if that topic does not exist.
    pub(super) fn topic_metadata(&self, source: &Source) -> Result<TopicFacts> {
        let missing = || {
            Error::invalid(format!(
                "The topic {} of {} does not exist.",
                source.topic,
                quoted(&source.name)
            ))
        };
        self.request
            .cluster
            .topic(&source.topic)
            .ok_or_else(missing)
    }

    /// Starts the definition of the stream or table in a `CREATE` statement, with its topic and
    /// formats but no columns yet. For `CREATE … AS SELECT`, `parent` is the input from which it
    /// inherits format options.
    pub(super) fn source_without_columns(
        &self,
        create: &Create,
        [key, value]: [Format; 2],
        parent: Option<&Source>,
    ) -> Result<Source> {
        let with = Properties(&create.properties);
        let topic = self.catalog.topic_of(create, self.request.settings)?;
        Ok(Source {
            key_format: with.encoding(true, key, parent.map(|parent| &parent.key_format))?,
            value_format: with.encoding(false, value, parent.map(|parent| &parent.value_format))?,
            is_read_only: create.is_source,
            is_derived: parent.is_some(),
            statement: self.text.to_owned(),
            ..Source::new(
                &create.name.text,
                create.kind,
                &topic,
                Vec::new(),
                key,
                value,
            )
        })
    }

    /// Sets whether the key and the value of the stream or table `source` are each serialised as a
    /// struct of columns or as a bare value. `one_key` and `one_value` say whether each has only
    /// one column.
    pub(super) fn choose_wrapping(
        &self,
        create: &Create,
        source: &mut Source,
        [one_key, one_value]: [bool; 2],
    ) -> Result<()> {
        source.key_format.is_wrapped =
            Encoding::for_key(source.key_format.format, one_key).is_wrapped;
        source.value_format.is_wrapped = Properties(&create.properties).wrapping(
            source.value_format.format,
            one_value,
            self.request.settings,
        )?;
        Ok(())
    }

    /// Builds the stream or table that a `CREATE` statement without `AS SELECT` defines. If the key
    /// or value has no declared columns, they are inferred from the schema registry where the
    /// format allows.
    fn declared_source(&self, create: &Create) -> Result<Source> {
        let with = Properties(&create.properties);
        let format = |is_key| {
            let missing = || {
                Error::invalid("WITH needs VALUE_FORMAT, such as VALUE_FORMAT='JSON'.")
                    .at(create.name.span)
            };
            with.format(is_key)?
                .or(self.request.settings.default_format(is_key))
                .ok_or_else(missing)
        };
        let mut source = Source {
            window: with.window()?,
            ..self.source_without_columns(create, [format(true)?, format(false)?], None)?
        };
        for definition in &create.columns {
            let column = column(definition, create.kind, &source)
                .and_then(|column| source.add_column(column));
            column.map_err(|error| error.at(definition.name.span))?;
        }

        for is_key in [true, false] {
            let (encoding, columns) = source.part(is_key);
            if !columns.is_empty() && encoding.schema_id.is_some() {
                return Err(with.blame(
                    &prefixed(is_key, "SCHEMA_ID"),
                    "gives the columns, so they cannot be declared too",
                ));
            } else if columns.is_empty() && encoding.format.is_registered() {
                self.add_registry_columns(create, &mut source, is_key)?;
            }
        }

        let are_single = [source.keys().count() == 1, source.values().count() == 1];
        self.choose_wrapping(create, &mut source, are_single)?;
        let has_key = source.keys().next().is_some();
        let message = match has_key {
            _ if source.columns.is_empty() => format!(
                "The statement has no columns, and the format {} has no schema to take them from.",
                source.value_format.format.name()
            ),
            false if source.kind == SourceKind::Table => "A table needs a PRIMARY KEY.".to_owned(),
            false if source.window.is_some() => "A windowed stream needs a KEY column.".to_owned(),
            _ => return Ok(source),
        };
        Err(Error::invalid(message).at(create.name.span))
    }

    /// Adds key or value columns to the stream or table being created, taking them from its schema
    /// in the registry.
    fn add_registry_columns(
        &self,
        create: &Create,
        source: &mut Source,
        is_key: bool,
    ) -> Result<()> {
        let format = source.part(is_key).0.format;
        source.format_mut(is_key).is_wrapped = if is_key {
            Encoding::for_key(format, true).is_wrapped
        } else {
            Properties(&create.properties).wrapping(format, true, &Settings::default())?
        };

        for (name, ty) in registered::columns(source, is_key, self.request.registry)? {
            source.add_column(Column::new(
                name,
                ty,
                if is_key { Role::Key } else { Role::Value },
            ))?;
        }

        source.columns.sort_by_key(|column| match column.role {
            Role::Headers | Role::Header(_) => 0,
            Role::Key => 1,
            Role::Value => 2,
        });
        Ok(())
    }

    /// Builds the sink of a `CREATE … AS`. Its formats default to those of the first source.
    fn derived_sink(&self, create: &Create, plan: &Plan) -> Result<Source> {
        let with = Properties(&create.properties);
        let parent = &plan.inputs[0].source;
        if plan.kind != create.kind {
            let message = format!(
                "The query gives a {0}. Use CREATE {1} … AS.",
                kind_name(plan.kind),
                kind_name(plan.kind).to_uppercase()
            );
            return Err(Error::invalid(message).at(create.name.span));
        }

        let keys = plan.columns.len() - plan.values.len();
        let key = match (
            with.format(true)?,
            plan.partition_by.as_deref(),
            parent.key_format.format,
        ) {
            (None | Some(Format::None), Some([]), _) => Format::None,
            (Some(_), Some([]), _) => {
                return Err(with.blame("KEY_FORMAT", "is NONE after PARTITION BY NULL"));
            }
            (Some(format), ..) => format,
            (None, _, Format::Kafka)
                if parent.guess.is_some() && !fits_kafka_format(&plan.columns[..keys]) =>
            {
                Format::Json
            }
            // KAFKA holds one column, and a join on several has no clause of its own for the key.
            (None, _, Format::None | Format::Kafka)
                if keys > 1 && plan.joins.iter().any(|join| join.key_width > 1) =>
            {
                Format::Json
            }
            (None, _, Format::None) if keys > 0 => self
                .request
                .settings
                .default_format(true)
                .unwrap_or(Format::Kafka),
            (None, _, inherited) => inherited,
        };

        let is_text = parent.guess.is_some() && parent.value_format.format == Format::Kafka;
        let value = with.format(false)?.unwrap_or(if is_text {
            Format::Json
        } else {
            parent.value_format.format
        });
        let mut sink = self.source_without_columns(create, [key, value], Some(parent))?;
        sink.columns = plan.columns.clone();
        sink.window = plan.window;
        self.choose_wrapping(create, &mut sink, [keys == 1, plan.values.len() == 1])?;
        self.check_schema_ids(create, &mut sink)?;
        Ok(sink)
    }

    /// Fails unless the schemas that a statement names by their ids begin with its query's columns.
    pub(super) fn check_schema_ids(&self, create: &Create, sink: &mut Source) -> Result<()> {
        let with = Properties(&create.properties);
        for is_key in [true, false] {
            if sink.part(is_key).0.schema_id.is_some() {
                let known = registered::columns(sink, is_key, self.request.registry)?;
                let own = sink.part(is_key).1;
                if !known.starts_with(&own) {
                    let [known, own] = [known, own].map(|all| {
                        comma_separated(
                            all.iter()
                                .map(|(name, ty)| format!("{} {ty}", quoted(name))),
                        )
                    });
                    return Err(with.blame(
                        &prefixed(is_key, "SCHEMA_ID"),
                        format_args!("has the columns ({known}), but the query gives ({own})"),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Plans the creation of the Kafka topic behind a new stream or table. An existing one gets
    /// the settings without which rows would expire. Fails if its partition or replica count
    /// contradicts the `WITH` clause.
    fn create_topic_effect(
        &self,
        create: &Create,
        source: &Source,
        inputs: &[Source],
    ) -> Result<Option<Effect>> {
        let with = Properties(&create.properties);
        let name = &source.topic;
        let partitions = with.number("PARTITIONS", 1)?;
        let replicas = with.number("REPLICAS", 1)?;
        let policy = match (source.kind, source.window) {
            (SourceKind::Stream, _) => "delete",
            (SourceKind::Table, Some(_)) => "compact,delete",
            (SourceKind::Table, None) => "compact",
        };
        let retention_ms = with.number("RETENTION_MS", -1)?;
        if retention_ms.is_some() && policy == "compact" {
            return Err(with.blame(
                "RETENTION_MS",
                "needs a stream or a windowed table: a table keeps the row of each key",
            ));
        }

        if let Some(facts) = self.request.cluster.topic(name) {
            return match (
                partitions.filter(|count| *count != facts.partitions),
                replicas.filter(|count| *count != facts.replicas),
            ) {
                (Some(_), _) => Err(with.blame(
                    "PARTITIONS",
                    format_args!(
                        "differs from the {} that the topic {name} has",
                        facts.partitions
                    ),
                )),
                (_, Some(_)) => Err(with.blame(
                    "REPLICAS",
                    format_args!(
                        "differs from the {} that the topic {name} has",
                        facts.replicas
                    ),
                )),
                _ => {
                    let is_result = policy == "compact" && create.has_query();
                    let configs = match retention_ms.zip(facts.retention_ms) {
                        Some((named, present)) if named != present => {
                            vec![("retention.ms".to_owned(), named.to_string())]
                        }
                        _ if is_result && facts.is_deleting && facts.retention_ms != Some(-1) => {
                            vec![("cleanup.policy".to_owned(), policy.to_owned())]
                        }
                        _ => return Ok(None),
                    };
                    let name = name.clone();
                    Ok(Some(Effect::ConfigureTopic { name, configs }))
                }
            };
        }

        let parent = inputs.first();
        let parent = parent.map(|first| self.topic_metadata(first)).transpose()?;
        let missing = || {
            with.blame(
                "KAFKA_TOPIC",
                format_args!("{name} does not exist. To create it, add PARTITIONS to WITH"),
            )
        };
        let mut configs = vec![("cleanup.policy", policy.to_owned())];
        if policy != "delete" {
            let lag_ms = self.request.settings.compaction_lag_ms();
            configs.push(("max.compaction.lag.ms", lag_ms.to_owned()));
        }
        if policy != "compact" {
            let retention_ms = self.retention_ms(create, inputs)?;
            configs.extend(retention_ms.map(|ms| ("retention.ms", ms.to_string())));
        }
        if !inputs.is_empty() {
            let bytes = self.creation(inputs, None)?.message_bytes_max;
            configs.extend(bytes.map(|bytes| ("max.message.bytes", bytes.to_string())));
            // A row has the time of its event, however far that is from the clock.
            if source.kind == SourceKind::Stream {
                configs.push(("message.timestamp.after.max.ms", i64::MAX.to_string()));
            }
            if policy != "compact" {
                configs.push((RETENTION_FROM_WRITE, true.to_string()));
            }
        }
        Ok(Some(Effect::CreateTopic {
            name: name.clone(),
            partitions: partitions
                .or(parent.map(|parent| parent.partitions))
                .ok_or_else(missing)?,
            replicas: replicas.or(parent.map(|parent| parent.replicas)),
            inherits_replicas: replicas.is_none(),
            inherits_retention: named_retention_ms(create)?.is_none(),
            configs: configs
                .into_iter()
                .map(|(key, value)| (key.to_owned(), value))
                .collect(),
        }))
    }

    /// Returns the key and value schemas that a new stream or table needs to have registered in the
    /// schema registry.
    fn registrations(&self, source: &mut Source, is_written: bool) -> Result<Vec<Registration>> {
        let of = |is_key| {
            registered::prepare(source, is_key, is_written, self.request.registry).transpose()
        };
        [true, false].into_iter().filter_map(of).collect()
    }

    /// Builds the persistent query that a `CREATE` statement needs, if any. The query either runs
    /// the `AS SELECT` part, or materialises a source table in state stores.
    fn query_of(
        &self,
        create: &Create,
        source: &Source,
        retention_ms: Option<i64>,
    ) -> Result<Option<PersistentQuery>> {
        let (prefix, purpose, select, sources) = match (&create.query, source.kind) {
            (Some(query), kind) => {
                let prefix = if kind == SourceKind::Stream {
                    "CSAS"
                } else {
                    "CTAS"
                };
                (
                    prefix,
                    Purpose::Create,
                    query.to_string(),
                    self.catalog.sources_of(query)?,
                )
            }
            (None, SourceKind::Table) if source.is_read_only && source.window.is_none() => {
                let others = source
                    .columns
                    .iter()
                    .filter(|column| column.role != Role::Key);
                let columns = comma_separated(
                    source
                        .keys()
                        .chain(others)
                        .map(|column| quoted(&column.name)),
                );
                (
                    "CST",
                    Purpose::Keep,
                    format!("SELECT {columns} FROM {}", quoted(&source.name)),
                    vec![source.clone()],
                )
            }
            (None, _) => return Ok(None),
        };

        let id = format!(
            "{prefix}_{}_{}",
            source.name.to_uppercase(),
            self.catalog.next_number()
        );
        let query = self.query(id, purpose, select, sources, source.clone(), retention_ms)?;
        check_topology(&query).map(|()| Some(query))
    }

    /// Creates the definition of a persistent query.
    pub(super) fn query(
        &self,
        id: String,
        purpose: Purpose,
        select: String,
        mut sources: Vec<Source>,
        sink: Source,
        retention_ms: Option<i64>,
    ) -> Result<PersistentQuery> {
        sources
            .iter()
            .try_for_each(|source| self.check_stays_readable(source))?;
        self.note_contents(&mut sources);
        // The topic of a source table may be yet to be created.
        let is_missing = purpose == Purpose::Keep && self.topic_metadata(&sink).is_err();
        let creation = self.creation(if is_missing { &[] } else { &sources }, retention_ms)?;
        let partitions = if purpose == Purpose::Keep {
            Vec::new()
        } else {
            self.partitions(&sources)?
        };
        let mut settings = self.request.settings.clone();
        if purpose == Purpose::Create && settings.get(OFFSET_RESET).is_none() {
            settings.set(OFFSET_RESET, "earliest")?;
        }
        Ok(PersistentQuery {
            edition: self
                .catalog
                .last_edition(&sink.topic)
                .and_then(|(_, edition)| edition),
            is_altered: false,
            id,
            statement: self.text.to_owned(),
            sources,
            sink,
            settings,
            owner: self.request.owner.map(str::to_owned),
            is_restricted: false,
            revision: self.catalog.next_number(),
            is_paused: false,
            purpose,
            select,
            planner_version: PLANNER_VERSION,
            partitions,
            sink_order: None,
            orders_only_backlog: false,
            saves_offsets: true,
            creation: Some(creation),
            is_widened: false,
            marks_all_rows: true,
            view: None,
            rebuild: None,
        })
    }

    /// Decides, by the records that a new query's `sources` have now, how it treats their tables.
    fn note_contents(&self, sources: &mut [Source]) {
        let contents = |source: &Source| {
            let facts = self.request.cluster.topic(&source.topic);
            facts.map_or(Contents::Empty, |facts| facts.contents)
        };
        let has_records =
            |source: &Source| matches!(contents(source), Contents::Records | Contents::Changes);
        let has_backlog = sources[0].kind == SourceKind::Stream && has_records(&sources[0]);
        for source in sources {
            source.is_captured = source.may_be_captured(contents(source));
            source.lacks_versions =
                has_backlog && has_records(source) && self.catalog.is_written_by_cache(source);
        }
    }
}

/// Validates a query by building its topology, as each server will do to run it.
pub(super) fn check_topology(query: &PersistentQuery) -> Result<()> {
    let topology = query.build(&Environment::default())?.topology;
    local_task(topology, &query.settings, true, 0).map(drop)
}

/// Returns the longer of a statement's `RETENTION_MS` and the `RETENTION` of its window.
pub fn named_retention_ms(create: &Create) -> Result<Option<i64>> {
    let of_topic = Properties(&create.properties).number("RETENTION_MS", -1)?;
    let of_window = create
        .query
        .as_ref()
        .and_then(|query| query.window?.retention_ms);
    Ok(if of_topic == Some(-1) {
        of_topic
    } else {
        of_topic.max(of_window)
    })
}

/// Tells whether the key format `KAFKA` can encode these key columns: at most one, of a supported
/// primitive type. This decides whether a query's output can inherit that format from an input
/// topic that has no declared stream or table.
pub(super) fn fits_kafka_format(keys: &[Column]) -> bool {
    keys.len() <= 1
        && keys.iter().all(|column| {
            matches!(
                column.ty,
                Type::Integer | Type::BigInt | Type::Double | Type::String | Type::Bytes
            )
        })
}

impl Catalog {
    /// Returns the topic of a `CREATE` statement. A table that is replaced keeps its own, unless
    /// the statement names one.
    pub(super) fn topic_of(&self, create: &Create, settings: &Settings) -> Result<String> {
        let is_named = Properties(&create.properties)
            .text("KAFKA_TOPIC")?
            .is_some();
        match self.source(&create.name.text) {
            Some(old) if old.is_derived && create.has_query() && !is_named => Ok(old.topic.clone()),
            _ => topic_name(create, settings),
        }
    }
}

/// Returns the Kafka topic of a `CREATE STREAM` or `CREATE TABLE`, from its `KAFKA_TOPIC` property.
/// With `AS SELECT`, the default is the stream's or table's name after a configured prefix. Fails
/// if the topic name is missing or invalid.
fn topic_name(create: &Create, settings: &Settings) -> Result<String> {
    let with = Properties(&create.properties);
    let name = match (with.text("KAFKA_TOPIC")?, create.has_query()) {
        (Some(name), _) => name,
        (None, true) => format!(
            "{}{}",
            settings
                .get("ksql.output.topic.name.prefix")
                .unwrap_or_default(),
            create.name.text
        ),
        (None, false) => return Err(Error::invalid("WITH needs KAFKA_TOPIC.").at(create.name.span)),
    };
    let is_plain = name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
    if is_plain && name.len() <= TOPIC_CHARS_MAX && !matches!(&*name, "." | "..") {
        return Ok(name);
    }

    let message = format!(
        "No topic can be called {name}. Give KAFKA_TOPIC a name of ASCII letters, digits, '.', '_' and '-'."
    );
    Err(with
        .locate("KAFKA_TOPIC", Error::invalid(message))
        .at(create.name.span))
}

/// Converts a column definition to a column, checking its key or header constraint.
fn column(
    ColumnDefinition {
        name,
        ty,
        constraint,
    }: &ColumnDefinition,
    kind: SourceKind,
    source: &Source,
) -> Result<Column> {
    let entry = Type::Struct(vec![
        ("KEY".to_owned(), Type::String),
        ("VALUE".to_owned(), Type::Bytes),
    ]);
    let role = match (constraint, kind) {
        (None, _) => Role::Value,
        (Some(Constraint::Key), SourceKind::Stream)
        | (Some(Constraint::PrimaryKey), SourceKind::Table) => Role::Key,
        (Some(Constraint::Key), _) => {
            return Err(Error::invalid("The key of a table is its PRIMARY KEY."));
        }
        (Some(Constraint::PrimaryKey), _) => {
            return Err(Error::invalid("A stream has a KEY, and no PRIMARY KEY."));
        }
        (Some(Constraint::Headers), _) => Role::Headers,
        (Some(Constraint::Header(name)), _) => Role::Header(name.clone()),
    };

    let overlaps =
        |other: &Column| other.role == role || other.role == Role::Headers || role == Role::Headers;
    let message = match &role {
        Role::Headers if *ty != Type::array(entry.clone()) => {
            format!("HEADERS have the type {}.", Type::array(entry))
        }
        Role::Header(_) if *ty != Type::Bytes => "A HEADER has the type BYTES.".to_owned(),
        Role::Headers | Role::Header(_) if source.headers().any(overlaps) => {
            "Another column has this header already.".to_owned()
        }
        _ => return Ok(Column::new(&name.text, ty.clone(), role)),
    };
    Err(Error::invalid(message))
}
