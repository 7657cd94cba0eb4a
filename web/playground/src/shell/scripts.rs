//! Runs statements one step at a time, so that a program can run between two steps.
//!
//! A loop, a script or a `$(…)` is a *call*: the pipe of its command moves to a stack, its
//! statements go to the front of the queue, and a [`Step::Return`] follows them.

use std::collections::VecDeque;
use std::mem::take;

use ottla_base::time::Instant;

use super::expansion::{ExpansionError, Values, Variables};
use super::options::Options;
use super::pipes::{Command, Condition, Pending, Pipe, Pipeline};
use super::syntax::{self, Compound, Script, Statement};
use super::{LineKind, Terminal, commands};
use crate::Machines;
use crate::files::Files;

/// The most calls inside each other. A script that runs itself ends here.
const CALLS_MAX: usize = 24;
/// The most steps at one instant. The clock stands still while steps run, so an endless loop would
/// hang the tab.
const STEPS_MAX: usize = 30_000;

/// A queued unit of shell execution: a command to run or a piece of control flow.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Pipeline(Pending),
    /// A statement, and the outputs of those of its substitutions that have run.
    Statement(Statement, Vec<String>),
    /// The remaining values of a `for`.
    Each {
        name: String,
        values: VecDeque<String>,
        body: Script,
    },
    /// The test of a `while` has run.
    Repeat {
        goes_on: Condition,
        test: Script,
        body: Script,
    },
    /// The test of an `if` has run.
    Branch {
        then: Script,
        otherwise: Script,
    },
    /// A statement with `!` has run.
    Negate,
    /// A statement has run under `set -e`.
    ExitOnError,
    Return,
}

/// A stack frame for a running script, loop or `$(…)`, with the calling command's pipe and the
/// shell state to restore.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) pipe: Pipe,
    /// The scope to return to, if the statements run in a shell of their own.
    scope: Option<Scope>,
    /// The call is part of a condition, and so are all its statements.
    is_tested: bool,
}

/// The shell state that is restored when a subshell returns.
#[derive(Clone, Debug)]
struct Scope {
    directory: String,
    inside: bool,
    variables: Variables,
    options: Options,
}

/// The number of shell steps executed since the virtual clock last moved, used to stop endless
/// loops.
#[derive(Clone, Debug, Default)]
pub(crate) struct StepCount {
    at: Option<Instant>,
    count: usize,
}

impl Terminal {
    /// Tells whether a shell step is queued and can run now, with no program running and no editor
    /// open.
    pub(crate) fn has_next(&self) -> bool {
        !self.pending.is_empty() && self.running.is_none() && self.editor.is_none()
    }

    /// Executes the next queued part of a shell command line, such as a pipeline or a loop's
    /// iteration. To stop endless loops, it abandons the line after `STEPS_MAX` parts in which no
    /// virtual time has passed.
    pub(crate) fn run_next(&mut self, world: &mut Machines, files: &mut Files) {
        let now = Some(world.now().monotonic);
        self.steps.count = if self.steps.at == now {
            self.steps.count + 1
        } else {
            0
        };
        self.steps.at = now;

        if self.steps.count == STEPS_MAX {
            self.abandon_line();
            self.steps.count = 0;
            self.exit_code = Some(1);
            return self.explain(
                "반복문이 끝나지 않아 중단했습니다. 반복문 안에 sleep 1을 넣어 봅니다.",
                "The loop was stopped, since it does not end. Put sleep 1 into it.",
            );
        }

        let has_succeeded = self.exit_code == Some(0);
        match self.pending.pop_front() {
            None => {}
            Some(Step::Pipeline(pending)) => self.run_pipeline(world, files, pending),
            Some(Step::Statement(statement, outputs)) => {
                self.run_statement(world, files, statement, outputs);
            }
            Some(Step::Each {
                name,
                mut values,
                body,
            }) => {
                let Some(value) = values.pop_front() else {
                    return;
                };
                self.assign(&name, &value);
                self.pending.push_front(Step::Each {
                    name,
                    values,
                    body: body.clone(),
                });
                self.queue_front(body);
            }
            Some(Step::Repeat {
                goes_on,
                test,
                body,
            }) => {
                if goes_on.holds(self.exit_code) {
                    let round = [&body[..], &test[..]].concat();
                    self.pending.push_front(Step::Repeat {
                        goes_on,
                        test,
                        body,
                    });
                    self.queue_front(round);
                }
                self.exit_code = Some(0);
            }
            Some(Step::Branch { then, otherwise }) => {
                self.exit_code = Some(0);
                self.queue_front(if has_succeeded { then } else { otherwise });
            }
            Some(Step::Negate) => self.exit_code = Some(i32::from(has_succeeded)),
            Some(Step::ExitOnError) if has_succeeded || !self.options.exits_on_error => {}
            Some(Step::ExitOnError) => self.exit_on_error(),
            Some(Step::Return) => {
                let Some(Call { pipe, scope, .. }) = self.calls.pop() else {
                    return;
                };
                if let Some(scope) = scope {
                    Scope {
                        directory: self.directory,
                        inside: self.inside,
                        variables: self.variables,
                        options: self.options,
                    } = scope;
                }
                self.pipe = pipe;
                self.close(files);
            }
        }
    }

    /// Queues the script's statements to run next, before the terminal's other pending commands.
    pub(super) fn queue_front(&mut self, script: Script) {
        for statement in script.into_iter().rev() {
            self.pending
                .push_front(Step::Statement(statement, Vec::new()));
        }
    }

    /// Runs a shell statement, unless a preceding `&&` or `||` skips it. If one of its `$(…)`
    /// substitutions has yet to run, starts that instead and queues the statement again. `outputs`
    /// holds the results of those already run.
    fn run_statement(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        mut statement: Statement,
        outputs: Vec<String>,
    ) {
        if !take(&mut statement.condition).holds(self.exit_code) {
            return;
        }

        self.is_tested =
            statement.is_tested || self.calls.last().is_some_and(|call| call.is_tested);
        if let Some(script) = statement.substitutions.get(outputs.len()).cloned() {
            self.pending.push_front(Step::Statement(statement, outputs));
            self.pipe = Pipe::of_substitution();
            if self.begin_call(true) {
                // As in bash, a substitution does not inherit `set -e`.
                self.options.exits_on_error = false;
                self.queue_front(script);
            } else {
                self.close(files);
            }
            return;
        }

        self.queue_exit_check(&statement);
        let is_background = statement.is_background;
        let last_code = self.exit_code;
        let mut commands = match self.expand(world, statement, &outputs) {
            Ok(commands) => commands,
            Err(ExpansionError::Invalid(message)) => return self.fail(1, &message),
            Err(ExpansionError::Unbound(name)) => {
                self.fail(1, &format!("{name}: unbound variable"));
                self.exit_on_error();
                return;
            }
        };

        for command in commands
            .iter_mut()
            .filter(|command| command.compound.is_none())
        {
            commands::normalize(&mut command.words, is_background);
            if self.options.traces && !command.words.is_empty() {
                self.print(LineKind::Err, &format!("+ {}", command.words.join(" ")));
            }
        }

        // `exit` and `NAME=$(…)` have the exit code of the command that ran last.
        let keeps_code = commands.iter().all(|command| {
            command.compound.is_none()
                && (command.words == ["exit"] || (command.words.is_empty() && !outputs.is_empty()))
        });
        let is_daemon = commands
            .iter()
            .any(|command| command.words.iter().any(|word| word == "-daemon"));
        let pipeline = Pipeline {
            commands,
            ..Pipeline::default()
        };
        self.run_pipeline(world, files, Pending::new(pipeline));
        if keeps_code {
            self.exit_code = last_code;
        }

        if is_background && self.running.is_some() && !is_daemon {
            self.explain(
                "백그라운드 작업은 없어서 이 터미널에서 실행합니다. 다음 명령은 +로 연 터미널에 입력합니다.",
                "There are no background jobs, so it runs here. Open another terminal with + to go on.",
            );
        }
    }

    /// Queues the handling of a shell statement's exit code, if any is needed. After `!` the code
    /// is negated, and under `set -e` a failure exits.
    fn queue_exit_check(&mut self, statement: &Statement) {
        // The statements inside a loop, an `if` or braces are checked one by one.
        let is_block = statement.stages.len() == 1
            && !matches!(
                statement.stages[0].compound,
                None | Some(Compound::Group {
                    is_subshell: true,
                    ..
                })
            );

        if statement.is_negated {
            self.pending.push_front(Step::Negate);
        } else if self.options.exits_on_error
            && !self.is_tested
            && !statement.is_background
            && !is_block
        {
            self.pending.push_front(Step::ExitOnError);
        }
    }

    /// Expands a statement's words into the commands of its pipeline. `outputs` holds the results
    /// of its `$(…)` substitutions. A `NAME=VALUE` without a command sets the shell variable.
    fn expand(
        &mut self,
        world: &mut Machines,
        statement: Statement,
        outputs: &[String],
    ) -> Result<VecDeque<Command>, ExpansionError> {
        // A fork leaves the world's own randomness as it is.
        let random =
            (world.rng().clone().fork().below(32_768) + 7_919 * self.steps.count as u64) % 32_768;
        let computed = &[
            ("?", self.exit_code.unwrap_or(0).to_string()),
            ("PWD", self.directory.clone()),
            ("RANDOM", random.to_string()),
        ];
        let refuses_unset = self.options.refuses_unset;
        let mut commands = VecDeque::new();

        for stage in statement.stages {
            let mut environment = Vec::new();
            for (name, word) in &stage.assignments {
                let value = Values {
                    variables: &self.variables,
                    computed,
                    outputs,
                    refuses_unset,
                }
                .text(word)?;
                if stage.words.is_empty() {
                    self.variables.set(name, &value)?;
                } else {
                    environment.push((name.clone(), value));
                }
            }

            let values = Values {
                variables: &self.variables,
                computed,
                outputs,
                refuses_unset,
            };
            commands.push_back(Command {
                environment,
                ..values.command(stage)?
            });
        }
        Ok(commands)
    }

    /// Passes the variables of a command such as `NAME=VALUE ./script` to the subshell that it has
    /// just started. `outer_calls` is the call stack's depth before the command, which locates that
    /// subshell. Does nothing if there is no subshell, since the simulated Kafka tools ignore such
    /// variables.
    pub(super) fn pass_environment(
        &mut self,
        outer_calls: usize,
        environment: &[(String, String)],
    ) {
        if self
            .calls
            .get(outer_calls)
            .is_some_and(|call| call.scope.is_some())
        {
            for (name, value) in environment {
                self.assign(name, value);
            }
        }
    }

    /// Sets a shell variable, or fails the command if the variables would exceed their size limit.
    pub(super) fn assign(&mut self, name: &str, value: &str) {
        self.variables
            .set(name, value)
            .unwrap_or_else(|reason| self.fail(1, &reason));
    }

    /// Starts running a shell loop, `if` or command group. `values` are the words over which a
    /// `for` iterates.
    pub(super) fn run_compound(&mut self, compound: Compound, values: Vec<String>) {
        if !self.begin_call(matches!(
            compound,
            Compound::Group {
                is_subshell: true,
                ..
            }
        )) {
            return;
        }

        match compound {
            Compound::For { name, body } => {
                self.pending.push_front(Step::Each {
                    name,
                    values: values.into(),
                    body,
                });
            }
            Compound::While {
                goes_on,
                test,
                body,
            } => {
                if !self.is_direct() {
                    self.explain_sequential_pipeline();
                }
                self.pending.push_front(Step::Repeat {
                    goes_on,
                    test: test.clone(),
                    body,
                });
                self.queue_front(test);
            }
            Compound::If {
                test,
                then,
                otherwise,
            } => {
                self.pending.push_front(Step::Branch { then, otherwise });
                self.queue_front(test);
            }
            Compound::Group { body, .. } => self.queue_front(body),
        }
    }

    /// Parses `text` as shell commands and queues them to run next. If `shell` is given, they run
    /// in a subshell, and `shell` holds its options and positional arguments.
    pub(super) fn queue_script(&mut self, text: &str, shell: Option<(Options, &[String])>) {
        let script = match syntax::parse(text) {
            Ok(script) => script,
            Err(error) => return self.fail(2, &error.to_string()),
        };
        self.is_tested &= shell.is_none();
        if !self.begin_call(shell.is_some()) {
            return;
        }

        if let Some((options, arguments)) = shell {
            self.options = options;
            for number in 1..=9 {
                match arguments.get(number - 1) {
                    Some(value) => self.assign(&number.to_string(), value),
                    None => self.variables.unset(&number.to_string()),
                }
            }
            self.assign("@", &arguments.join(" "));
            self.assign("#", &arguments.len().to_string());
        }
        self.queue_front(script);
    }

    /// Queues already expanded commands to run next, in a subshell. Returns false if the nesting
    /// limit is reached.
    pub(super) fn call_commands(&mut self, commands: Vec<Vec<String>>) -> bool {
        let has_begun = self.begin_call(true);
        if has_begun {
            for mut words in commands.into_iter().rev() {
                commands::normalize(&mut words, false);
                self.pending
                    .push_front(Step::Pipeline(Pending::of(words, Condition::Always)));
            }
        }
        has_begun
    }

    /// Pushes a stack frame for a script, loop or `$(…)`, saving the shell's state if
    /// `is_subshell`. At the nesting limit it abandons the whole command line and returns false.
    fn begin_call(&mut self, is_subshell: bool) -> bool {
        if self.calls.len() == CALLS_MAX {
            self.abandon_line();
            self.exit_code = Some(2);
            self.show(
                LineKind::Err,
                &format!("more than {CALLS_MAX} scripts and loops inside each other"),
            );
            return false;
        }

        let scope = is_subshell.then(|| Scope {
            directory: self.directory.clone(),
            inside: self.inside,
            variables: self.variables.clone(),
            options: self.options,
        });
        self.calls.push(Call {
            pipe: take(&mut self.pipe),
            scope,
            is_tested: self.is_tested,
        });
        self.pending.push_front(Step::Return);
        true
    }

    /// Runs `break` on the innermost loop, or `continue` if `goes_on` is set.
    pub(super) fn break_or_continue(&mut self, goes_on: bool) {
        let is_loop = |step: &Step| matches!(step, Step::Each { .. } | Step::Repeat { .. });
        let Some(at) = self.pending.iter().position(is_loop) else {
            return;
        };
        let test = match &self.pending[at] {
            Step::Repeat { test, .. } if goes_on => test.clone(),
            _ => Script::new(),
        };
        let returns = self.drop_steps(at + usize::from(!goes_on));
        self.queue_front(test);
        (0..returns).for_each(|_| self.pending.push_front(Step::Return));
    }

    /// Ends the innermost script. False if none runs.
    pub(super) fn leave_script(&mut self) -> bool {
        let Some(inner) = self
            .calls
            .iter()
            .rev()
            .position(|call| call.scope.is_some())
        else {
            return false;
        };

        let mut returns = self
            .pending
            .iter()
            .enumerate()
            .filter(|(_, step)| matches!(step, Step::Return));
        let count = returns.nth(inner).map_or(0, |(at, _)| at);
        (0..self.drop_steps(count)).for_each(|_| self.pending.push_front(Step::Return));
        true
    }

    /// Discards the next `count` queued shell steps. Returns how many nested calls that abandons,
    /// by counting their `Step::Return` markers.
    fn drop_steps(&mut self, count: usize) -> usize {
        self.pending
            .drain(..count)
            .filter(|step| matches!(step, Step::Return))
            .count()
    }

    /// Cancels the rest of the command line, as after Ctrl-C. Running scripts and loops still close
    /// their output files.
    pub(super) fn abandon_line(&mut self) {
        self.unfinished = None;
        self.pending.retain(|step| matches!(step, Step::Return));
        self.pipe.abandon();
        self.calls.iter_mut().for_each(|call| call.pipe.abandon());
    }
}
