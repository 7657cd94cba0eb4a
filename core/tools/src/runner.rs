//! Runs an administrative tool as a sequence of steps, each of which sends requests and handles
//! their responses.

use std::collections::VecDeque;
use std::fmt::Debug;

use ottla_base::time::Instant;
use ottla_client::{LinkEffect, Reply, SessionConfig};

use super::admin::{Admin, Turn};
use super::failure::Refusal;
use super::{Output, ToolCx, ToolEvent};

/// The action that a command-line tool takes after one of its steps: proceed, retry, wait for input
/// or exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Begin the next step.
    Proceed,
    /// Begin the next step at this time.
    ProceedAt(Instant),
    /// Retry after a backoff.
    Again,
    /// Wait for a line of input, and pass it to [`Steps::hear`].
    Listen,
    /// Exit with this code.
    Exit(i32),
}

/// The logic of an admin command-line tool, as rounds of requests and responses. In each round the
/// [`Runner`] calls [`Steps::ask`] to send requests, and [`Steps::answered`] once all responses
/// have arrived. If no request was sent, `answered` is called at once.
pub trait Steps: Debug + Send + Sync + Boxed {
    /// Sends the admin requests that the command-line tool needs answered next. This method is
    /// called again for each retry.
    fn ask(&mut self, now: Instant, admin: &mut Admin);

    /// Handles the replies to the requests that the tool sent last, and returns what to do next.
    /// The replies are in the order of the requests.
    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        admin: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal>;

    /// Returns whether the tool reads standard input.
    fn hears(&self) -> bool {
        false
    }

    /// Handles a line of standard input that the tool was waiting for. The end of input counts as
    /// an empty line.
    fn hear(&mut self, _line: &str) -> Next {
        Next::Proceed
    }

    /// Tells whether the tool's standard output is JSON. To keep that output parseable, errors then
    /// go to standard error, with exit code 1.
    fn prints_json(&self) -> bool {
        false
    }

    /// Prints the error that stops the tool, and returns the exit code.
    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        output.stderr.push_str(&refusal.executed().complaint());
        1
    }
}

/// A helper trait for cloning a `Box<dyn Steps>`. The simulator needs it to clone a simulation
/// together with its running tools.
pub trait Boxed {
    /// Returns a boxed clone.
    fn boxed(&self) -> Box<dyn Steps>;
}

impl<T: Steps + Clone + 'static> Boxed for T {
    fn boxed(&self) -> Box<dyn Steps> {
        Box::new(self.clone())
    }
}

/// A running admin tool: its own logic, which implements `Steps`, and the admin client that sends
/// its requests.
#[derive(Debug)]
pub struct Runner {
    admin: Admin,
    steps: Box<dyn Steps>,
    /// Printed before any other output.
    greeting: Output,
    is_listening: bool,
    /// Lines of input that the steps have not read yet.
    typed: VecDeque<String>,
    /// No more lines will come.
    is_at_end: bool,
}

impl Clone for Runner {
    fn clone(&self) -> Self {
        Self {
            admin: self.admin.clone(),
            steps: (*self.steps).boxed(),
            greeting: self.greeting.clone(),
            is_listening: self.is_listening,
            typed: self.typed.clone(),
            is_at_end: self.is_at_end,
        }
    }
}

impl Runner {
    /// Creates a runner for the command-line tool that `steps` implements, with an admin client
    /// configured by `session`.
    pub fn new(session: SessionConfig, steps: impl Steps + 'static) -> Self {
        Self::with_admin(Admin::with(session), steps)
    }

    /// Creates a runner for the command-line tool whose logic is `steps`, using an existing admin
    /// client.
    pub(crate) fn with_admin(admin: Admin, steps: impl Steps + 'static) -> Self {
        Self {
            admin,
            steps: Box::new(steps),
            greeting: Output::default(),
            is_listening: false,
            typed: VecDeque::new(),
            is_at_end: false,
        }
    }

    /// Sets a greeting that is printed before the tool's own output.
    pub(crate) fn greets(mut self, greeting: Output) -> Self {
        self.greeting = greeting;
        self
    }

    /// Passes a network event, tick, input line or interrupt to the admin tool, and runs the tool
    /// until it has to wait again.
    pub fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        let now = cx.now.monotonic;
        let greeting = std::mem::take(&mut self.greeting);
        cx.output.stdout.push_str(&greeting.stdout);
        cx.output.stderr.push_str(&greeting.stderr);
        match event {
            ToolEvent::Link(event) => self.admin.take(now, Some(event)),
            ToolEvent::Tick => self.admin.take(now, None),
            ToolEvent::Interrupt => self.admin.exit(130),
            ToolEvent::Line(line) if self.hears() => {
                self.typed
                    .push_back(String::from_utf8_lossy(&line).into_owned());
            }
            ToolEvent::Line(_) => {}
            ToolEvent::EndOfInput => self.is_at_end = true,
        }

        loop {
            let next = if self.is_listening {
                let end = self.is_at_end.then(String::new);
                let Some(line) = self.typed.pop_front().or(end) else {
                    return;
                };
                self.is_listening = false;
                self.steps.hear(&line)
            } else {
                let outcome = match self.admin.turn(now) {
                    Turn::Wait => return cx.output.stderr.push_str(&self.admin.take_warning()),
                    Turn::Ask => {
                        self.steps.ask(now, &mut self.admin);
                        continue;
                    }
                    Turn::Answers(replies) => self.steps.answered(cx, &self.admin, &replies),
                    Turn::GaveUp(reason) => Err(self.admin.give_up_error(reason)),
                };
                outcome.unwrap_or_else(|refusal| Next::Exit(self.refused(cx.output, refusal)))
            };

            match next {
                Next::Proceed => self.admin.proceed(now),
                Next::ProceedAt(at) => self.admin.proceed(at),
                Next::Again => self.admin.again(now),
                Next::Listen => self.is_listening = true,
                Next::Exit(code) => self.admin.exit(code),
            }
        }
    }

    /// Prints the tool's error and returns its exit code. If the tool prints JSON, the error always
    /// goes to standard error, to keep the JSON valid.
    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        if !self.steps.prints_json() {
            return self.steps.refused(output, refusal);
        }
        output.stderr.push_str(&format!("ERROR {refusal}\n"));
        1
    }

    pub(crate) fn admin(&self) -> &Admin {
        &self.admin
    }

    /// Returns whether the tool reads standard input.
    pub(crate) fn hears(&self) -> bool {
        self.steps.hears()
    }

    /// Returns the time of the next tick that the tool needs.
    pub fn deadline(&self) -> Option<Instant> {
        self.admin.deadline()
    }

    /// Takes the network operations, such as connecting and sending, that the caller must perform
    /// for the tool.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.admin.take_effects()
    }

    /// Returns the exit code, once the tool has exited.
    pub fn exit_code(&self) -> Option<i32> {
        self.admin.exit_code()
    }
}
