//! The types, streams, tables and queries that a SQL server has, and their files.

use std::collections::{BTreeMap, BTreeSet};

use ottla_sql::catalog::COMPACTION_LAG_MS;
use ottla_sql::command::RETENTION_FROM_WRITE;
use ottla_sql::syntax::{CustomTypes, quoted, quoted_text, words};
use serde_json::Value;

use super::declaration::{Declaration, Kind, property, split_head, with_retention};
use super::{START, new_type, run};
use crate::everyday::Result;
use crate::everyday::pipeline::folder::{Texts, escape_name};
use crate::everyday::pipeline::services::{Services, items, strings, text};
use crate::everyday::pipeline::topics::{Existing, POLICY, RETENTION};

pub(super) struct Catalog {
    pub(super) types: CustomTypes,
    pub(super) sources: BTreeMap<String, Source>,
    pub(super) queries: Vec<Query>,
    pub(super) topics: BTreeSet<String>,
}

/// A stream or table.
pub(super) struct Source {
    name: String,
    pub(super) topic: String,
    pub(super) columns: BTreeSet<String>,
    /// The `cleanup.policy` that a query gives its topic.
    policy: &'static str,
    /// The text that makes it as it is now.
    pub(super) statements: String,
    /// Whether the user may see the queries, and none of them writes it.
    has_no_writer: bool,
}

pub(super) struct Query {
    pub(super) id: String,
    pub(super) sink: String,
    pub(super) statement: String,
    /// The streams, tables and topics that it reads.
    reads: Vec<String>,
    settings: BTreeMap<String, String>,
    /// Whether it has failed, or is still building its table.
    pub(super) is_unsettled: bool,
}

/// The topics that the exported statements take care of.
#[derive(Default)]
pub(in crate::everyday::pipeline) struct Exported {
    /// Those that queries write.
    pub(in crate::everyday::pipeline) outputs: BTreeSet<String>,
    /// Those that their queries would create just as they are.
    pub(in crate::everyday::pipeline) made: BTreeSet<String>,
    /// Those whose retention is a statement's `RETENTION_MS`.
    pub(in crate::everyday::pipeline) retained: BTreeSet<String>,
}

impl Catalog {
    /// Fetches the catalogue. One who may not list the queries gets none, unless `needs_queries`.
    pub(super) fn fetch(needs_queries: bool, services: &dyn Services) -> Result<Self> {
        let show = |statements| run(statements, &BTreeMap::new(), services);
        let lists =
            show("SHOW STREAMS EXTENDED; SHOW TABLES EXTENDED; SHOW TYPES; SHOW ALL TOPICS;")?;
        let described = match show("SHOW QUERIES EXTENDED;") {
            Err(_) if !needs_queries => Value::Null,
            described => described?,
        };

        let persistent =
            items(&described[0]["queryDescriptions"]).filter(|it| it["queryType"] == "PERSISTENT");
        let queries = Vec::from_iter(persistent.map(|query| {
            Query {
                id: text(&query["id"]).to_owned(),
                sink: text(&query["sinks"][0]).to_owned(),
                statement: text(&query["statementText"]).to_owned(),
                reads: items(&query["sources"])
                    .map(|it| text(it).to_owned())
                    .collect(),
                settings: strings(&query["overriddenProperties"]),
                is_unsettled: query["state"] == "ERROR"
                    || query["state"] != "PAUSED" && build_notice(query).is_some(),
            }
        }));

        let mut sources = BTreeMap::new();
        for description in (0..2).flat_map(|index| items(&lists[index]["sourceDescriptions"])) {
            let name = text(&description["name"]).to_owned();
            let source = Source {
                name: name.clone(),
                topic: text(&description["topic"]).to_owned(),
                columns: items(&description["fields"])
                    .map(|it| text(&it["name"]).to_owned())
                    .collect(),
                policy: match (
                    description["type"] == "STREAM",
                    description["windowType"].is_null(),
                ) {
                    (true, _) => "delete",
                    (false, true) => "compact",
                    (false, false) => "compact,delete",
                },
                statements: as_creation(description),
                has_no_writer: !described.is_null()
                    && queries.iter().all(|query| query.sink != name),
            };
            sources.insert(name, source);
        }

        let types = lists[2]["types"].as_object().into_iter().flatten();
        let types = types.filter_map(|(name, schema)| {
            new_type(
                &type_statement(name, &type_text(schema)),
                &CustomTypes::new(),
            )
        });
        let topics = items(&lists[3]["topics"]).map(|topic| text(&topic["name"]).to_owned());
        Ok(Self {
            types: types.collect(),
            sources,
            queries,
            topics: topics.collect(),
        })
    }

    pub(super) fn has_source(&self, name: &str) -> bool {
        self.sources.contains_key(name)
    }

    pub(super) fn has_topic(&self, name: &str) -> bool {
        self.topics
            .iter()
            .any(|topic| topic.eq_ignore_ascii_case(name))
    }

    pub(super) fn inserts_into<'a>(
        &'a self,
        stream: &'a str,
    ) -> impl Iterator<Item = &'a Query> + Clone {
        self.queries
            .iter()
            .filter(move |query| query.sink == stream && query.is_insert())
    }

    /// Returns the settings of the query that has made a stream or table, if it has one.
    pub(super) fn settings_of(&self, source: &Source) -> Option<&BTreeMap<String, String>> {
        let mut queries = self.queries.iter();
        queries
            .find(|query| query.sink == source.name && !query.is_insert())
            .map(|query| &query.settings)
    }

    /// Tells whether a query would create its topic just as it is. It takes what its statement does
    /// not name from its inputs. An input that is no topic here, such as a captured table, fits.
    fn makes_topic(&self, source: &Source, topics: &BTreeMap<String, Existing>) -> bool {
        let Some(topic) = topics.get(&source.topic) else {
            return true;
        };
        let queries = self.queries.iter();
        let reads = queries
            .filter(|it| it.sink == source.name && !it.is_insert())
            .flat_map(|it| &it.reads);
        let inputs = Option::<Vec<_>>::from_iter(reads.map(|name| {
            match self.sources.get(name) {
                Some(input) => topics.get(&input.topic),
                None => topics
                    .iter()
                    .find(|(it, _)| it.eq_ignore_ascii_case(name))
                    .map(|(_, it)| it),
            }
        }));
        let inputs = inputs.unwrap_or_default();
        let inherits = |is_same: &dyn Fn(&Existing) -> bool| {
            inputs.is_empty() || inputs.iter().any(|input| is_same(input))
        };

        let text = &source.statements;
        let has_partitions = match property(text, "partitions") {
            Some(named) => text[named].trim_matches('\'').parse() == Ok(topic.partitions),
            None => inherits(&|input| input.partitions == topic.partitions),
        };
        let has_retention = source.policy == "compact"
            || words(text).any(|(word, _)| word == "retention" || word == "retention_ms")
            || inherits(&|input| input.effective(RETENTION) == topic.effective(RETENTION));
        let bytes = |input: &&Existing| input.effective("max.message.bytes")?.parse::<i64>().ok();
        let is_made = |(key, value): (&str, &str)| match key {
            POLICY | RETENTION | RETENTION_FROM_WRITE | "message.timestamp.after.max.ms" => true,
            "max.compaction.lag.ms" => value == COMPACTION_LAG_MS,
            "max.message.bytes" => {
                inputs.is_empty()
                    || value.parse() == Ok(inputs.iter().filter_map(bytes).sum::<i64>())
            }
            _ => key.starts_with("ottla."),
        };
        has_partitions
            && has_retention
            && topic.effective(POLICY) == Some(source.policy)
            && topic.own().into_iter().all(is_made)
    }
}

impl Source {
    /// Tells whether the query that should write it was terminated.
    pub(super) fn has_lost_its_query(&self, declaration: &Declaration) -> bool {
        self.has_no_writer && matches!(declaration.kind, Kind::Derived(_))
    }

    fn has_query(&self) -> bool {
        words(&self.statements)
            .any(|(word, span)| word == "select" && span.end - span.start == word.len())
    }
}

impl Query {
    fn is_insert(&self) -> bool {
        words(&self.statement)
            .next()
            .is_some_and(|(word, _)| word == "insert")
    }
}

/// Returns the notice with the progress of a query that is building its table.
pub(super) fn build_notice(query: &Value) -> Option<&str> {
    items(&query["queryNotices"]).find(|notice| notice["type"] == "BUILDING")?["message"].as_str()
}

/// Returns a source's statement as a plain `CREATE`. An `ALTER … AS` may have left out the `WITH`.
fn as_creation(source: &Value) -> String {
    let statement = text(&source["statement"]).trim();
    let Some((kind, rest)) = split_head(statement) else {
        return statement.to_owned();
    };

    let is_altered = words(statement)
        .next()
        .is_some_and(|(word, _)| word == "alter");
    let mut with = Vec::new();
    if source["topic"] != source["name"] {
        with.push(format!(
            "KAFKA_TOPIC={}",
            quoted_text(text(&source["topic"]))
        ));
    }
    if source["valueFormat"] != "JSON" {
        with.push(format!(
            "VALUE_FORMAT={}",
            quoted_text(text(&source["valueFormat"]))
        ));
    }
    match words(rest).nth(1) {
        Some((word, span)) if is_altered && word == "as" && !with.is_empty() => {
            let (name, query) = rest.split_at(span.start);
            format!("CREATE {kind} {name}WITH ({}) {query}", with.join(", "))
        }
        _ => format!("CREATE {kind} {rest}"),
    }
}

fn type_statement(name: &str, definition: &dyn std::fmt::Display) -> String {
    format!("CREATE TYPE {} AS {definition};", quoted(name))
}

/// Formats a type of the REST API as SQL.
fn type_text(schema: &Value) -> String {
    let field = |field: &Value| {
        format!(
            "{} {}",
            quoted(text(&field["name"])),
            type_text(&field["schema"])
        )
    };
    match text(&schema["type"]) {
        "ARRAY" => format!("ARRAY<{}>", type_text(&schema["memberSchema"])),
        "MAP" => format!("MAP<STRING, {}>", type_text(&schema["memberSchema"])),
        "STRUCT" => format!(
            "STRUCT<{}>",
            Vec::from_iter(items(&schema["fields"]).map(field)).join(", ")
        ),
        "DECIMAL" => format!(
            "DECIMAL({}, {})",
            schema["parameters"]["precision"], schema["parameters"]["scale"]
        ),
        other => other.to_owned(),
    }
}

/// Writes a file for each type, stream and table.
pub(in crate::everyday::pipeline) fn export(
    topics: &BTreeMap<String, Existing>,
    services: &dyn Services,
    texts: &mut Texts,
) -> Result<Exported> {
    let catalog = Catalog::fetch(true, services)?;
    for (name, definition) in &catalog.types {
        *texts.entry("sql/types.sql".to_owned()).or_default() +=
            &(type_statement(name, definition) + "\n");
    }

    let mut exported = Exported::default();
    for source in catalog
        .sources
        .values()
        .filter(|it| !it.topic.ends_with("ksql_processing_log"))
    {
        if source.has_query() {
            exported.outputs.insert(source.topic.clone());
            if catalog.makes_topic(source, topics) {
                exported.made.insert(source.topic.clone());
            }
        }
        let retention = topics
            .get(&source.topic)
            .and_then(|topic| topic.effective(RETENTION));
        let retaining = retention.and_then(|ms| with_retention(&source.statements, ms));
        if retaining.is_some() {
            exported.retained.insert(source.topic.clone());
        }
        let statements = retaining.as_ref().unwrap_or(&source.statements);

        let mut settings = catalog.settings_of(source).cloned().unwrap_or_default();
        settings.retain(|key, value| key != START || value != "earliest");
        let mut inserts = Vec::from_iter(catalog.inserts_into(&source.name));
        inserts.sort_by_key(|query| &query.statement);
        let mut file = with_settings(statements, &settings, inserts.is_empty());
        for query in inserts {
            let mut settings = query.settings.clone();
            settings.remove(START);
            file += &format!("\n{}", with_settings(&query.statement, &settings, false));
        }

        let name = if quoted(&source.name) == source.name {
            source.name.to_lowercase()
        } else {
            source.name.clone()
        };
        *texts
            .entry(format!("sql/{}.sql", escape_name(&name)))
            .or_default() += &file;
    }
    Ok(exported)
}

/// Puts a statement after the `SET`s of its settings. Unless it `is_last`, they end after it.
fn with_settings(statement: &str, settings: &BTreeMap<String, String>, is_last: bool) -> String {
    let mut script = String::new();
    for (key, value) in settings {
        script += &format!("SET {}={};\n", quoted_text(key), quoted_text(value));
    }
    script += statement.trim().trim_end_matches(';');
    script += ";\n";
    if !is_last {
        script.extend(
            settings
                .keys()
                .map(|key| format!("UNSET {};\n", quoted_text(key))),
        );
    }
    script
}
