//! Creates the topic or checks it, and finds out early what would keep an instance from writing.

use ottla_base::time::Instant;
use ottla_client::Destination;
use ottla_client::admin::{AdminLoop, Call, Progress};
use ottla_client::topic_creation::{CreationResult, create_topic_request};
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{DescribeConfigsRequest, FindCoordinatorRequest, MetadataRequest};
use ottla_protocol::{ErrorCode, Request};

use crate::{Config, Error};

/// The bits of ACL operations in a Metadata response.
const READ: i32 = 1 << 3;
const WRITE: i32 = 1 << 4;
const TOPIC_RESOURCE: i8 = 2;
const TRANSACTION_KEY: i8 = 1;
const CREATE_TIMEOUT_MS: i32 = 60_000;
/// A cluster creates its transaction log at the first request for it, which takes some seconds.
const COORDINATOR_PATIENCE_MS: i64 = 15_000;

/// The step reached in creating or checking the state topic at startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Step {
    #[default]
    Describe,
    Create,
    CheckSettings,
    /// Reading has begun. The lookup also spares the first append the wait for the transaction log.
    FindCoordinator {
        warn_at: Instant,
    },
    Done,
}

/// The state machine that, at startup, creates the topic in which a service keeps its state, or
/// checks the existing topic's settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Preparation {
    step: Step,
    call: Call,
    /// Whether this instance has created the topic, so that its settings need no check.
    has_created: bool,
    /// Whether the cluster has refused the wanted `max.message.bytes`. Hosted clusters limit it.
    is_size_refused: bool,
}

/// The time, configuration, admin client and warning list for one tick of creating or checking the
/// topic.
pub(crate) struct TickContext<'a> {
    pub(crate) now: Instant,
    pub(crate) config: &'a Config,
    pub(crate) admin: &'a mut AdminLoop,
    pub(crate) warnings: &'a mut Vec<String>,
}

impl Preparation {
    /// Tells whether the state topic's set-up has got far enough for reading to begin. Reading does
    /// not wait for the last step, which finds the transaction coordinator.
    pub(crate) fn allows_reading(&self) -> bool {
        matches!(self.step, Step::FindCoordinator { .. } | Step::Done)
    }

    /// Returns when the backoff before the next request to set up the state topic ends. Returns
    /// `None` if no backoff is running, or the setup is done.
    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        Some(self.call.not_before).filter(|at| self.step != Step::Done && *at > now)
    }

    /// Advances the state topic's set-up as far as it can without waiting. The steps describe the
    /// topic, create it if needed, check its settings and find the coordinator.
    pub(crate) fn tick(&mut self, mut tick: TickContext<'_>) -> Result<(), Error> {
        loop {
            let next = match self.step {
                Step::Describe => self.check_topic(&mut tick)?,
                Step::Create => self.create(&mut tick)?,
                Step::CheckSettings => self.check_settings(&mut tick)?,
                Step::FindCoordinator { warn_at } => self.find_coordinator(&mut tick, warn_at),
                Step::Done => None,
            };
            let Some(next) = next else { return Ok(()) };
            self.step = next;
            self.call = Call::default();
        }
    }

    /// Checks through a Metadata request that the state topic exists, has one partition and may be
    /// accessed. Returns the next set-up step, or `None` while awaiting the response.
    fn check_topic(&mut self, tick: &mut TickContext<'_>) -> Result<Option<Step>, Error> {
        let Config {
            topic: name,
            is_read_only,
            ..
        } = tick.config;
        let request = || MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(name.clone()),
                ..Default::default()
            }]),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        let answer = self.poll_request(tick, (8, 12), request)?;
        let Some(topic) = answer.and_then(|answer| answer.topics.into_iter().next()) else {
            return Ok(None);
        };

        match ErrorCode::of(topic.error_code) {
            ErrorCode::None => {}
            ErrorCode::UnknownTopicOrPartition if *is_read_only => return Err(Error::Missing),
            ErrorCode::UnknownTopicOrPartition if !self.has_created => {
                return Ok(Some(Step::Create));
            }
            error => return fail_unless_retriable(error, "Describe", name),
        }

        if topic.partitions.len() != 1 {
            let count = topic.partitions.len();
            return Err(Error::Refused(format!(
                "the topic {name} has {count} partitions, and its records have an order only in one"
            )));
        }

        if topic.topic_authorized_operations & READ == 0 {
            return Err(Error::missing_permission("Read", "topic", name));
        }
        if *is_read_only {
            return Ok(Some(Step::Done));
        }

        if topic.topic_authorized_operations & WRITE == 0 {
            tick.warnings.push(format!(
                "changes will fail: {}",
                Error::missing_permission("Write", "topic", name)
            ));
        }

        let is_checked = tick.config.is_checked && !self.has_created;
        Ok(Some(if is_checked {
            Step::CheckSettings
        } else {
            find_coordinator_step(tick.now)
        }))
    }

    /// Sends or polls the request that creates the state topic. Returns the step of the topic's
    /// setup to run next, or `None` while waiting.
    fn create(&mut self, tick: &mut TickContext<'_>) -> Result<Option<Step>, Error> {
        let Config {
            topic: name,
            settings,
            replication_factor: wanted,
            ..
        } = tick.config;
        let brokers = tick.admin.session().cluster().brokers.len();
        let replication_factor =
            i16::try_from(brokers).map_or(*wanted, |brokers| brokers.min(*wanted));
        let size = if self.is_size_refused {
            None
        } else {
            tick.config.message_bytes_max
        };
        let size = size.map(|bytes| ("max.message.bytes".into(), bytes.to_string().into()));
        let request = || {
            let configs = settings.iter().chain(&size).cloned();
            create_topic_request(
                name.clone(),
                1,
                replication_factor,
                configs,
                CREATE_TIMEOUT_MS,
            )
        };

        let response = self.poll_request(tick, (2, 7), request)?;
        let Some(result) = response.and_then(CreationResult::of) else {
            return Ok(None);
        };
        match result.error {
            ErrorCode::None => self.has_created = true,
            ErrorCode::TopicAlreadyExists => return Ok(Some(Step::Describe)),
            ErrorCode::PolicyViolation | ErrorCode::InvalidConfig if size.is_some() => {
                self.is_size_refused = true;
                return Ok(Some(Step::Create));
            }
            // A broker has left since the last Metadata response.
            ErrorCode::InvalidReplicationFactor if replication_factor > 1 => {
                tick.admin.session_mut().refresh_soon(tick.now);
                return Ok(None);
            }
            error => return fail_unless_retriable(error, "Create", name),
        }

        // A single broker is deliberate. Several, but too few, may be a cluster that is still
        // starting.
        if (2..*wanted).contains(&replication_factor) {
            tick.warnings.push(format!(
                "the topic {name} was created with {replication_factor} replicas instead of {wanted}, \
                 since there are no more brokers"
            ));
        }
        Ok(Some(Step::Describe))
    }

    /// Verifies through DescribeConfigs that the state topic has its required settings, and fails
    /// if it does not. Returns the next step in preparing the topic, or `None` while the response
    /// is awaited.
    fn check_settings(&mut self, tick: &mut TickContext<'_>) -> Result<Option<Step>, Error> {
        let Config {
            topic: name,
            settings,
            ..
        } = tick.config;
        let request = || {
            let resource = DescribeConfigsResource {
                resource_type: TOPIC_RESOURCE,
                resource_name: name.clone(),
                configuration_keys: Some(settings.iter().map(|(key, _)| key.clone()).collect()),
            };
            DescribeConfigsRequest {
                resources: vec![resource],
                ..Default::default()
            }
        };

        let answer = self.poll_request(tick, (1, 4), request)?;
        let Some(topic) = answer.and_then(|answer| answer.results.into_iter().next()) else {
            return Ok(None);
        };
        if topic.error_code != 0 {
            return fail_unless_retriable(ErrorCode::of(topic.error_code), "DescribeConfigs", name);
        }

        for (key, wanted) in settings {
            let found = topic.configs.iter().find(|config| config.name == *key);
            if let Some(value) = found
                .and_then(|found| found.value.as_ref())
                .filter(|value| *value != wanted)
            {
                return Err(Error::Refused(format!(
                    "the topic {name} has {key}={value} and would lose records: run kafka-configs --alter \
                     --topic {name} --add-config {key}={wanted}"
                )));
            }
        }
        Ok(Some(find_coordinator_step(tick.now)))
    }

    /// Checks at start-up that a transaction coordinator is available, since writes to the state
    /// topic need one. Returns `None` while waiting, and then `Step::Done`. Gives up with a warning
    /// if permission is denied, or if there is still no coordinator at `warn_at`.
    fn find_coordinator(&mut self, tick: &mut TickContext<'_>, warn_at: Instant) -> Option<Step> {
        let id = &tick.config.transactional_id;
        let request = || FindCoordinatorRequest {
            key: id.clone(),
            key_type: TRANSACTION_KEY,
            ..Default::default()
        };
        let trouble = match ErrorCode::of(
            self.poll_request(tick, (1, 3), request).ok()??.error_code,
        ) {
            ErrorCode::None => return Some(Step::Done),
            ErrorCode::TransactionalIdAuthorizationFailed => {
                Error::missing_permission("Write", "transactional id", id).to_string()
            }
            _ if warn_at > tick.now => return None,
            _ => "the cluster has no transaction log; with fewer than three brokers, lower their \
                  transaction.state.log.replication.factor and transaction.state.log.min.isr"
                .to_owned(),
        };
        tick.warnings.push(format!("changes will fail: {trouble}"));
        Some(Step::Done)
    }

    /// Sends `request` to any broker unless it is already in flight, and returns the response once
    /// it arrives. Returns `None` while it is pending, or if it was lost. Fails if the broker
    /// supports no version in the range `versions`.
    fn poll_request<R: Request + Send + Sync + 'static>(
        &mut self,
        tick: &mut TickContext<'_>,
        versions: (i16, i16),
        request: impl FnOnce() -> R,
    ) -> Result<Option<R::Response>, Error> {
        match tick.admin.poll(
            tick.now,
            &mut self.call,
            Some(&Destination::Any),
            versions,
            request,
        ) {
            Progress::Answered(response) => Ok(Some(response)),
            Progress::Pending | Progress::Lost(_) => Ok(None),
            Progress::Unsupported(api) => {
                Err(Error::Refused(format!("the brokers' {api:?} is too old")))
            }
        }
    }
}

/// Creates the startup step that looks up the transaction coordinator. The step warns if it has
/// found none `COORDINATOR_PATIENCE_MS` after `now`.
fn find_coordinator_step(now: Instant) -> Step {
    Step::FindCoordinator {
        warn_at: now.plus_ms(COORDINATOR_PATIENCE_MS),
    }
}

/// Handles a broker's error during the set-up of the topic that stores a service's state. Returns
/// `Ok(None)`, meaning "repeat the request", if the error is retriable, and fails otherwise.
fn fail_unless_retriable(
    error: ErrorCode,
    operation: &str,
    topic: &str,
) -> Result<Option<Step>, Error> {
    match error {
        ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => {
            Err(Error::missing_permission(operation, "topic", topic))
        }
        error if error.is_retriable() => Ok(None),
        error => Err(Error::Refused(format!(
            "the brokers refuse the topic {topic}: {error:?}"
        ))),
    }
}
