//! One streams group as the tool knows it, and the tables of `--describe`.

use ottla_base::ids::TopicPartition;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_client::Target;
use ottla_protocol::Str;
use ottla_protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Subtopology,
};

use crate::consumer_groups::plan::Offsets;
use crate::table::Column::{AtLeast, Fixed, Last};
use crate::table::{of_group, or_dash};

/// The suffixes of the topic names that Kafka Streams generates.
const INTERNAL_ENDINGS: [&str; 4] = [
    "-changelog",
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
];

/// A streams group's description and committed offsets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    pub described: DescribedGroup,
    /// The committed offset and leader epoch of each partition.
    pub committed: BTreeMap<TopicPartition, (i64, i32)>,
}

impl Group {
    fn subtopologies(&self) -> impl Iterator<Item = &Subtopology> {
        self.described
            .topology
            .iter()
            .flat_map(|topology| topology.subtopologies.iter().flatten())
    }

    /// Returns whether any of the group's subtopologies has `topic` as a source topic.
    fn is_source(&self, topic: &Str) -> bool {
        self.subtopologies()
            .any(|subtopology| subtopology.source_topics.contains(topic))
    }

    /// Returns the partitions of source topics that have a committed offset.
    pub(crate) fn committed_inputs(&self) -> Vec<TopicPartition> {
        self.committed
            .keys()
            .filter(|TopicPartition { topic, .. }| self.is_source(topic))
            .cloned()
            .collect()
    }

    /// Returns the partitions that active tasks read.
    pub(crate) fn active_partitions(&self) -> BTreeSet<TopicPartition> {
        let mut partitions = BTreeSet::new();
        for tasks in self
            .described
            .members
            .iter()
            .flat_map(|member| &member.assignment.active_tasks)
        {
            for it in self
                .subtopologies()
                .filter(|subtopology| subtopology.subtopology_id == tasks.subtopology_id)
            {
                for topic in it
                    .source_topics
                    .iter()
                    .chain(it.repartition_source_topics.iter().map(|topic| &topic.name))
                {
                    partitions.extend(
                        tasks
                            .partitions
                            .iter()
                            .map(|index| TopicPartition::new(topic.clone(), *index)),
                    );
                }
            }
        }
        partitions
    }

    /// Returns the group's repartition and changelog topics that are safe to delete, and reports
    /// the others to `out`. A topic is safe only if it is named like this application's internal
    /// topics, since a topology may declare any topic internal.
    pub(crate) fn internal_topics(&self, out: &mut String) -> Vec<Str> {
        let id = &self.described.group_id;
        let named = self.subtopologies().flat_map(|subtopology| {
            subtopology
                .repartition_source_topics
                .iter()
                .chain(&subtopology.state_changelog_topics)
        });
        let named = named
            .map(|topic| topic.name.clone())
            .filter(|name| !self.is_source(name))
            .into_set();
        let (own, others): (Vec<Str>, _) =
            named.into_iter().partition(|name| is_internal(id, name));
        for name in others {
            out.push_str(&format!(
                "\nError: The internal topic '{name}' is not inferred as internal and thus will not be \
                 deleted with the group '{id}'.\n"
            ));
        }
        own
    }

    /// Formats the table for `--state`.
    pub(crate) fn state(
        &self,
        Target { host, port }: &Target,
        node_id: i32,
        verbose: bool,
    ) -> String {
        let group = &self.described;
        let heads = [
            ("COORDINATOR (ID)", AtLeast(25), false),
            ("ASSIGNOR", AtLeast(15), false),
            ("STATE", Fixed(25), false),
            ("GROUP-EPOCH", Fixed(15), true),
            ("TARGET-ASSIGNMENT-EPOCH", Fixed(25), true),
            ("#MEMBERS", Last, false),
        ];
        let row = [
            format!("{host}:{port} ({node_id})"),
            or_dash(group.assignor_name.as_ref()),
            group.group_state.to_string(),
            group.group_epoch.to_string(),
            group.assignment_epoch.to_string(),
            group.members.len().to_string(),
        ];
        let table = of_group(&self.described.group_id, heads, [row], verbose);
        if group.members.is_empty() {
            format!(
                "\nError: Streams group '{}' has no active members.\n{table}",
                crate::table::name(&group.group_id)
            )
        } else {
            table
        }
    }

    /// Formats the table for `--members`.
    pub(crate) fn members(&self, verbose: bool) -> String {
        let group = &self.described;
        let heads = [
            ("TARGET-ASSIGNMENT-EPOCH", Fixed(25), true),
            ("TOPOLOGY-EPOCH", Fixed(14), true),
            ("MEMBER", AtLeast(15), false),
            ("MEMBER-PROTOCOL", Fixed(15), true),
            ("MEMBER-EPOCH", Fixed(15), true),
            ("PROCESS", AtLeast(15), false),
            ("CLIENT-ID", AtLeast(15), false),
            ("ASSIGNMENTS", Last, false),
        ];
        let rows = group.members.iter().map(|member| {
            let target = if verbose {
                tasks("TARGET-", &member.target_assignment)
            } else {
                String::new()
            };
            [
                group.assignment_epoch.to_string(),
                or_dash(group.topology.as_ref().map(|topology| topology.epoch)),
                member.member_id.to_string(),
                if member.is_classic {
                    "classic"
                } else {
                    "streams"
                }
                .to_owned(),
                member.member_epoch.to_string(),
                member.process_id.to_string(),
                member.client_id.to_string(),
                tasks("", &member.assignment) + &target,
            ]
        });
        of_group(&self.described.group_id, heads, rows, verbose)
    }

    /// Formats the table of each partition's lag, counted from its start offset if nothing is
    /// committed.
    pub(crate) fn lag(&self, starts: &Offsets, ends: &Offsets, verbose: bool) -> String {
        let heads = [
            ("TOPIC", AtLeast(15), false),
            ("PARTITION", Fixed(10), false),
            ("CURRENT-OFFSET", Fixed(15), true),
            ("LEADER-EPOCH", Fixed(15), true),
            ("LOG-END-OFFSET", Fixed(15), true),
            ("OFFSET-LAG", if verbose { Fixed(15) } else { Last }, false),
        ];
        let rows = ends.iter().map(|(place, end)| {
            let (offset, epoch) = self.committed.get(place).copied().unzip();
            let lag = offset.or(starts.get(place).copied()).map(|from| end - from);
            [
                place.topic.to_string(),
                place.partition.to_string(),
                or_dash(offset),
                or_dash(epoch.filter(|epoch| *epoch >= 0)),
                end.to_string(),
                or_dash(lag),
            ]
        });
        of_group(&self.described.group_id, heads, rows, verbose)
    }
}

/// Returns whether the name has the form of an internal topic of the application `id`.
pub(crate) fn is_internal(id: &str, name: &str) -> bool {
    let is_of_join = name.contains("-KTABLE-FK-JOIN-SUBSCRIPTION-") && name.ends_with("-topic");
    name.starts_with(&format!("{id}-"))
        && (is_of_join || INTERNAL_ENDINGS.iter().any(|suffix| name.ends_with(suffix)))
}

/// Formats a streams member's tasks by role and subtopology, as in `ACTIVE: 0:[0,1]; STANDBY:
/// 1:[2]; `. `prefix` goes before each role.
fn tasks(prefix: &str, assignment: &Assignment) -> String {
    let lists = [
        ("ACTIVE", &assignment.active_tasks),
        ("STANDBY", &assignment.standby_tasks),
        ("WARMUP", &assignment.warmup_tasks),
    ];
    let mut text = String::new();

    for (role, list) in lists.into_iter().filter(|(_, list)| !list.is_empty()) {
        text.push_str(&format!("{prefix}{role}: "));
        for tasks in list {
            let partitions: Vec<String> = tasks.partitions.iter().map(i32::to_string).collect();
            text.push_str(&format!(
                "{}:[{}]; ",
                tasks.subtopology_id,
                partitions.join(",")
            ));
        }
    }
    text
}
