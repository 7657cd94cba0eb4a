//! The relations of a bounded query, and the places that their records come from.

use std::sync::Arc;

use ottla_http::Operation;
use ottla_link::process::now_ms;
use ottla_sql::bounded::{Input, Options, Plan};
use ottla_sql::catalog::Source;
use ottla_sql::run::Materialization;
use ottla_sql::syntax::{Query, Relation, quoted};
use ottla_sql::{Type, Value};
use tokio::task::block_in_place;

use super::{information, no_pg_catalog, sources};
use crate::context::{Context, seed};
use crate::error::{Error, Result};
use crate::scan::{self, Spans};
use crate::server::shares::Shares;

/// The fields that a notice names.
const NAMED_MAX: usize = 10;

#[derive(Clone)]
pub(super) struct Inputs {
    pub query: Query,
    relations: Vec<(Input, Feed)>,
    /// The undeclared topics that have records beyond their samples, by their positions.
    pub guesses: Vec<(usize, Source)>,
    pub notices: Vec<String>,
}

#[derive(Clone)]
pub(super) enum Feed {
    Topic(Spans),
    /// They can be read once.
    Stores(Arc<tokio::sync::Mutex<Shares>>),
    Rows(Vec<Vec<Value>>),
}

impl Inputs {
    pub(super) async fn open(context: &Context, query: &Query) -> Result<Self> {
        let mut inputs =
            Self { query: query.clone(), relations: Vec::new(), guesses: Vec::new(), notices: Vec::new() };
        for relation in query.relations() {
            let opened = open(context, relation, &mut inputs).await?;
            inputs.relations.push(opened);
        }
        Ok(inputs)
    }

    pub(super) fn plan(&self, context: &Context) -> Result<Plan> {
        let options = Options { memory_bytes_max: context.memory_bytes_max, now_ms: now_ms(), seed: seed() };
        let inputs = self.relations.iter().map(|(input, _)| input.clone()).collect();
        let plan = block_in_place(|| Plan::new(&self.query, inputs, options));
        let mut plan = plan.map_err(|error| Error::from(error).with_notices(&self.notices))?;
        context.server().inspect(|server| plan.share_memory(Arc::clone(&server.transient.memory)));
        Ok(plan)
    }

    pub(super) fn columns(&self, plan: &Plan) -> Vec<(String, Type)> {
        // Clients of PostgreSQL look for the columns of its views in lower case.
        let is_view = self.query.from.as_ref().is_some_and(is_view);
        plan.columns()
            .iter()
            .map(|(name, ty)| (if is_view { name.to_lowercase() } else { name.clone() }, ty.clone()))
            .collect()
    }

    /// In the order of the plan's scans.
    pub(super) async fn feeds(&self, context: &Context, plan: &Plan) -> Result<Vec<Feed>> {
        let mut feeds = Vec::new();
        for it in plan.scans() {
            feeds.push(match self.relations[it.input].1.clone() {
                Feed::Topic(spans) => Feed::Topic(
                    scan::narrow(&context.clients.admin()?, spans, &it.partitions, &it.offsets, it.from_ms)
                        .await?,
                ),
                other => other,
            });
        }
        Ok(feeds)
    }

    /// A query that looks at every field of one relation, and gives no rows.
    pub(super) fn survey(&self, position: usize) -> Self {
        let parsed = ottla_sql::syntax::parse("SELECT * FROM t WHERE ROWOFFSET IS NULL", &Default::default());
        let Ok(ottla_sql::syntax::Statement::Query(query)) = parsed else { unreachable!("it is a query") };
        Self {
            query: *query,
            relations: vec![self.relations[position].clone()],
            guesses: Vec::new(),
            notices: Vec::new(),
        }
    }

    /// Takes the columns that a run has found, and names those that have changed.
    pub(super) fn widen(
        &mut self,
        context: &Context,
        found: impl Iterator<Item = (usize, Source)>,
    ) -> Vec<String> {
        let mut changed = Vec::new();
        for (position, wider) in found {
            let known = self.guesses.iter_mut().find(|(at, _)| *at == position);
            if let (Some((_, known)), (input, Feed::Topic(spans))) = (known, &mut self.relations[position]) {
                let columns = wider.columns.iter().filter(|column| !known.columns.contains(column));
                changed.extend(columns.take(NAMED_MAX).map(|column| quoted(&column.name).to_string()));
                *input =
                    Input::topic(wider.clone(), context.registry.clone()).with_records(scan::count(spans));
                *known = wider;
            }
        }
        changed
    }

    /// Makes the stores readable again.
    pub(super) async fn rewind(&mut self, context: &Context) -> Result {
        for (position, relation) in self.query.clone().relations().enumerate() {
            if matches!(self.relations[position].1, Feed::Stores(_)) {
                self.relations[position] = open(context, relation, &mut self.clone()).await?;
            }
        }
        Ok(())
    }
}

fn is_view(relation: &Relation) -> bool {
    relation.schema.as_ref().is_some_and(|schema| schema.text.eq_ignore_ascii_case("information_schema"))
}

async fn open(context: &Context, relation: &Relation, inputs: &mut Inputs) -> Result<(Input, Feed)> {
    let Inputs { query, relations, guesses, notices } = inputs;
    match relation.schema.as_ref().filter(|schema| !schema.text.eq_ignore_ascii_case(crate::postgres::SCHEMA))
    {
        None => {}
        Some(_) if is_view(relation) => {
            let view = information::view(context, &relation.name, query).await?;
            return Ok((Input::rows(view.columns), Feed::Rows(view.rows)));
        }
        Some(schema) if schema.text.eq_ignore_ascii_case("pg_catalog") => return Err(no_pg_catalog()),
        Some(schema) => {
            let name = format!("{}.{}", schema.text, relation.name.text);
            let sentence =
                format!("There is no schema {}. A topic with a dot is written `{name}`.", schema.text);
            return Err(ottla_sql::Error::invalid(sentence).at(schema.span).into());
        }
    }
    let found = sources::find(context, &relation.name).await?;
    let (source, registry) = (found.source, context.registry.clone());
    notices.extend(found.notice);
    context.need_on_topic(Operation::Read, &source.topic).await?;
    if found.is_declared
        && let Some(shares) = stores(context, &source, query).await
    {
        return Ok((
            Input::materialized(Materialization::source(&source), None),
            Feed::Stores(Arc::new(shares.into())),
        ));
    }
    let spans = scan::spans_of(&context.clients.admin()?, &source.topic).await?;
    if !found.is_declared && scan::count(&spans) > found.sampled {
        guesses.push((relations.len(), source.clone()));
    }
    let input =
        if found.is_declared { Input::source(source, registry) } else { Input::topic(source, registry) };
    Ok((input.with_records(scan::count(&spans)), Feed::Topic(spans)))
}

/// The stores of a table that a query keeps. While they move between servers, its topic serves.
async fn stores(context: &Context, table: &Source, query: &Query) -> Option<Shares> {
    let (access, catalog) =
        (context.access.as_ref()?, Arc::clone(&context.server()?.commands.read().catalog));
    let keeper =
        catalog.writers_of(&table.name).find(|query| query.is_materialized() && query.sink == *table)?;
    if query.needs_records() { None } else { Shares::open(access, keeper, query).await }
}
