//! [`HeldEvents`]: drives a push query's [`JoinGate`] in the playground.

use std::mem::take;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_client::ConsumerRecord;
use ottla_sql::topics::SERVICE_ID_DEFAULT;
use ottla_sql::{JoinGate, OffsetLookup};
use ottla_tools::Output;

use super::admin::AdminRequest;
use super::scan::{Offsets, merge_by_time};
use super::statement::Context;

const POLL_INTERVAL_MS: i64 = 200;

/// The events of a push query that wait until the tables that they join have caught up.
#[derive(Clone, Debug)]
pub(super) struct HeldEvents {
    /// The topics of the tables that are read to their ends before each event.
    tables: Vec<String>,
    gate: JoinGate,
    /// The records that pass when the gate opens.
    held: Vec<ConsumerRecord>,
    /// The records that have come since it was closed.
    later: Vec<ConsumerRecord>,
    poll_at: Instant,
}

impl HeldEvents {
    pub(super) fn new(tables: Vec<String>) -> Self {
        Self {
            tables,
            gate: JoinGate::default(),
            held: Vec::new(),
            later: Vec::new(),
            poll_at: Instant(0),
        }
    }

    /// Accepts newly consumed records, and returns those that the push query may process now.
    /// Records of joined tables pass at once.
    pub(super) fn pass(
        &mut self,
        cx: &mut Context,
        out: &mut Output,
        records: Vec<ConsumerRecord>,
    ) -> Vec<ConsumerRecord> {
        if self.tables.is_empty() {
            return records;
        }

        let (mut passed, events): (Vec<_>, Vec<_>) = records
            .into_iter()
            .partition(|record| self.tables.iter().any(|topic| record.topic == **topic));
        self.later.extend(events);
        if self.held.is_empty() && !self.later.is_empty() {
            self.held = merge_by_time(take(&mut self.later));
            self.gate = JoinGate::closed(&cx.catalog, SERVICE_ID_DEFAULT, &self.tables);
        }

        while self.poll_wait(cx, out) {
            self.poll_at = cx.now.monotonic;
        }
        if self.gate.is_open() {
            passed.append(&mut self.held);
        }
        passed
    }

    /// Advances the gate's present wait, and returns whether it has ended.
    fn poll_wait(&mut self, cx: &mut Context, out: &mut Output) -> bool {
        let now = cx.now.monotonic;
        if self
            .gate
            .skip_stopped_writer(&cx.catalog, &cx.session.settings)
        {
            cx.admin.cancel(now);
            return true;
        }
        if let Some(notice) = self.gate.take_notice(now.ms_since(Instant(0))) {
            out.stderr.extend([notice.as_str(), "\n"]);
        }
        if self.gate.is_open() || !cx.admin.is_idle() {
            return false;
        }

        if self.take_offsets(cx) {
            return true;
        }
        if now >= self.poll_at {
            self.poll_at = now.plus_ms(POLL_INTERVAL_MS);
            self.request_offsets(cx);
        }
        false
    }

    /// Gives the gate the offsets that it has asked for, and returns whether its wait has ended.
    fn take_offsets(&mut self, cx: &mut Context) -> bool {
        let offsets = take(&mut cx.admin.offsets);
        match self.gate.next_lookup() {
            Some(OffsetLookup::Spans(topics)) => {
                // A new query's internal topics do not exist at once.
                let is_complete = topics.iter().all(|topic| {
                    let count = cx.admin.cluster().partition_count(topic);
                    count > 0
                        && (0..count)
                            .all(|index| offsets.contains_key(&TopicPartition::new(topic, index)))
                });
                is_complete && self.set_ends(cx, offsets)
            }
            Some(OffsetLookup::Committed(_)) => self
                .gate
                .set_progress(&mut |partition| offsets.get(partition).copied()),
            Some(OffsetLookup::Positions) => self.set_positions(cx),
            None => false,
        }
    }

    fn set_ends(&mut self, cx: &mut Context, ends: Offsets) -> bool {
        let is_table = !self.gate.awaits_writer();
        let mut spans = BTreeMap::new();
        for (partition, end) in ends {
            // The table's topic may have gained partitions.
            if is_table && !cx.consumer.assignment().any(|own| *own == partition) {
                cx.consumer
                    .add_partition(cx.now.monotonic, partition.clone(), 0);
            }
            spans.insert(partition, 0..end);
        }
        self.gate.set_spans(spans) || (is_table && self.set_positions(cx))
    }

    fn set_positions(&mut self, cx: &Context) -> bool {
        self.gate
            .set_progress(&mut |partition| cx.consumer.position(partition))
    }

    fn request_offsets(&self, cx: &mut Context) {
        match self.gate.next_lookup() {
            Some(OffsetLookup::Spans(topics)) => {
                cx.admin.session().refresh_soon(cx.now.monotonic);
                for topic in &topics {
                    for index in 0..cx.admin.cluster().partition_count(topic) {
                        cx.admin
                            .push(AdminRequest::ListEnd(TopicPartition::new(topic, index)));
                    }
                }
            }
            Some(OffsetLookup::Committed(group)) => {
                cx.admin.push(AdminRequest::ListCommitted(group));
            }
            Some(OffsetLookup::Positions) | None => {}
        }
    }
}
