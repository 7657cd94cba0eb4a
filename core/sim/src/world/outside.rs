//! Links that lead out of a world, to nodes that are elsewhere.
//!
//! In an open world, all programs' links lead outside. The world's driver performs their effects
//! and reports their events back.

use bytes::Bytes;
use ottla_base::ids::ConnectionId;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_client::{LinkEffect, LinkEvent, LinkId};

use super::flights::{Flight, Party, PendingRequests};
use super::{ProcessId, Program, ProgramEvent, World};
use crate::Disk;

/// How long a frame is drawn in flight, µs. Its real arrival time is unknown.
const TRAVEL_US: u64 = 2_000;

/// The connections from simulated programs to a real cluster: their pending effects, and the
/// unanswered requests on each.
#[derive(Clone, Debug, Default)]
pub(super) struct ExternalLinks {
    is_open: bool,
    effects: Vec<(ProcessId, LinkEffect)>,
    links: SmallMap<(ProcessId, LinkId), PendingRequests>,
}

impl ExternalLinks {
    /// Diverts a simulated program's network action (open, send or close) to the attached real
    /// cluster. If no real cluster is attached, returns the action for the simulated network to
    /// carry out.
    pub(crate) fn take(&mut self, process: ProcessId, effect: LinkEffect) -> Option<LinkEffect> {
        if !self.is_open {
            return Some(effect);
        }

        match &effect {
            LinkEffect::Open { link, .. } => {
                _ = self
                    .links
                    .insert((process, *link), PendingRequests::default());
            }
            LinkEffect::Close { link } => _ = self.links.remove(&(process, *link)),
            LinkEffect::Send { .. } => {}
        }
        self.effects.push((process, effect));
        None
    }

    /// Closes all of a simulated process's connections to the real cluster that the simulation is
    /// attached to.
    pub(crate) fn leave(&mut self, process: ProcessId) {
        let left: Vec<LinkId> = self
            .links
            .keys()
            .filter(|(own, _)| *own == process)
            .map(|(_, link)| *link)
            .collect();
        for link in left {
            self.take(process, LinkEffect::Close { link });
        }
    }
}

impl<S: Disk, P: Program> World<S, P> {
    /// Makes the simulated client programs connect to a real cluster from now on, instead of to
    /// simulated hosts. The caller must perform the actual network I/O.
    pub fn open_outside(&mut self) {
        self.outside.is_open = true;
    }

    /// Takes the programs' pending opens, sends and closes on connections to real nodes, for the
    /// caller to perform.
    pub fn take_outside(&mut self) -> Vec<(ProcessId, LinkEffect)> {
        std::mem::take(&mut self.outside.effects)
    }

    /// Passes a network event from a real, unsimulated node to the client program `process`. Events
    /// of closed connections are dropped.
    pub fn arrive(&mut self, process: ProcessId, event: LinkEvent) {
        let (LinkEvent::Opened(link) | LinkEvent::Received(link, _) | LinkEvent::Closed(link, _)) =
            &event;
        let key = (process, *link);
        let is_known = match event {
            LinkEvent::Closed(..) => self.outside.links.remove(&key).is_some(),
            _ => self.outside.links.get(&key).is_some(),
        };
        if is_known {
            self.deliver_to_process(process, ProgramEvent::Link(event));
        }
    }

    /// Records a request or response between a playground client and a real node, so that the page
    /// can draw it. `frame` has no length prefix.
    pub fn see(
        &mut self,
        (process, link): (ProcessId, LinkId),
        node: i32,
        frame: &Bytes,
        is_response: bool,
    ) {
        let Some(asked) = self.outside.links.get_mut(&(process, link)) else {
            return;
        };
        self.tally.frames += 1;
        let sent = self.now;
        let client = Party::Process(process);
        let host = Party::Host(node);
        self.flights.begin(self.tally.frames, || Flight {
            from: if is_response { host } else { client },
            to: if is_response { client } else { host },
            connection: ConnectionId(link.0),
            question: if is_response {
                asked.answered(frame)
            } else {
                asked.note(frame)
            },
            is_response,
            sent,
            arrives: Instant(sent.0 + TRAVEL_US),
            is_over: true,
            frame: frame.clone(),
        });
    }
}
