//! `--check`: reports what would be copied, what cannot be, and the conflicts. Every run begins
//! with it.

use std::collections::BTreeSet;

use ottla_base::tree::IntoTree as _;
use ottla_kafka::protocol::messages::DescribeUserScramCredentialsRequest;
use ottla_kafka::{Destination, ErrorCode};

use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::fetch::{TopicIdPartition, fetch};
use crate::items::{Inventory, Kind};
use crate::migration::Migration;
use crate::plan::{self, Plan, fail_on_conflicts};
use crate::settings::{TopicSettings, has_value};
use crate::{groups, pluralize, print_line};

/// The most names that a message lists. The rest are only counted.
const NAMES_MAX: usize = 10;
const ALWAYS: [&str; 3] = [
    "Passwords, certificates and delegation tokens cannot be read from a cluster. Create the logins again.",
    "Offsets may change. Those that applications store themselves are not translated: in a database, in a \
     checkpoint of Flink or Spark, in the local state of Kafka Streams, or in a lake's tables.",
    "Topics and groups that this user may not describe are not seen.",
];

/// The result of `--check`: counts of the things to migrate, notes on those left behind, and
/// conflicts that block the migration.
#[derive(Default)]
struct Findings {
    counts: Vec<String>,
    notes: Vec<String>,
    conflicts: Vec<String>,
}

/// Runs `--check`: prints what would and would not be migrated, and fails if there are conflicts.
pub(crate) async fn run(migration: &Migration) -> Result<()> {
    let Findings {
        counts,
        notes,
        conflicts,
    } = collect_findings(migration).await?;
    print_line(format_args!(
        "To move from {} to {}: {}.\n\nWhat does not move:",
        migration.source,
        migration.target,
        counts.join(", ")
    ));
    for note in ALWAYS.into_iter().chain(notes.iter().map(String::as_str)) {
        print_line(format_args!("- {note}"));
    }

    if conflicts.is_empty() {
        print_line("\nThere is no conflict.");
        return Ok(());
    }
    print_line(format_args!("\nConflicts:\n- {}", conflicts.join("\n- ")));
    Err(Error::Fatal(format!(
        "{} must be resolved first",
        pluralize(conflicts.len(), "conflict")
    )))
}

/// Checks whether the migration can go ahead, and fails if it finds a conflict. Otherwise prints
/// the check's notes for the user.
pub(crate) async fn refuse_conflicts(migration: &Migration) -> Result<()> {
    let Findings {
        notes, conflicts, ..
    } = collect_findings(migration).await?;
    fail_on_conflicts(&conflicts).map(|()| {
        for note in &notes {
            print_line(format_args!("Note: {note}"));
        }
    })
}

/// Examines both clusters before a migration. Returns the numbers of items to copy, notes for the
/// user and any conflicts.
async fn collect_findings(migration: &Migration) -> Result<Findings> {
    let Migration { source, target, .. } = migration;
    let plan = Plan::build(migration, |_, _| false).await?;
    let groups = groups::read(migration, &plan).await?;
    let mut findings = Findings::default();
    findings.conflicts.extend(plan.conflicts.values().cloned());
    findings.notes.extend(plan.unavailable.values().cloned());

    let counts = [
        (plan.topics.len(), "topic"),
        (plan.partitions.len(), "partition"),
        (groups.len(), "group"),
    ];
    findings
        .counts
        .extend(counts.map(|(number, noun)| pluralize(number, noun)));
    findings
        .conflicts
        .extend(unreadable_topics(source, &plan).await);

    let missing_users = &scram_users(source).await - &scram_users(target).await;
    findings.note(
        format!("These SCRAM users have no password in {target}"),
        &missing_users,
    );
    findings.note_topics(migration, &plan).await?;

    let share_groups = groups
        .iter()
        .filter(|group| group.is_share_group)
        .map(|group| &group.id);
    findings.note(
        "These share groups get their start offsets, but not the acknowledgements after those",
        share_groups,
    );

    for kind in Kind::included_in(migration) {
        match Inventory::read(migration, kind).await {
            Ok(inventory) => {
                findings
                    .counts
                    .push(pluralize(inventory.source.len(), kind.noun()));
                findings.notes.extend(inventory.notes);
                findings.conflicts.extend(inventory.conflicts);
            }
            Err(Error::Fatal(sentence)) => findings.conflicts.push(sentence),
            Err(transient) => return Err(transient),
        }
    }
    Ok(findings)
}

impl Findings {
    /// Adds a note of the form `sentence: names.` to the migration check's report. Does nothing if
    /// `names` is empty.
    fn note<'a>(
        &mut self,
        sentence: impl std::fmt::Display,
        names: impl IntoIterator<Item = &'a String>,
    ) {
        self.notes.extend(
            join_names(names.into_iter().map(String::as_str))
                .map(|names| format!("{sentence}: {names}.")),
        );
    }

    /// Adds notes for the user about topics that are not migrated, that get fewer replicas in the
    /// target cluster, or that use tiered storage. Also notes topics whose producers have already
    /// moved to the target.
    async fn note_topics(&mut self, migration: &Migration, plan: &Plan) -> Result<()> {
        let Migration { source, target, .. } = migration;
        let topics = source.topics();
        let left_out = topics.values().filter(|topic| {
            !topic.is_internal
                && topic.name != source.schemas_topic()
                && !plan::should_copy(migration, topic)
        });
        self.note(
            "These topics are left out",
            left_out.map(|topic| &topic.name),
        );
        self.note("These topics are switched already", &plan.switched);

        let replicas = |topic| {
            target
                .replication_factor(topic)
                .or(Some(target.description.brokers.len()))
        };
        let fewer = plan
            .topics
            .iter()
            .filter(|topic| replicas(topic) < source.replication_factor(topic));
        self.note(
            format!("These topics get fewer replicas in {target}"),
            fewer,
        );

        let settings = TopicSettings::read(migration, &plan.topics).await?;
        let tiered = settings
            .iter()
            .filter(|(_, topic)| has_value(&topic.source, "remote.storage.enable", "true"));
        self.note(
            format!("Tiered storage is not turned on in {target}, whose disks must hold all of"),
            tiered.map(|(name, _)| name),
        );
        Ok(())
    }
}

/// Returns a message that names the planned topics this user may not read, or `None` if there are
/// none.
async fn unreadable_topics(source: &Cluster, plan: &Plan) -> Option<String> {
    let firsts = plan
        .partitions
        .iter()
        .filter(|(partition, _)| partition.partition == 0);
    let fetched =
        fetch(
            source,
            &Vec::from_iter(firsts.map(|(at, partition)| {
                (TopicIdPartition::resolve(source, at), partition.source.end)
            })),
        )
        .await;

    let is_denied =
        |error: &ottla_kafka::Error| error.code() == Some(ErrorCode::TopicAuthorizationFailed);
    let denied = fetched
        .iter()
        .filter(|(_, fetched)| fetched.as_ref().is_err_and(is_denied));
    let names = join_names(denied.map(|(partition, _)| &*partition.topic))?;
    Some(format!(
        "This user may not read these topics in {source}: {names}. Allow that, or pass --exclude."
    ))
}

/// Lists the SCRAM users. The set is empty if the cluster does not report them.
async fn scram_users(cluster: &Cluster) -> BTreeSet<String> {
    let response = cluster
        .call(
            Destination::Any,
            (0, 0),
            DescribeUserScramCredentialsRequest { users: None },
        )
        .await;
    response
        .into_iter()
        .flat_map(|response| response.results)
        .map(|result| result.user.into())
        .into_set()
}

/// Joins up to `NAMES_MAX` names with commas and counts the rest, for a message; `None` if there
/// are none.
pub(crate) fn join_names<'a>(mut names: impl Iterator<Item = &'a str>) -> Option<String> {
    let first = Vec::from_iter(
        names
            .by_ref()
            .take(NAMES_MAX)
            .map(|name| name.escape_debug().to_string()),
    );
    (!first.is_empty()).then(|| match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    })
}
