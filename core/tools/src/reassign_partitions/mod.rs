//! `kafka-reassign-partitions`: moves replicas from broker to broker, and from directory to
//! directory.

mod answers;
mod options;
mod plan;
mod reassignments;
mod requests;
mod throttles;

use ottla_base::ids::TopicPartition;
use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_client::{Reply, SessionConfig};
use ottla_protocol::messages::AlterPartitionReassignmentsResponse;
use ottla_protocol::{ErrorCode, Str};

use self::options::{Action, Execution};
use self::plan::{Assignment, Plan, Replica, ids};
use self::reassignments::{Directories, Ongoing, directories, ongoing};
use self::throttles::{DIRECTORIES, Moves, OF_BROKERS, OF_TOPICS, Settings, settings};
use super::admin::{Admin, ClusterRequirement};
use super::client_config::admin_session;
use super::configs::resources::{BROKER, TOPIC, altered, ask_alter};
use super::failure::{Refusal, refusal};
use super::partitions::ask_metadata;
use super::runner::{Next, Runner, Steps};
use super::{Environment, Exit, Output, ToolCx};

/// The state of a run of `kafka-reassign-partitions`: its action, its current stage, and the
/// cluster state fetched so far.
#[derive(Clone, Debug)]
struct ReassignPartitions {
    action: Action,
    stage: Stage,
    rng: Rng,
    ongoing: BTreeMap<TopicPartition, Ongoing>,
    current: Assignment,
    /// Brokers and their racks.
    racks: BTreeMap<i32, Option<Str>>,
    directories: BTreeMap<Replica, Directories>,
    /// The config changes of the current stage: resource type, resource name, settings.
    altering: Vec<(i8, Str, Settings)>,
    /// Printed when the stage is done.
    saying: String,
    /// The moves between directories that have not begun. They must begin before `give_up`.
    moving: BTreeMap<Replica, Str>,
    give_up: Option<Instant>,
}

/// The current step of `kafka-reassign-partitions`, such as describing topics, setting throttles or
/// submitting the reassignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Reassignments,
    Topics,
    Directories,
    TopicThrottles,
    BrokerThrottles,
    DirectoryThrottles,
    Reassign,
    Move,
    ClearBrokers,
    ClearTopics,
    End,
}

/// Parses the arguments and starts the tool.
pub(crate) fn start(
    arguments: &[String],
    environment: &Environment,
    rng: &mut Rng,
) -> Result<Runner, Exit> {
    let (name, options) = options::read(arguments)?;
    let failed = |refusal: Refusal| Exit {
        stdout: format_failure(&refusal),
        stderr: String::new(),
        code: 1,
    };
    if let Some(path) = options
        .value("command-config")
        .filter(|path| !environment.files.contains_key(*path))
    {
        return Err(failed(Refusal::new("NoSuchFileException", path)));
    }

    let session = admin_session(&options, environment)?;
    let action = options::understand(name, &options, environment).map_err(failed)?;
    let stage = if let Action::Generate { .. } = action {
        Stage::Topics
    } else {
        Stage::Reassignments
    };
    let steps = ReassignPartitions {
        action,
        stage,
        rng: rng.fork(),
        ongoing: BTreeMap::new(),
        current: Assignment::new(),
        racks: BTreeMap::new(),
        directories: BTreeMap::new(),
        altering: Vec::new(),
        saying: String::new(),
        moving: BTreeMap::new(),
        give_up: None,
    };

    let needs = if steps
        .plan()
        .is_some_and(|plan| !plan.directories.is_empty())
    {
        ClusterRequirement::Brokers
    } else {
        ClusterRequirement::Metadata
    };
    let session = SessionConfig {
        client_id: "reassign-partitions-tool".into(),
        ..session
    };
    Ok(Runner::with_admin(
        Admin::by_zookeeper(session, options.zookeeper.as_deref(), needs),
        steps,
    ))
}

/// Formats a failure for standard output.
fn format_failure(refusal: &Refusal) -> String {
    if refusal.class.is_empty() {
        refusal.complaint()
    } else {
        format!("Error: {}", refusal.complaint())
    }
}

impl ReassignPartitions {
    /// Returns the reassignment plan of `--execute`, `--verify` or `--cancel`, or `None` for other
    /// actions.
    fn plan(&self) -> Option<&Plan> {
        match &self.action {
            Action::Execute(Execution { plan, .. }) => Some(plan),
            Action::Verify { plan, .. } | Action::Cancel { plan, .. } => Some(plan),
            Action::Generate { .. } | Action::List => None,
        }
    }

    /// Returns the topics that the action concerns: those to move for `--generate`, otherwise those
    /// in the reassignment plan, if any.
    fn topics(&self) -> Vec<Str> {
        match &self.action {
            Action::Generate { topics, .. } => topics.clone(),
            _ => self.plan().map(Plan::topics).unwrap_or_default(),
        }
    }

    /// Returns the replicas whose log directories the tool must look up. For `--verify` and
    /// `--cancel`, these are the replicas that the plan gives a directory. Otherwise they are all
    /// replicas of the current assignment.
    fn replicas_to_describe(&self) -> BTreeSet<Replica> {
        match &self.action {
            Action::Verify { plan, .. } | Action::Cancel { plan, .. } => {
                plan.directories.keys().cloned().into_set()
            }
            _ => {
                let replicas = self.current.iter().flat_map(
                    |(TopicPartition { topic, partition }, replicas)| {
                        replicas
                            .iter()
                            .map(|broker| (*broker, topic.clone(), *partition))
                    },
                );
                replicas.into_set()
            }
        }
    }

    /// Returns the reassignments to send to the controller. Each partition comes with its target
    /// replicas, or with `None` to cancel its ongoing reassignment.
    fn changes(&self) -> Vec<(TopicPartition, Option<Vec<i32>>)> {
        match &self.action {
            Action::Execute(execution) => {
                let plan = execution.plan.assignment().into_iter();
                plan.map(|(place, replicas)| (place, Some(replicas)))
                    .collect()
            }
            _ => self
                .ongoing
                .keys()
                .map(|place| (place.clone(), None))
                .collect(),
        }
    }

    /// Stores configuration changes, such as replication throttles, for the tool's next request.
    /// `holders` pairs each topic or broker name with its changes, and `kind` is their resource
    /// type. `saying` is the message to print once they are applied.
    fn prepare_configs(
        &mut self,
        kind: i8,
        holders: impl IntoIterator<Item = (Str, Settings)>,
        saying: String,
    ) {
        self.altering = holders
            .into_iter()
            .map(|(name, settings)| (kind, name, settings))
            .collect();
        self.saying = saying;
    }

    /// Prepares a request that applies the config changes `settings` to each of `brokers`. `saying`
    /// is the message to print once they are applied.
    fn prepare_broker_configs(
        &mut self,
        brokers: impl IntoIterator<Item = i32>,
        settings: &Settings,
        saying: String,
    ) {
        let named = brokers
            .into_iter()
            .map(|id| (Str::from(id.to_string()), settings.clone()));
        let named: Vec<_> = named.collect();
        self.prepare_configs(BROKER, named, saying);
    }

    /// Prepares to remove the broker-level throttles once all moves are done, and returns the stage
    /// that removes them. It covers every broker, because those that took part are no longer known.
    fn prepare_throttle_removal(&mut self, admin: &Admin, out: &mut String) -> Stage {
        let Some(plan) = self.plan() else {
            return Stage::End;
        };
        let mut brokers: BTreeSet<i32> = admin.brokers().into_iter().into_set();
        // Only ZooKeeper's port takes the settings of a broker that is down.
        if admin.zookeeper().is_some() {
            brokers.extend(plan.partitions.iter().flat_map(|(_, replicas)| replicas));
        }

        let s = if brokers.len() == 1 { "" } else { "s" };
        out.push_str(&format!(
            "Clearing broker-level throttles on broker{s} {}\n",
            ids(&brokers)
        ));
        self.prepare_broker_configs(brokers, &settings(&OF_BROKERS, None), String::new());
        Stage::ClearBrokers
    }

    /// Returns the step of `kafka-reassign-partitions --execute` that follows `after`: setting the
    /// next requested throttle, or finally the reassignment itself. For a throttle, also prepares
    /// the config changes to send.
    fn next_execute_stage(&mut self, after: Stage) -> Stage {
        let Action::Execute(execution) = &self.action else {
            return Stage::End;
        };
        let rate = execution.throttle;
        let of_directories = execution.directories_throttle;
        let moves = || Moves::new(&self.ongoing, &execution.plan.assignment(), &self.current);

        match after {
            Stage::Directories if rate >= 0 => {
                let topics = moves().of_topics();
                self.prepare_configs(TOPIC, topics, String::new());
                Stage::TopicThrottles
            }
            Stage::TopicThrottles => {
                // A broker that is down copies nothing, and cannot take a setting.
                let mut brokers = moves().brokers();
                brokers.retain(|id| self.racks.contains_key(id));
                let saying = format!("The inter-broker throttle limit was set to {rate} B/s\n");
                self.prepare_broker_configs(
                    brokers,
                    &settings(&OF_BROKERS[..2], Some(rate)),
                    saying,
                );
                Stage::BrokerThrottles
            }
            Stage::Directories | Stage::BrokerThrottles if of_directories >= 0 => {
                let brokers: BTreeSet<i32> = execution
                    .plan
                    .directories
                    .keys()
                    .map(|(id, ..)| *id)
                    .into_set();
                let saying = format!(
                    "The replica-alter-dir throttle limit was set to {of_directories} B/s\n"
                );
                self.prepare_broker_configs(
                    brokers,
                    &settings(&[DIRECTORIES], Some(of_directories)),
                    saying,
                );
                Stage::DirectoryThrottles
            }
            _ => Stage::Reassign,
        }
    }

    /// Returns the stage that follows the moves between log directories, which is normally `End`.
    /// For `--cancel` without `--preserve-throttles`, prepares and returns the stage that clears
    /// the throttles.
    fn stage_after_moves(&mut self, admin: &Admin, out: &mut String) -> Stage {
        match self.action {
            Action::Cancel {
                preserves_throttles: false,
                ..
            } => self.prepare_throttle_removal(admin, out),
            _ => Stage::End,
        }
    }
}

impl Steps for ReassignPartitions {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        match self.stage {
            Stage::Reassignments => self.request_reassignments(now, admin),
            Stage::Topics => ask_metadata(now, admin, Some(&mut self.topics().into_iter())),
            Stage::Directories => self.request_directories(now, admin),
            Stage::Reassign => self.request_changes(now, admin),
            Stage::Move => self.request_moves(now, admin),
            Stage::TopicThrottles
            | Stage::BrokerThrottles
            | Stage::DirectoryThrottles
            | Stage::ClearBrokers
            | Stage::ClearTopics => {
                for (kind, name, settings) in &self.altering {
                    ask_alter(now, admin, *kind, name, settings);
                }
            }
            Stage::End => {}
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        admin: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        let first = || {
            replies
                .first()
                .ok_or_else(|| Refusal::terse("Nobody was there to be asked."))
        };
        let next = match self.stage {
            Stage::Reassignments => match ongoing(first()?)? {
                Some(ongoing) => {
                    self.ongoing = ongoing;
                    self.handle_reassignments(&mut cx.output.stdout)?
                }
                None => return Ok(Next::Again),
            },
            Stage::Topics => self.handle_metadata(&first()?.decode()?, &mut cx.output.stdout)?,
            Stage::Directories => {
                for (broker, reply) in self.brokers_to_query(admin).into_iter().zip(replies) {
                    self.directories.extend(directories(broker, reply)?);
                }
                self.handle_directories(admin, &mut cx.output.stdout)?
            }
            Stage::Reassign => {
                let answer: AlterPartitionReassignmentsResponse = first()?.decode()?;
                match ErrorCode::of(answer.error_code) {
                    ErrorCode::None => {
                        self.handle_alter_reassignments(&answer, &mut cx.output.stdout)?
                    }
                    ErrorCode::NotController => return Ok(Next::Again),
                    error => return Err(refusal(error, answer.error_message.as_deref())),
                }
            }
            Stage::Move => {
                if self.handle_move_replies(cx, replies)? {
                    self.stage_after_moves(admin, &mut cx.output.stdout)
                } else {
                    return Ok(Next::Again);
                }
            }
            Stage::End => return Ok(Next::Exit(0)),
            set => {
                for reply in replies {
                    if !altered(reply)? {
                        return Ok(Next::Again);
                    }
                }

                cx.output.stdout.push_str(&std::mem::take(&mut self.saying));
                match set {
                    Stage::ClearBrokers => {
                        let topics = self.topics();
                        let s = if topics.len() == 1 { "" } else { "s" };
                        let names: Vec<&str> = topics.iter().map(|name| &**name).collect();
                        let line = format!(
                            "Clearing topic-level throttles on topic{s} {}\n",
                            names.join(",")
                        );
                        cx.output.stdout.push_str(&line);

                        let unset = settings(&OF_TOPICS, None);
                        self.prepare_configs(
                            TOPIC,
                            topics.into_iter().map(|topic| (topic, unset.clone())),
                            String::new(),
                        );
                        Stage::ClearTopics
                    }
                    Stage::ClearTopics => Stage::End,
                    other => self.next_execute_stage(other),
                }
            }
        };

        self.stage = next;
        Ok(if next == Stage::End {
            Next::Exit(0)
        } else {
            Next::Proceed
        })
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        output.stdout.push_str(&format_failure(&refusal.executed()));
        1
    }
}
