//! The stores of a distributed worker, in its three topics.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_connect_api::{Error, Result};
use ottla_protocol::Str;

use super::logs::Logs;
use super::writer::{LeaderWriter, WriteHandle, Writer};
use super::{Entry, State, Store};
use crate::clients::ClientSettings;
use crate::io::{Id, Io};
use crate::settings::{ClusterSettings, ExactlyOnce};

const STORES: [Store; 3] = [Store::Config, Store::Status, Store::Offsets];
/// The backoff before the leader replaces its failed producer.
const CLAIM_BACKOFF_MS: i64 = 1_000;

/// The reader and writers of a distributed worker's config, status and offset topics.
#[derive(Clone)]
pub(super) struct InternalTopics {
    pub(super) logs: Logs,
    pub(super) writer: Writer,
    pub(super) is_loaded: bool,
    pub(super) unsent_status: BTreeMap<Bytes, Option<Bytes>>,
    sent_status: Option<WriteHandle>,
    names: [Str; 3],
    keys: ClientSettings,
    /// The group's id, if its leader writes in transactions.
    fenced_group: Option<String>,
    is_leading: bool,
    leader_writer: Option<LeaderWriter>,
    config: ConfigStep,
    /// Counts the writes to the config topic.
    config_writes: u64,
    /// The number and the error of the last failed write to the config topic.
    config_failure: Option<(u64, Error)>,
}

/// The progress of writing to the config topic and reading it back. A new write may begin only when
/// `Settled`.
#[derive(Clone)]
enum ConfigStep {
    Settled,
    /// Waits until this time to create the leader's producer, if needed, and reread the topic.
    Claiming(Instant),
    /// The leader's producer gets its epoch, or commits.
    Transacting,
    Writing(WriteHandle),
    ReadingBack(u64),
}

impl InternalTopics {
    /// Creates the clients for Connect's internal topics, and starts reading the config and status
    /// topics to their ends.
    pub(super) fn new(
        io: &mut Io,
        owner: Id,
        keys: ClientSettings,
        cluster: &ClusterSettings,
    ) -> Result<Self> {
        let client_id = format!("{}-stores", cluster.group_id);
        let mut logs = Logs::new(io, owner, &client_id, [&keys; 2], &cluster.topics)?;
        // Open transactions can block reading the offsets topic, so only tasks wait for it.
        logs.read_to_end(io, Store::Config as usize);
        logs.read_to_end(io, Store::Status as usize);
        Ok(Self {
            logs,
            writer: Writer::new(io, owner, &client_id, &keys)?,
            is_loaded: false,
            unsent_status: BTreeMap::new(),
            sent_status: None,
            names: cluster.topics.each_ref().map(|topic| topic.name.clone()),
            keys,
            fenced_group: matches!(
                cluster.exactly_once,
                ExactlyOnce::Preparing | ExactlyOnce::Enabled
            )
            .then(|| cluster.group_id.clone()),
            is_leading: false,
            leader_writer: None,
            config: ConfigStep::Settled,
            config_writes: 0,
            config_failure: None,
        })
    }

    /// Tells whether nothing remains to be written: no connector or task status is waiting to be
    /// sent, and the topic writer has no write in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.unsent_status.is_empty() && self.writer.is_idle()
    }

    /// Tells whether a new write to the config topic may begin, because no earlier write is still
    /// in progress.
    pub(super) fn takes_config(&self) -> bool {
        matches!(self.config, ConfigStep::Settled)
    }

    /// Records whether this worker is the Connect group's leader. When that changes, any config
    /// write in flight fails and the config topic is read again.
    pub(super) fn set_leading(&mut self, io: &mut Io, is_leading: bool) {
        if std::mem::replace(&mut self.is_leading, is_leading) != is_leading {
            self.give_up_write(io, Error::failed("The group's leader has changed."));
            self.config = ConfigStep::Claiming(io.monotonic_now());
        }
    }

    /// Queues the entries for the internal topic of `store`, and returns a handle to poll for the
    /// outcome.
    pub(super) fn write(&mut self, io: &mut Io, store: Store, entries: Vec<Entry>) -> WriteHandle {
        self.writer.write(io, &self.names[store as usize], entries)
    }

    /// Starts writing `entries` to Connect's config topic. Returns the write's sequence number,
    /// with which `config_outcome` can be polled for the result.
    pub(super) fn write_config(&mut self, io: &mut Io, entries: Vec<Entry>) -> u64 {
        self.config = match &mut self.leader_writer {
            Some(writer) => {
                writer.write(io, &self.names[Store::Config as usize], entries);
                ConfigStep::Transacting
            }
            None => ConfigStep::Writing(self.write(io, Store::Config, entries)),
        };
        self.config_writes += 1;
        self.config_writes
    }

    /// Returns the result of the config topic write with this sequence number. Returns `None` until
    /// the write has failed, or its records have been read back from the topic.
    pub(super) fn config_outcome(&self, number: u64) -> Option<Result<()>> {
        match &self.config_failure {
            Some((failed, error)) if *failed == number => Some(Err(error.clone())),
            _ => (number < self.config_writes || self.takes_config()).then_some(Ok(())),
        }
    }

    /// Applies new records from the worker's internal topics to `state`, and advances the pending
    /// writes.
    pub(super) fn tick(&mut self, io: &mut Io, state: &mut State) -> Result<()> {
        self.logs.tick(io, |index, record| {
            state.apply(
                STORES[index],
                record.offset,
                &record.key.unwrap_or_default(),
                record.value.as_deref(),
            );
        })?;

        if !self.is_loaded {
            // Ignore restarts and log level changes from before this worker started.
            state.orders.clear();
            self.is_loaded = [Store::Config, Store::Status]
                .iter()
                .all(|store| self.logs.is_read_finished(*store as usize, 1));
        }

        self.writer.tick(io);
        self.send_status(io);
        if let Err(error) = self.advance_config(io) {
            tracing::warn!("the config topic was not written: {error}");
            self.give_up_write(io, error);
            self.config = ConfigStep::Claiming(io.after_ms(CLAIM_BACKOFF_MS));
        }
        Ok(())
    }

    /// Writes the queued entries to the status topic, once the previous write has finished. A
    /// failed write is only logged.
    fn send_status(&mut self, io: &mut Io) {
        match self
            .sent_status
            .as_ref()
            .map(|written| self.writer.outcome(written))
        {
            Some(None) => return,
            Some(Some(Err(error))) => tracing::warn!("the status topic was not written: {error}"),
            None | Some(Some(Ok(()))) => {}
        }

        let entries: Vec<Entry> = std::mem::take(&mut self.unsent_status)
            .into_iter()
            .map(|(key, value)| Entry { key, value })
            .collect();
        self.sent_status = (!entries.is_empty()).then(|| self.write(io, Store::Status, entries));
    }

    /// Advances the pending work on the config topic: setting up the leader's transactional
    /// producer, waiting for a write, and reading the topic back to its end.
    fn advance_config(&mut self, io: &mut Io) -> Result<()> {
        let topic = &self.names[Store::Config as usize];
        let is_committed = self
            .leader_writer
            .as_mut()
            .map_or(Ok(false), |writer| writer.poll(io, topic))?;
        self.config = match &self.config {
            ConfigStep::Claiming(at) if io.is_due(*at) => {
                if self.is_leading
                    && let Some(group_id) = &self.fenced_group
                {
                    self.leader_writer = Some(LeaderWriter::new(io, &self.keys, group_id)?);
                    ConfigStep::Transacting
                } else {
                    self.read_back(io)
                }
            }
            ConfigStep::Transacting if is_committed => self.read_back(io),
            ConfigStep::Writing(written) if self.writer.outcome(written).transpose()?.is_some() => {
                self.read_back(io)
            }
            ConfigStep::ReadingBack(number)
                if self.logs.is_read_finished(Store::Config as usize, *number) =>
            {
                ConfigStep::Settled
            }
            _ => return Ok(()),
        };
        io.wake();
        Ok(())
    }

    /// Starts reading the config topic to its end, so that the worker sees all writes so far.
    /// Returns the state that waits for that read.
    fn read_back(&mut self, io: &mut Io) -> ConfigStep {
        ConfigStep::ReadingBack(self.logs.read_to_end(io, Store::Config as usize))
    }

    /// Fails any config write in flight with `error`, and closes the leader's transactional
    /// producer.
    fn give_up_write(&mut self, io: &mut Io, error: Error) {
        if matches!(
            self.config,
            ConfigStep::Transacting | ConfigStep::Writing(_)
        ) {
            self.config_failure = Some((self.config_writes, error));
        }
        if let Some(writer) = self.leader_writer.take() {
            io.release(writer.owner);
        }
        io.wake();
    }
}
