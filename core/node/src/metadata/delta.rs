//! [`MetadataDelta`]: what changed between two images.

use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::{Str, Uuid};

use super::configs::{ConfigResource, ConfigResourceType};
use super::{MetadataImage, MetadataRecord, following};

/// The topics, brokers and other entries that changed between two metadata images, without their
/// new values. It may list an entry that ended up unchanged, but never misses a change.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataDelta {
    /// Topics that are new.
    pub(crate) topics_created: BTreeSet<Uuid>,
    /// Topics that are gone, with the names they had.
    pub(crate) topics_deleted: BTreeMap<Uuid, Str>,
    /// New and changed partitions of the topics that exist.
    pub(crate) partitions_changed: BTreeMap<Uuid, BTreeSet<i32>>,
    /// Brokers registered, changed or gone.
    pub brokers_changed: BTreeSet<i32>,
    /// Controllers registered.
    pub(crate) controllers_changed: BTreeSet<i32>,
    /// Resources that had a configuration key set or removed.
    pub(crate) configs_changed: BTreeSet<ConfigResource>,
    /// Whether finalized features changed.
    pub(crate) features_changed: bool,
    /// Whether client quotas changed.
    pub(crate) client_quotas_changed: bool,
    /// Whether ACLs changed.
    pub(crate) acls_changed: bool,
    /// Whether SCRAM credentials changed.
    pub(crate) scram_changed: bool,
    /// Whether delegation tokens changed.
    pub(crate) delegation_tokens_changed: bool,
}

impl MetadataDelta {
    /// Returns a delta in which everything in `image` is new.
    pub fn everything(image: &MetadataImage) -> Self {
        Self {
            topics_created: image.topics.by_id.keys().copied().into_set(),
            topics_deleted: BTreeMap::new(),
            partitions_changed: image
                .topics
                .by_id
                .iter()
                .map(|(id, topic)| (*id, topic.partitions.keys().copied().into_set()))
                .into_map(),
            brokers_changed: image.cluster.brokers.keys().copied().into_set(),
            controllers_changed: image.cluster.controllers.keys().copied().into_set(),
            configs_changed: configured(image).into_set(),
            features_changed: true,
            client_quotas_changed: true,
            acls_changed: true,
            scram_changed: true,
            delegation_tokens_changed: true,
        }
    }

    /// Returns the delta for replacing the whole image `before` with `after`. Everything in `after`
    /// counts as new. Entries found only in `before` count as deleted or changed.
    pub(crate) fn replacing(before: &MetadataImage, after: &MetadataImage) -> Self {
        let mut delta = Self::everything(after);
        let gone = before
            .topics
            .by_id
            .values()
            .filter(|topic| !after.topics.by_id.contains_key(&topic.id));
        delta.topics_deleted = gone.map(|topic| (topic.id, topic.name.clone())).into_map();
        delta.brokers_changed.extend(before.cluster.brokers.keys());
        delta
            .controllers_changed
            .extend(before.cluster.controllers.keys());
        delta.configs_changed.extend(configured(before));
        delta
    }

    /// Returns the changes that `records` made between `before` and `after`.
    pub fn between<'a>(
        before: &MetadataImage,
        after: &MetadataImage,
        records: impl IntoIterator<Item = &'a MetadataRecord>,
    ) -> Self {
        let mut delta = Self::default();
        for record in records {
            delta.mark_changed(before, record);
        }

        // Records of an aborted transaction, and topics that came and went, leave no trace.
        delta
            .topics_created
            .retain(|id| after.topics.by_id.contains_key(id));
        delta
            .topics_deleted
            .retain(|id, _| !after.topics.by_id.contains_key(id));
        delta
            .partitions_changed
            .retain(|id, _| after.topics.by_id.contains_key(id));
        delta
    }

    /// Tells whether nothing changed.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Tells whether any configuration of this topic changed.
    pub(crate) fn topic_configs_changed(&self, name: &str) -> bool {
        self.configs_changed
            .contains(&ConfigResource::new(ConfigResourceType::Topic, name))
    }

    /// Marks the parts of the metadata that the record changes.
    fn mark_changed(&mut self, before: &MetadataImage, record: &MetadataRecord) {
        match record {
            MetadataRecord::RegisterBroker(record) => {
                self.brokers_changed.insert(record.broker_id);
            }
            MetadataRecord::UnregisterBroker(record) => {
                self.brokers_changed.insert(record.broker_id);
            }
            MetadataRecord::FenceBroker(record) => {
                self.brokers_changed.insert(record.id);
            }
            MetadataRecord::UnfenceBroker(record) => {
                self.brokers_changed.insert(record.id);
            }
            MetadataRecord::BrokerRegistrationChange(record) => {
                self.brokers_changed.insert(record.broker_id);
            }
            MetadataRecord::RegisterController(record) => {
                self.controllers_changed.insert(record.controller_id);
            }
            MetadataRecord::UnregisterController(record) => {
                self.controllers_changed.insert(record.controller_id);
            }

            MetadataRecord::Topic(record) => {
                self.topics_created.insert(record.topic_id);
            }
            MetadataRecord::RemoveTopic(record) => {
                if let Some(topic) = before.topic_by_id(record.topic_id) {
                    self.topics_deleted
                        .insert(record.topic_id, topic.name.clone());
                }
            }
            MetadataRecord::Partition(record) => {
                self.mark_partition_changed(record.topic_id, record.partition_id);
            }
            MetadataRecord::PartitionChange(record) => {
                self.mark_partition_changed(record.topic_id, record.partition_id);
            }
            MetadataRecord::ClearElr(record) => {
                let cleared =
                    |name: &Str| record.topic_name.is_empty() || *name == record.topic_name;
                for topic in before.topics_by_name().filter(|topic| cleared(&topic.name)) {
                    for index in topic.partitions.keys() {
                        self.mark_partition_changed(topic.id, *index);
                    }
                }
            }
            // The store tokens change often, and configure nothing.
            MetadataRecord::Config(record) if record.name == super::store_tokens::KEY => {}
            MetadataRecord::Config(record) => {
                let resource = ConfigResource {
                    kind: record.resource_type,
                    name: record.resource_name.clone(),
                };
                if resource != following::resource() {
                    self.configs_changed.insert(resource);
                }
            }
            MetadataRecord::FeatureLevel(_) => self.features_changed = true,
            MetadataRecord::ClientQuota(_) => self.client_quotas_changed = true,
            MetadataRecord::AccessControlEntry(_) | MetadataRecord::RemoveAccessControlEntry(_) => {
                self.acls_changed = true;
            }
            MetadataRecord::UserScramCredential(_)
            | MetadataRecord::RemoveUserScramCredential(_) => {
                self.scram_changed = true;
            }
            MetadataRecord::DelegationToken(_) | MetadataRecord::RemoveDelegationToken(_) => {
                self.delegation_tokens_changed = true;
            }
            MetadataRecord::ProducerIds(_)
            | MetadataRecord::NoOp(_)
            | MetadataRecord::ZkMigrationState(_)
            | MetadataRecord::BeginTransaction(_)
            | MetadataRecord::EndTransaction(_)
            | MetadataRecord::AbortTransaction(_) => {}
        }
    }

    /// Marks a partition as changed.
    fn mark_partition_changed(&mut self, topic: Uuid, partition: i32) {
        self.partitions_changed
            .entry(topic)
            .or_default()
            .insert(partition);
    }
}

/// Lists the resources that have settings which brokers act on.
fn configured(image: &MetadataImage) -> impl Iterator<Item = ConfigResource> {
    let resources = image.configs.resources.keys().cloned();
    resources.filter(|resource| *resource != following::resource())
}
