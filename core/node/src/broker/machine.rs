//! The interface between a node's machines and the shell that drives them.
//!
//! A machine takes one closed enum of events and pushes effects into a sink that the driver lends
//! it. It never waits, and it never calls another machine: it tells it something, and the driver
//! delivers.

use ottla_base::time::Instant;
use ottla_log::LogStore;

use super::Message;
use crate::controller::{ControllerEvent, MetadataReplica};
use crate::effect;
pub use crate::effect::{Chunk, Frame, LinkOwner, SyncCompletion, SyncOutcome, SyncTarget, Waiter};
use crate::zookeeper::{ZooKeeper, ZooKeeperEvent};

/// All that a machine of a node may touch while it handles one event.
pub type Cx<'a, S> = effect::Cx<'a, S, Message<S>>;
/// An action that a node's machine asks its driver to perform.
pub type Effect<S> = effect::Effect<S, Message<S>>;
/// The sink for a node's effects.
pub type Effects<S> = effect::Effects<S, Message<S>>;

/// A state machine driven by events.
pub trait Machine<S: LogStore> {
    /// The enum of the machine's inputs.
    type Event;

    /// Handles one event addressed to this state machine, and queues the resulting effects in `cx`.
    fn handle(&mut self, cx: &mut Cx<'_, S>, event: Self::Event);

    /// Returns the time at which the machine needs its next tick, if any. The driver sends it no
    /// earlier.
    fn deadline(&self) -> Option<Instant>;
}

impl<S: LogStore> Machine<S> for MetadataReplica<S> {
    type Event = ControllerEvent;

    fn handle(&mut self, cx: &mut Cx<'_, S>, event: ControllerEvent) {
        self.handle(cx, event);
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline()
    }
}

impl<S: LogStore> Machine<S> for ZooKeeper<S> {
    type Event = ZooKeeperEvent;

    fn handle(&mut self, cx: &mut Cx<'_, S>, event: ZooKeeperEvent) {
        self.handle(cx, event);
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline()
    }
}
