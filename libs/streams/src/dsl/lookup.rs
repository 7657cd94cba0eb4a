//! Joins of a stream with a table: each record looks up the table's present row.

use super::table::View;
use super::{GlobalKTable, GraphPosition, JoinKind, KStream, KTable};
use crate::task::Task;
use crate::topology::{NodeKind, TableBacklog, Timing};
use crate::{Data, Error, Record, Result, Serde, Shared};

impl<K: Serde, V: Serde> KStream<K, V> {
    /// Joins each record with the table's present row of its key, and drops those without one. A
    /// change of the table gives no result. The stream is repartitioned if its key may have
    /// changed.
    ///
    /// Both sides need topics with equally many partitions; the group refuses the topology
    /// otherwise.
    pub fn join_table<T: Serde, R: Data>(
        &self,
        table: &KTable<K, T>,
        joiner: impl Fn(&V, &T) -> R + Shared,
    ) -> KStream<K, R> {
        self.build_table_join(table, JoinKind::Inner, move |value, row| {
            Some(joiner(value, row?))
        })
    }

    /// Joins like [`Self::join_table`], but keeps stream records whose key is not in the table.
    /// `joiner` gets `None` for those.
    pub fn left_join_table<T: Serde, R: Data>(
        &self,
        table: &KTable<K, T>,
        joiner: impl Fn(&V, Option<&T>) -> R + Shared,
    ) -> KStream<K, R> {
        self.build_table_join(table, JoinKind::Left, move |value, row| {
            Some(joiner(value, row))
        })
    }

    /// Inner-joins each record with the global table's row under the key that `key` returns,
    /// dropping records without one. Nothing is repartitioned, and the partition counts may differ.
    pub fn join_global<G: Serde, T: Serde, R: Data>(
        &self,
        table: &GlobalKTable<G, T>,
        key: impl Fn(&K, &V) -> Option<G> + Shared,
        joiner: impl Fn(&V, &T) -> R + Shared,
    ) -> KStream<K, R> {
        self.build_global_join(table, JoinKind::Inner, key, move |value, row| {
            Some(joiner(value, row?))
        })
    }

    /// Left-joins the stream with a global table. Unlike [`Self::join_global`], it keeps a record
    /// that matches no row of the table, passing `None` to `joiner`.
    pub fn left_join_global<G: Serde, T: Serde, R: Data>(
        &self,
        table: &GlobalKTable<G, T>,
        key: impl Fn(&K, &V) -> Option<G> + Shared,
        joiner: impl Fn(&V, Option<&T>) -> R + Shared,
    ) -> KStream<K, R> {
        self.build_global_join(table, JoinKind::Left, key, move |value, row| {
            Some(joiner(value, row))
        })
    }

    /// Lets the join with a table that has made this stream give an event the row of its own time,
    /// even if an outer join has held the event back. That needs watermarks. `is_derived` says
    /// that another application writes the table. The rows of its `backlog` also meet events
    /// that are older than they are.
    ///
    /// The table must have a store of its own that nothing else reads, no key whose bytes begin
    /// with 0xff, and no row of zero bytes.
    #[doc(hidden)]
    #[must_use]
    pub fn with_table_history(self, is_derived: bool, backlog: Option<TableBacklog>) -> Self {
        let stores = self.place.topology().nodes[self.place.node].stores.clone();
        if let [store] = stores[..] {
            let mut topology = self.place.topology();
            topology.stores[store].history_reader = Some(self.place.node);
            if let Some((table, _)) = topology.stores[store].table {
                let timing = &mut topology.nodes[table].timing;
                timing.is_derived_table = is_derived;
                timing.backlog = backlog;
            }
        }
        self
    }

    /// Joins the stream with a co-partitioned table by the record's key.
    fn build_table_join<T: Serde, R: Data>(
        &self,
        table: &KTable<K, T>,
        kind: JoinKind,
        joiner: impl Fn(&V, Option<&T>) -> Option<R> + Shared,
    ) -> KStream<K, R> {
        let both = self
            .place
            .for_join::<K, V>(self.place.name.clone())
            .copartitioned(&table.place);
        let name = self.place.name(if kind == JoinKind::Left {
            "KSTREAM-LEFTJOIN"
        } else {
            "KSTREAM-JOIN"
        });
        self.place.refuse_store(&name);

        let view = table.view.clone();
        let step = lookup_node(
            move |task, key: &K, _| row_for_event(task, &view, key),
            joiner,
        );
        let timing = Timing {
            looks_up: true,
            ..Timing::default()
        };
        join_output(
            both.then(&name, step)
                .using(&table.view.stores)
                .timed(timing),
            kind,
        )
    }

    /// Joins the stream with a global table by the key that `its_key` derives from each record.
    fn build_global_join<G: Serde, T: Serde, R: Data>(
        &self,
        table: &GlobalKTable<G, T>,
        kind: JoinKind,
        its_key: impl Fn(&K, &V) -> Option<G> + Shared,
        joiner: impl Fn(&V, Option<&T>) -> Option<R> + Shared,
    ) -> KStream<K, R> {
        let view = View::of(table.0);
        let step = lookup_node(
            move |task, key, value| Ok(view.get(task, &its_key(key, value))?.0),
            joiner,
        );
        // Java has this prefix for inner joins too.
        join_output(self.place.stateless("KSTREAM-LEFTJOIN", step), kind)
    }
}

/// Looks up the table row for a stream-table join, as it was at the current event's timestamp.
/// Falls back to the current row if that version is not kept. The event is then reported as late,
/// or fails if the join explicitly uses `as_of_event`.
fn row_for_event<K: Serde, T: Serde>(
    task: &mut Task,
    view: &View<K, T>,
    key: &K,
) -> Result<Option<T>> {
    let (row, since) = view.get(task, key)?;
    match view.stores[..] {
        [store] if row.is_none() || since > task.timestamp => {
            if task.is_before_history(store) {
                return Err(Error::late(task.timestamp));
            }
            if let Some(TableBacklog {
                end_ms,
                has_versions,
            }) = task.backlog(store)
                && task.timestamp <= end_ms
                && (!has_versions || task.precedes_backlog_row(store, key, end_ms)?)
            {
                return Ok(task.replaced_row(store, key, end_ms)?.unwrap_or(row));
            }
            let lacks_row = row.is_some() && task.lacks_replaced_row(store, since);
            let row = task
                .replaced_row(store, key, task.timestamp)?
                .unwrap_or(row);
            if lacks_row || row.is_some() && task.is_before_oldest_row(store, key)? {
                task.report_late_join(Error::late_for_table(task.timestamp));
            }
            Ok(row)
        }
        _ => Ok(row),
    }
}

/// Creates the node that joins each record with the row that `find` returns. It drops records with
/// a null value.
fn lookup_node<K: Serde, V: Serde, T, R: Data>(
    find: impl Fn(&mut Task, &K, &V) -> Result<Option<T>> + Shared,
    joiner: impl Fn(&V, Option<&T>) -> Option<R> + Shared,
) -> NodeKind {
    NodeKind::step(move |cx, record: Record<K, V>| {
        if record.value.is_null() {
            return Ok(());
        }

        let row = match find(cx.task, &record.key, &record.value) {
            Err(error) if error.is_late() => {
                cx.task.report_late(1);
                return Ok(());
            }
            found => found?,
        };
        joiner(&record.value, row.as_ref())
            .map_or(Ok(()), |value| cx.forward(record.with_value(value)))
    })
}

/// Returns the output stream of a join. For a left or outer join, it also stops upstream nodes from
/// dropping records with null keys.
pub(super) fn join_output<K: Data, V: Data>(place: GraphPosition, kind: JoinKind) -> KStream<K, V> {
    if kind != JoinKind::Inner {
        place.keep_null_keys();
    }
    KStream::at(place)
}
