//! [`Polls`]: the first record of each `sim consumer`, against its `max.poll.interval.ms`.

use ottla_protocol::{ApiKey, Str};
use ottla_sim::ProcessId;
use ottla_sim::world::Party;

use super::{Axis, Sheet, Sketch};
use crate::Machines;
use crate::headline::truncate_text;
use crate::program::Pace;

/// Consumers that are drawn; the oldest goes first.
const POLLS_MAX: usize = 3;
const HEARTBEATS_MAX: usize = 60;
const TOP: i64 = 22;
const ROW: i64 = 46;

/// The data for a playground diagram that shows how long each simulated consumer took to process
/// its first record, against its `max.poll.interval.ms`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Polls(Vec<PollTimeline>);

/// The playground's timeline of a consumer processing its first polled record: the time spent, the
/// heartbeats sent, and whether it committed.
#[derive(Clone, Debug)]
struct PollTimeline {
    process: ProcessId,
    group: Str,
    pace: Pace,
    at_us: u64,
    /// Since the poll: how long its process has worked, and when it sent heartbeats.
    worked_ms: i64,
    heartbeats_ms: Vec<i64>,
    is_committed: Option<bool>,
}

impl Polls {
    /// Starts timing each `sim consumer` that has just received its first record, for the diagram
    /// of `max.poll.interval.ms`. Call it after every simulation event, so that the start times are
    /// exact.
    pub(crate) fn notice(&mut self, world: &Machines) {
        let now_us = world.now().monotonic.0;
        for (process, program) in world.programs().filter(|(_, program)| program.has_polled()) {
            let is_new = self.0.iter().all(|poll| poll.process < process);
            if let Some((pace, group)) = program.pace.zip(program.group())
                && is_new
            {
                let worked_ms = 0;
                let heartbeats_ms = Vec::new();
                let is_committed = None;
                self.0.push(PollTimeline {
                    process,
                    group,
                    pace,
                    at_us: now_us,
                    worked_ms,
                    heartbeats_ms,
                    is_committed,
                });
            }
        }
        self.0.drain(..self.0.len().saturating_sub(POLLS_MAX));
    }

    /// Updates the playground's diagram of each simulated consumer's processing time against
    /// `max.poll.interval.ms`. A consumer is no longer updated once its commit has succeeded or
    /// failed.
    pub(crate) fn look(&mut self, world: &Machines) {
        for poll in self.0.iter_mut().filter(|poll| poll.is_committed.is_none()) {
            poll.look(world);
        }
    }

    /// Marks the records that the group's running consumers have polled as committed, in the
    /// playground's diagram. Called after the coordinator accepts an offset commit.
    pub(crate) fn commit(&mut self, world: &Machines, group: &str) {
        let running = self
            .0
            .iter_mut()
            .filter(|poll| world.program(poll.process).is_some());
        for poll in running.filter(|poll| *poll.group == *group && poll.is_committed.is_none()) {
            poll.look(world);
            poll.is_committed = Some(true);
        }
    }

    /// Draws each consumer's processing time and heartbeats against its `max.poll.interval.ms`;
    /// `None` if none has polled.
    pub(super) fn draw(&self, sheet: Sheet) -> Option<Sketch> {
        let mut sketch = Sketch::for_sheet(sheet);
        let work_ms = self.0.iter().map(|poll| poll.pace.work_ms).max()?;
        // The axis omits a poll interval so long that it would dwarf the processing time.
        let limits = self
            .0
            .iter()
            .map(|poll| poll.pace.poll_interval_ms)
            .filter(|ms| *ms <= 3 * work_ms);
        let axis = Axis::new(&sketch, 0, limits.fold(work_ms * 5 / 4, i64::max));
        sketch.text(
            "dim",
            0,
            14,
            sheet.localize("poll한 뒤의 시간(초)", "seconds since the poll"),
        );

        sketch.text("group end", sketch.width, 14, "● heartbeat");
        let mut y = TOP;
        for poll in &self.0 {
            poll.draw(&mut sketch, sheet, axis, y);
            y += ROW;
        }

        sketch.axis(axis, y);
        sketch.height = y + 22;
        Some(sketch)
    }
}

impl PollTimeline {
    /// Updates the displayed state of a consumer's poll from the simulation: the time spent
    /// processing, the heartbeats sent, and whether its commit failed.
    fn look(&mut self, world: &Machines) {
        let since_ms = |us: u64| (us.saturating_sub(self.at_us) / 1_000) as i64;
        let worked_ms = since_ms(world.now().monotonic.0).min(self.pace.work_ms);
        if world.program(self.process).is_some() {
            self.worked_ms = worked_ms;
        } else if worked_ms == self.pace.work_ms && self.worked_ms > self.pace.poll_interval_ms {
            // A member that has left its group ends with the failure of its commit.
            self.worked_ms = worked_ms;
            self.is_committed = Some(false);
        }

        for (_, flight) in world
            .present_flights()
            .filter(|(_, flight)| flight.from == Party::Process(self.process))
        {
            let api = flight.question.map(|question| question.api);
            let at_ms = since_ms(flight.sent.0);
            let is_new = at_ms > self.heartbeats_ms.last().copied().unwrap_or(0);
            if api == Some(ApiKey::Heartbeat) && is_new && self.heartbeats_ms.len() < HEARTBEATS_MAX
            {
                self.heartbeats_ms.push(at_ms);
            }
        }
    }

    /// Draws the consumer's processing time as a bar at height `y`, with its heartbeats, its
    /// `max.poll.interval.ms` and the result of its commit.
    fn draw(&self, sketch: &mut Sketch, sheet: Sheet, axis: Axis, y: i64) {
        let start = axis.x(0);
        let limit_ms = self.pace.poll_interval_ms;
        let group = truncate_text(&self.group);
        sketch.text(
            "",
            start,
            y + 15,
            &format!("{group} · max.poll.interval.ms={limit_ms}"),
        );

        let end = axis.x(self.worked_ms);
        let limit = axis.x(limit_ms);
        sketch.rect("window", [start, y + 21, end.min(limit) - start, 18]);
        if end > limit {
            sketch.rect("overrun", [limit, y + 21, end - limit, 18]);
        }
        if limit_ms <= axis.to_ms {
            sketch.path("cross", format!("M{limit} {}v24", y + 18));
        }

        for at_ms in self
            .heartbeats_ms
            .iter()
            .filter(|at_ms| **at_ms <= self.worked_ms)
        {
            sketch.dot("banner", axis.x(*at_ms), y + 30);
        }

        match self.is_committed {
            Some(true) => sketch.text("news", end + 6, y + 35, sheet.localize("커밋", "commit")),
            Some(false) => sketch.text("fault", end + 6, y + 35, sheet.localize("실패", "fails")),
            None => {}
        }
    }
}
