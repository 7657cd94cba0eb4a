//! The broker: connections, shards, and the messages between the machines of a node.

mod acknowledgements;
pub mod api;
pub mod cleaner;
pub mod cluster_view;
pub mod connection;
pub mod coordinators;
mod current_leaders;
mod due;
mod fan_out;
mod fetch_sessions;
mod gate;
mod handlers;
mod inter_broker;
pub mod internal_topics;
pub mod journal;
pub mod lifecycle;
pub mod log_dirs;
pub mod machine;
pub mod messages;
pub mod node;
mod openings;
pub mod quotas;
pub(crate) mod request;
pub mod router;
pub mod shard;
pub mod stall;
pub mod telemetry;
mod watches;

pub use connection::{Connection, Peer};
pub use gate::{denial_sentence, fill_refusal};
pub use lifecycle::{Identity, Lifecycle, LifecycleEvent};
pub use messages::{Answer, ConnectionEvent, Message, ShardEvent};
pub use node::Node;
pub use quotas::{Quotas, QuotasEvent};
pub use shard::Shard;

pub use crate::partition::api as data;
pub use crate::request::{RequestContext, context, envelope};
pub use crate::{authorizer, loggers};

/// The number of shards when `ottla.shards=0`, on a machine with at least as many cores.
const SHARDS_DEFAULT: u16 = 8;

/// Returns the node's number of shards: `ottla.shards`, or the default.
pub(crate) fn shard_count(config: &crate::config::BrokerConfig) -> u16 {
    shard_count_on(usize::MAX, config)
}

/// Returns how many shards the broker divides its partitions among. Unless configured, it is
/// `cores`, capped and then rounded up to a multiple of the number of log directories. More shards
/// would only add requests, since each sends its own replica fetches.
pub fn shard_count_on(cores: usize, config: &crate::config::BrokerConfig) -> u16 {
    let useful = cores.clamp(1, SHARDS_DEFAULT.into()) as u16;
    let default = || useful.next_multiple_of(config.log_dirs.len().clamp(1, 1_024) as u16);
    u16::try_from(config.ottla_shards)
        .ok()
        .filter(|count| *count > 0)
        .unwrap_or_else(default)
}
