//! `zookeeper-shell`: shows and changes znodes, with the output of ZooKeeper's own command line.

mod command;
mod quota;
mod root;

use std::collections::VecDeque;

use ottla_base::time::Instant;
use ottla_client::{LinkEffect, LinkEvent, LinkId, Target};
use ottla_node::config::zookeeper::servers;
use ottla_node::zookeeper::jute::{Reader, Writer};
use ottla_node::zookeeper::op;

use self::command::{Command, Next, words};
use self::root::Root;
use super::machine::Machine;
use super::{Exit, ToolCx, ToolEvent};

/// The session time-out, in ms. `PING_MS` is the interval of the pings that keep the session alive.
const TIMEOUT_MS: i32 = 30_000;
const PING_MS: i64 = 5_000;
/// The time-out of a connection attempt or a request, in ms.
const PATIENCE_MS: i64 = 15_000;
/// The xid of every request, since only one is in flight at a time.
const XID: i32 = 1;
const PING_XID: i32 = -2;
const WELCOME: &str = "Welcome to ZooKeeper!\nJLine support is disabled\n";
const CONNECTED: &str = "\nWATCHER::\n\nWatchedEvent state:SyncConnected type:None path:null\n";

/// The state machine of `zookeeper-shell`: a session and its input.
#[derive(Clone, Debug)]
pub(crate) struct ZooKeeperShell {
    connect: String,
    /// The servers that have not been tried yet.
    servers: VecDeque<Target>,
    /// The link to the current server.
    link: LinkId,
    effects: Vec<LinkEffect>,
    phase: Phase,
    /// The command given in the arguments, after which the shell exits.
    only: Option<Vec<String>>,
    typed: VecDeque<String>,
    /// The lines that were run, the current one last.
    history: Vec<String>,
    is_at_end: bool,
    /// The deadline for a response, or the time of the next ping.
    wakes: Option<Instant>,
    exit_code: Option<i32>,
}

/// The state of the shell's ZooKeeper session: connecting, idle, waiting for a command's response,
/// or closing.
#[derive(Clone, Debug)]
enum Phase {
    /// No server has answered yet.
    Connecting,
    /// The shell is ready for a command.
    Open,
    Asking(Command),
    /// The server has been told that the session is over, so that its ephemeral znodes go at once.
    Closing,
}

impl ZooKeeperShell {
    /// Parses `HOST:PORT [command …]`. Without a command, the shell reads commands line by line.
    pub(crate) fn start(arguments: &[String]) -> Result<Self, Exit> {
        let Some((connect, command)) = arguments.split_first() else {
            return Err(Exit::error(
                "USAGE: zookeeper-shell.sh zookeeper_host:port[/path] [args...]",
            ));
        };
        let target = |(host, port): (&str, u16)| Target {
            host: host.into(),
            port,
        };
        Ok(Self {
            connect: connect.clone(),
            servers: servers(connect).into_iter().map(target).collect(),
            link: LinkId(0),
            effects: Vec::new(),
            phase: Phase::Connecting,
            only: (!command.is_empty()).then(|| command.to_vec()),
            typed: VecDeque::new(),
            history: Vec::new(),
            is_at_end: false,
            wakes: None,
            exit_code: None,
        })
    }

    /// Queues a request for the server with a length prefix, and sets the deadline for its
    /// response.
    fn send(&mut self, now: Instant, frame: Writer) {
        let frame = frame.into_bytes();
        let length = u32::try_from(frame.len()).unwrap_or(u32::MAX).to_be_bytes();
        self.effects.push(LinkEffect::Send {
            link: self.link,
            frame: [&length[..], &frame].concat().into(),
        });
        self.wakes = Some(now.plus_ms(PATIENCE_MS));
    }

    /// Connects to the next server, or exits with `reason` if none is left.
    fn connect(&mut self, cx: &mut ToolCx<'_>, reason: &str) {
        let Some(target) = self.servers.pop_front() else {
            cx.output
                .stderr
                .push_str(&format!("{}: {reason}\n", self.connect));
            return self.exit(1);
        };
        self.link.0 = self.link.0.saturating_add(1);
        self.effects.push(LinkEffect::Open {
            link: self.link,
            target,
        });
        self.wakes = Some(cx.now.monotonic.plus_ms(PATIENCE_MS));
    }

    /// Closes the connection and sets the exit code, unless one is already set.
    fn exit(&mut self, code: i32) {
        self.effects.push(LinkEffect::Close { link: self.link });
        self.wakes = None;
        self.exit_code.get_or_insert(code);
    }

    /// Handles an event of the current connection, and ignores those of earlier ones.
    fn handle_link_event(&mut self, cx: &mut ToolCx<'_>, event: LinkEvent) {
        let now = cx.now.monotonic;
        match (event, &self.phase) {
            (
                LinkEvent::Opened(link) | LinkEvent::Received(link, _) | LinkEvent::Closed(link, _),
                _,
            ) if link != self.link => {}
            (LinkEvent::Opened(_), _) => {
                let mut frame = Writer::default();
                frame
                    .int(0)
                    .long(0)
                    .int(TIMEOUT_MS)
                    .long(0)
                    .buffer(Some(&[0; 16]))
                    .boolean(false);
                self.send(now, frame);
            }
            (LinkEvent::Received(..), Phase::Connecting) => {
                cx.output.stdout.push_str(CONNECTED);
                self.phase = Phase::Open;
            }
            (LinkEvent::Received(_, frame), Phase::Asking(_)) => self.answered(cx, &frame),
            (LinkEvent::Received(..), _) => {}
            (LinkEvent::Closed(_, reason), Phase::Connecting) => self.connect(cx, &reason),
            (LinkEvent::Closed(..), Phase::Closing) => self.exit(0),
            (LinkEvent::Closed(_, reason), _) => self.handle_connection_loss(cx, &reason),
        }
    }

    /// Prints a `ConnectionLoss` error, and exits with code 1.
    fn handle_connection_loss(&mut self, cx: &mut ToolCx<'_>, reason: &str) {
        let path = if let Phase::Asking(command) = &self.phase {
            command.path()
        } else {
            "/"
        };
        cx.output.stderr.push_str(&format!(
            "KeeperErrorCode = ConnectionLoss for {path}: {reason}\n"
        ));
        self.exit(1);
    }

    /// Passes a response to the running command, then sends its next request or finishes it.
    fn answered(&mut self, cx: &mut ToolCx<'_>, frame: &[u8]) {
        let mut reader = Reader::new(frame);
        let header = (reader.int(), reader.long(), reader.int());
        let (Ok(xid), Ok(_), Ok(error)) = header else {
            return self.handle_connection_loss(cx, "the answer cannot be read");
        };
        let Phase::Asking(command) = &mut self.phase else {
            return;
        };

        // Ping responses and watch events belong to no command.
        if xid < 0 {
            return;
        }
        match command.answered(error, reader.rest(), cx.output) {
            Next::Ask(frame) => self.send(cx.now.monotonic, frame),
            Next::Done => self.finish_command(0),
            Next::Failed(reason) => {
                cx.output.stderr.push_str(&format!("{reason}\n"));
                self.finish_command(1);
            }
        }
    }

    /// Makes the shell ready for its next command. If the shell was started to run a single command
    /// from its arguments, exits with `code` instead.
    fn finish_command(&mut self, code: i32) {
        self.phase = Phase::Open;
        if self.only.is_some() {
            self.exit(code);
        }
    }

    /// Runs commands until one needs an answer from the server.
    fn proceed(&mut self, cx: &mut ToolCx<'_>) {
        while matches!(self.phase, Phase::Open) && self.exit_code.is_none() {
            let typed = match &self.only {
                Some(command) => command.clone(),
                None => match self.typed.pop_front() {
                    Some(line) => {
                        let typed = words(&line);
                        if !typed.is_empty() {
                            self.history.push(line);
                        }
                        typed
                    }
                    None if self.is_at_end => vec!["quit".to_owned()],
                    None => return self.schedule_ping(cx.now.monotonic),
                },
            };

            match typed.first().map(String::as_str) {
                None => {}
                Some("quit" | "close") => {
                    let mut frame = Writer::default();
                    frame.int(XID).int(op::CLOSE_SESSION);
                    self.send(cx.now.monotonic, frame);
                    self.phase = Phase::Closing;
                }
                Some("help") => {
                    cx.output.stdout.push_str(command::HELP);
                    self.finish_command(0);
                }
                Some("history") => {
                    cx.output.stdout.push_str(&format_history(&self.history));
                    self.finish_command(0);
                }
                Some("redo") => {
                    match line_to_redo(&self.history, typed.get(1).map_or("", String::as_str)) {
                        Ok(line) => {
                            // The line takes the place of the `redo` in the history.
                            self.history.pop();
                            self.typed.push_front(line);
                        }
                        Err(reason) => {
                            cx.output.stderr.push_str(&format!("{reason}\n"));
                            self.finish_command(1);
                        }
                    }
                }
                Some(_) => match Command::parse(&Root::of(&self.connect), &typed) {
                    Ok((command, frame)) => {
                        self.send(cx.now.monotonic, frame);
                        self.phase = Phase::Asking(command);
                    }
                    Err(reason) => {
                        cx.output.stderr.push_str(&format!("{reason}\n"));
                        self.finish_command(1);
                    }
                },
            }
        }
    }

    /// Schedules a ping to keep the idle session alive.
    fn schedule_ping(&mut self, now: Instant) {
        let next = now.plus_ms(PING_MS);
        self.wakes = Some(self.wakes.map_or(next, |wakes| wakes.min(next)));
    }
}

/// Formats the output of `history`: the current line and the ten before it.
fn format_history(history: &[String]) -> String {
    let numbered = history
        .iter()
        .enumerate()
        .skip(history.len().saturating_sub(11));
    let lines: Vec<String> = numbered
        .map(|(number, line)| format!("{number} - {line}\n"))
        .collect();
    lines.concat()
}

/// Returns the history line that the command `redo NUMBER` repeats. `history` already ends with
/// that command. Fails if the number is out of range or names another `redo`.
fn line_to_redo(history: &[String], number: &str) -> Result<String, &'static str> {
    let number = number
        .parse::<usize>()
        .ok()
        .filter(|number| *number < history.len().saturating_sub(1));
    let line = number
        .and_then(|number| history.get(number))
        .ok_or("Command index out of range")?;
    if words(line).first().is_some_and(|word| word == "redo") {
        return Err("No redoing redos");
    }
    Ok(line.clone())
}

impl Machine for ZooKeeperShell {
    fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        let now = cx.now.monotonic;
        match event {
            ToolEvent::Interrupt => return self.exit(130),
            ToolEvent::Line(line) => {
                self.typed
                    .push_back(String::from_utf8_lossy(&line).into_owned());
            }
            ToolEvent::EndOfInput => self.is_at_end = true,
            ToolEvent::Link(event) => self.handle_link_event(cx, event),
            ToolEvent::Tick if self.link == LinkId(0) => {
                let welcome = if self.only.is_some() { "" } else { WELCOME };
                cx.output
                    .stdout
                    .push_str(&format!("Connecting to {}\n{welcome}", self.connect));
                self.connect(cx, "it is no address");
            }
            ToolEvent::Tick if self.wakes.is_none_or(|wakes| wakes > now) => {}
            ToolEvent::Tick => match self.phase {
                Phase::Open => {
                    let mut ping = Writer::default();
                    ping.int(PING_XID).int(op::PING);
                    self.send(now, ping);
                }
                Phase::Connecting => {
                    self.effects.push(LinkEffect::Close { link: self.link });
                    self.connect(cx, "it does not answer");
                }
                Phase::Asking(_) | Phase::Closing => {
                    self.handle_connection_loss(cx, "it does not answer");
                }
            },
        }
        self.proceed(cx);
    }

    fn deadline(&self) -> Option<Instant> {
        self.wakes
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        std::mem::take(&mut self.effects)
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }

    fn reads_input(&self) -> bool {
        self.only.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_lines_are_listed_and_redone() {
        let history = ["ls /", "redo 7", "redo 0"].map(str::to_owned);
        assert_eq!(
            format_history(&history),
            "0 - ls /\n1 - redo 7\n2 - redo 0\n"
        );
        assert_eq!(line_to_redo(&history, "0"), Ok("ls /".to_owned()));
        assert_eq!(line_to_redo(&history, "1"), Err("No redoing redos"));
        assert_eq!(
            line_to_redo(&history, "2"),
            Err("Command index out of range")
        );
        assert_eq!(line_to_redo(&[], "0"), Err("Command index out of range"));
    }
}
