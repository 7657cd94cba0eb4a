//! [`Gate`]: a push query's events wait for the queries that write the tables that they join.
//!
//! A round notes the end offsets of the streams, waits until those queries have committed all that
//! their inputs hold, and notes the end offsets of the tables. Once the tables are read that far,
//! the events before the streams' ends may pass.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use ottla_kafka::{Consumer, TopicPartition};
use ottla_streams::Stage;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{sleep, timeout};

use super::{Spans, spans_of};
use crate::context::{Clients, Context};
use crate::error::{Code, Result};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The longest wait for a query that is behind or failing, and for the records that it has written.
const WAIT_MAX: Duration = Duration::from_secs(30);
const BEHIND: &str = "A query that writes a joined table is behind, so events may miss their rows.";
const PAUSED: &str = "A query that writes a joined table is paused, so events may miss their rows.";
const FORBIDDEN: &str = "Waiting for the query that writes a joined table needs Describe on its group \
                         and topics, so events may miss their rows.";

/// A barrier that holds back a push query's stream records until the tables that they join have
/// caught up. Dropping it stops its background task.
#[derive(Debug)]
pub(crate) struct Gate {
    rounds: mpsc::Receiver<Round>,
    /// The round whose tables are being read.
    current: Option<Round>,
    open_until: BTreeMap<TopicPartition, i64>,
    /// The notice of the last round, which the next one does not repeat.
    notice: Option<&'static str>,
    _task: JoinSet<()>,
}

/// A snapshot of the offset ranges of a join's streams and tables. Its stream records wait until
/// the tables have been read to the ends of their ranges.
#[derive(Debug)]
struct Round {
    streams: Spans,
    /// The offsets of the tables, or `None` if the brokers have not given them.
    tables: Option<Spans>,
    /// The reason why the tables may lack rows.
    notice: Option<&'static str>,
    ended_at: Instant,
}

impl Gate {
    /// Starts the task that repeatedly notes the streams' end offsets and waits for the queries
    /// that write the tables. The caller must be allowed to describe these topics.
    pub(crate) fn start(context: Context, streams: Vec<String>, tables: Vec<String>) -> Self {
        let (sender, rounds) = mpsc::channel(1);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut last = Spans::new();
            loop {
                if let Ok(streams) = spans_of_all(&context.clients, &streams).await
                    && streams != last
                {
                    last.clone_from(&streams);
                    // A server knows the latest catalogue, and may describe its queries' groups.
                    let own = context.server().map(|server| server.own_context());
                    let written = until_written(own.as_ref().unwrap_or(&context), &tables);
                    let notice = timeout(WAIT_MAX, written).await.unwrap_or(Some(BEHIND));
                    let tables = spans_of_all(&context.clients, &tables).await.ok();
                    _ = sender.send(Round { streams, tables, notice, ended_at: Instant::now() }).await;
                }
                sleep(POLL_INTERVAL).await;
            }
        });
        Self { rounds, current: None, open_until: BTreeMap::new(), notice: None, _task: task }
    }

    /// Releases the next range of stream records once the consumer has read the joined tables far
    /// enough, or after `WAIT_MAX`. Adds a notice if the tables may lack rows.
    pub(super) fn advance(&mut self, consumer: &mut Consumer, notices: &mut BTreeSet<String>) {
        let Some(round) = self.current.take().or_else(|| self.rounds.try_recv().ok()) else { return };
        let is_read = round.tables.iter().flatten().all(|(partition, span)| {
            matches!(consumer.position(partition).now_or_never(), Some(Ok(position)) if position >= span.end)
        });
        if !is_read && round.ended_at.elapsed() < WAIT_MAX {
            self.current = Some(round);
            return;
        }
        let notice = round.notice.or((!is_read || round.tables.is_none()).then_some(BEHIND));
        if std::mem::replace(&mut self.notice, notice) != notice {
            notices.extend(notice.map(str::to_owned));
        }
        for (partition, span) in round.streams {
            let end = self.open_until.entry(partition).or_default();
            *end = span.end.max(*end);
        }
    }

    /// Returns whether the stream record at `offset` may be processed now.
    pub(super) fn is_open_for(&self, partition: &TopicPartition, offset: i64) -> bool {
        self.open_until.get(partition).is_some_and(|end| offset < *end)
    }
}

/// Waits until the running queries upstream of the tables have committed their current input.
/// Returns a notice if the tables may still lack rows.
async fn until_written(context: &Context, tables: &[String]) -> Option<&'static str> {
    for table in tables {
        for stage in block_in_place(|| context.catalog.running_stages_before(table, &context.service_id)) {
            // A new query's group and internal topics do not exist at once.
            while let Err(error) = until_committed(&context.clients, &stage).await {
                if error.code == Code::Forbidden {
                    return Some(FORBIDDEN);
                }
                sleep(POLL_INTERVAL).await;
            }
        }
    }
    tables.iter().any(|table| context.catalog.has_paused_writer(table)).then_some(PAUSED)
}

/// Waits until the stage's group has committed the current end offsets of its input topics.
async fn until_committed(clients: &Clients, stage: &Stage) -> Result {
    let inputs: Vec<String> = stage.inputs.iter().map(ToString::to_string).collect();
    let mut unread = spans_of_all(clients, &inputs).await?;
    loop {
        let offsets = clients.admin()?.list_group_offsets(&stage.group).await?;
        unread.retain(|partition, span| {
            offsets.get(partition).map_or(span.start, |committed| committed.offset) < span.end
        });
        if unread.is_empty() {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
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
