//! Runs a script, one statement after the other, until one fails.

use std::cell::{Cell, RefCell};

use crate::model::member::items;
use crate::model::results::Results;
use crate::model::script::{Kind, Session, Statement, statements};
use crate::prelude::*;
use crate::ui::hooks::reload_all;

const DELIMITED: &str = "application/vnd.ksqlapi.delimited.v1";
/// Rows are drawn at most this often.
const REDRAW_MS: u32 = 150;

/// The execution state of the editor's script, with its SQL session.
pub(super) struct Run {
    pub session: RefCell<Session>,
    /// The outputs of the statements that have begun.
    pub outputs: RefCell<Vec<Output>>,
    pub is_running: Cell<bool>,
    /// The number of statements that a stop or a failure has left out.
    pub unrun: Cell<usize>,
    /// The statements that have not begun, the next one last.
    waiting: RefCell<Vec<Statement>>,
    is_redraw_due: Cell<bool>,
    redraw: UseForceUpdateHandle,
}

/// The progress and the results or error of one statement.
pub(super) struct Output {
    pub statement: Statement,
    pub command: Command,
    pub results: Rc<Results>,
    pub problem: Option<Problem>,
    pub is_running: bool,
    /// The visitor has stopped the script before its end.
    pub is_stopped: bool,
}

impl Run {
    /// Creates the idle state for running the SQL editor's script. `redraw` renders the view again
    /// when that state changes.
    pub(super) fn new(redraw: UseForceUpdateHandle) -> Self {
        let (session, outputs, is_running, unrun, waiting, is_redraw_due) = Default::default();
        Self {
            session,
            outputs,
            is_running,
            unrun,
            waiting,
            is_redraw_due,
            redraw,
        }
    }

    /// Sets a property of the SQL session, as `SET` does, and redraws. An empty value unsets it.
    pub(super) fn set(&self, property: &str, value: &str) {
        self.session.borrow_mut().properties.set(property, value);
        self.redraw.force_update();
    }

    /// Begins a script, whose outputs replace those of the last run. The future runs its
    /// statements.
    pub(super) fn begin(self: &Rc<Self>, script: &str) -> impl Future<Output = ()> + use<> {
        self.outputs.take();
        self.unrun.take();
        self.is_running.set(true);
        self.waiting
            .replace(statements(script).into_iter().rev().collect());
        Rc::clone(self).run_waiting()
    }

    /// Tells whether a statement is under way that takes effect even if its request is dropped.
    pub(super) fn is_changing(&self) -> bool {
        let outputs = self.outputs.borrow();
        let is_query =
            |output: &Output| output.is_running && output.statement.kind() != Kind::Other;
        self.is_running.get() && !outputs.last().is_some_and(is_query)
    }

    /// Drops the statements that have not begun. Returns true if the running one is a query, which
    /// the caller then aborts. Any other statement shows its outcome.
    pub(super) fn stop(&self) -> bool {
        self.drop_waiting();
        let is_query = !self.is_changing();
        if is_query {
            self.end();
        }
        is_query
    }

    fn drop_waiting(&self) {
        self.unrun.update(|unrun| unrun + self.waiting.take().len());
    }

    /// Runs the waiting statements in order, until one fails.
    async fn run_waiting(self: Rc<Self>) {
        let next = || self.waiting.borrow_mut().pop();
        while let Some(statement) = next() {
            let (path, body) = statement.request(&self.session.borrow());
            self.outputs.borrow_mut().push(Output {
                statement: statement.clone(),
                command: Command::curl(Part::Sql, "POST", path, Some(&body)),
                results: Rc::default(),
                problem: None,
                is_running: true,
                is_stopped: false,
            });
            self.redraw.force_update();

            let problem = self
                .run_statement(statement.kind(), path, &body)
                .await
                .err()
                .map(|problem| match problem {
                    // The sentence ends with carets below the statement.
                    Problem::Http(400, sentence) => Problem::Invalid(sentence),
                    other => other,
                });
            let has_failed = problem.is_some();
            if let Some(output) = self.outputs.borrow_mut().last_mut() {
                output.is_running = false;
                output.problem = problem;
            }

            if has_failed {
                self.drop_waiting();
                break;
            }
            self.session.borrow_mut().apply(&statement);
        }

        self.end();
        // The script may have made or dropped a source.
        reload_all();
    }

    /// Marks the script as no longer running, and an unfinished statement as stopped.
    fn end(&self) {
        if let Some(output) = self.outputs.borrow_mut().last_mut() {
            output.is_stopped = std::mem::take(&mut output.is_running);
        }
        self.is_running.set(false);
        self.redraw.force_update();
    }

    /// Sends one SQL statement to the server, and collects its results until they end or the
    /// console's result table is full.
    async fn run_statement(self: &Rc<Self>, kind: Kind, path: &str, body: &Json) -> Outcome<()> {
        if kind == Kind::Other {
            let entities = http::send(Part::Sql, "POST", path, Some(body)).await?;
            self.update_results(|results| {
                for entity in items(&entities) {
                    results.add_entity(entity);
                }
            });
            return Ok(());
        }

        let mut lines = http::stream(Part::Sql, path, DELIMITED, body).await?;
        while let Some(line) = lines.next().await? {
            let taken =
                self.update_results(|results| results.take(kind, &line).map(|()| results.is_full));
            if taken.map_err(Problem::Invalid)? {
                break;
            }
        }
        Ok(())
    }

    /// Changes the results of the running statement, and has them drawn soon.
    fn update_results<T>(self: &Rc<Self>, change: impl FnOnce(&mut Results) -> T) -> T {
        if !self.is_redraw_due.replace(true) {
            let run = Rc::clone(self);
            wasm_bindgen_futures::spawn_local(async move {
                clock::sleep(REDRAW_MS).await;
                run.is_redraw_due.set(false);
                run.redraw.force_update();
            });
        }

        let mut outputs = self.outputs.borrow_mut();
        change(Rc::make_mut(
            &mut outputs.last_mut().expect("a statement has begun").results,
        ))
    }
}
