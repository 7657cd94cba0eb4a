//! A thread's copies of the global tables. No task starts before they are loaded.

use std::collections::BTreeMap;

use ottla_base::ids::TopicPartition;
use ottla_client::ConsumerRecord;

use super::Event;
use super::admin::Admin;
use super::assigned::open;
use super::events::WaitReason;
use super::restorer::Restorer;
use crate::state::{Forks, Storage, Store};
use crate::topology::{Global, Plan, StoreId};
use crate::{Error, RecordMetadata, Result};

/// The state stores of the topology's global tables, and whether they have been loaded.
pub(super) struct Globals {
    pub stores: BTreeMap<StoreId, Store>,
    pub are_loaded: bool,
    pub obstacle: WaitReason,
}

impl Globals {
    /// Opens this thread's copy of each global store. Fails if another instance uses the storage.
    pub(crate) fn open(plan: &Plan, storage: &dyn Storage, thread: usize) -> Result<Self> {
        let owner = format!("global_{thread}");
        let mut stores = BTreeMap::new();
        for global in &plan.globals {
            let declared = &plan.topology.stores[global.store];
            let Some(store) = open(declared, storage, &owner)? else {
                return Err(Error::state("another instance uses this storage"));
            };
            stores.insert(global.store, store);
        }
        Ok(Self {
            stores,
            are_loaded: false,
            obstacle: WaitReason::default(),
        })
    }

    /// Copies the global stores for a clone of the Streams instance, or returns `None` if one
    /// cannot be copied. `forks` remembers the copies, so that a shared store is copied only once.
    pub(crate) fn fork(&self, forks: &mut Forks) -> Option<Self> {
        Some(Self {
            stores: forks.fork_stores(&self.stores)?,
            obstacle: self.obstacle.clone(),
            ..*self
        })
    }

    /// Applies fetched records to the global stores, and marks them as loaded once all have caught
    /// up.
    pub(crate) fn advance(
        &mut self,
        plan: &Plan,
        restorer: &mut Restorer,
        admin: &mut Admin,
        events: &mut Vec<Event>,
    ) -> Result {
        let mut are_loaded = true;
        let mut missing = None;
        for global in &plan.globals {
            let count = admin.partitions(&global.topic)?;
            let store = match self.stores.get_mut(&global.store) {
                Some(store) if count > 0 => store,
                _ => {
                    let topic = &global.topic;
                    missing = Some(format!("the global table's topic {topic} is missing"));
                    continue;
                }
            };

            for partition in
                (0..count).map(|index| TopicPartition::new(global.topic.clone(), index))
            {
                let is_cleared = restorer.follow(admin, &partition, store, |store, record| {
                    if let Some(error) = update_global(plan, global, store, record)? {
                        events.push(Event::Skipped(error));
                    }
                    Ok(())
                })?;
                if is_cleared {
                    self.are_loaded = false;
                    are_loaded = false;
                }
                are_loaded &=
                    self.are_loaded || restorer.has_caught_up(admin, &partition, 0, events)?;
            }
        }

        self.are_loaded |= are_loaded && missing.is_none();
        if self.are_loaded {
            // Tasks read only the committed contents.
            self.stores.values_mut().try_for_each(Store::commit)?;
        }

        // Without metadata every topic looks missing.
        let reason = if admin.session().is_ready() {
            missing
        } else {
            None
        };
        self.obstacle.set(reason, events);
        Ok(())
    }
}

/// Applies a record to a global table's store. If the record cannot be deserialised and the error
/// handler skips it, returns `Ok(Some(error))`.
pub(crate) fn update_global(
    plan: &Plan,
    global: &Global,
    store: &mut Store,
    record: ConsumerRecord,
) -> Result<Option<Error>> {
    let Some(source) = plan.topology.nodes[global.source].source() else {
        return Ok(None);
    };
    if record.key.is_none() {
        return Ok(None);
    }

    if let Err(error) = source.reader.timestamp(&record) {
        let error = error.at(RecordMetadata::from_record(&record));
        let is_skipped = plan.settings.skipped.contains(&error.kind());
        return if is_skipped {
            Ok(Some(error))
        } else {
            Err(error)
        };
    }
    store.restore(&record)?;
    Ok(None)
}
