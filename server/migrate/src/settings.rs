//! Gives each copy the effective settings of its original, defaults of the brokers included.
//!
//! A topic may hold records that its own settings would now refuse or restamp. Such a rule is
//! suspended in the target while those records are written, and restored when the topic is quiet.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ottla_base::tree::IntoTree as _;
use ottla_kafka::admin::{ConfigChange, ConfigResource};
use ottla_kafka::{Destination, ErrorCode};

use crate::cluster::{Cluster, concurrently};
use crate::configs::{self, Configs};
use crate::error::{Error, Result};
use crate::migration::Migration;
use crate::plan::Plan;

/// The prefixes of settings that refer to one cluster's brokers, store or log format.
const OF_CLUSTER: [&str; 6] = [
    "follower.replication.throttled.",
    "leader.replication.throttled.",
    "local.retention.",
    "message.downconversion.",
    "message.format.",
    "remote.",
];
pub(crate) const RETENTION: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];
const MIN_ISR: &str = "min.insync.replicas";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const TIMESTAMP_LIMITS: [&str; 2] = [
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
];
/// The setting that covers both timestamp limits before Kafka 3.6.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
/// A timestamp limit that allows everything. It is one less than Kafka's default, so that setting
/// it is always a change.
const NO_LIMIT: &str = "9223372036854775806";
const QUIET_TIME: Duration = Duration::from_secs(1);
/// The wait after a change, since a broker reports a new setting a moment before its logs apply it.
const SETTLING_TIME: Duration = Duration::from_millis(300);

/// A restriction of the target topic that would reject copied records or replace their timestamps.
/// It can be lifted during copying.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Restriction {
    LogAppendTime,
    TimestampLimits,
    Size,
    /// A compacted topic refuses records without a key.
    Keys,
}

impl Restriction {
    /// Identifies which rule of the topic rejected a produced record: its timestamp limits, its
    /// size limit, or the need for a key. Returns `None` for other errors.
    pub(crate) fn from_error_code(code: ErrorCode) -> Option<Self> {
        match code {
            ErrorCode::InvalidTimestamp => Some(Self::TimestampLimits),
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => Some(Self::Size),
            ErrorCode::InvalidRecord => Some(Self::Keys),
            _ => None,
        }
    }

    /// Returns the topic settings, as keys and values, that lift this restriction so that the
    /// target topic accepts the copied records.
    fn suspending_values(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::LogAppendTime => &[(TIMESTAMP_TYPE, "CreateTime")],
            Self::TimestampLimits => &[
                (TIMESTAMP_LIMITS[0], NO_LIMIT),
                (TIMESTAMP_LIMITS[1], NO_LIMIT),
                (TIMESTAMP_DIFFERENCE, NO_LIMIT),
            ],
            Self::Size => &[
                ("max.message.bytes", "1073741824"),
                ("segment.bytes", "1073741824"),
            ],
            Self::Keys => &[
                ("cleanup.policy", "delete"),
                ("retention.ms", "-1"),
                ("retention.bytes", "-1"),
            ],
        }
    }
}

/// One migrated topic's configuration in the source and target clusters.
#[derive(Default)]
pub(crate) struct TopicSettings {
    pub(crate) source: Configs,
    /// The target's settings. They are empty if the target does not have the topic.
    pub(crate) target: Configs,
    /// The source's settings that the target is to have.
    wanted: Configs,
}

impl TopicSettings {
    /// Fetches each topic's configuration from the source and target clusters, and works out what
    /// the target's should be.
    pub(crate) async fn read(
        migration: &Migration,
        topics: &[String],
    ) -> Result<BTreeMap<String, Self>> {
        let read = async |cluster: &Cluster| {
            let attempt = async || {
                let existing = topics
                    .iter()
                    .map(String::as_str)
                    .filter(|name| cluster.partition_count(name) > 0);
                configs::describe(cluster, Destination::Any, &Vec::from_iter(existing)).await
            };
            cluster
                .retry(attempt)
                .await
                .map_err(cluster.error_context("describe the settings of a topic"))
        };
        let (mut originals, mut copies) =
            tokio::try_join!(read(&migration.source), read(&migration.target))?;
        let settings = topics.iter().map(|name| {
            let [source, target] =
                [&mut originals, &mut copies].map(|all| all.remove(name).unwrap_or_default());
            (
                name.clone(),
                Self {
                    wanted: desired_configs(migration, name, &source, &target),
                    source,
                    target,
                },
            )
        });
        Ok(settings.into_map())
    }

    /// Reads the settings of the plan's topics, and leaves out a topic whose settings are refused.
    pub(crate) async fn read_available(
        migration: &Migration,
        plan: &mut Plan,
    ) -> Result<BTreeMap<String, Self>> {
        let outcome = Self::read(migration, &plan.topics).await;
        if !matches!(outcome, Err(Error::Fatal(_))) {
            return outcome;
        }

        let mut all = BTreeMap::new();
        for name in plan.topics.clone() {
            match Self::read(migration, std::slice::from_ref(&name)).await {
                Ok(settings) => all.extend(settings),
                Err(error) => plan.leave_out(&name, format!("{name}: {error}")),
            }
        }
        Ok(all)
    }

    /// Stops the migration from shortening the target topic's retention. Otherwise, emptying the
    /// source topic by giving it a short retention would empty the target too.
    fn keep_longer_retention(&mut self) {
        for key in RETENTION {
            // No limit is -1, which is the largest value as an unsigned number.
            let [wanted, actual] = [&self.wanted, &self.target]
                .map(|configs| number(configs, key).map(i64::cast_unsigned));
            if wanted <= actual
                && let Some(config) = self.wanted.get_mut(key)
            {
                config.clone_from(&self.target[key]);
            }
        }
    }

    /// Lists the settings in which the target topic differs from what it should have, each as its
    /// key, the wanted value and the actual value.
    pub(crate) fn differences(&self) -> impl Iterator<Item = [&str; 3]> {
        let all = self
            .wanted
            .iter()
            .map(|(key, wanted)| [&**key, &wanted.value, &self.target[key].value]);
        all.filter(|[_, wanted, actual]| wanted != actual)
    }
}

/// Parses the topic setting `key` as an integer; `None` if it is missing or not one.
pub(crate) fn number(configs: &Configs, key: &str) -> Option<i64> {
    configs.get(key)?.value.parse().ok()
}

/// Returns whether the setting's value contains `value` as a substring.
pub(crate) fn has_value(configs: &Configs, key: &str, value: &str) -> bool {
    configs
        .get(key)
        .is_some_and(|config| config.value.contains(value))
}

/// Returns the limit that `retention.ms` or `retention.bytes` sets, if it is in force.
pub(crate) fn retention(configs: &Configs, key: &str) -> Option<i64> {
    number(configs, key)
        .filter(|limit| *limit >= 0 && has_value(configs, "cleanup.policy", "delete"))
}

/// Returns the current time minus the topic's `retention.ms`. Older records may already be deleted.
/// Returns `None` if the topic has no time limit.
pub(crate) fn retention_cutoff_ms(configs: &Configs) -> Option<i64> {
    retention(configs, "retention.ms").map(|ms| ottla_process::now_ms().saturating_sub(ms))
}

/// Computes the settings that a topic's copy should have, capping `min.insync.replicas` if the copy
/// has fewer replicas.
fn desired_configs(
    migration: &Migration,
    topic: &str,
    source: &Configs,
    target: &Configs,
) -> Configs {
    let mut wanted = source.clone();
    if let Some(limit) = source.get(TIMESTAMP_DIFFERENCE) {
        for key in TIMESTAMP_LIMITS {
            wanted
                .entry(key.to_owned())
                .or_insert_with(|| limit.clone());
        }
    }

    wanted.retain(|key, _| {
        target.contains_key(key)
            && migration.options.includes_setting(key)
            && !OF_CLUSTER.iter().any(|prefix| key.starts_with(prefix))
    });

    // A copy with fewer replicas gets a lower minimum, which must not reach OLD on the way back.
    let factors =
        [&migration.source, &migration.target].map(|cluster| cluster.replication_factor(topic));
    if let (Some(config), Some(original), Some(copy), [Some(from), Some(to)]) = (
        wanted.get_mut(MIN_ISR),
        number(source, MIN_ISR),
        number(target, MIN_ISR),
        factors,
    ) {
        let is_capped = migration.options.back && from < to && original == copy.min(from as i64);
        let value = if to < from {
            original.min(to as i64)
        } else {
            original
        };
        config.value = if is_capped { copy } else { value }.to_string();
    }

    // Defaults of OLD that were set on the copy stay defaults in OLD.
    for config in wanted.values_mut() {
        config.is_own &= !migration.options.back;
    }
    wanted
}

/// The configuration of each topic that a migration copies, by topic name.
#[derive(Default)]
pub(crate) struct Settings(BTreeMap<String, Topic>);

/// A migrated topic's settings in both clusters. It also tracks which settings are temporarily
/// relaxed in the target, so that copied records are accepted unchanged.
#[derive(Default)]
struct Topic {
    settings: TopicSettings,
    suspended: BTreeSet<Restriction>,
    written_at: Option<Instant>,
}

impl Topic {
    /// Returns the config keys and values to set on the target topic so that it matches the source
    /// topic. A setting that the migration has temporarily overridden, so that the target accepts
    /// the copied records, keeps its override.
    fn changes(&self) -> Vec<(String, String)> {
        let TopicSettings { wanted, target, .. } = &self.settings;
        let change = |(key, config): (&String, &configs::TopicConfigValue)| {
            let mut suspending = self
                .suspended
                .iter()
                .flat_map(|rule| rule.suspending_values());
            let value = suspending
                .find(|(other, _)| other == key)
                .map_or(&*config.value, |(_, value)| value);
            let is_needed = value != target[key].value || config.is_own && !target[key].is_own;
            is_needed.then(|| (key.clone(), value.to_owned()))
        };
        wanted.iter().filter_map(change).collect()
    }
}

impl Settings {
    /// Copies changed topic settings to the target cluster. The migration may have relaxed a
    /// setting so that the target accepts the copied records. Such a setting is restored after
    /// `QUIET_TIME` without writes to its topic. A topic whose settings are refused is left out.
    pub(crate) async fn sync(&mut self, migration: &Migration, plan: &mut Plan) -> Result<()> {
        let read = TopicSettings::read_available(migration, plan).await?;
        self.0.retain(|name, _| read.contains_key(name));
        for (name, mut settings) in read {
            if plan.may_be_switched(migration, &name) {
                settings.keep_longer_retention();
            }
            let topic = self.0.entry(name).or_default();
            topic.settings = settings;
            if topic.written_at.is_none_or(|at| at.elapsed() > QUIET_TIME) {
                topic.suspended.clear();
            }
        }

        let target = &migration.target;
        let outcome = self
            .apply(target, plan.topics.iter().map(String::as_str).into_set())
            .await;
        if !matches!(outcome, Err(Error::Fatal(_))) {
            return outcome;
        }

        for name in plan.topics.clone() {
            if let Err(error) = self.apply(target, [&*name].into()).await {
                self.0.remove(&name);
                plan.leave_out(&name, error);
            }
        }
        Ok(())
    }

    /// Restores all of the target's topic settings that were relaxed to accept copied records.
    pub(crate) async fn restore(&mut self, target: &Cluster) -> Result<()> {
        for topic in self.0.values_mut() {
            topic.suspended.clear();
        }
        let names = Vec::from_iter(self.0.keys().cloned());
        self.apply(target, names.iter().map(String::as_str).into_set())
            .await
    }

    /// Returns the maximum size to which a topic's batches are merged during copying. It is 1 MiB,
    /// or the source's `max.message.bytes` or `segment.bytes` if smaller.
    pub(crate) fn batch_bytes(&self, topic: &str) -> usize {
        let limit = |key| number(&self.0.get(topic)?.settings.source, key);
        ["max.message.bytes", "segment.bytes"]
            .into_iter()
            .filter_map(limit)
            .fold(1 << 20, i64::min) as usize
    }

    /// Marks `rule`, a restriction such as the message size limit, to be lifted on the target
    /// `topic` for the migration's next writes. Returns `true` if the topic's configuration now
    /// needs to be altered.
    pub(crate) fn suspend_restriction(&mut self, topic: &str, rule: Restriction) -> bool {
        self.0.get_mut(topic).is_some_and(|topic| {
            topic.suspended.insert(rule);
            !topic.changes().is_empty()
        })
    }

    /// Prepares topics in the target cluster to receive copied records. Suspends `LogAppendTime`
    /// where it is set, so that the records keep their timestamps.
    pub(crate) async fn prepare_write(
        &mut self,
        target: &Cluster,
        names: BTreeSet<&str>,
    ) -> Result<()> {
        let mut stamping = Vec::new();
        for name in &names {
            let unknown = || Error::Transient(format!("the settings of {name} are not known yet"));
            let topic = self
                .0
                .get_mut(*name)
                .filter(|topic| !topic.settings.target.is_empty())
                .ok_or_else(unknown)?;
            let TopicSettings {
                wanted,
                target: actual,
                ..
            } = &topic.settings;

            if [wanted, actual]
                .iter()
                .any(|configs| has_value(configs, TIMESTAMP_TYPE, "LogAppendTime"))
            {
                if !wanted.contains_key(TIMESTAMP_TYPE) {
                    return Err(Error::Fatal(format!(
                        "{target} would change the timestamps of {name}: take {TIMESTAMP_TYPE} out of --exclude-settings"
                    )));
                }
                if topic.suspended.insert(Restriction::LogAppendTime) {
                    topic.suspended.remove(&Restriction::TimestampLimits);
                }
                stamping.push(*name);
            }
        }

        self.apply(target, names.clone()).await?;
        // A broker applies one change to its logs before it describes the next. So once it has the
        // lifted limits, which old timestamps may need anyway, it no longer stamps records.
        for name in &stamping {
            self.suspend_restriction(name, Restriction::TimestampLimits);
        }
        self.apply(target, stamping.into_iter().into_set()).await?;

        for (_, topic) in self
            .0
            .iter_mut()
            .filter(|(name, _)| names.contains(&***name))
        {
            topic.written_at = Some(Instant::now());
        }
        Ok(())
    }

    /// Applies the pending configuration changes of these topics to the target cluster, and waits
    /// until all its brokers have the new values.
    async fn apply(&mut self, target: &Cluster, topics: BTreeSet<&str>) -> Result<()> {
        let changes = topics
            .into_iter()
            .map(|name| (name, self.0[name].changes()));
        let changes = changes
            .filter(|(_, changes)| !changes.is_empty())
            .into_map();
        if changes.is_empty() {
            return Ok(());
        }

        // If this fails halfway, the values count as unknown, and are set again before a write.
        self.cache_changes(&changes, |_| String::new());
        concurrently(
            changes
                .iter()
                .map(|(name, changes)| alter(target, name, changes)),
        )
        .await?;

        let attempt = async || {
            for broker in target.admin.describe_cluster().await?.brokers {
                let names = Vec::from_iter(changes.keys().copied());
                for (name, configs) in
                    configs::describe(target, Destination::Node(broker.id), &names).await?
                {
                    let is_late = |(key, value): &&(_, _)| {
                        configs
                            .get(key)
                            .is_some_and(|config| config.value != *value)
                    };
                    if let Some((key, value)) =
                        changes.get(&*name).into_iter().flatten().find(is_late)
                    {
                        let sentence = format!(
                            "broker {} does not have {key}={value} for {name}",
                            broker.id
                        );
                        return Err(ottla_kafka::Error::Unreachable(sentence));
                    }
                }
            }
            Ok(())
        };

        target
            .retry(attempt)
            .await
            .map_err(target.error_context("apply a setting"))?;
        tokio::time::sleep(SETTLING_TIME).await;
        self.cache_changes(&changes, str::to_owned);
        Ok(())
    }

    /// Updates the cache of the target cluster's topic settings with `changes`, which are listed by
    /// topic. `known` maps each value to what is cached: the value itself once confirmed, or an
    /// empty string while the change is in doubt.
    fn cache_changes(
        &mut self,
        changes: &BTreeMap<&str, Vec<(String, String)>>,
        known: impl Fn(&str) -> String,
    ) {
        for (name, topic) in &mut self.0 {
            for (key, value) in changes.get(&**name).into_iter().flatten() {
                topic.settings.target.insert(
                    key.clone(),
                    configs::TopicConfigValue {
                        value: known(value),
                        is_own: true,
                    },
                );
            }
        }
    }
}

/// Sets the given configuration keys of a topic in the target cluster.
async fn alter(target: &Cluster, topic: &str, changes: &[(String, String)]) -> Result<()> {
    let changes = Vec::from_iter(
        changes
            .iter()
            .map(|(key, value)| (&**key, ConfigChange::Set(value))),
    );
    let outcome = target
        .admin
        .alter_configs(ConfigResource::Topic(topic), &changes)
        .await;
    outcome
        .map_err(target.error_context(format!("change the settings of {topic}")))
        .map_err(|error| error.with_advice("Pass --exclude-settings KEY to leave a setting out."))
}
