//! The remote store of tiered storage, which all hosts share.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use ottla_base::ids::{ShardId, TopicIdPartition};
use ottla_base::tree::IntoTree as _;
use ottla_log::SegmentFiles;
use ottla_node::broker::{Message, ShardEvent};
use ottla_node::remote::{
    Content, Load, Piece, RemoteSegment, StoreFailure, StoreRequest, StoreResponse,
};
use ottla_protocol::Uuid;

use super::{Event, Program, World};
use crate::Disk;

/// The simulated object store for tiered storage, shared by all hosts, with injectable failures and
/// delays.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemoteStore {
    /// `None` for a copy that has only begun.
    pub segments: BTreeMap<Uuid, Option<SegmentFiles<Bytes>>>,
    /// The partition and the offsets of every copy that has begun.
    begun: Vec<(TopicIdPartition, Range<i64>)>,
    /// Half of the failed requests have their effect all the same.
    pub(crate) failures_in_100: u64,
    pub delay_max_ms: u64,
    /// The warnings that brokers have logged.
    pub warnings: BTreeSet<String>,
}

impl RemoteStore {
    /// Counts the places, from offset `start` on, where one of a partition's remote segments ends
    /// in the middle of another. Unfinished uploads are included. The simulation's retention check
    /// allows extra bytes for each such overlap.
    pub(crate) fn count_overlaps(&self, partition: TopicIdPartition, start: i64) -> u64 {
        let copies = || {
            self.begun
                .iter()
                .filter(|(of, _)| *of == partition)
                .map(|(_, offsets)| offsets)
        };
        let ends = copies().map(|copy| copy.end).into_set();
        ends.range(start..)
            .filter(|end| copies().any(|copy| copy.start < **end && **end < copy.end))
            .count() as u64
    }

    /// Returns the stored records and indexes of a remote segment, or fails if they are missing.
    fn files(&self, segment: &RemoteSegment) -> Result<&SegmentFiles<Bytes>, StoreFailure> {
        let files = self.segments.get(&segment.id).and_then(Option::as_ref);
        files.ok_or_else(|| StoreFailure::Refused(format!("{} is missing", name(segment))))
    }

    /// Reads the index or the records that `load` requests from a remote segment.
    fn load(&self, load: &Load) -> Result<Content, StoreFailure> {
        let files = self.files(&load.segment)?;
        load.run(&name(&load.segment), |piece| match piece {
            Piece::Index(index) => Ok(files.indexes[index as usize].clone()),
            Piece::Records { positions, .. } => Ok(slice(&files.records, positions)),
        })
    }

    /// Checks that a remote segment's indexes can be loaded and that its record batches are intact.
    fn verify(&self, segment: &RemoteSegment) -> Result<(), StoreFailure> {
        segment
            .index_loads()
            .try_for_each(|load| self.load(&load).map(drop))?;
        segment.check_records(&name(segment), |positions| {
            Ok(slice(&self.files(segment)?.records, positions))
        })
    }
}

/// Returns a remote segment's name for error messages, prefixed with its topic.
fn name(segment: &RemoteSegment) -> String {
    format!("{}/{segment}", segment.topic)
}

/// Returns a byte range of an object, cut off at the object's end.
fn slice(object: &Bytes, positions: Range<u64>) -> Bytes {
    let within = |position: u64| object.len().min(position as usize);
    object.slice(within(positions.start)..within(positions.end))
}

/// A shard's request to the remote store that is in flight.
#[derive(Clone, Debug)]
pub(super) struct Call {
    incarnation: u64,
    shard: ShardId,
    request: StoreRequest<Bytes>,
}

impl<S: Disk, P: Program> World<S, P> {
    /// Sends a host's request to the remote store, where it completes after a random delay.
    pub(super) fn send_store_request(
        &mut self,
        id: i32,
        shard: ShardId,
        request: StoreRequest<S::Slice>,
    ) {
        let Some(host) = self.hosts.get_mut(&id) else {
            return;
        };
        let request = match request {
            StoreRequest::Copy {
                job,
                segment,
                files: SegmentFiles { records, indexes },
            } => {
                self.remote.segments.insert(segment.id, None);
                self.remote
                    .begun
                    .push((segment.partition, segment.offsets.clone()));
                let records = host
                    .store
                    .read_slice(&records)
                    .expect("disks do not fail beside a remote store");
                StoreRequest::Copy {
                    job,
                    segment,
                    files: SegmentFiles { records, indexes },
                }
            }
            StoreRequest::Delete { job, segments } => StoreRequest::Delete { job, segments },
            StoreRequest::Load(load) => StoreRequest::Load(load),
            StoreRequest::Verify { job, segment } => StoreRequest::Verify { job, segment },
        };

        let call = Box::new(Call {
            incarnation: host.incarnation(),
            shard,
            request,
        });
        let at = self
            .now
            .plus_ms(1 + self.rng.below(self.remote.delay_max_ms + 20).cast_signed());
        self.queue.plan(at, Event::Stored { host: id, call });
    }

    /// Completes a request to the remote store, perhaps with an injected failure, and delivers the
    /// response. Does nothing if the host has stopped or restarted since.
    pub(super) fn complete_store_request(
        &mut self,
        id: i32,
        Call {
            incarnation,
            shard,
            request,
        }: Call,
    ) {
        let now = self.now_at(id);
        let Some(host) = self
            .hosts
            .get_mut(&id)
            .filter(|host| host.incarnation() == incarnation && host.node().is_some())
        else {
            return;
        };

        let fails = self.rng.below(100) < self.remote.failures_in_100;
        let outcome = if fails {
            Err(StoreFailure::Unavailable("the store is unavailable".into()))
        } else {
            Ok(())
        };
        let has_effect = !fails || self.rng.chance(1, 2);
        let stored = &mut self.remote.segments;
        let response = match request {
            StoreRequest::Copy {
                job,
                segment,
                files,
            } => {
                let checked = segment.check_files(&name(&segment), &files.indexes, |positions| {
                    Ok(slice(&files.records, positions))
                });
                if has_effect && checked.is_ok() {
                    stored.insert(segment.id, Some(files));
                }
                StoreResponse::Done {
                    job,
                    outcome: checked.and(outcome),
                }
            }
            StoreRequest::Verify { job, segment } => StoreResponse::Done {
                job,
                outcome: outcome.and_then(|()| self.remote.verify(&segment)),
            },
            StoreRequest::Delete { job, segments } => {
                if has_effect {
                    for segment in &segments {
                        stored.remove(&segment.id);
                    }
                }
                StoreResponse::Done { job, outcome }
            }
            StoreRequest::Load(load) => {
                let content = outcome.and_then(|()| self.remote.load(&load));
                StoreResponse::Loaded(load, content)
            }
        };

        let effects = host.deliver(
            now,
            Message::Shard(shard, ShardEvent::Stored(Box::new(response))),
        );
        self.execute_host_effects(id, effects);
    }
}
