//! [`Gate`]: drives a push query's [`JoinGate`] on a server.
//!
//! A round notes the end offsets of the streams, and closes a gate. A background task answers its
//! lookups for as long as it waits for other queries, and the push query does so after that. When
//! the gate opens, the events before the streams' ends may pass.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use ottla_kafka::{CommittedOffset, Consumer, TopicPartition};
use ottla_sql::catalog::{Catalog, Settings};
use ottla_sql::{JoinGate, OffsetLookup, topics};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{MissedTickBehavior, interval_at, sleep};

use super::{Spans, spans_of};
use crate::commands::CommandTopicState;
use crate::context::{Clients, Context};
use crate::error::{Code, Error, Result};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between checks whether an awaited query has been paused or terminated.
const CATALOG_INTERVAL: Duration = Duration::from_secs(1);

/// A barrier that holds back a push query's stream records until the tables that they join have
/// caught up. Dropping it stops its background task.
#[derive(Debug)]
pub(crate) struct Gate {
    reports: mpsc::Receiver<WatcherReport>,
    /// The round whose tables are being read.
    current: Option<Round>,
    open_until: BTreeMap<TopicPartition, i64>,
    _task: JoinSet<()>,
}

/// A message to a push query from the background task that watches its joined tables. It carries
/// the inputs' new end offsets, a notice about a long wait, or a failure.
#[derive(Debug)]
enum WatcherReport {
    Round(Round),
    Notice(String),
    Failure(Error),
}

/// The events that had come at one moment, and the gate behind which they wait.
#[derive(Debug)]
struct Round {
    streams: Spans,
    gate: JoinGate,
    began: Instant,
}

impl Round {
    fn take_notice(&mut self) -> Option<String> {
        self.gate
            .take_notice(self.began.elapsed().as_millis() as i64)
    }
}

/// A background task that follows the progress of the persistent queries whose output tables a push
/// query joins. The push query holds back its stream's records until those queries have caught up.
struct Watcher {
    context: Context,
    settings: Settings,
    /// Without a server, the command topic as far as it was read during waits.
    commands: CommandTopicState,
    reports: mpsc::Sender<WatcherReport>,
    /// The last notice of this round, so that a repeated error is reported once.
    notice: String,
    /// Whether the user has been told of a missing permission.
    has_named_permission: bool,
}

impl Gate {
    /// Starts holding back the records of `streams` until the `tables` joined with them are up to
    /// date. A background task repeatedly notes the streams' end offsets, and releases records up
    /// to there once the queries that write the tables have caught up. The caller needs Describe
    /// permission on the topics.
    pub(crate) fn start(
        context: Context,
        settings: Settings,
        streams: Vec<String>,
        tables: Vec<String>,
    ) -> Self {
        let (sender, reports) = mpsc::channel(1);
        let mut watcher = Watcher {
            context,
            settings,
            commands: CommandTopicState::default(),
            reports: sender,
            notice: String::new(),
            has_named_permission: false,
        };
        let mut task = JoinSet::new();
        task.spawn(async move {
            if let Err(error) = watcher.run(&streams, &tables).await {
                _ = watcher.reports.send(WatcherReport::Failure(error)).await;
            }
        });

        Self {
            reports,
            current: None,
            open_until: BTreeMap::new(),
            _task: task,
        }
    }

    /// Lets more stream records into a stream-table join once `consumer` has caught up with the
    /// tables, so that no record misses its row. A long wait is explained in `notices`.
    pub(super) fn advance(
        &mut self,
        consumer: &mut Consumer,
        notices: &mut BTreeSet<String>,
    ) -> Result {
        if self.current.is_none() {
            match self.reports.try_recv() {
                Ok(WatcherReport::Round(round)) => self.current = Some(round),
                Ok(WatcherReport::Notice(notice)) => {
                    notices.insert(notice);
                }
                Ok(WatcherReport::Failure(error)) => return Err(error),
                Err(_) => {}
            }
        }

        let Some(mut round) = self.current.take() else {
            return Ok(());
        };
        round
            .gate
            .set_progress(&mut |partition| consumer.position(partition).now_or_never()?.ok());
        if !round.gate.is_open() {
            notices.extend(round.take_notice());
            self.current = Some(round);
            return Ok(());
        }

        for (partition, span) in round.streams {
            let end = self.open_until.entry(partition).or_default();
            *end = span.end.max(*end);
        }
        Ok(())
    }

    /// Returns whether a push query may process the stream record at `offset` now. A record has to
    /// wait until the tables that it joins have caught up.
    pub(super) fn is_open_for(&self, partition: &TopicPartition, offset: i64) -> bool {
        self.open_until
            .get(partition)
            .is_some_and(|end| offset < *end)
    }
}

impl Watcher {
    /// Keeps a push query's stream records from being joined with outdated `tables`. Whenever
    /// `streams` grow, waits for the queries that write the tables to catch up. Then sends the push
    /// query the end offsets of both, up to which it may read. Returns only if a permission is
    /// missing.
    async fn run(&mut self, streams: &[String], tables: &[String]) -> Result {
        let mut last = Spans::new();
        loop {
            let streams = self.fetch_offset_ranges(streams).await?;
            if streams != last {
                last.clone_from(&streams);
                let gate = block_in_place(|| {
                    JoinGate::closed(&self.catalog(), &self.context.service_id, tables)
                });
                let mut round = Round {
                    streams,
                    gate,
                    began: Instant::now(),
                };
                self.wait_for_writers(&mut round).await;
                round
                    .gate
                    .set_spans(self.fetch_offset_ranges(tables).await?);
                _ = self.reports.send(WatcherReport::Round(round)).await;
                self.notice.clear();
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Fetches the start and end offsets of the topics' partitions. Retries after any error other
    /// than a denied permission.
    async fn fetch_offset_ranges(&mut self, topics: &[String]) -> Result<Spans> {
        loop {
            let spans = spans_of_all(&self.context.clients, topics).await;
            match spans {
                Err(error) if error.code != Code::Forbidden => {
                    self.notify(format!(
                        "Events wait for the end offsets of the join's topics: {error}"
                    ))
                    .await;
                }
                spans => return spans,
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Answers the lookups of the round's gate, until it waits for no persistent query any more.
    async fn wait_for_writers(&mut self, round: &mut Round) {
        // A server may describe its queries' groups, whoever its caller is.
        let clients = match self.context.server() {
            Some(server) => server.own_context().clients,
            None => Arc::clone(&self.context.clients),
        };
        let first_tick = (Instant::now() + CATALOG_INTERVAL).into();
        let mut catalog_timer = interval_at(first_tick, CATALOG_INTERVAL);
        catalog_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);

        'lookups: loop {
            let catalog = self.catalog();
            while round.gate.skip_stopped_writer(&catalog, &self.settings) {}
            if !round.gate.awaits_writer() {
                return;
            }
            let Some(lookup) = round.gate.next_lookup() else {
                return;
            };
            self.report_long_wait(round).await;

            // A lookup takes long while a broker is down. The user may end its query meanwhile.
            let mut pending = pin!(look_up(&clients, &lookup));
            let answer = loop {
                tokio::select! {
                    biased;
                    _ = catalog_timer.tick() => {
                        self.refresh_catalog().await;
                        if round.gate.skip_stopped_writer(&self.catalog(), &self.settings) {
                            continue 'lookups;
                        }
                        self.report_long_wait(round).await;
                    }
                    answer = &mut pending => break answer,
                }
            };

            match answer {
                Ok(Offsets::Spans(spans)) => {
                    round.gate.set_spans(spans);
                }
                Ok(Offsets::Committed(offsets)) => {
                    let mut next_offset = |partition: &_| Some(offsets.get(partition)?.offset);
                    if !round.gate.set_progress(&mut next_offset) {
                        sleep(POLL_INTERVAL).await;
                    }
                }
                Err(error) if error.code == Code::Forbidden => {
                    self.skip_forbidden_writer(&mut round.gate).await;
                }
                // A new query's group and internal topics take time to appear.
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn report_long_wait(&mut self, round: &mut Round) {
        if let Some(notice) = round.take_notice() {
            self.notify(notice).await;
        }
    }

    /// Names the missing permission once, unless the user accepts the tables' current rows anyway.
    async fn skip_forbidden_writer(&mut self, gate: &mut JoinGate) {
        if let Some(notice) = gate.skip_forbidden_writer()
            && !self.settings.joins_current_rows()
            && !self.has_named_permission
        {
            self.has_named_permission = true;
            self.notify(notice).await;
        }
    }

    /// Returns the current catalogue of SQL streams and tables. Outside a server, it returns the
    /// catalogue that the query started with.
    fn catalog(&self) -> Arc<Catalog> {
        let of_server = self
            .context
            .server()
            .map(|server| server.own_context().catalog);
        of_server.unwrap_or_else(|| Arc::clone(&self.context.catalog))
    }

    /// Updates the SQL catalogue from the command topic. Does nothing inside a SQL server, whose
    /// catalogue is always current. If reading fails, keeps the old catalogue, since a partial one
    /// may omit a query that writes a joined table.
    async fn refresh_catalog(&mut self) {
        if self.context.server().is_some() {
            return;
        }

        let topic = topics::of_commands(&self.context.service_id);
        if self
            .commands
            .catch_up(&self.context.clients, &topic)
            .await
            .is_ok()
            && self.commands.end > 0
        {
            self.context.catalog = Arc::clone(&self.commands.catalog);
        }
    }

    /// Reports a notice to the waiting push query, unless it repeats the previous one.
    async fn notify(&mut self, notice: String) {
        if notice != self.notice {
            self.notice.clone_from(&notice);
            _ = self.reports.send(WatcherReport::Notice(notice)).await;
        }
    }
}

/// The cluster's answer to an [`OffsetLookup`].
pub(crate) enum Offsets {
    Spans(Spans),
    Committed(BTreeMap<TopicPartition, CommittedOffset>),
}

pub(crate) async fn look_up(clients: &Clients, lookup: &OffsetLookup) -> Result<Offsets> {
    match lookup {
        OffsetLookup::Spans(topics) => Ok(Offsets::Spans(spans_of_all(clients, topics).await?)),
        OffsetLookup::Committed(group) => {
            let offsets = clients.admin()?.list_group_offsets(group).await?;
            Ok(Offsets::Committed(offsets))
        }
        OffsetLookup::Positions => unreachable!("the push query reads its own positions"),
    }
}

/// Returns the current offset range of each partition of the topics.
async fn spans_of_all(clients: &Clients, topics: &[String]) -> Result<Spans> {
    let mut spans = Spans::new();
    for topic in topics {
        spans.extend(spans_of(&clients.admin()?, topic).await?);
    }
    Ok(spans)
}
