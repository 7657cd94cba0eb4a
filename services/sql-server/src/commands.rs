//! The command topic, whose records add up to the catalogue.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_kafka::ConsumerRecord;
use ottla_sql::catalog::Catalog;
use ottla_sql::command::Command;
use ottla_state_topic::State;

use crate::context::Clients;
use crate::error::Result;
use crate::scan::{self, Scan};

/// The most command ids that are kept for `/status`.
const IDS_MAX: usize = 10_000;

/// The SQL catalogue as rebuilt by replaying the command topic, together with how far that topic
/// has been read.
#[derive(Debug, Default)]
pub(crate) struct CommandTopicState {
    pub(crate) catalog: Arc<Catalog>,
    /// The keys of the commands' records, such as ``stream/`ORDERS`/create``.
    pub(crate) ids: BTreeSet<String>,
    /// The offset after the last command.
    pub(crate) end: i64,
}

impl CommandTopicState {
    /// Applies the unread records of the command topic, if it exists. This is for `ottla sql`,
    /// which does not follow that topic as a server does.
    pub(crate) async fn catch_up(&mut self, clients: &Clients, topic: &str) -> Result {
        if clients.topic(topic).await?.is_some() {
            let mut spans = scan::spans_of(&clients.admin()?, topic).await?;
            spans
                .values_mut()
                .for_each(|span| span.start = span.start.max(self.end));
            let mut scan = Scan::start(&clients.config, spans)?;
            while let Some(records) = scan.next().await? {
                records.into_iter().for_each(|record| self.apply(record));
            }
        }
        Ok(())
    }
}

impl State for CommandTopicState {
    fn apply(&mut self, record: ConsumerRecord) {
        self.end = record.offset + 1;
        let command = Command::from_bytes(&record.value.unwrap_or_default());
        match command.and_then(|command| Arc::make_mut(&mut self.catalog).replay(&command)) {
            Ok(()) => {
                if self.ids.len() == IDS_MAX {
                    self.ids.pop_first();
                }
                self.ids.extend(
                    record
                        .key
                        .map(|key| String::from_utf8_lossy(&key).into_owned()),
                );
            }
            Err(error) => {
                tracing::warn!(
                    "{}: the command at offset {} is skipped: {error}",
                    record.topic,
                    record.offset
                );
            }
        }
    }
}
