//! A tool that asks, prints and ends: steps of requests, one after another, behind one trait.

use std::collections::VecDeque;
use std::fmt::Debug;

use ottla_base::time::Instant;
use ottla_client::{LinkEffect, Reply, SessionConfig};

use super::admin::{Admin, Turn};
use super::failure::Refusal;
use super::{Output, ToolCx, ToolEvent};

/// How a tool goes on after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// With its next step.
    Proceed,
    /// The same, at this time.
    ProceedAt(Instant),
    /// With the same one, after a while.
    Again,
    /// As its user says: with [`Steps::hear`], once a line was typed.
    Listen,
    /// Not at all: its exit code.
    Exit(i32),
}

/// What a tool does, step by step. A step without requests is answered at once.
pub trait Steps: Debug + Send + Sync + Boxed {
    /// Sends the requests of the present step.
    fn ask(&mut self, now: Instant, admin: &mut Admin);

    /// Takes their answers, in the order of the requests.
    fn answered(&mut self, cx: &mut ToolCx<'_>, admin: &Admin, replies: &[Reply]) -> Result<Next, Refusal>;

    /// Whether it wants lines.
    fn hears(&self) -> bool {
        false
    }

    /// Takes the line that it listened for; the end of the input is an empty one.
    fn hear(&mut self, _line: &str) -> Next {
        Next::Proceed
    }

    /// Tells whether standard output is JSON. An error then goes to standard error, with code 1.
    fn prints_json(&self) -> bool {
        false
    }

    /// Says why it cannot go on: its exit code.
    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        output.stderr.push_str(&refusal.executed().complaint());
        1
    }
}

/// Worlds are cloned, and with them the tools that run in them.
pub trait Boxed {
    /// A copy.
    fn boxed(&self) -> Box<dyn Steps>;
}

impl<T: Steps + Clone + 'static> Boxed for T {
    fn boxed(&self) -> Box<dyn Steps> {
        Box::new(self.clone())
    }
}

/// A tool that runs.
#[derive(Debug)]
pub struct Runner {
    admin: Admin,
    steps: Box<dyn Steps>,
    /// What it says before anything else.
    greeting: Output,
    is_listening: bool,
    /// Lines that it has not listened to yet.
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
    /// Of a tool whose arguments were understood.
    pub fn new(session: SessionConfig, steps: impl Steps + 'static) -> Self {
        Self::of(Admin::with(session), steps)
    }

    pub(crate) fn of(admin: Admin, steps: impl Steps + 'static) -> Self {
        Self {
            admin,
            steps: Box::new(steps),
            greeting: Output::default(),
            is_listening: false,
            typed: VecDeque::new(),
            is_at_end: false,
        }
    }

    /// The same, with something to say first.
    pub fn greets(mut self, greeting: Output) -> Self {
        self.greeting = greeting;
        self
    }

    /// Handles one event.
    pub fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        let now = cx.now.monotonic;
        let greeting = std::mem::take(&mut self.greeting);
        cx.output.stdout.push_str(&greeting.stdout);
        cx.output.stderr.push_str(&greeting.stderr);
        match event {
            ToolEvent::Link(event) => self.admin.take(now, Some(event)),
            ToolEvent::Tick => self.admin.take(now, None),
            ToolEvent::Interrupt => self.admin.exit(130),
            ToolEvent::Line(line) if self.hears() => self.typed.push_back(line),
            ToolEvent::Line(_) => {}
            ToolEvent::EndOfInput => self.is_at_end = true,
        }
        loop {
            let next = if self.is_listening {
                let end = self.is_at_end.then(String::new);
                let Some(line) = self.typed.pop_front().or(end) else { return };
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
                    Turn::GaveUp(reason) => Err(self.admin.gave_up(reason)),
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

    /// Whether it wants lines.
    pub fn hears(&self) -> bool {
        self.steps.hears()
    }

    /// When it wants a tick.
    pub fn deadline(&self) -> Option<Instant> {
        self.admin.deadline()
    }

    /// What to do with its links.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.admin.take_effects()
    }

    /// Its exit code, once it has ended.
    pub fn exit_code(&self) -> Option<i32> {
        self.admin.exit_code()
    }
}
