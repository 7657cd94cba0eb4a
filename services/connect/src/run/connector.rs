//! A running connector: the worker has the leader store the configurations of its tasks.

use std::sync::Arc;

use ottla_base::backoff::Backoff;
use ottla_base::time::Instant;
use ottla_connect_api::host::Command;
use ottla_connect_api::{Error, ErrorKind, Properties, Result};

use super::RunContext;
use crate::rest::Operation;
use crate::stores::Stores;

const BACKOFF: Backoff = Backoff::from_ms(250, 60_000);
/// The minimum interval between notifying a connector of new offsets.
const OFFSETS_INTERVAL_MS: i64 = 1_000;

/// A sender of a running connector's task configurations to the leading worker. It retries until
/// they appear in the config store.
#[derive(Clone)]
pub(super) struct TaskConfigPublisher {
    /// The connector's configuration with its placeholders. `expanded` has them resolved.
    stored: Arc<Properties>,
    expanded: Properties,
    tasks: Option<Vec<Properties>>,
    /// The version of the stored task configurations, once they match `tasks`.
    published: Option<i64>,
    is_asking: bool,
    attempts: u32,
    not_before: Instant,
    /// The offset store's change count at the last notification, and the earliest time of the next.
    offsets_told: (u64, Instant),
    /// The config store's offset at the last tick.
    config_offset: Option<i64>,
}

impl TaskConfigPublisher {
    /// Creates the publisher of a connector's task configurations. `stored` is the connector's
    /// configuration with config providers' placeholders, and `expanded` has them resolved.
    pub(super) fn new(stored: Arc<Properties>, expanded: Properties) -> Self {
        Self {
            stored,
            expanded,
            tasks: None,
            published: None,
            is_asking: false,
            attempts: 0,
            not_before: Instant(0),
            offsets_told: (0, Instant(0)),
            config_offset: None,
        }
    }

    /// Returns whether the connector's task configurations have been seen in the config store.
    pub(super) fn has_published(&self) -> bool {
        self.published.is_some()
    }

    /// Tells whether the stores have configurations or offsets that no tick has handled yet.
    pub(super) fn is_behind(&self, stores: &Stores) -> bool {
        self.config_offset != Some(stores.state.config.offset)
            || self.offsets_told.0 != stores.state.offsets.changes
    }

    /// Stores the task configurations that the connector has generated, to be sent to the leader.
    /// Secrets resolved by config providers are changed back to their `${…}` placeholders, since
    /// they must not reach the config topic.
    pub(super) fn take(&mut self, mut tasks: Vec<Properties>) {
        for (key, stored) in self
            .stored
            .iter()
            .filter(|(key, stored)| self.expanded.get(*key) != Some(*stored))
        {
            for value in tasks.iter_mut().filter_map(|task| task.get_mut(key)) {
                value.clone_from(stored);
            }
        }

        self.tasks = Some(tasks);
        self.published = None;
        self.attempts = 0;
        self.not_before = Instant(0);
    }

    /// Sends the connector its stored source offsets when the store has changed, at most once per
    /// `OFFSETS_INTERVAL_MS`.
    fn send_offsets(&mut self, scope: &mut RunContext<'_>) {
        let store = &scope.stores.state.offsets;
        if store.changes != self.offsets_told.0 && scope.io.is_due(self.offsets_told.1) {
            self.offsets_told = (store.changes, scope.io.after_ms(OFFSETS_INTERVAL_MS));
            if let Some(offsets) = store
                .of(&scope.job.connector)
                .list()
                .ok()
                .filter(|offsets| !offsets.is_empty())
            {
                scope.send_command(Command::Committed(offsets));
            }
        }
    }

    /// Asks the leader to store the connector's task configurations, and retries with backoff until
    /// they are stored. Also passes new offsets to the connector.
    pub(super) fn tick(&mut self, scope: &mut RunContext<'_>) -> Result<()> {
        self.config_offset = Some(scope.stores.state.config.offset);
        self.send_offsets(scope);
        if let Some(Ok(response)) = scope.io.take_response(scope.id) {
            self.is_asking = false;
            match response.refusal() {
                Some(why) if response.status == 413 => {
                    return Err(Error::new(ErrorKind::Setting, why));
                }
                Some(why) => tracing::warn!(
                    "the tasks of {} are not stored yet: {why}",
                    scope.job.title()
                ),
                None => {}
            }
        }

        let stored = scope
            .stores
            .state
            .config
            .connectors
            .get(&scope.job.connector);
        let Some((stored, tasks)) = stored.zip(self.tasks.as_ref()) else {
            return Ok(());
        };
        if self.is_asking || self.published == Some(stored.tasks_version) {
            return Ok(());
        }

        // Converters and transforms come from the connector's configuration, so that counts too.
        if stored.applied.as_ref() == Some(&self.stored)
            && stored.tasks.iter().map(|task| &**task).eq(tasks)
        {
            self.published = Some(stored.tasks_version);
            self.attempts = 0;
            scope.io.wake();
        } else if scope.io.is_due(self.not_before) {
            scope.requests.push((
                scope.id,
                Operation::PutTasks(scope.job.connector.clone(), tasks.clone()),
            ));
            self.not_before = scope.io.after_ms(BACKOFF.pause_ms(self.attempts));
            self.is_asking = true;
            self.attempts += 1;
        }
        Ok(())
    }
}
