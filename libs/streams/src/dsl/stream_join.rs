//! Joins of two streams: records of one key whose timestamps are close.

mod unmatched;

use std::sync::Arc;

use bytes::Bytes;

use self::unmatched::{Slot, Unmatched};
use super::lookup::join_output;
use super::{GraphPosition, JoinKind, JoinWindows, Joiner, KStream, Materialized, reverse_joiner};
use crate::state::{Layout, deserialize_stored};
use crate::task::Task;
use crate::topology::{NodeId, NodeKind, StoreId, Timing};
use crate::{
    Context, Data, Error, Headers, Processor, Punctuation, Record, Result, Serde, Shared,
    StoreBuilder, Windowed,
};

impl<K: Serde, V: Serde> KStream<K, V> {
    /// Emits a result for each pair of records with one key within the window. A side whose key may
    /// have changed is repartitioned.
    ///
    /// Both sides need topics with equally many partitions; the group refuses the topology
    /// otherwise.
    pub fn join<V2: Serde, R: Data>(
        &self,
        other: &KStream<K, V2>,
        windows: JoinWindows,
        joiner: impl Fn(&V, &V2) -> R + Shared,
    ) -> KStream<K, R> {
        self.build_windowed_join(
            other,
            windows,
            JoinKind::Inner,
            Arc::new(move |left, right| Some(joiner(left?, right?))),
        )
    }

    /// Joins like [`Self::join`], and also emits a result for each record of this stream whose
    /// window closes without a match. Windows close by stream time, so that result appears only
    /// after a later record has arrived.
    pub fn left_join<V2: Serde, R: Data>(
        &self,
        other: &KStream<K, V2>,
        windows: JoinWindows,
        joiner: impl Fn(&V, Option<&V2>) -> R + Shared,
    ) -> KStream<K, R> {
        self.build_windowed_join(
            other,
            windows,
            JoinKind::Left,
            Arc::new(move |left, right| Some(joiner(left?, right))),
        )
    }

    /// Joins like [`Self::left_join`], but emits the records of both streams that find no partner.
    pub fn outer_join<V2: Serde, R: Data>(
        &self,
        other: &KStream<K, V2>,
        windows: JoinWindows,
        joiner: impl Fn(Option<&V>, Option<&V2>) -> R + Shared,
    ) -> KStream<K, R> {
        self.build_windowed_join(
            other,
            windows,
            JoinKind::Outer,
            Arc::new(move |left, right| Some(joiner(left, right))),
        )
    }

    /// Builds the nodes and stores of a windowed join with `other`.
    fn build_windowed_join<V2: Serde, R: Data>(
        &self,
        other: &KStream<K, V2>,
        windows: JoinWindows,
        kind: JoinKind,
        joiner: Joiner<V, V2, R>,
    ) -> KStream<K, R> {
        let naming = &self.place;
        let left = self.place.for_join::<K, V>(naming.suffixed("-left"));
        let right = other.place.for_join::<K, V2>(naming.suffixed("-right"));
        let both = left.copartitioned(&right);
        let keepers = ["-this-windowed", "-other-windowed"]
            .map(|suffix| naming.part(suffix, "KSTREAM-WINDOWED"));
        let ([(this, left_store), (that, right_store)], unmatched) =
            declare_stores(naming, windows, kind);
        let left = left
            .then(&keepers[0], window_store_node::<K, V>(left_store))
            .using(&[left_store]);
        let right = right
            .then(&keepers[1], window_store_node::<K, V2>(right_store))
            .using(&[right_store]);
        let join = Join {
            kind,
            windows,
            unmatched,
            clock: left.node,
        };

        let mirror = Side {
            join,
            window_size_ms: right.window_size_ms,
            is_left: false,
            own: right_store,
            partners: left_store,
            joiner: reverse_joiner(&joiner),
        };
        let side = Side {
            join,
            window_size_ms: left.window_size_ms,
            is_left: true,
            own: left_store,
            partners: right_store,
            joiner,
        };
        let sides = [side.add::<K>(&left, &this), mirror.add::<K>(&right, &that)];
        let merge = both.add(
            &naming.part("-merge", "KSTREAM-MERGE"),
            NodeKind::pass_through::<K, R>(),
            &sides,
        );
        join_output(both.at(merge), kind)
    }
}

/// Declares the state stores of a stream-stream join. Returns each side's node name and window
/// store. A left or outer join may also get a store for the records that have no match yet.
fn declare_stores(
    naming: &GraphPosition,
    windows: JoinWindows,
    kind: JoinKind,
) -> ([(String, StoreId); 2], Option<Unmatched>) {
    let store = |suffix: &str, generated: &str| match naming.materialized.clone() {
        Some(Materialized { store, .. }) => StoreBuilder {
            name: format!("{}{suffix}-store", store.name),
            is_cached: false,
            ..store
        },
        None => StoreBuilder::key_value(&format!("{generated}-store")),
    };
    let sides = [
        ("this", kind == JoinKind::Outer),
        ("other", kind != JoinKind::Inner),
    ]
    .map(|(side, is_optional)| {
        let (outer, word) = if is_optional {
            ("-outer", "OUTER")
        } else {
            ("", "JOIN")
        };
        (
            format!("{outer}-{side}-join"),
            naming.numbered(&format!("KSTREAM-{word}{}", side.to_uppercase())),
        )
    });

    let unmatched = (kind != JoinKind::Inner && !windows.is_eager).then(|| {
        let number = sides[0].1.rsplit('-').next().unwrap_or_default();
        let suffix = if kind == JoinKind::Outer {
            "-outer-shared-join"
        } else {
            "-left-shared-join"
        };
        let store = naming
            .topology()
            .declare_store(store(suffix, &format!("KSTREAM-OUTERSHARED-{number}")));
        Unmatched {
            store,
            windows: windows.for_unmatched(),
            has_both_sides: kind == JoinKind::Outer,
        }
    });

    let window_size_ms = windows.before_ms.saturating_add(windows.after_ms);
    let layout = Layout::Window {
        retention_ms: window_size_ms.saturating_add(windows.grace_ms),
        has_duplicates: true,
    };
    let sides = sides.map(|(suffix, generated)| {
        // No key of the changelog comes twice, so compaction would find nothing.
        let store = store(&suffix, &generated).topic_config("cleanup.policy", "delete");
        let store = naming.topology().declare_store(StoreBuilder {
            layout,
            window_size_ms,
            ..store
        });
        (naming.suffixed(&suffix).unwrap_or(generated), store)
    });
    (sides, unmatched)
}

/// Creates the node that forwards each record of one join side and saves it in a window store, for
/// matches that arrive later.
fn window_store_node<K: Serde, V: Serde>(store: StoreId) -> NodeKind {
    NodeKind::step(move |cx, record: Record<K, V>| {
        cx.forward(record.clone())?;
        let Record {
            key,
            value,
            timestamp,
            headers,
        } = record;
        if key.is_null() {
            return Ok(());
        }

        cx.task.put(
            store,
            &Windowed {
                key,
                start: timestamp,
                end: timestamp,
            },
            &value,
            timestamp,
            &headers,
        )
    })
}

/// The settings that both sides of a stream-stream join share.
#[derive(Clone, Copy)]
struct Join {
    kind: JoinKind,
    windows: JoinWindows,
    unmatched: Option<Unmatched>,
    /// The node under which both sides keep their common stream time.
    clock: NodeId,
}

/// The processor for one side of a join, which looks up matches in the other side's window store.
#[derive(Clone)]
struct Side<V, V2, R> {
    join: Join,
    /// The size of the windows in this side's keys.
    window_size_ms: i64,
    is_left: bool,
    own: StoreId,
    partners: StoreId,
    joiner: Joiner<V, V2, R>,
}

impl<V: Serde, V2: Serde, R: Data> Side<V, V2, R> {
    /// Adds the processor for one side of a stream-stream join to the topology. Its parent is
    /// `keeper`, the node that stores this side's records.
    fn add<K: Serde>(self, keeper: &GraphPosition, name: &str) -> NodeId {
        let stores: Vec<_> = [self.partners]
            .into_iter()
            .chain(self.join.unmatched.map(|unmatched| unmatched.store))
            .collect();
        let Join {
            windows,
            unmatched,
            clock,
            ..
        } = self.join;
        let timing = Timing {
            grace_ms: Some(unmatched.map_or(windows, |held| held.windows).grace_ms),
            open_until_ms: windows.open_until_ms,
            emits_on_close: unmatched.is_some(),
            expects_disorder: unmatched.is_some() && windows.reports_at_end,
            keeps_order: true,
            delay_ms: unmatched.map_or(0, Unmatched::delay_ms),
            clock: Some(clock),
            ..Timing::default()
        };

        keeper
            .then(
                name,
                NodeKind::processor::<K, V, K, R, _>(move || self.clone()),
            )
            .using(&stores)
            .timed(timing)
            .node
    }

    /// Tells whether the other side's record of `key` at `time` was emitted as unmatched: its
    /// window has ended, and this side has had no record in it.
    fn was_reported(&self, task: &Task, key: &Bytes, time: i64, stream_time: i64) -> Result<bool> {
        let Join { kind, windows, .. } = self.join;
        let is_held = kind == JoinKind::Outer || (kind == JoinKind::Left && !self.is_left);
        let end = time.saturating_add(windows.extent_ms(!self.is_left));
        if !windows.reports_at_end || !is_held || end >= stream_time {
            return Ok(false);
        }

        let start = time - windows.extent_ms(self.is_left);
        let matches = task
            .reader(self.own)
            .windows::<Windowed<()>, V>(key, start, end)?;
        Ok(matches.is_empty())
    }

    /// Emits the left or outer join's result for each record whose window has closed by
    /// `stream_time` without a match. Each result carries `headers`.
    fn emit_closed<K: Serde>(
        &self,
        cx: &mut Context<'_, K, R>,
        stream_time: i64,
        headers: &Headers,
    ) -> Result {
        let Some(unmatched) = self.join.unmatched else {
            return Ok(());
        };
        let closed = unmatched.take_closed(cx.task, self.is_left, stream_time)?;
        self.emit_unmatched(cx, closed, headers)
    }

    /// Emits the left or outer join's result for each of these records, which have found no match.
    fn emit_unmatched<K: Serde>(
        &self,
        cx: &mut Context<'_, K, R>,
        records: Vec<(Slot, Bytes)>,
        headers: &Headers,
    ) -> Result {
        for (slot, value) in records {
            let key = deserialize_stored::<K>(&slot.key)?.with_window_size(self.window_size_ms);
            let result = if slot.is_left == self.is_left {
                (self.joiner)(Some(&deserialize_stored(&value)?), None)
            } else {
                (self.joiner)(None, Some(&deserialize_stored(&value)?))
            };
            if let Some(value) = result {
                cx.forward(Record {
                    key,
                    value,
                    timestamp: slot.timestamp,
                    headers: headers.clone(),
                })?;
            }
        }
        Ok(())
    }
}

impl<K: Serde, V: Serde, V2: Serde, R: Data> Processor<K, V, K, R> for Side<V, V2, R> {
    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }

    fn punctuate(
        &mut self,
        cx: &mut Context<'_, K, R>,
        which: Punctuation,
        watermark: i64,
    ) -> Result {
        if let (Punctuation::FUTURE, Some(unmatched)) = (which, self.join.unmatched) {
            let closed = unmatched.take_future(cx.task, watermark)?;
            return self.emit_unmatched(cx, closed, &Headers::new());
        }
        let stream_time = cx.task.observe(self.join.clock, watermark);
        self.join
            .unmatched
            .inspect(|unmatched| unmatched.scan_again(cx.task));
        self.emit_closed(cx, stream_time, &Headers::new())
    }

    fn process(&mut self, cx: &mut Context<'_, K, R>, record: Record<K, V>) -> Result {
        let Join {
            kind,
            windows,
            unmatched,
            clock,
        } = self.join;
        let timestamp = record.timestamp;
        let stream_time = cx.task.observe(clock, timestamp);
        let emit = |cx: &mut Context<'_, K, R>, partner: Option<&V2>, timestamp| {
            let result = (self.joiner)(Some(&record.value), partner)
                .map(|value| record.with(record.key.clone(), value));
            result.map_or(Ok(()), |result| {
                cx.forward(result.with_timestamp(timestamp))
            })
        };

        // With watermarks, no record leaves before the older ones whose windows it closes.
        let has_watermarks = cx.task.plan.settings.has_watermarks;
        if has_watermarks {
            self.emit_closed(cx, stream_time, &record.headers)?;
        }
        if record.value.is_null() {
            return Ok(());
        }
        let Some(key) = record.key.serialize()? else {
            return emit(cx, None, timestamp);
        };
        if timestamp == stream_time && !has_watermarks {
            self.emit_closed(cx, stream_time, &record.headers)?;
        }

        let from = timestamp - windows.extent_ms(!self.is_left);
        let to = timestamp.saturating_add(windows.extent_ms(self.is_left));
        if to
            < cx.task
                .closing_time(cx.node)
                .saturating_sub(windows.grace_ms)
        {
            // It still meets the partners that are left.
            cx.task.report_late(1);
        }

        let partners = cx
            .task
            .reader(self.partners)
            .windows::<Windowed<()>, V2>(&key, from, to)?;
        for (Windowed { start, .. }, partner, _) in &partners {
            if self.was_reported(cx.task, &key, *start, stream_time)? {
                cx.task.report_late_join(Error::late_match(timestamp));
            }
            unmatched.map_or(Ok(()), |unmatched| {
                unmatched.remove(cx.task, *start, !self.is_left, &key)
            })?;
            emit(cx, Some(partner), timestamp.max(*start))?;
        }

        if !partners.is_empty()
            || kind == JoinKind::Inner
            || (kind == JoinKind::Left && !self.is_left)
        {
            return Ok(());
        }

        // Java does not wait for a partner during the grace period, if the record comes in it.
        let open_from = if has_watermarks {
            stream_time - windows.for_unmatched().grace_ms
        } else {
            stream_time
        };
        match unmatched {
            Some(unmatched) if to >= open_from => {
                unmatched.add(cx.task, timestamp, self.is_left, &key, &record.value)
            }
            _ => emit(cx, None, timestamp),
        }
    }
}
