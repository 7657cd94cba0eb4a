//! The clients of an application, each a process of the world.

use ottla_base::time::{Instant, Now};
use ottla_client::share_consumer::ShareConsumer;
use ottla_client::{Consumer, LinkEffect, Producer, Session};
use ottla_record::Compressors;

use crate::{ProcessId, Program, ProgramEvent, SimDisk, World};

/// A Kafka client that runs as a simulated process: a producer, consumer, share consumer or admin
/// session.
#[derive(Clone, Debug)]
pub enum Client {
    Producer(Producer),
    Consumer(Consumer),
    Share(ShareConsumer),
    Admin(Session),
}

impl Program for Client {
    /// The application has called the client.
    type Input = ();

    fn handle(&mut self, now: Now, compressors: &Compressors, event: ProgramEvent<()>) {
        match event {
            ProgramEvent::Link(event) => match self {
                Self::Producer(producer) => producer.handle(now, compressors, event),
                Self::Consumer(consumer) => consumer.handle(now, compressors, event),
                Self::Share(consumer) => consumer.handle(now, compressors, event),
                Self::Admin(session) => session.handle(now.monotonic, event),
            },
            ProgramEvent::Input(()) | ProgramEvent::Tick => match self {
                Self::Producer(producer) => producer.tick(now, compressors),
                Self::Consumer(consumer) => consumer.tick(now, compressors),
                Self::Share(consumer) => consumer.tick(now, compressors),
                Self::Admin(session) => session.tick(now.monotonic),
            },
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Producer(producer) => producer.deadline(),
            Self::Consumer(consumer) => consumer.deadline(),
            Self::Share(consumer) => consumer.deadline(),
            Self::Admin(session) => session.deadline(),
        }
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        match self {
            Self::Producer(producer) => producer.session().take_effects(),
            Self::Consumer(consumer) => consumer.session().take_effects(),
            Self::Share(consumer) => consumer.session().take_effects(),
            Self::Admin(session) => session.take_effects(),
        }
    }
}

impl World<SimDisk, Client> {
    /// Returns the admin client session that runs in `process`. Panics if there is none.
    pub(crate) fn admin(&mut self, process: ProcessId) -> &mut Session {
        match self.program_mut(process) {
            Some(Client::Admin(session)) => session,
            _ => panic!("{process:?} is no administrator"),
        }
    }

    /// Returns the share consumer that runs as `process`. Panics if there is none.
    pub(crate) fn share_consumer(&mut self, process: ProcessId) -> &mut ShareConsumer {
        match self.program_mut(process) {
            Some(Client::Share(consumer)) => consumer,
            _ => panic!("{process:?} is no share consumer"),
        }
    }

    /// Returns the producer that runs as `process`. Panics if that process is not a producer.
    pub(crate) fn producer(&mut self, process: ProcessId) -> &mut Producer {
        match self.program_mut(process) {
            Some(Client::Producer(producer)) => producer,
            _ => panic!("{process:?} is no producer"),
        }
    }

    /// Returns the consumer that a simulated process runs. Panics if the process is not a consumer.
    pub(crate) fn consumer(&mut self, process: ProcessId) -> &mut Consumer {
        match self.program_mut(process) {
            Some(Client::Consumer(consumer)) => consumer,
            _ => panic!("{process:?} is no consumer"),
        }
    }
}
