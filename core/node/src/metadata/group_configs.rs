//! The settings in force for one consumer, share or streams group.
//!
//! A group's own setting `share.x` goes before the broker's `group.share.x`, and is held between
//! `group.share.min.x` and `group.share.max.x`, which may have changed since it was set.

use ottla_base::time::iso_duration_ms;

use super::features::SHARE_VERSION;
use super::{ConfigResource, ConfigResourceType, MetadataImage};
use crate::config::{self, BrokerConfig, FromValue, Scope, UpdateMode, Value};

/// A view of one group's effective settings, which come from the dynamic configuration in the
/// metadata and from the broker's own configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GroupSettings<'a> {
    /// The broker's configuration at its start.
    pub broker: &'a BrokerConfig,
    /// The metadata, which holds the dynamic settings.
    pub image: &'a MetadataImage,
    /// The group's id.
    pub group: &'a str,
}

impl GroupSettings<'_> {
    /// Returns the group's integer setting `{family}.{name}`, where `family` is `consumer`, `share`
    /// or `streams`. The group's own value is clamped to the broker's bounds. Without one, the
    /// broker's default applies.
    pub(crate) fn number(&self, family: &str, name: &str) -> i32 {
        let of_broker = |prefix, name| {
            i32::from_value(self.broker_value(&format!("group.{family}.{prefix}{name}")))
        };
        let Some(own) = self.group_value::<i32>(&format!("{family}.{name}")) else {
            return of_broker("", name).unwrap_or(0);
        };
        // The bound of `num.standby.replicas` is `max.standby.replicas`.
        let bound = |which| of_broker(which, name.trim_start_matches("num."));
        own.min(bound("max.").unwrap_or(i32::MAX))
            .max(bound("min.").unwrap_or(0))
    }

    /// Returns the effective value of the group setting `name`: the group's override, else the
    /// broker's `group.{name}`, else `T::default()`.
    pub(crate) fn value<T: FromValue + Default>(&self, name: &str) -> T {
        self.group_value(name)
            .or_else(|| T::from_value(self.broker_value(&format!("group.{name}"))))
            .unwrap_or_default()
    }

    /// Returns the topic that a share group names for its dead letters.
    pub(crate) fn dead_letter_topic(&self) -> Option<String> {
        self.group_value::<String>("errors.deadletterqueue.topic.name")
            .filter(|name| !name.is_empty())
    }

    /// Returns the value set for this group itself; `None` if it is unset or invalid.
    fn group_value<T: FromValue>(&self, name: &str) -> Option<T> {
        let resource = ConfigResource::new(ConfigResourceType::Group, self.group);
        let text = self.image.configs.value(&resource, name)?;
        T::from_value(config::key(Scope::Group, name)?.parse(text).ok()?)
    }

    /// Returns a broker setting's value: the dynamic one for this broker, else that for the
    /// cluster, else the configured one.
    pub(crate) fn broker_value(&self, name: &str) -> Value {
        let dynamic =
            config::key(Scope::Broker, name).filter(|key| key.update_mode != UpdateMode::ReadOnly);
        let set = dynamic.and_then(|key| {
            [self.broker.node_id.to_string(), String::new()]
                .into_iter()
                .find_map(|broker| {
                    let resource = ConfigResource::new(ConfigResourceType::Broker, broker);
                    key.parse(self.image.configs.value(&resource, name)?).ok()
                })
        });
        set.unwrap_or_else(|| self.broker.settings.effective(name))
    }
}

/// The settings that control how records are delivered to one share group (KIP-932).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareGroupConfig {
    /// `share.auto.offset.reset`
    pub auto_offset_reset: ShareOffsetReset,
    /// `share.delivery.count.limit`
    pub delivery_count_limit: i32,
    /// The group names a dead-letter topic, and `share.version` allows it.
    pub(crate) has_dead_letters: bool,
    /// `share.isolation.level` is `read_committed`.
    pub is_read_committed: bool,
    /// `share.partition.max.record.locks`
    pub(crate) partition_max_record_locks: i32,
    /// `share.record.lock.duration.ms`
    pub(crate) record_lock_duration_ms: i32,
    /// `share.renew.acknowledge.enable`
    pub(crate) renew_acknowledge_enable: bool,
}

/// The position at which a share group starts to read a partition that it has not read before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareOffsetReset {
    /// The log start offset.
    Earliest,
    /// The log end offset.
    Latest,
    /// The first record that is at most this many ms old.
    ByDuration(i64),
}

impl ShareGroupConfig {
    /// Returns the settings in force for `group`.
    pub fn of(broker: &BrokerConfig, image: &MetadataImage, group: &str) -> Self {
        let settings = GroupSettings {
            broker,
            image,
            group,
        };
        let text = |name| settings.group_value::<String>(name).unwrap_or_default();
        let reset = text("share.auto.offset.reset");
        Self {
            auto_offset_reset: match reset.strip_prefix("by_duration:").and_then(iso_duration_ms) {
                Some(age_ms) => ShareOffsetReset::ByDuration(age_ms),
                None if reset == "earliest" => ShareOffsetReset::Earliest,
                None => ShareOffsetReset::Latest,
            },
            delivery_count_limit: settings.number("share", "delivery.count.limit"),
            has_dead_letters: image.features.level(SHARE_VERSION) >= 2
                && settings.dead_letter_topic().is_some(),
            is_read_committed: text("share.isolation.level") == "read_committed",
            partition_max_record_locks: settings.number("share", "partition.max.record.locks"),
            record_lock_duration_ms: settings.number("share", "record.lock.duration.ms"),
            renew_acknowledge_enable: settings
                .group_value("share.renew.acknowledge.enable")
                .unwrap_or(true),
        }
    }
}
