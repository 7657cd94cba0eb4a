//! The way of a query's rows into its topic.
//!
//! Each row of a table names its query in a header. So a query that [takes the table
//! over](crate::catalog::Rebuild) knows which rows it may delete. It reads the topic, and a
//! [`Publisher`] keeps for each key the row that is wanted and the one that is shown. Whenever they
//! differ it writes the wanted one. That also mends what the old query writes after its end, so
//! nothing has to wait for a server that has not heard of it yet.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use md5::{Digest as _, Md5};
use ottla_client::partitioner::murmur2;
use ottla_formats::topic::{COLUMNS_HEADER, ColumnType, QUERY_HEADER};
use ottla_streams::{
    Consumed, Context, Encoder as _, Headers, KStream, Processor, Produced, Punctuation,
    PunctuationType, Record, Result, Serde, StoreBuilder, StreamsBuilder,
};

use super::row::{Key, Row, malformed};
use crate::catalog::{PersistentQuery, Rebuild};
use crate::format::{RowWriter, table_columns};
use crate::syntax::SourceKind;

/// The topic through which the wanted and the shown rows of a key reach one task.
const TOPIC: &str = "Publish-repartition";
const STORE: &str = "Published";
const VERSION: u8 = 1;
/// The keys that a sweep compares at a time, and the pause after them.
const PAGE_KEYS: usize = 4_096;
const PAGE_INTERVAL: Duration = Duration::from_millis(5);
/// The pause between two sweeps for expired windows.
const EXPIRY_INTERVAL: Duration = Duration::from_hours(1);

type Digest = [u8; 16];
/// No value has this digest, so a row that is said to have it is written again.
const STALE: Digest = [0; 16];

/// Writes `rows` to the topic of `query`.
pub(super) fn write(
    builder: &StreamsBuilder,
    rows: &KStream<Key, Row>,
    query: &PersistentQuery,
) -> crate::Result<()> {
    let writer = RowWriter::new(&query.sink)?;
    let topic = &*query.sink.topic;
    let columns = columns_header(query);
    let mark = Mark {
        id: query.id.clone().into(),
        columns: columns.clone(),
    };
    let Some(rebuild) = &query.rebuild else {
        let marked = match query.sink.kind {
            SourceKind::Table => &rows.named("Mark").process_values(move || mark.clone(), &[]),
            SourceKind::Stream => rows,
        };
        let sink = Produced::from(topic).keeps_partition(query.sink_order.is_some());
        marked.named("Sink").to(sink.encoder(writer));
        return Ok(());
    };

    let window_bytes = writer.window_bytes();
    builder.add_repartition_topic(TOPIC, rebuild.partitions);
    let wanted = rows
        .named("Encode")
        .process(move || Encode(writer.clone()), &[]);
    wanted.named("Wanted").to(TOPIC);

    let observer = Observer {
        id: query.id.clone(),
        columns,
        rebuild: Arc::new(rebuild.clone()),
    };
    let records = Consumed::<Option<Bytes>, Option<Bytes>>::from(topic).earliest();
    let shown = builder.named("Topic").stream(records);
    let shown = shown
        .named("Observe")
        .process(move || observer.clone(), &[]);
    shown.named("Shown").to(TOPIC);

    let retention_ms = query
        .sink
        .window
        .and(query.creation)
        .map(|it| it.retention_ms);
    let publisher = Publisher {
        is_building: rebuild.is_building,
        retention_ms,
        sweep: None,
    };
    builder.add_store(StoreBuilder::key_value(STORE));
    let published = builder
        .named("Publish-source")
        .stream::<Bytes, Bytes>(TOPIC)
        .named("Publish")
        .process(move || publisher.clone(), &[STORE])
        .named("Mark")
        .process_values(move || mark.clone(), &[]);

    // As a sink of rows does, it places a key without its window.
    let place = move |key: &Bytes, _: &Option<Bytes>| {
        (murmur2(&key[..key.len().saturating_sub(window_bytes)]) & i32::MAX).cast_unsigned()
    };
    published
        .named("Sink")
        .to(Produced::from(topic).partitioner(place));
    Ok(())
}

fn columns_header(query: &PersistentQuery) -> Option<Bytes> {
    let mut columns = table_columns(&query.sink)?;
    columns.edition = query.edition;
    // The type of a widened number grows with the values. The lake widens its column to this one.
    for (_, ty) in columns.value.iter_mut().flatten() {
        if query.is_widened && matches!(ty, ColumnType::Decimal(..)) {
            *ty = ColumnType::NUMERIC;
        }
    }
    Some(serde_json::json!(columns).to_string().into())
}

/// Returns `headers` without those of [`Mark`]. They say who has written a record and how, so they
/// must not pass on to another topic, and a test does not have to expect them.
pub(crate) fn without_table_headers(headers: &Headers) -> Headers {
    let mut headers = headers.clone();
    headers.retain(|(name, _)| name != QUERY_HEADER && name != COLUMNS_HEADER);
    headers
}

/// Names the query and the table's columns in headers of each record.
#[derive(Clone)]
struct Mark {
    id: Bytes,
    columns: Option<Bytes>,
}

impl<K: Serde, V: Serde> Processor<K, V> for Mark {
    fn process(&mut self, cx: &mut Context<'_, K, V>, record: Record<K, V>) -> Result {
        let record = record.with_header(QUERY_HEADER, self.id.clone());
        cx.forward(match self.columns.clone() {
            Some(columns) if record.header(COLUMNS_HEADER).is_none() => {
                record.with_header(COLUMNS_HEADER, columns)
            }
            _ => record,
        })
    }

    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }
}

/// News of one key for a [`Publisher`]. Its bytes are [`VERSION`], a tag, and the content.
enum Message {
    /// The query's row has this value now.
    Wanted(Option<Bytes>),
    /// The topic's last record is an earlier query's.
    Shown(Option<Digest>),
    /// It is an earlier query's row with other columns, and has this header of them.
    Outdated(Bytes),
    /// The topic's last record is somebody else's.
    Foreign,
}

impl Message {
    fn to_bytes(&self) -> Bytes {
        let (tag, content): (u8, &[u8]) = match self {
            Self::Wanted(None) => (0, &[]),
            Self::Wanted(Some(value)) => (1, value),
            Self::Shown(None) => (2, &[]),
            Self::Shown(Some(digest)) => (3, digest),
            Self::Foreign => (4, &[]),
            Self::Outdated(columns) => (5, columns),
        };
        [&[VERSION, tag], content].concat().into()
    }

    fn from_bytes(bytes: &Bytes) -> Result<Self> {
        Ok(match &bytes[..] {
            [VERSION, 0] => Self::Wanted(None),
            [VERSION, 1, ..] => Self::Wanted(Some(bytes.slice(2..))),
            [VERSION, 2] => Self::Shown(None),
            [VERSION, 3, digest @ ..] => {
                Self::Shown(Some(digest.try_into().map_err(|_| malformed())?))
            }
            [VERSION, 4] => Self::Foreign,
            [VERSION, 5, ..] => Self::Outdated(bytes.slice(2..)),
            _ => return Err(malformed()),
        })
    }
}

/// Turns the query's rows into messages, by the bytes of their keys.
#[derive(Clone)]
struct Encode(RowWriter);

impl Processor<Key, Row, Bytes, Bytes> for Encode {
    fn process(&mut self, cx: &mut Context<'_, Bytes, Bytes>, record: Record<Key, Row>) -> Result {
        let mut key = Vec::new();
        let mut value = Vec::new();
        if !self.0.key(&record.key, &mut key)? {
            return Ok(());
        }
        let value = self
            .0
            .value(&record.value, &mut value)?
            .then(|| value.into());
        cx.forward(record.map(|_, _| (key.into(), Message::Wanted(value).to_bytes())))
    }

    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }
}

/// Turns the records in the query's topic into messages, except for the query's own.
#[derive(Clone)]
struct Observer {
    id: String,
    columns: Option<Bytes>,
    rebuild: Arc<Rebuild>,
}

impl Processor<Option<Bytes>, Option<Bytes>, Bytes, Bytes> for Observer {
    fn process(
        &mut self,
        cx: &mut Context<'_, Bytes, Bytes>,
        record: Record<Option<Bytes>, Option<Bytes>>,
    ) -> Result {
        let is_earlier = |id: &[u8]| {
            self.rebuild
                .predecessors
                .iter()
                .any(|it| it.as_bytes() == id)
        };
        let message = match record.header(QUERY_HEADER) {
            Some(id) if id == self.id.as_bytes() => return Ok(()),
            Some(id) if is_earlier(id) => match (&record.value, record.header(COLUMNS_HEADER)) {
                (Some(_), columns) if columns != self.columns.as_deref() => {
                    Message::Outdated(Bytes::copy_from_slice(columns.unwrap_or_default()))
                }
                (value, _) => Message::Shown(value.as_deref().map(digest)),
            },
            None if self.rebuild.claims_unmarked => {
                Message::Shown(record.value.as_ref().map(|_| STALE))
            }
            _ => Message::Foreign,
        };
        match record.key {
            Some(key) => cx.forward(Record::new(key, message.to_bytes(), record.timestamp)),
            None => Ok(()),
        }
    }

    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }
}

/// The state of one key. Its bytes are [`VERSION`], flags, and the fields that are present.
#[derive(Clone, Default, PartialEq)]
struct Entry {
    wanted: Option<Bytes>,
    /// The time of the wanted row.
    timestamp: i64,
    /// The digest of the row in the topic, if that is this query's or an earlier one's.
    shown: Option<Digest>,
    /// Whether somebody else has written the key since this query last did.
    is_foreign: bool,
    /// The header of an outdated row, by which readers can decode the key of its tombstone.
    columns: Bytes,
}

impl Serde for Entry {
    fn serialize(&self) -> Result<Option<Bytes>> {
        if self.wanted.is_none() && self.shown.is_none() {
            return Ok(None);
        }

        let flags = [self.wanted.is_some(), self.shown.is_some(), self.is_foreign];
        let flags = flags
            .into_iter()
            .fold(0, |bits, flag| bits << 1 | u8::from(flag));
        let mut bytes = vec![VERSION, flags];
        bytes.extend(self.timestamp.to_be_bytes());
        bytes.extend(self.shown.iter().flatten());
        bytes.extend((self.columns.len() as u32).to_be_bytes());
        bytes.extend_from_slice(&self.columns);
        bytes.extend(self.wanted.iter().flatten());
        Ok(Some(bytes.into()))
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        let Some([VERSION, flags, rest @ ..]) = bytes else {
            return Err(malformed());
        };
        let mut rest = rest;
        let timestamp = rest.try_get_i64().map_err(|_| malformed())?;
        let shown = (flags & 2 != 0).then(|| rest.try_get_u128()).transpose();
        let length = rest.try_get_u32().map_err(|_| malformed())?;
        let (columns, rest) = rest
            .split_at_checked(length as usize)
            .ok_or_else(malformed)?;
        Ok(Self {
            timestamp,
            columns: Bytes::copy_from_slice(columns),
            shown: shown.map_err(|_| malformed())?.map(u128::to_be_bytes),
            wanted: (flags & 4 != 0).then(|| Bytes::copy_from_slice(rest)),
            is_foreign: flags & 1 != 0,
        })
    }
}

/// Makes the query's topic show the wanted row of each key, once the query has stopped building.
#[derive(Clone)]
struct Publisher {
    is_building: bool,
    /// The time for which the topic keeps a window, in a windowed table.
    retention_ms: Option<i64>,
    sweep: Option<Sweep>,
}

/// A pass over all keys, for those that have changed while the query was building.
#[derive(Clone)]
struct Sweep {
    /// The last key that has been compared.
    after: Option<Bytes>,
    timer: Punctuation,
}

type Sink<'a> = Context<'a, Bytes, Option<Bytes>>;

impl Publisher {
    fn start_sweep(&mut self, cx: &mut Sink<'_>) {
        let timer = cx.schedule(PAGE_INTERVAL, PunctuationType::WallClockTime);
        self.sweep = Some(Sweep { after: None, timer });
    }

    /// Writes the wanted row of `entry` unless the topic shows it. `record` has its key and
    /// headers.
    fn publish<V>(cx: &mut Sink<'_>, entry: &mut Entry, record: &Record<Bytes, V>) -> Result {
        let wanted = entry.wanted.as_deref().map(digest);
        if wanted == entry.shown {
            return Ok(());
        }

        entry.shown = wanted;
        let timestamp = if wanted.is_some() {
            entry.timestamp
        } else {
            record.timestamp
        };
        let mut output = record.with(record.key.clone(), entry.wanted.clone());
        let columns = std::mem::take(&mut entry.columns);
        if wanted.is_none() && !columns.is_empty() {
            output = output.with_header(COLUMNS_HEADER, columns);
        }
        cx.forward(output.with_timestamp(timestamp))
    }
}

impl Processor<Bytes, Bytes, Bytes, Option<Bytes>> for Publisher {
    fn init(&mut self, cx: &mut Sink<'_>) -> Result {
        if !self.is_building {
            // Each start sweeps, since none knows whether an earlier one came to the end.
            self.start_sweep(cx);
            if self.retention_ms.is_some() {
                cx.schedule(EXPIRY_INTERVAL, PunctuationType::WallClockTime);
            }
        }
        Ok(())
    }

    fn process(&mut self, cx: &mut Sink<'_>, record: Record<Bytes, Bytes>) -> Result {
        let old = cx.key_value_store::<_, Entry>(STORE)?.get(&record.key)?;
        let mut entry = old.clone().unwrap_or_default();
        match Message::from_bytes(&record.value)? {
            Message::Wanted(value) => {
                // The topic may still show a window that a sweep has forgotten, or a row of this
                // query behind a foreign one that was seen late.
                let is_forgotten = old.is_none() && self.retention_ms.is_some();
                if entry.is_foreign || is_forgotten && !self.is_building {
                    entry.shown = Some(STALE);
                }
                entry.wanted = value;
                entry.timestamp = record.timestamp;
                entry.is_foreign = false;
            }
            Message::Shown(digest) => {
                entry.shown = digest;
                entry.columns.clear();
                entry.is_foreign = false;
            }
            Message::Outdated(columns) => {
                entry.shown = Some(STALE);
                entry.columns = columns;
                entry.is_foreign = false;
            }
            Message::Foreign => {
                entry.shown = None;
                // The first result of the query counts as later than all that the topic had.
                entry.is_foreign = !self.is_building;
            }
        }

        if !self.is_building && !entry.is_foreign {
            Self::publish(cx, &mut entry, &record)?;
        }
        if old.unwrap_or_default() == entry {
            return Ok(());
        }
        cx.key_value_store(STORE)?.put(&record.key, &entry)
    }

    fn punctuate(&mut self, cx: &mut Sink<'_>, which: Punctuation, now: i64) -> Result {
        let Some(sweep) = &mut self.sweep else {
            self.start_sweep(cx);
            return Ok(());
        };
        if which != sweep.timer {
            return Ok(());
        }

        let after = sweep.after.take().map_or(Unbounded, Excluded);
        let store = cx.key_value_store::<Bytes, Entry>(STORE)?;
        let page = store.page((after, Unbounded), PAGE_KEYS)?;
        match page.last() {
            Some((last, ..)) if page.len() == PAGE_KEYS => sweep.after = Some(last.clone()),
            _ => {
                cx.cancel(sweep.timer);
                self.sweep = None;
            }
        }

        for (key, old) in page {
            let mut entry = old.clone();
            if !entry.is_foreign {
                Self::publish(cx, &mut entry, &Record::new(key.clone(), (), now))?;
            }
            if self
                .retention_ms
                .is_some_and(|ms| entry.timestamp < now.saturating_sub(ms))
            {
                entry = Entry::default();
            }
            if entry != old {
                cx.key_value_store(STORE)?.put(&key, &entry)?;
            }
        }
        Ok(())
    }

    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }
}

fn digest(value: &[u8]) -> Digest {
    Md5::digest(value).into()
}
