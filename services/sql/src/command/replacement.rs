//! What a new stream or table does with the one of its name, and with the rows in its topic.
//!
//! A table is [built again](crate::catalog::Rebuild). A stream cannot take its rows back, so its
//! new query goes on from the state of the old one, as a table's does after `ALTER`.

use super::Effect;
use super::create::Planned;
use super::decide::StatementValidator;
use crate::catalog::{Column, OFFSET_RESET, PersistentQuery, Purpose, Source};
use crate::format::Format;
use crate::plan::comma_separated;
use crate::syntax::{Create, SourceKind, quoted};
use crate::values::timestamp_text;
use crate::{Error, Result};

/// The way in which a new stream or table follows what was there.
#[derive(Default)]
pub(super) struct Succession {
    /// Whether the old table stays in the catalogue while the new one is built.
    pub is_beside_old: bool,
    pub warnings: Vec<String>,
    pub must_be_empty: Option<(String, Error)>,
}

impl StatementValidator<'_> {
    /// Has the query of `planned` rebuild its table, or go on from the state of the query that it
    /// replaces. Fails if it can do neither.
    pub(super) fn succeed(&self, create: &Create, planned: &mut Planned) -> Result<Succession> {
        let old = self.catalog.source(&create.name.text);
        let running = old.and_then(|old| self.catalog.filler_of(&old.name));
        let is_table = create.kind == SourceKind::Table && create.has_query();
        let has_topic = !matches!(planned.topic, Some(Effect::CreateTopic { .. }));
        let is_from_now =
            create.keeps_state || self.request.settings.get(OFFSET_RESET) == Some("latest");

        match (old, running, &mut planned.query) {
            (Some(old), Some(running), Some(query))
                if is_table
                    && old.kind == create.kind
                    && !is_from_now
                    && !self.repeats(running, query) =>
            {
                self.rebuild(create, old, running, query)?;
                let has_same_key =
                    old.keys().eq(query.sink.keys()) && old.window == query.sink.window;
                let warning = "The key changes. If a sink writes this table to a database, drop the \
                               sink's table and its topic, and create both again.";
                Ok(Succession {
                    is_beside_old: true,
                    warnings: Vec::from_iter((!has_same_key).then(|| warning.to_owned())),
                    ..Succession::default()
                })
            }
            (Some(old), None, Some(query))
                if is_table && old.is_derived && old.kind == create.kind =>
            {
                self.check_readers(old, &query.sink)?;
                self.take_over(query, has_topic)
            }
            (Some(old), _, query) => {
                self.go_on(old, &planned.source, query.as_mut())?;
                Ok(Succession::default())
            }
            (None, _, Some(query)) if is_table => self.take_over(query, has_topic),
            (None, ..) => Ok(Succession::default()),
        }
    }

    /// Tells whether `new` is the `running` query once more, as when a script is run again.
    fn repeats(&self, running: &PersistentQuery, new: &PersistentQuery) -> bool {
        let meaning = |source: &Source| {
            (
                source.topic.clone(),
                source.columns.clone(),
                source.timestamp.clone(),
                source.changes.as_ref().map(|it| it.columns.clone()),
            )
        };
        let meanings = |query: &PersistentQuery| {
            Vec::from_iter(query.sources.iter().chain([&query.sink]).map(meaning))
        };
        let wants_history = self.request.settings.get(OFFSET_RESET) == Some("earliest")
            && running.settings.get(OFFSET_RESET) == Some("latest");
        !wants_history
            && !running.is_altered
            && running.select == new.select
            && running.view.as_ref().map(|view| view.session())
                == new.view.as_ref().map(|view| view.session())
            && meanings(running) == meanings(new)
            && running
                .sink
                .key_format
                .is_compatible_with(&new.sink.key_format)
            && running
                .sink
                .value_format
                .is_compatible_with(&new.sink.value_format)
            && self
                .catalog
                .builder_of(&running.sink.name)
                .is_none_or(|builder| builder.id == running.id)
    }

    /// Has `query` build the table `old` again, beside the `running` query.
    fn rebuild(
        &self,
        create: &Create,
        old: &Source,
        running: &PersistentQuery,
        query: &mut PersistentQuery,
    ) -> Result<()> {
        if old.topic != query.sink.topic {
            return Err(cannot_change(old, "its topic"));
        }
        self.check_readers(old, &query.sink)?;
        self.check_inputs(query)?;

        if let Some((source, begin)) = self.incomplete_sources(query).next() {
            let kind = if create.is_view {
                "MATERIALIZED VIEW"
            } else {
                "TABLE"
            };
            let name = quoted(&old.name);
            let mut altered = query.clone();
            let cure = if self.go_on(old, &query.sink, Some(&mut altered)).is_ok() {
                format!(
                    "To keep its rows and apply the change from now on, run ALTER {kind} {name} AS with the same query. To"
                )
            } else {
                format!(
                    "ALTER {kind} {name} AS keeps its rows and applies a change from now on, but cannot make this one. To"
                )
            };
            return Err(Error::invalid(format!(
                "{name} cannot be computed again, since the topic {} no longer has its history{begin}. \
                 {cure} compute it from the records that are left, DROP it first.",
                source.topic
            )));
        }

        query.is_paused = running.is_paused;
        query.settings.set(OFFSET_RESET, "earliest")?;
        self.catalog.rebuild(Some(running), query);
        Ok(())
    }

    /// Has the `query` of a new table take over the rows that ended queries have left in its topic,
    /// if that `exists`.
    fn take_over(&self, query: &mut PersistentQuery, exists: bool) -> Result<Succession> {
        let begins = |(source, begin): (&Source, String)| {
            format!(
                "The topic {} no longer has its history{begin}. The result lacks the earlier records.",
                source.topic
            )
        };
        let is_from_start = query.settings.get(OFFSET_RESET) == Some("earliest");
        let incomplete = self.incomplete_sources(query).filter(|_| is_from_start);
        let mut succession = Succession {
            warnings: incomplete.map(begins).collect(),
            ..Succession::default()
        };

        let topic = query.sink.topic.clone();
        let writers = Vec::from_iter(self.catalog.former_writers(&topic));
        if !exists || writers.is_empty() || !is_from_start {
            return Ok(succession);
        }
        if writers.iter().all(|(_, has_marks)| *has_marks) {
            self.check_inputs(query)?;
            self.catalog.rebuild(None, query);
        } else {
            let refusal = Error::invalid(format!(
                "The topic {topic} has the rows of an earlier table, and they cannot be told from \
                 other rows, so those that this one lacks would stay. Delete that topic, or name \
                 another KAFKA_TOPIC."
            ));
            succession.must_be_empty = Some((topic, refusal));
        }
        Ok(succession)
    }

    /// Returns the sources of `query` that have lost records, each with a phrase for its start.
    fn incomplete_sources<'q>(
        &self,
        query: &'q PersistentQuery,
    ) -> impl Iterator<Item = (&'q Source, String)> {
        let mut topics = std::collections::BTreeSet::new();
        let sources = query
            .sources
            .iter()
            .filter(move |source| topics.insert(&source.topic));
        sources.filter_map(|source| {
            let facts = self.request.cluster.topic(&source.topic)?;
            let begin = facts
                .begins_ms
                .map(|ms| format!(": it begins at {}Z", timestamp_text(ms)));
            facts
                .lacks_history
                .then(|| (source, begin.unwrap_or_default()))
        })
    }

    /// Fails if a table that is built again would read its own rows.
    fn check_inputs(&self, query: &PersistentQuery) -> Result<()> {
        if query
            .sources
            .iter()
            .all(|source| source.topic != query.sink.topic)
        {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "{} cannot be computed from itself.",
            quoted(&query.sink.name)
        )))
    }

    /// Fails if the queries that read the table `old` cannot read it as `new`.
    fn check_readers(&self, old: &Source, new: &Source) -> Result<()> {
        let readers = Vec::from_iter(self.catalog.readers_of(&old.name).map(|query| &query.id));
        match unreadable_change(old, new) {
            Some(change) if !readers.is_empty() => Err(Error::invalid(format!(
                "CREATE OR REPLACE of {} cannot change {change}, since {} would misread it. Drop \
                 those first, or choose another name.",
                quoted(&old.name),
                comma_separated(readers)
            ))),
            _ => Ok(()),
        }
    }

    /// Fails if a new query could not read `source` once its replacement has taken over.
    pub(super) fn check_stays_readable(&self, source: &Source) -> Result<()> {
        match self.catalog.builder_of(&source.name) {
            Some(builder) if let Some(change) = unreadable_change(source, &builder.sink) => {
                Err(Error::invalid(format!(
                    "{} is being replaced, which changes {change}. Try again once {} has caught up.",
                    quoted(&source.name),
                    builder.id
                )))
            }
            _ => Ok(()),
        }
    }

    /// Validates a replacement from now on: `new` must stay compatible with the queries that read
    /// `old`. Then updates `query` to inherit the id and state of the query that fills `old`.
    fn go_on(&self, old: &Source, new: &Source, query: Option<&mut PersistentQuery>) -> Result<()> {
        let values = |source: &Source| source.part(false).1;
        let changes = [
            (old.kind != new.kind, "its kind"),
            (old.topic != new.topic, "its topic"),
            (
                !old.keys().eq(new.keys()) || old.window != new.window,
                "its key",
            ),
            (
                !values(new).starts_with(&values(old)),
                "its columns, except by new ones at the end",
            ),
            (!has_same_formats(old, new), "its formats"),
            (old.timestamp != new.timestamp, "its TIMESTAMP"),
        ];
        if let Some((_, change)) = changes.iter().find(|(is_changed, _)| *is_changed) {
            return Err(cannot_change(old, change));
        }

        let running = self.catalog.filler_of(&old.name);
        let Some(running) = running.filter(|query| query.purpose == Purpose::Create) else {
            return Ok(());
        };
        let query = query.ok_or_else(|| cannot_change(old, "that a query fills it"))?;
        let topics = |query: &PersistentQuery| {
            Vec::from_iter(query.sources.iter().map(|it| it.topic.clone()))
        };
        if topics(running) != topics(query) {
            return Err(cannot_change(old, "the sources of its query"));
        }

        self.inherit(query, running)?;
        let has_same_state = match (running.view_plan(), query.view_plan()) {
            (Some(old), Some(new)) => old?.has_state_of(&new?),
            (None, None) => running.plan()?.state == query.plan()?.state,
            _ => false,
        };
        match has_same_state {
            true => Ok(()),
            false if running.view.is_some() => Err(cannot_change(
                old,
                "more than the conditions on single sources",
            )),
            false => Err(cannot_change(
                old,
                "the joins, groups, windows or aggregates of its query",
            )),
        }
    }

    /// Gives `query` all that was decided when the `running` one was created.
    fn inherit(&self, query: &mut PersistentQuery, running: &PersistentQuery) -> Result<()> {
        query.id.clone_from(&running.id);
        query.is_paused = running.is_paused;
        query.planner_version = running.planner_version;
        query.partitions.clone_from(&running.partitions);
        query.sink_order = running.sink_order;
        query.saves_offsets = running.saves_offsets;
        query.creation = running.creation;
        query.is_widened = running.is_widened;
        query.marks_all_rows = running.marks_all_rows;
        query.is_altered = running.is_altered || query.select != running.select;
        query.edition = running.edition;
        query.rebuild.clone_from(&running.rebuild);
        if let Some((view, stored)) = query.view.as_mut().zip(running.view.as_ref()) {
            view.workers = stored.workers;
        }
        for (source, stored) in query.sources.iter_mut().zip(&running.sources) {
            source.is_captured = stored.is_captured;
            source.lacks_versions = stored.lacks_versions;
        }

        if self.request.settings.get(OFFSET_RESET).is_none() {
            match running.settings.get(OFFSET_RESET) {
                Some(start) => query.settings.set(OFFSET_RESET, start)?,
                None => _ = query.settings.unset(OFFSET_RESET),
            }
        }
        Ok(())
    }
}

/// Names what a reader of `old` would misread in the records of `new`, if anything.
fn unreadable_change(old: &Source, new: &Source) -> Option<String> {
    let is_kept = |(at, column): &(usize, &Column)| match new.value_format.format {
        Format::Delimited | Format::Kafka => new.values().nth(*at) == Some(column),
        _ => new.values().any(|own| own == *column),
    };
    if !old.keys().eq(new.keys()) || old.window != new.window {
        Some("its key".to_owned())
    } else if !has_same_formats(old, new) {
        Some("its formats".to_owned())
    } else {
        let (_, lost) = old.values().enumerate().find(|column| !is_kept(column))?;
        Some(format!("its column {lost}"))
    }
}

fn has_same_formats(old: &Source, new: &Source) -> bool {
    old.key_format.is_compatible_with(&new.key_format)
        && old.value_format.is_compatible_with(&new.value_format)
}

fn cannot_change(old: &Source, change: &str) -> Error {
    let name = quoted(&old.name);
    Error::invalid(
        if old.kind == SourceKind::Table && old.is_derived && change != "its topic" {
            format!(
                "{name} cannot keep its state and change {change}. CREATE OR REPLACE with a query computes it again."
            )
        } else {
            format!(
                "CREATE OR REPLACE of {name} cannot change {change}. Drop it, or choose another name."
            )
        },
    )
}
