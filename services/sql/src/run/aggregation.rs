//! An aggregation of a plan, as operations of Streams. A store holds the states of its functions.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_streams::{
    Fixed, KGroupedStream, KStream, KTable, Materialized, Seen, Serde, Session, SessionWindows,
    Suppressed, TimeWindows, Windowed,
};

use super::Evaluator;
use super::ends::conform;
use super::row::{Key, Row};
use super::topology::{Flow, RESULT_STORE, TopologyAssembler};
use crate::Value;
use crate::catalog::Creation;
use crate::expression::{Context, Expression};
use crate::functions::{Aggregate, Positions, digest};
use crate::plan::Aggregation;
use crate::syntax::{Window, WindowKind};

pub(super) const DAY_MS: i64 = 86_400_000;
/// The name of the repartition topic.
const GROUP_BY: &str = "GroupBy";

/// The key type of an aggregation's state store: the `GROUP BY` key, with or without a window.
pub(super) trait GroupKey: Serde {
    /// Converts an aggregation's grouping key into the SQL row key, including its window if it has
    /// one.
    fn into_key(self) -> Key;
}

impl GroupKey for Key {
    fn into_key(self) -> Key {
        self
    }
}

impl GroupKey for Windowed<Key> {
    fn into_key(self) -> Key {
        Key {
            window: Some((self.start, self.end)),
            ..self.key
        }
    }
}

impl GroupKey for Session<Key> {
    fn into_key(self) -> Key {
        Key {
            window: Some((self.start, self.end)),
            ..self.key
        }
    }
}

/// A shared handle to a plan's aggregation, with which processors compute group keys, update
/// aggregate states and turn them into result rows.
#[derive(Clone)]
pub(super) struct SharedAggregation(Arc<AggregationInner>);

/// The shared contents of a `SharedAggregation`: the aggregation, the result expressions and their
/// evaluator.
struct AggregationInner {
    aggregation: Aggregation,
    values: Vec<Expression>,
    evaluator: Evaluator,
}

/// The states of a group's aggregates. Only the row is stored.
#[derive(Clone, Default)]
struct States {
    row: Row,
    /// The index of each state. It is empty until a row is added.
    positions: Vec<Positions>,
}

impl From<Row> for States {
    fn from(row: Row) -> Self {
        let positions = Vec::new();
        Self { row, positions }
    }
}

impl Serde for States {
    fn serialize(&self) -> ottla_streams::Result<Option<Bytes>> {
        self.row.serialize()
    }

    fn serialize_into(&self, bytes: &mut Vec<u8>) -> ottla_streams::Result<bool> {
        self.row.serialize_into(bytes)
    }

    fn deserialize(bytes: Option<&[u8]>) -> ottla_streams::Result<Self> {
        Row::deserialize(bytes).map(Self::from)
    }

    fn is_null(&self) -> bool {
        self.row.is_null()
    }
}

/// Adds the query's aggregation to the topology, and returns the stream of its result rows.
pub(super) fn aggregate(
    assembly: &TopologyAssembler<'_>,
    finisher: &SharedAggregation,
    flow: Flow,
) -> KStream<Key, Row> {
    let [selector, keeper, initializer, adder, subtractor] = [(); 5].map(|()| finisher.clone());
    let is_table = !matches!(flow, Flow::Events(_));
    let initial = move || initializer.initial(is_table);
    let add = move |_: &Key, row: &Row, states| adder.update_states(states, row, 1);
    let Flow::Events(events) = flow else {
        let rows = assembly.select(flow, "Rows", move |row| keeper.kept(row));
        let groups = rows
            .named(GROUP_BY)
            .group_by(move |_, row| (selector.key(row), row.clone()));
        let undo = move |_: &Key, row: &Row, states| subtractor.update_states(states, row, -1);
        return finisher.emit(
            &groups
                .materialized(RESULT_STORE)
                .aggregate(initial, add, undo),
        );
    };

    let groups = finisher.group(&assembly.filter(events));
    let aggregation = &finisher.0.aggregation;
    let Some(window) = aggregation.window else {
        let groups = finisher.with_distinct_marks(groups.materialized(RESULT_STORE));
        return finisher.emit(&groups.aggregate(initial, add));
    };
    let store =
        Materialized::from(RESULT_STORE).retention(duration(window.retention_ms.unwrap_or(0)));
    let creation = assembly.plan.creation;
    let grace = duration(grace_ms(window, aggregation.is_final, creation));
    let is_open = window.grace_ms.is_none() && !aggregation.is_final;
    let open_until_ms = creation
        .filter(|_| is_open)
        .map_or(0, Creation::open_until_ms);
    let (size_ms, advance_ms) = match window.kind {
        WindowKind::Tumbling { size_ms } => (size_ms, size_ms),
        WindowKind::Hopping {
            size_ms,
            advance_ms,
        } => (size_ms, advance_ms),
        WindowKind::Session { gap_ms } => {
            let sessions = groups.windowed_by(
                SessionWindows::of_inactivity_gap(duration(gap_ms))
                    .grace(grace)
                    .open_until(open_until_ms),
            );
            let table = sessions
                .materialized(store)
                .aggregate(initial, add, move |_, a, b| subtractor.merge(a, b));
            // A session still takes a record in the millisecond in which its grace ends.
            return finisher.emit_windows(
                &table,
                Suppressed::until_window_closes().later_by(duration(1)),
            );
        }
    };

    let windows = groups.windowed_by(
        TimeWindows::hopping(duration(size_ms), duration(advance_ms))
            .grace(grace)
            .open_until(open_until_ms),
    );
    let windows = finisher.with_distinct_marks(windows.materialized(store));
    finisher.emit_windows(
        &windows.aggregate(initial, add),
        Suppressed::until_window_closes(),
    )
}

/// Returns the window's grace period. The default is 0 with `EMIT FINAL`, and otherwise the
/// retention of the result.
pub(super) fn grace_ms(window: Window, is_final: bool, creation: Option<Creation>) -> i64 {
    window.grace_ms.unwrap_or(match creation {
        _ if is_final => 0,
        Some(creation) => creation.retention_ms,
        None => (DAY_MS - size_ms(window)).max(0),
    })
}

/// Returns how long the state store keeps a window, in stream time from the window's start. That is
/// at least its size plus its grace period. `is_final` is true for `EMIT FINAL`.
pub(crate) fn retention_ms(window: Window, is_final: bool, creation: Option<Creation>) -> i64 {
    size_ms(window)
        .saturating_add(grace_ms(window, is_final, creation))
        .max(window.retention_ms.unwrap_or(0))
}

/// Returns the window's size, or a session window's inactivity gap.
fn size_ms(window: Window) -> i64 {
    let (WindowKind::Tumbling { size_ms }
    | WindowKind::Hopping { size_ms, .. }
    | WindowKind::Session { gap_ms: size_ms }) = window.kind;
    size_ms
}

/// Converts milliseconds to a `Duration`, treating a negative number as zero.
pub(super) fn duration(ms: i64) -> Duration {
    Duration::from_millis(ms.try_into().unwrap_or(0))
}

impl SharedAggregation {
    /// Wraps the query's aggregation so that the topology's closures can share it. Returns `None`
    /// if the query does not aggregate.
    pub(super) fn new(assembly: &TopologyAssembler<'_>) -> Option<Self> {
        let aggregation = assembly.plan.aggregation.clone()?;
        let values = assembly.plan.values.clone();
        Some(Self(Arc::new(AggregationInner {
            aggregation,
            values,
            evaluator: assembly.evaluator.clone(),
        })))
    }

    /// Returns the query's aggregate function calls, such as `COUNT(*)`.
    fn aggregates(&self) -> &[Aggregate] {
        &self.0.aggregation.grouping.aggregates
    }

    /// Groups a stream's rows by the `GROUP BY` key, dropping null rows. The stream is rekeyed
    /// unless that is already its key.
    fn group(&self, events: &KStream<Key, Row>) -> KGroupedStream<Key, Row> {
        let this = self.clone();
        let events = events.filter(|_, row| !row.is_null());
        if self.0.aggregation.is_keyed {
            return events.group_in_place(move |key| this.key_in_place(key));
        }
        let keyed =
            events.map(move |_, row| (this.key(&row), Row(row.0.map(|row| this.kept(row)))));
        keyed.named(GROUP_BY).group_by_key()
    }

    /// Returns the group of a record that has the `GROUP BY` key already, or the null key to leave
    /// it out.
    fn key_in_place(&self, key: Key) -> Key {
        if !key.is_null() && key.values != [Value::Null] {
            return key;
        } else if self.0.aggregation.groups_nulls {
            return Key::of(vec![Value::Null]);
        }
        self.0.evaluator.report(
            "A row without a key is left out. Create the query again to make such rows a group."
                .to_owned(),
        );
        Key::default()
    }

    /// Computes a row's `GROUP BY` key.
    fn key(&self, row: &Row) -> Key {
        let AggregationInner {
            aggregation,
            evaluator,
            ..
        } = &*self.0;
        if aggregation.grouping.keys.is_empty() {
            return Key::of(vec![true.into()]);
        }

        let row = row.0.as_deref().unwrap_or_default();
        Key::of(evaluator.all(&aggregation.grouping.keys, row))
    }

    /// Shrinks a row to the values that the aggregation still needs once the group key is computed.
    /// Unneeded columns become NULL, so that the others keep their positions; trailing unneeded
    /// columns are removed.
    fn kept(&self, mut row: Vec<Value>) -> Vec<Value> {
        let kept = &self.0.aggregation.kept;
        row.truncate(kept.len());
        row.iter_mut()
            .zip(kept)
            .filter(|(_, is_kept)| !**is_kept)
            .for_each(|(value, _)| *value = Value::Null);
        row
    }

    /// Returns a row with the initial state of each aggregate. Over a table the number of the
    /// group's rows follows, since a group without rows has to be deleted.
    fn initial(&self, is_table: bool) -> States {
        let mut states: Vec<_> = self.aggregates().iter().map(Aggregate::initial).collect();
        if is_table {
            states.push(Value::Int64(0));
        }
        Row::of(states).into()
    }

    /// Adds `row` to a group's `states` if `more_rows` is 1, and takes it out if that is −1. An
    /// aggregate that fails stops the query, since all later results of its group would be wrong.
    fn update_states(&self, mut states: States, row: &Row, more_rows: i64) -> States {
        let evaluator = &self.0.evaluator;
        // A shorter row was not written by this query, but by another producer of its topic.
        let row = row
            .0
            .as_ref()
            .filter(|row| row.len() >= self.0.aggregation.kept.len());
        let Some((row, values)) = row.zip(states.row.0.as_mut()) else {
            return states;
        };
        if let Some(Value::Int64(rows)) = values.get_mut(self.aggregates().len()) {
            *rows += more_rows;
            if *rows == 0 {
                return States::default();
            }
        }

        let mut row = Cow::from(row);
        if evaluator.row_types.is_some() {
            evaluator.widen(row.to_mut());
        }
        let mut marks = row.iter().rev();
        let mut is_new = || marks.next() == Some(&Value::Boolean(true));
        states
            .positions
            .resize_with(values.len(), Positions::default);
        evaluator.run(|cx| {
            let all = values.iter_mut().zip(&mut states.positions);
            for (aggregate, (state, positions)) in self.aggregates().iter().zip(all) {
                if !aggregate.is_distinct || is_new() {
                    aggregate
                        .update(state, positions, &row, more_rows, cx)
                        .unwrap_or_else(ottla_streams::raise);
                }
            }
        });
        states
    }

    /// Has the rows of `groups` marked by [`Self::mark`], if an aggregate takes distinct inputs.
    fn with_distinct_marks<W: Fixed>(
        &self,
        groups: KGroupedStream<Key, Row, W>,
    ) -> KGroupedStream<Key, Row, W> {
        if !self.0.aggregation.has_distinct_inputs() {
            return groups;
        }
        let this = self.clone();
        groups.marked_by(move |row, seen| this.mark(row, seen))
    }

    /// Appends a flag to `row` for each aggregate of distinct inputs, the first one last. It tells
    /// whether the row's input is new to the group.
    fn mark(&self, row: &Row, seen: &mut Seen<'_>) -> ottla_streams::Result<Row> {
        let mut row = row.clone().padded(self.0.aggregation.kept.len());
        self.0.evaluator.widen(&mut row);
        for (index, aggregate) in self.aggregates().iter().enumerate().rev() {
            if aggregate.is_distinct {
                let input = |cx: &mut Context| digest(index, &aggregate.input(&row, cx));
                let is_new = seen.insert(self.0.evaluator.run(input))?;
                row.push(is_new.into());
            }
        }
        Ok(Row::of(row))
    }

    /// Combines the aggregate states of two sessions that merge.
    fn merge(&self, states: States, others: States) -> States {
        let mut states = states.row;
        let pairs = states
            .0
            .iter_mut()
            .flatten()
            .zip(others.row.0.into_iter().flatten());
        self.aggregates()
            .iter()
            .zip(pairs)
            .for_each(|(aggregate, (state, other))| aggregate.merge(state, other));
        states.into()
    }

    /// Computes the result row of one `GROUP BY` key from its aggregate states, or a null row if
    /// `HAVING` drops it.
    pub(super) fn finish(&self, key: &Key, states: Row) -> Row {
        let AggregationInner {
            aggregation,
            values,
            evaluator,
        } = &*self.0;
        if states.is_null() {
            return states;
        }

        let mut row = Vec::with_capacity(aggregation.grouping.scope.columns().len());
        row.extend_from_slice(&key.values);
        row.resize_with(aggregation.grouping.keys.len(), Value::default);
        let states = states.padded(self.aggregates().len());
        for (aggregate, state) in self.aggregates().iter().zip(&states) {
            let result = aggregate.result(state);
            row.push(match evaluator.row_types {
                Some(_) => conform(&result, aggregate.ty()).unwrap_or(result),
                None => result,
            });
        }

        row.extend(
            key.window
                .into_iter()
                .flat_map(|(start, end)| [start.into(), end.into()]),
        );

        let holds = aggregation
            .having
            .as_ref()
            .is_none_or(|having| evaluator.run(|cx| having.holds(&row, cx)));
        Row(holds.then(|| evaluator.all(values, &row)))
    }

    /// Streams a windowed aggregation's results. Normally every update is emitted. With `EMIT
    /// FINAL`, the suppression `rule` holds each result back until its window closes.
    fn emit_windows<G: GroupKey>(
        &self,
        table: &KTable<G, States>,
        rule: Suppressed<G>,
    ) -> KStream<Key, Row> {
        if !self.0.aggregation.is_final {
            return self.emit(table);
        }
        self.result_rows(&table.named("Final").suppress(rule))
            .filter(|_, row| !row.is_null())
    }

    /// Streams the updates of an aggregate table as result rows, applying any `HAVING`.
    fn emit<G: GroupKey>(&self, table: &KTable<G, States>) -> KStream<Key, Row> {
        if self.0.aggregation.having.is_none() {
            return self.result_rows(table);
        }
        // The filter drops the deletions of groups that were never there.
        let this = self.clone();
        let rows = table
            .map_values(move |group, states| this.finish(&group.clone().into_key(), states.row));
        let changes = rows.named("Having").filter(|_, _| true).to_stream();
        changes.map(|group, row| (group.into_key(), row.unwrap_or_default()))
    }

    /// Streams the table's changes, converting each group's aggregate states to its result row.
    fn result_rows<G: GroupKey>(&self, table: &KTable<G, States>) -> KStream<Key, Row> {
        let this = self.clone();
        table
            .to_stream()
            .named("Project")
            .map(move |group, states| {
                let key = group.into_key();
                let row = this.finish(&key, states.unwrap_or_default().row);
                (key, row)
            })
    }
}
