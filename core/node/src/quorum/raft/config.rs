//! The configuration of a replica: its identity, its log and its peers.

use ottla_log::LogConfig;
use ottla_protocol::{Str, Uuid};

use crate::quorum::control::{Endpoints, Voter};

/// The settings of a Raft replica.
#[derive(Clone, Debug)]
pub struct QuorumConfig {
    /// `node.id`.
    pub node_id: i32,
    /// The id of the directory that the log is in.
    pub directory_id: Uuid,
    pub cluster_id: Str,
    /// The topic that the log counts as; it has one partition.
    pub topic: Str,
    pub topic_id: Uuid,
    /// The directory of the log's files; `quorum-state` and the snapshots are there too.
    pub dir: String,
    /// The settings of the underlying log.
    pub log: LogConfig,
    /// The listener by which replicas reach each other: the first of `controller.listener.names`.
    pub listener: Str,
    /// This node's listeners for other replicas; none for one that cannot vote.
    pub endpoints: Endpoints,
    /// `controller.quorum.voters`.
    pub static_voters: Vec<Voter>,
    /// `controller.quorum.bootstrap.servers`: the nodes to ask for the leader, or else the voters.
    pub bootstrap_servers: Vec<(Str, u16)>,
    /// `controller.quorum.auto.join.enable`, of a node that can vote.
    pub auto_join: bool,
    /// `ottla.broker.fast.fencing.enable`: a leader that refuses connections is given up before the
    /// fetch timeout.
    pub fast_election: bool,
    /// `controller.quorum.election.timeout.ms`
    pub election_timeout_ms: i64,
    /// `controller.quorum.fetch.timeout.ms`
    pub fetch_timeout_ms: i64,
    /// `controller.quorum.election.backoff.max.ms`
    pub election_backoff_max_ms: i64,
    /// `controller.quorum.request.timeout.ms`
    pub request_timeout_ms: i64,
    /// `controller.quorum.retry.backoff.ms`
    pub retry_backoff_ms: i64,
    /// `controller.quorum.fetch.max.bytes`
    pub fetch_max_bytes: i32,
    /// `controller.quorum.fetch.snapshot.max.bytes`
    pub fetch_snapshot_max_bytes: i32,
}
