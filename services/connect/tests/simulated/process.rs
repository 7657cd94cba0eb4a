//! The processes of the simulated world.

use std::cell::RefCell;
use std::rc::Rc;

use ottla_base::time::{Instant, Now};
use ottla_client::{Consumer, LinkEffect};
use ottla_connect::worker::{Author, Effect, Input, NamedFile, Surroundings, Worker};
use ottla_connect_api::host::InlineHost;
use ottla_record::Compressors;
use ottla_sim::{Program, ProgramEvent};

#[derive(Clone, Debug)]
pub enum Process {
    Reader(Rc<RefCell<Consumer>>),
    Worker(Rc<RefCell<Shell>>),
}

/// A worker with its plugins.
#[derive(Debug)]
pub struct Shell {
    pub worker: Worker,
    pub host: InlineHost,
    pub frozen_until: Instant,
    pub last_tick: Now,
    pub links: Vec<LinkEffect>,
    /// The effects that the application carries out.
    pub others: Vec<Effect>,
}

pub struct Plain;

impl Surroundings for Plain {
    fn expand(&self, value: &str) -> Result<String, String> {
        Ok(value.to_owned())
    }

    fn allows(&self, _: &NamedFile, _: Author<'_>) -> bool {
        true
    }

    fn secret(&self, length: usize) -> Option<Vec<u8>> {
        Some(vec![7; length])
    }
}

impl Shell {
    fn tick(&mut self, now: Now, compressors: &Compressors) {
        self.last_tick = now;
        while let Some((id, event)) = self.host.poll(now.wall) {
            self.worker.handle(now, Input::Plugin(id, event));
        }
        self.worker.tick(now, compressors);

        for effect in self.worker.take_effects() {
            match effect {
                Effect::Link(effect) => self.links.push(effect),
                Effect::Plugin(id, command) => self.host.send(now.wall, id, command),
                other => self.others.push(other),
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let of_host = self
            .host
            .deadline_ms()
            .map(|ms| self.last_tick.monotonic.plus_ms(ms - self.last_tick.wall));
        Some(
            self.worker
                .deadline()
                .into_iter()
                .chain(of_host)
                .min()?
                .max(self.frozen_until),
        )
    }
}

impl Program for Process {
    type Input = Input;

    fn handle(&mut self, now: Now, compressors: &Compressors, event: ProgramEvent<Input>) {
        match (self, event) {
            (Self::Reader(reader), ProgramEvent::Link(event)) => {
                reader.borrow_mut().handle(now, compressors, event);
            }
            (Self::Reader(reader), _) => reader.borrow_mut().tick(now, compressors),
            (Self::Worker(shell), event) => {
                let mut shell = shell.borrow_mut();
                match event {
                    ProgramEvent::Link(event) => shell.worker.handle(now, Input::Link(event)),
                    ProgramEvent::Input(input) => shell.worker.handle(now, input),
                    _ => {}
                }
                if shell.frozen_until <= now.monotonic {
                    shell.tick(now, compressors);
                }
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Reader(reader) => reader.borrow().deadline(),
            Self::Worker(shell) => shell.borrow().deadline(),
        }
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        match self {
            Self::Reader(reader) => reader.borrow_mut().session().take_effects(),
            Self::Worker(shell) => std::mem::take(&mut shell.borrow_mut().links),
        }
    }
}
