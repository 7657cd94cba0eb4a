//! Builds the flow from the answers of the brokers and the parts, in the order of these methods.

use ottla_formats::json::Json;
use ottla_lag::{GroupStatus, Status};

use super::{Flow, Health, Kind};
use crate::model::cluster::Topic;
use crate::model::connectors::Connector;
use crate::model::member::{display_text, items};
use crate::model::words::{is_korean, t};

impl Flow {
    /// Adds a topic to the data flow graph, and marks it as unhealthy if a partition is offline or
    /// under-replicated.
    pub(crate) fn add_topic(&mut self, topic: &Topic) {
        let node = self.node(Kind::Topic, &topic.name);
        if topic
            .partitions
            .iter()
            .any(|partition| partition.is_offline())
        {
            self.degrade_health(
                node,
                Health::Failed,
                t("리더 없는 파티션이 있습니다.", "A partition has no leader."),
            );
        } else if topic
            .partitions
            .iter()
            .any(|partition| partition.is_under_replicated())
        {
            self.degrade_health(
                node,
                Health::Warning,
                t(
                    "ISR에서 빠진 복제본이 있습니다.",
                    "Some replicas are not in the ISR.",
                ),
            );
        }
    }

    /// Adds a connector to the graph, with edges to its topics. `used` is Connect's response to
    /// `/connectors/NAME/topics`.
    pub(crate) fn add_connector(&mut self, connector: &Connector, used: &Json) {
        let Connector { name, config, .. } = connector;
        let writes = connector.kind != "sink";
        let node = self.node(if writes { Kind::Source } else { Kind::Sink }, name);
        let keys: &[_] = if writes {
            &["topic", "kafka.topic"]
        } else {
            &["topics"]
        };
        let named = keys.iter().flat_map(|key| config.get(key).split(','));
        for topic in items(&used[name]["topics"])
            .iter()
            .filter_map(Json::as_str)
            .chain(named)
        {
            self.link(node, topic.trim(), writes);
        }

        self.link(node, config.get("errors.deadletterqueue.topic.name"), true);
        let group = Some(config.get("consumer.override.group.id")).filter(|id| !id.is_empty());
        self.places.insert(
            (
                Kind::Group,
                group.map_or_else(|| format!("connect-{name}"), str::to_owned),
            ),
            node,
        );
        match (connector.failure(), connector.state()) {
            (Some(job), _) => self.degrade_health(node, Health::Failed, job.cause()),
            (None, "RUNNING") => {}
            (None, state) => self.degrade_health(node, Health::Paused, state),
        }
    }

    /// Adds the persistent SQL queries to the graph, from the responses to `SHOW QUERIES EXTENDED`,
    /// `SHOW STREAMS` and `SHOW TABLES`.
    pub(crate) fn add_queries(&mut self, entities: &Json) {
        let listed = |key| {
            items(entities)
                .iter()
                .flat_map(move |entity| items(&entity[key]))
        };
        for query in listed("queryDescriptions")
            .filter(|query| query["queryType"].as_str() == Some("PERSISTENT"))
        {
            let node = self.node(Kind::Query, &display_text(&query["id"]));
            for (key, writes) in [("sources", false), ("sinks", true)] {
                for source in listed("streams")
                    .chain(listed("tables"))
                    .filter(|source| items(&query[key]).contains(&source["name"]))
                {
                    self.link(node, &display_text(&source["topic"]), writes);
                }
            }

            self.places
                .insert((Kind::Group, display_text(&query["consumerGroupId"])), node);
            let error = items(&query["queryErrors"])
                .last()
                .map(|error| display_text(&error["errorMessage"]));
            match query["state"].as_str() {
                Some("ERROR") => {
                    self.degrade_health(node, Health::Failed, &error.unwrap_or_default());
                }
                Some(state @ "PAUSED") => self.degrade_health(node, Health::Paused, state),
                _ => {}
            }
        }
    }

    /// Adds the lake's tables to the graph, each as a reader of its topic, with its lag and health.
    pub(crate) fn add_tables(&mut self, lake: &Json) {
        for table in items(&lake["tables"])
            .iter()
            .filter(|table| table["state"].as_str() != Some("removed"))
        {
            let topic = display_text(&table["topic"]);
            let node = self.node(Kind::Table, &topic);
            if let Some(edge) = self.link(node, &topic, false) {
                edge.lag = table["lag"].as_i64();
            }
            self.places
                .insert((Kind::Group, display_text(&table["group"])), node);

            let health = match table["state"].as_str() {
                Some("stopped") => Health::Failed,
                Some("waiting") => Health::Warning,
                _ => Health::Good,
            };
            self.degrade_health(node, health, &display_text(&table["last_error"]["message"]));
        }
    }

    /// Adds a consumer group to the data flow graph, with its health and an edge with the lag for
    /// each topic. Does nothing if none of its topics is in the graph.
    pub(crate) fn add_group(&mut self, group: &GroupStatus) {
        if group
            .topics
            .iter()
            .all(|status| self.find(Kind::Topic, &status.topic).is_none())
        {
            return;
        }

        let node = self.node(Kind::Group, &group.group);
        // The lake's own status of a table is more exact than its group's.
        if self.nodes[node].kind == Kind::Table {
            return;
        }
        for topic in &group.topics {
            if let Some(edge) = self.link(node, &topic.topic, false) {
                edge.lag = topic.lag;
            }
        }

        let health = match group.status {
            Status::Ok => Health::Good,
            Status::Warn => Health::Warning,
            _ => Health::Failed,
        };
        self.degrade_health(
            node,
            health,
            &if is_korean() {
                group.cause.korean()
            } else {
                group.cause.english()
            },
        );
    }

    /// Adds a producer's writes to a topic, in records per second, to the graph. Tasks of Connect
    /// and of Streams are recognised by their `client.id`, and count towards their connector or
    /// application.
    pub(crate) fn add_producer(&mut self, topic: &str, client_id: &str, rate: Option<f64>) {
        let of_task =
            |kind, prefix| self.find(kind, client_id.strip_prefix(prefix)?.rsplit_once('-')?.0);
        // A Java Streams `client.id` has a UUID between the application id and the thread name.
        let application = client_id
            .split_once("-StreamThread-")
            .and_then(|halves| halves.0.rsplitn(6, '-').last());
        let group = if client_id.is_empty() {
            None
        } else {
            self.find(Kind::Group, application.unwrap_or(client_id))
        };
        let known = of_task(Kind::Source, "connector-producer-")
            .or(of_task(Kind::Sink, "connector-dlq-producer-"))
            .or(group);

        let node = known.unwrap_or_else(|| self.node(Kind::Producer, client_id));
        if let Some(edge) = self.link(node, topic, true) {
            edge.rate = sum(edge.rate, rate);
        }
    }

    /// Adds the records per second of one partition to its topic's rate.
    pub(crate) fn add_rate(&mut self, topic: &str, rate: Option<f64>) {
        if let Some(node) = self.find(Kind::Topic, topic) {
            self.nodes[node].rate = sum(self.nodes[node].rate, rate);
        }
    }
}

/// Adds the values that are present, or returns `None` if neither is.
fn sum(a: Option<f64>, b: Option<f64>) -> Option<f64> {
    a.into_iter().chain(b).reduce(|a, b| a + b)
}
