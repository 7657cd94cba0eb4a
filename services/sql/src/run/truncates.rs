//! [`Truncates`]: a captured `TRUNCATE` deletes the rows that its table has sent through a
//! partition.

use std::ops::Bound::{Excluded, Unbounded};

use ottla_formats::topic::{TABLE_HEADER, TRUNCATE_HEADER};
use ottla_streams::{
    Context, ErrorKind, KStream, Processor, Record, Result, Serde, StoreBuilder, StreamsBuilder,
};

use super::row::{Key, Row};
use crate::Value;
use crate::format::UNNAMED_ROWS_ADVICE;

/// The keys that are read from the store at a time.
const PAGE_KEYS: usize = 4_096;

/// The step behind a captured table's source. Its store has each key with the table that sent it,
/// since the query's other stores may be in other tasks, or have other keys.
#[derive(Clone)]
pub(super) struct Truncates {
    store: String,
    topic: String,
}

impl Truncates {
    /// Returns the `changes` of the input `index`, with deletions in place of each `TRUNCATE`.
    pub(super) fn follow(
        builder: &StreamsBuilder,
        changes: &KStream<Key, Row>,
        index: usize,
        topic: &str,
    ) -> KStream<Key, Row> {
        let store = format!("Keys-{index}");
        builder.add_store(StoreBuilder::key_value(&store));
        let step = Self {
            store: store.clone(),
            topic: topic.to_owned(),
        };
        changes
            .named(&format!("Truncates-{index}"))
            .process_values(move || step.clone(), &[&store])
    }

    /// Notes which table the row of the record's key comes from.
    fn note(&self, cx: &mut Context<'_, Key, Row>, record: &Record<Key, Row>) -> Result {
        let mut keys = cx.key_value_store::<Key, Row>(&self.store)?;
        let origin = (!record.value.is_null()).then(|| origin(record.header(TABLE_HEADER)));
        if keys.get(&record.key)?.and_then(|row| row.0) == origin {
            return Ok(());
        }
        keys.put(&record.key, &Row(origin))
    }

    /// Deletes the rows of `table`. Those that name no table are its own if the topic is.
    fn truncate(&self, cx: &mut Context<'_, Key, Row>, table: &[u8], timestamp: i64) -> Result {
        let named = Some(origin(Some(table)));
        let unnamed = Some(origin(None));
        let has_own_topic = self.topic.as_bytes().ends_with(table);
        let mut after = Unbounded;
        loop {
            let keys = cx.key_value_store::<Key, Row>(&self.store)?;
            let page = keys.page((after, Unbounded), PAGE_KEYS)?;
            let Some((last, _)) = page.last() else {
                return Ok(());
            };
            after = Excluded(last.clone());

            for (key, Row(origin)) in page {
                if origin == unnamed && !has_own_topic {
                    return Err(ErrorKind::Processing.because(format_args!(
                        "a TRUNCATE meets rows that name no table. {UNNAMED_ROWS_ADVICE}"
                    )));
                }
                if origin == named || origin == unnamed {
                    cx.key_value_store::<Key, Row>(&self.store)?.delete(&key)?;
                    cx.forward(Record::new(key, Row::NULL, timestamp))?;
                }
            }
        }
    }
}

impl Processor<Key, Row> for Truncates {
    fn process(&mut self, cx: &mut Context<'_, Key, Row>, record: Record<Key, Row>) -> Result {
        if let Some(table) = record.header(TRUNCATE_HEADER) {
            return self.truncate(cx, table, record.timestamp);
        }
        if !record.key.is_null() {
            self.note(cx, &record)?;
        }
        cx.forward(record)
    }

    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }
}

/// Returns the store's value for a row of `table`.
fn origin(table: Option<&[u8]>) -> Vec<Value> {
    vec![table.map(<[u8]>::to_vec).into()]
}
