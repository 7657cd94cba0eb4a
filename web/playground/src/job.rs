//! [`Job`]: the kinds of programs that a terminal runs.

use ottla_base::time::Instant;
use ottla_client::LinkEffect;
use ottla_tools::{Tool, ToolCx, ToolEvent};

use crate::parts::PartJob;
use crate::python;
use crate::streams::Instance;

/// A program that runs in a playground terminal, such as a Kafka tool, a Streams instance or a
/// Python process.
#[derive(Clone, Debug)]
pub enum Job {
    Tool(Tool),
    Streams(Instance),
    Part(PartJob),
    Python(Box<python::Process>),
}

impl Job {
    /// Returns the Kafka command-line tool, if the job is one.
    pub(crate) fn tool(&self) -> Option<&Tool> {
        if let Self::Tool(tool) = self {
            Some(tool)
        } else {
            None
        }
    }

    /// Returns the Kafka Streams application instance that this program runs, or `None` for any
    /// other kind of program.
    pub(crate) fn instance(&self) -> Option<&Instance> {
        if let Self::Streams(instance) = self {
            Some(instance)
        } else {
            None
        }
    }

    /// Returns the Python process, if this job runs one.
    pub(crate) fn python(&self) -> Option<&python::Process> {
        if let Self::Python(process) = self {
            Some(process)
        } else {
            None
        }
    }

    /// Returns the prompt to show in the terminal, if the running program is waiting for a line of
    /// input.
    pub(crate) fn prompt(&self) -> Option<&str> {
        self.tool()
            .and_then(Tool::prompt)
            .or_else(|| self.part()?.prompt())
            .or_else(|| Some(&self.python()?.prompt))
    }

    /// Tells whether the program running in the playground's terminal reads standard input, as the
    /// console producer does.
    pub(crate) fn reads_input(&self) -> bool {
        self.tool().is_some_and(Tool::reads_input)
            || self.part().is_some_and(|part| part.prompt().is_some())
            || self.python().is_some_and(|process| process.reads_input)
    }

    /// Passes an event to the program that this job runs, such as a command-line tool, a Streams
    /// instance or a Python process.
    pub(crate) fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        match self {
            Self::Tool(tool) => tool.handle(cx, event),
            Self::Streams(instance) => instance.handle(cx, event),
            Self::Part(job) => job.handle(cx, event),
            Self::Python(process) => process.handle(event),
        }
    }

    /// Returns when the running program next needs a tick, if it has a timer.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Tool(tool) => tool.deadline(),
            Self::Streams(instance) => instance.deadline(),
            Self::Part(job) => job.deadline(),
            Self::Python(_) => None,
        }
    }

    /// Takes the network operations that this terminal program has requested since the last call.
    pub(crate) fn take_effects(&mut self) -> Vec<LinkEffect> {
        match self {
            Self::Tool(tool) => tool.take_effects(),
            Self::Streams(instance) => instance.take_effects(),
            Self::Part(job) => job.take_effects(),
            Self::Python(process) => std::mem::take(&mut process.effects),
        }
    }

    /// Returns the simulated program's exit code, or `None` while it is running.
    pub(crate) fn exit_code(&self) -> Option<i32> {
        match self {
            Self::Tool(tool) => tool.exit_code(),
            Self::Streams(instance) => instance.exit_code,
            Self::Part(job) => job.exit_code(),
            Self::Python(process) => process.exit_code,
        }
    }
}
