//! [`Attached`]: the terminals and pictures of a playground, of a cluster that is elsewhere.
//!
//! It runs on the wall clock; the past can be viewed but not changed. Tools and an [`Observer`]
//! reach real nodes over links that the driver opens, and the [`Feed`] of the node that served the
//! page triggers each refresh.

mod detail;
mod draft;
mod observer;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use ottla_base::small_map::SmallMap;
use ottla_base::time::{Instant, Timestamp};
use ottla_client::{LinkEffect, LinkEvent, LinkId, Target};
use ottla_node::feed::Feed;
use ottla_node::trace::TraceEvent;
use ottla_protocol::{Str, Uuid};
use ottla_sim::ProcessId;

pub(crate) use self::detail::inspect;
use self::observer::Observer;
use super::{Annotations, Input, Moment, Playground, Sheet, TimelineView, View};

/// The most past views that are kept. Beyond it every second view is dropped.
const PAST_MAX: usize = 600;
/// Moments that are remembered; the oldest go first.
const MOMENTS_MAX: usize = 300;

/// A connection of a program, or without a process id of the observer.
pub type Line = (Option<ProcessId>, LinkId);

/// A playground that shows a real cluster.
#[derive(Clone, Debug)]
pub struct Attached {
    playground: Playground,
    observer: Observer,
    /// The id of the node that served the page.
    node: i32,
    /// The feed of that node has ended.
    is_lost: bool,
    /// Nodes at the other end of programs' links.
    nodes: SmallMap<(ProcessId, LinkId), i32>,
    /// The groups' generations, from the node's feed.
    generations: SmallMap<Str, i32>,
    past: VecDeque<View>,
    /// The index of the past view that is shown; `None` shows the present.
    shown: Option<usize>,
    moments: Vec<Moment>,
    revision: u32,
}

impl Attached {
    /// Creates a playground that shows a real cluster instead of a simulated one. `node` is the id
    /// of the node that served the page, and `wall_start` is the wall-clock start time in ms.
    pub fn new(node: i32, wall_start: Timestamp) -> Self {
        Self {
            playground: Playground::for_remote_cluster(wall_start),
            observer: Observer::default(),
            node,
            is_lost: false,
            nodes: SmallMap::new(),
            generations: SmallMap::new(),
            past: VecDeque::new(),
            shown: None,
            moments: Vec::new(),
            revision: 0,
        }
    }

    /// Passes a user's input to the playground at the current simulated time.
    pub fn input(&mut self, input: Input) {
        self.playground.input(input);
    }

    /// Handles the trace events streamed by the real cluster node to which the playground is
    /// attached. Any event brings the next poll of the cluster's state forward.
    pub fn hear(&mut self, news: Vec<Feed>) {
        let now = Instant(self.playground.now_us());
        self.is_lost &= news.is_empty();
        let mut traces = Vec::new();
        for feed in news {
            let Feed::Happened { event, .. } = feed else {
                continue;
            };
            if let TraceEvent::GroupChanged {
                group,
                generation_id,
                ..
            } = &event
            {
                self.generations.insert(group.clone(), *generation_id);
            }
            traces.push((now, self.node, event));
        }

        if !traces.is_empty() {
            self.observer.hurry(now);
        }
        self.playground.verdicts.hear(&traces);
        self.playground.watcher.hear(&self.playground.world, traces);
    }

    /// Marks the node that served the playground's web page as down, since its event stream has
    /// ended. Other nodes may still run.
    pub fn lose(&mut self) {
        self.is_lost = true;
        self.update_view(self.playground.elsewhere.clone().unwrap_or_default());
    }

    /// Delivers a network event from the real cluster that the playground is attached to. It goes
    /// to `owner`, the playground process that opened the connection. `None` stands for the
    /// background client that polls the cluster's state.
    pub fn arrive(&mut self, (owner, link): Line, event: LinkEvent) {
        let Some(process) = owner else {
            return self
                .observer
                .handle(Instant(self.playground.now_us()), Some(event));
        };
        let line = (process, link);
        if let (LinkEvent::Received(_, frame), Some(node)) = (&event, self.nodes.get(&line)) {
            self.playground.world.see(line, *node, frame, true);
        }

        self.playground.world.arrive(process, event);
        // Collect the output now, or it would wait for the world's next timer.
        self.playground.collect_output_and_moments();
    }

    /// Takes the queued opens, sends and closes for the connections to the real cluster.
    /// [`node_of`](Self::node_of) tells which node a new connection is for.
    pub fn take_effects(&mut self) -> Vec<(Line, LinkEffect)> {
        let own = self.observer.take_effects().into_iter();
        let mut effects: Vec<_> = own
            .map(|effect| ((None, link_of(&effect)), effect))
            .collect();
        for (process, effect) in self.playground.world.take_outside() {
            let line = (process, link_of(&effect));
            match &effect {
                LinkEffect::Open { target, .. } => {
                    _ = self.nodes.insert(line, self.node_of(target));
                }
                LinkEffect::Send { frame, .. } => {
                    if let Some(node) = self.nodes.get(&line) {
                        self.playground.world.see(
                            line,
                            *node,
                            &frame.slice(4.min(frame.len())..),
                            false,
                        );
                    }
                }
                LinkEffect::Close { .. } => {
                    self.nodes.remove(&line);
                }
            }
            effects.push(((Some(process), line.1), effect));
        }
        effects
    }

    /// Returns the id of the node that a connection to `target` should reach. It matches by
    /// address, then by port alone. An unknown address, such as one from a tutorial, gives the node
    /// that served the page.
    pub fn node_of(&self, target: &Target) -> i32 {
        let known = || self.observer.nodes();
        let exact = known().find(|(_, other)| *other == target);
        let found = exact.or_else(|| known().find(|(_, other)| other.port == target.port));
        found.map_or(self.node, |(id, _)| id)
    }

    /// Runs all events up to `now_us`, in µs since the start.
    pub fn advance(&mut self, now_us: u64) {
        self.playground.advance(now_us);
        self.observer.handle(Instant(now_us), None);
        if let Some(view) = self.observer.take_view() {
            self.update_view(view);
        }

        // The simulated world has no events to trigger sampling unless a terminal is busy.
        self.playground.sample();
        let news = self.playground.take_moments();
        if !news.is_empty() {
            self.moments.extend(news);
            self.moments
                .drain(..self.moments.len().saturating_sub(MOMENTS_MAX));
            self.revision += 1;
        }
    }

    /// Returns the time in µs at which the playground, or its observer of the real cluster, next
    /// has work to do.
    #[cfg(test)]
    pub(crate) fn next_event_at(&self) -> Option<u64> {
        let observer = self.observer.deadline().map(|at| at.0);
        self.playground
            .next_event_at()
            .into_iter()
            .chain(observer)
            .min()
    }

    /// Makes a newly polled view the current one, and adds it to the history if it has changed.
    fn update_view(&mut self, mut view: View) {
        view.now_us = self.playground.now_us();
        // The other nodes list a dead broker until its session expires.
        let lost = view
            .brokers
            .iter_mut()
            .filter(|broker| self.is_lost && broker.id == self.node);
        lost.for_each(|own| own.is_running = false);

        for group in &mut view.groups {
            group.generation = self
                .generations
                .get(group.id.as_str())
                .copied()
                .unwrap_or(-1);
        }

        self.playground.watcher.look_at_cluster(&view);
        let is_same = |last: &View| {
            View {
                now_us: view.now_us,
                ..last.clone()
            } == view
        };
        if !self.past.back().is_some_and(is_same) {
            self.past.push_back(view.clone());
            self.revision += 1;
        }

        if self.past.len() > PAST_MAX && self.shown.is_none() {
            let mut at = 0;
            self.past.retain(|_| {
                at += 1;
                at % 2 == 1
            });
        }
        self.playground.elsewhere = Some(view);
    }

    /// Freezes the view of the cluster as it was at `at_us`; a future time selects the latest view.
    /// [`follow`](Self::follow) returns to the live view.
    pub fn seek(&mut self, at_us: u64) {
        self.shown = Some(
            self.past
                .partition_point(|view| view.now_us <= at_us)
                .saturating_sub(1),
        );
    }

    /// Switches from showing an earlier moment back to showing the cluster's current state.
    pub fn follow(&mut self) {
        self.shown = None;
    }

    /// Returns the live view of the cluster, or the past one selected with `seek`. The terminals
    /// are always as they are now.
    pub fn view(&self) -> View {
        let now = self.playground.view();
        match self.shown.and_then(|at| self.past.get(at)) {
            Some(past) => View {
                terminals: now.terminals,
                ..past.clone()
            },
            None => now,
        }
    }

    /// Returns the annotations for the diagram of an attached real cluster. They hold only the
    /// consumer groups' lag statuses, since all others need the internals of simulated brokers.
    pub fn annotations(&self, sheet: Sheet) -> Annotations {
        Annotations {
            verdicts: self.playground.verdicts.view(sheet),
            ..Annotations::default()
        }
    }

    /// Returns the playground that is attached to the real cluster, for state that the cluster's
    /// displayed summary leaves out.
    pub fn playground(&self) -> &Playground {
        &self.playground
    }

    /// Returns a change counter for the recorded history of the attached cluster. The mere passing
    /// of time does not increase it.
    pub fn revision(&self) -> u32 {
        self.revision
    }

    /// Returns the time span and the notable events that the page draws on its timeline.
    pub fn timeline(&self) -> TimelineView {
        TimelineView {
            begins_us: self.past.front().map_or(0, |first| first.now_us),
            ends_us: self.playground.now_us(),
            moments: self.moments.clone(),
            ..TimelineView::default()
        }
    }
}

/// Returns the id of the connection that the effect opens, sends on or closes.
fn link_of(effect: &LinkEffect) -> LinkId {
    match effect {
        LinkEffect::Open { link, .. }
        | LinkEffect::Send { link, .. }
        | LinkEffect::Close { link } => *link,
    }
}

pub(crate) fn name_of_topic(view: &View, id: Uuid) -> Option<String> {
    let id = id.to_string();
    view.topics
        .iter()
        .find(|topic| topic.id == id)
        .map(|topic| topic.name.clone())
}
