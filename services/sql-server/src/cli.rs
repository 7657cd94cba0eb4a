//! The commands `ottla sql` and `ksql`, which share one shell.

mod import;
mod local;
mod prompt;
mod remote;
mod shell;

use std::io::{self, IsTerminal as _, Read as _};

use clap::{Args, Parser};
use ottla_process::memory::available_bytes;
use ottla_sql::syntax::Dialect;

pub(crate) use self::import::ksql_print_statements;
use ottla_sql::printer::Format;

use self::local::{Brokers, LocalBackend};
use self::remote::{Login, RemoteBackend};
use self::shell::{Backend, Shell, StopReason};

/// The maximum size of a script from a file or from standard input.
const SCRIPT_BYTES_MAX: u64 = 256 << 20;

#[derive(Parser)]
struct Sql {
    #[command(flatten)]
    brokers: Brokers,
    #[arg(long, value_name = "URL", alias = "schema-registry-url")]
    schema_registry: Option<String>,
    #[arg(long, value_name = "MB", default_value_t = (available_bytes() / 2) >> 20)]
    memory: usize,
    #[arg(long, value_name = "NAME", default_value = "ksql")]
    dialect: Dialect,
    #[command(flatten)]
    script: Script,
    #[arg(conflicts_with_all = ["execute", "file"])]
    query: Option<String>,
}

#[derive(Parser)]
struct Ksql {
    #[command(flatten)]
    login: Login,
    #[command(flatten)]
    script: Script,
    #[arg(default_value = "http://localhost:8088")]
    url: String,
}

/// The options of both commands.
#[derive(Args)]
struct Script {
    #[arg(long, short, value_name = "SQL", conflicts_with = "file")]
    execute: Option<String>,
    #[arg(long, short)]
    file: Option<String>,
    #[arg(long, short, value_name = "NAME=VALUE")]
    define: Vec<String>,
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: Format,
    #[arg(long, value_name = "ROWS")]
    query_row_limit: Option<u64>,
    #[arg(long, value_name = "MS")]
    query_timeout: Option<u64>,
    #[arg(skip)]
    dialect: Dialect,
}

/// Runs the command `ottla sql`, which executes statements in this process.
pub(crate) fn sql(arguments: &[String]) -> Result<(), String> {
    let Sql {
        brokers,
        schema_registry,
        memory,
        dialect,
        mut script,
        query,
    } = parse_options("sql", arguments);
    script.execute = script.execute.or(query);
    script.dialect = dialect;

    let connect = LocalBackend::connect(
        &brokers,
        schema_registry.as_deref(),
        memory.saturating_mul(1 << 20),
    );
    script.run(async { connect.await.map(Backend::Local) })
}

/// Runs the command `ksql`, which sends statements to a server.
pub(crate) fn ksql(arguments: &[String]) -> Result<(), String> {
    let Ksql { login, script, url } = parse_options("ksql", arguments);
    script.run(async {
        let (keys, authorization) = login.read()?;
        RemoteBackend::connect(&url, &keys, authorization)
            .await
            .map(Backend::Remote)
    })
}

/// Parses the command line, and exits with code 2 if it is invalid.
fn parse_options<T: Parser>(name: &str, arguments: &[String]) -> T {
    ottla_service::options::parse(name, arguments).unwrap_or_else(|error| {
        eprintln!("{error}");
        std::process::exit(2)
    })
}

impl Script {
    /// Connects and runs the statements from the command line, a file or standard input, or else
    /// opens a prompt.
    fn run(self, connect: impl Future<Output = Result<Backend, String>>) -> Result<(), String> {
        let file = self.file.as_deref().filter(|file| *file != "-");
        let script = match (&self.execute, file) {
            (Some(text), _) => Some(text.clone()),
            (None, Some(path)) => Some(read_script(path)?),
            (None, None) if io::stdin().is_terminal() => None,
            (None, None) => Some(read_all("standard input", Ok(io::stdin()))?),
        };
        crate::run(async {
            let mut shell = Shell::new(connect.await?, &self)?;
            let ended = match script {
                Some(script) => shell.run_script(&script, file).await,
                None => prompt::run(&mut shell).await,
            };
            match ended {
                Ok(()) | Err(StopReason::Quit) => Ok(()),
                Err(StopReason::Failed(sentence)) => Err(sentence),
            }
        })
    }
}

fn read_script(path: &str) -> Result<String, String> {
    read_all(path, std::fs::File::open(path))
}

/// Reads a whole script, and fails if it is too large or a statement is not UTF-8.
fn read_all(name: &str, source: io::Result<impl io::Read>) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = source.and_then(|source| source.take(SCRIPT_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("{name}: cannot be read: {error}"))? as u64 > SCRIPT_BYTES_MAX {
        return Err(format!(
            "{name}: a script has at most {SCRIPT_BYTES_MAX} bytes"
        ));
    }

    let text = ottla_text::encoding::decode(&bytes);
    // A comment may be in any encoding, but a statement would carry the damage into records.
    let pieces = ottla_sql::syntax::split(&text);
    match pieces.iter().find(|piece| piece.is_garbled()) {
        Some(piece) => Err(format!(
            "{name}: the statement at line {} is not UTF-8: save it as UTF-8",
            piece.line
        )),
        None => Ok(text),
    }
}
