//! `SHOW`. A caller sees the streams and tables whose topics it may describe.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::{Executor, Host, Permission};
use crate::catalog::{PersistentQuery, Source};
use crate::entity;
use crate::syntax::{Show, SourceKind};
use crate::topics::is_internal;

impl<H: Host> Executor<'_, H> {
    /// Executes a `SHOW` statement, and returns its JSON response.
    pub(super) async fn show(&self, show: Show) -> Result<Json, H::Error> {
        Ok(match show {
            Show::Topics { all, extended } => self.show_topics(all, extended).await?,
            Show::Sources {
                kind,
                extended: true,
            } => self.describe_all(kind, true).await?,
            Show::Sources { kind, .. } => entity::sources(kind, self.sources(kind).await?),
            Show::Queries { extended } => self.show_queries(extended).await?,
            Show::Functions => entity::functions(),
            Show::Types => entity::types(self.host.catalog()),
            _ => self
                .host
                .need(Permission::DescribeCluster)
                .await
                .map(|()| self.show_properties())?,
        })
    }

    /// Returns the streams or tables that the caller may see.
    pub(super) async fn sources(&self, kind: SourceKind) -> Result<Vec<&Source>, H::Error> {
        let mut sources: Vec<_> = self
            .host
            .catalog()
            .sources()
            .filter(|source| source.kind == kind)
            .collect();
        if self.host.has_logins() {
            let topics = self.host.topics().await?;
            sources.retain(|source| topics.contains_key(&source.topic));
        }
        Ok(sources)
    }

    /// Executes `SHOW TOPICS`. `all` includes the internal topics, and `extended` adds each topic's
    /// numbers of consumers and groups.
    async fn show_topics(&self, all: bool, extended: bool) -> Result<Json, H::Error> {
        let consumers = if extended {
            self.host.consumers().await?
        } else {
            BTreeMap::new()
        };
        let topics = self
            .host
            .topics()
            .await?
            .into_iter()
            .filter(|(name, _)| all || !is_internal(name));
        let topics = topics.map(|(name, replicas)| {
            let mut listed = json!({"name": name, "replicaInfo": replicas});
            if extended {
                let (members, groups) = consumers.get(&name).copied().unwrap_or_default();
                listed["consumerCount"] = members.into();
                listed["consumerGroupCount"] = groups.into();
            }
            listed
        });

        let kind = if extended {
            "kafka_topics_extended"
        } else {
            "kafka_topics"
        };
        Ok(json!({"@type": kind, "topics": Json::from_iter(topics)}))
    }

    /// Returns all persistent queries to a caller with Describe on the cluster, and else the
    /// caller's own.
    pub(super) async fn persistent_queries(&self) -> Result<Vec<&PersistentQuery>, H::Error> {
        let Err(refusal) = self.host.need(Permission::DescribeCluster).await else {
            return Ok(self.host.catalog().queries().collect());
        };
        let user = self.host.user();
        let own: Vec<_> = self
            .host
            .catalog()
            .queries()
            .filter(|query| user.is_some() && query.owner == user)
            .collect();
        if own.is_empty() {
            Err(refusal)
        } else {
            Ok(own)
        }
    }

    async fn show_queries(&self, extended: bool) -> Result<Json, H::Error> {
        let queries = self.persistent_queries().await?.into_iter();
        if extended {
            let described: Json = queries
                .map(|query| self.persistent_query_description(query))
                .collect();
            return Ok(json!({"@type": "query_descriptions", "queryDescriptions": described}));
        }

        let pushes = self.visible_push_queries().await;
        let pushes = pushes.into_iter().map(|(id, text)| {
            json!({
                "id": id, "queryString": text, "queryType": "PUSH", "sinks": [], "sinkKafkaTopics": [],
                "state": "RUNNING", "statusCount": {"RUNNING": 1},
            })
        });
        let listed = queries
            .map(|query| entity::running(query, self.state(query)))
            .chain(pushes);
        Ok(json!({"@type": "queries", "queries": Json::from_iter(listed)}))
    }

    /// Returns the id and the text of each push query, if the user may see those of all users.
    pub(super) async fn visible_push_queries(&self) -> Vec<(String, String)> {
        if self.host.need(Permission::DescribeCluster).await.is_ok() {
            self.host.push_queries()
        } else {
            Vec::new()
        }
    }

    /// Returns a persistent query's state as `RUNNING`, `PAUSED` or `ERROR`. It is `UNKNOWN` if no
    /// SQL server reports the query's status.
    pub(super) fn state(&self, query: &PersistentQuery) -> &'static str {
        match self.host.status(query) {
            _ if query.is_paused => "PAUSED",
            Some(status) if status.has_failed => "ERROR",
            Some(_) => "RUNNING",
            None => "UNKNOWN",
        }
    }

    /// Builds the response to `SHOW PROPERTIES`: the effective settings, and the names of those
    /// that the session overrides.
    fn show_properties(&self) -> Json {
        let full = |key: &str| {
            if key.starts_with("ksql.") {
                key.to_owned()
            } else {
                format!("ksql.streams.{key}")
            }
        };
        let mut all = BTreeMap::from([(full("auto.offset.reset"), "latest".to_owned())]);
        all.extend(self.host.properties().1.iter().cloned());
        all.extend(
            self.settings
                .iter()
                .map(|(key, value)| (full(key), value.to_owned())),
        );

        let listed = all
            .iter()
            .map(|(name, value)| json!({"name": name, "scope": "KSQL", "value": value}));
        json!({
            "@type": "properties",
            "properties": Json::from_iter(listed),
            "overwrittenProperties": Json::from_iter(self.session.settings.iter().map(|(key, _)| full(key))),
            "defaultProperties": [],
        })
    }
}
