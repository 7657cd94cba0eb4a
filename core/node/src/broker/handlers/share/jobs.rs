//! A job on a share group's state, in three rounds: the group coordinator notes the intent, the
//! share coordinators act, and the group coordinator notes the outcome.

use std::collections::VecDeque;

use ottla_base::ids::{TopicIdPartition, grouped};
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_log::LogStore;
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::offsets::Goal;
use super::{Env, Handled, Resume, Waiting, send_to_shard};
use crate::broker::Answer;
use crate::broker::handlers::{group, metadata};
use crate::broker::internal_topics::SHARE_STATE_TOPIC;
use crate::broker::request::Request;
use crate::broker::shard::ShareRequest;
use crate::coordinator::group::{
    GroupRequest, GroupResponse, ShareGroupView, ShareStateChange, ShareTopic, ShareTopics,
};
use crate::coordinator::share::{Operation, ShareKey, ShareState, StateRequest, StateResponse};
use crate::metadata::MetadataImage;
use crate::request::ApiError;

/// The operations on share groups' stored state that one request needs, run one after another.
#[derive(Clone, Debug)]
pub(crate) struct Jobs {
    goal: Goal,
    open: VecDeque<Job>,
    done: Vec<Job>,
}

/// One operation on the stored state of a share group's partitions.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub group: Str,
    pub operation: Operation,
    /// The change that the group coordinator records in the first round, which may add partitions.
    pub(crate) intent: Option<ShareStateChange>,
    pub state_epoch: i32,
    /// The partitions, each with a start offset for an initialisation.
    pub partitions: BTreeMap<TopicIdPartition, i64>,
    /// The group's refusal, which ends the job.
    pub outcome: Result<(), ApiError>,
    pub states: BTreeMap<TopicIdPartition, Result<ShareState, ApiError>>,
    /// The partitions' high watermarks, which a summary looks up in its third round.
    pub high_watermarks: BTreeMap<TopicIdPartition, Result<i64, ErrorCode>>,
    next_round: JobStage,
    waiting: usize,
}

/// The progress of a change to a share group's stored state. First the group coordinator logs the
/// intended change, then the share coordinators apply it, and finally the outcome is logged.
#[derive(Clone, Copy, Debug)]
enum JobStage {
    Intent,
    States,
    Outcome,
    None,
}

impl Jobs {
    /// Starts `jobs`, which are operations on share groups' state, and runs them in order. `goal`
    /// says how to complete the request after the last one.
    pub(crate) fn run<S: LogStore>(
        env: &mut Env<'_, '_, S>,
        request: &Request,
        goal: Goal,
        jobs: Vec<Job>,
    ) -> Handled<S> {
        Self {
            goal,
            open: jobs.into(),
            done: Vec::new(),
        }
        .advance(env, request)
    }

    /// Continues a share group request after the `event` that it was waiting for. The event goes to
    /// the request's first unfinished operation.
    pub(crate) fn resume<S: LogStore>(
        mut self,
        env: &mut Env<'_, '_, S>,
        request: &Request,
        event: Resume<S>,
    ) -> Handled<S> {
        if let Some(job) = self.open.front_mut() {
            job.take(env.image(), event);
        }
        self.advance(env, request)
    }

    /// Runs the request's changes to share group state in order, until one has to wait for a
    /// coordinator. Finishes the request after the last one.
    fn advance<S: LogStore>(mut self, env: &mut Env<'_, '_, S>, request: &Request) -> Handled<S> {
        while let Some(job) = self.open.pop_front_if(|job| job.advance(env, request)) {
            self.done.push(job);
        }
        if self.open.is_empty() {
            self.goal.finish(env, request, self.done)
        } else {
            Ok(Waiting::Jobs(self).wait())
        }
    }
}

impl Job {
    /// Creates an operation on a share group's state, with no partitions yet. `intent` is the
    /// change that the group coordinator must record first, if any.
    pub(crate) fn new(group: &Str, operation: Operation, intent: Option<ShareStateChange>) -> Self {
        Self {
            group: group.detached(),
            operation,
            intent,
            state_epoch: 0,
            partitions: BTreeMap::new(),
            outcome: Ok(()),
            states: BTreeMap::new(),
            high_watermarks: BTreeMap::new(),
            next_round: JobStage::Intent,
            waiting: 0,
        }
    }

    /// Includes a topic's `partitions` in this operation on share group state, without specifying a
    /// start offset.
    pub(crate) fn add(&mut self, topic_id: Uuid, partitions: impl IntoIterator<Item = i32>) {
        self.partitions
            .extend(partitions.into_iter().map(|partition| {
                (
                    TopicIdPartition {
                        topic_id,
                        partition,
                    },
                    -1,
                )
            }));
    }

    /// Returns the result of this share state operation for one topic: the first error among its
    /// partitions, or else `Ok`. Returns `None` if the operation did not cover the topic.
    pub(crate) fn outcome_of(&self, topic_id: Uuid) -> Option<Result<(), ApiError>> {
        let all = TopicIdPartition {
            topic_id,
            partition: 0,
        }..=TopicIdPartition {
            topic_id,
            partition: i32::MAX,
        };
        self.states
            .range(all)
            .map(|(_, state)| state.clone().map(drop))
            .reduce(Result::and)
    }

    /// Continues an operation on a share group's stored state, and returns whether it has finished.
    /// The next round of requests goes to the coordinators only once the previous round is
    /// answered.
    fn advance<S: LogStore>(&mut self, env: &mut Env<'_, '_, S>, request: &Request) -> bool {
        while self.waiting == 0 && self.outcome.is_ok() {
            self.next_round = match self.next_round {
                JobStage::Intent => {
                    self.intent
                        .clone()
                        .into_iter()
                        .for_each(|intent| self.send_state_change(env, request, intent));
                    JobStage::States
                }
                JobStage::States => {
                    self.send_state_requests(env, request);
                    JobStage::Outcome
                }
                JobStage::Outcome => {
                    self.run_final_stage(env, request);
                    JobStage::None
                }
                JobStage::None => break,
            };
        }
        self.waiting == 0
    }

    /// Sends the job's operation to each partition's share coordinator, creating the state topic if
    /// necessary.
    fn send_state_requests<S: LogStore>(&mut self, env: &mut Env<'_, '_, S>, request: &Request) {
        if !self.partitions.is_empty() && env.image().topic(SHARE_STATE_TOPIC).is_none() {
            metadata::create_internal(env, request, SHARE_STATE_TOPIC);
        }

        for (&partition, &start_offset) in &self.partitions {
            let key = ShareKey {
                partition,
                group: self.group.clone(),
            };
            let state = ShareState {
                state_epoch: self.state_epoch,
                start_offset,
                ..ShareState::default()
            };
            let asked = ShareRequest::Persist(StateRequest {
                key,
                operation: self.operation,
                state,
            });
            send_to_shard(env, request, env.shard_of(partition), asked);
            self.waiting += 1;
        }
    }

    /// Finishes an operation on a share group's state, after the share coordinators have responded.
    /// For an initialisation or deletion, it reports the result to the group coordinator. For any
    /// other operation, it requests the partitions' high watermarks.
    fn run_final_stage<S: LogStore>(&mut self, env: &mut Env<'_, '_, S>, request: &Request) {
        let done: Vec<_> = self
            .states
            .iter()
            .filter(|(_, state)| state.is_ok())
            .map(|(id, _)| *id)
            .collect();
        let topics = share_topics(env.image(), &done);

        match self.operation {
            _ if self.states.is_empty() => {}
            Operation::Initialize => {
                self.send_state_change(env, request, ShareStateChange::Initialized(topics));
                if done.len() < self.states.len() {
                    self.send_state_change(env, request, ShareStateChange::InitializationFailed);
                }
            }
            Operation::Delete => {
                let deleted = topics
                    .into_keys()
                    .filter(|topic| self.outcome_of(*topic) == Some(Ok(())))
                    .into_set();
                self.send_state_change(env, request, ShareStateChange::Deleted(deleted));
            }
            _ => {
                self.waiting += done.len();
                done.into_iter().for_each(|id| {
                    send_to_shard(
                        env,
                        request,
                        env.shard_of(id),
                        ShareRequest::HighWatermark(id),
                    );
                });
            }
        }
    }

    /// Sends a share state change to the group coordinator.
    fn send_state_change<S: LogStore>(
        &mut self,
        env: &mut Env<'_, '_, S>,
        request: &Request,
        change: ShareStateChange,
    ) {
        self.waiting += 1;
        let asked = GroupRequest::ShareState {
            group: self.group.clone(),
            change,
        };
        if let Some(refusal) = group::send_to_coordinator(
            env,
            request,
            group::offsets_partition_of(env, &self.group),
            asked,
        ) {
            self.take(env.image(), Resume::<S>::Group(refusal));
        }
    }

    /// Stores a response that this share group operation was waiting for, from a coordinator or a
    /// partition leader. Ignores other events.
    fn take<S: LogStore>(&mut self, image: &MetadataImage, event: Resume<S>) {
        match event {
            Resume::Group(GroupResponse::ShareState { outcome, .. }) => {
                self.outcome = outcome.map(|view| self.apply_group_view(image, &view));
            }
            Resume::Answer(Answer::ShareState(StateResponse { key, outcome })) => {
                self.states.insert(key.partition, outcome);
            }
            Resume::Answer(Answer::HighWatermark(partition, end)) => {
                self.high_watermarks.insert(partition, end);
            }
            _ => return,
        }
        self.waiting = self.waiting.saturating_sub(1);
    }

    /// Takes the state epoch and the affected partitions from the group coordinator's description
    /// of the share group.
    fn apply_group_view(&mut self, image: &MetadataImage, view: &ShareGroupView) {
        self.state_epoch = view.epoch;
        match self.intent.take() {
            Some(ShareStateChange::None) => {
                for (id, topic) in &view.partitions.initialized {
                    self.add(*id, topic.partitions.iter().copied());
                }
            }
            Some(ShareStateChange::Deleting(named)) => {
                let ids = view
                    .partitions
                    .deleting
                    .keys()
                    .filter(|id| named.as_ref().is_none_or(|named| named.contains(id)));
                for topic in ids.filter_map(|id| image.topic_by_id(*id)) {
                    self.add(topic.id, topic.partitions.keys().copied());
                }
            }
            _ => {}
        }
    }
}

/// Groups partitions by topic, in the form that the group coordinator stores.
pub(crate) fn share_topics<'a>(
    image: &MetadataImage,
    partitions: impl IntoIterator<Item = &'a TopicIdPartition>,
) -> ShareTopics {
    let topics = grouped(
        partitions
            .into_iter()
            .map(|partition| (partition.topic_id, partition.partition)),
    )
    .filter_map(|(id, indexes)| {
        Some((
            id,
            ShareTopic {
                name: image.topic_by_id(id)?.name.clone(),
                partitions: indexes.into_iter().into_set(),
            },
        ))
    });
    topics.into_map()
}
