//! AlterPartition: sends the leaders' ISR proposals to the controller (KIP-497, 841, 903).

use ottla_base::ids::TopicIdPartition;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::AlterPartitionResponse;
use ottla_protocol::messages::alter_partition_request::{
    AlterPartitionRequest, BrokerState, PartitionData, TopicData,
};

/// A leader's request to the controller to change a partition's ISR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    pub partition: TopicIdPartition,
    /// The proposing leader's epoch.
    pub leader_epoch: i32,
    /// The partition epoch that the proposal is based on.
    pub partition_epoch: i32,
    /// The proposed ISR: broker ids with their broker epochs (−1 if unknown).
    pub isr: Vec<(i32, i64)>,
}

/// A partition's state after the controller has accepted an ISR proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlteredIsr {
    /// The leader epoch after the change.
    pub leader_epoch: i32,
    /// The partition epoch after the change.
    pub partition_epoch: i32,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
}

/// The controller's response to one ISR proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrAnswer {
    pub partition: TopicIdPartition,
    /// The partition's epoch in the proposal.
    pub partition_epoch: i32,
    pub outcome: Result<AlteredIsr, ErrorCode>,
}

/// The ISR proposals of all shards of a broker. They go to the controller one request at a time.
#[derive(Clone, Debug, Default)]
pub(crate) struct AlterPartitions {
    /// The newest unsent proposal of each partition.
    waiting: BTreeMap<TopicIdPartition, IsrProposal>,
    in_flight: Vec<IsrProposal>,
}

impl AlterPartitions {
    /// Queues a proposed ISR change for the controller. It replaces any unsent proposal for the
    /// same partition.
    pub(crate) fn add(&mut self, proposal: IsrProposal) {
        self.waiting.insert(proposal.partition, proposal);
    }

    /// Tells whether an AlterPartition request should be sent now: ISR changes are queued, and no
    /// request is in flight.
    pub(crate) fn is_due(&self) -> bool {
        self.in_flight.is_empty() && !self.waiting.is_empty()
    }

    /// Builds one request of version [`ALTER_PARTITION_VERSION`] from all queued ISR changes.
    /// Returns `None` if there are none, or while a request is in flight.
    pub(crate) fn next_request(
        &mut self,
        broker_id: i32,
        broker_epoch: i64,
    ) -> Option<AlterPartitionRequest> {
        if !self.is_due() {
            return None;
        }

        self.in_flight = std::mem::take(&mut self.waiting).into_values().collect();
        let mut topics: Vec<TopicData> = Vec::new();
        for proposal in &self.in_flight {
            let topic_id = proposal.partition.topic_id;
            let member = |&(broker_id, broker_epoch): &(i32, i64)| BrokerState {
                broker_id,
                broker_epoch,
            };
            let partition = PartitionData {
                partition_index: proposal.partition.partition,
                leader_epoch: proposal.leader_epoch,
                new_isr_with_epochs: proposal.isr.iter().map(member).collect(),
                leader_recovery_state: 0,
                partition_epoch: proposal.partition_epoch,
                ..PartitionData::default()
            };
            match topics.last_mut() {
                Some(last) if last.topic_id == topic_id => last.partitions.push(partition),
                _ => topics.push(TopicData {
                    topic_id,
                    partitions: vec![partition],
                }),
            }
        }

        Some(AlterPartitionRequest {
            broker_id,
            broker_epoch,
            topics,
        })
    }

    /// Returns the result of each ISR change that the controller's AlterPartition response covers.
    /// Unanswered changes are queued for resending, as when the request was refused as a whole,
    /// reached the wrong node or was lost (`None`).
    pub(crate) fn answered(&mut self, response: Option<&AlterPartitionResponse>) -> Vec<IsrAnswer> {
        let mut asked: BTreeMap<TopicIdPartition, IsrProposal> =
            std::mem::take(&mut self.in_flight)
                .into_iter()
                .map(|proposal| (proposal.partition, proposal))
                .into_map();
        let mut answers = Vec::new();
        let settled = response.filter(|response| response.error_code == ErrorCode::None.code());

        for topic in settled.into_iter().flat_map(|response| &response.topics) {
            for partition in &topic.partitions {
                let id = TopicIdPartition {
                    topic_id: topic.topic_id,
                    partition: partition.partition_index,
                };
                let Some(proposal) = asked.remove(&id) else {
                    continue;
                };

                let error = ErrorCode::from_code(partition.error_code);
                let outcome = match error.unwrap_or(ErrorCode::UnknownServerError) {
                    ErrorCode::None => Ok(AlteredIsr {
                        leader_epoch: partition.leader_epoch,
                        partition_epoch: partition.partition_epoch,
                        isr: partition.isr.clone(),
                    }),
                    error => Err(error),
                };
                let partition_epoch = proposal.partition_epoch;
                answers.push(IsrAnswer {
                    partition: id,
                    partition_epoch,
                    outcome,
                });
            }
        }

        for (id, proposal) in asked {
            self.waiting.entry(id).or_insert(proposal);
        }
        answers
    }
}
