//! The coordinators of one shard, by the internal topic that holds their state.

mod groups;
mod partition;
mod shares;
mod transactions;

use std::sync::Arc;

use ottla_base::ids::TopicIdPartition;
use ottla_base::time::Instant;
use ottla_log::LogStore;

use self::partition::TopicCoordinators;
pub(crate) use self::partition::{PartitionCoordinator, PartitionCoordinators};
use super::Message;
use super::cluster_view::OFFSETS_TOPIC;
use super::internal_topics::{SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use super::shard::Partitions;
use crate::config::BrokerConfig;
use crate::coordinator::Action;
use crate::coordinator::group::GroupCoordinator;
use crate::coordinator::share::ShareCoordinator;
use crate::coordinator::transaction::TransactionCoordinator;
use crate::machine::Cx;
use crate::metadata::Published;

/// The group coordinators of a shard.
pub type GroupCoordinators = PartitionCoordinators<GroupCoordinator>;

/// The group, transaction and share coordinators of one shard: one for each partition of their
/// internal topics that the shard leads.
#[derive(Clone, Debug)]
pub(crate) struct Coordinators {
    /// The group coordinators, on `__consumer_offsets`.
    pub groups: GroupCoordinators,
    /// The transaction coordinators, on `__transaction_state`.
    pub transactions: PartitionCoordinators<TransactionCoordinator>,
    /// The share coordinators, on `__share_group_state`.
    pub shares: PartitionCoordinators<ShareCoordinator>,
}

impl Coordinators {
    /// Creates an empty set of coordinators.
    pub(crate) fn new(config: &Arc<BrokerConfig>, published: &Arc<Published>) -> Self {
        Self {
            groups: PartitionCoordinators::new(config.clone(), published.clone()),
            shares: PartitionCoordinators::new(config.clone(), published.clone()),
            transactions: PartitionCoordinators::new(config.clone(), published.clone()),
        }
    }

    /// Returns the coordinators whose state is in `topic`; `None` for any other topic.
    pub(super) fn for_topic<S: LogStore>(
        &mut self,
        topic: &str,
    ) -> Option<&mut dyn TopicCoordinators<S>> {
        match topic {
            OFFSETS_TOPIC => Some(&mut self.groups),
            TRANSACTION_TOPIC => Some(&mut self.transactions),
            SHARE_STATE_TOPIC => Some(&mut self.shares),
            _ => None,
        }
    }

    /// Returns the group, transaction and share coordinators.
    fn all<S: LogStore>(&self) -> [&dyn TopicCoordinators<S>; 3] {
        [&self.groups, &self.transactions, &self.shares]
    }

    /// Returns the group, transaction and share coordinators, in that order.
    fn all_mut<S: LogStore>(&mut self) -> [&mut dyn TopicCoordinators<S>; 3] {
        [&mut self.groups, &mut self.transactions, &mut self.shares]
    }

    /// Continues loading the coordinators that are still replaying their logs, and handles all
    /// coordinators' expired timers.
    pub(super) fn tick<S: LogStore>(&mut self, cx: &mut Cx<'_, S>, partitions: &mut Partitions<S>) {
        for coordinators in self.all_mut() {
            coordinators.tick(cx, partitions);
        }
    }

    /// Tells whether any coordinator is still replaying its log.
    pub(super) fn are_loading<S: LogStore>(&self) -> bool {
        self.all::<S>()
            .into_iter()
            .any(|coordinators| coordinators.are_loading())
    }

    /// Passes new metadata to all coordinators.
    pub(super) fn metadata_changed<S: LogStore>(
        &mut self,
        now: Instant,
        published: &Arc<Published>,
    ) {
        for coordinators in self.all_mut::<S>() {
            coordinators.metadata_changed(now, published);
        }
    }

    /// Returns the time at which [`Coordinators::tick`] is next due, if any.
    pub(super) fn deadline<S: LogStore>(&self) -> Option<Instant> {
        self.all::<S>()
            .into_iter()
            .filter_map(|coordinators| coordinators.deadline())
            .min()
    }

    /// Takes the responses that are ready to be sent.
    pub(super) fn take_answers<S: LogStore>(&mut self) -> Vec<Message<S>> {
        self.all_mut()
            .into_iter()
            .flat_map(|coordinators| coordinators.take_answers())
            .collect()
    }

    /// Takes the work that coordinators want their shard to do, such as writing transaction
    /// markers. Each action comes with its coordinator's partition.
    pub(super) fn take_actions<S: LogStore>(&mut self) -> Vec<(TopicIdPartition, Action)> {
        self.all_mut::<S>()
            .into_iter()
            .flat_map(|coordinators| coordinators.take_actions())
            .collect()
    }

    /// Returns the partitions of internal topics, such as `__consumer_offsets`, to which the
    /// coordinators have appended since the last call.
    pub(super) fn take_grown<S: LogStore>(&mut self) -> Vec<TopicIdPartition> {
        self.all_mut::<S>()
            .into_iter()
            .flat_map(|coordinators| coordinators.take_grown())
            .collect()
    }
}
