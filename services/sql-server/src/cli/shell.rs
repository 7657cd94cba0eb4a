//! Runs the statements of a script or a prompt one by one, and prints what they give.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write as _};
use std::os::fd::AsFd as _;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use indicatif::{ProgressBar, ProgressStyle};
use ottla_sql::executor::{Parsed, Session};
use ottla_sql::syntax::{self, CustomTypes, Piece, Statement};
use serde_json::Value as Json;

use ottla_sql::entity;
use ottla_sql::printer::{Cell, Format, Medium, Printer, shown_lines};

use super::local::LocalBackend;
use super::remote::RemoteBackend;
use super::{Script, read_script};
use crate::error::{Error, Result};
use crate::rows::{Item, QueryKind};
use crate::statement;

/// The maximum nesting depth of `RUN SCRIPT`.
const SCRIPT_DEPTH_MAX: usize = 16;
/// How long a scan runs before a progress bar appears.
const BAR_DELAY: Duration = Duration::from_millis(700);

/// The place where the shell's statements are executed: this process or a server.
pub(super) enum Backend {
    Local(LocalBackend),
    Remote(RemoteBackend),
}

/// The result of a statement: ksqlDB's JSON entities, or a query's stream of rows.
pub(super) enum StatementResult {
    Entities(Vec<Json>),
    Rows {
        names: Vec<String>,
        kind: QueryKind,
        items: BoxStream<'static, Result<Item<Cell>>>,
    },
}

/// The reason why the SQL shell stops running statements: a request to quit, or an error.
pub(super) enum StopReason {
    /// The user gave `exit`, or standard output was closed.
    Quit,
    Failed(String),
}

/// The SQL command-line client, which runs statements from a prompt or a script and prints their
/// results.
pub(super) struct Shell {
    pub(super) backend: Backend,
    pub(super) format: Format,
    /// Whether the shell runs at a prompt, where Ctrl-C cancels a statement and not the process.
    pub(super) is_interactive: bool,
    /// The columns that have been printed, for completion.
    pub(super) columns: BTreeSet<String>,
    session: Session,
    rows_max: Option<u64>,
    query_timeout: Option<Duration>,
    out: BufWriter<Stdout>,
    script_depth: usize,
}

impl Backend {
    /// Executes the SQL statement in `piece`, either in this process or on the SQL server.
    pub(super) async fn ask(
        &self,
        piece: &Piece<'_>,
        session: &Session,
    ) -> Result<StatementResult> {
        match self {
            Self::Local(local) => local.ask(piece, session).await,
            Self::Remote(remote) => remote.ask(piece, session).await,
        }
    }
}

impl Shell {
    /// Creates a SQL shell that runs statements on `backend`, configured by the command-line
    /// `options`. Fails if a `--define` is invalid.
    pub(super) fn new(backend: Backend, options: &Script) -> Result<Self, String> {
        let mut session = Session {
            dialect: options.dialect,
            ..Session::default()
        };
        for definition in &options.define {
            let malformed = || format!("--define {definition}: it is not NAME=VALUE");
            let (name, value) = definition.split_once('=').ok_or_else(malformed)?;
            session
                .define(name.trim(), value)
                .map_err(|error| error.to_string())?;
        }

        Ok(Self {
            backend,
            format: options.output,
            is_interactive: false,
            columns: BTreeSet::new(),
            session,
            rows_max: options.query_row_limit,
            query_timeout: options.query_timeout.map(Duration::from_millis),
            out: BufWriter::with_capacity(64 << 10, io::stdout()),
            script_depth: 0,
        })
    }

    /// Runs a script's statements, stopping at the first that fails.
    pub(super) async fn run_script(
        &mut self,
        script: &str,
        file: Option<&str>,
    ) -> Result<(), StopReason> {
        for piece in syntax::split(script) {
            self.run(&piece).await.map_err(|stop| match (stop, file) {
                (StopReason::Failed(sentence), Some(file))
                    if ottla_sql::Error::shown_line(&sentence).is_some() =>
                {
                    StopReason::Failed(format!("{file}: {sentence}"))
                }
                (StopReason::Failed(sentence), Some(file)) => {
                    StopReason::Failed(format!("{file}: line {}: {sentence}", piece.line))
                }
                (stop, _) => stop,
            })?;
        }
        Ok(())
    }

    /// Executes one statement and prints its result.
    async fn run(&mut self, piece: &Piece<'_>) -> Result<(), StopReason> {
        if is_exit(piece.text) {
            return Err(StopReason::Quit);
        }

        // Only the backend knows all types, so it is the one that refuses a statement's syntax.
        let parsed =
            statement::parse(&self.session, piece.text, piece.line, &CustomTypes::new()).ok();
        let statement = parsed.as_ref().and_then(Parsed::statement);
        if let Some(Statement::RunScript(path)) = statement {
            return self.run_file(path).await;
        }

        if let Some(entities) = parsed
            .as_ref()
            .map(|parsed| self.session.apply(parsed))
            .transpose()
            .map_err(Error::from)?
            .flatten()
        {
            if self.is_interactive
                && let Some(Statement::Set { key, value }) = statement
            {
                notice(&format!("'{key}' is now '{value}'."));
            }
            return self.print_entities(&entities);
        }

        let is_interactive = self.is_interactive;
        let work = async {
            match self.backend.ask(piece, &self.session).await? {
                StatementResult::Entities(entities) => self.print_entities(&entities),
                StatementResult::Rows { names, kind, items } => {
                    self.print_rows(names, kind, items).await
                }
            }
        };
        let ended = tokio::select! {
            ended = work => ended,
            _ = tokio::signal::ctrl_c(), if is_interactive => Err(StopReason::Failed("\nQuery terminated".into())),
        };
        self.out.flush()?;
        ended
    }

    /// Runs the SQL script at `path`. Fails if scripts are already nested `SCRIPT_DEPTH_MAX` deep.
    async fn run_file(&mut self, path: &str) -> Result<(), StopReason> {
        if self.script_depth == SCRIPT_DEPTH_MAX {
            return Err(StopReason::Failed(format!(
                "Scripts run each other at most {SCRIPT_DEPTH_MAX} deep."
            )));
        }
        let script = read_script(path).map_err(StopReason::Failed)?;
        self.script_depth += 1;
        let ended = Box::pin(self.run_script(&script, Some(path))).await;
        self.script_depth -= 1;
        ended
    }

    /// Prints a statement's results and warnings in the shell's output format. `entities` are the
    /// JSON objects of a ksqlDB response.
    fn print_entities(&mut self, entities: &[Json]) -> Result<(), StopReason> {
        if self.format == Format::Json
            && matches!(self.backend, Backend::Remote(_))
            && !entities.is_empty()
        {
            writeln!(
                self.out,
                "{}",
                shown_lines(&format!("{:#}", Json::from(entities)))
            )?;
            return Ok(self.out.flush()?);
        }

        for entity in entities {
            entity::print(&mut self.out, self.format, stdout_kind(), entity)?;
            entity::items(&entity["warnings"])
                .for_each(|warning| notice(&entity::text(&warning["message"])));
        }
        Ok(())
    }

    /// Prints a query's results as they arrive from `items`, under the column headings `names`.
    /// Stops at the shell's row limit or, for an unbounded query, at its query timeout.
    async fn print_rows(
        &mut self,
        mut names: Vec<String>,
        kind: QueryKind,
        items: BoxStream<'static, Result<Item<Cell>>>,
    ) -> Result<(), StopReason> {
        let query_timeout = if kind != QueryKind::Bounded {
            self.query_timeout
        } else {
            None
        };
        let mut items = Box::pin(
            items
                .take_until(tokio::time::sleep(query_timeout.unwrap_or(Duration::MAX)))
                .peekable(),
        );
        if kind == QueryKind::Print {
            return self.print_lines(items).await;
        }

        let mut bar = ScanProgress::new();
        while kind == QueryKind::Bounded
            && let Some(item) = items
                .as_mut()
                .next_if(|item| {
                    matches!(item, Ok(Item::Progress { .. } | Item::Columns(_)) | Err(_))
                })
                .await
        {
            match item? {
                Item::Progress { done, total } => bar.show(done, total),
                Item::Columns(columns) => {
                    names = columns.into_iter().map(|(name, _)| name).collect();
                }
                _ => {}
            }
        }

        self.columns.extend(names.iter().cloned());
        let mut printer = Printer::start(&mut self.out, self.format, stdout_kind(), names)?;
        let mut count = 0;
        let rows_max = self.rows_max.unwrap_or(u64::MAX);
        let mut failure = None;
        let mut reports = Vec::new();
        let mut is_limited = false;

        while count < rows_max
            && let Some(item) = items.next().await
        {
            match item {
                Ok(Item::Rows(rows)) => {
                    if printer.is_printing() {
                        bar.hide_before_rows();
                    }
                    for row in rows.into_iter().take((rows_max - count) as usize) {
                        count += 1;
                        printer.change(row.values, row.is_tombstone)?;
                    }
                    if kind == QueryKind::Push {
                        printer.flush()?;
                    }
                }
                Ok(Item::Progress { done, total }) => bar.show(done, total),
                // Print notices after the result, where a long one cannot scroll them away.
                Ok(Item::Notice(sentence)) if kind == QueryKind::Bounded => reports.push(sentence),
                Ok(Item::Notice(sentence)) => notice(&sentence),
                Ok(Item::LimitReached) => is_limited = true,
                Ok(Item::Lines(_) | Item::Columns(_)) => {}
                Err(error) => failure = Some(error),
            }
        }

        drop(bar);
        if failure.is_none() || count > 0 {
            printer.flush()?;
        }
        if failure.is_none() {
            printer.count(count, is_limited && kind == QueryKind::Push)?;
        }

        self.out.flush()?;
        reports.iter().for_each(|sentence| notice(sentence));
        failure.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Prints the text lines and notices of a result stream until it ends, ignoring its other
    /// items.
    async fn print_lines(
        &mut self,
        mut items: impl futures_util::Stream<Item = Result<Item<Cell>>> + Unpin,
    ) -> Result<(), StopReason> {
        while let Some(item) = items.next().await.transpose()? {
            match item {
                Item::Lines(lines) => {
                    lines
                        .iter()
                        .try_for_each(|line| writeln!(self.out, "{}", shown_lines(line)))?;
                }
                Item::Notice(sentence) => notice(&sentence),
                _ => {}
            }
            self.out.flush()?;
        }
        Ok(())
    }
}

/// The progress bar of a query's topic scan. It is drawn on standard error, if that is a terminal.
struct ScanProgress {
    /// When the scan started. `None` disables the bar once rows go to the same terminal.
    started: Option<Instant>,
    bar: Option<ProgressBar>,
}

impl ScanProgress {
    /// Starts timing a query's scan, without showing its progress bar yet.
    fn new() -> Self {
        Self {
            started: Some(Instant::now()),
            bar: None,
        }
    }

    /// Updates the progress bar to `done` of `total` records. The bar appears only after
    /// `BAR_DELAY`.
    fn show(&mut self, done: u64, total: u64) {
        if self
            .started
            .is_some_and(|started| started.elapsed() > BAR_DELAY)
        {
            let template =
                "{wide_bar} {percent:>3}%  {human_pos} of {human_len} records, {eta} left";
            let style = || {
                ProgressStyle::with_template(template)
                    .unwrap_or_else(|_| ProgressStyle::default_bar())
            };
            let new = || {
                ProgressBar::new(total)
                    .with_style(style())
                    .with_position(done)
            };
            self.bar.get_or_insert_with(new).set_position(done);
        }
    }

    /// Removes the progress bar for good if the result rows go to a terminal, where the two would
    /// mix.
    fn hide_before_rows(&mut self) {
        if io::stdout().is_terminal() {
            *self = Self {
                started: None,
                bar: None,
            };
        }
    }
}

impl Drop for ScanProgress {
    fn drop(&mut self) {
        self.bar.iter().for_each(ProgressBar::finish_and_clear);
    }
}

/// Returns whether the input is `exit`, `quit` or `\q`, ignoring case and a trailing semicolon.
pub(super) fn is_exit(text: &str) -> bool {
    ["exit", "quit", "\\q"]
        .iter()
        .any(|word| text.trim().trim_end_matches(';').eq_ignore_ascii_case(word))
}

/// Prints a message to standard error.
pub(super) fn notice(sentence: &str) {
    _ = writeln!(io::stderr(), "{}", shown_lines(sentence));
}

/// Detects whether standard output is a terminal, an empty file or something else.
fn stdout_kind() -> Medium {
    let facts = io::stdout()
        .as_fd()
        .try_clone_to_owned()
        .and_then(|descriptor| File::from(descriptor).metadata());
    match facts {
        _ if io::stdout().is_terminal() => Medium::Terminal,
        Ok(facts) if facts.is_file() && facts.len() == 0 => Medium::NewFile,
        _ => Medium::Other,
    }
}

impl From<Error> for StopReason {
    fn from(error: Error) -> Self {
        Self::Failed(shown_lines(&error.message).into_owned())
    }
}

impl From<io::Error> for StopReason {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::Quit,
            _ => Self::Failed(format!("standard output: {error}")),
        }
    }
}
