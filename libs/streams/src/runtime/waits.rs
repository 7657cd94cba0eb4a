//! [`Wait`]: what keeps a thread from processing its records right now.

use ottla_base::ids::TopicPartition;
use ottla_protocol::Str;

use super::StreamThread;

/// A merge that stalls for a shorter time is only waiting for the next commit upstream.
const STALL_MS_MIN: i64 = 5_000;

/// A reason why records wait.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// The application with this group feeds an input, and has not committed all of its own input.
    Upstream(Str),
    /// This topic may still deliver older records.
    OlderRecords(Str),
    /// The cluster or a serde is not ready, for this reason.
    Obstacle(String),
}

impl StreamThread {
    /// Returns the reasons why the thread or its tasks are waiting.
    #[doc(hidden)]
    pub fn waits(&self) -> Vec<Wait> {
        let reasons = [
            &self.admin.obstacle,
            &self.member.obstacle,
            &self.globals.obstacle,
        ];
        let reasons = reasons.iter().filter_map(|reason| reason.0.clone());
        let mut waits: Vec<_> = reasons.map(Wait::Obstacle).collect();

        let own_group = &self.plan.settings.application_id;
        for assigned in self.tasks.values().filter(|assigned| assigned.is_running()) {
            if let Some(obstacle) = &assigned.task.obstacle {
                waits.push(Wait::Obstacle(obstacle.cause.to_string()));
            }

            if let Some(stall) = assigned.stall()
                && self.now.monotonic.ms_since(stall.since) >= STALL_MS_MIN
            {
                let TopicPartition { topic, .. } =
                    &assigned.task.inputs.queues[stall.input].partition;
                let wait = match self.watermarks.group_behind(own_group, stall.since) {
                    Some(group) => Wait::Upstream(group),
                    None => Wait::OlderRecords(topic.clone()),
                };
                waits.push(wait);
            }
        }
        waits
    }
}
