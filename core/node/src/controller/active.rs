//! A replica becomes the active controller, writes its decisions, and resigns.

use bytes::Bytes;
use ottla_base::time::{Now, Timestamp};
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_record::{BatchBuilder, Compressors};

use super::mutation_quotas::Asker;
use super::{
    ControllerMessage, ControllerRequest, ControllerResponse, Decisions, MetadataReplica,
    QuorumFacts, registration, reply,
};
use crate::coordinator::{Decision, Runtime, Token};
use crate::effect::Cx;
use crate::metadata::{MetadataRecord, MetadataState, MetadataVersion};
use crate::quorum::checkpoint::metadata_batch;
use crate::quorum::control::KRAFT_VERSIONS;
use crate::quorum::open::first_records;
use crate::quorum::raft::QuorumEffect;
use crate::quorum::{OpenError, records};
use crate::replicated_log::{Appender, LogFormat, Replayed, Written};

/// The quorum's effects, still to be performed. An error is fatal for the node.
type EffectsResult<S> = Result<Vec<QuorumEffect<S>>, OpenError>;

impl<S: LogStore> MetadataReplica<S> {
    /// Handles a change of the metadata quorum's leader: gives up any earlier leadership, and
    /// becomes the active controller if this node is the new leader.
    pub(super) fn handle_leader_change(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        leader_id: Option<i32>,
        epoch: i32,
    ) -> EffectsResult<S> {
        // The quorum announces a leader once all earlier records are committed. A sole voter is
        // already active by then.
        if self.log.leader_epoch() == Some(epoch) && self.quorum().epoch_start_offset().is_some() {
            return Ok(Vec::new());
        }

        self.log
            .resign(cx.now)
            .into_iter()
            .for_each(|(token, response)| reply(cx, token, response));
        if leader_id == Some(self.config.node_id) {
            self.activate(cx, epoch)
        } else {
            Ok(Vec::new())
        }
    }

    /// Makes this node the active controller for `epoch`. The caller must have replayed all
    /// committed records, and the only uncommitted record allowed is this epoch's leader change.
    fn activate(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        epoch: i32,
    ) -> EffectsResult<S> {
        let (version, records) = first_records(cx, &self.config, self.log.committed())?;
        let decisions = Decisions::new(self.config.clone(), cx.traces.planted());
        self.log.lead(epoch, decisions, cx.now, self.rng.fork());
        let effects = self.write(cx, version, records)?;
        let image = self.log.tip().image();
        if let Some(unsupported) = image.features.unsupported() {
            return Err(OpenError::Unsupported(unsupported));
        }

        // An earlier incarnation of this node's own broker exited with its process.
        if self.config.process_roles.broker
            && let Some(own) = image.broker(self.config.node_id)
            && Some(own.incarnation_id) != self.broker_incarnation_id
        {
            let id = own.id;
            let epoch = own.epoch;
            if let Some(runtime) = self.log.runtime_mut() {
                runtime.coordinator_mut().lose(id, epoch);
            }
        }

        // The previous leader's broker may have failed with it.
        let others = self
            .published
            .unfenced_brokers()
            .filter(|broker| broker.id != self.config.node_id);
        self.suspects.suspect(
            cx.now.monotonic,
            others.map(|broker| (broker.id, broker.epoch)),
        );
        Ok(effects)
    }

    /// Makes this node the active controller of a quorum in which it is the only voter, so that its
    /// whole log counts as committed. It registers the controller at once. The node's broker is
    /// registered too only if there are no other brokers, whose replicas could have newer records.
    pub(super) fn activate_standalone(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
    ) -> EffectsResult<S> {
        let mut effects = self.activate(cx, self.quorum().epoch())?;
        let image = self.log.tip().image().clone();
        let end_offset = self.quorum().log().end_offset();
        let incarnation_id = self.introduction.incarnation_id();
        let config = &self.config;
        let directories = &self.directories;
        let mut records = registration::register_controller_again(&image, config, incarnation_id);
        let has_others = image.brokers().any(|broker| broker.id != config.node_id)
            && !cx.traces.planted().is(Mutation::LeadsAgainBesideOthers);
        self.is_alone = config.process_roles.broker && !has_others;

        if self.is_alone {
            let offset = i64::try_from(records.len())
                .unwrap_or(i64::MAX)
                .saturating_add(end_offset);
            records.extend(registration::register(
                &image,
                config,
                directories,
                &mut self.rng,
                offset,
            ));
        }

        if cx.traces.planted().is(Mutation::LeaderEpochNotRaised) {
            records.retain(|record| !matches!(record, MetadataRecord::PartitionChange(_)));
        }
        effects.extend(self.write(cx, image.features.metadata_version(), records)?);
        self.published = self.log.take_tip().image().clone();
        if self.is_alone {
            let own = self.published.broker(self.config.node_id);
            self.broker_incarnation_id = own.map(|broker| broker.incarnation_id);
        }

        self.has_published = true;
        self.opened_up_to = self.quorum().log().end_offset();
        Ok(effects)
    }

    /// Passes a request to the controller's state machine, and appends the resulting records.
    pub(super) fn submit(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        token: Token,
        asker: Asker,
        request: ControllerRequest,
    ) -> EffectsResult<S> {
        let written = self.decide_and_append(cx, self.metadata_version(), |runtime, now, log| {
            runtime.coordinator_mut().set_asker(asker);
            runtime.submit(now, log, token, request);
        });
        Ok(written.even_if_full()?)
    }

    /// Runs the active controller's timed work that is due, and appends the resulting records to
    /// the metadata log.
    pub(super) fn tick_decisions(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
    ) -> EffectsResult<S> {
        let written = self.decide_and_append(cx, self.metadata_version(), |runtime, now, log| {
            runtime.tick(now, log);
        });
        Ok(written.even_if_full()?)
    }

    /// Appends to the metadata log records that the controller writes of its own accord, with no
    /// request to answer.
    pub(super) fn write(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        version: MetadataVersion,
        records: Vec<MetadataRecord>,
    ) -> EffectsResult<S> {
        let decision = Decision::records(records);
        Ok(self
            .decide_and_append(cx, version, |runtime, now, log| {
                runtime.carry_out(now, log, decision);
            })
            .whole()?)
    }

    /// Appends the balancer's records to the metadata log, and sends `answer`, if any, once they
    /// are committed.
    pub(super) fn write_and_respond(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        records: Vec<MetadataRecord>,
        answer: Option<(Token, ControllerResponse)>,
    ) -> EffectsResult<S> {
        let decision = match answer {
            Some((token, response)) => Decision::write(records, token, response),
            None => Decision::records(records).divisible(),
        };
        Ok(self
            .decide_and_append(cx, self.metadata_version(), |runtime, now, log| {
                runtime.carry_out(now, log, decision);
            })
            .even_if_full()?)
    }

    pub(super) fn metadata_version(&self) -> MetadataVersion {
        self.log.tip().tip().features.metadata_version()
    }

    /// Runs the controller operation `decide`, and appends the records that it produces to the
    /// metadata log. The operation sees the quorum's current state. If it asks for a
    /// `kraft.version` upgrade, the upgrade is appended last.
    fn decide_and_append(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        version: MetadataVersion,
        decide: impl FnOnce(&mut Runtime<Decisions>, Now, &mut Appender<'_, S, Decisions>),
    ) -> Written<S> {
        let quorum = self.quorum();
        let next = quorum.kraft_version().saturating_add(1);
        let facts = QuorumFacts {
            kraft_version: quorum.kraft_version(),
            voters: quorum.voters().ids(),
            upgrade_refusal: if next <= KRAFT_VERSIONS.1 {
                quorum.upgrade_refusal(next)
            } else {
                None
            },
        };
        self.log.decide(cx, version, |runtime, now, log| {
            runtime.coordinator_mut().set_quorum(facts);
            decide(runtime, now, log);
            if let Some(version) = runtime.coordinator_mut().take_kraft_upgrade() {
                log.upgrade(version);
            }
        })
    }
}

impl LogFormat for Decisions {
    type Version = MetadataVersion;

    fn batch(
        at: i64,
        epoch: i32,
        version: MetadataVersion,
        now: Timestamp,
        records: &[MetadataRecord],
    ) -> BatchBuilder {
        metadata_batch(at, epoch, version, now, records)
    }

    fn replay_batches(
        state: &mut MetadataState,
        bytes: &Bytes,
        compressors: &Compressors,
        offset: i64,
    ) -> Result<Replayed<MetadataRecord>, OpenError> {
        let decoded = records::decode(bytes, compressors, offset)?;
        let next_offset = decoded.next_offset;
        let timestamp = decoded.timestamp;
        Ok(Replayed {
            records: records::replay(decoded, state)?,
            next_offset,
            timestamp,
        })
    }
}
