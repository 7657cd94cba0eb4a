//! `ottla check DIR...`: checks log directories offline, and reports each fault with its file and
//! position.
//!
//! Everything in a log directory is read: every batch and record of the segments, indexes, producer
//! snapshots, leader epochs, checkpoints, `meta.properties`, and the metadata log with its
//! snapshots. The files are also compared with each other. Nothing is ever written: the tool sees
//! its store through [`ReadOnly`].
//!
//! A *fault* is a state that no broker leaves behind. A *note* is a state that a broker may leave
//! and repairs when it starts: an unfinished deletion or compaction, a stray replica, and whatever
//! recovery rebuilds or truncates after an unclean shutdown.

#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::unwrap_used,
    clippy::expect_used
)]

mod aborted;
mod indexes;
mod log_dir;
mod metadata;
mod partition;
mod report;
mod segment;
#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests;

use ottla_log::{LogStore, ReadOnly};
use ottla_record::Compressors;

use self::log_dir::LogDir;
use self::metadata::Metadata;
use self::report::Report;
use super::{Exit, Output};

/// The name of the command.
pub const CHECK: &str = "check";

const HELP: &str = "\
ottla check DIR...
  Looks over log directories offline: every batch and record, every index, snapshot and checkpoint, the metadata log, and
  whether they agree with each other. Name all directories of a node together. Nothing is changed.

  Each fault is a line on standard output with its file and position; so is, as a note, what a broker deals with itself
  when it starts: unfinished deletions and compactions, stray replicas, what an unclean stop left to recovery. How far
  it has come is said on standard error.

  Ends with 0 if there is no fault, 1 if there is one, 2 if something could not be read.
";

/// The parsed command line of `ottla check`.
#[derive(Clone, Debug)]
pub struct Check {
    directories: Vec<String>,
    progress_bytes: u64,
}

/// Progress is reported each time this many bytes have been read.
const PROGRESS_BYTES: u64 = 1 << 30;

impl Check {
    /// Creates the check from the arguments of `ottla check`, which are log directories. Returns an
    /// `Exit` for `--help` or a usage error.
    pub fn start(arguments: &[String]) -> Result<Self, Exit> {
        if arguments
            .iter()
            .any(|argument| argument == "--help" || argument == "-h")
        {
            return Err(Exit {
                stdout: HELP.to_owned(),
                stderr: String::new(),
                code: 0,
            });
        }

        if let Some(option) = arguments.iter().find(|argument| argument.starts_with('-')) {
            return Err(cannot_run_exit(&format!(
                "{option} is no option of ottla check: see ottla check --help"
            )));
        }

        if arguments.is_empty() {
            return Err(cannot_run_exit(
                "a log directory is needed: see ottla check --help",
            ));
        }

        let directory = |argument: &String| match argument.trim_end_matches('/') {
            "" => "/".to_owned(),
            directory => directory.to_owned(),
        };
        Ok(Self {
            directories: arguments.iter().map(directory).collect(),
            progress_bytes: PROGRESS_BYTES,
        })
    }

    /// Returns the log directories to check.
    pub fn directories(&self) -> &[String] {
        &self.directories
    }

    /// Checks the log directories for damage without changing them, and passes findings and
    /// progress to `say`. Returns the exit code.
    pub fn run<S: LogStore>(
        &self,
        store: &mut S,
        compressors: &Compressors,
        say: &mut dyn FnMut(Output),
    ) -> i32 {
        let mut store = ReadOnly(store);
        let report = Report::new(say, self.progress_bytes);
        let mut run = CheckContext {
            store: &mut store,
            compressors,
            report,
        };
        let mut log_dirs = Vec::new();
        for directory in &self.directories {
            log_dirs.extend(LogDir::open(&mut run, directory));
        }

        run.report.total = log_dirs
            .iter()
            .map(|log_dir| log_dir.bytes)
            .fold(0, u64::saturating_add);
        log_dir::check_consistency(&mut run, &log_dirs);

        let metadata = Metadata::read(&mut run, &log_dirs);
        for log_dir in &log_dirs {
            log_dir.check(&mut run, metadata.as_ref());
        }
        run.report.finish()
    }
}

/// The context of one integrity check of the log directories: file access, compression codecs and
/// the report of findings.
struct CheckContext<'a, S> {
    store: &'a mut S,
    compressors: &'a Compressors,
    report: Report<'a>,
}

impl<S: LogStore> CheckContext<'_, S> {
    /// Reads a whole file. Returns `None` if it is missing, or if it is unreadable, which is
    /// reported.
    fn read_whole_file(&mut self, path: &str) -> Option<Vec<u8>> {
        match self.store.read(path) {
            Ok(bytes) => Some(bytes),
            Err(ottla_log::StoreError::NotFound) => None,
            Err(error) => {
                self.report.unreadable(path, &error);
                None
            }
        }
    }
}

/// Returns an exit with the message and code 2, for a check that cannot run.
fn cannot_run_exit(sentence: &str) -> Exit {
    Exit {
        stdout: String::new(),
        stderr: format!("{sentence}\n"),
        code: 2,
    }
}
