//! [`JoinGate`]: a push query's events wait for the queries that write the tables that they join.
//!
//! First each stage of those queries has to commit all that its inputs hold. Then the push query
//! has to read the tables to their ends. No wait has a time limit, since an event that passed early
//! would miss its row. A long wait is explained by a notice.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use ottla_base::ids::TopicPartition;
use ottla_streams::Stage;

use crate::catalog::{Catalog, PersistentQuery, Settings};

/// The time for which a stage may take to commit, or the tables to be read, without a notice.
const USUAL_WAIT_MS: i64 = 10_000;
/// A paused query is reported as soon as its offsets can have been checked.
const USUAL_WAIT_IF_PAUSED_MS: i64 = 1_000;

/// The waits of the events that have come so far. The server and the playground drive it, by
/// answering each [`OffsetLookup`] until the gate is open.
#[derive(Clone, Debug, Default)]
pub struct JoinGate {
    waits: VecDeque<Wait>,
    /// When the first of the waits began.
    began_ms: Option<i64>,
    /// The last notice, which is not repeated.
    notice: String,
}

/// The offsets that a [`JoinGate`] needs next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OffsetLookup {
    /// The start and end offsets of these topics, for [`JoinGate::set_spans`].
    Spans(Vec<String>),
    /// The committed offsets of this group, for [`JoinGate::set_progress`].
    Committed(String),
    /// The positions of the push query's own consumer, for [`JoinGate::set_progress`].
    Positions,
}

/// A wait until a reader has reached the ends that some topics had when the wait began.
#[derive(Clone, Debug)]
struct Wait {
    /// The reader, unless it is the push query itself.
    writer: Option<Writer>,
    topics: Vec<String>,
    /// The unread offsets of each partition; `None` until the topics' offsets are known.
    unread: Option<BTreeMap<TopicPartition, Range<i64>>>,
}

/// A stage of a persistent query that feeds a joined table.
#[derive(Clone, Debug)]
struct Writer {
    id: String,
    group: String,
    is_paused: bool,
    waiting_notice: String,
}

impl Wait {
    /// Returns the wait for a `stage` of the query `id`.
    fn of(id: String, stage: &Stage) -> Self {
        let writer = Writer {
            id,
            group: stage.group.to_string(),
            is_paused: false,
            waiting_notice: String::new(),
        };
        Self {
            writer: Some(writer),
            topics: stage.inputs.iter().map(ToString::to_string).collect(),
            unread: None,
        }
    }
}

impl JoinGate {
    /// Creates a closed gate for events that are joined with the topics `tables`.
    pub fn closed(catalog: &Catalog, service_id: &str, tables: &[String]) -> Self {
        let stages = tables
            .iter()
            .flat_map(|table| catalog.stages_before(table, service_id));
        let mut waits: VecDeque<_> = stages.map(|(id, stage)| Wait::of(id, &stage)).collect();
        waits.push_back(Wait {
            writer: None,
            topics: tables.to_vec(),
            unread: None,
        });

        Self {
            waits,
            ..Self::default()
        }
    }

    /// Creates a gate that opens once `query` has processed all that its inputs hold.
    pub fn behind(query: &PersistentQuery, service_id: &str) -> Self {
        let stages = query.stages(service_id).unwrap_or_default();
        Self {
            waits: stages
                .iter()
                .map(|stage| Wait::of(query.id.clone(), stage))
                .collect(),
            ..Self::default()
        }
    }

    /// Tells whether the events may pass.
    pub fn is_open(&self) -> bool {
        self.waits.is_empty()
    }

    /// Tells whether the present wait is for a persistent query, and not for the tables' reader.
    pub fn awaits_writer(&self) -> bool {
        self.waits.front().is_some_and(|wait| wait.writer.is_some())
    }

    /// Ends the present wait if its query was terminated, or is paused while the push query's
    /// `settings` accept the table's current rows. Returns whether it did.
    pub fn skip_stopped_writer(&mut self, catalog: &Catalog, settings: &Settings) -> bool {
        let Some(writer) = self.waits.front_mut().and_then(|wait| wait.writer.as_mut()) else {
            return false;
        };
        if let Some(query) = catalog.query(&writer.id)
            && query.is_awaited_with(settings)
        {
            writer.is_paused = query.is_paused;
            writer.waiting_notice = query.waiting_notice();
            return false;
        }

        self.end_wait();
        true
    }

    /// Ends the wait for a query whose progress the user may not see. Returns a notice that names
    /// the missing permission.
    pub fn skip_forbidden_writer(&mut self) -> Option<String> {
        let wait = self.waits.front()?;
        let writer = wait.writer.as_ref()?;
        let notice = format!(
            "Events do not wait for {}, which feeds a joined table. To wait, you need Describe on \
             the group {} and on its topics, such as {}.",
            writer.id,
            writer.group,
            wait.topics.join(", ")
        );

        self.end_wait();
        Some(notice)
    }

    /// Returns what the present wait needs, or `None` if the gate is open.
    pub fn next_lookup(&self) -> Option<OffsetLookup> {
        let wait = self.waits.front()?;
        if wait.unread.is_none() {
            return Some(OffsetLookup::Spans(wait.topics.clone()));
        }
        Some(match &wait.writer {
            Some(writer) => OffsetLookup::Committed(writer.group.clone()),
            None => OffsetLookup::Positions,
        })
    }

    /// Takes the offsets of the awaited topics. Returns whether that ends the present wait, as it
    /// does if they are empty.
    pub fn set_spans(&mut self, spans: BTreeMap<TopicPartition, Range<i64>>) -> bool {
        if let Some(wait) = self.waits.front_mut() {
            wait.unread = Some(spans);
        }
        self.set_progress(&mut |_| None)
    }

    /// Takes the next offset of the awaited reader in each partition. Returns whether that ends
    /// the present wait.
    pub fn set_progress(
        &mut self,
        next_offset: &mut dyn FnMut(&TopicPartition) -> Option<i64>,
    ) -> bool {
        let Some(unread) = self.waits.front_mut().and_then(|wait| wait.unread.as_mut()) else {
            return false;
        };
        unread.retain(|partition, span| {
            let next = next_offset(partition).unwrap_or(span.start);
            next.max(span.start) < span.end
        });

        let is_over = unread.is_empty();
        if is_over {
            self.end_wait();
        }
        is_over
    }

    /// Returns a new notice if the present wait is unusually long. The first call during a wait
    /// starts its clock.
    pub fn take_notice(&mut self, now_ms: i64) -> Option<String> {
        let wait = self.waits.front()?;
        let waited_ms = now_ms - *self.began_ms.get_or_insert(now_ms);
        let usual_ms = match &wait.writer {
            Some(writer) if writer.is_paused => USUAL_WAIT_IF_PAUSED_MS,
            _ => USUAL_WAIT_MS,
        };
        if waited_ms < usual_ms {
            return None;
        }

        let notice = match &wait.writer {
            Some(writer) => writer.waiting_notice.clone(),
            None => {
                let partition = wait.unread.as_ref()?.keys().next()?;
                format!("Events wait until {partition} of a joined table has been read.")
            }
        };
        if notice == self.notice {
            return None;
        }
        self.notice.clone_from(&notice);
        Some(notice)
    }

    fn end_wait(&mut self) {
        self.waits.pop_front();
        self.began_ms = None;
    }
}
