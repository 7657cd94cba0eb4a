//! The steps before a plugin starts: fencing, the dead letter queue, and the stored offsets.
//!
//! A task that writes exactly once starts only when no earlier task can write any more: the leader
//! has fenced those of the last configuration, and its own producer its predecessor (KIP-618).

use ottla_base::time::Instant;
use ottla_client::Producer;
use ottla_client::admin::AdminLoop;
use ottla_client::producer::TransactionStatus;
use ottla_connect_api::host::{self, Command, Start};
use ottla_connect_api::{ConnectorKind, Error, Result};

use super::outbox::Outbox;
use super::source::skips_records;
use super::{ExactlyOnceSource, Phase, RunConfig, RunContext, Sink, Source, TaskConfigPublisher};
use crate::clients::{ClientRole, setting_error, transaction_error};
use crate::io::Client;
use crate::rest::Operation;
use crate::source_offsets::{SourceOffsets, offsets_topic};
use crate::stores::{Store, Ticket};
use crate::topics::{NewTopic, TopicCreation};

/// The backoff between fencing requests. The task fails after `FENCING_ATTEMPTS_MAX` of them.
const FENCING_BACKOFF_MS: i64 = 250;
const FENCING_ATTEMPTS_MAX: u32 = 20;
/// A task fails if its cluster has no transaction coordinator for this long. It is then restarted.
const COORDINATOR_MS: i64 = 20_000;

/// The state of a connector or task that is being set up, before its plugin starts.
#[derive(Clone)]
pub(super) struct Preparation {
    plan: RunConfig,
    step: Step,
    /// The transactional producer of an exactly-once task.
    producer: Option<Client<Producer>>,
}

/// The progress of the setup that precedes the start of a connector or task. Its steps include
/// creating the dead letter topic, fencing earlier producers and reading the source offsets.
#[derive(Clone)]
enum Step {
    Begin,
    CreatingQueue(Client<AdminLoop>, TopicCreation),
    Fencing {
        is_asking: bool,
        attempts: u32,
        not_before: Instant,
    },
    /// Saves the id of a standalone worker's offset file, before any transaction bears it.
    SavingFileId(Ticket),
    /// Waits for the transactional producer until this time.
    GettingEpoch(Instant),
    /// Rereads the config topic: newer tasks may have started before the producer got its epoch.
    ReadingConfig(Ticket),
    ReadingOffsets(SourceOffsets),
    Done(Option<SourceOffsets>),
}

impl Preparation {
    /// Creates the state machine that prepares a connector or task to start. It will fence earlier
    /// tasks, set up the dead letter queue and read stored offsets.
    pub(super) fn new(plan: RunConfig) -> Self {
        Self {
            plan,
            step: Step::Begin,
            producer: None,
        }
    }

    /// Advances the set-up that must finish before the plugin can start. Once it is done, starts
    /// the plugin and returns the next phase.
    pub(super) fn tick(&mut self, scope: &mut RunContext<'_>) -> Result<Option<Phase>> {
        if let Some(producer) = &mut self.producer {
            producer.receive(scope.io);
            producer.transmit(scope.io);
        }
        if let Step::Done(offsets) = &mut self.step {
            let offsets = offsets.take();
            return self.start(scope, offsets).map(Some);
        }

        if let Some(next) = self.next_step(scope)? {
            if let Step::CreatingQueue(admin, _) = std::mem::replace(&mut self.step, next) {
                admin.disconnect(scope.io);
            }
            scope.io.wake();
        }
        Ok(None)
    }

    /// Advances the setup that precedes the start of a connector or task, such as creating its dead
    /// letter topic or reading its offsets. Returns the next step once the current one is done, and
    /// `None` until then.
    fn next_step(&mut self, scope: &mut RunContext<'_>) -> Result<Option<Step>> {
        Ok(match &mut self.step {
            Step::Begin => Some(match NewTopic::for_dead_letters(&self.plan.config) {
                Some(topic) if scope.job.task.is_some() => {
                    let client_id = format!("connector-dlq-adminclient-{}", scope.job);
                    let admin = scope
                        .settings
                        .client_settings(ClientRole::Admin, &self.plan.config)
                        .admin(scope.io, scope.id, &client_id);
                    Step::CreatingQueue(admin.map_err(setting_error)?, TopicCreation::new(topic))
                }
                _ => self.step_after_topic_creation(scope)?,
            }),
            Step::CreatingQueue(admin, creation) => {
                admin.receive(scope.io);
                let exists = creation.poll(scope.io, admin)?;
                admin.transmit(scope.io);
                exists
                    .then(|| self.step_after_topic_creation(scope))
                    .transpose()?
            }
            Step::Fencing {
                is_asking,
                attempts,
                not_before,
            } => {
                let is_fenced = poll_fencing(scope, is_asking, attempts, not_before)?;
                is_fenced.then(|| self.make_producer(scope)).transpose()?
            }
            Step::SavingFileId(ticket) => scope
                .stores
                .is_done(ticket)?
                .then(|| self.make_producer(scope))
                .transpose()?,
            Step::GettingEpoch(deadline) => {
                match self
                    .producer
                    .as_ref()
                    .and_then(|producer| producer.transaction_status())
                {
                    Some(TransactionStatus::Failed(error)) => {
                        return Err(transaction_error(&transactional_id(scope), error));
                    }
                    Some(TransactionStatus::Busy) if scope.io.is_due(*deadline) => {
                        return Err(Error::failed(
                            "The cluster has no transaction coordinator. With fewer than three brokers, \
                             lower their transaction.state.log.replication.factor and \
                             transaction.state.log.min.isr. Or set the worker's \
                             exactly.once.source.support=disabled, with which a crash can repeat records.",
                        ));
                    }
                    Some(TransactionStatus::Busy) => None,
                    _ => Some(Step::ReadingConfig(
                        scope.stores.read_to_end(scope.io, Store::Config),
                    )),
                }
            }
            // The worker ends this run if the read finds newer task configurations.
            Step::ReadingConfig(ticket) => scope
                .stores
                .is_done(ticket)?
                .then(|| self.read_offsets(scope))
                .transpose()?,
            Step::ReadingOffsets(offsets) => offsets
                .read(scope.io, scope.stores)?
                .then(|| Step::Done(Some(offsets.clone()))),
            Step::Done(_) => None,
        })
    }

    /// Chooses the next step in starting a connector or task, once any dead letter topic exists. A
    /// sink needs nothing more. An exactly-once source task fences its earlier producers, and any
    /// other source reads its offsets.
    fn step_after_topic_creation(&self, scope: &mut RunContext<'_>) -> Result<Step> {
        match self.plan.kind {
            ConnectorKind::Sink => Ok(Step::Done(None)),
            ConnectorKind::Source if scope.job.task.is_some() && self.plan.is_exactly_once => {
                if scope.settings.cluster.is_none() {
                    let entry = scope
                        .stores
                        .state
                        .offsets
                        .file_id_entry(scope.io.rng.uuid());
                    return Ok(Step::SavingFileId(
                        scope.stores.write_offsets(scope.io, vec![entry]),
                    ));
                }
                Ok(Step::Fencing {
                    is_asking: false,
                    attempts: 0,
                    not_before: Instant(0),
                })
            }
            ConnectorKind::Source => self.read_offsets(scope),
        }
    }

    /// Creates the task's transactional producer. Returns the next step of the task's set-up, which
    /// waits for the producer to get its epoch.
    fn make_producer(&mut self, scope: &mut RunContext<'_>) -> Result<Step> {
        self.producer = Some(self.new_producer(scope, Some(&transactional_id(scope)))?);
        Ok(Step::GettingEpoch(scope.io.after_ms(COORDINATOR_MS)))
    }

    /// Creates the Kafka producer of the task that is being prepared, with its connector's producer
    /// settings.
    fn new_producer(
        &self,
        scope: &mut RunContext<'_>,
        transactional_id: Option<&str>,
    ) -> Result<Client<Producer>> {
        let client_id = format!("connector-producer-{}", scope.job);
        let keys = scope
            .settings
            .client_settings(ClientRole::Producer, &self.plan.config);
        let offsets_topic =
            offsets_topic(scope.settings, &self.plan.config, self.plan.is_exactly_once)
                .map(Into::into);
        keys.source_producer(
            scope.io,
            scope.id,
            &client_id,
            transactional_id,
            offsets_topic,
            skips_records(&self.plan.config),
        )
        .map_err(setting_error)
    }

    /// Starts reading the connector's stored source offsets. Returns the startup state that waits
    /// for the read to finish.
    fn read_offsets(&self, scope: &mut RunContext<'_>) -> Result<Step> {
        let mut offsets = SourceOffsets::new(
            scope.io,
            scope.id,
            scope.settings,
            scope.stores,
            &scope.job.connector,
            &self.plan.config,
            self.plan.is_exactly_once,
        )?;
        // A standalone worker starts tasks only after their connector.
        if scope.job.task.is_none() {
            offsets.skip_standalone_topic();
        }
        Ok(Step::ReadingOffsets(offsets))
    }

    /// Tells the plugin host to start the prepared connector or task. Returns the state machine
    /// that manages it from then on. `offsets` is `Some` only for a source task.
    fn start(
        &mut self,
        scope: &mut RunContext<'_>,
        offsets: Option<SourceOffsets>,
    ) -> Result<Phase> {
        let config = &self.plan.config;
        let job = match scope.job.task.zip(self.plan.task_config.take()) {
            Some((index, config)) => host::Job::Task {
                index: index.unsigned_abs() as usize,
                config,
            },
            None => host::Job::Connector,
        };
        let known = offsets
            .as_ref()
            .map(SourceOffsets::list)
            .transpose()?
            .unwrap_or_default();

        let phase = match (offsets, self.producer.take()) {
            _ if scope.job.task.is_none() => Phase::Connector(TaskConfigPublisher::new(
                self.plan.stored.clone(),
                config.clone(),
            )),
            (None, _) => Phase::Sink(Sink::new(scope, config)?),
            (Some(offsets), None) => {
                let producer = self.new_producer(scope, None)?;
                Phase::Source(Source::new(
                    Outbox::new(scope, config, producer)?,
                    offsets,
                    config,
                ))
            }
            (Some(offsets), Some(producer)) => {
                let outbox = Outbox::new(scope, config, producer)?;
                Phase::ExactlyOnce(ExactlyOnceSource::new(scope, outbox, offsets, config)?)
            }
        };

        scope.send_command(Command::Start(Start {
            config: config.clone(),
            offsets: known,
            job,
        }));
        Ok(phase)
    }
}

/// Returns the task's `transactional.id`: `GROUP-CONNECTOR-TASK`. A standalone worker has the id of
/// its offset file in place of a group.
pub(super) fn transactional_id(scope: &RunContext<'_>) -> String {
    match &scope.settings.cluster {
        Some(cluster) => format!("{}-{}", cluster.group_id, scope.job),
        None => {
            let id = scope.stores.state.offsets.file_id().unwrap_or_default();
            format!("_ottla-connect-{id}-{}", scope.job)
        }
    }
}

/// Asks the Connect leader to fence the transactional producers of the connector's earlier tasks.
/// Returns `true` once that is done or unnecessary, and `false` if the caller must poll again. The
/// last three arguments keep the retry state between calls.
fn poll_fencing(
    scope: &mut RunContext<'_>,
    is_asking: &mut bool,
    attempts: &mut u32,
    not_before: &mut Instant,
) -> Result<bool> {
    if let Some(Ok(response)) = scope.io.take_response(scope.id) {
        *is_asking = false;
        *not_before = scope.io.after_ms(FENCING_BACKOFF_MS);
        if let Some(why) = response.refusal()
            && *attempts >= FENCING_ATTEMPTS_MAX
        {
            return Err(Error::failed(format!(
                "The producers of earlier tasks were not fenced: {why}"
            )));
        }
    }

    let stored = scope
        .stores
        .state
        .config
        .connectors
        .get(&scope.job.connector);
    let needs_fencing = stored.is_some_and(|stored| stored.needs_fencing);
    if needs_fencing && !*is_asking && scope.io.is_due(*not_before) {
        scope
            .requests
            .push((scope.id, Operation::Fence(scope.job.connector.clone())));
        *is_asking = true;
        *attempts += 1;
    }
    Ok(!needs_fencing)
}
