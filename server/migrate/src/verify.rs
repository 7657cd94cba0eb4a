//! `--verify`: compares both clusters, and stores their ends if applications may switch.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ottla_base::tree::IntoTree as _;
use ottla_kafka::TopicPartition;

use crate::check::join_names;
use crate::cluster::{BACKOFF, RETRY_TIME, each_concurrently};
use crate::comparison::Comparison;
use crate::error::{Error, Result};
use crate::fetch::Reader;
use crate::groups::{self, Group};
use crate::items::{Inventory, Kind};
use crate::migration::Migration;
use crate::offset_map::OffsetPair;
use crate::plan::{Partition, Plan, Status};
use crate::settings::TopicSettings;
use crate::state::Event;
use crate::{pluralize, print_line};

const DIFFERENCES_MAX: usize = 50;
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Runs `--verify`: compares both clusters and, if they agree, stores their end offsets so that
/// applications may switch.
pub(crate) async fn run(migration: &mut Migration) -> Result<()> {
    let mut plan = plan_after_elections(migration).await?;
    // A running migration has stored the gaps of all records that the plan has seen by now.
    migration.refresh_state().await?;
    let settings = TopicSettings::read_available(migration, &mut plan).await?;
    let incomplete = incomplete_partitions(migration, &plan).await;
    let comparisons = Vec::from_iter(plan.with_status(Status::Copying).map(
        |(partition, planned)| {
            let configs = &settings[&*partition.topic].source;
            Comparison::new(
                migration,
                partition,
                planned,
                configs,
                !incomplete.contains_key(partition),
            )
        },
    ));

    let mut differences = uncompared_topics(migration, &plan);
    differences.extend(compare_records(migration, &comparisons).await?);
    let records = pluralize(count_records(&comparisons), "record");
    let Migration { source, target, .. } = &*migration;
    for (topic, settings) in &TopicSettings::read(migration, &plan.topics).await? {
        let describe = |[key, wanted, actual]: [&str; 3]| {
            format!("{topic} has {key}={actual} in {target}, and should have {wanted}.")
        };
        differences.extend(settings.differences().map(describe));
    }

    let mut counts = vec![pluralize(plan.topics.len(), "topic"), records.clone()];
    for kind in Kind::included_in(migration) {
        let inventory = Inventory::read(migration, kind).await?;
        differences.extend(inventory.differences(migration, kind, plan.is_target_in_use));
        for note in &inventory.notes {
            print_line(format_args!("Note: {note}"));
        }
        counts.push(pluralize(inventory.source.len(), kind.noun()));
    }

    let groups = groups::read(migration, &plan).await?;
    let mut moving = incomplete;
    differences.extend(compare_ranges(migration, &plan, &comparisons, &mut moving).await?);
    let has_other_differences = !differences.is_empty();
    let is_moving = !moving.is_empty();
    differences.extend(moving.into_values());
    differences.extend(
        groups
            .iter()
            .filter_map(|group| group_difference(migration, &plan, group)),
    );

    if !differences.is_empty() {
        differences
            .iter()
            .take(DIFFERENCES_MAX)
            .for_each(print_line);
        if is_moving && !has_other_differences {
            return Err(Error::Fatal(format!(
                "the copy is equal so far, in {records}, but not complete. Do not switch. Stop the producers, and \
                 verify again: that reads only the rest."
            )));
        }

        return Err(Error::Fatal(format!(
            "{} found. Do not switch.",
            pluralize(differences.len(), "difference")
        )));
    }

    if let Some(names) = join_names(
        groups
            .iter()
            .filter(|group| group.runs_in_source)
            .map(|group| &*group.id),
    ) {
        print_line(format_args!(
            "Note: These groups still run in {source}: {names}. Stop them, and verify again if they commit."
        ));
    }

    if let Some(names) = join_names(
        groups::only_in_target(migration, &plan, &groups)
            .await?
            .iter()
            .map(String::as_str),
    ) {
        print_line(format_args!(
            "Note: These groups have offsets only in {target}, and would begin there: {names}."
        ));
    }

    let counts = counts.join(", ");
    let groups_count = pluralize(groups.len(), "group");
    let verdict =
        format!("{target} is equal to {source} in {counts} and {groups_count}. You may switch.");
    migration
        .store(verification_events(migration, &plan, &groups))
        .await?;
    print_line(verdict);
    Ok(())
}

/// Builds the plan, and gives partitions without a leader some time to get one.
async fn plan_after_elections(migration: &Migration) -> Result<Plan> {
    let give_up = Instant::now() + RETRY_TIME;
    loop {
        let plan = Plan::build(migration, |_, _| false).await?;
        if plan.unavailable.is_empty() || Instant::now() >= give_up {
            return Ok(plan);
        }
        tokio::time::sleep(BACKOFF).await;
    }
}

/// Says why each topic that cannot be compared is left out.
fn uncompared_topics(migration: &Migration, plan: &Plan) -> Vec<String> {
    let mut sentences = Vec::from_iter(plan.obstacles().map(|(_, sentence)| sentence.clone()));
    if let Some(names) = join_names(plan.switched.iter().map(String::as_str)) {
        let target = &migration.target;
        sentences.push(format!(
            "These topics have grown in {target} since they were verified: {names}. Pass --exclude for them."
        ));
    }
    sentences
}

/// Finds the partitions whose copy is incomplete, each with its reason.
async fn incomplete_partitions(
    migration: &Migration,
    plan: &Plan,
) -> BTreeMap<TopicPartition, String> {
    let unswitched = plan
        .partitions
        .iter()
        .filter(|(_, planned)| planned.status != Status::Switched);
    let reasons = unswitched.map(async |(partition, planned)| {
        let reason = as_difference(incomplete_reason(migration, partition, planned).await)?;
        Some((partition.clone(), reason))
    });
    each_concurrently(reasons)
        .await
        .into_iter()
        .flatten()
        .into_map()
}

/// Counts one partition's error as a difference, so that the other partitions are still compared.
fn as_difference(outcome: Result<Option<String>>) -> Option<String> {
    outcome.unwrap_or_else(|error| Some(error.to_string()))
}

/// Describes why the copy of a partition is incomplete, or returns `None` if it is complete.
async fn incomplete_reason(
    migration: &Migration,
    partition: &TopicPartition,
    planned: &Partition,
) -> Result<Option<String>> {
    let Migration { source, target, .. } = migration;
    let map = match migration.offset_map(partition) {
        Some(map) if planned.status == Status::Copying => map,
        _ => return Ok(Some(format!("{partition} was not copied to {target} yet."))),
    };

    let copied_end = map.current.source_offset(planned.target.end);
    let uncopied = copied_end.max(planned.source.start)..planned.source.end;
    let mut reader = Reader::new(source, partition, uncopied);
    if let Some(record) = reader.next().await? {
        return Ok(Some(format!(
            "{target} lacks the records of {partition} from offset {} on.",
            record.offset
        )));
    }

    let is_open = reader.offsets.end < planned.source.end;
    Ok(is_open
        .then(|| format!("{partition} has an open transaction in {source}. Wait until it ends.")))
}

/// Runs the comparisons, and describes the first difference in each partition that differs. It
/// stores their checkpoints as it goes, so an interrupted run is not wasted.
async fn compare_records(
    migration: &Migration,
    comparisons: &[Comparison<'_>],
) -> Result<Vec<String>> {
    let mut outcomes = std::pin::pin!(each_concurrently(
        comparisons.iter().map(Comparison::compare_records)
    ));
    loop {
        let finished = tokio::time::timeout(REPORT_INTERVAL, &mut outcomes).await;
        migration
            .append(
                comparisons
                    .iter()
                    .filter_map(Comparison::take_event)
                    .collect(),
            )
            .await?;
        if let Ok(outcomes) = finished {
            return Ok(outcomes.into_iter().filter_map(as_difference).collect());
        }

        let remaining: i64 = comparisons.iter().map(Comparison::remaining_offsets).sum();
        print_line(format_args!(
            "Compared {} records, and at most {remaining} remain.",
            count_records(comparisons)
        ));
    }
}

/// Counts the records that were found in both clusters, by this run and earlier ones.
fn count_records(comparisons: &[Comparison<'_>]) -> u64 {
    comparisons
        .iter()
        .map(|comparison| comparison.checkpoint.get().records)
        .sum()
}

/// Checks that a consumer group would resume at the same records in the target cluster as in the
/// source. Describes the first mismatch, or returns `None`. Comparing translated offsets is enough,
/// since the records are verified separately with the same translation.
fn group_difference(migration: &Migration, plan: &Plan, group: &Group) -> Option<String> {
    let Migration { source, target, .. } = migration;
    let id = &group.id;
    group.source.iter().find_map(|(partition, committed)| {
        let translate = |offset| groups::translate(migration, plan, partition, offset);
        let wanted = translate(committed.offset)?;
let copy = &plan.partitions[partition].target;
        let Some(actual) = group.target.get(partition).map(|actual| actual.offset) else {
            return Some(format!("The group {id:?} has no offset for {partition} in {target}."));
        };

        // Two offsets with only a gap between them are the same position.
        let in_source = |offset: i64| migration.state.maps[partition].translate(target.side, offset);
        let is_valid = (copy.start..=copy.end).contains(&actual);
        let is_equal = is_valid && in_source(actual) == in_source(wanted.max(copy.start));
        (!is_equal).then(|| {
            format!(
                "The group {id:?} has another next record of {partition} in {target}: its offset is {actual}, \
                 and its offset {} in {source} means {wanted}. If that stays so, set it by kafka-consumer-groups, \
                 or pass --exclude-groups if the group is switched already.",
                committed.offset
            )
        })
    })
}

/// Lists the offsets again after the records were compared. Adds the partitions that have changed
/// since the plan `before` to `moving`. Returns the differences of the others' log starts, and any
/// new conflicts.
async fn compare_ranges(
    migration: &Migration,
    before: &Plan,
    comparisons: &[Comparison<'_>],
    moving: &mut BTreeMap<TopicPartition, String>,
) -> Result<Vec<String>> {
    let is_checked = |at: &_, end| {
        before
            .partitions
            .get(at)
            .is_some_and(|planned| planned.target.end == end)
    };
    let after = Plan::build(migration, is_checked).await?;
    let ends = |planned: &Partition| (planned.topic_ids, planned.source.end, planned.target.end);

    for (partition, now) in &after.partitions {
        if before.partitions.get(partition).map(ends) != Some(ends(now))
            && !before.unavailable.contains_key(&*partition.topic)
        {
            let sentence =
                format!("{partition} has changed during the comparison. Stop its producers.");
            moving.entry(partition.clone()).or_insert(sentence);
        }
    }

    let quiet = comparisons
        .iter()
        .filter(|comparison| !moving.contains_key(comparison.partition));
    let checks = quiet.map(async |comparison| {
        as_difference(
            comparison
                .compare_log_starts(after.partitions.get(comparison.partition)?)
                .await,
        )
    });
    let mut differences = Vec::from_iter(each_concurrently(checks).await.into_iter().flatten());
    for (topic, sentence) in after.obstacles() {
        if !before.obstacles().any(|(known, _)| known == topic) {
            differences.push(sentence.clone());
        }
    }
    Ok(differences)
}

/// Builds the events that record a successful verification, with the partitions' end offsets and
/// the groups' positions.
fn verification_events(migration: &Migration, plan: &Plan, groups: &[Group]) -> Vec<Event> {
    let ends = plan
        .partitions
        .iter()
        .map(|(partition, planned)| Event::VerifiedEnds {
            partition: partition.clone(),
            source: migration.source.side,
            producer_id: migration.state.maps[partition].current.producer_id,
            ends: OffsetPair {
                source: planned.source.end,
                target: planned.target.end,
            },
        });

    let positions = groups.iter().flat_map(|group| {
        group.source.iter().filter_map(|(partition, committed)| {
            let translated = groups::translate(migration, plan, partition, committed.offset)?;
            let offsets = migration.by_side(committed.offset, translated);
            Some(Event::VerifiedPosition {
                group: group.id.clone(),
                partition: partition.clone(),
                offsets,
            })
        })
    });
    ends.chain(positions).chain([Event::Verified]).collect()
}
