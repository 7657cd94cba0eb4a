//! `/metrics`: a node's metrics for Prometheus. See [`ottla_node::metrics`].

use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode, header};
use ottla_lag::{Cause, GroupStatus, Report};
use ottla_node::broker::cluster_view::OFFSETS_TOPIC;
use ottla_node::metrics::CONTENT_TYPE;
use ottla_service::Metrics;

use crate::driver::metrics::{Metered, Process};
use crate::http::page::plain;
use crate::lag::{CLUSTER, Lag};

/// How long a scrape waits for the shards, whose disks may stall.
const PATIENCE: Duration = Duration::from_secs(5);

/// Responds to a scrape, including the lag of the groups that the node coordinates.
pub(super) async fn respond(node: &dyn Metered, lag: Option<&Lag>) -> Response<Body> {
    let Ok(Ok(shards)) = tokio::time::timeout(PATIENCE, node.measure()).await else {
        return plain(
            StatusCode::SERVICE_UNAVAILABLE,
            "a shard does not answer: its disk stalls, or the node stops\n",
        );
    };
    let mut text = node.exposition(&shards, &Process::now());

    // A scrape starts the lag monitor only on a node that may coordinate a group.
    let mut replicas = shards.iter().flat_map(|shard| &shard.replicas);
    if let Some(lag) = lag
        && replicas.any(|replica| &*replica.partition.topic == OFFSETS_TOPIC)
        && let Ok(report) = lag.report().await
    {
        text.push_str(&render_lag(&report, lag.node()));
    }

    let mut response = Response::new(Body::from(text));
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    response
}

/// Renders a lag report as Prometheus metrics: Burrow's, and kafka-lag-exporter's lag in seconds.
/// Unknown values are left out. With `node`, only the groups that it coordinates are included, so
/// that a sum over all nodes counts each group once.
pub(crate) fn render_lag(report: &Report, node: Option<i32>) -> String {
    let all = || {
        report
            .groups
            .iter()
            .filter(|group| node.is_none() || group.coordinator == node)
    };
    let groups = || all().filter(|group| !group.is_dead && group.cause != Cause::Inactive);
    let labels = |group: &GroupStatus, more: &[(&'static str, String)]| {
        [
            &[
                ("cluster", CLUSTER.to_owned()),
                ("consumer_group", group.group.to_string()),
            ],
            more,
        ]
        .concat()
    };

    let mut metrics = Metrics::default();
    metrics.gauges(
        "burrow_kafka_consumer_status",
        "The status of a group: 1 is OK, 2 WARN, 3 ERR.",
        groups().map(|group| (labels(group, &[]), f64::from(group.status as u8))),
    );
    metrics.gauges(
        "burrow_kafka_consumer_lag_total",
        "The lag of a group, in offsets.",
        all().filter_map(|group| Some((labels(group, &[]), group.totallag? as f64))),
    );
    metrics.gauges(
        "burrow_kafka_consumer_partition_lag",
        "The lag of a group on a partition, in offsets.",
        groups().flat_map(|group| {
            group.partitions.iter().filter_map(move |status| {
                let partition = [
                    ("topic", status.topic.to_string()),
                    ("partition", status.partition.to_string()),
                ];
                Some((labels(group, &partition), status.current_lag? as f64))
            })
        }),
    );

    metrics.gauges(
        "kafka_consumergroup_group_max_lag_seconds",
        "The age of the oldest record that a group has not read.",
        groups().filter_map(|group| {
            // That exporter's dashboards know the labels by other names.
            let other_names = [
                ("cluster_name", CLUSTER.to_owned()),
                ("group", group.group.to_string()),
            ];
            Some((labels(group, &other_names), group.lag_seconds? as f64))
        }),
    );
    metrics.into_text()
}
