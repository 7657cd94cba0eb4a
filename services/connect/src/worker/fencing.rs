//! Zombie fencing (KIP-618). The leader fences the producers of a source's earlier tasks, then
//! writes the new task count to the config topic. No new task writes before that record.

use ottla_client::Producer;
use ottla_client::producer::TransactionStatus;

use super::Worker;
use super::requests::{ResponseCondition, Step, StepOutcome};
use crate::clients::{ClientRole, ClientSettings, setting_error, transaction_error};
use crate::io::{Client, Id};
use crate::rest::{Response, RestError};
use crate::stores::config;

/// The maximum number of producers that are fenced concurrently.
const FENCED_AT_ONCE: usize = 8;

/// One round of fencing the producers of a source connector's earlier tasks.
#[derive(Clone)]
pub(super) struct Fencing {
    connector: String,
    keys: ClientSettings,
    /// The version of the task configurations that wait for this fencing.
    tasks_version: i64,
    /// The numbers of the tasks that are still to be fenced.
    left: std::ops::Range<i32>,
    producers: Vec<(String, Client<Producer>)>,
}

impl Worker {
    /// Starts fencing the transactional producers of a source connector's earlier tasks. The
    /// request is answered at once if no fencing is needed. It waits if this connector's producers
    /// are already being fenced.
    pub(super) fn begin_fencing(&mut self, name: &str) -> Result<StepOutcome, RestError> {
        let stored = self.connector(name)?;
        if !stored.needs_fencing {
            return Ok(StepOutcome::Respond(Response::empty(204)));
        }

        // A second round could fence the tasks that the first has let start.
        if self
            .pending
            .values()
            .any(|other| matches!(&other.step, Step::Fencing(fencing) if fencing.connector == name))
        {
            return Ok(StepOutcome::Wait);
        }

        let earlier = self
            .stores
            .state
            .config
            .fenced_counts
            .get(name)
            .copied()
            .unwrap_or(0);
        Ok(StepOutcome::Step(Step::Fencing(Fencing {
            connector: name.to_owned(),
            keys: self
                .settings
                .client_settings(ClientRole::Admin, &self.expand_stored(&stored.config)?),
            tasks_version: stored.tasks_version,
            // A single task fences its predecessor itself.
            left: if (earlier, stored.tasks.len()) == (1, 1) {
                0..0
            } else {
                0..earlier
            },
            producers: Vec::new(),
        })))
    }

    /// Fences the transactional producers of a connector's previous tasks, a limited number at a
    /// time. Then writes the new task count to the config topic. Starts over if the tasks or the
    /// leader have changed.
    pub(super) fn fence(
        &mut self,
        id: Id,
        fencing: &mut Fencing,
    ) -> Result<StepOutcome, RestError> {
        let name = &fencing.connector;
        let group_id = self
            .settings
            .cluster
            .as_ref()
            .map_or("", |cluster| &cluster.group_id);

        for task in fencing
            .left
            .by_ref()
            .take(FENCED_AT_ONCE - fencing.producers.len())
        {
            let transactional_id = format!("{group_id}-{name}-{task}");
            let client_id = format!("connector-worker-adminclient-{name}");
            let producer = fencing
                .keys
                .producer(&mut self.io, id, &client_id, Some(&transactional_id))
                .map_err(setting_error)?;
            fencing.producers.push((transactional_id, producer));
        }

        for (transactional_id, mut producer) in std::mem::take(&mut fencing.producers) {
            producer.receive(&mut self.io);
            producer.transmit(&mut self.io);
            match producer.transaction_status() {
                Some(TransactionStatus::Busy) => {
                    fencing.producers.push((transactional_id, producer));
                }
                Some(TransactionStatus::Failed(error)) => {
                    return Err(transaction_error(&transactional_id, error).into());
                }
                _ => {
                    producer.disconnect(&mut self.io);
                    self.io.wake();
                }
            }
        }

        if !fencing.left.is_empty() || !fencing.producers.is_empty() || !self.stores.takes_config()
        {
            return Ok(StepOutcome::Wait);
        }

        let stored = self.connector(name)?;
        let has_lost_lead = self.settings.url.is_some() && !self.was_leader;
        if stored.tasks_version != fencing.tasks_version || has_lost_lead {
            return Ok(StepOutcome::Step(Step::Begin));
        }

        self.write_config(
            vec![config::task_count_entry(name, stored.tasks.len())],
            ResponseCondition::Now(Response::empty(204)),
        )
    }
}
