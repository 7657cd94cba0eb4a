//! `kafka-configs`: shows and alters the settings of topics, brokers, groups, users and more.

mod options;
mod quotas;
pub(crate) mod resources;

use std::collections::VecDeque;

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeSet;
use ottla_base::tree::IntoTree as _;
use ottla_client::Reply;
use ottla_node::controller::names;
use ottla_protocol::Str;
use ottla_protocol::messages::MetadataResponse;

use self::options::{
    BROKER_LOGGERS, BROKERS, CLIENT_METRICS, CLIENTS, Changes, Command, GROUPS, IPS, TOPICS, USERS,
    complaint,
};
use self::quotas::{Credentials, Subject};
use self::resources::{altered, ask_alter, ask_describe, ask_resources, described, resources};
use super::admin::{Admin, ClusterRequirement};
use super::client_config::admin;
use super::failure::Refusal;
use super::groups::{ask_groups, listed};
use super::partitions::ask_metadata;
use super::runner::{Next, Runner, Steps};
use super::{Environment, Exit, Output, ToolCx};

/// A run of `kafka-configs`.
#[derive(Clone, Debug)]
struct Configs {
    command: Command,
    step: Step,
    /// The changes that follow this step.
    later: VecDeque<Step>,
}

/// The request that `kafka-configs` sends next, with the data that it needs.
#[derive(Clone, Debug)]
enum Step {
    /// Lists the existing entities.
    Entities,
    /// The entities still to describe, the next one first.
    Describe(VecDeque<Str>),
    Alter(Vec<(Str, Option<Str>)>),
    /// Fetches the existing loggers, to validate the changes before they are sent.
    Loggers(Changes),
    Limits,
    Credentials,
    /// Fetches the current quotas before altering them, because only those can be unset.
    OldLimits(Vec<(Str, Option<f64>)>, Vec<Str>),
    AlterLimits(Vec<(Str, Option<f64>)>),
    AlterCredentials(Credentials),
}

/// Parses the arguments of `kafka-configs` and starts the tool.
pub(crate) fn start(
    arguments: &[String],
    environment: &Environment,
    rng: &mut Rng,
) -> Result<Runner, Exit> {
    let (command, options) = Command::parse(arguments, environment)?;
    let mut later =
        Step::initial_steps(&command, rng).map_err(|refusal| complaint(&command.line, refusal))?;
    let step = later.pop_front().unwrap_or(Step::Entities);
    let is_in_znodes = command
        .types
        .iter()
        .all(|kind| [TOPICS, CLIENTS, USERS, BROKERS, IPS].contains(kind));
    let needs = if is_in_znodes && !command.all {
        ClusterRequirement::Metadata
    } else {
        ClusterRequirement::Brokers
    };
    Ok(Runner::with_admin(
        admin(&options, environment, needs)?,
        Configs {
            command,
            step,
            later,
        },
    ))
}

impl Step {
    /// Returns the first request of each operation that a `kafka-configs` command needs. Usually
    /// there is one operation. A `--zookeeper` command that changes a user's quotas and SCRAM
    /// credentials is split up, since the controller accepts those changes only separately.
    fn initial_steps(command: &Command, rng: &mut Rng) -> Result<VecDeque<Self>, Refusal> {
        let parts = match &command.alter {
            Some(changes) if command.is_old && command.types == [USERS] => {
                quotas::one_by_one(changes)
            }
            _ => Vec::new(),
        };
        if parts.is_empty() {
            return Ok([Self::first(command, rng)?].into());
        }

        let commands = parts.into_iter().map(|changes| Command {
            alter: Some(changes),
            ..command.clone()
        });
        commands.map(|command| Self::first(&command, rng)).collect()
    }

    /// Validates a `kafka-configs` command, and returns the state in which the tool sends its first
    /// request.
    fn first(command: &Command, rng: &mut Rng) -> Result<Self, Refusal> {
        let kind = command.types.first().copied().unwrap_or_default();
        let name = command.names.first();
        let is_of_clients = [USERS, CLIENTS, IPS].contains(&kind);
        let Some(changes) = &command.alter else {
            if is_of_clients {
                if command.names.len() > command.types.len() {
                    return Err(Refusal::terse(
                        "More entity names specified than entity types",
                    ));
                }
                return Ok(Self::Limits);
            }

            if kind == TOPICS
                && let Some(name) = name
            {
                names::validate(name)
                    .map_err(|error| Refusal::terse(error.message.unwrap_or_default()))?;
            }

            let is_known = command.all
                || command.is_old && kind == BROKERS
                || name.is_some_and(|name| name.is_empty());
            return Ok(match name {
                Some(name) if is_known => Self::Describe([name.clone()].into()),
                _ => Self::Entities,
            });
        };

        if is_of_clients {
            return Ok(match quotas::subject(command, changes)? {
                Subject::Limits => {
                    Self::OldLimits(quotas::numbers(changes)?, changes.unset.clone())
                }
                Subject::Credentials => {
                    let user = name.cloned().unwrap_or_default();
                    Self::AlterCredentials(Credentials::of(&user, changes, rng)?)
                }
            });
        }

        if kind == BROKER_LOGGERS {
            return Ok(Self::Loggers(changes.clone()));
        }
        Ok(Self::Alter(changes.settings()))
    }
}

impl Changes {
    /// Returns all changes, deletions first, as Kafka's tool sends them.
    fn settings(&self) -> Vec<(Str, Option<Str>)> {
        let unset = self.unset.iter().map(|key| (key.clone(), None));
        unset
            .chain(
                self.set
                    .iter()
                    .map(|(key, value)| (key.clone(), Some(value.clone()))),
            )
            .collect()
    }
}

impl Configs {
    /// Returns the first entity type given to `kafka-configs`, such as `topics`.
    fn entity_type(&self) -> &'static str {
        self.command.types.first().copied().unwrap_or_default()
    }

    /// Returns the name of the first entity, such as a topic, on the `kafka-configs` command line.
    /// It is empty for `--entity-default`, or if no name is given.
    fn entity_name(&self) -> Str {
        self.command.names.first().cloned().unwrap_or_default()
    }

    /// Returns two protocol codes for the kind of entity being configured, such as a topic. The
    /// first is its `ResourceType`. The second is the `ConfigSource` of its dynamic settings, or
    /// `None` for broker loggers.
    fn resource_codes(&self) -> (i8, Option<i8>) {
        match self.entity_type() {
            TOPICS => (resources::TOPIC, Some(1)),
            BROKERS => (resources::BROKER, Some(2)),
            CLIENT_METRICS => (resources::CLIENT_METRICS, Some(7)),
            GROUPS => (resources::GROUP, Some(8)),
            _ => (resources::BROKER_LOGGER, None),
        }
    }

    /// Returns the entity type in the singular, such as `topic` for `topics`.
    fn singular(&self) -> &'static str {
        let kind = self.entity_type();
        kind.get(..kind.len().saturating_sub(1)).unwrap_or_default()
    }

    /// Extracts from the responses the names of all entities of the command's `--entity-type`, such
    /// as all topics. Returns `None` if the requests must be retried.
    fn entities(&self, admin: &Admin, replies: &[Reply]) -> Result<Option<Vec<Str>>, Refusal> {
        let Some((last, groups)) = replies.split_last() else {
            let ids = admin
                .brokers()
                .into_iter()
                .map(|id| Str::from(id.to_string().as_str()));
            return Ok(Some(ids.collect()));
        };

        Ok(match self.entity_type() {
            TOPICS => {
                let answer: MetadataResponse = last.decode()?;
                let topics = answer.topics.iter().filter(|topic| topic.error_code == 0);
                Some(
                    topics
                        .filter_map(|topic| topic.name.as_ref().map(Str::detached))
                        .collect(),
                )
            }
            CLIENT_METRICS => Some(resources(last)?),
            _ => {
                let Some(groups) = listed(groups)? else {
                    return Ok(None);
                };
                let mut all: BTreeSet<Str> = groups.into_iter().map(|[group, ..]| group).into_set();
                // Older brokers cannot list the groups that have settings.
                all.extend(resources(last).unwrap_or_default());
                Some(all.into_iter().collect())
            }
        })
    }

    /// Chooses which of the existing `entities`, such as topics or brokers, `kafka-configs`
    /// describes: the one named on the command line, or else all. Exits if there is none to
    /// describe.
    fn select_entities(&mut self, out: &mut String, mut entities: Vec<Str>) -> Next {
        match self.command.names.first() {
            Some(name) if entities.contains(name) => entities = vec![name.clone()],
            Some(name) => {
                let kind = self.singular();
                out.push_str(&format!(
                    "The {kind} '{name}' doesn't exist and doesn't have dynamic config.\n"
                ));
                return Next::Exit(0);
            }
            None if self.entity_type() == BROKERS => entities.push(Str::default()),
            None => {}
        }

        if entities.is_empty() {
            return Next::Exit(0);
        }
        self.step = Step::Describe(entities.into());
        Next::Proceed
    }

    /// Prints an entity's settings from a `DescribeConfigs` response.
    fn print_configs(&self, out: &mut String, name: &str, reply: &Reply) -> Result<(), Refusal> {
        if self.command.is_old {
            let source = self
                .resource_codes()
                .1
                .map(|source| if name.is_empty() { source + 1 } else { source });
            let settings = described(reply)?
                .into_iter()
                .filter(|setting| source == Some(setting.source));
            let settings = settings.map(|setting| {
                format!(
                    "{}={}",
                    setting.name,
                    setting.value.unwrap_or_else(|| "null".into())
                )
            });
            let entity = format_entity(self.entity_type(), name);
            let settings = settings.collect::<Vec<_>>().join(",");
            out.push_str(&format!("Configs for {entity} are {settings}\n"));
            return Ok(());
        }

        let which = if self.command.all { "All" } else { "Dynamic" };
        out.push_str(&match name {
            "" => format!(
                "Default configs for {} in the cluster are:\n",
                self.entity_type()
            ),
            name => format!(
                "{which} configs for {} {} are:\n",
                self.singular(),
                crate::table::name(name)
            ),
        });

        // Cluster-wide broker defaults have their own config source.
        let source = self
            .resource_codes()
            .1
            .map(|source| if name.is_empty() { source + 1 } else { source });
        let source = if self.command.all { None } else { source };
        for setting in described(reply)?
            .iter()
            .filter(|setting| source.is_none_or(|wanted| wanted == setting.source))
        {
            let value = setting.value.as_ref().map_or("null", |value| value);
            let sensitive = setting.is_sensitive;
            let synonyms = &setting.synonyms;
            out.push_str(&format!(
                "  {}={value} sensitive={sensitive} synonyms={{{synonyms}}}\n",
                setting.name
            ));
        }
        Ok(())
    }

    /// Prints that the update is complete, and exits.
    fn print_completed(&self, out: &mut String) -> Next {
        let name = self.entity_name();
        if self.command.is_old {
            let entities = self.command.types.iter().zip(&self.command.names);
            let entities = entities
                .map(|(kind, name)| format_entity(kind, name))
                .collect::<Vec<_>>()
                .join(", ");
            out.push_str(&format!(
                "Completed Updating config for entity: {entities}.\n"
            ));
            return Next::Exit(0);
        }

        out.push_str(&match &*name {
            "" => format!(
                "Completed updating default config for {} in the cluster.\n",
                self.entity_type()
            ),
            name => format!(
                "Completed updating config for {} {}.\n",
                self.singular(),
                crate::table::name(name)
            ),
        });
        Next::Exit(0)
    }
}

/// Appends a hint to `refusal` if `kafka-configs --zookeeper` failed because the broker is unknown.
/// Kafka 2 accepted settings for a broker that had never run, whereas the KRaft controller refuses
/// them.
fn with_advice(command: &Command, mut refusal: Refusal) -> Refusal {
    if command.is_old && refusal.message.starts_with("No node with id") {
        refusal
            .message
            .push_str(" Start that broker once, or write the setting into its server.properties.");
    }
    refusal
}

/// Formats a configuration entity as `kafka-configs` of Kafka 2.x did, such as `topic 'orders'` or
/// `default client-id`.
fn format_entity(kind: &str, name: &str) -> String {
    let kind = match kind {
        TOPICS => "topic",
        USERS => "user-principal",
        CLIENTS => "client-id",
        other => other,
    };
    if name.is_empty() {
        format!("default {kind}")
    } else {
        format!("{kind} '{}'", crate::table::name(name))
    }
}

impl Steps for Configs {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        let (kind, _) = self.resource_codes();
        match &self.step {
            Step::Entities => match self.entity_type() {
                TOPICS => ask_metadata(now, admin, None),
                CLIENT_METRICS => ask_resources(now, admin, kind),
                GROUPS => {
                    ask_groups(now, admin);
                    ask_resources(now, admin, kind);
                }
                _ => {}
            },
            Step::Describe(names) => {
                if let Some(name) = names.front() {
                    ask_describe(now, admin, kind, name);
                }
            }
            Step::Loggers(_) => ask_describe(now, admin, kind, &self.entity_name()),
            Step::Alter(settings) => ask_alter(now, admin, kind, &self.entity_name(), settings),
            Step::Limits | Step::OldLimits(..) => quotas::ask_limits(now, admin, &self.command),
            Step::Credentials => quotas::ask_credentials(now, admin, &self.command.names),
            Step::AlterLimits(limits) => {
                quotas::ask_alter_limits(now, admin, &self.command, limits);
            }
            Step::AlterCredentials(credentials) => credentials.ask(now, admin),
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        admin: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        let out = &mut cx.output.stdout;
        if matches!(self.step, Step::Entities) {
            let Some(entities) = self.entities(admin, replies)? else {
                return Ok(Next::Again);
            };
            return Ok(self.select_entities(out, entities));
        }

        let Some(reply) = replies.first() else {
            return Ok(Next::Again);
        };
        let done = match &mut self.step {
            Step::Entities => return Ok(Next::Again),
            Step::Describe(names) => {
                let name = names.pop_front().unwrap_or_default();
                let is_last = names.is_empty();
                self.print_configs(out, &name, reply)?;
                return Ok(if is_last {
                    Next::Exit(0)
                } else {
                    Next::Proceed
                });
            }
            Step::Loggers(changes) => {
                let known = described(reply)?;
                let settings = changes.settings();
                let unknown = settings
                    .iter()
                    .filter(|(key, _)| !known.iter().any(|logger| logger.name == *key));
                let unknown: Vec<&str> = unknown.map(|(key, _)| &**key).collect();
                if !unknown.is_empty() {
                    return Err(Refusal::terse(format!(
                        "Invalid broker logger(s): {}",
                        unknown.join(",")
                    )));
                }
                self.step = Step::Alter(settings);
                return Ok(Next::Proceed);
            }
            Step::Limits => {
                let shown = quotas::limits_shown(&quotas::limits(reply)?);
                if self.command.is_old {
                    out.push_str(&shown.replace("Quota configs", "Configs"));
                } else {
                    out.push_str(&shown);
                }
                let Command { types, names, .. } = &self.command;
                if types != &[USERS] || names.iter().any(|name| name.is_empty()) {
                    return Ok(Next::Exit(0));
                }
                self.step = Step::Credentials;
                return Ok(Next::Proceed);
            }
            Step::Credentials => {
                out.push_str(&quotas::credentials_shown(reply)?);
                return Ok(Next::Exit(0));
            }
            Step::OldLimits(limits, unset) => {
                quotas::without_limit(&quotas::limits(reply)?, unset)?;
                self.step = Step::AlterLimits(std::mem::take(limits));
                return Ok(Next::Proceed);
            }
            Step::Alter(_) => {
                altered(reply).map_err(|refusal| with_advice(&self.command, refusal))?
            }
            Step::AlterLimits(_) => quotas::limits_altered(reply)?,
            Step::AlterCredentials(_) => quotas::credentials_altered(reply)?,
        };

        if !done {
            return Ok(Next::Again);
        }
        let Some(next) = self.later.pop_front() else {
            return Ok(self.print_completed(out));
        };
        self.step = next;
        Ok(Next::Proceed)
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        let exit = complaint(&self.command.line, refusal);
        output.stderr.push_str(&exit.stderr);
        exit.code
    }
}
