//! The command line.

use ottla_kafka::admin::TopicDescription;
use ottla_pattern::JavaPattern;

pub(crate) const HELP: &str = "\
ottla migrate --from OLD --to NEW [--back] [--check | --verify] [OPTION]...

Copies topics, records, settings, groups' positions, ACLs, quotas and schemas
from one Kafka cluster to another, until Ctrl-C. It only reads the source, and
resumes after a kill with each record once.

OLD and NEW are each HOST:PORT, or a file with a client's properties. Add
schema.registry.url to a file if that cluster's topic _schemas cannot be read.

  --check     Only reads, and lists conflicts and what cannot move.
  --verify    Compares both clusters. Exit code 0 permits the switch.
              Run it first while producers still write: the next one then
              reads only the records that came since.
  --full      Makes --verify read all records again.
  --back      Copies to OLD what NEW got after the last --verify that passed.

  --topics PATTERN            Takes only the topics that match.
  --exclude PATTERN           Leaves out the topics that match.
  --exclude-groups PATTERN    Leaves out the groups that match.
  --exclude-settings PATTERN  Leaves these settings of topics to the target.
  --without KIND              Leaves out acls, quotas, group-settings or schemas.

A PATTERN is a regular expression for the whole name, as in 'orders|pay-.*'.
These five options may be repeated. Give every step the same ones.
";

/// The prefixes of topics that belong to one cluster's brokers or to their operator.
const OF_BROKERS: [&str; 15] = [
    "__amazon_msk_",
    "__CruiseControl",
    "__KafkaCruiseControl",
    "__ottla_",
    "__redpanda",
    "__remote_log_metadata",
    "__strimzi",
    "_confluent-command",
    "_confluent-link-",
    "_confluent-metrics",
    "_confluent-telemetry-",
    "_confluent-tier-state",
    "_confluent_balancer_",
    "_redpanda.",
    crate::state::TOPIC_PREFIX,
];

#[derive(clap::Parser)]
pub(crate) struct Options {
    #[arg(long, value_name = "OLD")]
    pub(crate) from: String,
    #[arg(long, value_name = "NEW")]
    pub(crate) to: String,
    #[arg(long)]
    pub(crate) back: bool,
    #[arg(long, conflicts_with = "verify")]
    pub(crate) check: bool,
    #[arg(long)]
    pub(crate) verify: bool,
    #[arg(long, requires = "verify")]
    pub(crate) full: bool,
    #[arg(long, value_name = "PATTERN", value_parser = pattern)]
    topics: Vec<JavaPattern>,
    #[arg(long, value_name = "PATTERN", value_parser = pattern)]
    exclude: Vec<JavaPattern>,
    #[arg(long, value_name = "PATTERN", value_parser = pattern)]
    exclude_groups: Vec<JavaPattern>,
    #[arg(long, value_name = "PATTERN", value_parser = pattern)]
    exclude_settings: Vec<JavaPattern>,
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    pub(crate) without: Vec<crate::items::Kind>,
}

impl Options {
    /// Returns whether the options select the topic for copying. Internal topics are never
    /// selected.
    pub(crate) fn includes_topic(&self, topic: &TopicDescription) -> bool {
        !topic.is_internal
            && !OF_BROKERS
                .iter()
                .any(|prefix| topic.name.starts_with(prefix))
            && (self.takes_all_topics() || matches(&self.topics, &topic.name))
            && !matches(&self.exclude, &topic.name)
    }

    /// Returns whether no topic patterns were given. Exclusions still apply.
    pub(crate) fn takes_all_topics(&self) -> bool {
        self.topics.is_empty()
    }

    /// Returns whether the group is copied, which it is unless `--exclude-groups` matches it.
    pub(crate) fn includes_group(&self, group: &str) -> bool {
        !matches(&self.exclude_groups, group)
    }

    /// Returns whether the setting is copied, which it is unless `--exclude-settings` matches it.
    pub(crate) fn includes_setting(&self, key: &str) -> bool {
        !matches(&self.exclude_settings, key)
    }
}

/// Parses an option's value as a Java regular expression.
fn pattern(text: &str) -> Result<JavaPattern, String> {
    JavaPattern::new(text).map_err(|error| error.to_string())
}

/// Returns whether any of the patterns matches `name`.
fn matches(patterns: &[JavaPattern], name: &str) -> bool {
    patterns
        .iter()
        .any(|pattern| pattern.matches(name).unwrap_or(false))
}
