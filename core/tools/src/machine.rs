//! The trait of tools that drive a client of their own.

use std::fmt::Debug;

use ottla_base::time::Instant;
use ottla_client::LinkEffect;

use super::{ToolCx, ToolEvent};

/// A command-line tool as a state machine without IO. Its driver feeds it events and carries out
/// its effects until it has an exit code.
pub trait Machine: Debug + Send + Sync + Duplicate {
    /// Handles one event; the first is a `Tick`.
    fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent);

    /// Returns the time of the next tick that the tool needs.
    fn deadline(&self) -> Option<Instant>;

    /// Takes the network operations, such as connecting and sending, that the caller must perform
    /// for the tool.
    fn take_effects(&mut self) -> Vec<LinkEffect>;

    /// Returns the exit code, once the tool has exited.
    fn exit_code(&self) -> Option<i32>;

    /// Returns whether the tool reads standard input.
    fn reads_input(&self) -> bool {
        false
    }

    /// Tells whether the tool handles Ctrl-C itself, because it has work to finish before it exits.
    fn ends_by_interrupt(&self) -> bool {
        false
    }
}

/// A helper trait for cloning a `Box<dyn Machine>`. The simulator needs it to clone a simulation
/// together with its running tools.
pub trait Duplicate {
    /// Returns a boxed clone.
    fn duplicate(&self) -> Box<dyn Machine>;
}

impl<T: Machine + Clone + 'static> Duplicate for T {
    fn duplicate(&self) -> Box<dyn Machine> {
        Box::new(self.clone())
    }
}

impl Clone for Box<dyn Machine> {
    fn clone(&self) -> Self {
        (**self).duplicate()
    }
}
