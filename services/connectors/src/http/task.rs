//! The task of the HTTP sink. One `put` is one round of requests, which ends at the first failure
//! that may pass. The worker then repeats the `put`, and the task skips what it has settled.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use http_body_util::{BodyExt as _, Limited};
use ottla_connect_api::{Context, Error, Result, SinkRecord, SinkTask, TopicPartition};
use ottla_formats::topic::to_json;
use ottla_link::http_client::Client;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::requests::{Head, RequestFormat};
use super::retries::{RetryPolicy, Verdict};
use crate::waiting::{block_unless_stopped, runtime};

/// The requests in flight without batches. The records of one key share a lane, and so keep their
/// order.
const LANES: usize = 8;
/// A crash sends the records since the last commit again, so commits are more frequent than usual.
const COMMIT_INTERVAL_MS: i64 = 1_000;
const RESPONSE_BYTES_MAX: usize = 1 << 20;
const QUOTED_CHARS_MAX: usize = 300;
/// The subject of the warning about an endpoint that keeps failing, and the most failures and the
/// longest pause without it.
const ENDPOINT: &str = "endpoint";
const SILENT_FAILURES: u32 = 5;
const SILENT_PAUSE: Duration = Duration::from_secs(10);

pub(super) struct HttpTask {
    client: Client,
    format: RequestFormat,
    retries: RetryPolicy,
    context: Context,
    runtime: Runtime,
    hasher: RandomState,
    round: RefCell<Round>,
    /// The rounds in a row that have failed without settling a record.
    failures: u32,
    has_warned: bool,
    commit_due_ms: Option<i64>,
}

/// The progress through the records of a `put`.
#[derive(Default)]
struct Round {
    /// The records that were delivered, refused or left out, also in earlier rounds.
    settled: BTreeSet<(TopicPartition, i64)>,
    /// Whether this round has settled a record, so that the next one has had no retry yet.
    has_progress: bool,
    /// The error that has ended the round.
    error: Option<Error>,
    /// The longest `Retry-After` of the round.
    pause: Duration,
}

/// The records of one request.
struct Batch<'a> {
    head: Head,
    records: Vec<&'a SinkRecord>,
}

impl HttpTask {
    pub(super) fn new(
        client: Client,
        format: RequestFormat,
        retries: RetryPolicy,
        context: &Context,
    ) -> Result<Self> {
        Ok(Self {
            client,
            format,
            retries,
            context: context.clone(),
            runtime: runtime().map_err(Error::failed)?,
            hasher: RandomState::new(),
            round: RefCell::default(),
            failures: 0,
            has_warned: false,
            commit_due_ms: None,
        })
    }

    /// Shares the unsettled records out among the lanes, in batches.
    fn lanes<'a>(&self, records: &'a [SinkRecord]) -> Result<Vec<VecDeque<Batch<'a>>>> {
        let count = if self.format.batch_size > 1 { 1 } else { LANES };
        let mut lanes = Vec::from_iter((0..count).map(|_| VecDeque::<Batch<'_>>::new()));
        for record in records {
            if self.round.borrow().settled.contains(&place(record)) {
                continue;
            }
            let head = match self.format.head(record) {
                Ok(Some(head)) => head,
                Ok(None) => {
                    self.context.count("filtered", 1);
                    self.settle(&[record]);
                    continue;
                }
                Err(error) => {
                    self.refuse(record, error)?;
                    continue;
                }
            };

            let lane = &mut lanes[self.lane_of(record) % count];
            match lane.back_mut() {
                Some(last)
                    if last.records.len() < self.format.batch_size
                        && last.head == head
                        && head.method != Method::DELETE =>
                {
                    last.records.push(record);
                }
                _ => lane.push_back(Batch {
                    head,
                    records: vec![record],
                }),
            }
        }
        Ok(lanes)
    }

    /// Hashes a record's key. Records without one keep the order of their partition.
    fn lane_of(&self, record: &SinkRecord) -> usize {
        let key = &record.key;
        let hash = if key.value.is_null() {
            self.hasher.hash_one(record.original_partition.partition)
        } else {
            self.hasher
                .hash_one(to_json(key.schema.as_ref(), &key.value))
        };
        hash as usize
    }

    /// Sends a lane's batches one after the other, until any lane ends the round.
    async fn send_lane(&self, mut lane: VecDeque<Batch<'_>>) {
        while self.round.borrow().error.is_none()
            && let Some(batch) = lane.pop_front()
        {
            let (mut verdict, cause) = self.send(&batch).await;
            let retries = if self.round.borrow().has_progress {
                0
            } else {
                self.failures
            };
            let is_last_try = self.retries.retries_max.is_some_and(|max| retries >= max);
            if matches!(verdict, Verdict::Retry(_)) && is_last_try {
                verdict = Verdict::Refused;
            }

            let error = match (verdict, &batch.records[..]) {
                (Verdict::Delivered, records) => {
                    self.settle(records);
                    None
                }
                (Verdict::Refused, [record]) => self.refuse(record, Error::record(cause)).err(),
                // Halving finds the records that the endpoint refuses.
                (Verdict::Refused, records) => {
                    for half in records.chunks(records.len().div_ceil(2)).rev() {
                        let head = batch.head.clone();
                        lane.push_front(Batch {
                            head,
                            records: half.to_vec(),
                        });
                    }
                    None
                }
                (Verdict::Misconfigured, _) => Some(Error::outage(format_args!(
                    "{cause} Check http.api.url and the login."
                ))),
                (Verdict::Retry(pause), _) => {
                    let mut round = self.round.borrow_mut();
                    round.pause = round.pause.max(pause);
                    Some(Error::retriable(cause))
                }
            };
            if let Some(error) = error {
                self.round.borrow_mut().error.get_or_insert(error);
            }
        }
    }

    /// Sends one request, and returns the verdict with a sentence about its cause. Only that of a
    /// refusal quotes the response, which may quote the record.
    async fn send(&self, batch: &Batch<'_>) -> (Verdict, String) {
        let records = batch.records.iter().map(|record| &record.record);
        let exchange = async {
            let (head, body) = self
                .client
                .open(self.format.request(&batch.head, records))
                .await?
                .into_parts();
            // The status stands, whatever becomes of the body.
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
            std::io::Result::Ok((head, body.unwrap_or_default().to_bytes()))
        };

        let at_once = Verdict::Retry(Duration::ZERO);
        let (head, body) = match timeout(self.retries.timeout, exchange).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => {
                return (at_once, format!("The endpoint cannot be reached: {error}."));
            }
            Err(_) => {
                return (
                    at_once,
                    "The endpoint has not responded within http.request.timeout.ms.".to_owned(),
                );
            }
        };

        let method = &batch.head.method;
        let verdict = self
            .retries
            .judge(method, head.status, &head.headers, self.context.now_ms());
        let mut cause = format!(
            "The endpoint has responded to {method} with {}.",
            head.status
        );
        if verdict == Verdict::Refused && !body.is_empty() {
            cause += &format!(" {:.QUOTED_CHARS_MAX$}", String::from_utf8_lossy(&body));
        }
        (verdict, cause)
    }

    /// Skips a record as the connector's settings say, or else fails.
    fn refuse(&self, record: &SinkRecord, error: Error) -> Result<()> {
        if self.retries.skips_refused && !self.context.tolerates_errors() {
            let TopicPartition { topic, partition } = &record.original_partition;
            tracing::warn!(
                "{topic}-{partition} at offset {} is skipped: {error}",
                record.original_offset
            );
            self.context.count("skipped", 1);
        } else {
            self.context.report(record, error)?;
        }
        self.settle(&[record]);
        Ok(())
    }

    fn settle(&self, records: &[&SinkRecord]) {
        let mut round = self.round.borrow_mut();
        round.settled.extend(records.iter().copied().map(place));
        round.has_progress = true;
    }

    fn commit_if_due(&mut self, has_sent: bool) {
        let now_ms = self.context.now_ms();
        if has_sent {
            self.commit_due_ms
                .get_or_insert(now_ms + COMMIT_INTERVAL_MS);
        }
        if self
            .commit_due_ms
            .take_if(|due_ms| *due_ms <= now_ms)
            .is_some()
        {
            self.context.request_commit();
        }
    }
}

impl SinkTask for HttpTask {
    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        self.round.get_mut().has_progress = false;
        let lanes = self
            .lanes(records)?
            .into_iter()
            .map(|lane| self.send_lane(lane));
        block_unless_stopped(&self.runtime, &self.context, join_all(lanes))
            .ok_or_else(|| Error::retriable("The task is stopping."))?;

        let round = self.round.get_mut();
        if round.error.is_none() || round.has_progress {
            if std::mem::take(&mut self.has_warned) {
                self.context.warn(ENDPOINT, None);
            }
            self.failures = 0;
        }
        let Some(error) = round.error.take() else {
            round.settled.clear();
            self.commit_if_due(!records.is_empty());
            return Ok(());
        };

        let pause = self.retries.backoff.count_failure(&mut self.failures);
        let pause = pause.max(std::mem::take(&mut round.pause));
        self.context.back_off(pause);
        if self.failures > SILENT_FAILURES || pause > SILENT_PAUSE {
            self.has_warned = true;
            self.context.warn(
                ENDPOINT,
                format!("{} The task keeps trying.", error.message),
            );
        }
        Err(error)
    }

    fn close(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        let settled = &mut self.round.get_mut().settled;
        settled.retain(|(partition, _)| !partitions.contains(partition));
        Ok(())
    }
}

fn place(record: &SinkRecord) -> (TopicPartition, i64) {
    (record.original_partition.clone(), record.original_offset)
}
