//! [`Interpreters`]: keeps a session and the interpreters of its Python programs in step.
//!
//! Both sides send lines of words, with texts and bytes in base64url. An interpreter sends its
//! actions and then `wait UNTIL_US`, which is answered with the time and the events since.

use std::fmt::Write as _;
use std::mem::take;

use ottla_client::LinkEvent;
use ottla_tools::ToolEvent;
use serde::{Deserialize, Serialize};

use super::{Action, Client, Process, RecentFrames, Stop, Turn};
use crate::{INTERRUPTED, Input, Playground, Recorded, Session, from_base64url, to_base64url};

/// How long the clock waits for a busy program, in real ms. After that Ctrl-C kills it.
const BUSY_MS_MAX: f64 = 1_500.0;
/// The most bytes that a program may send and print, since the session keeps them all.
const BYTES_MAX: usize = 16 << 20;

/// The Python interpreters that the page runs for a session's programs, kept in step with the
/// session's virtual time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Interpreters {
    running: Vec<Interpreter>,
    started: u32,
    /// The terminals in which the visitor has typed `python`. A link starts no code by itself.
    allowed: Vec<u8>,
}

/// An instruction from the playground's engine to the web page, which hosts the Python
/// interpreters. It starts an interpreter, sends it a message or ends it. It may also save an input
/// in case the engine crashes.
#[derive(Debug, PartialEq)]
pub enum Order {
    Start(u32),
    Send(u32, String),
    End(u32),
    /// The next input and its index, which the page keeps in case the engine crashes.
    Keep(usize, Recorded),
}

/// The playground's record of one Python interpreter running in the browser: its process, its state
/// and the messages pending between them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Interpreter {
    id: u32,
    process: u32,
    state: State,
    /// The command and the files to send once the interpreter is ready.
    unsent: String,
    seen: usize,
    actions: Vec<Action>,
    frames: RecentFrames,
    bytes: usize,
}

/// The state of a Python interpreter: loading, running code or waiting for events.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
enum State {
    #[default]
    Loading,
    Busy {
        since_ms: f64,
    },
    Waiting {
        until_us: u64,
    },
}

impl Interpreters {
    /// Permits a terminal to start Python interpreters from now on, if `input` is a command typed
    /// there that may run Python.
    pub fn note(&mut self, input: &Input) {
        if let Input::Line { terminal, text } = input
            && may_start_python(text)
            && !self.allowed.contains(terminal)
        {
            self.allowed.push(*terminal);
        }
    }

    /// Ends all running Python interpreters, since they cannot be rewound with the simulation.
    /// `order` is called with the command that ends each interpreter.
    pub fn forget(&mut self, order: &mut dyn FnMut(Order)) {
        self.allowed.clear();
        for interpreter in self.running.drain(..) {
            order(Order::End(interpreter.id));
        }
    }

    /// Handles a message from one of the playground's Python interpreters. The line's first word is
    /// the interpreter's id. Returns true if the message says that the interpreter is now waiting
    /// for events.
    pub fn hear(&mut self, line: &str) -> bool {
        let words: Vec<_> = line.split(' ').collect();
        let Some(one) = self
            .running
            .iter_mut()
            .find(|interpreter| words[0].parse() == Ok(interpreter.id))
        else {
            return false;
        };

        if let [_, "wait", until_us] = words[..] {
            one.state = State::Waiting {
                until_us: until_us.parse().unwrap_or(u64::MAX),
            };
            return true;
        }

        if one.bytes <= BYTES_MAX {
            one.bytes += line.len() * 3 / 4;
            let action = if one.bytes > BYTES_MAX {
                Some(Action::Stop(Stop::TooMuch))
            } else {
                one.read(&words[1..])
            };
            one.actions.extend(action);
        }
        false
    }

    /// Keeps the Python interpreters in step with the simulation: applies their actions to
    /// `session`, and sends them new events through the callback `order`. Returns the virtual time
    /// in µs up to which the session may now run, or `None` if it must wait for an interpreter.
    pub fn serve(
        &mut self,
        session: &mut Session,
        now_ms: f64,
        order: &mut dyn FnMut(Order),
    ) -> Option<u64> {
        if session.now_us() < session.ends_us() {
            return Some(session.ends_us());
        }

        for (terminal, turn) in self.poll_programs(session.playground(), now_ms, order) {
            let input = Input::Python { terminal, turn };
            order(Order::Keep(
                session.position(),
                Recorded {
                    at_us: session.now_us(),
                    input: input.clone(),
                },
            ));
            session.input(input);
        }

        let playground = session.playground();
        let mut limit = Some(u64::MAX);
        self.running.retain_mut(|one| {
            let found = processes(playground).find(|entry| entry.1 == one.process);
            match found {
                Some((.., process)) => {
                    limit = limit.min(one.resume(playground, process, now_ms, order));
                }
                None => order(Order::End(one.id)),
            }
            found.is_some()
        });

        let next_event = processes(playground).next().and(playground.next_event_at());
        Some(
            limit?
                .min(next_event.unwrap_or(u64::MAX))
                .max(session.now_us() + 1),
        )
    }

    /// Polls the playground's Python programs, and returns each one's terminal id and its actions
    /// since the last call. For a new program in a terminal that may run Python, asks the page
    /// through `order` to start an interpreter.
    fn poll_programs(
        &mut self,
        playground: &Playground,
        now_ms: f64,
        order: &mut dyn FnMut(Order),
    ) -> Vec<(u8, Turn)> {
        let mut turns = Vec::new();
        for (terminal, id, process) in processes(playground) {
            if let Some(one) = self
                .running
                .iter_mut()
                .find(|interpreter| interpreter.process == id)
            {
                turns.extend(
                    one.take_actions(process, now_ms)
                        .map(|turn| (terminal, turn)),
                );
            } else if let Some((is_piped, words)) = process.command.as_ref()
                && self.allowed.contains(&terminal)
            {
                let mut unsent = format!("\nbegin {is_piped}");
                for argument in words {
                    _ = write!(unsent, " {}", encode_word(argument));
                }
                for (path, text) in playground.files.all() {
                    _ = write!(unsent, "\nfile {} {}", encode_word(path), encode_word(text));
                }
                self.started += 1;
                self.running.push(Interpreter {
                    id: self.started,
                    process: id,
                    unsent,
                    ..Default::default()
                });
                order(Order::Start(self.started));
            } else {
                turns.push((
                    terminal,
                    Turn {
                        seen: 0,
                        actions: vec![Action::Stop(Stop::Replayed)],
                    },
                ));
            }
        }
        turns
    }
}

impl Interpreter {
    /// Parses the words of a line that the Python interpreter has sent into an action, such as
    /// opening a connection or printing output. Returns `None` if the line is invalid.
    fn read(&mut self, words: &[&str]) -> Option<Action> {
        let text = |word: &str| Some(String::from_utf8_lossy(&from_base64url(word)?).into_owned());
        Some(match *words {
            ["open", link, host, port] => Action::Open {
                link: link.parse().ok()?,
                host: text(host)?,
                port: port.parse().unwrap_or(0),
            },
            ["send", link, frame] => Action::Send {
                link: link.parse().ok()?,
                frame: self.frames.delta_encode(from_base64url(frame)?),
            },
            ["close", link] => Action::Close {
                link: link.parse().ok()?,
            },
            ["out", line] => Action::Out(text(line)?),
            ["err", line] => Action::Err(text(line)?),
            ["prompt", line, reads] => Action::Prompt {
                text: text(line)?,
                reads: reads == "1",
            },
            ["write", path, content, appends] => Action::Write {
                path: text(path)?,
                text: text(content)?,
                appends: appends == "1",
            },
            ["remove", path] => Action::Remove { path: text(path)? },
            ["client", is_consumer, topic, group, ref positions @ ..] => {
                let position = |[topic, partition, next]: &[&str; 3]| {
                    Some((text(topic)?, partition.parse().ok()?, next.parse().ok()?))
                };
                let positions = positions
                    .as_chunks()
                    .0
                    .iter()
                    .filter_map(position)
                    .collect();
                Action::Client(Client {
                    is_consumer: is_consumer == "1",
                    topic: text(topic)?,
                    group: text(group)?,
                    positions,
                })
            }
            ["exit", code] => Action::Exit(code.parse().ok()?),
            ["unsupported"] => Action::Stop(Stop::OldBrowser),
            ["unloaded"] => Action::Stop(Stop::NotLoaded),
            _ => return None,
        })
    }

    /// Takes the actions, such as printing, that the Python program has requested since the last
    /// call, if any. If the interpreter is too busy to handle a pending Ctrl-C, adds an exit on the
    /// program's behalf.
    fn take_actions(&mut self, process: &Process, now_ms: f64) -> Option<Turn> {
        let is_deaf = match self.state {
            State::Loading => true,
            State::Busy { since_ms } => now_ms > since_ms + BUSY_MS_MAX,
            State::Waiting { .. } => false,
        };
        if is_deaf
            && process
                .events
                .iter()
                .skip(self.seen)
                .any(|event| matches!(event, ToolEvent::Interrupt))
        {
            self.actions.extend([
                Action::Err("KeyboardInterrupt".into()),
                Action::Exit(INTERRUPTED as u8),
            ]);
        }

        (!self.actions.is_empty()).then(|| Turn {
            seen: take(&mut self.seen),
            actions: take(&mut self.actions),
        })
    }

    /// Wakes a waiting Python interpreter if it has new events or its timeout has passed. The
    /// wake-up message is sent through `order`. Returns the virtual time in µs up to which the
    /// simulation may run, or `None` if it must wait for Python.
    fn resume(
        &mut self,
        playground: &Playground,
        process: &Process,
        now_ms: f64,
        order: &mut dyn FnMut(Order),
    ) -> Option<u64> {
        match self.state {
            State::Loading => return None,
            State::Busy { since_ms } => {
                return (now_ms > since_ms + BUSY_MS_MAX).then_some(u64::MAX);
            }
            State::Waiting { until_us }
                if until_us > playground.now_us() && self.seen == process.events.len() =>
            {
                return Some(until_us);
            }
            State::Waiting { .. } => {}
        }

        let mut news = format!(
            "now {} {}{}",
            playground.now_us(),
            playground.world.now().wall,
            take(&mut self.unsent)
        );

        for event in process.events.iter().skip(self.seen) {
            _ = match event {
                ToolEvent::Link(LinkEvent::Opened(link)) => {
                    write!(news, "\nlink {} opened", link.0)
                }
                ToolEvent::Link(LinkEvent::Received(link, frame)) => {
                    write!(news, "\nlink {} received {}", link.0, to_base64url(frame))
                }
                ToolEvent::Link(LinkEvent::Closed(link, _)) => {
                    write!(news, "\nlink {} closed", link.0)
                }
                ToolEvent::Line(line) => write!(news, "\nline {}", to_base64url(line)),
                ToolEvent::EndOfInput => write!(news, "\nend"),
                ToolEvent::Interrupt => write!(news, "\ninterrupt"),
                ToolEvent::Tick => Ok(()),
            };
        }

        self.seen = process.events.len();
        self.state = State::Busy { since_ms: now_ms };
        order(Order::Send(self.id, news));
        None
    }
}

/// Tells whether a shell command line might start Python: it has the word `python` or `py`, or runs
/// a shell script.
fn may_start_python(line: &str) -> bool {
    let mut words = line.split(|letter: char| !letter.is_alphabetic());
    let mut commands =
        line.split(|letter: char| letter.is_whitespace() || ";&|()".contains(letter));
    words.any(|word| word == "python" || word == "py") || commands.any(crate::shell::is_own_script)
}

/// Lists the Python processes, with their terminals and ids.
fn processes(playground: &Playground) -> impl Iterator<Item = (u8, u32, &Process)> {
    playground.terminals.iter().filter_map(|terminal| {
        let id = terminal.process()?;
        Some((
            terminal.id(),
            id.0,
            playground.world.program(id)?.job.python()?,
        ))
    })
}

/// Encodes text in base64url, so that it fits in one space-separated field of a message to the
/// Python interpreter.
fn encode_word(text: &str) -> String {
    to_base64url(text.as_bytes())
}
