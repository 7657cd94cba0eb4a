//! The metrics of a node's quorum, its process and its health.

use ottla_base::tree::BTreeSet;
use ottla_client::health::{
    FRAGILE_QUORUM, FULL_DISK, NOT_SERVING, PROBLEMS, STALLED_DISK, UNREACHABLE,
};

use super::Measured;
use super::exposition::Text;
use crate::metadata::Published;

/// The Raft metrics of this node's replica of the metadata log at one moment, such as its role,
/// epoch and high watermark.
#[derive(Clone, Debug, Default)]
pub struct MeasuredQuorum {
    pub end_offset: i64,
    pub(crate) state: String,
    pub(crate) leader: i32,
    pub(crate) vote: i32,
    pub(crate) epoch: i32,
    pub(crate) high_watermark: i64,
    pub(crate) commit_latency_ms: f64,
    pub(crate) is_fragile: bool,
    pub(crate) has_unreachable_voter: bool,
}

/// The node-wide measurements that belong to no shard: the metadata quorum's state and traffic, CPU
/// idle share, disk I/O and disk stalls.
#[derive(Clone, Debug, Default)]
pub struct MeasuredNode {
    pub quorum: MeasuredQuorum,
    pub metadata_records_per_second: f64,
    /// The requests to other controllers, and their bytes.
    pub sent: (u64, u64),
    pub received: (u64, u64),
    /// The share of all cores that the process has not used, from 0 to 1.
    pub idle_share: f64,
    /// The bytes that the process has read from disks, and written to them.
    pub disk_bytes: (u64, u64),
    pub has_stall: bool,
}

/// The values of Apache Kafka's `BrokerState`.
const RECOVERY: u8 = 2;
const RUNNING: u8 = 3;
const PENDING_CONTROLLED_SHUTDOWN: u8 = 6;

impl MeasuredNode {
    /// Renders the node's metrics in the Prometheus text format.
    pub fn exposition(&self, node_id: i32, published: &Published, shards: &[Measured]) -> String {
        let mut text = Text::default();
        self.write_quorum(&mut text, node_id);
        self.write_health(&mut text, published, shards);
        if let Some(broker) = published.image.broker(node_id) {
            let state = match (broker.in_controlled_shutdown, broker.fenced) {
                (true, _) => PENDING_CONTROLLED_SHUTDOWN,
                (false, true) => RECOVERY,
                (false, false) => RUNNING,
            };
            text.gauge(
                "kafka_server_kafkaserver_brokerstate",
                "2 fenced, 3 running, 6 stopping.",
                state,
            );
        }

        let (read, written) = self.disk_bytes;
        text.gauge(
            "kafka_server_kafkaserver_linux_disk_read_bytes",
            "Bytes read from disks.",
            read,
        );
        text.gauge(
            "kafka_server_kafkaserver_linux_disk_write_bytes",
            "Bytes written to disks.",
            written,
        );

        // The same threads read sockets and handle requests.
        for name in [
            "kafka_network_socketserver_networkprocessoravgidle_percent",
            "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        ] {
            text.gauge(
                name,
                "The share of all cores that the node has left unused.",
                self.idle_share,
            );
        }
        text.0
    }

    /// Writes the Raft metrics of the metadata log, and the counters of traffic with the
    /// controllers.
    fn write_quorum(&self, text: &mut Text, node_id: i32) {
        let quorum = &self.quorum;
        let name = "kafka_server_raftmetrics_current_state";
        text.family(name, "gauge", "1, with this node's role in the quorum.");
        text.sample(name, &[("current_state", &quorum.state)], 1);
        let rate = self.metadata_records_per_second;
        let (appended, fetched) = if quorum.leader == node_id {
            (rate, 0.0)
        } else {
            (0.0, rate)
        };

        for (end, help, value) in [
            (
                "current_leader",
                "The quorum's leader, or -1.",
                quorum.leader.into(),
            ),
            (
                "current_vote",
                "This node's vote, or -1.",
                quorum.vote.into(),
            ),
            ("current_epoch", "The quorum's epoch.", quorum.epoch.into()),
            (
                "high_watermark",
                "The end of the committed metadata.",
                quorum.high_watermark as f64,
            ),
            (
                "log_end_offset",
                "The end of the metadata log.",
                quorum.end_offset as f64,
            ),
            (
                "append_records_rate",
                "Records appended per second as the leader.",
                appended,
            ),
            (
                "fetch_records_rate",
                "Records fetched per second from the leader.",
                fetched,
            ),
            (
                "commit_latency_avg",
                "Milliseconds from an append to its commit.",
                quorum.commit_latency_ms,
            ),
        ] {
            text.gauge(&format!("kafka_server_raftmetrics_{end}"), help, value);
        }

        let (requests, outgoing) = self.sent;
        let (responses, incoming) = self.received;
        for (end, value) in [
            ("request", requests),
            ("outgoing_byte", outgoing),
            ("response", responses),
            ("incoming_byte", incoming),
        ] {
            let name = format!("kafka_server_raftchannelmetrics_{end}_total");
            text.family(
                &name,
                "counter",
                "Traffic on this node's connections to the controllers.",
            );
            text.sample(&name, &[], value);
        }
    }

    /// Writes the `ottla_health_problem` gauge for each kind of problem: 1 if this node reports it,
    /// and otherwise 0.
    fn write_health(&self, text: &mut Text, published: &Published, shards: &[Measured]) {
        let mut present = BTreeSet::new();
        present.extend(
            published
                .balance
                .iter()
                .flat_map(|report| &report.reasons)
                .map(|(cause, _)| &**cause),
        );

        // The balancer's early warning is no outage.
        present.remove(FULL_DISK);
        present.extend(shards.iter().flat_map(|shard| &shard.problems).copied());
        if self.quorum.is_fragile {
            present.insert(FRAGILE_QUORUM);
        }
        if self.quorum.has_unreachable_voter {
            present.insert(UNREACHABLE);
        }
        if self.has_stall {
            present.insert(STALLED_DISK);
        }

        let name = "ottla_health_problem";
        text.family(
            name,
            "gauge",
            "1 for each problem that this node reports to ottla status.",
        );

        for cause in PROBLEMS.into_iter().chain([FULL_DISK, NOT_SERVING]) {
            text.sample(
                name,
                &[("cause", &cause)],
                u8::from(present.contains(&cause)),
            );
        }
    }
}
