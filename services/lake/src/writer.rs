//! The writer of one topic's table: it reads from the table's offsets, and commits in intervals.
//!
//! After any failure it drops what it has not committed, and begins again with the table as the
//! catalog has it. So it holds nothing while the store or the registry is away, and a commit
//! whose answer was lost is neither repeated nor missed.

mod captured;
mod editions;
mod progress;
mod retention;
mod tables;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_base::backoff::Backoff;
use ottla_kafka::{CommittedOffset, Consumer, ErrorCode, Offset, TopicPartition};
use ottla_process::panics::{contain_future, failpoint};
use ottla_process::{now_ms, rng, warn_once};
use tokio::sync::{SemaphorePermit, watch};
use tokio::time::{Instant, sleep, sleep_until};

pub(crate) use self::retention::Retention;
pub(crate) use self::tables::TopicTables;
use crate::error::{Error, Result};
use crate::lake::{Lake, TopicOffsets};
use crate::settings::TableSettings;
use crate::state::{Entry, LastError, Phase, StateValue as _, Status};

const BACKOFF: Backoff = Backoff::from_ms(250, 10_000);
/// How often a writer looks for new partitions, and for a new topic of the same name.
const TOPIC_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// No record tells a writer that only markers or aborted records are left before the end.
const CATCH_UP_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Defaults that the lake's file may override. A writer buffers about twice `fetch.max.bytes`.
const CONSUMER_DEFAULTS: [(&str, &str); 3] = [
    ("fetch.max.bytes", "4194304"),
    ("max.partition.fetch.bytes", "1048576"),
    ("max.poll.records", "1000"),
];

/// The task that consumes one topic into its table, for one revision of the table's settings.
pub(crate) struct Writer {
    lake: Arc<Lake>,
    topic: String,
    entry: Entry,
    status: Status,
    failures: u32,
}

/// The state of one attempt to copy a topic into its lake tables: the open tables and the topic's
/// consumer. The attempt resumes from the offsets that the topic's table has stored.
struct Run<'a> {
    tables: TopicTables,
    consumer: Consumer,
    partitions: Vec<TopicPartition>,
    commit_interval: Duration,
    /// The topic's ends at the start. A table that has reached them is committed at once.
    ends: Option<Vec<i64>>,
    /// The topic's ends at some time, until the table has reached them.
    dated_ends: Option<(i64, Vec<i64>)>,
    /// A backlog fills every buffer of a writer, so only a few read one at a time.
    turn: Option<SemaphorePermit<'a>>,
}

/// The reason why a table's writer stops consuming without an error.
enum StopReason {
    Asked,
    TopicChanged,
}

impl Writer {
    /// Creates the writer that copies `topic` into its Iceberg table, without starting it.
    pub(crate) fn new(lake: Arc<Lake>, topic: String, entry: Entry) -> Self {
        Self {
            lake,
            topic,
            entry,
            status: Status::default(),
            failures: 0,
        }
    }

    /// Copies the topic's records into its lake table until `stop` is signalled, and then commits a
    /// last time.
    pub(crate) async fn run(mut self, stop: watch::Receiver<()>) {
        self.write_until(stop).await;
        if self.is_removed() {
            self.set_state(Phase::Removed).await;
        }
    }

    /// Tells whether a user has removed this topic's table from the lake.
    fn is_removed(&self) -> bool {
        let tables = self.lake.state.read();
        tables
            .entries
            .get(&self.topic)
            .is_some_and(|entry| entry.is_removed)
    }

    /// Copies the topic into its lake table until `stop` is signalled, or a failure needs an
    /// operator's attention. After other failures it restarts with a backoff.
    async fn write_until(&mut self, mut stop: watch::Receiver<()>) {
        let held_ms = self.entry.held_until_ms.map_or(0, |ms| ms - now_ms());
        if held_ms > 0 {
            tokio::select! {
                _ = stop.changed() => return,
                () = sleep(Duration::from_millis(held_ms.unsigned_abs())) => {}
            }
        }

        loop {
            self.status = self.lake.state.read().status(&self.topic);
            let ended = contain_future(self.run_once(&mut stop))
                .await
                .unwrap_or_else(|panic| {
                    Err(Error::Stopped(format!("its writer has panicked: {panic}")))
                });
            self.lake.positions().remove(&self.topic);

            match ended {
                Ok(StopReason::Asked) => return,
                Ok(StopReason::TopicChanged) => {}
                Err(Error::Conflict) => {
                    self.lake.conflicts.fetch_add(1, Ordering::Relaxed);
                    tracing::info!(
                        "{}: another writer has committed; loading the table again",
                        self.topic
                    );
                }
                Err(error) => {
                    self.report_error(&error).await;
                    if self.status.state == Phase::Stopped {
                        return;
                    }
                }
            }

            // Two writers of one table must not stay in step.
            let jitter = 0.5 + rng().below(500) as f64 / 1_000.0;
            let pause = BACKOFF.count_failure(&mut self.failures).mul_f64(jitter);
            tokio::select! {
                _ = stop.changed() => return,
                () = sleep(pause) => {}
            }
        }
    }

    /// Runs one attempt at copying the topic into its Iceberg tables, committing them periodically.
    /// It lasts until `stop` fires, the topic changes (by being recreated, for example) or an error
    /// occurs.
    async fn run_once(&mut self, stop: &mut watch::Receiver<()>) -> Result<StopReason> {
        let lake = Arc::clone(&self.lake);
        let settings = TableSettings::new(&lake.settings.defaults, &self.entry.settings);
        let settings = settings.map_err(|(key, why)| Error::Stopped(format!("{key}: {why}")))?;
        let settings = TableSettings {
            is_restricted: self.entry.is_restricted,
            table: self.entry.table.clone(),
            ..settings
        };
        let mut run = tokio::select! {
            _ = stop.changed() => return Ok(StopReason::Asked),
            run = self.start(&lake, settings.clone()) => run?,
        };

        let now = Instant::now();
        let topic_id = run.tables.progress.topic_id.clone();
        let mut has_read = false;
        let mut commit_at = now + settings.commit;
        let mut topic_check_at = now;
        let mut catch_up_check_at = now;

        loop {
            let check_at = if run.ends.is_some() {
                catch_up_check_at
            } else {
                topic_check_at
            };
            let wake_at = commit_at.min(check_at);
            let read = tokio::select! {
                biased;
                _ = stop.changed() => break,
                records = run.consumer.poll() => match records {
                    // The consumer stays with the topic that it has found first.
                    Ok(_) if !std::mem::replace(&mut has_read, true)
                        && self.current_partition_count(&topic_id).await?.is_none() =>
                    {
                        return Ok(StopReason::TopicChanged);
                    }
                    Ok(records) => {
                        run.note_compaction();
                        run.tables.write(&records).await?
                    }
                    Err(error) => Err(error.into()),
                },
                () = sleep_until(wake_at) => Ok(()),
            };

            if !run.consumer.take_gaps().is_empty() {
                return self.handle_topic_change(&mut run).await;
            }
            if let Err(error) = read {
                self.commit_tables(&mut run).await?;
                return Err(error);
            }

            let is_commit_due = Instant::now() >= commit_at
                || run.tables.is_full()
                || run.tables.capture_awaits_commit();
            if is_commit_due || run.ends.is_some() && Instant::now() >= catch_up_check_at {
                run.advance_to_positions().await?;
                catch_up_check_at = Instant::now() + CATCH_UP_CHECK_INTERVAL;
            }

            let offsets = &run.tables.progress.offsets;
            lake.positions()
                .entry(self.topic.clone())
                .or_default()
                .clone_from(offsets);

            let has_caught_up = run
                .ends
                .take_if(|ends| has_reached(offsets, ends))
                .is_some();
            if let Some((time_ms, _)) = run
                .dated_ends
                .take_if(|(_, ends)| has_reached(offsets, ends))
            {
                run.tables.note_caught_up(time_ms);
            }

            if is_commit_due || has_caught_up {
                self.commit(&mut run).await?;
                if !run.tables.has_uncommitted_progress() {
                    run.tables.maintain().await?;
                }
                self.publish(&mut run.tables).await?;
                run.turn = None;
                commit_at = Instant::now() + settings.commit;
            }

            if Instant::now() >= topic_check_at {
                let count = self.current_partition_count(&topic_id).await.ok().flatten();
                if count != Some(run.partitions.len()) {
                    return self.handle_topic_change(&mut run).await;
                }
                if run.tables.must_track_catch_up() {
                    self.track_catch_up(&mut run).await?;
                }
                topic_check_at = Instant::now() + TOPIC_CHECK_INTERVAL;
            }
            tokio::task::yield_now().await;
        }

        self.commit(&mut run).await?;
        if let Err(error) = run.tables.close() {
            tracing::warn!(
                "{}: the next writer has to build the index again: {error}",
                self.topic
            );
        }
        Ok(StopReason::Asked)
    }

    /// Notes the topic's current end offsets with the time, unless earlier ones are still to be
    /// reached. Once the tables reach them, they are complete up to that time.
    async fn track_catch_up(&mut self, run: &mut Run<'_>) -> Result {
        run.advance_to_positions().await?;
        if run.dated_ends.is_none() {
            let time_ms = now_ms();
            if let Ok(offsets) = self.fetch_topic_offsets().await {
                run.dated_ends = Some((time_ms, offsets.ends));
            }
        }
        Ok(())
    }

    /// Opens the topic's tables, and assigns a consumer at their stored offsets. It first waits for
    /// a permit, since only a limited number of writers may read a backlog at once.
    async fn start<'a>(&mut self, lake: &'a Lake, settings: TableSettings) -> Result<Run<'a>> {
        let turn = lake.backlogs.acquire().await.ok();
        let registry = lake.settings.registry.clone().map(|registry| registry as _);
        let commit_interval = settings.commit;
        let mut tables = TopicTables::open(&lake.home, &self.topic, settings, registry).await?;
        tables.describe(&mut self.status);

        let time_ms = now_ms();
        let TopicOffsets { id, starts, ends } = self.fetch_topic_offsets().await?;
        let retention = if self.status.keeps_latest {
            Retention::fetch(&self.topic, &lake.admin).await
        } else {
            Retention::default()
        };
        tables.resume(&id, &starts, retention)?;

        let mut config = lake
            .settings
            .client_config()
            .set("auto.offset.reset", "none");
        for (key, value) in CONSUMER_DEFAULTS {
            config = config.set(key, lake.settings.keys.get(key).unwrap_or(value));
        }

        let group = lake.settings.group_of(&self.topic);
        let mut consumer = Consumer::new(&config.set("group.id", &group))?;
        consumer.take_gaps();
        let partitions: Vec<_> = (0..)
            .take(ends.len())
            .map(|index| TopicPartition::new(&*self.topic, index))
            .collect();
        let offsets = tables
            .progress
            .offsets
            .iter()
            .map(|offset| Offset::At(*offset));
        consumer.assign(&partitions.iter().cloned().zip(offsets).collect::<Vec<_>>())?;

        // A table that waits says so until it has committed again.
        if self.status.state != Phase::Waiting {
            self.status.state = Phase::CatchingUp;
        }
        self.publish(&mut tables).await?;
        let dated_ends = Some((time_ms, ends.clone()));
        Ok(Run {
            commit_interval,
            tables,
            consumer,
            partitions,
            ends: Some(ends),
            dated_ends,
            turn,
        })
    }

    /// Fetches the topic's id and its partitions' start and end offsets.
    async fn fetch_topic_offsets(&self) -> Result<TopicOffsets> {
        let described = self.lake.admin.describe_topic(&self.topic).await;
        let topic = described.map_err(|error| self.topic_error(error))?;
        let mut offsets = self.lake.fetch_topic_offsets(&[topic]).await?;
        offsets
            .remove(&self.topic)
            .ok_or_else(|| self.missing_topic_error())
    }

    /// Commits the topic's written rows to its Iceberg tables. On success, clears the writer's
    /// failure count and publishes its new status.
    async fn commit(&mut self, run: &mut Run<'_>) -> Result {
        self.commit_tables(run).await?;
        if self.status.state == Phase::Waiting {
            tracing::info!("{}: the table is being written again", self.topic);
            self.status.last_error = None;
        }

        self.status.state = if run.ends.is_some() {
            Phase::CatchingUp
        } else {
            Phase::Running
        };
        self.failures = 0;
        self.publish(&mut run.tables).await
    }

    /// Commits the written rows to the Iceberg tables. The consumer group's offsets are committed
    /// afterwards, only so that monitoring shows the lag. Does nothing if there is nothing new, or
    /// while a captured database table is being reloaded from its source.
    async fn commit_tables(&mut self, run: &mut Run<'_>) -> Result {
        if !run.tables.has_uncommitted_progress() || run.tables.should_defer_commit() {
            return Ok(());
        }

        failpoint("table", &self.topic);
        run.tables.commit().await?;
        run.tables.describe(&mut self.status);

        // The group's offsets only show the lag: no writer begins at them.
        let interval = format!(
            "ottla.commit.interval.ms.v1={}",
            run.commit_interval.as_millis()
        );
        let offsets = run
            .tables
            .progress
            .offsets
            .iter()
            .map(|offset| CommittedOffset::new(*offset).with_metadata(&interval));
        let offsets: Vec<_> = run.partitions.iter().cloned().zip(offsets).collect();
        if let Err(error) = run.consumer.commit_offsets(&offsets).await {
            warn_once(&format!(
                "{}: its group does not show the table's lag: {error}",
                self.topic
            ));
        }
        Ok(())
    }

    /// Ends the lake writer's run because its topic has changed, for example by being recreated.
    /// Commits the records read so far, and returns `StopReason::TopicChanged`. The unread records
    /// of a deleted or recreated topic are counted as lost.
    async fn handle_topic_change(&mut self, run: &mut Run<'_>) -> Result<StopReason> {
        let topic_id = &run.tables.progress.topic_id;
        let is_gone = matches!(
            self.current_partition_count(topic_id).await,
            Ok(None | Some(0))
        );
        if is_gone {
            let progress = &mut run.tables.progress;
            let ends = run.ends.iter().flatten();
            let unread = ends
                .zip(&progress.offsets)
                .map(|(end, next)| (end - next).max(0));
            progress.lost += unread.sum::<i64>().unsigned_abs();
            run.partitions.clear();
        }

        self.commit(run).await?;
        Ok(StopReason::TopicChanged)
    }

    /// Fetches the topic's current partition count. Returns `Some(0)` if the topic was deleted.
    /// Returns `None` if it was recreated, so that its topic id is no longer `id`.
    async fn current_partition_count(&self, id: &str) -> Result<Option<usize>> {
        match self.lake.admin.describe_topic(&self.topic).await {
            Ok(topic) => Ok((topic.id.to_string() == id).then_some(topic.partitions.len())),
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(Some(0)),
            Err(error) => Err(error.into()),
        }
    }

    /// Converts a Kafka error, with a clearer message if the topic does not exist.
    fn topic_error(&self, error: ottla_kafka::Error) -> Error {
        if error.code() == Some(ErrorCode::UnknownTopicOrPartition) {
            self.missing_topic_error()
        } else {
            error.into()
        }
    }

    /// Builds the error for a topic that does not exist.
    fn missing_topic_error(&self) -> Error {
        Error::Table(format!(
            "there is no topic {}; a new one of that name would be appended",
            self.topic
        ))
    }

    /// Logs the error and shows it in the table's status. The writer's state becomes `Stopped` for
    /// an `Error::Stopped`, and otherwise `Waiting`.
    async fn report_error(&mut self, error: &Error) {
        let message = error.to_string();
        warn_once(&format!("{}: {message}", self.topic));
        let last = LastError::now(&message);
        let known = self.status.last_error.as_ref();
        if known.is_none_or(|known| known.message != last.message) {
            self.status.last_error = Some(last);
        }

        let state = match error {
            Error::Stopped(_) => Phase::Stopped,
            _ => Phase::Waiting,
        };
        self.set_state(state).await;
    }

    /// Sets the phase in the table's status, and writes that status. A failed write is only logged.
    async fn set_state(&mut self, state: Phase) {
        self.status.state = state;
        if let Err(error) = self.write_status().await {
            warn_once(&error.to_string());
        }
    }

    /// Refreshes this writer's status from the topic's Iceberg tables, and writes the status to the
    /// state topic if it has changed.
    async fn publish(&mut self, tables: &mut TopicTables) -> Result {
        tables.describe(&mut self.status);
        self.write_status().await
    }

    /// Writes the table's status to the state topic, if it has changed.
    async fn write_status(&self) -> Result {
        if self.lake.state.read().statuses.get(&self.topic) == Some(&self.status) {
            return Ok(());
        }

        let decide = || {
            let tables = self.lake.state.read();
            // The last commit of a removed table still counts.
            let is_own = tables
                .entries
                .get(&self.topic)
                .is_some_and(|entry| *entry == self.entry || entry.is_removed);
            let records = if is_own {
                vec![self.status.record(&self.topic)]
            } else {
                Vec::new()
            };
            std::future::ready(Ok((records, ())))
        };
        self.lake.state.write(decide).await
    }
}

impl Run<'_> {
    /// Tells the tables if compaction has removed records from what was fetched. A gap between
    /// offsets does not show that, since a transaction's marker leaves one too.
    fn note_compaction(&mut self) {
        for partition in &self.partitions {
            if self.consumer.take_compacted(partition) {
                self.tables.note_compaction();
            }
        }
    }

    /// Advances the table's offsets to the consumer's positions, past offsets without records such
    /// as transaction markers. Every polled record has to be written already.
    async fn advance_to_positions(&mut self) -> Result {
        for (index, partition) in self.partitions.iter().enumerate() {
            let position = self.consumer.position(partition).await?;
            self.tables.advance_to(index, position);
        }
        self.note_compaction();
        Ok(())
    }
}

/// Returns whether every partition's next offset has reached its end offset in `ends`.
fn has_reached(offsets: &[i64], ends: &[i64]) -> bool {
    offsets.iter().zip(ends).all(|(next, end)| next >= end)
}
