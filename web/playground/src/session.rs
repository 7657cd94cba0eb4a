//! [`Session`]: a playground whose time can be wound back.
//!
//! A session is its seed and its inputs with their instants. Checkpoints, which share what has not
//! changed since, make every instant near. An input in the past begins another branch; the one
//! before is kept and can be returned to.

mod handover;

use std::rc::Rc;

use serde::{Deserialize, Serialize};

pub use self::handover::Handover;
use super::{
    Branches, Event, Input, Moment, MomentKind, NodeLayout, Playground, Recorded, Recording, View,
};

/// The most checkpoints of a branch. Beyond it every second one is dropped.
const CHECKPOINTS_MAX: usize = 64;
/// The shortest interval between checkpoints, in virtual µs.
const CHECKPOINT_US: u64 = 1_000_000;
/// The newest other branches that keep their checkpoints. An older one is replayed when it is
/// chosen.
const NEAR_BRANCHES_MAX: usize = 3;
/// Moments that a branch keeps; the oldest go first.
const MOMENTS_MAX: usize = 300;

/// A playground with its recorded inputs, so that it can be rewound and replayed. A new input after
/// a rewind starts another branch of the timeline.
#[derive(Clone, Debug)]
pub struct Session {
    seed: u64,
    playground: Playground,
    branch: Branch,
    /// Inputs of the branch that have happened.
    position: usize,
    others: Vec<Branch>,
    /// The time and the trace hash that the session's link has recorded.
    expected_hash: Option<(u64, u64)>,
    is_otherwise: bool,
    revision: u32,
}

/// One history of a playground session: the user's inputs, the notable events, and the checkpoints
/// for rewinding. New input after a rewind starts another branch.
#[derive(Clone, Debug, Default)]
struct Branch {
    inputs: Vec<Recorded>,
    moments: Vec<Moment>,
    checkpoints: Vec<Checkpoint>,
    forked_us: u64,
    /// How far it has run.
    ends_us: u64,
}

/// A snapshot of the playground, from which later inputs can be replayed.
#[derive(Clone, Debug)]
struct Checkpoint {
    at_us: u64,
    position: usize,
    playground: Rc<Playground>,
}

/// The contents of the playground's timeline: the simulation's time span, its notable events, and
/// the alternative histories that branch off it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineView {
    /// Where it begins, virtual µs.
    pub begins_us: u64,
    /// How far this branch has run.
    pub ends_us: u64,
    /// The events on the timeline, in order.
    pub moments: Vec<Moment>,
    /// Other branches: where they part from this one or an older one, and how far they have run.
    pub others: Vec<(u64, u64)>,
    /// The link was made by another build, and its inputs have another result here.
    pub is_otherwise: bool,
}

impl Session {
    /// Starts a playground session with a new simulated cluster and no recorded inputs. `seed`
    /// determines the simulation's random choices.
    pub fn new(seed: u64) -> Self {
        Self::begin(seed, Playground::new(seed), Vec::new())
    }

    /// Starts a session on the nodes of `layout`, which its recordings name as their first input.
    pub fn with_nodes(seed: u64, layout: NodeLayout) -> Self {
        let playground = Playground::with_nodes(seed, layout);
        let first = Recorded {
            at_us: playground.now_us(),
            input: Input::Nodes(layout),
        };
        Self::begin(seed, playground, vec![first])
    }

    /// Starts a session on a playground for which `inputs` have been applied.
    fn begin(seed: u64, playground: Playground, inputs: Vec<Recorded>) -> Self {
        let now_us = playground.now_us();
        let mut session = Self {
            seed,
            playground,
            position: inputs.len(),
            branch: Branch {
                inputs,
                ends_us: now_us,
                ..Branch::default()
            },
            others: Vec::new(),
            expected_hash: None,
            is_otherwise: false,
            revision: 0,
        };
        session.maybe_checkpoint();
        session
    }

    /// Creates a session that replays a recording from its start. [`Session::ends_us`] gives the
    /// time at which the recording ends.
    pub fn replay(recording: Recording) -> Self {
        let mut session = match recording.inputs.first().map(|first| &first.input) {
            Some(Input::Nodes(layout @ NodeLayout::Separate(_))) => {
                Self::with_nodes(recording.seed, *layout)
            }
            _ => Self::new(recording.seed),
        };
        session.branch.ends_us = recording.at_us.max(session.now_us());
        session.branch.inputs = recording.inputs;
        session.expected_hash = recording.hash.map(|hash| (recording.at_us, hash));
        session
    }

    /// Encodes the session for a link, which opens at the current time. What a rewind has put in
    /// the future becomes another branch.
    pub fn link(&mut self) -> String {
        let current = self.record();
        let mut others = self.other_branches();
        if self.now_us() < self.ends_us() {
            others.push((self.now_us(), self.inputs()));
        }
        Branches { current, others }.to_text()
    }

    /// Returns the inputs of all branches.
    pub fn branches(&self) -> Branches {
        Branches {
            current: self.inputs(),
            others: self.other_branches(),
        }
    }

    /// Returns the inputs of the branches that were left, each with the time of its fork.
    pub fn other_branches(&self) -> Vec<(u64, Recording)> {
        let others = self.others.iter();
        others
            .map(|other| (other.forked_us, other.recording(self.seed)))
            .collect()
    }

    /// Lists the visitor's files that sharing a [`link`](Self::link) to this session would reveal.
    /// This includes deleted files, since the link holds the session's whole history.
    pub fn shared_files(&self) -> Vec<String> {
        let mut paths = Vec::new();
        for recorded in self
            .others
            .iter()
            .chain([&self.branch])
            .flat_map(|branch| &branch.inputs)
        {
            if let Input::Files { changes, .. } = &recorded.input {
                paths.extend(changes.iter().map(|(path, _)| path.clone()));
            }
        }

        paths.sort();
        paths.dedup();
        paths
    }

    /// Decodes a session from the URL text that `link` produces, positioned at its start; `None` if
    /// it is invalid. Other branches are replayed only when chosen.
    pub fn from_link(text: &str) -> Option<Self> {
        Branches::from_text(text).map(Self::from_branches)
    }

    fn from_branches(Branches { current, others }: Branches) -> Self {
        let mut session = Self::replay(current);
        for (forked_us, Recording { inputs, at_us, .. }) in others {
            session.others.push(Branch {
                inputs,
                moments: Vec::new(),
                checkpoints: session.branch.checkpoints.clone(),
                forked_us,
                ends_us: at_us.max(session.now_us()),
            });
        }
        session
    }

    /// Predicts the virtual time, in µs, at which a partition's leader next changes, by running a
    /// copy of the simulation ahead. Returns `None` if none changes by `until_us`.
    pub fn next_election(&self, until_us: u64) -> Option<u64> {
        let mut ahead = self.clone();
        while ahead.advance_to_moment(until_us) {
            let mut news = ahead
                .branch
                .moments
                .iter()
                .filter(|moment| moment.at_us == ahead.now_us());
            if news.any(|moment| matches!(moment.event, Some(Event::Elected { .. }))) {
                return Some(ahead.now_us());
            }
        }
        None
    }

    /// Returns a recording of all inputs on the session's current timeline. After a rewind, that
    /// includes the inputs that lie in the future.
    pub fn inputs(&self) -> Recording {
        self.branch.recording(self.seed)
    }

    /// Returns how many of the recorded [`Session::inputs`] have been applied so far.
    pub fn position(&self) -> usize {
        self.position
    }

    /// Returns a recording of the session's seed and user inputs so far, from which the session can
    /// be replayed.
    pub fn record(&mut self) -> Recording {
        // Run the events that are due now, because a replay up to this instant runs them too.
        self.run(self.now_us());
        let inputs = self
            .branch
            .inputs
            .iter()
            .take(self.position)
            .cloned()
            .collect();
        Recording {
            seed: self.seed,
            inputs,
            at_us: self.now_us(),
            hash: Some(self.playground.trace_hash()),
        }
    }

    /// Returns the simulated time since the session began, in microseconds.
    pub fn now_us(&self) -> u64 {
        self.playground.now_us()
    }

    /// Returns the furthest virtual time, in µs, that the session's current timeline has reached.
    /// After a rewind it is later than the current time.
    pub fn ends_us(&self) -> u64 {
        self.branch.ends_us
    }

    /// Takes a snapshot for the page to draw.
    pub fn view(&self) -> View {
        self.playground.view()
    }

    /// Returns the playground at the session's current time, for details that the view lacks.
    pub fn playground(&self) -> &Playground {
        &self.playground
    }

    /// Returns a change counter for the session's timeline, by which a caller can tell that its
    /// copy is stale. The mere passing of simulated time does not increase it.
    pub fn revision(&self) -> u32 {
        self.revision
    }

    /// Returns the data for drawing the session's timeline: its start and end, its notable events,
    /// and the time spans of its other branches.
    pub fn timeline(&self) -> TimelineView {
        TimelineView {
            begins_us: self
                .branch
                .checkpoints
                .first()
                .map_or(0, |first| first.at_us),
            ends_us: self.branch.ends_us,
            moments: self.branch.moments.clone(),
            others: self
                .others
                .iter()
                .map(|branch| (branch.forked_us, branch.ends_us))
                .collect(),
            is_otherwise: self.is_otherwise,
        }
    }

    /// Applies and records a user's input at the current time. After a rewind, this starts a new
    /// branch of the timeline.
    pub fn input(&mut self, input: Input) {
        self.fork();
        // Due events run before the input, as they do in a replay.
        self.playground.advance(self.now_us());
        self.branch.inputs.push(Recorded {
            at_us: self.now_us(),
            input: input.clone(),
        });
        self.position += 1;
        self.playground.input(input);
        self.collect_moments();
    }

    /// Rewinds to just before the last typed line, key press or file save, and discards that input
    /// and all later ones. The first `setup` inputs and the start of a lesson cannot be undone.
    /// Returns false if there is nothing to undo.
    pub fn undo(&mut self, setup: usize) -> bool {
        let done = self
            .branch
            .inputs
            .iter()
            .enumerate()
            .take(self.position)
            .skip(setup)
            .rev();
        let mut own = done.take_while(|(_, done)| !matches!(done.input, Input::Learn { .. }));
        let Some((position, &Recorded { at_us, .. })) =
            own.find(|(_, done)| done.input.can_be_undone())
        else {
            return false;
        };

        self.branch.inputs.truncate(position);
        self.branch.moments.retain(|moment| moment.at_us < at_us);
        let earlier = self
            .branch
            .checkpoints
            .partition_point(|checkpoint| checkpoint.at_us < at_us);
        self.branch.checkpoints.truncate(earlier.max(1));
        self.branch.ends_us = at_us;
        self.expected_hash = None;
        self.restore(at_us);
        self.run(at_us);
        self.revision += 1;
        true
    }

    /// Discards the session's recorded future after a rewind, so that new input continues from the
    /// current time. If that future had any inputs or notable events, it is first saved as another
    /// branch.
    pub fn fork(&mut self) {
        let now_us = self.now_us();
        if now_us >= self.branch.ends_us {
            return;
        }

        let has_more = |moment: &Moment| moment.at_us > now_us;
        if self.position < self.branch.inputs.len() || self.branch.moments.iter().any(has_more) {
            self.others.push(Branch {
                forked_us: now_us,
                ..self.branch.clone()
            });
            for far in self.others.iter_mut().rev().skip(NEAR_BRANCHES_MAX) {
                far.checkpoints.truncate(1);
            }
        }

        self.branch.inputs.truncate(self.position);
        self.branch.moments.retain(|moment| moment.at_us <= now_us);
        self.branch
            .checkpoints
            .retain(|checkpoint| checkpoint.at_us <= now_us);
        self.branch.ends_us = now_us;
        self.expected_hash = None;
        self.revision += 1;
    }

    /// Switches to the saved timeline branch with index `other`, and moves to its end. The current
    /// branch is saved at that index.
    pub fn switch(&mut self, other: usize) {
        let Some(other) = self.others.get_mut(other) else {
            return;
        };
        let forked_us = other.forked_us;
        std::mem::swap(&mut self.branch, other);
        other.forked_us = forked_us;
        self.expected_hash = None;
        self.restore(self.branch.ends_us);
        self.seek(self.branch.ends_us);
    }

    /// Runs all events and recorded inputs up to `until_us`.
    pub fn advance(&mut self, until_us: u64) {
        while self.now_us() < until_us {
            let next = self
                .branch
                .checkpoints
                .last()
                .map_or(0, |last| last.at_us + self.checkpoint_us());
            let until_us = if next > self.now_us() {
                until_us.min(next)
            } else {
                until_us
            };
            self.run(until_us);
            self.maybe_checkpoint();
        }
    }

    /// Advances the playground to `until_us`, replaying the recorded inputs on the way.
    fn run(&mut self, until_us: u64) {
        while let Some(next) = self
            .branch
            .inputs
            .get(self.position)
            .filter(|next| next.at_us <= until_us)
        {
            self.playground.advance(next.at_us);
            self.playground.input(next.input.clone());
            self.position += 1;
        }

        // Only the engine that takes over can judge a link that needs the parts.
        let is_whole = self.missed_parts() == 0;
        if let Some((at_us, hash)) = self
            .expected_hash
            .take_if(|(at_us, _)| is_whole && *at_us <= until_us)
        {
            self.playground.advance(at_us);
            self.is_otherwise = hash != self.playground.trace_hash();
            self.revision += 1;
        }
        self.playground.advance(until_us);
        self.collect_moments();
    }

    /// Advances the simulation to the time of its next event, and runs all events at that time.
    pub fn step(&mut self) {
        if let Some(at_us) = self.next_at() {
            self.run(at_us);
        }
    }

    /// Returns the time of the next event or recorded input.
    fn next_at(&self) -> Option<u64> {
        let recorded = self.branch.inputs.get(self.position).map(|next| next.at_us);
        self.playground
            .next_event_at()
            .into_iter()
            .chain(recorded)
            .min()
    }

    /// Runs until the next timeline event other than a command, such as an election or a fault, or
    /// up to `until_us`. Returns whether there was one.
    pub fn advance_to_moment(&mut self, until_us: u64) -> bool {
        while self.now_us() < until_us {
            let since_us = self.now_us();
            let next = self.next_at().unwrap_or(until_us).max(since_us + 1);
            self.advance(next.min(until_us));
            let is_news = |moment: &&Moment| {
                moment.at_us <= self.now_us() && moment.kind != MomentKind::Command
            };
            let later = self
                .branch
                .moments
                .iter()
                .rev()
                .take_while(|moment| moment.at_us > since_us);
            if later.filter(is_news).count() > 0 {
                return true;
            }
        }
        false
    }

    /// Rewinds or advances the simulation to the virtual time `at_us`, at most to the end of the
    /// current timeline.
    pub fn seek(&mut self, at_us: u64) {
        let at_us = at_us.min(self.branch.ends_us);
        let is_on_the_way =
            |checkpoint: &Checkpoint| checkpoint.at_us > self.now_us() && checkpoint.at_us <= at_us;
        if at_us < self.now_us() || self.branch.checkpoints.iter().any(is_on_the_way) {
            self.restore(at_us);
        }
        self.advance(at_us);
        self.revision += 1;
    }

    /// Restores the simulation to its last checkpoint at or before `at_us`, in simulated
    /// microseconds.
    fn restore(&mut self, at_us: u64) {
        let mut checkpoints = self.branch.checkpoints.iter();
        let first = checkpoints.clone().next();
        if let Some(checkpoint) = checkpoints
            .rfind(|checkpoint| checkpoint.at_us <= at_us)
            .or(first)
        {
            self.playground = (*checkpoint.playground).clone();
            self.position = checkpoint.position;
        }
    }

    /// Moves the playground's new timeline events to the current branch. Events that are only being
    /// replayed after a rewind are not added again.
    fn collect_moments(&mut self) {
        let moments = &mut self.branch.moments;
        let before = moments.len();
        let known_us = moments.last().map_or(0, |last| last.at_us);
        for moment in self.playground.take_moments() {
            if moment.at_us >= known_us && !moments.contains(&moment) {
                moments.push(moment);
            }
        }

        if self.branch.moments.len() > before {
            self.revision += 1;
            let surplus = self.branch.moments.len().saturating_sub(MOMENTS_MAX);
            self.branch.moments.drain(..surplus);
        }
        self.branch.ends_us = self.branch.ends_us.max(self.now_us());
    }

    /// Returns the virtual time between the snapshots that the session keeps for rewinding. The
    /// interval grows with the session's length.
    fn checkpoint_us(&self) -> u64 {
        (self.branch.ends_us / (CHECKPOINTS_MAX as u64 / 2)).max(CHECKPOINT_US)
    }

    /// Saves a copy of the playground's state for rewinding, if one is due.
    fn maybe_checkpoint(&mut self) {
        let now_us = self.now_us();
        let last = self.branch.checkpoints.last();
        if last.is_some_and(|last| now_us < last.at_us + self.checkpoint_us()) {
            return;
        }

        if self.branch.checkpoints.len() == CHECKPOINTS_MAX {
            let mut at = 0;
            self.branch.checkpoints.retain(|_| {
                at += 1;
                at % 2 == 1
            });
        }

        let playground = Rc::new(self.playground.clone());
        self.branch.checkpoints.push(Checkpoint {
            at_us: now_us,
            position: self.position,
            playground,
        });
    }
}

impl Branch {
    fn recording(&self, seed: u64) -> Recording {
        Recording {
            seed,
            inputs: self.inputs.clone(),
            at_us: self.ends_us,
            hash: None,
        }
    }
}

impl Input {
    /// Tells whether this input is the typed command `undo`, which requests [`Session::undo`].
    pub fn is_undo(&self) -> bool {
        matches!(self, Self::Line { text, .. } if text.trim() == "undo")
    }

    /// Tells whether `undo` can take back this input. It cannot take back `undo`, `clear`, opening
    /// a terminal, or input from Python or the user's files.
    fn can_be_undone(&self) -> bool {
        match self {
            Self::Line { text, .. } | Self::OldLine { text, .. } => {
                !["undo", "clear"].contains(&text.trim())
            }
            other => !matches!(
                other,
                Self::OpenTerminal { .. }
                    | Self::Python { .. }
                    | Self::Files { .. }
                    | Self::Nodes(_)
            ),
        }
    }
}

#[cfg(test)]
mod tests;
