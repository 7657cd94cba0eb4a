//! Zombie fencing (KIP-618). The leader fences the producers of a source's earlier tasks, then
//! writes the new task count to the config topic. No new task writes before that record.

use ottla_client::Producer;
use ottla_client::producer::TransactionStatus;

use super::Worker;
use super::checks::expand;
use super::requests::{Ending, Next, Step};
use crate::clients::{ClientKeys, Role, bad_setting, fenced};
use crate::io::{Client, Id};
use crate::rest::{Refusal, Response};
use crate::stores::config;

/// The maximum number of producers that are fenced concurrently.
const FENCED_AT_ONCE: usize = 8;

/// One round of fencing the producers of a source connector's earlier tasks.
#[derive(Clone)]
pub(super) struct Fencing {
    connector: String,
    keys: ClientKeys,
    /// The version of the task configurations that wait for this fencing.
    tasks_version: i64,
    /// The numbers of the tasks that are still to be fenced.
    left: std::ops::Range<i32>,
    producers: Vec<(String, Client<Producer>)>,
}

impl Worker {
    /// Starts fencing the transactional producers of a source connector's earlier tasks. Responds
    /// at once if none is needed, and waits if a round is already under way.
    pub(super) fn begin_fencing(&mut self, name: &str) -> Result<Next, Refusal> {
        let stored = self.connector(name)?;
        if !stored.needs_fencing {
            return Ok(Next::Respond(Response::empty(204)));
        }
        // A second round could fence the tasks that the first has let start.
        if self.pending.values().any(|other| matches!(&other.step, Step::Fencing(it) if it.connector == name))
        {
            return Ok(Next::Wait);
        }
        let earlier = self.stores.state.config.fenced_counts.get(name).copied().unwrap_or(0);
        Ok(Next::Step(Step::Fencing(Fencing {
            connector: name.to_owned(),
            keys: self.settings.client(Role::Admin, &expand(&*self.surroundings, &stored.config)?),
            tasks_version: stored.tasks_version,
            // A single task fences its predecessor itself.
            left: if (earlier, stored.tasks.len()) == (1, 1) { 0..0 } else { 0..earlier },
            producers: Vec::new(),
        })))
    }

    /// Fences the earlier tasks' producers in batches, then writes the task count record. Starts
    /// over if the tasks or the leader have changed.
    pub(super) fn fence(&mut self, id: Id, fencing: &mut Fencing) -> Result<Next, Refusal> {
        let (name, group_id) =
            (&fencing.connector, self.settings.cluster.as_ref().map_or("", |it| &it.group_id));
        for task in fencing.left.by_ref().take(FENCED_AT_ONCE - fencing.producers.len()) {
            let transactional_id = format!("{group_id}-{name}-{task}");
            let client = (id, &*format!("connector-worker-adminclient-{name}"));
            let producer =
                fencing.keys.producer(&mut self.io, client, Some(&transactional_id)).map_err(bad_setting)?;
            fencing.producers.push((transactional_id, producer));
        }
        for (transactional_id, mut producer) in std::mem::take(&mut fencing.producers) {
            producer.receive(&mut self.io);
            producer.transmit(&mut self.io);
            match producer.transaction_status() {
                Some(TransactionStatus::Busy) => fencing.producers.push((transactional_id, producer)),
                Some(TransactionStatus::Failed(error)) => return Err(fenced(&transactional_id, error).into()),
                _ => {
                    producer.disconnect(&mut self.io);
                    self.io.wake();
                }
            }
        }
        if !fencing.left.is_empty() || !fencing.producers.is_empty() || !self.stores.takes_config() {
            return Ok(Next::Wait);
        }
        let stored = self.connector(name)?;
        let has_lost_lead = self.settings.url.is_some() && !self.was_leader;
        if stored.tasks_version != fencing.tasks_version || has_lost_lead {
            return Ok(Next::Step(Step::Begin));
        }
        self.write(vec![config::fenced_count(name, stored.tasks.len())], Ending::Now(Response::empty(204)))
    }
}
