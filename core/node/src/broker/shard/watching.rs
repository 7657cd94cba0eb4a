//! Tells fetches how much they could read, at first and after each change.

use ottla_base::ids::ConnectionId;
use ottla_base::small_map::SmallMap;
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_protocol::ErrorCode;

use super::Shard;
use crate::broker::watches::Watch;
use crate::coordinator::Token;
use crate::machine::Cx;
use crate::partition::api::{DataResponse, Readable, Reader, WatchPart};

impl<S: LogStore> Shard<S> {
    /// Registers a fetch as waiting on `parts`, and replies with how much it can read from each
    /// now. A follower's fetch first updates that follower's progress.
    pub(super) fn watch(
        &mut self,
        cx: &mut Cx<'_, S>,
        token: Token,
        parts: Vec<WatchPart>,
        reader: &Reader,
    ) {
        let mut report = Vec::with_capacity(parts.len());
        let mut committed = Vec::new();
        for part in parts {
            let recorded = match reader.replica {
                Some(replica) => self.record_follower_fetch(cx, &part, replica),
                None => Ok(false),
            };
            let has_committed = recorded == Ok(true);
            if has_committed {
                committed.push(part.partition);
            }

            let seen = recorded.and_then(|_| self.readable(cx, &part, reader));
            report.push((part.index, seen));
            self.update_watch(token, reader, part, seen);
        }

        self.reply(cx, token, DataResponse::Watched(report));
        for id in committed {
            self.committed(cx, id);
        }
    }

    /// Stops notifying a connection's fetch of changes to this shard's partitions.
    pub(super) fn unwatch(&mut self, connection: ConnectionId) {
        let has_missed_records = |watch: &Watch| {
            let partition = self.partitions.get(&watch.part.partition);
            let partition = partition.filter(|partition| partition.failure().is_none());
            let end = partition.map(|partition| partition.visible_end(watch.reader.isolation));
            watch.reported.is_idle && Some(watch.part.fetch_offset) < end
        };
        debug_assert!(
            !self
                .watches
                .of_connection(connection)
                .iter()
                .any(has_missed_records),
            "every event that makes records readable reports them to the partition's watches"
        );
        self.watches.end_round(connection);
    }

    /// Notifies the fetches that are waiting on partitions which have just changed. Each fetch gets
    /// one message that says how much it can now read from them.
    pub(super) fn report_changes(&mut self, cx: &mut Cx<'_, S>) {
        let mut reports = SmallMap::<Token, Vec<_>>::new();
        while let Some(id) = self.watches.pop_changed() {
            let mut last = None;
            while let Some(watch) = self.watches.next_of(id, last) {
                let Watch {
                    token,
                    reader,
                    part,
                    reported,
                } = watch;
                last = Some(token.connection);

                let seen = self.readable(cx, &part, &reader);
                let is_lost =
                    cx.traces.planted().is(Mutation::WakeUpLost) && reports.contains_key(&token);
                if seen != Ok(reported) && !is_lost {
                    reports.or_default(token).push((part.index, seen));
                    self.update_watch(token, &reader, part, seen);
                }
            }
        }

        for (token, report) in reports {
            self.reply(cx, token, DataResponse::Watched(report));
        }
    }

    /// Keeps a Fetch waiting for new records in a partition, noting in `seen` the data that it
    /// already knows of. If `seen` is an error, the Fetch stops waiting on that partition.
    fn update_watch(
        &mut self,
        token: Token,
        reader: &Reader,
        part: WatchPart,
        seen: Result<Readable, ErrorCode>,
    ) {
        match seen {
            Ok(readable) => self.watches.set(token, reader, part, readable),
            Err(_) => self.watches.remove(token.connection, part.partition),
        }
    }

    /// Works out how much a fetch could read from the partition now, locally or from the remote
    /// store.
    fn readable(
        &mut self,
        cx: &mut Cx<'_, S>,
        part: &WatchPart,
        reader: &Reader,
    ) -> Result<Readable, ErrorCode> {
        let is_elsewhere = self.preferred_read_replica(cx, part, reader).is_some();
        let Some(partition) = self.partitions.get_mut(&part.partition) else {
            return Err(self.unserved_partition_error(part.partition));
        };
        let mut readable = match partition.readable(cx, part, reader) {
            Ok(readable) => readable,
            Err(error) => {
                self.maybe_schedule_repair(part.partition);
                return Err(error);
            }
        };
        if is_elsewhere {
            return Ok(Readable {
                at_once: true,
                is_idle: false,
                ..readable
            });
        }

        if readable.is_loading {
            let remote = self.tiering.remote(part.partition);
            readable = partition.readable_remotely(cx, remote, part, reader)?;
        }

        if readable.bytes > 0 && self.is_held_back(cx.now.monotonic, part.partition, reader) {
            readable.bytes = 0;
        }
        Ok(readable)
    }
}
