//! Syncs the partitions, configurations and ACLs of remote topics with their source topics.

use std::collections::{BTreeMap, BTreeSet};

use ottla_auth::secrets::is_topic_of_secrets;
use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{Catalogue, Config, Context, Result};
use ottla_kafka::admin::{
    Acl, AclFilter, ConfigChange, ConfigEntry, ConfigResource, NewTopic, Permission,
};
use ottla_kafka::{Error as Refusal, ErrorCode};
use ottla_pattern::JavaPattern;

use super::cluster::{Cluster, Side};
use super::keys::{self, Filter};
use super::origins::{Origins, Route};
use super::policy::Policy;
use super::{PeriodicJob, acls};

const FACTOR: &str = "replication.factor";
const RETENTION_KEYS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

type Entries = BTreeMap<String, ConfigEntry>;
/// Topic settings by name. `None` means that the target's broker default applies.
type Settings = BTreeMap<String, Option<String>>;

/// The periodic jobs that keep remote topics, their configurations and their ACLs in sync.
pub(super) struct TopicSync {
    flow: Flow,
    /// The source topics whose remote topics exist, with their partition counts.
    known: Option<BTreeMap<String, usize>>,
    refresh: PeriodicJob,
    settings: PeriodicJob,
    acls: PeriodicJob,
}

/// The clusters, replication policy and filters of one replication flow.
struct Flow {
    source: Cluster,
    target: Cluster,
    policy: Policy,
    filter: Filter,
    excluded_settings: Vec<JavaPattern>,
    config: Config,
}

impl TopicSync {
    /// Creates the MirrorMaker component that periodically discovers topics to mirror and copies
    /// their settings and ACLs to the target cluster.
    pub(super) fn new(config: &Config, context: &Context) -> Result<Self> {
        let flow = Flow {
            source: Cluster::new(Side::Source, config, context)?,
            target: Cluster::new(Side::Target, config, context)?,
            policy: Policy::new(config),
            filter: Filter::new(config, "topics")?,
            excluded_settings: keys::patterns(config, "config.properties.exclude")?,
            config: config.clone(),
        };
        let [refresh, settings, acls] =
            super::source::REPEATED.map(|name| PeriodicJob::new(config, name));
        Ok(Self {
            flow,
            known: None,
            refresh,
            settings,
            acls,
        })
    }

    /// Updates the target cluster's mirrored topics, their settings and their ACLs, each when it is
    /// due. Returns the partitions to replicate, such as `orders-0`.
    pub(super) fn refresh(&mut self, now_ms: i64) -> Result<Vec<String>> {
        let flow = &self.flow;
        let known = match self.known.as_mut() {
            Some(known) => {
                self.refresh.run_if_due(now_ms, || {
                    flow.ensure_remote_topics().map(|copies| *known = copies)
                })?;
                known
            }
            None => {
                flow.create_offset_syncs()?;
                self.known.insert(flow.ensure_remote_topics()?)
            }
        };
        self.settings.run_if_due(now_ms, || {
            known.keys().try_for_each(|topic| flow.copy_settings(topic))
        })?;
        self.acls.run_if_due(now_ms, || {
            flow.copy_acls(&Vec::from_iter(known.keys().map(String::as_str)))
        })?;
        Ok(known
            .iter()
            .flat_map(|(topic, count)| (0..*count).map(move |index| format!("{topic}-{index}")))
            .collect())
    }
}

impl Flow {
    /// Creates the offset syncs topic in the cluster that is to hold it, unless it exists or offset
    /// syncs are disabled.
    fn create_offset_syncs(&self) -> Result<()> {
        if !self.config.boolean("emit.offset-syncs.enabled") {
            return Ok(());
        }

        let side = Side::of_offset_syncs(&self.config);
        let holder = if side == Side::Source {
            &self.source
        } else {
            &self.target
        };
        holder.create_compacted(
            &self.policy.offset_syncs_topic(side),
            &self.config,
            "offset-syncs.topic.replication.factor",
        )
    }

    /// Returns whether the filter and the replication policy select this source topic for
    /// replication.
    fn is_copied(&self, topic: &str) -> bool {
        let is_heartbeats = self.config.boolean("heartbeats.replication.enabled")
            && self.policy.is_heartbeats(topic);
        (is_heartbeats || self.filter.accepts(topic)) && self.policy.may_copy(topic)
    }

    /// Creates the mirrored topics and partitions that the target cluster lacks. Returns how many
    /// partitions of each source topic can now be mirrored. A topic that the target refuses is
    /// retried at the next refresh, and blocks no other.
    fn ensure_remote_topics(&self) -> Result<BTreeMap<String, usize>> {
        let counts = |cluster: &Cluster| -> Result<BTreeMap<String, usize>> {
            let topics = cluster.get(cluster.admin.list_topics())?;
            Ok(topics
                .into_iter()
                .map(|topic| (topic.name, topic.partitions.len()))
                .into_map())
        };
        let there = counts(&self.target)?;
        let replicas = self.target.replication_factor(&self.config, FACTOR)?;
        let mut copies = BTreeMap::new();

        let here = counts(&self.source)?;
        // A pattern does not select the services' secrets.
        let is_kept_back = |topic: &String| {
            is_topic_of_secrets(topic, |other| here.contains_key(other))
                && !self.config.list("topics").contains(topic)
        };
        for (topic, count) in here
            .clone()
            .into_iter()
            .filter(|(topic, _)| self.is_copied(topic) && !is_kept_back(topic))
        {
            let remote = self.policy.remote_topic(&topic);
            if self.policy.is_mistaken_for_heartbeats(&topic) {
                let text = format!(
                    "The copy of {topic} is named {remote}, because its name ends as heartbeats do."
                );
                self.target
                    .context
                    .warn(&format!("the name of {topic}"), text);
            }

            let had = there.get(&remote).copied();
            let outcome = match had {
                None => self.create(
                    &topic,
                    NewTopic::new(&remote)
                        .partitions(count as i32)
                        .replication_factor(replicas),
                )?,
                Some(had) if had < count => self
                    .target
                    .block_on_call(self.target.admin.create_partitions(&remote, count as i32))?,
                Some(_) => Ok(()),
            };
            let ready = if warn_on_error(
                &self.target,
                &format!("{topic} cannot be copied in full"),
                outcome,
            ) {
                Some(count)
            } else {
                had
            };
            copies.extend(ready.map(|ready| (topic, ready)));
        }

        self.origins()
            .record_origins(&self.routes_without_alias(copies.keys()))?;
        Ok(copies)
    }

    /// Lists the source topics that are mirrored without the source cluster's alias as a prefix,
    /// each with its destination topic. These topics either keep their names or are renamed by a
    /// transform.
    fn routes_without_alias<'a>(&self, topics: impl Iterator<Item = &'a String>) -> Vec<Route<'a>> {
        let (topics, remotes): (Vec<_>, Vec<_>) = topics
            .map(|topic| (topic, self.policy.remote_topic(topic)))
            .unzip();
        let names = Vec::from_iter(remotes.iter().map(String::as_str));
        let destinations = Catalogue::built_in().destinations(
            self.config.originals(),
            &names,
            &self.target.context,
        );
        let routes = topics.into_iter().zip(names).zip(destinations);
        routes
            .filter_map(|((topic, remote), destination)| {
                let destination = destination?;
                let is_routed = *destination != *remote;
                (is_routed || remote == topic).then_some(Route {
                    topic,
                    destination,
                    is_routed,
                })
            })
            .collect()
    }

    /// Returns an accessor for the provenance data that both clusters store, which says from which
    /// cluster each replicated topic and ACL came.
    fn origins(&self) -> Origins<'_> {
        Origins {
            source: &self.source,
            target: &self.target,
            config: &self.config,
        }
    }

    /// Creates the mirror of `topic` in the target cluster, adding the source topic's configs to
    /// the definition `bare`. If the target finds the configs invalid, they are set separately
    /// after creation. The inner error is a cluster's refusal.
    fn create(&self, topic: &str, bare: NewTopic) -> Result<Result<(), Refusal>> {
        // Without its retention, a copy could lose the old records that it is about to get.
        let settings = match self.fetch_settings(topic)? {
            Ok(original) => self.wanted_settings(&original, &Entries::new()),
            Err(refusal) => return Ok(Err(refusal)),
        };
        let values = settings
            .iter()
            .filter_map(|(key, value)| Some((key, value.as_ref()?)));

        match self.target.ensure_topic(
            &values.fold(bare.clone(), |new, (key, value)| new.set(key, value)),
            FACTOR,
        )? {
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => {
                let created = self.target.ensure_topic(&bare, FACTOR)?;
                self.set(
                    &self.policy.remote_topic(topic),
                    settings.iter().filter(|(_, value)| value.is_some()),
                )
                .map(|()| created)
            }
            created => Ok(created),
        }
    }

    /// Fetches the source topic's settings that may be mirrored, omitting read-only, sensitive and
    /// excluded settings. The inner error is the source cluster's refusal.
    fn fetch_settings(&self, topic: &str) -> Result<Result<Entries, Refusal>> {
        let entries = self.source.block_on_call(
            self.source
                .admin
                .describe_configs(ConfigResource::Topic(topic)),
        )?;
        Ok(entries.map(|mut entries| {
            entries.retain(|key, entry| {
                !entry.is_read_only
                    && !entry.is_sensitive
                    && !keys::matches_any(&self.excluded_settings, key)
            });
            entries
        }))
    }

    /// Returns the settings that a mirrored topic should have, where `None` unsets a key.
    /// `original` is the source topic's configuration, and `copy` the mirror's. A mirror's override
    /// that equals the source's default is kept, since the target cluster's default may differ.
    fn wanted_settings(&self, original: &Entries, copy: &Entries) -> Settings {
        let copies_defaults = self.config.string("use.defaults.from") == "source";
        let wanted = |(key, entry): (&String, &ConfigEntry)| {
            let is_set =
                entry.is_own || copies_defaults || own_value(copy, key) == entry.value.as_ref();
            let value = if is_set { entry.value.clone() } else { None };
            (key.clone(), value)
        };
        original.iter().map(wanted).into_map()
    }

    /// Warns if a mirrored topic may lose records because the target cluster's defaults give it a
    /// shorter retention or another cleanup. `original` and `copy` are the two topics'
    /// configurations, and `wanted` is what MirrorMaker sets on the copy.
    fn warn_of_different_defaults(
        &self,
        topic: &str,
        original: &Entries,
        copy: &Entries,
        wanted: &Settings,
    ) {
        let difference = |key: &&str| {
            let old = original.get(*key)?.value.as_ref()?;
            let new = copy.get(*key)?.value.as_ref()?;
            (keeps_less(new, old) && wanted.get(*key) == Some(&None))
                .then(|| format!("{key}={new} instead of {old}"))
        };
        let differences = Vec::from_iter(RETENTION_KEYS.iter().filter_map(difference)).join(", ");
        let text = (!differences.is_empty()).then(|| {
            format!(
                "The copy of {topic} has {differences}, and may lose records. Set use.defaults.from=source."
            )
        });
        self.target
            .context
            .warn(&format!("the defaults of {topic}"), text);
    }

    /// Updates a remote topic's configuration to match that of the source topic `topic`.
    fn copy_settings(&self, topic: &str) -> Result<()> {
        let remote = self.policy.remote_topic(topic);
        let there = self.target.block_on_call(
            self.target
                .admin
                .describe_configs(ConfigResource::Topic(&remote)),
        )?;

        match (self.fetch_settings(topic)?, there) {
            (Ok(original), Ok(copy)) => {
                let wanted = self.wanted_settings(&original, &copy);
                self.warn_of_different_defaults(topic, &original, &copy, &wanted);
                self.set(
                    &remote,
                    wanted
                        .iter()
                        .filter(|(key, value)| own_value(&copy, key) != value.as_ref()),
                )?;
            }
            (Err(error), _) => {
                _ = warn_on_error(
                    &self.source,
                    &format!("the settings of {topic} cannot be read"),
                    Err(error),
                );
            }
            // A new copy has its settings, and may not be known to every broker yet.
            (_, Err(error)) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            (_, Err(error)) => {
                _ = warn_on_error(
                    &self.target,
                    &format!("the settings of {remote} cannot be read"),
                    Err(error),
                );
            }
        }
        Ok(())
    }

    /// Alters a mirrored topic's settings in the target cluster; `None` deletes a setting. They go
    /// in one request, since some depend on each other. If that fails, each setting is tried alone.
    fn set<'a>(
        &self,
        topic: &str,
        settings: impl Iterator<Item = (&'a String, &'a Option<String>)>,
    ) -> Result<()> {
        let change = |value: &'a Option<String>| {
            value
                .as_deref()
                .map_or(ConfigChange::Delete, ConfigChange::Set)
        };
        let changes: Vec<_> = settings
            .map(|(key, value)| (key.as_str(), change(value)))
            .collect();
        let alter = |changes| {
            self.target.block_on_call(
                self.target
                    .admin
                    .alter_configs(ConfigResource::Topic(topic), changes),
            )
        };

        if !changes.is_empty() && alter(&changes)?.is_err() {
            for one in changes.chunks(1) {
                warn_on_error(
                    &self.target,
                    &format!("{} of {topic} cannot be set", one[0].0),
                    alter(one)?,
                );
            }
        }
        Ok(())
    }

    /// Copies the mirrored topics' ACLs to the target cluster, denials first.
    fn copy_acls(&self, topics: &[&str]) -> Result<()> {
        let Some(originals) = list_acls(&self.source)? else {
            return Ok(());
        };
        let acls = acls::translate(&originals, topics, |topic| {
            self.is_copied(topic)
                .then(|| self.policy.remote_topic(topic))
        });
        self.sync_revocations(&originals, &acls)?;

        let (denials, grants): (Vec<_>, Vec<_>) = acls
            .into_iter()
            .partition(|acl| acl.permission == Permission::Deny);
        // No Allow may take effect before the Deny that restricts it.
        for acls in [denials, grants].iter().filter(|acls| !acls.is_empty()) {
            let outcome = self
                .target
                .block_on_call(self.target.admin.create_acls(acls))?;
            if !warn_on_error(&self.target, "ACLs cannot be created", outcome) {
                break;
            }
        }
        Ok(())
    }

    /// Deletes mirrored Allow ACLs from the target cluster once they are gone from the source's
    /// ACLs, `originals`. Deny ACLs stay, since they may restrict other Allow ACLs. The Allow ACLs
    /// in `wanted`, which the caller creates next, are recorded as mirrored so that they can be
    /// revoked later.
    fn sync_revocations(&self, originals: &[Acl], wanted: &BTreeSet<Acl>) -> Result<()> {
        let Some(copies) = list_acls(&self.target)? else {
            return Ok(());
        };
        let origins = self.origins();
        let key = |acl: &Acl| acls::copied_acl_key(&self.policy.source, acl);

        // A topic that this flow no longer copies keeps its permissions.
        let topics = Vec::from_iter(copies.iter().map(|acl| &*acl.resource_name).into_set());
        let granted = acls::translate(originals, &topics, |topic| {
            Some(self.policy.remote_topic(topic))
        });
        let recorded = origins.read(&self.target)?;
        let mut revoked = BTreeSet::new();
        let is_revoked = |acl: &&Acl| recorded.contains(&key(acl)) && !granted.contains(acl);
        let is_for_same = |one: &Acl, other: &Acl| {
            one.resource_type == other.resource_type && one.resource_name == other.resource_name
        };

        for acl in copies.iter().filter(is_revoked) {
            let is_last = !copies
                .iter()
                .any(|copy| is_for_same(copy, acl) && !is_revoked(&copy));
            let outcome = self.target.block_on_call(async {
                if is_last {
                    self.target
                        .admin
                        .create_acls(&[acls::placeholder(&acl.resource_name)])
                        .await?;
                }
                self.target.admin.delete_acls(&acl.clone().into()).await
            })?;
            if warn_on_error(&self.target, "ACLs cannot be deleted", outcome.map(drop)) {
                revoked.insert(key(acl));
            }
        }

        origins.write(&revoked, false)?;
        let allows = wanted
            .iter()
            .filter(|acl| acl.permission == Permission::Allow);
        origins.write(
            &allows
                .map(key)
                .filter(|key| !recorded.contains(key))
                .into_set(),
            true,
        )
    }
}

/// Tells whether the value `copy` of a retention limit or of `cleanup.policy` removes records that
/// the value `original` keeps.
fn keeps_less(copy: &str, original: &str) -> bool {
    match (copy.parse::<i64>(), original.parse::<i64>()) {
        // A negative limit is none.
        (Ok(copy), Ok(original)) => copy >= 0 && (original < 0 || copy < original),
        _ => copy
            .split(',')
            .any(|policy| !original.contains(policy.trim())),
    }
}

/// Lists a cluster's ACLs. Returns `None` if it has no authorizer, or refuses the request.
fn list_acls(cluster: &Cluster) -> Result<Option<Vec<Acl>>> {
    let acls = cluster.block_on_call(cluster.admin.describe_acls(&AclFilter::default()))?;
    if let Some(error) = acls
        .as_ref()
        .err()
        .filter(|error| error.code() != Some(ErrorCode::SecurityDisabled))
    {
        warn_on_error(cluster, "ACLs cannot be read", Err(error.clone()));
    }
    Ok(acls.ok())
}

/// Returns a configuration value only if it is set on the topic itself.
fn own_value<'a>(entries: &'a Entries, key: &str) -> Option<&'a String> {
    entries
        .get(key)
        .filter(|entry| entry.is_own)?
        .value
        .as_ref()
}

/// Sets a connector warning if `outcome` is an error, and otherwise clears that warning. `what`
/// identifies the warning and begins its text. Returns whether `outcome` is `Ok`.
fn warn_on_error(cluster: &Cluster, what: &str, outcome: Result<(), Refusal>) -> bool {
    cluster.context.warn(what, None);
    outcome
        .inspect_err(|error| {
            cluster
                .context
                .warn(what, format!("{what}. {}", cluster.error_message(error)));
        })
        .is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_default_that_keeps_less_is_a_risk() {
        for (copy, original) in [
            ("7", "-1"),
            ("7", "30"),
            ("delete", "compact"),
            ("compact,delete", "delete"),
        ] {
            assert!(keeps_less(copy, original), "{copy} instead of {original}");
        }

        for (copy, original) in [
            ("-1", "7"),
            ("30", "7"),
            ("7", "7"),
            ("delete", "compact,delete"),
        ] {
            assert!(!keeps_less(copy, original), "{copy} instead of {original}");
        }
    }
}
