//! The running migration. Between rounds of records it copies everything else, and reports its lag.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ottla_base::tree::IntoTree as _;
use ottla_kafka::admin::NewTopic;
use ottla_kafka::protocol::Uuid;
use ottla_kafka::{ErrorCode, TopicPartition};
use ottla_service::process;

use crate::cluster::each_concurrently;
use crate::copier::Copier;
use crate::error::{Error, Result};
use crate::groups::{self, SyncedOffsets};
use crate::items::{Inventory, Kind};
use crate::migration::Migration;
use crate::plan::{Plan, Status, fail_on_conflicts};
use crate::produce::new_producer_id;
use crate::settings::{RETENTION, Settings};
use crate::state::Event;
use crate::{check, pluralize, print_line};

const SYNC_INTERVAL: Duration = Duration::from_secs(1);
const SYNC_INTERVAL_MAX: Duration = Duration::from_secs(30);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The pause when the source has no more records.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Prepares a migration for copying: checks for conflicts between the clusters, and claims the
/// migration for this process. On the first run, also records which topics and ACLs the target
/// cluster already had.
async fn start(migration: &mut Migration) -> Result<()> {
    check::refuse_conflicts(migration).await?;
    migration.claim().await?;
    if migration.state.preexisting.is_none() {
        let mut names = migration
            .target
            .topics()
            .values()
            .map(|topic| topic.id.to_string())
            .into_set();

        if Kind::included_in(migration).contains(&Kind::Acls) {
            let acls = Inventory::read(migration, Kind::Acls).await?;
            names.extend(acls.target.into_keys());
        }
        migration.store(vec![Event::Preexisting(names)]).await?;
    }

    print_line(format_args!(
        "Copying from {} to {} until Ctrl-C.",
        migration.source, migration.target
    ));
    Ok(())
}

/// Copies from the source cluster to the target until the process is told to stop, retrying after
/// transient errors. Then restores the target's settings that were suspended for the copying.
pub(crate) async fn run(mut migration: Migration) -> Result<()> {
    let mut run = Run::default();
    while let Some(outcome) = process::until_shutdown(run.step(&mut migration)).await {
        if let Err(Error::Transient(sentence)) = outcome {
            tracing::warn!("{}. Trying again.", sentence.trim_end_matches('.'));
            tokio::time::sleep(POLL_INTERVAL).await;
        } else {
            outcome?;
        }
    }

    if !run.has_started {
        return Err(Error::Fatal("interrupted".to_owned()));
    }

    // Fail here if another run has taken over, since that one may need the rules to stay suspended.
    migration.store(Vec::new()).await?;
    run.settings.restore(&migration.target).await?;
    print_line("Stopped. The same command continues from here.");
    Ok(())
}

/// The in-memory state of a running migration.
#[derive(Default)]
struct Run {
    has_started: bool,
    copier: Copier,
    settings: Settings,
    positions: SyncedOffsets,
    sync_at: Option<Instant>,
    /// How long the last sync took.
    sync_time: Duration,
    /// The source's log start offset of each partition, when it was last applied to the target.
    log_starts: BTreeMap<TopicPartition, i64>,
    /// The conflicts of topics that this run was copying. Further records can hide a conflict, so
    /// it holds until the topic is made again in the target, whose id is in the key.
    conflicts: BTreeMap<(String, Uuid), String>,
    /// The topics that the last sync could not copy, each with the reason.
    obstacles: BTreeMap<String, String>,
    /// The last line of progress, and its time.
    reported: Option<PrintedReport>,
}

/// A line of progress that was printed.
struct PrintedReport {
    line: String,
    standing: Standing,
    at: Instant,
}

/// How far the copy is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Behind,
    /// Some topics cannot be copied, and the others have caught up.
    PartlyCaughtUp,
    CaughtUp,
}

impl Run {
    /// Runs one iteration of a cluster migration. First synchronises the clusters' state other than
    /// records, if it is time to. Then copies the next records, or sleeps briefly if there were
    /// none.
    async fn step(&mut self, migration: &mut Migration) -> Result<()> {
        if !self.has_started {
            start(migration).await?;
            self.has_started = true;
        }

        let started = Instant::now();
        if self.sync_at.is_none_or(|at| at <= started) {
            let outcome = self.sync(migration).await;
            // Where every sync is slow, as in a large cluster, the records get most of the time.
            let sync_time = started.elapsed();
            let usual_time = sync_time.min(self.sync_time);
            let pause = (usual_time * 4).clamp(SYNC_INTERVAL, SYNC_INTERVAL_MAX);
            self.sync_time = sync_time;
            self.sync_at = Some(Instant::now() + pause);
            outcome?;
        }

        let has_more = self
            .copier
            .copy_round(migration, &mut self.settings)
            .await?;
        if !has_more {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Copies everything but records to the target cluster, and tells the record copier which
    /// partitions it may copy. A topic's records are copied only after its ACLs, schemas and
    /// settings.
    async fn sync(&mut self, migration: &mut Migration) -> Result<()> {
        if let Some(obstacle) = self.copier.obstacle.take() {
            tracing::warn!("{}. Trying again.", obstacle.trim_end_matches('.'));
        }

        migration.store(Vec::new()).await?;
        let mut plan = self.plan(migration).await?;
        for kind in Kind::included_in(migration) {
            let inventory = Inventory::read(migration, kind).await?;
            fail_on_conflicts(&inventory.conflicts)?;
            inventory
                .sync(migration, kind, plan.is_target_in_use)
                .await?;
        }

        if plan.with_status(Status::Missing).next().is_some() {
            let failures = create_partitions(migration, &plan).await;
            plan = self.plan(migration).await?;
            for (topic, error) in failures {
                plan.leave_out(&topic, error);
            }
        }

        start_ready_partitions(migration, &mut plan).await?;
        self.settings.sync(migration, &mut plan).await?;
        self.copier.assign(migration, &plan);
        self.delete_records(migration, &plan).await;
        let groups = groups::read(migration, &plan).await?;
        self.positions.sync(migration, &plan, &groups).await?;
        self.report_obstacles(&plan);
        self.report(&plan);
        Ok(())
    }

    /// Works out which topics and partitions to copy, given the progress so far.
    async fn plan(&mut self, migration: &Migration) -> Result<Plan> {
        let Migration { source, target, .. } = migration;
        let mut plan = Plan::build(migration, |partition, end| {
            self.copier.has_copied_up_to(partition, end)
        })
        .await?;
        for (topic, conflict) in &plan.conflicts {
            if migration
                .offset_map(&TopicPartition::new(topic, 0))
                .is_some()
            {
                self.conflicts
                    .entry((topic.clone(), target.topic_id(topic)))
                    .or_insert_with(|| conflict.clone());
            }
        }

        self.conflicts.retain(|(topic, id), _| {
            target.topic_id(topic) == *id && source.partition_count(topic) > 0
        });
        for ((topic, _), conflict) in &self.conflicts {
            plan.leave_out(topic, conflict);
        }
        Ok(plan)
    }

    /// Advances the target's log start offsets to match the source's, so that deleted records also
    /// leave the copy. This is skipped when migrating back to the original cluster, which may hold
    /// the last intact copy.
    async fn delete_records(&mut self, migration: &Migration, plan: &Plan) {
        let target = &migration.target;
        for (partition, planned) in plan.with_status(Status::Copying) {
            let map = migration.offset_map(partition);
            if map.is_some_and(|map| map.earlier.is_empty())
                && self.log_starts.get(partition) != Some(&planned.source.start)
                && let Some(start) =
                    groups::translate(migration, plan, partition, planned.source.start)
                && start > planned.target.start
                && !plan.may_be_switched(migration, &partition.topic)
                && RETENTION
                    .iter()
                    .all(|key| migration.options.includes_setting(key))
            {
                match target
                    .admin
                    .delete_records(&[(partition.clone(), start)])
                    .await
                {
                    // The copy of a compacted topic is cleaned by its own brokers.
                    Err(error) if error.code() == Some(ErrorCode::PolicyViolation) => {}
                    Err(error) => {
                        let cannot = target
                            .error_context(format!("delete the first records of {partition}"));
                        self.copier.obstacle = Some(cannot(error).to_string());
                        continue;
                    }
                    Ok(_) => {}
                }
                self.log_starts
                    .insert(partition.clone(), planned.source.start);
            }
        }
    }

    /// Says why a topic is not copied, once for as long as the reason lasts.
    fn report_obstacles(&mut self, plan: &Plan) {
        let mut obstacles = std::mem::take(&mut self.copier.refusals);
        obstacles.extend(
            plan.obstacles()
                .map(|(topic, reason)| (topic.clone(), reason.clone())),
        );
        for (topic, reason) in &obstacles {
            if self.obstacles.get(topic) != Some(reason) {
                tracing::warn!("the topic {topic} is not copied: {reason}");
            }
        }
        self.obstacles = obstacles;
    }

    /// Prints the lag and the totals if they have changed: at most once per `REPORT_INTERVAL`, but
    /// at once on catching up.
    fn report(&mut self, plan: &Plan) {
        let lags = self.copier.lags(plan);
        let standing = if !lags.is_empty() {
            Standing::Behind
        } else if self.obstacles.is_empty() {
            Standing::CaughtUp
        } else {
            Standing::PartlyCaughtUp
        };
        let lag = match standing {
            Standing::PartlyCaughtUp => {
                "0 offsets behind in the topics that can be copied".to_owned()
            }
            Standing::CaughtUp => "Caught up, 0 offsets behind".to_owned(),
            Standing::Behind => format!(
                "{} behind in {}",
                pluralize(lags.iter().sum::<i64>(), "offset"),
                pluralize(lags.len(), "partition")
            ),
        };

        let records = pluralize(self.copier.copied_records, "record");
        let megabytes = self.copier.copied_bytes as f64 / 1e6;
        let mut line = format!("{lag}. This run has copied {records} ({megabytes:.1} MB).");
        if self.copier.missed_offsets > 0 {
            let missed = pluralize(self.copier.missed_offsets, "offset");
            line += &format!(" The source deleted {missed} before they were read.");
        }
        if let Some(names) = check::join_names(self.obstacles.keys().map(String::as_str)) {
            line += &format!(" Not copied: {names}.");
        }

        let is_due = |last: &PrintedReport| {
            let has_just_caught_up = standing != Standing::Behind && standing != last.standing;
            last.line != line && (last.at.elapsed() >= REPORT_INTERVAL || has_just_caught_up)
        };
        if self.reported.as_ref().is_none_or(is_due) {
            print_line(&line);
            self.reported = Some(PrintedReport {
                line,
                standing,
                at: Instant::now(),
            });
        }
    }
}

/// Creates the missing topics and partitions, and returns the topics for which that failed.
async fn create_partitions(migration: &Migration, plan: &Plan) -> Vec<(String, Error)> {
    let Migration { source, target, .. } = migration;
    let counts = plan
        .with_status(Status::Missing)
        .map(|(at, _)| (&*at.topic, at.partition + 1))
        .into_map();
    let creations = counts.iter().map(async |(name, count)| {
        let outcome = match target.partition_count(name) {
            0 => {
                let topic = NewTopic::new(name).partitions(*count);
                let replication_factor = source.replication_factor(name).unwrap_or(3);
                target.create_topic(topic, replication_factor).await
            }
            _ => target.admin.create_partitions(name, *count).await,
        };

        match outcome {
            // The partitions exist, and the metadata did not have them yet.
            Err(error)
                if error.code() == Some(ErrorCode::InvalidPartitions)
                    && target.partition_count(name) > 0 =>
            {
                None
            }
            Err(error) => Some((
                name.to_string(),
                target.error_context(format!("create the partitions of {name}"))(error),
            )),
            Ok(()) => None,
        }
    });

    each_concurrently(creations)
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// Moves the plan's partitions from `Ready` to `Copying`. Records in the migration's state where
/// each copy starts, and the newly obtained producer id that will write it.
async fn start_ready_partitions(migration: &mut Migration, plan: &mut Plan) -> Result<()> {
    let mut partitions = plan.partitions.values();
    if !partitions.any(|planned| matches!(planned.status, Status::Ready(_))) {
        return Ok(());
    }

    let source = migration.source.side;
    let mut events = Vec::new();
    let producer_id = new_producer_id(&migration.target)
        .await
        .map_err(migration.target.error_context("give a producer id"))?;
    for (partition, planned) in &mut plan.partitions {
        if let Status::Ready(starts) = planned.status {
            let topic_ids = planned.topic_ids.map(|id| id.to_string());
            events.push(Event::Leg {
                partition: partition.clone(),
                topic_ids,
                source,
                producer_id,
                starts,
            });
            planned.status = Status::Copying;
        }
    }
    migration.store(events).await
}
