//! `--verify`: compares both clusters, and stores their ends if applications may switch.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use ottla_kafka::TopicPartition;

use crate::check::join_names;
use crate::cluster::concurrently;
use crate::comparison::Comparison;
use crate::error::{Error, Result};
use crate::fetch::{Reader, fetch_one};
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
    let plan = Plan::build(migration, |_, _| false).await?;
    // A running migration has stored the gaps of all records that the plan has seen by now.
    migration.refresh_state().await?;
    let settings = TopicSettings::read(migration, &plan.topics).await?;
    // Reading all records takes long, so it waits until they are all there.
    let (mut differences, compared) = (incomplete_topics(migration, &plan).await?, Cell::new(0));
    if differences.is_empty() {
        differences = compare_records(migration, &plan, &settings, &compared).await?;
    }
    let Migration { source, target, .. } = &*migration;
    for (topic, settings) in &TopicSettings::read(migration, &plan.topics).await? {
        let describe = |[key, wanted, actual]: [&str; 3]| {
            format!("{topic} has {key}={actual} in {target}, and should have {wanted}.")
        };
        differences.extend(settings.differences().map(describe));
    }
    let mut counts = vec![pluralize(plan.topics.len(), "topic"), pluralize(compared.get(), "record")];
    for kind in Kind::included_in(migration) {
        let inventory = Inventory::read(migration, kind).await?;
        differences.extend(inventory.differences(migration, kind, plan.is_target_in_use));
        inventory.notes.iter().for_each(|note| print_line(format_args!("Note: {note}")));
        counts.push(pluralize(inventory.source.len(), kind.noun()));
    }
    let groups = groups::read(migration, &plan).await?;
    differences.extend(groups.iter().filter_map(|group| group_difference(migration, &plan, group)));
    if differences.is_empty() {
        differences.extend(changed_topics(migration, &plan).await?);
    }
    if !differences.is_empty() {
        differences.iter().take(DIFFERENCES_MAX).for_each(print_line);
        return Err(Error::Fatal(format!(
            "{} found. Do not switch.",
            pluralize(differences.len(), "difference")
        )));
    }
    if let Some(names) =
        join_names(groups.iter().filter(|group| group.runs_in_source).map(|group| &*group.id))
    {
        print_line(format_args!(
            "Note: These groups still run in {source}: {names}. Stop them, and verify again if they commit."
        ));
    }
    if let Some(names) =
        join_names(groups::only_in_target(migration, &plan, &groups).await?.iter().map(String::as_str))
    {
        print_line(format_args!(
            "Note: These groups have offsets only in {target}, and would begin there: {names}."
        ));
    }
    let (counts, groups_count) = (counts.join(", "), pluralize(groups.len(), "group"));
    let verdict = format!("{target} is equal to {source} in {counts} and {groups_count}. You may switch.");
    migration.store(verification_events(migration, &plan, &groups)).await?;
    print_line(verdict);
    Ok(())
}

/// Describes each reason why the two clusters' records cannot be compared yet. A topic may have a
/// conflict, may have grown in the target since it was verified, or may have a partition that is
/// not fully copied.
async fn incomplete_topics(migration: &Migration, plan: &Plan) -> Result<Vec<String>> {
    let target = &migration.target;
    let switched = join_names(plan.switched.iter().map(String::as_str)).map(|names| {
        format!(
            "These topics have grown in {target} since they were verified: {names}. Pass --exclude for them."
        )
    });
    let unswitched = plan.partitions.iter().filter(|(_, planned)| planned.status != Status::Switched);
    let behind =
        concurrently(unswitched.map(|(partition, planned)| incomplete_reason(migration, partition, planned)))
            .await?;
    Ok(plan.conflicts.iter().cloned().chain(switched).chain(behind.into_iter().flatten()).collect())
}

/// Describes why the copy of a partition is incomplete, or returns `None` if it is complete.
async fn incomplete_reason(
    migration: &Migration,
    partition: &TopicPartition,
    planned: &Partition,
) -> Result<Option<String>> {
    let Migration { source, target, .. } = migration;
    let Some(map) = migration.offset_map(partition).filter(|_| planned.status == Status::Copying) else {
        return Ok(Some(format!("{partition} was not copied to {target} yet.")));
    };
    let rest = map.current.source_offset(planned.target.end).max(planned.source.start)..planned.source.end;
    let cannot = source.error_context(format!("read {partition}"));
    if let Some(record) = Reader::new(source, partition, rest.clone()).next().await.map_err(&cannot)? {
        return Ok(Some(format!(
            "{target} lacks the records of {partition} from offset {} on.",
            record.offset
        )));
    }
    let is_open = !rest.is_empty()
        && fetch_one(source, partition, rest.end).await.map_err(cannot)?.last_stable_offset < rest.end;
    Ok(is_open.then(|| format!("{partition} has an open transaction in {source}. Wait until it ends.")))
}

/// Verifies a migration by comparing the source's records with their copies. Returns a description
/// of the first difference in each partition that differs. `compared` is a running count of the
/// records found in both clusters.
async fn compare_records(
    migration: &Migration,
    plan: &Plan,
    settings: &BTreeMap<String, TopicSettings>,
    compared: &Cell<u64>,
) -> Result<Vec<String>> {
    let comparisons = plan.partitions.iter().map(|(partition, planned)| {
        let (map, configs) = (&migration.state.maps[partition], &settings[&*partition.topic].source);
        Comparison { migration, partition, planned, map, configs, compared }.run()
    });
    let mut comparisons = std::pin::pin!(concurrently(comparisons));
    let total: i64 = plan.partitions.values().map(|planned| planned.target.end - planned.target.start).sum();
    loop {
        match tokio::time::timeout(REPORT_INTERVAL, &mut comparisons).await {
            Ok(differences) => return Ok(differences?.into_iter().flatten().collect()),
            Err(_) => print_line(format_args!("Compared {} of at most {total} records.", compared.get())),
        }
    }
}

/// Checks that a consumer group would resume at the same records in the target cluster as in the
/// source. Describes the first mismatch, or returns `None`. Comparing translated offsets is enough,
/// since the records are verified separately with the same translation.
fn group_difference(migration: &Migration, plan: &Plan, group: &Group) -> Option<String> {
    let (Migration { source, target, .. }, id) = (migration, &group.id);
    group.source.iter().find_map(|(partition, committed)| {
        let translate = |offset| groups::translate(migration, plan, partition, offset);
        let (wanted, copy) = (translate(committed.offset)?, &plan.partitions[partition].target);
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

/// Detects topics that changed during verification, by rebuilding the migration plan and comparing
/// it with `before`. Returns a message for each partition with different topic ids or end offsets,
/// and for each conflict in the new plan.
async fn changed_topics(migration: &Migration, before: &Plan) -> Result<Vec<String>> {
    let after = Plan::build(migration, |at, end| {
        before.partitions.get(at).is_some_and(|partition| partition.target.end == end)
    })
    .await?;
    let ends = |planned: &Partition| (planned.topic_ids, planned.source.end, planned.target.end);
    let changed =
        after.partitions.iter().filter(|(at, now)| before.partitions.get(at).map(ends) != Some(ends(now)));
    let describe =
        |(partition, _)| format!("{partition} has changed during the comparison. Stop its producers.");
    Ok(changed.map(describe).chain(after.conflicts.clone()).collect())
}

/// Builds the events that record a successful verification, with the partitions' end offsets and
/// the groups' positions.
fn verification_events(migration: &Migration, plan: &Plan, groups: &[Group]) -> Vec<Event> {
    let ends = plan.partitions.iter().map(|(partition, planned)| Event::VerifiedEnds {
        partition: partition.clone(),
        source: migration.source.side,
        producer_id: migration.state.maps[partition].current.producer_id,
        ends: OffsetPair { source: planned.source.end, target: planned.target.end },
    });
    let positions = groups.iter().flat_map(|group| {
        group.source.iter().filter_map(|(partition, committed)| {
            let translated = groups::translate(migration, plan, partition, committed.offset)?;
            let offsets = migration.by_side(committed.offset, translated);
            Some(Event::VerifiedPosition { group: group.id.clone(), partition: partition.clone(), offsets })
        })
    });
    ends.chain(positions).chain([Event::Verified]).collect()
}
