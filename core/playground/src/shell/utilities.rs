//! `echo`, `seq` and `sleep`.

use ottla_base::time::Instant;
use ottla_client::LinkEffect;
use ottla_tools::machine::Machine;
use ottla_tools::{Tool, ToolCx, ToolEvent};

use super::{Terminal, WAITING_MAX};
use crate::job::Job;
use crate::view::LineKind;
use crate::{INTERRUPTED, Machines};

const SLEEP_SECONDS_MAX: f64 = 86_400.0;

impl Terminal {
    /// Output is whole lines, so `-n` changes nothing.
    pub(super) fn echo(&mut self, arguments: &[String]) {
        let is_flag = |word: &&String| ["-e", "-n", "-ne", "-en"].contains(&word.as_str());
        let (flags, words) = arguments.split_at(arguments.iter().take_while(is_flag).count());
        let text = words.join(" ");
        match flags.iter().any(|flag| flag.contains('e')) {
            true => self.print(LineKind::Out, &text.replace("\\n", "\n").replace("\\t", "\t")),
            false => self.print(LineKind::Out, &text),
        }
    }

    pub(super) fn seq(&mut self, arguments: &[String]) {
        let numbers: Result<Vec<i32>, _> = arguments.iter().map(|word| word.parse()).collect();
        let numbers = match numbers.as_deref() {
            Ok(&[last]) => 1..=last,
            Ok(&[first, last]) => first..=last,
            _ => return self.fail(1, "usage: seq [FIRST] LAST"),
        };
        if numbers.clone().nth(WAITING_MAX).is_some() {
            return self.fail(1, &format!("seq: at most {WAITING_MAX} numbers in a tab"));
        }
        numbers.for_each(|number| self.print(LineKind::Out, &number.to_string()));
    }

    pub(super) fn sleep(&mut self, world: &mut Machines, arguments: &[String]) {
        let seconds = match arguments {
            [seconds] => seconds.trim_end_matches('s').parse::<f64>().ok(),
            _ => None,
        };
        match seconds.filter(|seconds| (0.0..=SLEEP_SECONDS_MAX).contains(seconds)) {
            Some(seconds) => self.wait(world, "sleep", (seconds * 1_000.0) as i64),
            None => self.fail(1, &format!("usage: sleep SECONDS, at most {SLEEP_SECONDS_MAX}")),
        }
    }

    /// Runs a program of this name that only waits.
    pub(super) fn wait(&mut self, world: &mut Machines, name: &str, ms: i64) {
        let timer = Timer { until: world.now().monotonic.plus_ms(ms), exit_code: None };
        self.spawn(world, name, Job::Tool(Tool::Machine(Box::new(timer))), &[]);
    }

    /// Whether its program only waits, and so is no client of the cluster.
    pub fn is_waiting(&self) -> bool {
        matches!(self.running(), Some("sleep" | "docker"))
    }
}

#[derive(Clone, Debug)]
struct Timer {
    until: Instant,
    exit_code: Option<i32>,
}

impl Machine for Timer {
    fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        if matches!(event, ToolEvent::Interrupt) {
            self.exit_code = Some(INTERRUPTED);
        } else if cx.now.monotonic >= self.until {
            self.exit_code.get_or_insert(0);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.exit_code.is_none().then_some(self.until)
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        Vec::new()
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }
}
