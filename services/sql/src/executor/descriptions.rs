//! `DESCRIBE` and `EXPLAIN`.

use serde_json::{Value as Json, json};

use super::{Executor, Found, Host, Permission};
use crate::bounded::Options;
use crate::catalog::{Column, PersistentQuery, Role, Source, VIEW_DIALECT, VIEW_TIME_ZONE};
use crate::entity::{self, explained, fields};
use crate::syntax::{Dialect, Name, Select, SourceKind, Statement};
use crate::{Error, Notice};

impl<H: Host> Executor<'_, H> {
    /// Executes `DESCRIBE` for a stream, table or topic, and returns ksqlDB's `sourceDescription`
    /// response.
    pub(super) async fn describe(&self, name: &Name, extended: bool) -> Result<Json, H::Error> {
        let Found {
            source,
            sampled,
            notice,
            ..
        } = self.find(name).await?;
        self.host.need(Permission::Describe(&source.topic)).await?;

        let mut description = self.source_description(&source, extended).await?;
        if sampled.is_some() {
            description["type"] = "TOPIC".into();
        }

        let warnings = Json::from_iter(notice.map(|message| json!({"message": message})));
        Ok(
            json!({"@type": "sourceDescription", "sourceDescription": description, "warnings": warnings}),
        )
    }

    /// Executes `DESCRIBE STREAMS` or `DESCRIBE TABLES`, and returns its JSON response.
    pub(super) async fn describe_all(
        &self,
        kind: SourceKind,
        extended: bool,
    ) -> Result<Json, H::Error> {
        let mut descriptions = Vec::new();
        for source in self.sources(kind).await? {
            descriptions.push(self.source_description(source, extended).await?);
        }
        Ok(json!({"@type": "source_descriptions", "sourceDescriptions": descriptions}))
    }

    /// Builds the `DESCRIBE` result for a stream or table. The queries that read or write it are
    /// listed only if the caller has Describe permission on the cluster, since their text names
    /// other topics.
    async fn source_description(&self, source: &Source, extended: bool) -> Result<Json, H::Error> {
        // The texts of queries name other topics.
        let sees_queries = self.host.need(Permission::DescribeCluster).await.is_ok();
        let mut readers = Vec::new();
        let mut writers = Vec::new();
        if sees_queries {
            readers.extend(self.host.catalog().readers_of(&source.name));
            writers.extend(self.host.catalog().writers_of(&source.name));
        }

        let mut shape = None;
        let mut offsets = Vec::new();
        if extended {
            shape = self
                .host
                .facts(&source.topic)
                .await?
                .map(|facts| (facts.partitions as usize, facts.replicas as usize));
            for query in &writers {
                offsets.extend(self.host.offsets(query).await);
            }
        }

        let skipped = Vec::from_iter(
            readers
                .iter()
                .chain(&writers)
                .filter_map(|query| self.host.skipped(query)),
        );
        let mut description = entity::described(
            source,
            extended,
            shape.unwrap_or_default(),
            [&readers, &writers],
            |query| self.state(query),
        );
        description["queryOffsetSummaries"] = offsets.into();
        description["errorStats"] = skipped.join("\n").into();
        Ok(description)
    }

    /// Runs `EXPLAIN` for the running query `id`, and returns its description as JSON.
    pub(super) async fn explain_query(&self, id: &Name) -> Result<Json, H::Error> {
        for (push_id, text) in self.visible_push_queries().await {
            if push_id.eq_ignore_ascii_case(&id.text) {
                let mut description = explained(&push_id, &text, None);
                description["state"] = "RUNNING".into();
                return Ok(query_description(description, "PUSH"));
            }
        }

        let queries = self.persistent_queries().await?;
        let unknown = || {
            Error::unknown("query", &id.text, queries.iter().map(|query| &*query.id)).at(id.span)
        };
        let query = queries
            .iter()
            .find(|query| query.id == id.text)
            .ok_or_else(unknown)?;
        Ok(query_description(
            self.persistent_query_description(query),
            "PERSISTENT",
        ))
    }

    /// Builds the description of a persistent query, with its plan, state and errors.
    pub(super) fn persistent_query_description(&self, query: &PersistentQuery) -> Json {
        let mut description = explained(&query.id, &query.statement, query.explain().ok().as_ref());
        description["queryType"] = "PERSISTENT".into();
        description["state"] = self.state(query).into();
        description["overriddenProperties"] = Json::from_iter(query.settings.iter());
        if let Some((Dialect::Postgres, zone, _)) = query.view.as_ref().map(|view| view.session()) {
            description["overriddenProperties"][VIEW_DIALECT] = "postgres".into();
            if let Some(zone) = zone.as_deref().filter(|zone| *zone != "UTC") {
                description["overriddenProperties"][VIEW_TIME_ZONE] = zone.into();
            }
        }
        if let Some(status) = self.host.status(query) {
            let error = |(ms, message)| json!({"timestamp": ms, "errorMessage": message, "type": "UNKNOWN"});
            description["queryErrors"] = status.errors.into_iter().map(error).collect();
            description["ksqlHostQueryStatus"] = json!({status.server: description["state"]});
            description["consumerGroupId"] = status.group.into();
        }

        let notices = self.host.notices(query);
        if !notices.is_empty() {
            let notice = |notice: &Notice| match notice {
                Notice::Builds(percent) => {
                    json!({"type": "BUILDING", "message": notice.to_string(), "percent": percent})
                }
                _ => json!({"type": "WAITING", "message": notice.to_string()}),
            };
            description["queryNotices"] = notices.iter().map(notice).collect();
        }
        description
    }

    /// Runs `EXPLAIN`: plans the statement without executing it, and returns the query's
    /// description.
    pub(super) async fn explain(&self, statement: &Statement) -> Result<Json, H::Error> {
        self.host.need(Permission::DescribeCluster).await?;
        let text = statement.to_string();
        let catalog = self.host.visible_catalog().await?;
        let undeclared = self.undeclared(Some(statement)).await?;
        let plan = self
            .with_planning_context(&catalog, statement, &undeclared, |catalog, request| {
                catalog.explain(statement, &text, request)
            })
            .await?;
        let kind = if matches!(statement, Statement::Query(_)) {
            "PUSH"
        } else {
            "PERSISTENT"
        };
        Ok(query_description(explained("", &text, Some(&plan)), kind))
    }

    /// Explains a bounded query, which has a plan but no topology.
    pub(super) async fn explain_bounded(
        &self,
        select: &Select,
        text: &str,
    ) -> Result<Json, H::Error> {
        self.host.need(Permission::DescribeCluster).await?;
        let query = self.bounded(select).await?;
        let inputs = query
            .relations
            .iter()
            .map(|relation| relation.input(self.host.environment().registry))
            .collect();
        let options = Options {
            memory_bytes_max: 0,
            now_ms: (self.host.environment().now_ms)(),
            seed: 0,
        };
        let plan = self.host.compute(|| query.plan(inputs, options))?;
        let columns = query
            .columns(&plan)
            .into_iter()
            .map(|(name, ty)| Column::new(name, ty.to_ksql_type().with_precisions(), Role::Value));

        let mut description = explained(
            "",
            &select
                .as_query()
                .map_or(text.to_owned(), |query| format!("{query};")),
            None,
        );
        description["fields"] = fields(&Vec::from_iter(columns));
        description["executionPlan"] = plan.explain().join("\n").into();
        description["sources"] = select
            .relations()
            .iter()
            .map(|relation| relation.name.text.as_str())
            .collect();
        Ok(query_description(description, "PULL"))
    }
}

/// Wraps a query's description in the `queryDescription` response entity, with `kind` as its query
/// type.
fn query_description(mut description: Json, kind: &str) -> Json {
    description["queryType"] = kind.into();
    json!({"@type": "queryDescription", "queryDescription": description})
}
