//! The types, streams, tables and queries that a SQL server has, and their files.

use std::collections::{BTreeMap, BTreeSet};

use ottla_sql::syntax::{CustomTypes, quoted, quoted_text, words};
use serde_json::Value;

use super::declaration::{Declaration, Kind, split_head};
use super::{START, new_type, run};
use crate::everyday::Result;
use crate::everyday::pipeline::folder::{Texts, escape_name};
use crate::everyday::pipeline::services::{Services, items, strings, text};

pub(super) struct Catalog {
    pub(super) types: CustomTypes,
    pub(super) sources: BTreeMap<String, Source>,
    pub(super) queries: Vec<Query>,
    pub(super) topics: BTreeSet<String>,
}

/// A stream or table.
pub(super) struct Source {
    name: String,
    topic: String,
    /// The text that makes it as it is now.
    pub(super) statements: String,
    /// Whether the user may see the queries, and none of them writes it.
    has_no_writer: bool,
}

pub(super) struct Query {
    pub(super) id: String,
    pub(super) sink: String,
    pub(super) statement: String,
    settings: BTreeMap<String, String>,
    /// Whether it has failed, or is still building its table.
    pub(super) is_unsettled: bool,
}

impl Catalog {
    /// Fetches the catalogue. A user who may not list the queries gets none, unless `needs_queries`.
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
        let queries = Vec::from_iter(persistent.map(|query| Query {
            id: text(&query["id"]).to_owned(),
            sink: text(&query["sinks"][0]).to_owned(),
            statement: text(&query["statementText"]).to_owned(),
            settings: strings(&query["overriddenProperties"]),
            is_unsettled: query["state"] == "ERROR"
                || query["state"] != "PAUSED" && build_notice(query).is_some(),
        }));

        let mut sources = BTreeMap::new();
        for description in (0..2).flat_map(|index| items(&lists[index]["sourceDescriptions"])) {
            let name = text(&description["name"]).to_owned();
            let source = Source {
                name: name.clone(),
                topic: text(&description["topic"]).to_owned(),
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

/// Writes a file for each type, stream and table, and returns the topics that queries have made.
pub(in crate::everyday::pipeline) fn export(
    services: &dyn Services,
    texts: &mut Texts,
) -> Result<BTreeSet<String>> {
    let catalog = Catalog::fetch(true, services)?;
    for (name, definition) in &catalog.types {
        *texts.entry("sql/types.sql".to_owned()).or_default() +=
            &(type_statement(name, definition) + "\n");
    }

    let mut outputs = BTreeSet::new();
    for source in catalog
        .sources
        .values()
        .filter(|it| !it.topic.ends_with("ksql_processing_log"))
    {
        if source.has_query() {
            outputs.insert(source.topic.clone());
        }

        let mut settings = catalog.settings_of(source).cloned().unwrap_or_default();
        settings.retain(|key, value| key != START || value != "earliest");
        let mut inserts = Vec::from_iter(catalog.inserts_into(&source.name));
        inserts.sort_by_key(|query| &query.statement);
        let mut file = with_settings(&source.statements, &settings, inserts.is_empty());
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
    Ok(outputs)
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
