//! The commands of Connect and SQL, and `curl`. The playground's parts start them.

use super::{Dialect, Terminal};
use crate::Machines;
use crate::files::Files;
use crate::job::Job;
use crate::parts::{Command, PROGRAMS, PartJob, SCRIPTS};

/// The time in which a worker starts its connectors and copies their first records, in virtual ms.
const WORKER_START_MS: i64 = 3_000;

impl Terminal {
    /// Starts a command that uses the playground's Connect or SQL service, including `curl`.
    /// Returns false if `name` is no such command.
    pub(super) fn start_service_command(
        &mut self,
        world: &mut Machines,
        files: &Files,
        name: &str,
        arguments: &[String],
    ) -> bool {
        let is_known = |name: &str| SCRIPTS.contains(&name) || PROGRAMS.contains(&name);
        let (name, arguments) = match arguments.split_first() {
            Some((word, rest)) if name == "ottla" && (word == "sql" || is_known(word)) => {
                (word.as_str(), rest)
            }
            _ if is_known(name) => (name, arguments),
            _ => return false,
        };

        // A file is named alone, as `--file=NAME`, or for curl as `@NAME` and `-d@NAME`.
        let paths = arguments.iter().flat_map(|word| {
            [
                Some(word.as_str()),
                word.split_once(['=', '@']).map(|pair| pair.1),
            ]
        });
        let named = paths
            .flatten()
            .filter_map(|path| Some((path.to_owned(), self.read(world, files, path)?)));
        let command = Command {
            name: name.to_owned(),
            arguments: arguments.to_vec(),
            directory: self.directory.clone(),
            files: named.collect(),
        };
        self.spawn(
            world,
            name,
            Job::Part(PartJob::Typed(command, Vec::new())),
            &[],
        );
        self.starts_daemon = SCRIPTS.contains(&name) && arguments.iter().any(|it| it == "-daemon");
        true
    }

    /// Gives a worker that was just started its time, if more commands wait.
    /// Whoever wrote them down had typed them one by one.
    pub(super) fn await_daemon(&mut self, world: &mut Machines) {
        let has_more = !self.ahead.is_empty() || !self.pending.is_empty();
        if self.starts_daemon
            && has_more
            && self.dialect == Dialect::Current
            && self.exit_code == Some(0)
        {
            self.wait(world, "sleep", WORKER_START_MS);
        }
    }
}
