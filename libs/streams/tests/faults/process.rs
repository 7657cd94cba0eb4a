//! The processes of the simulated world.

use std::cell::RefCell;
use std::rc::Rc;

use ottla_base::time::{Instant, Now};
use ottla_client::{Consumer, LinkEffect, Producer};
use ottla_record::Compressors;
use ottla_sim::{Program, ProgramEvent};
use ottla_streams::runtime::StreamThread;

#[derive(Clone, Debug)]
pub enum Process {
    Feeder(Rc<RefCell<Producer>>),
    Reader(Rc<RefCell<Consumer>>),
    Instance {
        thread: Rc<RefCell<StreamThread>>,
        frozen_until: Instant,
    },
}

impl Program for Process {
    /// The test has called the client.
    type Input = ();

    fn handle(&mut self, now: Now, compressors: &Compressors, event: ProgramEvent<()>) {
        let event = if let ProgramEvent::Link(event) = event {
            Some(event)
        } else {
            None
        };
        match (self, event) {
            (Self::Feeder(it), Some(event)) => it.borrow_mut().handle(now, compressors, event),
            (Self::Feeder(it), None) => it.borrow_mut().tick(now, compressors),
            (Self::Reader(it), Some(event)) => it.borrow_mut().handle(now, compressors, event),
            (Self::Reader(it), None) => it.borrow_mut().tick(now, compressors),
            (
                Self::Instance {
                    thread,
                    frozen_until,
                },
                event,
            ) => {
                event
                    .into_iter()
                    .for_each(|event| thread.borrow_mut().receive(event));
                if *frozen_until <= now.monotonic {
                    thread.borrow_mut().tick(now, compressors);
                }
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Feeder(it) => it.borrow().deadline(),
            Self::Reader(it) => it.borrow().deadline(),
            Self::Instance {
                thread,
                frozen_until,
            } => Some(thread.borrow().deadline()?.max(*frozen_until)),
        }
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        match self {
            Self::Feeder(it) => it.borrow_mut().session().take_effects(),
            Self::Reader(it) => it.borrow_mut().session().take_effects(),
            Self::Instance { thread, .. } => thread.borrow_mut().take_effects(),
        }
    }
}
