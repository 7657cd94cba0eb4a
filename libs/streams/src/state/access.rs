//! The two ways to access a store: a processor's own partition, and a query over all partitions on
//! an instance.

use super::{
    KeyValueStore, ReadDepth, SessionStore, Store, StoreBuilder, TimestampedValue, WindowStore,
};
use crate::task::Task;
use crate::topology::{NodeId, Plan, StoreId};
use crate::{Error, ErrorKind, Headers, Result, Serde};

const KEY_BYTES_USUAL: usize = 64;

type Visitor<'a> = &'a mut dyn FnMut(&Store, ReadDepth) -> Result;

/// Access to local state stores for interactive queries, provided by a task, a stream thread or a
/// Streams instance.
pub(crate) trait VisitStores {
    /// Calls `visitor` with each local partition of a store. Fails if one is being restored, unless
    /// `takes_stale`.
    fn visit(&self, store: StoreId, takes_stale: bool, visitor: Visitor<'_>) -> Result;
}

/// A read-only view of a Streams instance's state stores, for interactive queries.
#[derive(Clone, Copy)]
pub struct Stores<'a> {
    plan: &'a Plan,
    tasks: &'a dyn VisitStores,
    takes_stale: bool,
}

impl<'a> Stores<'a> {
    /// Creates a handle for interactive queries on the state stores of `tasks`. By default it
    /// leaves out stores that may be stale, such as standbys.
    pub(crate) fn new(plan: &'a Plan, tasks: &'a dyn VisitStores) -> Self {
        Self {
            plan,
            tasks,
            takes_stale: false,
        }
    }

    /// Lets interactive queries return stale data, by also reading standby replicas and state
    /// stores that are still being restored.
    #[must_use]
    pub fn stale(self) -> Self {
        Self {
            takes_stale: true,
            ..self
        }
    }

    /// Returns a read-only view of the key-value store `name`. Fails if there is no such store.
    pub fn key_value<K: Serde, V: Serde>(
        self,
        name: &str,
    ) -> Result<KeyValueStore<K, V, ReadOnly<'a>>> {
        KeyValueStore::new(ReadOnly(self, self.plan.store_named(name)?))
    }

    /// Returns a read-only view of the window store called `name`.
    pub fn window<K: Serde, V: Serde>(self, name: &str) -> Result<WindowStore<K, V, ReadOnly<'a>>> {
        WindowStore::new(ReadOnly(self, self.plan.store_named(name)?))
    }

    /// Returns a read-only view of the session store called `name`.
    pub fn session<K: Serde, V: Serde>(
        self,
        name: &str,
    ) -> Result<SessionStore<K, V, ReadOnly<'a>>> {
        SessionStore::new(ReadOnly(self, self.plan.store_named(name)?))
    }
}

impl Plan {
    /// Returns the id of the topology's state store called `name`. Fails if there is none.
    pub(crate) fn store_named(&self, name: &str) -> Result<StoreId> {
        let unknown = || ErrorKind::Topology.because(format!("the topology has no store {name}"));
        self.topology.store_named(name).ok_or_else(unknown)
    }
}

/// A read-only handle to a state store, for interactive queries. It stays valid as tasks are
/// assigned and revoked.
#[derive(Clone, Copy)]
pub struct ReadOnly<'a>(Stores<'a>, StoreId);

/// A handle through which a processor reads and writes one state store of its task.
pub struct Writable<'a>(&'a mut Task, StoreId);

/// Read access to a store, which both queries and processors have.
pub trait Access {
    /// Returns read-only access to the state store.
    fn reader(&self) -> ReadOnly<'_>;
}

impl Access for ReadOnly<'_> {
    fn reader(&self) -> ReadOnly<'_> {
        *self
    }
}

impl Access for Writable<'_> {
    fn reader(&self) -> ReadOnly<'_> {
        self.0.reader(self.1)
    }
}

impl Task {
    /// Returns read-only access to one of this task's state stores.
    pub(crate) fn reader(&self, store: StoreId) -> ReadOnly<'_> {
        ReadOnly(Stores::new(&self.plan, self), store)
    }
}

impl VisitStores for Task {
    fn visit(&self, store: StoreId, _takes_stale: bool, visitor: Visitor<'_>) -> Result {
        let is_table = self.plan.topology.stores[store].table.is_some();
        let depth = if is_table {
            self.table_depth
        } else {
            ReadDepth::Cache
        };
        self.stores
            .get(&store)
            .map_or(Ok(()), |store| visitor(store, depth))
    }
}

impl<'a> ReadOnly<'a> {
    /// Returns the store's declaration in the topology.
    pub(super) fn declaration(self) -> &'a StoreBuilder {
        &self.0.plan.topology.stores[self.1]
    }

    /// Calls `visitor` with each local partition of the store. Fails as unavailable if there is
    /// none.
    fn visit(self, visitor: Visitor<'_>) -> Result {
        let mut is_here = false;
        let visited = self
            .0
            .tasks
            .visit(self.1, self.0.takes_stale, &mut |store, depth| {
                is_here = true;
                visitor(store, depth)
            });
        let absent = || ErrorKind::Unavailable.because("this instance runs none of its tasks");
        let outcome = visited.and_then(|()| is_here.then_some(()).ok_or_else(absent));
        outcome.map_err(|error| error.at(format_args!("store {}", self.declaration().name)))
    }

    /// Returns the value of a key and its timestamp, if the store has it.
    pub(crate) fn get<V: Serde>(self, key: &impl Serde) -> Result<Option<(V, i64)>> {
        let mut local = Vec::with_capacity(KEY_BYTES_USUAL);
        let mut found = None;
        if !self.declaration().layout.local_of(key, 0, &mut local)? {
            return Ok(None);
        }

        self.visit(&mut |store, depth| {
            if found.is_none()
                && let Some(entry) = store.get(&local, depth)?
            {
                found = Some((deserialize_stored(entry.value())?, entry.timestamp()));
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Runs the query `select` on each local partition of the state store. Returns the entries
    /// found as key, value and time, ordered by time and then by key.
    pub(crate) fn entries<K: Serde, V: Serde>(
        self,
        select: impl Fn(&Store, ReadDepth) -> Result<Vec<(bytes::Bytes, TimestampedValue)>>,
    ) -> Result<Vec<(K, V, i64)>> {
        let mut entries = Vec::new();
        self.visit(&mut |store, depth| select(store, depth).map(|found| entries.extend(found)))?;
        self.deserialize_sorted(entries)
    }

    /// Returns the next page of a window or session store: up to `count` entries, of any key, in
    /// the time range `times`. `after` is the paging cursor. The scan starts after that store key
    /// and updates it to the last key returned.
    pub(crate) fn scan<W: Serde, V: Serde>(
        self,
        times: (i64, i64),
        after: &mut Option<bytes::Bytes>,
        count: usize,
    ) -> Result<Vec<(W, V, i64)>> {
        let mut entries = Vec::new();
        self.visit(&mut |store, depth| {
            for entry in store
                .windows_after(after.as_ref(), times, depth)
                .take(count)
            {
                entries.push(entry?);
            }
            entries.sort_by(|(a, _), (b, _)| a.cmp(b));
            entries.truncate(count);
            Ok(())
        })?;
        *after = entries.last().map(|(key, _)| key.clone()).or(after.take());
        self.deserialize_sorted(entries)
    }

    /// Sorts entries by window time and key, and deserialises each into its key, value and
    /// timestamp.
    fn deserialize_sorted<K: Serde, V: Serde>(
        self,
        mut entries: Vec<(bytes::Bytes, TimestampedValue)>,
    ) -> Result<Vec<(K, V, i64)>> {
        let StoreBuilder {
            layout,
            window_size_ms,
            ..
        } = self.declaration();
        entries.sort_by(|(a, _), (b, _)| (layout.time(a), a).cmp(&(layout.time(b), b)));

        let typed = entries.iter().map(|(key, entry)| {
            let key =
                deserialize_stored::<K>(layout.serialized(key))?.with_window_size(*window_size_ms);
            Ok((key, deserialize_stored(entry.value())?, entry.timestamp()))
        });
        typed.collect()
    }

    /// Reads the entries for `key` from a window or session store, as windowed key, value and
    /// timestamp. The time range `from..=to` selects windows by their start, and sessions by their
    /// end.
    pub(crate) fn windows<W: Serde, V: Serde>(
        self,
        key: &impl Serde,
        from: i64,
        to: i64,
    ) -> Result<Vec<(W, V, i64)>> {
        let Some(key) = key.serialize()? else {
            return Ok(Vec::new());
        };
        self.entries(|store, depth| store.windows(Some(&key), from, to, depth))
    }
}

impl<'a> Writable<'a> {
    /// Looks up a store by name for a node. Fails unless the store is global or connected to the
    /// node.
    pub(crate) fn by_name(task: &'a mut Task, node: NodeId, name: &str) -> Result<Self> {
        let store = task.plan.store_named(name)?;
        let node = &task.plan.topology.nodes[node];
        if !node.stores.contains(&store) && !task.plan.topology.stores[store].is_global {
            return Err(ErrorKind::Topology
                .because(format!("{} was not given the store {name}", node.name)));
        }
        Ok(Self(task, store))
    }

    /// Writes a key's value to the state store. Fails if the store is global or holds a table,
    /// since processors may only read those.
    pub(super) fn put(&mut self, key: &impl Serde, value: &impl Serde) -> Result {
        let declared = self.reader().declaration();
        if declared.is_global || declared.table.is_some() {
            let sentence = format!(
                "{} holds a table: a processor can only read it",
                declared.name
            );
            return Err(ErrorKind::Topology.because(sentence));
        }
        self.0
            .put(self.1, key, value, self.0.timestamp, &Headers::new())
    }
}

/// Deserialises bytes read from a state store. No error handler may skip a failure here, since the
/// state would be wrong from then on.
pub(crate) fn deserialize_stored<T: Serde>(bytes: &[u8]) -> Result<T> {
    T::deserialize(Some(bytes)).map_err(Error::state)
}
