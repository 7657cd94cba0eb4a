//! The text that Prometheus reads (exposition format 0.0.4). Names are those by which Apache
//! Kafka's MBeans are known there: the type and the name of the bean in small letters, `_total` for
//! what only grows.

use std::fmt::{Display, Write as _};

use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_client::balancer::{Report, State};
use ottla_protocol::Str;

use super::clients::ClientMeters;
use super::requests::{BOUNDS_US, RequestMeter, RequestMeters};
use super::{Measured, MeasuredReplica, Meters, OldClients, PartitionChanges, RemoteMeters};
use crate::metadata::Published;
use crate::metadata::topics::NO_LEADER;

/// The HTTP content type of the exposition.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The node-wide data that a metrics scrape reports, such as request counts, connections and the
/// process's CPU time. The shards' measurements are passed separately.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// `node.id`
    pub node_id: i32,
    /// The newest metadata.
    pub published: &'a Published,
    /// The node's request metrics.
    pub requests: &'a RequestMeters,
    /// The metrics that clients have pushed.
    pub clients: &'a ClientMeters,
    /// The number of connected clients.
    pub connections: usize,
    /// CPU time of the process, in s.
    pub cpu_seconds: f64,
    /// Memory of the process that is resident, in bytes.
    pub resident_bytes: u64,
    /// The number of open files and sockets.
    pub open_files: usize,
    /// The start time of the process, in s since 1970.
    pub started_at: f64,
    /// The software version.
    pub version: &'a str,
}

/// Renders a node's metrics in Prometheus's text format.
pub fn exposition(facts: Facts<'_>, shards: &[Measured]) -> String {
    let mut text = Text::default();
    write_process(&mut text, &facts);
    write_topics(&mut text, shards);
    write_replicas(&mut text, shards);
    write_producers(&mut text, shards);
    write_cleaner_backlog(&mut text, shards);
    write_tiered_storage(&mut text, shards);
    write_controller(&mut text, &facts);
    write_requests(&mut text, facts.requests);
    write_old_clients(&mut text, &facts.clients.old);
    write_clients(&mut text, facts.clients);
    text.0
}

impl PartitionChanges {
    /// Renders the counters of ISR changes and unclean elections in Prometheus's text format, to be
    /// appended to the node's other metrics.
    pub fn exposition(&self) -> String {
        let mut text = Text::default();
        for (name, help, value) in [
            (
                "kafka_server_replicamanager_isrshrinks_total",
                "Times that the ISR of a partition led here lost a replica.",
                self.isr_shrinks,
            ),
            (
                "kafka_server_replicamanager_isrexpands_total",
                "Times that the ISR of a partition led here gained a replica.",
                self.isr_expands,
            ),
            (
                "kafka_controller_controllerstats_uncleanleaderelections_total",
                "Leaders that this controller elected though they may lack records.",
                self.unclean_elections,
            ),
        ] {
            text.family(name, "counter", help);
            text.sample(name, &[], value);
        }
        text.0
    }
}

/// A buffer into which metrics are written in Prometheus's text format.
#[derive(Default)]
pub(super) struct Text(pub String);

impl Text {
    /// Writes the `HELP` and `TYPE` lines that introduce a metric in Prometheus's text format.
    pub(crate) fn family(&mut self, name: &str, kind: &str, help: &str) {
        _ = write!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
    }

    /// Writes one line with a metric's name, labels and value.
    pub(crate) fn sample(
        &mut self,
        name: &str,
        labels: &[(&str, &dyn Display)],
        value: impl Display,
    ) {
        self.0.push_str(name);
        for (index, (label, value)) in labels.iter().enumerate() {
            self.0.push(if index == 0 { '{' } else { ',' });
            let value = value
                .to_string()
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n");
            _ = write!(self.0, "{label}=\"{value}\"");
        }
        self.0.push_str(if labels.is_empty() { " " } else { "} " });
        _ = writeln!(self.0, "{value}");
    }

    /// Writes the bucket, sum and count lines of a request latency histogram, in seconds.
    fn histogram(&mut self, name: &str, label: (&str, &dyn Display), meter: &RequestMeter) {
        let bucket = format!("{name}_bucket");
        let mut below = 0_u64;
        for (bound_us, count) in BOUNDS_US.iter().zip(&meter.classes) {
            below = below.saturating_add(*count);
            self.sample(&bucket, &[label, ("le", &seconds(*bound_us))], below);
        }
        self.sample(&bucket, &[label, ("le", &"+Inf")], meter.count);
        self.sample(&format!("{name}_sum"), &[label], seconds(meter.total_us));
        self.sample(&format!("{name}_count"), &[label], meter.count);
    }

    /// Writes a gauge without labels: its help, type and value lines.
    pub(crate) fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "gauge", help);
        self.sample(name, &[], value);
    }
}

/// Writes the metrics of the process: CPU, memory, files, start time, version and connections.
fn write_process(text: &mut Text, facts: &Facts<'_>) {
    text.family(
        "process_cpu_seconds_total",
        "counter",
        "CPU time of the process in seconds.",
    );
    text.sample("process_cpu_seconds_total", &[], facts.cpu_seconds);
    text.gauge(
        "process_resident_memory_bytes",
        "Resident memory of the process.",
        facts.resident_bytes,
    );
    text.gauge(
        "process_open_fds",
        "Files and sockets that are open.",
        facts.open_files,
    );

    text.gauge(
        "process_start_time_seconds",
        "When the process began, in seconds since 1970.",
        facts.started_at,
    );
    text.family("ottla_build_info", "gauge", "1, with the release.");
    text.sample("ottla_build_info", &[("version", &facts.version)], 1);
    let name = "kafka_server_socket_server_metrics_connection_count";
    text.gauge(name, "Clients that are connected.", facts.connections);
}

/// A counter of `BrokerTopicMetrics`: name suffix, help text and accessor.
type TopicMeter = (&'static str, &'static str, fn(&Meters) -> u64);

const TOPIC_METERS: [TopicMeter; 9] = [
    (
        "messagesin",
        "Records appended by clients and coordinators.",
        |meters| meters.messages_in,
    ),
    (
        "bytesin",
        "Bytes appended by clients and coordinators.",
        |meters| meters.bytes_in,
    ),
    ("bytesout", "Bytes read by consumers.", |meters| {
        meters.bytes_out
    }),
    (
        "replicationbytesin",
        "Bytes copied from leaders.",
        |meters| meters.replication_bytes_in,
    ),
    (
        "replicationbytesout",
        "Bytes read by followers.",
        |meters| meters.replication_bytes_out,
    ),
    (
        "totalproducerequests",
        "Batches that clients asked to append.",
        |meters| meters.produce_requests,
    ),
    (
        "failedproducerequests",
        "Batches that were refused.",
        |meters| meters.failed_produce_requests,
    ),
    ("totalfetchrequests", "Reads of consumers.", |meters| {
        meters.fetch_requests
    }),
    (
        "failedfetchrequests",
        "Reads that were refused.",
        |meters| meters.failed_fetch_requests,
    ),
];

/// Writes the traffic counters, in total and per topic.
fn write_topics(text: &mut Text, shards: &[Measured]) {
    let mut topics = BTreeMap::<&Str, Meters>::new();
    let mut total = Meters::default();
    for shard in shards {
        total.add(&shard.total);
        for (topic, meters) in &shard.topics {
            topics.entry(topic).or_default().add(meters);
        }
    }

    for (end, help, meter) in TOPIC_METERS {
        let name = format!("kafka_server_brokertopicmetrics_{end}_total");
        text.family(&name, "counter", help);
        text.sample(&name, &[], meter(&total));
        for (topic, meters) in &topics {
            text.sample(&name, &[("topic", topic)], meter(meters));
        }
    }
}

const REMOTE_METERS: [(&str, &str, fn(&RemoteMeters) -> u64); 11] = [
    (
        "logsizebytes",
        "Remote bytes of the partitions led here.",
        |meters| meters.size,
    ),
    (
        "copylagbytes",
        "Bytes of closed segments that have no remote copy.",
        |meters| meters.lag_bytes,
    ),
    (
        "copylagsegments",
        "Closed segments that have no remote copy.",
        |meters| meters.lag_segments,
    ),
    (
        "copybytes_total",
        "Bytes copied to the remote store.",
        |meters| meters.copies.bytes,
    ),
    (
        "copyrequests_total",
        "Attempts to copy a segment.",
        |meters| meters.copies.requests,
    ),
    ("copyerrors_total", "Copies that failed.", |meters| {
        meters.copies.errors
    }),
    (
        "fetchbytes_total",
        "Bytes loaded from the remote store.",
        |meters| meters.fetches.bytes,
    ),
    (
        "fetchrequests_total",
        "Loads of remote chunks and indexes.",
        |meters| meters.fetches.requests,
    ),
    ("fetcherrors_total", "Loads that failed.", |meters| {
        meters.fetches.errors
    }),
    (
        "deleterequests_total",
        "Attempts to delete remote segments.",
        |meters| meters.deletions.requests,
    ),
    ("deleteerrors_total", "Deletions that failed.", |meters| {
        meters.deletions.errors
    }),
];

/// Writes the metrics of tiered storage.
fn write_tiered_storage(text: &mut Text, shards: &[Measured]) {
    let all = || shards.iter().flat_map(|shard| &shard.remote);
    for (end, help, meter) in REMOTE_METERS {
        let name = format!("kafka_server_brokertopicmetrics_remote{end}");
        let mut topics = BTreeMap::<&Str, u64>::new();
        all().for_each(|(topic, meters)| *topics.entry(topic).or_default() += meter(meters));
        text.family(
            &name,
            if end.ends_with("_total") {
                "counter"
            } else {
                "gauge"
            },
            help,
        );
        text.sample(&name, &[], topics.values().sum::<u64>());
        for (topic, value) in topics {
            text.sample(&name, &[("topic", topic)], value);
        }
    }

    let oldest = all()
        .map(|(_, meters)| meters.lag_seconds)
        .max()
        .unwrap_or(0);
    text.gauge(
        "ottla_remote_copy_lag_seconds",
        "The longest wait of a segment that is due for its copy.",
        oldest,
    );

    let cached: u64 = shards.iter().map(|shard| shard.remote_cache_bytes).sum();
    text.gauge(
        "ottla_remote_cache_bytes",
        "Memory of remote chunks and indexes.",
        cached,
    );
}

/// A gauge of each replica's log: name, help text and accessor.
type LogGauge = (&'static str, &'static str, fn(&MeasuredReplica) -> i64);

const LOG_GAUGES: [LogGauge; 9] = [
    (
        "kafka_cluster_partition_replicascount",
        "Replicas of a partition led here.",
        |replica| replica.replicas as i64,
    ),
    (
        "kafka_cluster_partition_insyncreplicascount",
        "Those that are in sync.",
        |replica| replica.in_sync as i64,
    ),
    (
        "kafka_cluster_partition_underreplicated",
        "1 if one is not in sync.",
        |replica| replica.is_under_replicated.into(),
    ),
    (
        "kafka_cluster_partition_atminisr",
        "1 if none can be spared.",
        |replica| replica.is_at_min_isr.into(),
    ),
    (
        "kafka_cluster_partition_underminisr",
        "1 if too few are in sync.",
        |replica| replica.is_under_min_isr.into(),
    ),
    (
        "kafka_log_log_size",
        "Bytes in the segments of a replica.",
        |replica| i64::try_from(replica.size).unwrap_or(i64::MAX),
    ),
    (
        "kafka_log_log_numlogsegments",
        "Segments of a replica.",
        |replica| i64::try_from(replica.segments).unwrap_or(i64::MAX),
    ),
    (
        "kafka_log_log_logstartoffset",
        "The first offset of a replica.",
        |replica| replica.start_offset,
    ),
    (
        "kafka_log_log_logendoffset",
        "The offset after the last of a replica.",
        |replica| replica.end_offset,
    ),
];

/// A gauge that counts replicas in some state: name suffix, help text and predicate.
type ReplicaGauge = (&'static str, &'static str, fn(&MeasuredReplica) -> bool);

const REPLICA_GAUGES: [ReplicaGauge; 6] = [
    ("partitioncount", "Replicas on this broker.", |_| true),
    (
        "leadercount",
        "Partitions that this broker leads.",
        |replica| replica.is_leader,
    ),
    (
        "underreplicatedpartitions",
        "Partitions led here of which a replica is not in sync.",
        |replica| replica.is_under_replicated,
    ),
    (
        "underminisrpartitioncount",
        "Partitions led here with too few replicas in sync.",
        |replica| replica.is_under_min_isr,
    ),
    (
        "atminisrpartitioncount",
        "Partitions led here with no replica in sync to spare.",
        |replica| replica.is_at_min_isr,
    ),
    (
        "offlinereplicacount",
        "Replicas here that do not serve.",
        |replica| replica.has_failed,
    ),
];

/// Writes the gauges of this broker's replicas, logs, groups and waiting requests.
fn write_replicas(text: &mut Text, shards: &[Measured]) {
    let all = || shards.iter().flat_map(|shard| &shard.replicas);
    for (end, help, counts) in REPLICA_GAUGES {
        let name = format!("kafka_server_replicamanager_{end}");
        text.gauge(&name, help, all().filter(|replica| counts(replica)).count());
    }

    let sum = |of: fn(&Measured) -> usize| shards.iter().map(of).sum::<usize>();
    let help = "Groups that this broker coordinates.";
    text.gauge(
        "kafka_coordinator_group_groupmetadatamanager_numgroups",
        help,
        sum(|shard| shard.groups),
    );

    let name = "kafka_server_delayedoperationpurgatory_purgatorysize";
    text.family(
        name,
        "gauge",
        "Requests that wait for records, replicas or the disk.",
    );
    text.sample(
        name,
        &[("delayedOperation", &"Fetch")],
        sum(|shard| shard.delayed_fetches),
    );
    text.sample(
        name,
        &[("delayedOperation", &"Produce")],
        sum(|shard| shard.delayed_produces),
    );

    text.gauge(
        "ottla_partitions_opening",
        "Replicas that wait to be opened.",
        sum(|shard| shard.waiting),
    );

    let name = "kafka_log_logcleanermanager_uncleanable_partitions_count";
    text.gauge(
        name,
        "Compacted replicas that cannot be compacted.",
        sum(|shard| shard.uncleanable),
    );

    let help =
        "Expired tombstones and markers that are kept until all replicas have compacted past them.";
    text.gauge(
        "ottla_log_cleaner_held_back_records",
        help,
        all().map(|replica| replica.held_back_records).sum::<u64>(),
    );

    let damaged = all().filter(|replica| replica.is_damaged).count();
    text.gauge(
        "ottla_damaged_replicas",
        "Replicas with damaged batches.",
        damaged,
    );

    let help = "Replicas with damaged batches that no other replica can supply.";
    text.gauge(
        "ottla_unrepairable_replicas",
        help,
        all().filter(|replica| replica.has_lost_records).count(),
    );

    let name = "kafka_log_logmanager_offlinelogdirectorycount";
    let offline = shards
        .iter()
        .map(|shard| shard.offline_log_dirs)
        .max()
        .unwrap_or(0);
    text.gauge(name, "Log directories that are offline.", offline);

    for (name, help, value) in LOG_GAUGES {
        text.family(name, "gauge", help);
        for replica in all() {
            let name_of = &replica.partition;
            let labels: [(&str, &dyn Display); 2] =
                [("topic", &name_of.topic), ("partition", &name_of.partition)];
            text.sample(name, &labels, value(replica));
        }
    }
}

fn write_producers(text: &mut Text, shards: &[Measured]) {
    text.gauge(
        "kafka_server_replicamanager_produceridcount",
        "Producer ids, counted once for each replica that knows them.",
        shards
            .iter()
            .map(|shard| shard.producers.ids)
            .sum::<usize>(),
    );
    text.gauge(
        "kafka_server_replicamanager_partitionswithlatetransactionscount",
        "Partitions led here with a transaction five minutes past transaction.max.timeout.ms.",
        shards
            .iter()
            .map(|shard| shard.producers.late_partitions)
            .sum::<usize>(),
    );
}

fn write_cleaner_backlog(text: &mut Text, shards: &[Measured]) {
    text.gauge(
        "kafka_log_logcleanermanager_max_dirty_percent",
        "The largest share of a compacted log that waits for the cleaner.",
        shards
            .iter()
            .map(|shard| shard.cleaner.dirty_percent)
            .max()
            .unwrap_or(0),
    );
    text.gauge(
        "kafka_log_logcleaner_max_compaction_delay_secs",
        "The longest time by which a log exceeds max.compaction.lag.ms.",
        shards
            .iter()
            .map(|shard| shard.cleaner.delay_ms / 1_000)
            .max()
            .unwrap_or(0),
    );
}

/// Writes the metrics that clients pushed, with `_` for characters that Prometheus does not allow
/// in names.
fn write_clients(text: &mut Text, clients: &ClientMeters) {
    let mut by_name = BTreeMap::<String, Vec<_>>::new();
    for (instance, client) in clients.clients() {
        for ((name, labels), value) in &client.values {
            by_name.entry(sanitize_name(name)).or_default().push((
                instance,
                &client.client_id,
                labels,
                value,
            ));
        }
    }

    for (name, values) in by_name {
        text.family(&name, "untyped", "Pushed by clients (KIP-714).");
        for (instance, client_id, labels, value) in values {
            let labels: Vec<_> = labels
                .iter()
                .map(|(name, value)| (sanitize_name(name), value))
                .collect();
            let own: [(&str, &dyn Display); 2] =
                [("client_id", client_id), ("client_instance_id", instance)];
            let others = labels
                .iter()
                .map(|(name, value)| (name.as_str(), *value as &dyn Display));
            let others = others.filter(|(name, _)| own.iter().all(|(own, _)| own != name));
            text.sample(
                &name,
                &own.into_iter().chain(others).collect::<Vec<_>>(),
                value,
            );
        }
    }
}

/// Replaces every character but ASCII letters and digits with `_`.
fn sanitize_name(name: &str) -> String {
    name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_")
}

/// Writes the controller's metrics; those about the whole cluster only on the active controller.
fn write_controller(text: &mut Text, facts: &Facts<'_>) {
    let published = facts.published;
    let is_active = published.leader_id == facts.node_id;
    let name = "kafka_controller_kafkacontroller_activecontrollercount";
    text.gauge(
        name,
        "1 on the active controller, 0 elsewhere.",
        u8::from(is_active),
    );

    let name = "kafka_server_broker_metadata_metrics_last_applied_record_offset";
    text.gauge(
        name,
        "The offset of the newest metadata that this node acts on.",
        published.offset,
    );
    if !is_active {
        return;
    }

    let mut topics = 0_u64;
    let mut partitions = 0_u64;
    let mut offline = 0_u64;
    let mut imbalanced = 0_u64;
    for topic in published.image.topics_by_name() {
        topics = topics.saturating_add(1);
        for (_, partition) in &topic.partitions {
            partitions = partitions.saturating_add(1);
            offline = offline.saturating_add(u64::from(partition.leader == NO_LEADER));
            imbalanced = imbalanced.saturating_add(u64::from(!partition.has_preferred_leader()));
        }
    }

    let fenced = published
        .image
        .brokers()
        .filter(|broker| broker.fenced)
        .count();
    let active = published.image.brokers().count().saturating_sub(fenced);

    for (end, help, value) in [
        ("globaltopiccount", "Topics of the cluster.", topics),
        (
            "globalpartitioncount",
            "Partitions of the cluster.",
            partitions,
        ),
        (
            "offlinepartitionscount",
            "Partitions without a leader.",
            offline,
        ),
        (
            "preferredreplicaimbalancecount",
            "Partitions that another than the preferred replica leads.",
            imbalanced,
        ),
        ("activebrokercount", "Brokers that serve.", active as u64),
        (
            "fencedbrokercount",
            "Brokers that are fenced.",
            fenced as u64,
        ),
    ] {
        text.gauge(
            &format!("kafka_controller_kafkacontroller_{end}"),
            help,
            value,
        );
    }

    published
        .balance
        .iter()
        .for_each(|report| write_balancer(text, report));
}

/// Writes the balancer's state and progress.
fn write_balancer(text: &mut Text, report: &Report) {
    let name = "ottla_balancer_state";
    text.family(name, "gauge", "1 for the state that the cluster is in.");
    for state in State::ALL {
        text.sample(
            name,
            &[("state", &state.name())],
            u8::from(state == report.state),
        );
    }

    let name = "ottla_balancer_reason";
    text.family(
        name,
        "gauge",
        "1 for each cause of moves, obstacle and warning.",
    );
    for cause in report.reasons.iter().map(|reason| &reason.0).into_set() {
        text.sample(name, &[("cause", cause)], 1);
    }

    text.gauge(
        "ottla_balancer_moves",
        "Moves that are under way or planned.",
        report.moves,
    );
    text.gauge(
        "ottla_balancer_bytes_left",
        "The bytes that they have yet to copy.",
        report.bytes_left,
    );
}

/// Writes the counts of connections that used API versions removed in Apache Kafka 4.
fn write_old_clients(text: &mut Text, clients: &OldClients) {
    let name = "ottla_old_client_connections_total";
    text.family(
        name,
        "counter",
        "Connections that used a version which Apache Kafka 4 has removed.",
    );

    for (client, count) in &clients.0 {
        let labels: [(&str, &dyn Display); 6] = [
            ("client_id", &client.client_id),
            ("software_name", &client.software.0),
            ("software_version", &client.software.1),
            ("address", &client.address),
            ("request", &client.api),
            ("version", &client.version),
        ];
        text.sample(name, &labels, count);
    }
}

/// Writes the counts, sizes and latencies of requests.
fn write_requests(text: &mut Text, meters: &RequestMeters) {
    let name = "kafka_network_requestmetrics_requests_total";
    text.family(name, "counter", "Requests that were answered.");
    for ((api, version), count) in &meters.by_version {
        text.sample(name, &[("request", api), ("version", version)], count);
    }

    let name = "kafka_network_requestmetrics_requestbytes_total";
    text.family(name, "counter", "Bytes of requests that were answered.");
    for (api, meter) in &meters.by_api {
        text.sample(name, &[("request", api)], meter.request_bytes);
    }

    let name = "kafka_network_requestmetrics_totaltime_seconds";
    text.family(
        name,
        "histogram",
        "From when a request is begun to its answer.",
    );
    for (api, meter) in &meters.by_api {
        text.histogram(name, ("request", api), meter);
    }

    let name = "ottla_produce_stage_seconds";
    text.family(
        name,
        "histogram",
        "The time of Produce requests in each stage.",
    );
    for (stage, meter) in &meters.by_produce_stage {
        text.histogram(name, ("stage", &stage.name()), meter);
    }
}

fn seconds(microseconds: u64) -> f64 {
    microseconds as f64 / 1e6
}

#[cfg(test)]
mod tests {
    use ottla_base::ids::{LogDirId, ShardId, TopicPartition};
    use ottla_protocol::Uuid;

    use super::*;
    use crate::metadata::MetadataImage;
    use crate::metrics::clients::{Pushed, Sample};
    use crate::metrics::{Answered, CleanerBacklog, MeasuredProducers};

    fn shard(id: u16, topic: &str) -> Measured {
        let meters = Meters {
            messages_in: 3,
            bytes_in: 300,
            ..Meters::default()
        };
        Measured {
            shard: ShardId(id),
            topics: BTreeMap::from([(Str::from(topic), meters)]),
            total: Meters {
                messages_in: 5,
                ..meters
            },
            replicas: vec![MeasuredReplica {
                partition: TopicPartition {
                    topic: topic.into(),
                    partition: i32::from(id),
                },
                log_dir: LogDirId(0),
                size: 300,
                segments: 1,
                start_offset: 0,
                end_offset: 3,
                is_leader: true,
                is_under_replicated: id == 1,
                is_under_min_isr: false,
                is_at_min_isr: true,
                has_failed: false,
                is_damaged: false,
                has_lost_records: false,
                held_back_records: 0,
                replicas: 1,
                in_sync: 1,
            }],
            waiting: 0,
            uncleanable: 0,
            groups: 1,
            delayed_fetches: 2,
            delayed_produces: 0,
            offline_log_dirs: 0,
            remote: Vec::new(),
            remote_cache_bytes: 0,
            problems: Vec::new(),
            producers: MeasuredProducers {
                ids: 2,
                late_partitions: id.into(),
            },
            cleaner: CleanerBacklog {
                dirty_percent: 40 + i64::from(id),
                delay_ms: 0,
            },
        }
    }

    #[test]
    fn shards_are_added_up() {
        let published = Published::first(MetadataImage::default(), 7, 1, 0);
        let mut requests = RequestMeters::default();
        requests.answered(&Answered {
            api: ottla_protocol::ApiKey::Produce,
            version: 12,
            took_us: 700,
            request_bytes: 1_000,
        });

        let mut clients = ClientMeters::default();
        let labels = vec![("node.id".to_owned(), "1".to_owned())];
        let name = "org.apache.kafka.producer.batch-size".to_owned();
        let value = 2.5;
        let samples = vec![Sample {
            name,
            labels,
            value,
            is_difference: false,
        }];
        clients.push(
            1,
            Pushed {
                client_id: "shop".into(),
                instance: Uuid::ONE,
                samples,
            },
        );

        let facts = Facts {
            clients: &clients,
            node_id: 1,
            published: &published,
            requests: &requests,
            connections: 4,
            cpu_seconds: 1.5,
            resident_bytes: 10,
            open_files: 20,
            started_at: 0.0,
            version: "0",
        };
        let text = exposition(facts, &[shard(0, "a\"b"), shard(1, "a\"b")]);
        let lines: Vec<&str> = text.lines().collect();

        for line in [
            "org_apache_kafka_producer_batch_size{client_id=\"shop\",client_instance_id=\"AAAAAAAAAAAAAAAAAAAAAQ\",node_id=\"1\"} 2.5",
            "kafka_server_brokertopicmetrics_messagesin_total 10",
            "kafka_server_brokertopicmetrics_messagesin_total{topic=\"a\\\"b\"} 6",
            "kafka_server_replicamanager_partitioncount 2",
            "kafka_server_replicamanager_produceridcount 4",
            "kafka_server_replicamanager_partitionswithlatetransactionscount 1",
            "kafka_log_logcleanermanager_max_dirty_percent 41",
            "kafka_server_replicamanager_underreplicatedpartitions 1",
            "kafka_coordinator_group_groupmetadatamanager_numgroups 2",
            "kafka_server_delayedoperationpurgatory_purgatorysize{delayedOperation=\"Fetch\"} 4",
            "kafka_log_log_logendoffset{topic=\"a\\\"b\",partition=\"1\"} 3",
            "kafka_controller_kafkacontroller_activecontrollercount 0",
            "kafka_network_requestmetrics_requests_total{request=\"Produce\",version=\"12\"} 1",
            "kafka_network_requestmetrics_totaltime_seconds_bucket{request=\"Produce\",le=\"0.0005\"} 0",
            "kafka_network_requestmetrics_totaltime_seconds_bucket{request=\"Produce\",le=\"0.001\"} 1",
            "kafka_network_requestmetrics_totaltime_seconds_bucket{request=\"Produce\",le=\"+Inf\"} 1",
            "process_cpu_seconds_total 1.5",
        ] {
            assert!(lines.contains(&line), "{line}\nis not in\n{text}");
        }

        let mut families: Vec<_> = lines
            .iter()
            .filter(|line| line.starts_with("# TYPE"))
            .collect();
        let count = families.len();
        families.dedup();
        assert_eq!(families.len(), count, "a family begins once");
    }
}
