//! [`BuildWatch`]: follows a query that is building its table, until it may take the table over.
//!
//! A pass waits until each stage has processed what its inputs held when the wait began. Records
//! go on arriving meanwhile, so a long pass is followed by another. Otherwise the table would fall
//! back by the length of the first pass at the switch.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla_base::ids::TopicPartition;

use crate::catalog::PersistentQuery;
use crate::{JoinGate, OffsetLookup};

/// A query has caught up once a pass takes no longer than this.
const SHORT_PASS_MS: i64 = 5_000;

/// The progress of one building query. Its owner answers each [`OffsetLookup`] until there is none.
#[derive(Clone, Debug)]
pub struct BuildWatch {
    /// The waits of a whole pass, and those that are left of the present one.
    pass: JoinGate,
    gate: JoinGate,
    began_ms: i64,
    last_pass_ms: i64,
    sources: BTreeSet<String>,
    /// The offsets that each partition of a source had at the first look.
    backlog: BTreeMap<TopicPartition, Range<i64>>,
    percent: Option<u8>,
}

impl BuildWatch {
    pub fn new(query: &PersistentQuery, service_id: &str, now_ms: i64) -> Self {
        let pass = JoinGate::behind(query, service_id);
        Self {
            gate: pass.clone(),
            pass,
            began_ms: now_ms,
            last_pass_ms: i64::MAX,
            sources: query.sources.iter().map(|it| it.topic.clone()).collect(),
            backlog: BTreeMap::new(),
            percent: None,
        }
    }

    /// Returns what is needed next, or `None` once the query has caught up. A query whose passes
    /// get no shorter is as close as it will come.
    pub fn next_lookup(&mut self, now_ms: i64) -> Option<OffsetLookup> {
        let pass_ms = now_ms - self.began_ms;
        if self.gate.is_open() && (SHORT_PASS_MS..self.last_pass_ms).contains(&pass_ms) {
            self.gate = self.pass.clone();
            (self.began_ms, self.last_pass_ms) = (now_ms, pass_ms);
        }
        self.gate.next_lookup()
    }

    /// Answers [`OffsetLookup::Spans`].
    pub fn set_spans(&mut self, spans: BTreeMap<TopicPartition, Range<i64>>) {
        for (partition, span) in &spans {
            if self.sources.contains(&*partition.topic) {
                let known = self.backlog.entry(partition.clone());
                known.or_insert_with(|| span.clone());
            }
        }
        self.gate.set_spans(spans);
    }

    /// Answers [`OffsetLookup::Committed`]. Returns whether that ends a wait.
    pub fn set_progress(&mut self, next_offset: &dyn Fn(&TopicPartition) -> Option<i64>) -> bool {
        let (mut read, mut all) = (0, 0);
        for (partition, span) in &self.backlog {
            let next = next_offset(partition).unwrap_or(span.start);
            read += next.min(span.end).max(span.start) - span.start;
            all += span.end - span.start;
        }
        let percent = (read * 100).checked_div(all);
        self.percent = percent.and_then(|percent| percent.try_into().ok());
        self.gate.set_progress(&mut |it| next_offset(it))
    }

    /// Returns how much of its sources' backlog the query has read.
    pub fn percent(&self) -> Option<u8> {
        self.percent
    }
}
