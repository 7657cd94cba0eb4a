//! [`Lanes`]: the records of one partition, sorted by the tasks that wrote them.
//!
//! Each task upstream writes in the order of time, but a repartition topic mixes them as they come.
//! Merging the lanes gives that order back. If one lane is too far ahead for the memory, its
//! records stay in the topic and are fetched again, so each lane has an offset of its own.
//!
//! A record from the future would hold up the records behind it until all other lanes are empty.
//! So it takes the place in time of the next punctual record of its lane. Until that has come, the
//! lane counts as silent.
//!
//! In a backlog such a record is no longer in the future. So a record whose time jumps gets its
//! place only once its [followers](super::Lookahead) are known, or the lane's writer has no more.
//! If it is processed early, its own time counts when the backlog has ended.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_client::ConsumerRecord;

use crate::topology::Timing;

/// The name of the header on a repartitioned record. Its value is `TAG_VERSION`, then the partition
/// of the task that wrote the record.
const TAG: &str = "__task";
const TAG_VERSION: u8 = 1;
/// The most lanes whose offsets fit into a commit. Further writers share the first lane.
const WRITERS_MAX: usize = 500;
/// The most end offsets that are remembered. Beyond it, every second one is dropped.
const ENDS_MAX: usize = 1_024;
/// The most pending watermarks of a lane. Beyond it, a new one replaces the last.
const WATERMARKS_MAX: usize = 16;
/// The capacity, in records, that all empty lanes may keep together.
const KEPT_RECORDS_MAX: usize = 8_192;
/// A lane with this many records from the future in a row has no punctual one to wait for.
const FUTURE_RECORDS_MAX: usize = 1_000;

/// A buffer of one partition's fetched records, with a queue (a lane) for each upstream task that
/// wrote them. Merging the queues restores the timestamp order that repartitioning loses.
#[derive(Clone)]
pub(crate) struct Lanes {
    pub timing: Timing,
    /// Whether several tasks write the partition, as in a repartition topic. Any other partition
    /// has a single lane.
    pub is_shared: bool,
    pub disorder: Disorder,
    pub bytes_max: usize,
    pub count: usize,
    /// The earliest timestamp that is taken for right without waiting for more records, outside a
    /// backlog. With `i64::MIN` nothing waits.
    pub trusted_from: i64,
    /// The time at which the writers were last counted: each upstream partition of that time has a
    /// lane.
    pub counted_at: Instant,
    bytes: usize,
    /// The lanes, indexed by the partition of the writing task.
    lanes: Vec<Lane>,
    /// The lanes with records, by the time and the offset of the first.
    heads: BinaryHeap<Reverse<Head>>,
    /// The lanes that hold no records, or only records from the future.
    empty: Vec<usize>,
    /// The consumer's position.
    read: i64,
    /// The ends that the partition has had, oldest first.
    ends: VecDeque<SeenEnd>,
    /// The offsets last looked up in `ends`, and the moment at which they were first seen.
    seen_offsets: Range<i64>,
    seen_at: Instant,
}

/// The first record of a lane. Heads are ordered by time, and then by offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    time: i64,
    offset: i64,
    lane: usize,
}

/// An end offset of the partition, with the moment at which it was first seen.
#[derive(Clone, Copy, Default)]
struct SeenEnd {
    offset: i64,
    since: Instant,
}

/// A record's event time, together with when this task first learnt of such a record, by the
/// monotonic clock.
#[derive(Clone, Copy)]
pub(crate) struct ObservedTime {
    pub time: i64,
    pub since: Instant,
}

/// An upstream task's report of how far it has advanced in event time. A reader may rely on the
/// report only after fetching the partition up to offset `end`.
#[derive(Clone, Copy)]
pub(crate) struct Watermark {
    pub end: i64,
    pub reached: ObservedTime,
    /// The part of `reached` that cannot come from a fast clock.
    pub steady_time: i64,
    pub progress: Progress,
}

/// An upstream task's progress, as its downstream task knows it. It holds the time up to which all
/// input has been processed and forwarded, and the oldest record timestamp that may still be
/// buffered upstream. The default means that nothing is known.
#[derive(Clone, Copy, Default)]
pub(crate) struct Progress {
    /// The latest moment such that the writer has passed on all that the first inputs held then.
    pub complete_at: Instant,
    /// The oldest timestamp that the writer, or a task upstream of it, may still hold back.
    pub time: i64,
}

/// The reasons why an upstream task's records may arrive out of timestamp order, even from ordered
/// source topics. Either records were held until their windows closed, or several writers' output
/// is interleaved.
#[derive(Clone, Copy, Default)]
pub(crate) struct Disorder {
    /// A task upstream emits records when their windows close.
    pub has_held_records: bool,
    /// Several writers share a lane, here or upstream.
    pub is_mixed: bool,
}

impl Progress {
    /// Returns the progress of an upstream task that has delivered all its output up to `at` and
    /// holds no records back.
    pub(crate) fn complete(at: Instant) -> Self {
        Self {
            complete_at: at,
            time: i64::MAX,
        }
    }

    /// Returns the progress that both upstream tasks are sure to have made, which is the earlier of
    /// their times.
    pub(crate) fn min(self, other: Self) -> Self {
        Self {
            complete_at: self.complete_at.min(other.complete_at),
            time: self.time.min(other.time),
        }
    }

    /// Tells whether the upstream task has forwarded all input that was written up to the time `ms`
    /// milliseconds after `since`.
    pub(crate) fn has_waited(self, since: Instant, ms: i64) -> bool {
        self.complete_at > since && self.complete_at.ms_since(since) >= ms
    }
}

impl Disorder {
    /// Tells whether there is any reason for disorder.
    pub(crate) fn any(self) -> bool {
        self.has_held_records || self.is_mixed
    }

    /// Returns the union of two sets of reasons why records may arrive out of timestamp order.
    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            has_held_records: self.has_held_records || other.has_held_records,
            is_mixed: self.is_mixed || other.is_mixed,
        }
    }
}

/// A queue of the records that one upstream task has written to an input partition, with that
/// task's progress in event time.
#[derive(Clone)]
pub(crate) struct Lane {
    /// The highest timestamp that the lane's writer is known to have reached.
    pub reached: ObservedTime,
    /// The writer's progress, as far as its records have been fetched.
    pub fetched: Progress,
    /// The writer's progress, as far as its records have been processed.
    processed: Progress,
    /// The next value of `processed`, and the offset from which it holds.
    queued: Option<(i64, Progress)>,
    /// The timestamp up to which the task has continued without this lane, because it was idle.
    pub passed_time: i64,
    records: VecDeque<(ObservedTime, ConsumerRecord)>,
    /// The number of records from the future at the end of `records`.
    future_count: usize,
    /// The records after `records`, from one whose time jumps and that has no place yet.
    unplaced: VecDeque<Arrival>,
    /// The highest time that a record of the lane has been placed at.
    placed_time: i64,
    /// A time that may come from a fast clock. The lane reaches it at the end of its backlog.
    doubted: Option<ObservedTime>,
    bytes: usize,
    /// The offset before which all of the lane's records are queued or processed.
    next: i64,
    /// Whether the lane has missed no record before the consumer's position.
    is_following: bool,
    /// The watermarks whose ends have not been fetched yet, oldest first.
    watermarks: VecDeque<Watermark>,
}

/// A fetched record that waits to be processed, with the event time that orders it among the task's
/// inputs. It is flagged if its timestamp is implausibly far in the future.
#[derive(Clone)]
struct Arrival {
    moment: ObservedTime,
    is_future: bool,
    record: ConsumerRecord,
}

impl Arrival {
    /// Returns the timestamp by which this record may advance its upstream writer's event time. A
    /// record stamped in the future must not advance it, and gives −1.
    fn usable_time(&self) -> i64 {
        if self.is_future { -1 } else { self.moment.time }
    }
}

/// Builds the record header that tells which upstream task wrote a repartitioned record.
/// `partition` is that task's input partition. Partition 0 gets no header, so that a
/// single-partition input adds no overhead.
pub(crate) fn writer_header(partition: i32) -> Option<(Bytes, Option<Bytes>)> {
    let number = u16::try_from(partition).ok().filter(|number| *number > 0)?;
    let [high, low] = number.to_be_bytes();
    Some((TAG.into(), Some(vec![TAG_VERSION, high, low].into())))
}

impl Lanes {
    /// Creates an input partition's record queues, one for each upstream task that writes to it.
    /// `offsets` has each queue's committed offset; if it is empty, there is one queue. `is_shared`
    /// means that several tasks write the partition, as in a repartition topic.
    pub(crate) fn new(timing: Timing, is_shared: bool, offsets: &[i64]) -> Self {
        let offsets = if offsets.is_empty() { &[0] } else { offsets };
        Self {
            timing,
            is_shared,
            disorder: Disorder::default(),
            bytes_max: usize::MAX,
            count: 0,
            trusted_from: i64::MAX,
            counted_at: Instant(0),
            bytes: 0,
            lanes: offsets.iter().copied().map(Lane::starting_at).collect(),
            heads: BinaryHeap::new(),
            empty: (0..offsets.len()).collect(),
            read: 0,
            ends: VecDeque::new(),
            seen_offsets: 0..0,
            seen_at: Instant(0),
        }
    }

    /// Returns the number of upstream tasks known to write to this partition.
    pub(crate) fn writers(&self) -> usize {
        self.lanes.len()
    }

    /// Gives this input one record queue for each of the `count` upstream tasks that write to it,
    /// up to `WRITERS_MAX`. Existing queues are kept.
    pub(crate) fn add_writers(&mut self, count: usize) {
        while self.lanes.len() < count.min(WRITERS_MAX) {
            self.empty.push(self.lanes.len());
            self.lanes.push(Lane::starting_at(0));
        }
    }

    /// Records the partition's end offset and when it was seen. Call it before pushing a fetch's
    /// records.
    pub(crate) fn note_end(&mut self, end: i64, now: Instant) {
        if self.ends.back().is_some_and(|last| last.offset >= end) {
            return;
        }

        let first = self.offsets().min().unwrap_or(0);
        while self.ends.pop_front_if(|end| end.offset <= first).is_some() {}
        if self.ends.len() >= ENDS_MAX {
            self.ends = self.ends.iter().copied().step_by(2).collect();
        }
        self.ends.push_back(SeenEnd {
            offset: end,
            since: now,
        });
    }

    /// Queues a record to be merged by event `time` with other upstream tasks' records; each
    /// upstream task has its own queue. A record without a `time` does not wait for the other
    /// queues. `is_future` marks a future-dated record, which does not advance its queue's event
    /// time.
    pub(crate) fn push(&mut self, mut record: ConsumerRecord, time: Option<i64>, is_future: bool) {
        let index = self.take_writer(&mut record);
        self.add_writers(index + 1);

        let lane_count = self.lanes.len();
        let lane = &mut self.lanes[index];
        if !lane.is_following || record.offset < lane.next {
            return;
        }

        if self.is_shared && self.bytes > self.bytes_max {
            if lane.bytes > self.bytes_max / lane_count {
                // The lane has more than its share, and fetches this record again later.
                lane.next = record.offset;
                lane.is_following = false;
                if let Some(time) = time
                    && !is_future
                    && lane.unplaced.is_empty()
                {
                    self.retime_future_records(index, time);
                }
                return;
            }

            // Most of its fetch is dropped, and must not stay in memory for this record.
            detach(&mut record);
        }

        let moment = ObservedTime {
            time: time.unwrap_or(-1),
            since: self.first_seen(record.offset),
        };
        let bytes = size(&record);
        let lane = &mut self.lanes[index];
        self.count += 1;
        self.bytes += bytes;
        lane.bytes += bytes;

        let arrival = Arrival {
            moment,
            is_future,
            record,
        };
        let lookahead = self.timing.lookahead();
        if lane.unplaced.is_empty() && !lookahead.is_jump(lane.placed_time, arrival.usable_time()) {
            self.append_to_lane(index, arrival);
        } else {
            lane.unplaced.push_back(arrival);
        }
    }

    /// Removes the header that names a record's writer, and returns the index of its lane.
    fn take_writer(&self, record: &mut ConsumerRecord) -> usize {
        let tag = record
            .headers
            .pop_if(|(name, _)| self.is_shared && *name == TAG);
        let writer = match tag.and_then(|(_, value)| value).as_deref() {
            Some(&[TAG_VERSION, high, low]) => usize::from(u16::from_be_bytes([high, low])),
            _ => 0,
        };
        if writer < WRITERS_MAX { writer } else { 0 }
    }

    /// Returns the moment at which the partition was first seen to have `offset`.
    fn first_seen(&mut self, offset: i64) -> Instant {
        if !self.seen_offsets.contains(&offset) {
            let after = self.ends.partition_point(|end| end.offset <= offset);
            let end = self.ends.get(after).or(self.ends.back());
            let end = end.copied().unwrap_or_default();
            self.seen_offsets = offset..end.offset;
            self.seen_at = end.since;
        }
        self.seen_at
    }

    /// Appends a record to lane `index`. A lane queues the records that one upstream task wrote to
    /// the partition, so that all lanes can be merged in timestamp order.
    fn append_to_lane(&mut self, index: usize, arrival: Arrival) {
        let Arrival {
            moment,
            is_future,
            record,
        } = arrival;
        if !is_future && moment.time >= 0 {
            self.retime_future_records(index, moment.time);
        }

        let lane = &mut self.lanes[index];
        if is_future || lane.future_count > 0 {
            lane.future_count += 1;
        } else {
            lane.advance_to(moment);
            lane.placed_time = lane.placed_time.max(moment.time);
        }

        if lane.records.is_empty() {
            if !is_future {
                self.empty.retain(|other| *other != index);
            }
            self.heads.push(Head::of(index, moment.time, &record));
        }
        lane.records.push_back((moment, record));
    }

    /// Orders records with timestamps in the future as if they were dated `time`, so that they do
    /// not block the records behind them. Applies only to the trailing future-dated records of
    /// queue `index`. There is one queue for each upstream task, and the queues are merged by
    /// timestamp.
    fn retime_future_records(&mut self, index: usize, time: i64) {
        let lane = &mut self.lanes[index];
        if lane.future_count == 0 {
            return;
        }

        let first = lane.records.len() - std::mem::take(&mut lane.future_count);
        for (moment, _) in lane.records.range_mut(first..) {
            moment.time = time;
        }
        if first == 0 {
            let (_, record) = &lane.records[0];
            self.empty.retain(|other| *other != index);
            self.heads.retain(|Reverse(head)| head.lane != index);
            self.heads.push(Head::of(index, time, record));
        }
    }

    /// Releases the held-back records of upstream task `index` into the timestamp-ordered merge,
    /// after applying that task's watermark if it is due. A record whose timestamp jumps ahead may
    /// come from a fast clock. Releasing stops at such a record until later ones show where it
    /// belongs.
    fn release_waiting(&mut self, index: usize) {
        self.lanes[index].apply_watermark(self.read, self.trusted_from);
        while let Some(time) = self.next_merge_time(index)
            && let Some(mut arrival) = self.lanes[index].unplaced.pop_front()
        {
            if time < arrival.usable_time() {
                let lane = &mut self.lanes[index];
                if lane
                    .doubted
                    .is_none_or(|doubted| doubted.time < arrival.moment.time)
                {
                    lane.doubted = Some(arrival.moment);
                }
                arrival.moment.time = time;
                // The follower that it has moved to may come from a fast clock too.
                lane.unplaced.push_front(arrival);
            } else {
                self.append_to_lane(index, arrival);
            }
        }
    }

    /// Returns the timestamp that orders the next record of queue `index` when the queues are
    /// merged by time. Each queue holds one upstream task's records. Returns `None` if no record
    /// waits, or if its timestamp jumps ahead and later records must first show whether it is an
    /// outlier.
    fn next_merge_time(&self, index: usize) -> Option<i64> {
        let lane = &self.lanes[index];
        let first = lane.unplaced.front()?;
        let time = first.usable_time();
        let followers = lane.unplaced.iter().skip(1).map(Arrival::usable_time);
        let lookahead = self.timing.lookahead();
        if let Some(place) = lookahead.place(lane.placed_time, time, followers) {
            return Some(place);
        }

        // Without enough followers, the record keeps its time if it is trusted or none will come.
        let is_trusted = lane.trusts(time, self.trusted_from) || time <= lane.reached.time;
        let is_full = self.bytes > self.bytes_max && lane.bytes > self.bytes_max / self.lanes.len();
        let gets_no_more = lane.records.len() == lane.future_count
            && (is_full || (!lane.is_following && lane.future_count > 0));
        let has_fetched_all = lane.fetched.has_waited(first.moment.since, 0);
        (is_trusted || gets_no_more || has_fetched_all).then_some(time)
    }

    /// Tells whether a record is held back because its timestamp may come from a clock that runs
    /// fast. Later records from the same upstream task will show whether it does.
    pub(crate) fn awaits_followers(&self) -> bool {
        self.empty
            .iter()
            .any(|index| !self.lanes[*index].unplaced.is_empty())
    }

    /// Records the consumer's position once a fetch's records are queued. Returns an offset if the
    /// consumer must seek there, as when records that did not fit in memory have to be fetched
    /// again.
    pub(crate) fn note_position(&mut self, position: i64) -> Option<i64> {
        self.read = position;
        for index in 0..self.lanes.len() {
            self.release_waiting(index);
        }

        // A lane that has skipped records and has none left comes before those that follow.
        let is_drained = |lane: &Lane| !lane.is_following && lane.records.is_empty();
        let has_drained = self.lanes.iter().any(is_drained);
        let wanted = self.lanes.iter().filter(|lane| {
            if has_drained {
                is_drained(lane)
            } else {
                lane.is_following
            }
        });
        let to = wanted.map(|lane| lane.next(position)).min()?;
        if !self.is_shared || (to == position && !has_drained) {
            return None;
        }

        for lane in &mut self.lanes {
            lane.next = lane.next(position);
            lane.is_following = lane.next >= to;
        }
        self.read = to;
        Some(to)
    }

    /// Forgets how far each upstream task's records have been read in this partition, along with
    /// their watermarks. Call it when those offsets are no longer valid in the partition's log.
    pub(crate) fn restart(&mut self) {
        self.read = 0;
        self.ends = VecDeque::new();
        self.seen_offsets = 0..0;
        self.seen_at = Instant(0);
        for lane in &mut self.lanes {
            lane.next = 0;
            lane.is_following = true;
            lane.watermarks.clear();
            lane.queued = None;
        }
    }

    /// Resets the event-time progress and watermark that are tracked for each upstream task writing
    /// to this partition. Call it when the upstream tasks have changed.
    pub(crate) fn forget_progress(&mut self) {
        for lane in &mut self.lanes {
            lane.fetched = Progress::default();
            lane.processed = Progress::default();
            lane.queued = None;
            lane.watermarks.clear();
        }
    }

    /// Returns how far this task has processed the output of the slowest upstream task that writes
    /// to the partition. An upstream progress report counts only once the records written before it
    /// are processed.
    pub(crate) fn processed(&mut self) -> Option<Progress> {
        for lane in &mut self.lanes {
            lane.apply_pending_watermark();
        }
        let processed = self.lanes.iter().map(|lane| lane.processed);
        processed.reduce(Progress::min)
    }

    /// Tells whether the output for all the input that the tasks upstream had at `since` has been
    /// fetched.
    pub(crate) fn has_fetched_all_of(&self, since: Instant) -> bool {
        self.lanes
            .iter()
            .all(|lane| lane.fetched.has_waited(since, 0))
    }

    /// Returns the highest timestamp reached by any of the upstream tasks that write to this
    /// partition, or −1 if there is none.
    pub(crate) fn latest_time(&self) -> i64 {
        self.lanes
            .iter()
            .map(|lane| lane.reached.time)
            .fold(-1, i64::max)
    }

    /// Records a watermark: a report of how far the upstream task `writer` has advanced in event
    /// time. It takes effect once the partition is read up to `watermark.end`. The earlier
    /// ones stay, since a lagging reader would otherwise never reach any.
    pub(crate) fn offer(&mut self, writer: usize, watermark: Watermark) {
        if let Some(lane) = self.lanes.get_mut(writer) {
            lane.watermarks.retain(|it| it.end < watermark.end);
            lane.watermarks.truncate(WATERMARKS_MAX - 1);
            lane.watermarks.push_back(watermark);
            self.release_waiting(writer);
        }
    }

    /// Returns the next offset to process in each lane. A lane holds the records that one upstream
    /// task wrote to the partition.
    pub(crate) fn offsets(&self) -> impl Iterator<Item = i64> {
        self.lanes
            .iter()
            .map(|lane| lane.first_offset().unwrap_or(lane.next(self.read)))
    }

    /// Returns the lanes that the merge by timestamp may have to wait for. A lane queues one
    /// upstream task's records, and an empty lane may still receive older ones. Lanes blocked by a
    /// record with a future timestamp are left out.
    pub(crate) fn silent(&self) -> impl Iterator<Item = &Lane> {
        self.empty
            .iter()
            .map(|index| &self.lanes[*index])
            .filter(|lane| !lane.is_blocked())
    }

    /// Keeps future-dated records from stalling the merge of upstream tasks' records by timestamp.
    /// In one stalled task's queue, they are ordered as if stamped `time`, so that the on-time
    /// records behind them are fetched before other queues continue. Returns false if no queue is
    /// stalled.
    pub(crate) fn unblock(&mut self, time: i64) -> bool {
        let mut empty = self.empty.iter().copied();
        let Some(blocked) = empty.find(|index| self.lanes[*index].is_blocked()) else {
            return false;
        };
        self.retime_future_records(blocked, time);
        true
    }

    /// Stops idle upstream tasks from holding up the time-ordered merge of their records, by
    /// treating them as having reached event time `time`. A task is idle if it has no queued
    /// records and has not reached event time `limit`.
    pub(crate) fn pass(&mut self, time: i64, limit: i64) {
        for &index in &self.empty {
            let lane = &mut self.lanes[index];
            if lane.reached.time.max(lane.passed_time) < limit {
                lane.passed_time = time;
            }
        }
    }

    /// Returns whether any lane has no record ready to be merged. A lane holds the records that one
    /// upstream task wrote to this partition.
    pub(crate) fn has_silent(&self) -> bool {
        !self.empty.is_empty()
    }

    /// Tells whether an undiscovered upstream task may have written records older than `head`, the
    /// time of a waiting record. A new upstream partition adds such a task, so only a partition
    /// count taken since `head` was observed rules it out.
    pub(crate) fn may_lack_writer(&self, head: ObservedTime) -> bool {
        self.is_shared && self.counted_at < head.since
    }

    /// Returns the time of the next record, when the queues of all upstream tasks are merged by
    /// time. Returns `None` if they are all empty.
    pub(crate) fn head(&self) -> Option<ObservedTime> {
        let Reverse(head) = self.heads.peek()?;
        let (moment, _) = self.lanes[head.lane].records.front()?;
        Some(*moment)
    }

    /// Takes the oldest queued record by event time, with the index of the upstream task that wrote
    /// it.
    pub(crate) fn pop(&mut self) -> Option<(usize, ConsumerRecord)> {
        let mut head = self.heads.peek_mut()?;
        let Reverse(Head { lane: index, .. }) = *head;
        let writers = self.lanes.len();
        let lane = &mut self.lanes[index];
        let (_, record) = lane.records.pop_front()?;

        let bytes = size(&record);
        self.count -= 1;
        self.bytes -= bytes;
        lane.bytes -= bytes;

        // The lane is empty now, or holds only records from the future.
        if lane.future_count == lane.records.len() {
            self.empty.push(index);
        }

        lane.future_count = lane.future_count.min(lane.records.len());
        match lane.records.front() {
            Some((moment, next)) => *head = Head::of(index, moment.time, next),
            None => {
                PeekMut::pop(head);
                lane.records.shrink_to(KEPT_RECORDS_MAX / writers);
            }
        }
        Some((index, record))
    }

    /// Undoes the last [`Self::pop`], by returning `record` to the front of the queue of upstream
    /// task `index`. `moment` is the event time by which the record is ordered.
    pub(crate) fn put_back(&mut self, index: usize, moment: ObservedTime, record: ConsumerRecord) {
        let lane = &mut self.lanes[index];
        if lane.future_count == lane.records.len() && moment.time > lane.reached.time {
            lane.future_count += 1;
        } else {
            self.empty.retain(|other| *other != index);
        }

        self.heads.retain(|Reverse(head)| head.lane != index);
        self.heads.push(Head::of(index, moment.time, &record));

        let bytes = size(&record);
        self.count += 1;
        self.bytes += bytes;
        lane.bytes += bytes;
        lane.records.push_front((moment, record));
    }
}

impl Head {
    /// Returns the heap's entry for `record`, which is the first of `lane` and has its place at
    /// `time`.
    fn of(lane: usize, time: i64, record: &ConsumerRecord) -> Reverse<Self> {
        let offset = record.offset;
        Reverse(Self { time, offset, lane })
    }
}

impl Lane {
    /// Creates an empty queue for the records that one upstream task has written to an input
    /// partition. Reading starts at offset `next`.
    fn starting_at(next: i64) -> Self {
        Self {
            reached: ObservedTime {
                time: -1,
                since: Instant(0),
            },
            fetched: Progress::default(),
            processed: Progress::default(),
            queued: None,
            passed_time: -1,
            records: VecDeque::new(),
            future_count: 0,
            unplaced: VecDeque::new(),
            placed_time: -1,
            doubted: None,
            bytes: 0,
            next,
            is_following: true,
            watermarks: VecDeque::new(),
        }
    }

    /// Returns the offset at which to resume reading one upstream task's records from a shared
    /// partition. It may lie before `read`, the partition's read position, if that task's records
    /// were skipped to save memory.
    fn next(&self, read: i64) -> i64 {
        if self.is_following {
            self.next.max(read)
        } else {
            self.next
        }
    }

    /// Records that the input from one upstream task has reached the event time `moment`. That time
    /// never moves backwards.
    fn advance_to(&mut self, moment: ObservedTime) {
        if moment.time > self.reached.time {
            self.reached = moment;
        }
    }

    /// Tells whether this queue of one upstream task's records is stalled by records whose
    /// timestamps lie in the future. They must be processed before the queue can receive a record
    /// with a normal timestamp.
    fn is_blocked(&self) -> bool {
        self.future_count >= FUTURE_RECORDS_MAX || (self.future_count > 0 && !self.is_following)
    }

    /// Tells whether a record's timestamp `time` can be trusted as current. It must be at least
    /// `trusted_from`, and reading must have caught up with the upstream task. In a backlog, an old
    /// record from a fast clock could look current. A `trusted_from` of `i64::MIN` trusts every
    /// timestamp.
    fn trusts(&self, time: i64, trusted_from: i64) -> bool {
        let has_caught_up = self.fetched.complete_at > Instant(0) && self.doubted.is_none();
        trusted_from == i64::MIN || (has_caught_up && time >= trusted_from)
    }

    /// Returns the offset of the first record buffered from this upstream task.
    fn first_offset(&self) -> Option<i64> {
        let placed = self.records.front().map(|(_, record)| record.offset);
        placed.or_else(|| Some(self.unplaced.front()?.record.offset))
    }

    /// Advances the event time of one upstream task's queue to that task's watermark. A watermark
    /// that a fast clock may have inflated is deferred, until the upstream task has forwarded all
    /// the input that existed when the watermark was first seen.
    fn advance_to_watermark(&mut self, watermark: Watermark, trusted_from: i64) {
        let Watermark {
            reached, progress, ..
        } = watermark;
        let confirmed = self
            .doubted
            .take_if(|doubted| progress.has_waited(doubted.since, 0));
        let is_trusted =
            self.trusts(reached.time, trusted_from) || progress.complete_at >= reached.since;
        let mut time = if is_trusted {
            reached.time
        } else {
            watermark.steady_time
        };
        if let Some(confirmed) = confirmed {
            time = time.max(confirmed.time);
        }
        self.advance_to(ObservedTime { time, ..reached });

        if reached.time > self.reached.time {
            self.doubted.get_or_insert(reached);
            // The writer's time is moving, so the lane is not idle.
            self.reached.since = self.reached.since.max(reached.since);
        }
    }

    /// Advances one upstream task's event time to the watermark that it has announced. Does nothing
    /// until all records written before that watermark have been fetched.
    fn apply_watermark(&mut self, read: i64, trusted_from: i64) {
        let next = self.next(read);
        while let Some(watermark) = self.watermarks.pop_front_if(|it| it.end <= next) {
            self.fetched = watermark.progress;
            self.advance_to_watermark(watermark, trusted_from);
            self.apply_pending_watermark();
            self.queued
                .get_or_insert((watermark.end, watermark.progress));
        }
    }

    /// Applies an upstream task's pending watermark (its report of event-time progress), once all
    /// earlier records have left this queue.
    fn apply_pending_watermark(&mut self) {
        let next = self.first_offset().unwrap_or(i64::MAX);
        if let Some((_, progress)) = self.queued.take_if(|(end, _)| *end <= next) {
            self.processed = progress;
        }
    }
}

/// Copies a record's key, value and headers out of the buffer of its fetch.
fn detach(record: &mut ConsumerRecord) {
    let copy = |part: &mut Bytes| *part = Bytes::copy_from_slice(part);
    record
        .key
        .iter_mut()
        .chain(&mut record.value)
        .for_each(copy);
    for (name, value) in &mut record.headers {
        copy(name);
        value.iter_mut().for_each(copy);
    }
}

/// Estimates the memory of a queued record in bytes, including its key, value and headers.
fn size(record: &ConsumerRecord) -> usize {
    let len = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
    let own = size_of::<(ObservedTime, ConsumerRecord)>() + len(&record.key) + len(&record.value);
    record
        .headers
        .iter()
        .fold(own, |bytes, (name, value)| bytes + name.len() + len(value))
}

#[cfg(test)]
mod tests {
    use ottla_base::rng::Rng;

    use super::*;

    #[test]
    fn a_time_near_the_wall_clock_is_not_trusted_in_a_backlog() {
        let timing = Timing {
            grace_ms: Some(0),
            ..Timing::default()
        };
        let mut lanes = Lanes {
            trusted_from: 90_000,
            ..Lanes::new(timing, false, &[])
        };
        lanes.note_end(3, Instant(1));

        for (offset, timestamp) in (0..).zip([100, 95_000, 200]) {
            let record = ConsumerRecord {
                topic: "t".into(),
                partition: 0,
                offset,
                timestamp,
                log_append_time: false,
                key: None,
                value: None,
                headers: Vec::new(),
                leader_epoch: -1,
            };
            lanes.push(record, Some(timestamp), false);
            lanes.note_position(offset + 1);
        }

        let reached = ObservedTime {
            time: 95_000,
            since: Instant(2),
        };
        lanes.offer(
            0,
            Watermark {
                end: 3,
                reached,
                steady_time: 100,
                progress: Progress::default(),
            },
        );
        assert_eq!(lanes.latest_time(), 200);
    }

    #[test]
    fn lanes_far_apart_come_out_in_order_once_and_in_little_memory_across_restarts() {
        let mut rng = Rng::from_seed(1);
        // The writers follow one another in the log, though their times interleave.
        let record = |offset: i64| ConsumerRecord {
            topic: "t".into(),
            partition: 0,
            offset,
            timestamp: offset % 500 * 3 + offset / 500,
            log_append_time: false,
            key: None,
            value: None,
            headers: Vec::from_iter(writer_header(offset as i32 / 500)),
            leader_epoch: -1,
        };

        let mut offsets = vec![0; 3];
        let mut times = Vec::new();
        for _ in 0..200 {
            let mut lanes = Lanes {
                bytes_max: 30 * size(&record(0)),
                ..Lanes::new(Timing::default(), true, &offsets)
            };
            let mut position = lanes.offsets().min().unwrap();
            for _ in 0..rng.below(200) {
                let end = (position + 20).min(1_500);
                for record in (position..end).map(record) {
                    let time = record.timestamp;
                    lanes.push(record, Some(time), false);
                }
                position = lanes.note_position(end).unwrap_or(end);
                assert!(lanes.count <= 60, "{}", lanes.count);
                while lanes.silent().all(|lane| lane.next(position) == 1_500)
                    && let Some((_, record)) = lanes.pop()
                {
                    times.push((record.timestamp, record.headers.len()));
                }
            }
            offsets = lanes.offsets().collect();
        }
        assert_eq!(times, Vec::from_iter((0..1_500).map(|time| (time, 0))));
    }
}
