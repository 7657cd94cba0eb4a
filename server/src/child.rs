//! The processes that `ottla up` and `ottla test` start, from both sides.
//!
//! A child's standard input is a socket to its parent. A part reads its settings there, since any
//! user can list arguments, and writes a line when it is ready. Every child exits when the socket
//! closes, which on every system also happens if the parent is killed.

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

/// The environment variable that marks a child.
const IS_CHILD: &str = "OTTLA_CHILD_OF_UP";
/// The value of `IS_CHILD` if a part's first line of input is an [`InheritedSettings`], as JSON.
const HAS_SETTINGS: &str = "2";
/// The environment variable that names another binary for the parts, which need not exist yet.
pub(crate) const PARTS_BINARY: &str = "OTTLA_PARTS";
/// A part has this long to stop cleanly.
pub(crate) const STOP_MAX: Duration = Duration::from_secs(10);

/// The settings of a part: each key with its value and origin, and the
/// [routes](ottla_link::link::set_routes) to the node.
pub(crate) type InheritedSettings = (Vec<[String; 3]>, Vec<[(String, u16); 2]>);

/// The report of a part that is ready: the addresses that it has bound, and whether callers have
/// to log in.
pub(crate) type Listening = (Vec<SocketAddr>, bool);

/// The binary, process group and log directory with which child processes are started.
#[derive(Clone, Debug)]
pub(crate) struct Launcher {
    pub binary: PathBuf,
    /// With 0, each child gets its own group. Either way a Ctrl-C reaches only the parent, which
    /// chooses the order of the stops.
    pub(crate) process_group: i32,
    /// The place of the children's logs and temporary files. Without one they use the parent's.
    pub directory: Option<PathBuf>,
}

/// A running child process, with the Unix socket that connects to it. Dropping this value kills the
/// process.
#[derive(Debug)]
pub(crate) struct Child {
    pub process: std::process::Child,
    pub socket: UnixStream,
}

impl Launcher {
    /// Creates a launcher that runs the current executable. Each child gets its own process group,
    /// and inherits this process's output.
    pub(crate) fn of_this_binary() -> Result<Self, String> {
        let binary = std::env::current_exe()
            .map_err(|error| format!("this program cannot find itself: {error}"))?;
        Ok(Self {
            binary,
            process_group: 0,
            directory: None,
        })
    }

    /// Creates a launcher of the binary that has the services.
    pub(crate) fn of_services() -> Result<Self, String> {
        let mut launcher = Self::of_this_binary()?;
        launcher.binary = std::env::var_os(PARTS_BINARY).map_or(launcher.binary, PathBuf::from);
        Ok(launcher)
    }

    /// Runs `ottla apply` on a folder, with its output on this process's standard error. The child
    /// exits with its parent.
    pub(crate) fn apply(&self, folder: &str, options: &[String]) -> Result<(), String> {
        let status = Command::new(&self.binary)
            .arg("apply")
            .args(options)
            .args(["--", folder])
            .env(IS_CHILD, "1")
            .stdin(Stdio::piped())
            .stdout(io::stderr())
            .spawn()
            .and_then(|mut child| {
                let _input = child.stdin.take();
                child.wait()
            });
        match status {
            Ok(status) if status.success() => Ok(()),
            Ok(_) => Err(format!("--apply: {folder} is not applied")),
            Err(error) => Err(format!("--apply: {}: {error}", self.binary.display())),
        }
    }

    /// Starts a child process. Its standard input is a socket to this parent, so that it can
    /// receive settings and exit when the parent dies. If the launcher has a log directory, the
    /// child's output goes to `{name}.log` there.
    pub(crate) fn spawn(&self, name: &str, arguments: &[&str]) -> io::Result<Child> {
        let (socket, input) = UnixStream::pair()?;
        let mut command = Command::new(&self.binary);
        command
            .args(arguments)
            .env(IS_CHILD, HAS_SETTINGS)
            .stdin(OwnedFd::from(input));

        if let Some(directory) = &self.directory {
            let log = File::options()
                .create(true)
                .append(true)
                .open(directory.join(format!("{name}.log")))?;
            command
                .stdout(log.try_clone()?)
                .stderr(log)
                .env("TMPDIR", directory)
                .env("STATE_DIRECTORY", directory);
        }

        Ok(Child {
            process: command.process_group(self.process_group).spawn()?,
            socket,
        })
    }

    /// Adds the last lines of a child's log to the message of its failure.
    pub(crate) fn with_log_tail(&self, name: &str, failure: &str) -> String {
        const LINES: usize = 5;
        let log = self
            .directory
            .as_ref()
            .and_then(|directory| std::fs::read(directory.join(format!("{name}.log"))).ok());
        let log = String::from_utf8_lossy(log.as_deref().unwrap_or_default());
        let last = log.lines().skip(log.lines().count().saturating_sub(LINES));
        [name, ": ", failure]
            .into_iter()
            .chain(last.flat_map(|line| ["\n  ", line]))
            .collect()
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        _ = (self.process.kill(), self.process.wait());
    }
}

/// Returns whether `ottla up` or `ottla test` started this process.
pub(crate) fn is_child() -> bool {
    std::env::var_os(IS_CHILD).is_some()
}

/// Sets this process up as a child service of `ottla up` or `ottla test`. The child reads any
/// settings from standard input, and stops when that input closes. Returns `None` if the process is
/// no such child, or its settings cannot be read.
pub(crate) fn init_as_child() -> Option<()> {
    if std::env::var_os(IS_CHILD)? == HAS_SETTINGS {
        let line = io::stdin().lines().next()?.ok()?;
        let (settings, routes): InheritedSettings = serde_json::from_str(&line).ok()?;
        ottla_service::options::inherit(settings);
        ottla_link::link::set_routes(routes);
    }

    _ = ottla_service::process::ON_READY.set(|has_logins| {
        let listening: Listening = (ottla_http::connections::addresses(), has_logins);
        let line = format!("{}\n", serde_json::json!(listening));
        _ = rustix::io::write(io::stdin(), line.as_bytes());
    });
    std::thread::spawn(|| {
        wait_for_end_of_input();
        ottla_service::process::request_shutdown();
        std::thread::sleep(STOP_MAX);
        std::process::exit(1);
    });
    Some(())
}

/// Blocks until standard input is closed, discarding anything read from it.
pub(crate) fn wait_for_end_of_input() {
    _ = io::copy(&mut io::stdin(), &mut io::sink());
}
