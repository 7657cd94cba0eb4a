//! [`Handover`]: a session on its way to an engine that has the parts.

use std::rc::Rc;

use serde::{Deserialize, Serialize};

use super::Session;
use crate::Branches;
use crate::parts::Parts;

/// An export of a playground session: its recorded inputs, alternative timelines and current time.
/// It is replayed when the page switches to the build of the simulator that includes Connect and
/// SQL.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Handover {
    branches: Branches,
    now_us: u64,
    expected_hash: Option<(u64, u64)>,
}

impl Session {
    /// Adds the optional Connect and SQL implementations to the playground session and all its
    /// checkpoints. The session must not have needed Connect or SQL before this call.
    #[must_use]
    pub fn with_parts(mut self, parts: Option<Box<dyn Parts>>) -> Self {
        let branches = self.others.iter_mut().chain([&mut self.branch]);
        for checkpoint in branches.flat_map(|branch| &mut branch.checkpoints) {
            Rc::make_mut(&mut checkpoint.playground)
                .parts
                .parts
                .clone_from(&parts);
        }
        self.playground.parts.parts = parts;
        self
    }

    /// Counts the playground commands and lessons that needed Connect or SQL before that code was
    /// loaded. A rising count tells the page to switch to the larger engine that includes both.
    pub fn missed_parts(&self) -> u32 {
        self.playground.parts.misses
    }

    /// Exports the session's recorded inputs, including the alternative histories left by rewinds,
    /// so that another simulation engine can replay it.
    pub fn hand_over(&self) -> Handover {
        Handover {
            branches: self.branches(),
            now_us: self.now_us(),
            expected_hash: self.expected_hash,
        }
    }

    /// Resumes, in the full playground engine, a session exported by the smaller engine that lacks
    /// Connect and SQL. It replays the session's recording, with `parts` providing those two
    /// services.
    pub fn take_over(handover: Handover, parts: Box<dyn Parts>) -> Self {
        let mut session = Self::from_branches(handover.branches).with_parts(Some(parts));
        session.expected_hash = handover.expected_hash;
        session.advance(handover.now_us);
        // The clock may not have moved since the start.
        session.run(session.now_us());
        session
    }
}
