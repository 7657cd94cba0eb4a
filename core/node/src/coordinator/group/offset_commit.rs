//! OffsetCommit: stores a consumer's position.

use crate::trace::TraceEvent;
use ottla_base::ids::TopicPartition;
use ottla_base::time::Timestamp;
use ottla_planted::Mutation;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition,
};
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::records::group::OffsetCommitValue;
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::classic_group::ClassicGroupState;
use super::record::GroupRecord;
use super::request::{GroupResponse, refuse_commit};
use super::turn::ClassicGroupContext;
use super::{Cx, GroupCoordinator, GroupDecision};
use crate::coordinator::{Producer, Token};

/// The sender of an OffsetCommit or a TxnOffsetCommit.
pub(crate) struct Committer<'a> {
    pub group_id: &'a Str,
    pub member_id: &'a Str,
    pub instance_id: Option<&'a Str>,
    /// The sender's generation or member epoch; negative for none.
    pub epoch: i32,
    /// The API version of the request.
    pub version: i16,
}

impl Committer<'_> {
    /// Tells whether the offset commit request is new enough to be answered with
    /// `GROUP_ID_NOT_FOUND` or `STALE_MEMBER_EPOCH`. That needs OffsetCommit v9 (KIP-848) or
    /// TxnOffsetCommit v6 (KIP-1319).
    pub(crate) fn supports_epoch_errors(&self, is_transactional: bool) -> bool {
        self.version >= if is_transactional { 6 } else { 9 }
    }

    /// Tells whether the sender names no member: an administrator, a consumer without a group, or a
    /// producer from before KIP-447.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.epoch < 0 && self.member_id.is_empty() && self.instance_id.is_none()
    }
}

impl GroupCoordinator {
    /// Handles OffsetCommit or, if `producer` is given, TxnOffsetCommit.
    pub(super) fn offset_commit(
        &mut self,
        cx: &Cx<'_>,
        token: Token,
        version: i16,
        producer: Option<Producer>,
        request: &OffsetCommitRequest,
    ) -> GroupDecision {
        let reply = |response| GroupResponse::OffsetCommit(response);
        let by = Committer {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_ref(),
            epoch: request.generation_id_or_member_epoch,
            version,
        };
        let partitions = request.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| (&topic.name, partition.partition_index))
        });
        if let Err(error) = self.validate_commit(cx, &by, producer.is_some(), partitions) {
            return GroupDecision::reply(token, reply(refuse_commit(request, error)));
        }

        let expire_timestamp = match request.retention_time_ms {
            -1 => -1,
            retention_ms => cx.now.wall.saturating_add(retention_ms),
        };
        let metadata_max = usize::try_from(self.config.offset_metadata_max_bytes).unwrap_or(0);
        let group = request.group_id.detached();
        let mut records = Vec::new();
        let mut topics = Vec::with_capacity(request.topics.len());

        for topic in &request.topics {
            let name = topic.name.detached();
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let partition_index = partition.partition_index;
                let answer = |error: ErrorCode| OffsetCommitResponsePartition {
                    partition_index,
                    error_code: error.code(),
                };

                // Java's length, in UTF-16 units.
                let metadata = partition.committed_metadata.as_ref();
                if metadata.is_some_and(|text| text.encode_utf16().count() > metadata_max) {
                    partitions.push(answer(ErrorCode::OffsetMetadataTooLarge));
                    continue;
                }

                let mut value =
                    commit_value(partition, topic.topic_id, cx.now.wall, expire_timestamp);
                if self.config.planted.is(Mutation::CommitOneTooHigh) {
                    value.offset = value.offset.saturating_add(1);
                }
                let record = GroupRecord::offset_commit(&group, &name, partition_index, value);
                records.push(record);

                self.traces.push(TraceEvent::OffsetCommitted {
                    group: group.clone(),
                    partition: TopicPartition {
                        topic: name.clone(),
                        partition: partition_index,
                    },
                    offset: partition.committed_offset,
                });
                partitions.push(answer(ErrorCode::None));
            }

            topics.push(OffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions,
            });
        }

        let response = OffsetCommitResponse {
            topics,
            ..OffsetCommitResponse::default()
        };
        GroupDecision {
            producer,
            ..GroupDecision::write(records, token, reply(response))
        }
    }

    /// Checks that the sender may commit these partitions, in a group of any kind. An error applies
    /// to the whole request.
    pub(super) fn validate_commit<'a>(
        &mut self,
        cx: &Cx<'_>,
        by: &Committer<'_>,
        is_transactional: bool,
        partitions: impl Iterator<Item = (&'a Str, i32)>,
    ) -> Result<(), ErrorCode> {
        if let Some(group) = cx.tip.modern_group(by.group_id) {
            let image = &self.cluster.published.image;
            return group.validate_commit(image, by, is_transactional, partitions);
        }

        match self.classic_group_context(cx.tip, cx.now, by.group_id) {
            Some(mut context) => context.validate_commit(by, is_transactional),
            // A consumer without a group, or an administrator: the commit makes a simple group.
            None if by.epoch < 0 => Ok(()),
            None if by.supports_epoch_errors(is_transactional) => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        }
    }
}

impl ClassicGroupContext<'_> {
    /// Checks that the sender may commit offsets for a classic group. A member must be in the
    /// current generation, but an empty group accepts commits from non-members. A commit outside a
    /// transaction extends the member's session.
    fn validate_commit(
        &mut self,
        by: &Committer<'_>,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        let is_simple_commit = by.epoch < 0 && self.group.is(ClassicGroupState::Empty);
        if is_simple_commit || (is_transactional && by.is_anonymous()) {
            return Ok(());
        }

        self.group.validate_member(by.member_id, by.instance_id)?;
        if by.epoch != self.group.generation_id {
            return Err(ErrorCode::IllegalGeneration);
        }
        if is_transactional {
            return Ok(());
        }

        match self.group.state() {
            // The member knows the generation, but its partitions are being given away.
            ClassicGroupState::CompletingRebalance => return Err(ErrorCode::RebalanceInProgress),
            ClassicGroupState::Stable | ClassicGroupState::PreparingRebalance => {
                self.extend_session(by.member_id);
            }
            ClassicGroupState::Empty | ClassicGroupState::Dead => {}
        }
        Ok(())
    }
}

/// Builds the record value for one partition's committed offset.
fn commit_value(
    partition: &OffsetCommitRequestPartition,
    topic_id: Uuid,
    now: Timestamp,
    expire_timestamp: Timestamp,
) -> OffsetCommitValue {
    OffsetCommitValue {
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition
            .committed_metadata
            .as_ref()
            .map(Str::detached)
            .unwrap_or_default(),
        // In version 1 the client may set the commit timestamp.
        commit_timestamp: if partition.commit_timestamp < 0 {
            now
        } else {
            partition.commit_timestamp
        },
        expire_timestamp,
        topic_id,
    }
}
