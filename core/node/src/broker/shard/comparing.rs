//! Asks the other replicas of a leaderless partition about their logs, and proposes a leader.
//! `partition/comparison.rs` has the rules.

use ottla_base::ids::TopicIdPartition;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_protocol::ErrorCode;

use super::Shard;
use super::internal_requests::InternalRequest;
use crate::broker::inter_broker::PeerFetch;
use crate::broker::{LifecycleEvent, Message};
use crate::machine::Cx;
use crate::metadata::{BrokerRegistration, MetadataImage, PartitionRegistration};
use crate::partition::api::PeerRecords;
use crate::partition::comparison::{EpochAnswer, LogEnd, OwnLog, PeerLog, leading};
use crate::replication::IsrProposal;

/// The pause between two rounds of questions, in ms.
const PAUSE_MS: i64 = 200;
/// How long a running broker may take to open its replica and respond, in ms.
const PATIENCE_MS: i64 = 30_000;

/// The partitions of a shard that may wait for a comparison.
#[derive(Clone, Debug, Default)]
pub(super) struct Comparisons {
    partitions: BTreeMap<TopicIdPartition, Comparison>,
    /// When the partitions without a round begin their next.
    due: Instant,
}

#[derive(Clone, Debug, Default)]
struct Comparison {
    round: Option<Round>,
    /// Since when each round has lacked the response of a running broker.
    unanswered_since: Option<Instant>,
}

/// One round of questions, to each replica whose broker runs.
#[derive(Clone, Debug)]
struct Round {
    /// The metadata at its start. The controller refuses the proposal if that has changed.
    image: MetadataImage,
    own: OwnLog,
    peers: Vec<PeerLog>,
    /// The running brokers whose replica is missing or has failed.
    without_log: Vec<i32>,
    lacks_response: bool,
}

impl Comparisons {
    /// Notes a replica whose partition has no leader.
    pub(super) fn add(&mut self, id: TopicIdPartition) {
        self.partitions.entry(id).or_default();
    }

    #[inline]
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.partitions.is_empty()).then_some(self.due)
    }
}

impl Round {
    /// Tells whether no replica is left to wait for that had every committed record.
    fn is_complete(&self, me: i32, partition: &PartitionRegistration) -> bool {
        let is_accounted_for = |id: &i32| {
            *id == me
                || self.image.broker(*id).is_none()
                || self.without_log.contains(id)
                || self.peers.iter().any(|peer| peer.broker == *id)
        };
        // An eligible replica has everything, and returns once its disk does.
        (self.own.is_sound || partition.elr.is_empty())
            && partition.elr.iter().all(is_accounted_for)
            && partition.last_known_elr.iter().all(is_accounted_for)
    }
}

impl<S: LogStore> Shard<S> {
    /// Begins a round for each partition that this broker is to compare, and forgets the others.
    pub(super) fn compare_logs(&mut self, cx: &mut Cx<'_, S>) {
        let now = cx.now.monotonic;
        if self.comparisons.deadline().is_none_or(|due| due > now) {
            return;
        }

        self.comparisons.due = now.plus_ms(PAUSE_MS);
        let partitions = self.comparisons.partitions.iter();
        let resting = partitions.filter(|(_, comparison)| comparison.round.is_none());
        for id in Vec::from_iter(resting.map(|(id, _)| *id)) {
            let Some(round) = self.new_round(id) else {
                self.comparisons.partitions.remove(&id);
                continue;
            };
            for peer in &round.peers {
                self.ask_about_epoch(cx, id, peer);
            }
            self.comparisons.partitions.entry(id).or_default().round = Some(round);
            self.maybe_end_round(cx, id);
        }
    }

    /// Returns `None` unless this broker is to compare the partition's logs.
    fn new_round(&self, id: TopicIdPartition) -> Option<Round> {
        let image = &self.published.image;
        let me = image.broker(self.config.node_id)?;
        let registration = image.partition(id.topic_id, id.partition)?;
        let partition = self.partitions.get(&id)?;
        if !registration.is_compared_by(me) || partition.failure().is_some() {
            return None;
        }

        let own = partition.own_log(self.checkpoints.has_doubts);
        let mut peers = Vec::new();
        let mut without_log = Vec::new();
        for (&peer, directory) in registration.replicas.iter().zip(&registration.directories) {
            let running = image.broker(peer).filter(|broker| broker.is_active());
            let Some(broker) = running.filter(|broker| broker.id != me.id) else {
                continue;
            };
            let had_all =
                registration.elr.contains(&peer) || registration.last_known_elr.contains(&peer);
            if broker.has_online_directory(*directory) {
                peers.push(PeerLog::new(peer, had_all, &own, registration.leader_epoch));
            } else {
                without_log.push(peer);
            }
        }

        Some(Round {
            image: image.clone(),
            own,
            peers,
            without_log,
            lacks_response: false,
        })
    }

    fn ask_about_epoch(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition, peer: &PeerLog) {
        if let Some(epoch) = peer.next_epoch() {
            let request = InternalRequest::EpochEnd(id, peer.broker);
            self.fetch_from_peer(cx, peer.broker, request, PeerFetch::end_of_epoch(id, epoch));
        }
    }

    /// Takes in a broker's response about an epoch, and asks the next question.
    pub(super) fn handle_epoch_end(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        broker: i32,
        response: Result<PeerRecords, ErrorCode>,
    ) {
        let comparison = self.comparisons.partitions.get_mut(&id);
        let Some(round) = comparison.and_then(|comparison| comparison.round.as_mut()) else {
            return;
        };

        let answer = match response {
            Ok(records) => Some(EpochAnswer {
                end: records
                    .epoch_end
                    .map(|(epoch, offset)| LogEnd { epoch, offset }),
                log_start_offset: records.log_start_offset,
                high_watermark: records.high_watermark,
            }),
            Err(ErrorCode::OffsetOutOfRange) => Some(EpochAnswer::default()),
            Err(ErrorCode::KafkaStorageError) => {
                round.without_log.push(broker);
                None
            }
            Err(_) => {
                round.lacks_response = true;
                None
            }
        };

        let peer = round.peers.iter_mut().find(|peer| peer.broker == broker);
        match peer.zip(answer) {
            Some((peer, answer)) => {
                peer.learn(&round.own, answer);
                let peer = peer.clone();
                self.ask_about_epoch(cx, id, &peer);
            }
            None => round.peers.retain(|peer| peer.broker != broker),
        }
        self.maybe_end_round(cx, id);
    }

    /// Proposes a leader once all questions are answered, if the answers allow it.
    fn maybe_end_round(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        let Some(comparison) = self.comparisons.partitions.get_mut(&id) else {
            return;
        };
        let is_answered =
            |round: &mut Round| round.peers.iter().all(|peer| peer.next_epoch().is_none());
        let Some(round) = comparison.round.take_if(is_answered) else {
            return;
        };
        // An outdated proposal would replace one that this replica has made as the leader.
        let current = self.published.image.partition(id.topic_id, id.partition);
        let Some(registration) = round.image.partition(id.topic_id, id.partition) else {
            return;
        };
        if current != Some(registration) {
            return;
        }

        let now = cx.now.monotonic;
        if !round.lacks_response {
            comparison.unanswered_since = None;
        } else if now.ms_since(*comparison.unanswered_since.get_or_insert(now)) < PATIENCE_MS {
            return;
        }

        let me = self.config.node_id;
        let leading = if cx.traces.planted().is(Mutation::OwnLogTrusted) {
            vec![me]
        } else {
            leading(
                me,
                &round.own,
                &round.peers,
                round.is_complete(me, registration),
            )
        };
        // The order of the replicas keeps the leaders spread.
        let mut candidates = registration
            .replicas
            .iter()
            .filter(|id| leading.contains(id));
        let leader = candidates.find_map(|id| round.image.broker(*id).filter(|it| it.is_active()));
        if let Some(&BrokerRegistration {
            id: leader, epoch, ..
        }) = leader
        {
            let proposal = IsrProposal {
                partition: id,
                leader_epoch: registration.leader_epoch,
                partition_epoch: registration.partition_epoch,
                isr: vec![(leader, epoch)],
            };
            cx.effects
                .tell(Message::Lifecycle(LifecycleEvent::Proposed(vec![proposal])));
        }
    }
}
