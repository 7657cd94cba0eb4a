//! The clients of an application, each a process of the world.

use ottla_base::time::{Instant, Now};
use ottla_client::share_consumer::ShareConsumer;
use ottla_client::{Consumer, LinkEffect, Producer};
use ottla_log::record::Compressors;

use super::Stage;
use crate::{ProcessId, Program, ProgramEvent};

#[derive(Clone, Debug)]
pub enum Client {
    Producer(Producer),
    Consumer(Consumer),
    Share(ShareConsumer),
}

/// The clients share the names of their methods, and no trait.
macro_rules! with_any {
    ($client:expr, $it:ident => $call:expr) => {
        match $client {
            Client::Producer($it) => $call,
            Client::Consumer($it) => $call,
            Client::Share($it) => $call,
        }
    };
}

impl Program for Client {
    /// The application has called the client.
    type Input = ();

    fn handle(&mut self, now: Now, compressors: &Compressors, event: ProgramEvent<()>) {
        match event {
            ProgramEvent::Link(event) => with_any!(self, it => it.handle(now, compressors, event)),
            ProgramEvent::Input(()) | ProgramEvent::Tick => with_any!(self, it => it.tick(now, compressors)),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        with_any!(self, it => it.deadline())
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        with_any!(self, it => it.session().take_effects())
    }
}

impl Stage {
    pub(super) fn share_consumer(&mut self, process: ProcessId) -> &mut ShareConsumer {
        match self.world.program_mut(process) {
            Some(Client::Share(consumer)) => consumer,
            _ => panic!("{process:?} is no share consumer"),
        }
    }

    pub(super) fn producer(&mut self, process: ProcessId) -> &mut Producer {
        match self.world.program_mut(process) {
            Some(Client::Producer(producer)) => producer,
            _ => panic!("{process:?} is no producer"),
        }
    }

    pub(super) fn consumer(&mut self, process: ProcessId) -> &mut Consumer {
        match self.world.program_mut(process) {
            Some(Client::Consumer(consumer)) => consumer,
            _ => panic!("{process:?} is no consumer"),
        }
    }
}
