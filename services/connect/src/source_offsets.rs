//! The offsets of one source: in the worker's store, and in the connector's own topic if it has
//! one (KIP-618). The own topic wins, and the worker's store gets a copy of all that is saved.
//!
//! A file cannot take part in a transaction, so a standalone worker gives an exactly-once source
//! the topic [`STANDALONE_TOPIC`]. Its keys begin with the id of the offset file. So workers can
//! share that topic, and deleting the file still resets the offsets.

use ottla_connect_api::{Error, Properties, Result, SourceOffset};
use ottla_protocol::Str;

use crate::clients::{BOOTSTRAP_SERVERS, ClientRole, ClientSettings, setting_error};
use crate::io::{Id, Io};
use crate::settings::Settings;
use crate::stores::logs::Logs;
use crate::stores::offsets::{ConnectorOffsets, OffsetStore};
use crate::stores::writer::{WriteHandle, Writer};
use crate::stores::{Entry, Store, Stores, Ticket};

const STANDALONE_TOPIC: &str = "_ottla-connect-offsets";

/// The reader and writer of one source connector's offsets, in the worker's store and in the
/// connector's own topic if it has one (KIP-618). That topic takes precedence.
#[derive(Clone)]
pub(crate) struct SourceOffsets {
    /// The field orders of a Java connector's source partitions, which determine the keys' bytes.
    pub(crate) field_orders: Vec<Vec<String>>,
    owner: Id,
    connector: String,
    own: Option<OwnTopic>,
    /// The read of the worker's store, once it has begun.
    read: Option<Ticket>,
    /// The offsets that `read` has loaded.
    known: ConnectorOffsets,
    saving: Option<(Ticket, Option<WriteHandle>)>,
}

/// A connector's own offsets topic (KIP-618), with its reader and writer.
#[derive(Clone)]
struct OwnTopic {
    name: Str,
    key_prefix: String,
    producer_keys: ClientSettings,
    /// The topic's reader. `None` once it has reached the end.
    logs: Option<Logs>,
    store: OffsetStore,
    writer: Option<Writer>,
}

impl SourceOffsets {
    /// Creates the reader and writer of the source offsets of the connector `name`. No offsets are
    /// loaded before the first call of `SourceOffsets::read`.
    pub(crate) fn new(
        io: &mut Io,
        owner: Id,
        settings: &Settings,
        stores: &Stores,
        name: &str,
        config: &Properties,
        is_exactly_once: bool,
    ) -> Result<Self> {
        let topic = offsets_topic(settings, config, is_exactly_once);
        let client_id = format!("connector-offsets-{name}");
        let own = match (topic, stores.state.offsets.file_id()) {
            (None, _) | (Some(STANDALONE_TOPIC), None) => None,
            (Some(topic), id) => {
                let key_prefix = if let Some(id) = id
                    && topic == STANDALONE_TOPIC
                {
                    format!("{id}/")
                } else {
                    String::new()
                };
                OwnTopic::new(io, owner, &client_id, settings, config, topic, key_prefix)?
            }
        };
        Ok(Self {
            field_orders: Vec::new(),
            owner,
            connector: name.to_owned(),
            own,
            read: None,
            known: ConnectorOffsets::default(),
            saving: None,
        })
    }

    /// Reads only the file's copy of the offsets in [`STANDALONE_TOPIC`]. That topic has no end
    /// while a killed task's transaction is open, and only the next task aborts it.
    pub(crate) fn skip_standalone_topic(&mut self) {
        self.own.take_if(|own| own.name == STANDALONE_TOPIC);
    }

    /// Polls the loading of the connector's source offsets. Returns `true` once it has read every
    /// offset that was saved before the first call.
    pub(crate) fn read(&mut self, io: &mut Io, stores: &mut Stores) -> Result<bool> {
        let ticket = self
            .read
            .get_or_insert_with(|| stores.read_to_end(io, Store::Offsets));
        let has_own = self.own.as_mut().map_or(Ok(true), |own| own.read(io))?;
        if !has_own || !stores.is_done(ticket)? {
            return Ok(false);
        }

        self.known = stores.state.offsets.of(&self.connector);
        if let Some(own) = &mut self.own {
            self.known
                .overlay(std::mem::take(&mut own.store).of(&self.connector));
        }
        Ok(true)
    }

    /// Returns the connector's known source offsets. Fails if a stored one is not a JSON object.
    pub(crate) fn list(&self) -> Result<Vec<SourceOffset>> {
        self.known.list().map_err(|key| {
            Error::record(format!(
                "The stored offset of {key} is no JSON object. Stop the connector, and alter or reset its offsets."
            ))
        })
    }

    /// Returns the changes that would delete all known offsets of the source connector. The caller
    /// applies them.
    pub(crate) fn reset(&self) -> Vec<SourceOffset> {
        self.known.reset()
    }

    /// Returns the connector's own offsets topic, or `None` if it uses only the worker's store.
    pub(crate) fn own_topic(&self) -> Option<&Str> {
        self.own.as_ref().map(|own| &own.name)
    }

    /// Encodes offsets as records for the offset store.
    pub(crate) fn entries(&self, offsets: &[SourceOffset]) -> Vec<Entry> {
        offsets
            .iter()
            .map(|offset| {
                self.known
                    .entry(&self.connector, offset, &self.field_orders)
            })
            .collect()
    }

    /// Encodes offsets as records for the connector's own topic, or else for the worker's.
    pub(crate) fn topic_entries(&self, offsets: &[SourceOffset]) -> Vec<Entry> {
        let prefix = self.own.as_ref().map_or("", |own| &own.key_prefix);
        let mut entries = self.entries(offsets);
        for entry in &mut entries {
            entry.key = [prefix.as_bytes(), &entry.key].concat().into();
        }
        entries
    }

    /// Starts a non-transactional write of a source task's offsets. They go to the worker's offset
    /// store, and also to the connector's own offsets topic if it has one.
    pub(crate) fn save(
        &mut self,
        io: &mut Io,
        stores: &mut Stores,
        offsets: &[SourceOffset],
    ) -> Result<()> {
        let entries = self.entries(offsets);
        let own_entries = self.topic_entries(offsets);
        let mut written = None;
        if let Some(own) = &mut self.own {
            let writer = match &mut own.writer {
                Some(writer) => writer,
                none => {
                    let client_id = format!("connector-offset-producer-{}", self.connector);
                    none.insert(Writer::new(io, self.owner, &client_id, &own.producer_keys)?)
                }
            };
            written = Some(writer.write(io, &own.name, own_entries));
        }
        self.saving = Some((stores.write_offsets(io, entries), written));
        Ok(())
    }

    /// Polls the pending write of the source offsets. Returns `true` if it has finished, or if no
    /// write is pending.
    pub(crate) fn poll_save(&mut self, io: &mut Io, stores: &Stores) -> Result<bool> {
        let mut writer = self.own.as_mut().and_then(|own| own.writer.as_mut());
        if let Some(writer) = writer.as_mut() {
            writer.tick(io);
        }
        let Some((ticket, written)) = &self.saving else {
            return Ok(true);
        };
        let of_own = writer
            .zip(written.as_ref())
            .map_or(Some(Ok(())), |(writer, written)| writer.outcome(written));
        let Some((of_worker, of_own)) = stores.outcome(ticket).zip(of_own) else {
            return Ok(false);
        };
        self.saving = None;
        of_worker.and(of_own).map(|()| true)
    }
}

/// Returns the topic to which a connector's own producers write its offsets, if they do.
pub(crate) fn offsets_topic<'a>(
    settings: &'a Settings,
    config: &'a Properties,
    is_exactly_once: bool,
) -> Option<&'a str> {
    match config.get("offsets.storage.topic").map(|name| name.trim()) {
        Some(name) if !name.is_empty() => Some(name),
        // A transaction can include only the offsets in its own cluster.
        _ if is_exactly_once => worker_topic(settings).or(Some(STANDALONE_TOPIC)),
        _ => None,
    }
}

/// Returns the offsets topic of a distributed worker.
fn worker_topic(settings: &Settings) -> Option<&str> {
    settings
        .cluster
        .as_ref()
        .map(|cluster| &*cluster.topics[Store::Offsets as usize].name)
}

impl OwnTopic {
    /// Sets up the reading of a connector's own offsets topic, or returns `None` if the connector
    /// uses only the worker's offset store.
    fn new(
        io: &mut Io,
        owner: Id,
        client_id: &str,
        settings: &Settings,
        config: &Properties,
        name: &str,
        key_prefix: String,
    ) -> Result<Option<Self>> {
        let producer_keys = settings
            .client_settings(ClientRole::Producer, config)
            .partitioned_by_key();
        let bootstrap = producer_keys.0.get(BOOTSTRAP_SERVERS);
        let is_elsewhere = bootstrap != settings.keys.get(BOOTSTRAP_SERVERS);
        if !is_elsewhere && Some(name) == worker_topic(settings) {
            return Ok(None);
        }

        // Read the topic from the cluster that the producer writes to.
        let [admin, consumer] = [ClientRole::Admin, ClientRole::Consumer].map(|role| {
            let keys = settings.client_settings(role, config);
            if keys.0.get(BOOTSTRAP_SERVERS) == bootstrap {
                keys
            } else {
                producer_keys.clone()
            }
        });
        let mut logs = Logs::new(
            io,
            owner,
            client_id,
            [&admin, &consumer],
            &[settings.offsets_topic(name).map_err(setting_error)?],
        )?;
        logs.read_to_end(io, 0);
        Ok(Some(Self {
            name: name.into(),
            key_prefix,
            producer_keys,
            logs: Some(logs),
            store: OffsetStore::default(),
            writer: None,
        }))
    }

    /// Loads newly fetched source offsets from the connector's own offsets topic. Returns whether
    /// the topic has been read to its end.
    fn read(&mut self, io: &mut Io) -> Result<bool> {
        if let Some(logs) = &mut self.logs {
            logs.tick(io, |_, record| {
                let key = record.key.unwrap_or_default();
                if let Some(key) = key.strip_prefix(self.key_prefix.as_bytes()) {
                    self.store.apply(key, record.value.as_deref());
                }
            })?;
        }
        if let Some(logs) = self.logs.take_if(|logs| logs.is_read_finished(0, 1)) {
            logs.close(io);
        }
        Ok(self.logs.is_none())
    }
}
