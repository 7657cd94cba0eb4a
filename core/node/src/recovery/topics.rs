//! The topics and replicas of recovered metadata.

use ottla_base::ids::TopicIdPartition;
use ottla_protocol::records::metadata::{PartitionRecord, TopicRecord};
use ottla_protocol::{Str, Uuid};

use super::{Plan, Survey, push_list_sentence};
use crate::broker::internal_topics;
use crate::metadata::goals::{self, Goals};
use crate::metadata::recovered::topic_setting;
use crate::metadata::topics::{DIRECTORY_MIGRATING, NO_LEADER};
use crate::metadata::{MetadataImage, MetadataRecord, PartitionRegistration};
use crate::quorum::FormatOptions;
use crate::quorum::format::bootstrap_records;
use crate::quorum::open::cluster_min_insync_replicas;

/// The settings of an adopted topic are unknown, and no default may delete its records.
const KEEPS_ALL: [(&str, &str); 3] = [
    ("cleanup.policy", "delete"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
];

/// The work in progress of a metadata recovery: the metadata image rebuilt so far, and the recovery
/// plan.
pub(super) struct Draft<'a> {
    pub survey: &'a Survey<'a>,
    pub image: MetadataImage,
    pub plan: Plan,
    /// The topic, key and value of each setting that lifts a retention.
    pub(crate) lifted: Vec<[String; 3]>,
}

impl Survey<'_> {
    /// Plans a recovery that recreates the partitions whose only replica was on this node and is
    /// now missing. The quorum is left unchanged.
    pub fn give_up_replicas(&self) -> Plan {
        let mut plan = self.describe();
        self.plan_missing(self.image(), &mut plan);
        plan
    }

    /// Tells whether a replica is on disk. As at a start, a folder without segments does not count.
    fn has_replica(&self, id: TopicIdPartition) -> bool {
        self.folders
            .get(&id)
            .is_some_and(|folder| folder.has_segments)
    }

    /// Adds a data loss notice to the recovery plan for partitions whose only replica should be on
    /// this node but is missing from disk. The plan then creates those replicas anew.
    pub(super) fn plan_missing(&self, image: &MetadataImage, plan: &mut Plan) {
        let mut tiered = Vec::new();
        let mut plain = Vec::new();
        for (id, name, partition) in partitions(image) {
            let is_new = self.image().topic_by_id(id.topic_id).is_none()
                && name.starts_with(crate::remote::METADATA_TOPIC);
            if partition.replicas == [self.own.id] && !self.has_replica(id) && !is_new {
                if image.is_tiered(id.topic_id) {
                    &mut tiered
                } else {
                    &mut plain
                }
                .push(name);
            }
        }

        if !(tiered.is_empty() && plain.is_empty()) {
            plan.gives_up_replicas = true;
            plan.actions.push(
                "Create the missing last replicas anew. If their disk is only unmounted, mount it instead."
                    .into(),
            );
        }

        push_list_sentence(
            &mut plan.losses,
            "The records after the tiered end, where these partitions continue",
            &tiered,
        );
        push_list_sentence(
            &mut plan.losses,
            "All records of these partitions, which begin again at offset 0",
            &plain,
        );
    }
}

impl<'a> Draft<'a> {
    /// Starts the recovered metadata from the image that `survey` has found. If no metadata
    /// survived, it starts from a new cluster's bootstrap records.
    pub(crate) fn new(survey: &'a Survey<'a>) -> Result<Self, String> {
        let mut draft = Self {
            survey,
            image: survey.image().clone(),
            plan: survey.describe(),
            lifted: Vec::new(),
        };

        if !survey.has_metadata() {
            draft.apply(
                bootstrap_records(&FormatOptions::default(), 1)
                    .map_err(|error| error.to_string())?
                    .1,
            );
            draft.apply([cluster_min_insync_replicas(survey.config)]);
        }
        Ok(draft)
    }

    /// Replays `records` onto the metadata that the recovery will write. Panics if one does not
    /// apply.
    pub(crate) fn apply(&mut self, records: impl IntoIterator<Item = MetadataRecord>) {
        for record in records {
            self.image
                .replay(&record)
                .expect("the record was made for this image");
        }
    }

    /// Sets a configuration key of the topic in the draft metadata.
    pub(crate) fn set(&mut self, topic: &Str, key: &str, value: &str) {
        self.apply([topic_setting(topic, key, value)]);
    }

    /// Changes a partition of the draft metadata in place, if it exists.
    pub(crate) fn edit(
        &mut self,
        id: TopicIdPartition,
        edit: impl FnOnce(&mut PartitionRegistration),
    ) {
        let topic = self.image.topics.by_id.get_mut(&id.topic_id);
        if let Some(partition) = topic.and_then(|topic| topic.partitions.get_mut(&id.partition)) {
            edit(partition);
        }
    }

    /// Adds a partition to the recovered metadata, with this node as its only replica. Its topic
    /// and any lower-numbered partitions are added too if they are missing. Returns false if
    /// another topic has the name or the id.
    pub(crate) fn adopt(
        &mut self,
        name: &Str,
        TopicIdPartition {
            topic_id,
            partition,
        }: TopicIdPartition,
    ) -> bool {
        let mut count = partition + 1;
        match (
            self.image.topic(name).map(|topic| topic.id),
            self.image.topic_by_id(topic_id),
        ) {
            (None, None) => count = count.max(self.create_topic(name, topic_id)),
            (named, _) if named == Some(topic_id) => {}
            _ => return false,
        }

        let me = self.survey.own.id;
        let known = self
            .image
            .topic(name)
            .map_or(0, |topic| topic.partitions.size() as i32);
        let first = PartitionRecord {
            topic_id,
            replicas: vec![me],
            isr: vec![me],
            leader: NO_LEADER,
            leader_epoch: 0,
            partition_epoch: 0,
            ..Default::default()
        };
        self.apply((known..count).map(|partition_id| {
            PartitionRecord {
                partition_id,
                ..first.clone()
            }
            .into()
        }));
        self.plan.has_found_more |= known < count;
        true
    }

    /// Adds a topic, without partitions, to the metadata being recovered. An internal topic gets
    /// its usual settings, and its required partition count is returned. Any other topic gets
    /// unlimited retention, so that no recovered data expires, and 0 is returned.
    fn create_topic(&mut self, name: &Str, topic_id: Uuid) -> i32 {
        self.apply([TopicRecord {
            name: name.clone(),
            topic_id,
        }
        .into()]);

        let Some(internal) = internal_topics::creatable(self.survey.config, name) else {
            KEEPS_ALL
                .iter()
                .for_each(|(key, value)| self.set(name, key, value));
            return 0;
        };
        for setting in &internal.configs {
            self.set(
                name,
                &setting.name,
                setting.value.as_deref().unwrap_or_default(),
            );
        }
        internal.num_partitions
    }

    /// Adds the partitions that exist only as directories on disk to the metadata being recovered.
    /// Also raises each partition's leader epoch to at least the epoch found on disk.
    pub(crate) fn adopt_folders(&mut self) {
        let mut adopted = Vec::new();
        let mut namesakes = Vec::new();
        for (id, folder) in &self.survey.folders {
            if self
                .survey
                .image()
                .partition(id.topic_id, id.partition)
                .is_none()
            {
                if self.adopt(&folder.topic, *id) {
                    &mut adopted
                } else {
                    &mut namesakes
                }
                .push(format!("{}-{}", folder.topic, id.partition));
            }

            self.edit(*id, |partition| {
                partition.leader_epoch = partition.leader_epoch.max(folder.epoch);
            });
        }

        push_list_sentence(
            &mut self.plan.actions,
            "Keep the partitions that the metadata does not know, and new topics without a limit of retention",
            &adopted,
        );
        push_list_sentence(
            &mut self.plan.findings,
            "These folders have the name of another topic, so the start renames them to -stray",
            &namesakes,
        );
    }

    /// Removes the permanently `lost` nodes from the metadata being recovered. Their replicas are
    /// removed too, since `min.insync.replicas` would otherwise stop all writes. The balancer
    /// restores each replication factor once there are enough brokers.
    pub(crate) fn give_up(&mut self, lost: &[i32]) {
        let before = self.image.clone();
        let me = self.survey.own.id;
        let mut goals = Goals::of(&before, self.survey.config);
        let is_broker = self.survey.config.process_roles.broker;
        let fallback = before
            .brokers()
            .map(|broker| broker.id)
            .find(|id| !is_broker && !lost.contains(id))
            .unwrap_or(me);
        let mut behind = Vec::new();
        let mut emptied = Vec::new();

        for (id, name, old) in partitions(&before) {
            let is_here = self.survey.has_replica(id);
            let mut new =
                without_lost_replicas(old, lost, fallback, |replica| replica != me || is_here);
            new.last_known_elr
                .retain(|_| before.features.has_eligible_leader_replicas());

            if !new
                .isr
                .iter()
                .any(|member| old.isr.contains(member) || old.elr.contains(member))
                && old.replicas.len() > 1
                && (is_here || new.replicas != [me])
            {
                behind.push(name);
            } else if fallback != me && !old.replicas.contains(&new.replicas[0]) {
                emptied.push(name);
            }

            let factor = old.replicas.len() - old.removing_replicas.len();
            if new.replicas.len() < factor
                && goals.factors.len() < goals::LIST_MAX
                && goals.factors.iter().all(|(topic, _)| *topic != id.topic_id)
            {
                goals.factors.push((id.topic_id, factor));
            }
            self.edit(id, |partition| *partition = new);
        }

        push_list_sentence(
            &mut self.plan.losses,
            "The newest records of these partitions, of which no survivor was in sync",
            &behind,
        );
        push_list_sentence(
            &mut self.plan.losses,
            "All local records of these partitions",
            &emptied,
        );
        goals.last_node = goals.last_node.max(lost.iter().copied().max());
        self.apply(goals.records(&before));

        // This node registers anew, since its last registration may be older than its partitions.
        for id in lost.iter().chain([&me]) {
            self.image.cluster.brokers.remove_mut(id);
            self.image.cluster.controllers.remove_mut(id);
        }
        for id in before.cluster.brokers.keys() {
            self.image
                .cluster
                .brokers
                .get_mut(id)
                .into_iter()
                .for_each(|broker| broker.fenced = true);
        }
    }
}

/// Returns a copy of the partition's state `old` without the replicas on brokers that are `lost` or
/// have no files. Its leader and any reassignment are cleared. If no replica is left, the broker
/// `fallback` becomes the only one.
fn without_lost_replicas(
    old: &PartitionRegistration,
    lost: &[i32],
    fallback: i32,
    has_files: impl Fn(i32) -> bool,
) -> PartitionRegistration {
    let surviving = |ids: &[i32]| {
        Vec::from_iter(
            ids.iter()
                .copied()
                .filter(|id| !lost.contains(id) && has_files(*id)),
        )
    };
    let replicas = Some(surviving(&old.replicas))
        .filter(|left| !left.is_empty())
        .unwrap_or(vec![fallback]);
    let whole = replicas
        .iter()
        .find(|id| !old.adding_replicas.contains(id))
        .unwrap_or(&replicas[0]);

    let mut candidates = [&old.isr, &old.elr, &old.last_known_elr]
        .into_iter()
        .map(|ids| surviving(ids));
    let isr = candidates
        .find(|left| !left.is_empty())
        .unwrap_or(vec![*whole]);

    // Crashed survivors leave the ISR as they register. The last known leader is then elected.
    let last_leader = if isr.contains(&old.leader) {
        old.leader
    } else {
        isr[0]
    };
    let directory = |id: &i32| match old.directory_of(*id) {
        Some(directory) if has_files(*id) => directory,
        _ => DIRECTORY_MIGRATING,
    };
    PartitionRegistration {
        isr,
        directories: replicas.iter().map(directory).collect(),
        replicas,
        leader: NO_LEADER,
        leader_recovery_state: 0,
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        elr: Vec::new(),
        last_known_elr: vec![last_leader],
        ..*old
    }
}

/// Iterates over all partitions, each with its id, its name as `topic-index` and its state.
fn partitions(
    image: &MetadataImage,
) -> impl Iterator<Item = (TopicIdPartition, String, &PartitionRegistration)> {
    image.topics_by_name().flat_map(|topic| {
        topic.partitions.iter().map(|(&partition, state)| {
            (
                TopicIdPartition {
                    topic_id: topic.id,
                    partition,
                },
                format!("{}-{partition}", topic.name),
                state,
            )
        })
    })
}
