//! The worker's state: connectors, the status of jobs, and the offsets of sources.
//!
//! A distributed worker writes records to three topics, and builds its state by reading them. A
//! standalone worker applies the same records at once, and persists only the offsets, in a file.

pub(crate) mod config;
mod internal_topics;
pub(crate) mod logs;
pub(crate) mod offset_file;
pub(crate) mod offsets;
pub(crate) mod status;
pub(crate) mod writer;

use bytes::Bytes;
use ottla_client::admin::AdminLoop;
use ottla_client::{ProducerRecord, Session};
use ottla_connect_api::{Error, Result};
use ottla_protocol::Str;
use serde::Serialize;

use self::config::{ConfigStore, WorkerCommand};
use self::internal_topics::InternalTopics;
use self::offsets::OffsetStore;
use self::status::StatusStore;
use self::writer::WriteHandle;
use crate::clients::{ClientSettings, setting_error};
use crate::io::{Client, Id, Io};
use crate::settings::Settings;
use crate::worker::Effect;

/// The maximum length of a connector's name, which is part of group ids, client ids and
/// assignments.
pub(crate) const NAME_BYTES_MAX: usize = 4_096;
/// The maximum size of a config topic record, within the default `message.max.bytes`.
pub(crate) const ENTRY_BYTES_MAX: usize = 1_000_000;

/// One of the worker's three stores: configurations, statuses or source offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Store {
    Config,
    Status,
    Offsets,
}

/// A key and value to write to the config, status or offset store. A value of `None` is a
/// tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) key: Bytes,
    pub(crate) value: Option<Bytes>,
}

/// A handle to a pending read or write of one of the worker's stores, such as its configurations or
/// offsets. Pass it to [`Stores::outcome`] to get the result.
#[derive(Clone, Debug)]
pub(crate) enum Ticket {
    Done,
    Read(Store, u64),
    ConfigWrite(u64),
    Written(WriteHandle),
    FileWrite(u64),
}

/// The in-memory contents of the config, status and offset stores.
#[derive(Clone, Default)]
pub(crate) struct State {
    pub(crate) config: ConfigStore,
    pub(crate) status: StatusStore,
    pub(crate) offsets: OffsetStore,
    /// The restarts and log level changes that the worker has yet to carry out.
    pub(crate) orders: Vec<WorkerCommand>,
}

/// The worker's config, status and offset stores, with the file or topics behind them.
#[derive(Clone)]
pub(crate) struct Stores {
    pub(crate) state: State,
    backend: Backend,
}

/// The storage behind the worker's state: memory and an offset file when standalone, or three
/// internal topics when distributed.
#[derive(Clone)]
enum Backend {
    Local(LocalBackend),
    Topics(InternalTopics),
}

/// The backend of a standalone worker: memory and the offset file.
#[derive(Clone)]
struct LocalBackend {
    /// Used only to fetch the cluster id.
    admin: Client<AdminLoop>,
    /// The number of offset changes so far. `writing` and `written` hold the count that the last
    /// started and the last finished file write cover.
    changed: u64,
    writing: u64,
    written: u64,
    failure: Option<Error>,
}

impl Entry {
    /// Creates a store entry whose value is `value` serialised as JSON.
    fn json(key: String, value: &impl Serialize) -> Self {
        Self {
            key: key.into(),
            value: serde_json::to_vec(value).ok().map(Bytes::from),
        }
    }

    /// Creates a record with no value, which deletes `key` from one of Connect's internal topics.
    fn tombstone(key: String) -> Self {
        Self {
            key: key.into(),
            value: None,
        }
    }

    /// Converts the entry to a producer record for `topic`.
    pub(crate) fn record(self, topic: &Str) -> ProducerRecord {
        ProducerRecord {
            topic: topic.clone(),
            key: Some(self.key),
            value: self.value,
            ..Default::default()
        }
    }
}

impl State {
    /// Applies one record of the config, status or offset store to the in-memory state. A malformed
    /// config or status record is skipped with a warning.
    fn apply(&mut self, store: Store, offset: i64, key: &[u8], value: Option<&[u8]>) {
        let is_understood = match store {
            Store::Config => self
                .config
                .apply(offset, key, value)
                .map(|order| self.orders.extend(order))
                .is_ok(),
            Store::Status => self.status.apply(key, value).is_some(),
            Store::Offsets => {
                self.offsets.apply(key, value);
                true
            }
        };
        if !is_understood {
            let key = ottla_formats::java::quoted(&String::from_utf8_lossy(key));
            tracing::warn!(
                "skipped the record {key} at offset {offset} of the {store:?} topic: it is malformed"
            );
        }
    }
}

impl Stores {
    /// Creates the worker's config, offset and status stores. They use internal topics in
    /// distributed mode, and are local in standalone mode.
    pub(crate) fn new(io: &mut Io, owner: Id, settings: &Settings) -> Result<Self> {
        let keys = ClientSettings::for_worker(&settings.keys);
        let backend = match &settings.cluster {
            Some(cluster) => Backend::Topics(InternalTopics::new(io, owner, keys, cluster)?),
            None => {
                let admin = keys
                    .admin(io, owner, "connect-standalone")
                    .map_err(setting_error)?;
                Backend::Local(LocalBackend {
                    admin,
                    changed: 0,
                    writing: 0,
                    written: 0,
                    failure: None,
                })
            }
        };
        Ok(Self {
            state: State::default(),
            backend,
        })
    }

    /// Returns the client session that holds the worker's cluster metadata.
    pub(crate) fn session(&self) -> &Session {
        match &self.backend {
            Backend::Local(local) => local.admin.session(),
            Backend::Topics(topics) => topics.logs.admin().session(),
        }
    }

    /// Returns whether the initial read of the config and status topics has finished.
    pub(crate) fn is_loaded(&self) -> bool {
        match &self.backend {
            Backend::Local(_) => true,
            Backend::Topics(topics) => topics.is_loaded,
        }
    }

    /// Returns whether no write is pending.
    pub(crate) fn is_idle(&self) -> bool {
        match &self.backend {
            Backend::Local(local) => local.written == local.changed,
            Backend::Topics(topics) => topics.is_idle(),
        }
    }

    /// Tells whether the worker may validate and write a configuration change now. It must first
    /// have read back all earlier writes, by itself or by former leaders, so changes happen one at
    /// a time.
    pub(crate) fn takes_config(&self) -> bool {
        match &self.backend {
            Backend::Local(_) => true,
            Backend::Topics(topics) => topics.takes_config(),
        }
    }

    /// Records whether this worker leads its group. If that has changed, any config write in flight
    /// fails, and the config topic is read again. Does nothing for a standalone worker.
    pub(crate) fn set_leading(&mut self, io: &mut Io, is_leading: bool) {
        if let Backend::Topics(topics) = &mut self.backend {
            topics.set_leading(io, is_leading);
        }
    }

    /// Starts reading a store to its current end, and returns a ticket to poll for completion.
    pub(crate) fn read_to_end(&mut self, io: &mut Io, store: Store) -> Ticket {
        match &mut self.backend {
            Backend::Local(_) => {
                io.wake();
                Ticket::Done
            }
            Backend::Topics(topics) => {
                Ticket::Read(store, topics.logs.read_to_end(io, store as usize))
            }
        }
    }

    /// Writes entries to Connect's config store. Returns a ticket with which to wait until they
    /// have been read back from the store.
    pub(crate) fn write_config(&mut self, io: &mut Io, entries: Vec<Entry>) -> Ticket {
        io.wake();
        if let Backend::Topics(topics) = &mut self.backend {
            return Ticket::ConfigWrite(topics.write_config(io, entries));
        }
        for Entry { key, value } in entries {
            self.state.apply(
                Store::Config,
                self.state.config.offset.max(0),
                &key,
                value.as_deref(),
            );
        }
        Ticket::Done
    }

    /// Updates a status in the worker's memory at once, and queues the entry for Connect's status
    /// topic, if there is one. It replaces any unsent entry with the same key.
    pub(crate) fn write_status(&mut self, io: &mut Io, entry: Entry) {
        self.state.status.apply(&entry.key, entry.value.as_deref());
        if let Backend::Topics(topics) = &mut self.backend {
            topics.unsent_status.insert(entry.key, entry.value);
        }
        io.wake();
    }

    /// Starts writing source offsets to the offsets topic or, for a standalone worker, the offset
    /// file. Returns a ticket with which to poll for the outcome.
    pub(crate) fn write_offsets(&mut self, io: &mut Io, entries: Vec<Entry>) -> Ticket {
        io.wake();
        match &mut self.backend {
            Backend::Topics(topics) => Ticket::Written(topics.write(io, Store::Offsets, entries)),
            Backend::Local(local) => {
                for entry in &entries {
                    self.state.offsets.apply(&entry.key, entry.value.as_deref());
                }
                local.changed += 1;
                Ticket::FileWrite(local.changed)
            }
        }
    }

    /// Returns the result of the store read or write that `ticket` was issued for, or `None` while
    /// it is in progress.
    pub(crate) fn outcome(&self, ticket: &Ticket) -> Option<Result<()>> {
        match (ticket, &self.backend) {
            (Ticket::FileWrite(number), Backend::Local(local)) => {
                (local.written >= *number).then(|| local.failure.clone().map_or(Ok(()), Err))
            }
            (Ticket::Read(store, number), Backend::Topics(topics)) => topics
                .logs
                .is_read_finished(*store as usize, *number)
                .then_some(Ok(())),
            (Ticket::Written(written), Backend::Topics(topics)) => topics.writer.outcome(written),
            (Ticket::ConfigWrite(number), Backend::Topics(topics)) => {
                topics.config_outcome(*number)
            }
            _ => Some(Ok(())),
        }
    }

    /// Returns whether the store read or write that `ticket` identifies has completed. If it has
    /// failed, returns its error.
    pub(crate) fn is_done(&self, ticket: &Ticket) -> Result<bool> {
        self.outcome(ticket).transpose().map(|done| done.is_some())
    }

    /// Records the result of writing a standalone worker's offset file.
    pub(crate) fn complete_file_write(&mut self, outcome: Result<(), String>) {
        if let Backend::Local(local) = &mut self.backend {
            let failure = |why| Error::failed(why).with_key("offset.storage.file.filename");
            local.written = local.writing;
            local.failure = outcome.err().map(failure);
        }
    }

    /// Advances the pending reads and writes of the Connect worker's config, offset and status
    /// stores. An error is fatal to the worker.
    pub(crate) fn tick(&mut self, io: &mut Io) -> Result<()> {
        match &mut self.backend {
            Backend::Topics(topics) => return topics.tick(io, &mut self.state),
            Backend::Local(local) => {
                local.admin.receive(io);
                local.admin.transmit(io);
                if local.written == local.writing && local.writing < local.changed {
                    local.writing = local.changed;
                    io.emit(Effect::WriteOffsetFile(offset_file::encode(
                        self.state.offsets.entries(),
                    )));
                }
            }
        }
        Ok(())
    }
}
