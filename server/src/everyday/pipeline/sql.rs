//! `sql/*.sql`: types, streams, tables, views and the queries that insert into streams.

mod catalog;
mod declaration;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_sql::catalog::{VIEW_DIALECT, VIEW_TIME_ZONE};
use ottla_sql::syntax::{CustomTypes, Statement, quoted, split};
use serde_json::{Value, json};

use self::catalog::Catalog;
pub(super) use self::catalog::{Exported, export};
use self::declaration::{Declaration, Kind, named_topic, tokens};
use super::Step;
use super::folder::Folder;
use super::services::{Api, Progress, Services, items, once_ready, text, until};
use crate::everyday::{Result, missing, say};

/// A query's start matters only when it is created, so it is never compared.
const START: &str = "auto.offset.reset";

#[derive(Default)]
pub(super) struct Declarations {
    types: CustomTypes,
    /// Each stands after those that it reads or writes.
    ordered: Vec<Declaration>,
}

/// The things of the same folder that statements may read.
pub(super) struct Inputs<'a> {
    pub(super) topics: BTreeSet<&'a str>,
    pub(super) has_sources: bool,
    pub(super) has_schemas: bool,
}

pub(super) fn read(folder: &Folder) -> Result<Declarations> {
    // A type may stand in any file, and name further types.
    let mut types = CustomTypes::new();
    let pieces = Vec::from_iter(folder.files("sql").flat_map(|file| split(&file.text)));
    while let Some((name, definition)) =
        pieces.iter().find_map(|piece| new_type(piece.text, &types))
    {
        types.insert(name, definition);
    }

    let mut unordered = Vec::<Declaration>::new();
    for file in folder.files("sql") {
        for declaration in declaration::read(file, &types)? {
            if let Some(other) = unordered
                .iter()
                .find(|other| other.is_same_thing(&declaration))
            {
                return Err(declaration.blame(format!("{} declares this too", other.place)));
            }
            unordered.push(declaration);
        }
    }

    let mut ordered = Vec::new();
    while let Some(first) = unordered.first() {
        let is_free = |one: &Declaration| unordered.iter().all(|other| !one.depends_on(other));
        let index = unordered
            .iter()
            .position(is_free)
            .ok_or_else(|| first.blame("it reads a circle of statements that read each other"))?;
        ordered.push(unordered.remove(index));
    }
    Ok(Declarations { types, ordered })
}

fn new_type(statement: &str, known: &CustomTypes) -> Option<(String, ottla_sql::Type)> {
    match ottla_sql::syntax::parse(statement, known) {
        Ok(Statement::CreateType {
            name, definition, ..
        }) if !known.contains_key(&name.text) => Some((name.text, definition)),
        _ => None,
    }
}

impl Declarations {
    /// Returns the topics that queries create and write.
    pub(super) fn outputs(&self) -> BTreeSet<&str> {
        let outputs = self
            .ordered
            .iter()
            .filter(|it| matches!(it.kind, Kind::Derived(_)));
        outputs.filter_map(|it| it.topic.as_deref()).collect()
    }

    /// Returns each topic that a `RETENTION_MS` applies to, with its value and its place.
    pub(super) fn retentions(&self) -> impl Iterator<Item = (&str, i64, &str)> {
        let all = self.ordered.iter();
        all.filter_map(|it| Some((it.topic.as_deref()?, it.retention_ms?, &*it.place)))
    }

    /// Returns the topics of all streams and tables.
    pub(super) fn topics(&self) -> BTreeSet<&str> {
        self.ordered
            .iter()
            .filter_map(|it| it.topic.as_deref())
            .collect()
    }

    pub(super) fn plan<'a>(
        &'a self,
        inputs: &Inputs<'_>,
        services: &'a dyn Services,
    ) -> Result<Vec<Step<'a>>> {
        let mut steps = Vec::new();
        if self.ordered.is_empty() && self.types.is_empty() {
            return Ok(steps);
        }

        let has_inserts = self.ordered.iter().any(|it| it.kind == Kind::Insert);
        let catalog = Catalog::fetch(has_inserts, services)?;
        for (name, definition) in self
            .types
            .iter()
            .filter(|(name, it)| catalog.types.get(*name) != Some(it))
        {
            let name = quoted(name);
            let statements =
                format!("DROP TYPE IF EXISTS {name}; CREATE TYPE {name} AS {definition};");
            steps.push(Step::new(format!("Define the type {name}"), move || {
                run(&statements, &BTreeMap::new(), services).map(drop)
            }));
        }

        let has_new_types = !steps.is_empty();
        let mut pending = Vec::<&Declaration>::new();
        for declaration in &self.ordered {
            let has_new_input = pending.iter().any(|other| declaration.depends_on(other));
            let Some(change) = self.change(declaration, &catalog)? else {
                steps.extend(plan_recovery(declaration, &catalog, services));
                if let Some(step) = plan_star(declaration, has_new_input, &catalog, services) {
                    steps.push(step);
                    pending.push(declaration);
                }
                continue;
            };

            if !inputs.has_sources {
                self.check_names(declaration, inputs, &catalog)?;
            }
            let is_known = |name: &String| {
                catalog.has_source(name) || !inputs.has_schemas && catalog.has_topic(name)
            };
            let is_checkable =
                !has_new_input && !has_new_types && declaration.reads.iter().all(is_known);
            if is_checkable && declaration.kind != Kind::Declared {
                run(
                    &format!("EXPLAIN {}", change.statements),
                    &declaration.settings,
                    services,
                )
                .map_err(|why| declaration.blame(why))?;
            }

            // An insert begins at the end of its sources, which may have got records by then.
            let mut settings = declaration.settings.clone();
            if declaration.kind == Kind::Insert && has_new_input {
                settings
                    .entry(START.to_owned())
                    .or_insert_with(|| "earliest".to_owned());
            }
            let has_sources = inputs.has_sources;
            steps.push(Step::new(change.summary, move || {
                let response =
                    once_ready(has_sources, || run(&change.statements, &settings, services));
                complete(declaration, response, services)
            }));
            pending.push(declaration);
        }
        Ok(steps)
    }

    /// Returns the statements that make the cluster's stream or table the declared one, if any.
    fn change(&self, declaration: &Declaration, catalog: &Catalog) -> Result<Option<Change>> {
        let Declaration { name, noun, .. } = declaration;
        let change = |verb: &str, statements| {
            Some(Change {
                summary: format!("{verb} the {noun} {name}"),
                statements,
            })
        };
        if declaration.kind == Kind::Insert {
            let is_declared = |query: &&catalog::Query| {
                self.ordered
                    .iter()
                    .any(|it| tokens(&query.statement) == tokens(&it.text()))
            };
            let mut inserts = catalog.inserts_into(name);
            if inserts
                .clone()
                .any(|query| tokens(&query.statement) == tokens(&declaration.text()))
            {
                return Ok(None);
            }
            if let Some(other) = inserts.find(|query| !is_declared(query)) {
                let id = &other.id;
                return Err(declaration.blame(format!("the query {id} inserts into {name} too, and no file has it. Export it, or TERMINATE {id};")));
            }
            return Ok(change("Start a query into", declaration.text()));
        }

        let Some(existing) = catalog.sources.get(name) else {
            return Ok(change("Create", declaration.text()));
        };
        if named_topic(&declaration.text()).is_some_and(|topic| topic != existing.topic) {
            let topic = &existing.topic;
            return Err(declaration.blame(format!(
                "the {noun} {name} has the topic {topic}, which cannot be changed. DROP it first"
            )));
        }
        let has_same_settings = {
            let stored = catalog.settings_of(existing);
            let keys = declaration
                .settings
                .keys()
                .map(String::as_str)
                .chain([VIEW_DIALECT, VIEW_TIME_ZONE]);
            let mut compared = keys.filter(|key| *key != START);
            stored.is_none_or(|stored| {
                compared.all(|key| stored.get(key) == declaration.settings.get(key))
            })
        };
        let stored = Vec::from_iter(
            split(&existing.statements)
                .iter()
                .map(|piece| tokens(piece.text)),
        );
        let wanted = Vec::from_iter(
            declaration
                .statements
                .iter()
                .map(|statement| tokens(statement)),
        );

        Ok(match wanted.strip_prefix(&*stored) {
            Some([]) if has_same_settings && !existing.has_lost_its_query(declaration) => None,
            Some([_, ..]) if !stored.is_empty() => change(
                "Add columns to",
                declaration.statements[stored.len()..].join("\n"),
            ),
            _ if declaration.kind == Kind::Derived(ottla_sql::syntax::SourceKind::Table) => {
                change("Rebuild", declaration.replacement())
            }
            _ => change("Replace", declaration.replacement()),
        })
    }

    /// Fails if a statement reads something that neither the cluster nor the folder has.
    fn check_names(
        &self,
        declaration: &Declaration,
        inputs: &Inputs<'_>,
        catalog: &Catalog,
    ) -> Result<()> {
        let mut known = Vec::from_iter(catalog.sources.keys().chain(&catalog.topics).cloned());
        known.extend(
            self.ordered
                .iter()
                .filter(|it| it.kind != Kind::Insert)
                .map(|it| it.name.clone()),
        );
        known.extend(
            inputs
                .topics
                .iter()
                .chain(&self.topics())
                .map(|topic| (*topic).to_owned()),
        );

        // A name with a dot may stand for a captured table.
        let is_known = |name: &&String| {
            name.contains('.') || known.iter().any(|it| it.eq_ignore_ascii_case(name))
        };
        match declaration.reads.iter().find(|name| !is_known(name)) {
            Some(name) => Err(declaration.blame(missing("stream, table or topic", name, &known))),
            None => Ok(()),
        }
    }
}

struct Change {
    summary: String,
    statements: String,
}

/// Prints the warnings of a statement's response, and waits until its query works.
fn complete(
    declaration: &Declaration,
    response: Result<Value>,
    services: &dyn Services,
) -> Result<()> {
    let response = response.map_err(|why| declaration.blame(why))?;
    for warning in items(&response).flat_map(|result| items(&result["warnings"])) {
        say(&declaration.blame(text(&warning["message"])));
    }
    let id = items(&response).find_map(|result| result["commandStatus"]["queryId"].as_str());
    id.map_or(Ok(()), |id| {
        await_query(id, services).map_err(|why| declaration.blame(why))
    })
}

/// Plans to run an unchanged statement again if its `*` stands for further columns by then. Those
/// of topics and captured tables are no part of a folder, and do not count.
fn plan_star<'a>(
    declaration: &'a Declaration,
    has_new_input: bool,
    catalog: &Catalog,
    services: &'a dyn Services,
) -> Option<Step<'a>> {
    let Declaration {
        name,
        noun,
        reads,
        settings,
        ..
    } = declaration;
    if !declaration.has_star() || !reads.iter().any(|read| catalog.has_source(read)) {
        return None;
    }
    let columns = catalog.sources.get(name)?.columns.clone();
    let lacks_columns = move || {
        let explained = run(
            &format!("EXPLAIN {}", declaration.replacement()),
            settings,
            services,
        );
        let explained = explained.unwrap_or_default();
        let mut fields = items(&explained[0]["queryDescription"]["fields"]);
        fields.any(|field| !columns.contains(text(&field["name"])))
    };

    let summary = format!("Give the {noun} {name} any new columns of its sources");
    (has_new_input || lacks_columns()).then(|| {
        Step::new(summary, move || {
            if !lacks_columns() {
                return Ok(());
            }
            complete(
                declaration,
                run(&declaration.replacement(), settings, services),
                services,
            )
        })
    })
}

/// Plans to wait for an unchanged query that has failed or is still building, as after an
/// interrupted run.
fn plan_recovery<'a>(
    declaration: &'a Declaration,
    catalog: &Catalog,
    services: &'a dyn Services,
) -> Option<Step<'a>> {
    let query = catalog
        .queries
        .iter()
        .find(|query| query.sink == declaration.name && query.is_unsettled)?;
    let id = query.id.clone();
    let summary = format!("Wait until the query of {} works", declaration.name);
    Some(Step::new(summary, move || {
        await_query(&id, services).map_err(|why| declaration.blame(why))
    }))
}

/// Waits until a query runs, and has built the table that it replaces.
fn await_query(id: &str, services: &dyn Services) -> Result<()> {
    until(Duration::MAX, || {
        let response = run(
            &format!("EXPLAIN {};", quoted(id)),
            &BTreeMap::new(),
            services,
        )?;
        let query = &response[0]["queryDescription"];
        if query["state"] == "ERROR" {
            return Err(format!(
                "the query {id} has failed: {}",
                text(&query["queryErrors"][0]["errorMessage"])
            ));
        }
        Ok(match catalog::build_notice(query) {
            Some(notice) if query["state"] != "PAUSED" => {
                Progress::Waiting(format!("{id}: {notice}"))
            }
            _ => Progress::Done(()),
        })
    })
}

fn run(
    statements: &str,
    settings: &BTreeMap<String, String>,
    services: &dyn Services,
) -> Result<Value> {
    services.call(
        Api::Sql,
        "POST",
        "ksql",
        &json!({"ksql": statements, "streamsProperties": settings}),
    )
}
