//! The partitions in which a share group has state.
//!
//! The state itself is with the share coordinators. The group notes each change of it before and
//! after, so that a change which was interrupted can be finished.

use std::sync::Arc;

use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::records::group::share_group_state_partition_metadata_value::{
    ShareGroupStatePartitionMetadataValue, TopicInfo, TopicPartitionsInfo,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::coordinator::Token;
use crate::coordinator::group::modern::{Change, Draft, GroupKind, JOIN_EPOCH};
use crate::coordinator::group::{Cx, GroupCoordinator, GroupDecision, GroupResponse};
use crate::request::ApiError;

/// A topic's name, with those of its partitions whose share group state is initialised or being
/// initialised.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareTopic {
    /// The topic's name.
    pub name: Str,
    /// The partition indexes.
    pub partitions: BTreeSet<i32>,
}

/// Partitions by topic id.
pub(crate) type ShareTopics = BTreeMap<Uuid, ShareTopic>;

/// The partitions whose share group state is being initialised, is initialised or is being deleted:
/// Kafka's ShareGroupStatePartitionMetadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharePartitions {
    /// The partitions whose state was requested, and may or may not exist.
    pub(crate) initializing: ShareTopics,
    /// The partitions whose state exists. Only these are assigned.
    pub(crate) initialized: ShareTopics,
    /// Names, by id, of the topics whose state is being deleted in all partitions.
    pub deleting: BTreeMap<Uuid, Str>,
}

/// The partitions for which the share coordinator has to initialise a share group's state.
/// Completion is reported with [`ShareStateChange::Initialized`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareInitialization {
    /// The group's id.
    pub group: Str,
    /// The group epoch.
    pub state_epoch: i32,
    /// The partitions.
    pub topics: ShareTopics,
    /// The topics that the group reads already. Their new partitions are read from the start.
    pub grown: BTreeSet<Uuid>,
}

/// A step in initializing or deleting a share group's state, reported to its group coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareStateChange {
    /// No change: only the answer is wanted.
    None,
    /// An administrator is about to set start offsets. The group has to be empty, or is created.
    Initializing(ShareTopics),
    /// The state of these partitions exists. Partitions that are no longer initializing are
    /// ignored.
    Initialized(ShareTopics),
    /// Initialising failed: the next heartbeat names the partitions again.
    InitializationFailed,
    /// The state of these topics, or of all, is about to be deleted. The group has to be empty.
    /// Topics in which it has no state are passed over.
    Deleting(Option<BTreeSet<Uuid>>),
    /// The state of these topics is gone.
    Deleted(BTreeSet<Uuid>),
}

/// The response to a [`ShareStateChange`]: the share group's epoch, whether it is empty, and the
/// partitions in which it has state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupView {
    /// The group epoch, which is the state epoch of new state.
    pub epoch: i32,
    /// Whether the group has no members.
    pub is_empty: bool,
    /// The partitions in which the group has state.
    pub partitions: Arc<SharePartitions>,
}

impl GroupCoordinator {
    /// Records a step in the initialisation or deletion of a share group's partition state, and
    /// responds with a view of the group.
    pub(crate) fn change_share_state(
        &mut self,
        cx: &Cx<'_>,
        token: Token,
        id: &Str,
        change: ShareStateChange,
    ) -> GroupDecision {
        let draft = match change {
            ShareStateChange::Initializing(_) => {
                self.open_draft(cx, id, GroupKind::Share, JOIN_EPOCH)
            }
            _ => cx
                .tip
                .group_of_kind(id, GroupKind::Share)
                .map(|group| self.draft(cx.now, id, group.clone())),
        };
        let response = |outcome| GroupResponse::ShareState {
            group: id.clone(),
            outcome,
        };
        let decide = |draft: &mut Draft| {
            draft
                .change_share_state(change)
                .map(|view| response(Ok(view)))
        };
        self.answer(token, draft, decide, |error| response(Err(error)))
    }
}

impl Draft {
    /// Updates the share group's record of which partitions have state in the share coordinator.
    /// `change` marks the start or end of an initialisation or deletion. Starting either fails with
    /// `NON_EMPTY_GROUP` while the group has members.
    fn change_share_state(&mut self, change: ShareStateChange) -> Result<ShareGroupView, ApiError> {
        let is_empty = self.group.members.is_empty();
        let mut state = (*self.group.share_partitions).clone();
        match change {
            ShareStateChange::None => {}
            ShareStateChange::Initializing(_) | ShareStateChange::Deleting(_) if !is_empty => {
                return Err(ApiError::standard(ErrorCode::NonEmptyGroup));
            }
            ShareStateChange::Initializing(topics) => state.begin(&topics),
            ShareStateChange::Initialized(topics) => state.finish(topics),
            ShareStateChange::InitializationFailed => {
                self.notes.initializing_until = self.now.monotonic;
            }
            ShareStateChange::Deleting(ids) => {
                for topics in [&mut state.initializing, &mut state.initialized] {
                    let meant = topics
                        .extract_if(.., |id, _| ids.as_ref().is_none_or(|ids| ids.contains(id)));
                    state
                        .deleting
                        .extend(meant.map(|(id, topic)| (id, topic.name)));
                }
            }
            ShareStateChange::Deleted(ids) => state.deleting.retain(|id, _| !ids.contains(id)),
        }

        self.set_share_partitions(state);
        let partitions = self.group.share_partitions.clone();
        Ok(ShareGroupView {
            epoch: self.group.epoch.number,
            is_empty,
            partitions,
        })
    }

    /// Marks the subscribed partitions that have no share state yet as initialising, and returns
    /// them for the share coordinator. Skips those whose initialisation was already requested
    /// within the retry interval.
    pub(super) fn begin_initialization(&mut self) -> Option<ShareInitialization> {
        let state = &self.group.share_partitions;
        let is_waiting = self.now.monotonic < self.notes.initializing_until;
        let mut topics = ShareTopics::new();
        for topic in self
            .group
            .subscribed_topics()
            .into_iter()
            .filter_map(|name| self.image().topic(name))
        {
            let awaited = if is_waiting {
                state.initializing.get(&topic.id)
            } else {
                None
            };
            let known = [state.initialized.get(&topic.id), awaited];
            let is_new = |index: &i32| {
                !known
                    .iter()
                    .flatten()
                    .any(|known| known.partitions.contains(index))
            };
            add(
                &mut topics,
                topic.id,
                &topic.name,
                topic.partitions.keys().copied().filter(is_new),
            );
        }

        if topics.is_empty() {
            return None;
        }

        let grown = topics
            .keys()
            .copied()
            .filter(|id| state.initialized.contains_key(id))
            .into_set();
        let mut state = (**state).clone();
        state.begin(&topics);
        self.set_share_partitions(state);

        let retry_ms = self.setting("initialize.retry.interval.ms");
        self.notes.initializing_until = self.now.monotonic.plus_ms(retry_ms.into());
        Some(ShareInitialization {
            group: self.id.clone(),
            state_epoch: self.group.epoch.number,
            topics,
            grown,
        })
    }

    /// Removes deleted topics from the list of partitions for which the share group has state.
    /// Topics are matched by id, so a new topic with the same name is kept.
    pub(crate) fn forget_share_topics(&mut self) {
        let exists = |id: &Uuid| self.image().topic_by_id(*id).is_some();
        let mut state = (*self.group.share_partitions).clone();
        state.initializing.retain(|id, _| exists(id));
        state.initialized.retain(|id, _| exists(id));
        state.deleting.retain(|id, _| exists(id));
        self.set_share_partitions(state);
    }

    /// Sets the partitions for which the share group keeps delivery state, by adding a record for
    /// the coordinator's log. Does nothing if they are unchanged.
    fn set_share_partitions(&mut self, state: SharePartitions) {
        if state != *self.group.share_partitions {
            self.write(Change::SharePartitions(Some(Arc::new(state))));
            self.doubt_metadata_hash();
        }
    }
}

impl SharePartitions {
    /// Records that a share group's state is being initialised for the partitions in `topics`.
    /// Those topics are no longer marked as being deleted.
    fn begin(&mut self, topics: &ShareTopics) {
        for (id, topic) in topics {
            add(
                &mut self.initializing,
                *id,
                &topic.name,
                topic.partitions.iter().copied(),
            );
            self.deleting.remove(id);
        }
    }

    /// Records that the share group's state has finished initialising for the given partitions.
    fn finish(&mut self, topics: ShareTopics) {
        for (id, done) in topics {
            let Some(ShareTopic { name, partitions }) = self.initializing.remove(&id) else {
                continue;
            };
            add(
                &mut self.initialized,
                id,
                &name,
                partitions.intersection(&done.partitions).copied(),
            );
            add(
                &mut self.initializing,
                id,
                &name,
                partitions.difference(&done.partitions).copied(),
            );
        }
    }

    /// Reads from a stored record which of a share group's partitions are initialising or
    /// initialised, and which topics are being deleted.
    pub(crate) fn from_record(value: ShareGroupStatePartitionMetadataValue) -> Self {
        let [initializing, initialized] = [value.initializing_topics, value.initialized_topics]
            .map(|listed| {
                let mut topics = ShareTopics::new();
                for topic in listed {
                    add(
                        &mut topics,
                        topic.topic_id,
                        &topic.topic_name,
                        topic.partitions,
                    );
                }
                topics
            });

        let deleting = value
            .deleting_topics
            .into_iter()
            .map(|topic| (topic.topic_id, topic.topic_name))
            .into_map();
        Self {
            initializing,
            initialized,
            deleting,
        }
    }

    /// Builds the record value that persists a share group's topics, in three lists by the status
    /// of their share state: initialising, initialised and deleting.
    pub(crate) fn to_record(&self) -> ShareGroupStatePartitionMetadataValue {
        let entry = |(id, topic): (&Uuid, &ShareTopic)| TopicPartitionsInfo {
            topic_id: *id,
            topic_name: topic.name.clone(),
            partitions: topic.partitions.iter().copied().collect(),
        };
        let deleting = self.deleting.iter().map(|(id, name)| TopicInfo {
            topic_id: *id,
            topic_name: name.clone(),
        });
        ShareGroupStatePartitionMetadataValue {
            initializing_topics: self.initializing.iter().map(entry).collect(),
            initialized_topics: self.initialized.iter().map(entry).collect(),
            deleting_topics: deleting.collect(),
        }
    }
}

/// Adds partitions to a topic's entry. A topic without partitions gets no entry.
fn add(topics: &mut ShareTopics, id: Uuid, name: &Str, partitions: impl IntoIterator<Item = i32>) {
    for partition in partitions {
        let new = || ShareTopic {
            name: name.detached(),
            partitions: BTreeSet::new(),
        };
        topics
            .entry(id)
            .or_insert_with(new)
            .partitions
            .insert(partition);
    }
}
