//! Copies and deletions. Each writes its STARTED records, asks the store, and writes FINISHED.
//!
//! A record counts once it is read back. A job that dies with its broker leaves segments in a
//! STARTED state, which a later deletion finds. A verification only reads, and writes no record.

use std::collections::VecDeque;

use ottla_base::backoff::Backoff;
use ottla_base::ids::TopicIdPartition;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_log::{LogStore, SegmentFiles};
use ottla_planted::Mutation;
use ottla_protocol::ErrorCode;
use ottla_record::{BatchBuilder, BatchOptions};

use super::RETRY_MS;
use super::metadata::Waiter;
use crate::broker::fan_out::led_here;
use crate::broker::inter_broker::ProduceCall;
use crate::broker::shard::Shard;
use crate::broker::shard::internal_requests::InternalRequest;
use crate::machine::{Cx, Effect};
use crate::metadata::recovered::RecoveryOutcome;
use crate::remote::segment::State;
use crate::remote::{METADATA_TOPIC, RemoteSegment, StoreFailure, StoreRequest};

const DELETED_AT_ONCE_MAX: usize = 32;
const BACKOFF: Backoff = Backoff::from_ms(RETRY_MS, 5_000);

/// A shard's running and queued jobs that copy, delete or verify remote segments.
#[derive(Clone, Debug)]
pub(super) struct Jobs<S: LogStore> {
    running: BTreeMap<u64, Job<S>>,
    /// The partitions that may have work, by [`Kind`].
    queues: [VecDeque<TopicIdPartition>; 3],
    last: u64,
}

/// The kind of a tiered storage job: copying a segment to the remote store, deleting one there, or
/// verifying one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Copy,
    Deletion,
    Verification,
}

/// One copy, deletion or verification of a partition's remote segments.
#[derive(Clone, Debug)]
struct Job<S: LogStore> {
    /// The pool that the job counts against. A failed copy stays a copy while it deletes its
    /// objects, so an outage of the store adds only a few records to the metadata.
    kind: Kind,
    partition: TopicIdPartition,
    segments: Vec<RemoteSegment>,
    files: Option<SegmentFiles<S::Slice>>,
    step: Step,
    failures: u32,
    store_failure: Option<String>,
    retry_at: Option<Instant>,
}

/// The current step of a tiered storage job: writing a segment's state to the remote log metadata
/// topic, uploading, verifying or deleting the segment, or finishing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Write(State),
    Upload,
    Verify,
    /// Deletes without a record. An upload may arrive after its timeout, so its segment stays
    /// STARTED, and retention deletes it once more.
    Discard,
    Delete,
    End,
}

impl<S: LogStore> Jobs<S> {
    /// Creates an empty set of tiered storage jobs, which copy, delete or verify remote segments.
    pub(crate) fn new() -> Self {
        Self {
            running: BTreeMap::new(),
            queues: Default::default(),
            last: 0,
        }
    }

    /// Forgets all of the shard's tiered storage jobs. The job counter is kept, so that numbers are
    /// not reused.
    pub(crate) fn clear(&mut self) {
        *self = Self {
            last: self.last,
            ..Self::new()
        };
    }

    /// Returns the message of a remote store failure that a running job has met, if any.
    pub(crate) fn failure(&self) -> Option<&String> {
        self.running
            .values()
            .find_map(|job| job.store_failure.as_ref())
    }

    /// Queues the partition to be checked for remote segments to upload, delete or verify.
    pub(crate) fn queue(&mut self, id: TopicIdPartition) {
        self.queues
            .iter_mut()
            .filter(|queue| !queue.contains(&id))
            .for_each(|queue| queue.push_back(id));
    }

    /// Dequeues the next partition for a tiered storage job of this kind, skipping partitions that
    /// already run one. Returns `None` if no partition is left, or if `running_max` such jobs are
    /// running.
    fn next(&mut self, kind: Kind, running_max: usize) -> Option<TopicIdPartition> {
        let running = self.running.values().filter(|job| job.kind == kind);
        let has_room = running.clone().count() < running_max;
        let mut queued =
            std::iter::from_fn(|| self.queues[kind as usize].pop_front_if(|_| has_room));
        queued.find(|id| running.clone().all(|job| job.partition != *id))
    }
}

impl<S: LogStore> Shard<S> {
    /// Starts copies, deletions and verifications of remote segments for the queued partitions, up
    /// to this shard's share of the configured thread pool sizes.
    pub(super) fn start_jobs(&mut self, cx: &mut Cx<'_, S>) {
        for (kind, threads) in [
            (
                Kind::Copy,
                self.in_force.remote_log_manager_copier_thread_pool_size,
            ),
            (
                Kind::Deletion,
                self.in_force.remote_log_manager_expiration_thread_pool_size,
            ),
            (
                Kind::Verification,
                self.in_force.remote_log_manager_copier_thread_pool_size,
            ),
        ] {
            while let Some(id) = self
                .tiering
                .jobs
                .next(kind, (threads as usize).div_ceil(self.shards.into()))
            {
                let Some((job, step)) = self.plan_job(cx, kind, id) else {
                    self.maybe_schedule_repair(id);
                    continue;
                };
                self.tiering.jobs.last += 1;
                self.tiering
                    .jobs
                    .running
                    .insert(self.tiering.jobs.last, job);
                self.start_job_step(cx, self.tiering.jobs.last, step);
            }
        }
    }

    /// Plans the partition's next upload, deletion or verification of remote segments, as `kind`
    /// selects. Returns the job with its first step, or `None` if there is nothing to do now.
    fn plan_job(
        &mut self,
        cx: &mut Cx<'_, S>,
        kind: Kind,
        id: TopicIdPartition,
    ) -> Option<(Job<S>, Step)> {
        let log = self.tiering.logs.get(&id)?;
        let published = &self.published;
        let replica = self
            .partitions
            .get_mut(&id)
            .filter(|replica| log.is_loaded && replica.log().is_tiered());
        let job = |segments, files| Job {
            kind,
            partition: id,
            segments,
            files,
            step: Step::End,
            failures: 0,
            store_failure: None,
            retry_at: None,
        };

        if kind == Kind::Verification {
            return Some((
                job(vec![replica?.next_to_verify(log, cx.now)?], None),
                Step::Verify,
            ));
        }

        let round_ms = self.config.remote_log_manager_task_interval_ms;
        if kind == Kind::Copy {
            let replica = replica
                .filter(|replica| replica.may_copy_again(log, cx.now.monotonic, round_ms))?;
            let (segment, files) =
                replica.begin_copy(cx, log, self.rng.uuid(), published.offset)?;
            return Some((
                job(vec![segment], Some(files)),
                Step::Write(State::CopyStarted),
            ));
        }

        let obsolete: &mut dyn Iterator<Item = &RemoteSegment> =
            if !published.image.is_tiered(id.topic_id) {
                led_here(
                    &published.image,
                    &self.config,
                    METADATA_TOPIC,
                    self.tiering.metadata.index_of(id),
                )
                .ok()?;

                // A topic from metadata that a recovery has lost was not deleted.
                let skipped = RecoveryOutcome::of(&published.image)
                    .unwrap_or_default()
                    .skipped;
                let is_deleted = move |at| at <= published.offset && !skipped.contains(&at);
                &mut log
                    .segments
                    .values()
                    .filter(move |segment| segment.tiered_at.is_some_and(&is_deleted))
            } else {
                &mut log.obsolete(replica.filter(|replica| replica.is_leader())?.log())
            };

        let is_free = |segment: &&RemoteSegment| {
            let mut taken = self
                .tiering
                .jobs
                .running
                .values()
                .flat_map(|job| &job.segments);
            let is_kept = segment.state == State::CopyStarted
                && cx.traces.planted().is(Mutation::UnfinishedCopyKept);
            let is_uploading = log.may_be_uploading(segment, cx.now.monotonic, round_ms);
            !is_kept && !is_uploading && taken.all(|other| other.id != segment.id)
        };
        let segments = Vec::from_iter(obsolete.filter(is_free).take(DELETED_AT_ONCE_MAX).cloned());
        (!segments.is_empty()).then(|| (job(segments, None), Step::Write(State::DeleteStarted)))
    }

    /// Moves the running tiered storage job `number` to `step`, and starts that step.
    fn start_job_step(&mut self, cx: &mut Cx<'_, S>, number: u64, step: Step) {
        let Some(job) = self.tiering.jobs.running.get_mut(&number) else {
            return;
        };
        job.step = step;
        job.retry_at = None;

        let partition = job.partition;
        let mut segments = job.segments.clone();
        match step {
            Step::Write(state) => {
                let mut batch = BatchBuilder::new(BatchOptions::default());
                segments.iter().for_each(|segment| {
                    segment.append_to(&mut batch, state, self.config.node_id, cx.now.wall);
                });
                let index = self.tiering.metadata.index_of(partition);
                let records = batch.build(cx.compressors);
                let token = self
                    .internal_requests
                    .begin(InternalRequest::RemoteJob(number));
                self.send_records(
                    cx,
                    token,
                    ProduceCall {
                        topic: METADATA_TOPIC.into(),
                        index,
                        records,
                    },
                );
            }
            Step::Upload => {
                let Some((segment, files)) = segments.pop().zip(job.files.take()) else {
                    return;
                };
                self.send_store_request(
                    cx,
                    StoreRequest::Copy {
                        job: number,
                        segment,
                        files,
                    },
                );
            }
            Step::Verify => {
                let Some(segment) = segments.pop() else {
                    return;
                };
                self.send_store_request(
                    cx,
                    StoreRequest::Verify {
                        job: number,
                        segment,
                    },
                );
            }
            Step::Discard | Step::Delete => {
                self.send_store_request(
                    cx,
                    StoreRequest::Delete {
                        job: number,
                        segments,
                    },
                );
            }
            Step::End => {
                self.tiering.jobs.running.remove(&number);
                self.tiering.jobs.queue(partition);
            }
        }
    }

    /// Counts a failure of the tiered storage job `number`, and schedules its `step` to run after a
    /// pause.
    fn retry_job_step(&mut self, cx: &Cx<'_, S>, number: u64, step: Step) {
        let Some(job) = self.tiering.jobs.running.get_mut(&number) else {
            return;
        };
        let pause_ms = if step == Step::End {
            self.config.remote_log_manager_task_interval_ms
        } else {
            BACKOFF.pause_ms(job.failures)
        };
        let at = cx.now.monotonic.plus_ms(pause_ms);
        job.step = step;
        job.retry_at = Some(at);
        job.failures = job.failures.saturating_add(1);
        self.tiering.retry_by(at);
    }

    /// Resumes the tiered storage jobs whose backoff is over, and starts queued ones.
    pub(super) fn retry_jobs(&mut self, cx: &mut Cx<'_, S>) {
        let paused = self
            .tiering
            .jobs
            .running
            .iter()
            .filter_map(|(number, job)| Some((*number, job.step, job.retry_at?)));
        for (number, step, at) in Vec::from_iter(paused) {
            if at <= cx.now.monotonic {
                self.start_job_step(cx, number, step);
            } else {
                self.tiering.retry_by(at);
            }
        }
        self.start_jobs(cx);
    }

    /// Continues the segment copy or deletion job `number` after its write to the remote log
    /// metadata topic has succeeded or failed.
    pub(in crate::broker::shard) fn handle_job_write(
        &mut self,
        cx: &mut Cx<'_, S>,
        number: u64,
        error: ErrorCode,
    ) {
        let Some(job) = self.tiering.jobs.running.get(&number) else {
            return;
        };
        if error.is_none() {
            self.tiering
                .metadata
                .wait(job.partition, Waiter::Job(number));
            return self.read_remote_metadata(cx);
        }

        if !error.is_retriable() || error == ErrorCode::NotEnoughReplicas {
            cx.effects.push(Effect::Warn(format!(
                "tiered storage cannot write {METADATA_TOPIC}: {}",
                error.name()
            )));
        }

        match (job.kind, job.step) {
            // The store is untouched, and the next round decides anew.
            (Kind::Copy, Step::Write(State::CopyStarted))
            | (Kind::Deletion, Step::Write(State::DeleteStarted)) => {
                self.tiering.jobs.running.remove(&number);
                self.start_jobs(cx);
            }
            (_, step) => self.retry_job_step(cx, number, step),
        }
    }

    /// Resumes the tiered storage job `number` once this shard has consumed the job's own write to
    /// `__remote_log_metadata`. The segment's recorded state decides whether to upload, delete,
    /// retry or finish.
    pub(super) fn resume_job_after_write(&mut self, cx: &mut Cx<'_, S>, number: u64) {
        let Some(
            job @ &Job {
                step: Step::Write(written),
                ..
            },
        ) = self.tiering.jobs.running.get(&number)
        else {
            return;
        };

        let found = self
            .tiering
            .logs
            .get(&job.partition)
            .and_then(|log| log.state_of(job.segments.first()?));
        let next = match written {
            _ if found.is_some_and(|found| found < written) => {
                return self.retry_job_step(cx, number, job.step);
            }
            State::CopyStarted if found == Some(written) => Step::Upload,
            // Another broker has deleted the segment, maybe before its objects were there.
            State::CopyFinished if found != Some(written) => Step::Delete,
            State::DeleteStarted => Step::Delete,
            State::DeleteFinished if job.kind == Kind::Copy => {
                return self.retry_job_step(cx, number, Step::End);
            }
            _ => Step::End,
        };
        self.start_job_step(cx, number, next);
    }

    /// Handles the remote store's response to a job's upload, deletion or verification.
    pub(super) fn handle_job_store_response(
        &mut self,
        cx: &mut Cx<'_, S>,
        number: u64,
        outcome: Result<(), StoreFailure>,
    ) {
        let Some(job) = self.tiering.jobs.running.get_mut(&number) else {
            return;
        };
        if let Err(StoreFailure::Unavailable(sentence) | StoreFailure::Refused(sentence)) = &outcome
        {
            job.store_failure = Some(sentence.clone());
        }

        let log = self.tiering.logs.entry(job.partition).or_default();
        if let (Step::Verify, [copy]) = (job.step, &job.segments[..]) {
            log.findings.note(cx.now.monotonic, copy.id, &outcome);
            let id = job.partition;
            let end = copy.offsets.end;
            return self.finish_verification_job(cx, number, id, end, outcome);
        }

        if let (Err(StoreFailure::Damaged(_)), [segment]) = (&outcome, &job.segments[..])
            && let Some(partition) = self.partitions.get_mut(&job.partition)
        {
            partition.suspect(cx.now.monotonic, segment.offsets.clone());
            self.due.set(job.partition, partition.deadline());
        }

        let meters = &mut log.meters;
        let meter = if job.step == Step::Upload {
            &mut meters.copies
        } else {
            &mut meters.deletions
        };
        meter.count(
            outcome
                .is_ok()
                .then(|| job.segments.iter().map(|segment| segment.size).sum()),
        );
        if let Err(failure) = &outcome {
            cx.effects.push(Effect::Warn(failure.to_string()));
        }

        match (job.step, outcome) {
            (Step::Upload, Ok(())) => {
                self.start_job_step(cx, number, Step::Write(State::CopyFinished));
            }
            (Step::Upload, Err(StoreFailure::Unavailable(_))) => {
                self.start_job_step(cx, number, Step::Discard);
            }
            (Step::Upload, Err(_)) => {
                self.start_job_step(cx, number, Step::Write(State::DeleteStarted));
            }
            (Step::Discard, Ok(()))
            | (_, Err(StoreFailure::Refused(_) | StoreFailure::Damaged(_))) => {
                self.retry_job_step(cx, number, Step::End);
            }
            (_, Ok(())) => self.start_job_step(cx, number, Step::Write(State::DeleteFinished)),
            (step, Err(StoreFailure::Unavailable(_))) => self.retry_job_step(cx, number, step),
        }
    }

    /// Handles the result of verifying a segment's copy in remote storage. Warns if the store is
    /// unavailable or the copy is bad. A bad copy is ignored if retention has meanwhile deleted the
    /// log up to `end`.
    fn finish_verification_job(
        &mut self,
        cx: &mut Cx<'_, S>,
        number: u64,
        id: TopicIdPartition,
        end: i64,
        outcome: Result<(), StoreFailure>,
    ) {
        match outcome {
            Ok(()) => {}
            Err(StoreFailure::Unavailable(sentence)) => {
                cx.effects.push(Effect::Warn(sentence));
                return self.retry_job_step(cx, number, Step::End);
            }
            // Retention has deleted the copy while it was read.
            Err(_) if self.partitions.get(&id).is_none_or(|replica| replica.log_start_offset() >= end) => {}
            Err(failure) => cx.effects.push(Effect::Warn(format!(
                "{failure}, so local segments are kept until they are uploaded again. If this recurs, check \
                 that all brokers have the same store"
            ))),
        }
        self.start_job_step(cx, number, Step::End);
        self.tiering.schedule(cx.now.monotonic, id);
    }
}
