//! `/metrics`: how a node stands in numbers, for Prometheus. See [`ottla_node::metrics`].

use std::fmt::Write as _;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode, header};
use ottla_lag::{GroupStatus, Report};
use ottla_node::broker::cluster_view::OFFSETS_TOPIC;
use ottla_node::metrics::CONTENT_TYPE;

use crate::driver::metrics::{Metered, Process};
use crate::http::page::plain;
use crate::lag::{CLUSTER, Lag};

/// A node whose disk stalls is not waited for longer than a scrape takes.
const PATIENCE: Duration = Duration::from_secs(5);

/// Answers a scrape.
pub async fn respond(node: &dyn Metered) -> Response<Body> {
    respond_with(node, None).await
}

/// The same with the lag of the groups that the node coordinates.
pub(super) async fn respond_with(node: &dyn Metered, lag: Option<&Lag>) -> Response<Body> {
    let Ok(Ok(shards)) = tokio::time::timeout(PATIENCE, node.measure()).await else {
        return plain(
            StatusCode::SERVICE_UNAVAILABLE,
            "a shard does not answer: its disk stalls, or the node stops\n",
        );
    };
    let mut text = node.exposition(&shards, &Process::now());
    // A scrape does not start the watching on a node that can coordinate no group.
    let mut replicas = shards.iter().flat_map(|shard| &shard.replicas);
    if let Some(lag) = lag.filter(|_| replicas.any(|replica| &*replica.partition.topic == OFFSETS_TOPIC))
        && let Ok(report) = lag.report().await
    {
        text.push_str(&of_lag(&report, lag.node()));
    }
    let mut response = Response::new(Body::from(text));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    response
}

/// Burrow's metrics, and the seconds of kafka-lag-exporter. An unknown value has no sample. Of a
/// node come only the groups that it coordinates, so that a sum over all nodes counts each once.
pub(crate) fn of_lag(report: &Report, node: Option<i32>) -> String {
    let groups = || report.groups.iter().filter(|group| node.is_none() || group.coordinator == node);
    let id =
        |group: &GroupStatus| group.group.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    let labels = |group: &GroupStatus| format!("cluster=\"{CLUSTER}\",consumer_group=\"{}\"", id(group));
    let mut text = String::new();
    let mut family = |name: &str, help: &str, samples: &mut dyn Iterator<Item = (String, Option<i64>)>| {
        _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} gauge");
        for (labels, value) in samples {
            _ = value.map(|value| writeln!(text, "{name}{{{labels}}} {value}"));
        }
    };
    family(
        "burrow_kafka_consumer_status",
        "The status of a group: 1 is OK, 2 WARN, 3 ERR.",
        &mut groups().map(|group| (labels(group), Some(group.status as i64))),
    );
    family(
        "burrow_kafka_consumer_lag_total",
        "The lag of a group, in offsets.",
        &mut groups().map(|group| (labels(group), group.totallag)),
    );
    family(
        "burrow_kafka_consumer_partition_lag",
        "The lag of a group on a partition, in offsets.",
        &mut groups().flat_map(|group| {
            let labels = labels(group);
            group.partitions.iter().map(move |it| {
                (format!("{labels},topic=\"{}\",partition=\"{}\"", it.topic, it.partition), it.current_lag)
            })
        }),
    );
    // That exporter's dashboards know the labels by other names.
    let with_both_names =
        |group| format!("{},cluster_name=\"{CLUSTER}\",group=\"{}\"", labels(group), id(group));
    family(
        "kafka_consumergroup_group_max_lag_seconds",
        "The age of the oldest record that a group has not read.",
        &mut groups().map(|group| (with_both_names(group), group.lag_seconds)),
    );
    text
}
