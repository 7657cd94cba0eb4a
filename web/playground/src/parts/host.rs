//! [`Host`]: the processes and the files of a playground, as parts may use them.

use std::any::Any;

use ottla_base::rng::Rng;
use ottla_sim::ProcessId;
use ottla_tools::{Exit, Output, ToolEvent};

use super::{Command, PartJob, Process};
use crate::Machines;
use crate::files::Files;
use crate::job::Job;
use crate::moments::{MomentKind, Watcher};
use crate::program::ToolProgram;
use crate::shell::client_process;

/// Mutable access to the playground's processes, files and timeline, for its Connect and SQL
/// components.
#[derive(Debug)]
pub struct Host<'a> {
    pub(crate) world: &'a mut Machines,
    pub(crate) watcher: &'a mut Watcher,
    pub files: &'a mut Files,
}

/// A read-only view of the playground's processes and files, for Connect and SQL. [`Host`] is its
/// mutable counterpart.
#[derive(Clone, Copy, Debug)]
pub struct Sight<'a> {
    pub(crate) world: &'a Machines,
    pub files: &'a Files,
}

impl<'a> Sight<'a> {
    /// Returns the simulated time since the simulation began, in microseconds.
    pub fn now_us(self) -> u64 {
        self.world.now().monotonic.0
    }

    /// Returns the processes of type `T`, oldest first. A process that has exited is included until
    /// it is reaped.
    pub fn processes<T: Process>(self) -> impl Iterator<Item = (ProcessId, &'a T)> {
        self.world.programs().filter_map(|(id, program)| {
            let process: &dyn Any = program.job.part()?;
            Some((id, process.downcast_ref()?))
        })
    }

    /// Converts a simulation process id into the pid that the shell's `kill` takes.
    pub fn pid(id: ProcessId) -> u32 {
        client_process(id)
    }
}

impl Host<'_> {
    /// Returns a read-only view of the simulated cluster and the playground's files.
    pub fn sight(&self) -> Sight<'_> {
        Sight {
            world: self.world,
            files: self.files,
        }
    }

    pub fn rng(&mut self) -> &mut Rng {
        self.world.rng()
    }

    /// Returns the running process `id` mutably, if it has type `T`. Call `wake` after a change
    /// that the process has to act on.
    pub fn process<T: Process>(&mut self, id: ProcessId) -> Option<&mut T> {
        let Job::Part(PartJob::Running(process)) = &mut self.world.program_mut(id)?.job else {
            return None;
        };
        let process: &mut dyn Any = &mut **process;
        process.downcast_mut()
    }

    /// Sends a simulated process a tick at once, so that it runs without waiting for its deadline.
    pub fn wake(&mut self, id: ProcessId) {
        self.world.tell(id, ToolEvent::Tick);
    }

    /// Starts a simulated process without a terminal. The caller must collect its output, and
    /// remove the process once it has exited.
    pub fn spawn(&mut self, process: Box<dyn Process>) -> ProcessId {
        self.world.spawn(ToolProgram::new(
            Job::Part(PartJob::Running(process)),
            false,
        ))
    }

    /// Takes a simulated process's output since the last call, with its exit code if it has exited.
    /// Returns `None` if the process was killed.
    pub fn listen(&mut self, id: ProcessId) -> Option<(Output, Option<i32>)> {
        let program = self.world.program_mut(id)?;
        Some((std::mem::take(&mut program.output), program.exit_code()))
    }

    /// Removes a process from the simulation.
    pub fn reap(&mut self, id: ProcessId) {
        self.world.reap(id);
    }

    /// Adds an event with the description `what` to the playground's timeline, at the current
    /// simulated time.
    pub fn note(&mut self, kind: MomentKind, what: String) {
        self.watcher.note(self.world.now().monotonic.0, kind, what);
    }

    /// Returns whether the brokers are simulated, rather than those of an attached cluster.
    pub(super) fn is_simulated(&self) -> bool {
        self.world.hosts().next().is_some()
    }

    /// Finds a typed Connect or SQL command that has not been started, and returns it with its
    /// process id and queued input.
    pub(super) fn next_pending_command(&self) -> Option<(ProcessId, Command, Vec<ToolEvent>)> {
        self.world
            .programs()
            .find_map(|(id, program)| match &program.job {
                Job::Part(PartJob::Typed(command, input)) => {
                    Some((id, command.clone(), input.clone()))
                }
                _ => None,
            })
    }

    /// Completes the launch of a Connect or SQL command as the simulated program `id`. On success,
    /// the program runs the process in `started` and receives the queued `input`. Otherwise it ends
    /// with the output and exit code in `started`.
    pub(super) fn install_process(
        &mut self,
        id: ProcessId,
        started: Result<Box<dyn Process>, Exit>,
        input: Vec<ToolEvent>,
    ) {
        let Some(program) = self.world.program_mut(id) else {
            return;
        };
        program.job = Job::Part(match started {
            Ok(process) => PartJob::Running(process),
            Err(Exit {
                stdout,
                stderr,
                code,
            }) => {
                program.output = Output {
                    stdout,
                    stderr,
                    ..Output::default()
                };
                PartJob::Ended(code)
            }
        });
        for event in [ToolEvent::Tick].into_iter().chain(input) {
            self.world.tell(id, event);
        }
    }
}
