//! `ottla export` and `ottla apply`: a cluster's pipeline as a folder of files.
//!
//! Each kind of file has a module that reads it, plans its [`Step`]s, and exports it. Reading and
//! planning change nothing, so every fault that they find leaves the cluster as it was.

mod acls;
mod connectors;
mod export;
mod folder;
mod lake;
mod quotas;
mod schemas;
mod services;
mod sql;
mod topics;

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;

use clap::Parser;
use ottla_service::terminal::{escape_lines, pluralize};

pub(crate) use self::export::EXPORT;
use self::folder::Folder;
use self::services::{Connection, ConnectionOptions, Parent, Services};
use super::{Result, message, say};
use crate::child;
use crate::output::print_failure;

/// The exit code of `--dry-run` if the cluster differs from the folder.
const DIFFERS: u8 = 2;

pub(crate) const APPLY_HELP: &str = "\
Usage: ottla apply DIR [--dry-run] [--yes] [OPTION]...

Makes the cluster match a folder such as `ottla export` writes. It checks every
file, prints a plan, and waits until each step works. It deletes nothing that
the folder does not name. ${NAME} in a file is that environment variable.

  --dry-run               Prints only the plan. The exit code is 2 if it has a
                          step, 0 if the cluster matches, and 1 after an error.
  --check                 Checks only the files, without a cluster.
  -y, --yes               Allows the steps that may lose records.
  -b HOST:PORT            A broker. The default is OTTLA_CONFIG's, or localhost.
  --command-config FILE   Client properties, for TLS, a login and the URLs.
  --registry-url URL, --connect-url URL, --sql-url URL, --lake-url URL
                          The default is OTTLA_CONFIG's, or localhost's.
";

#[derive(Parser)]
struct Options {
    #[command(flatten)]
    connection: ConnectionOptions,
    #[arg(value_name = "DIR")]
    folder: String,
    #[arg(long)]
    dry_run: bool,
    #[arg(long, conflicts_with = "dry_run")]
    check: bool,
    #[arg(short, long)]
    yes: bool,
}

/// The contents of a folder.
struct Pipeline {
    acls: Vec<ottla_kafka::admin::Acl>,
    quotas: Vec<quotas::Quota>,
    topics: Vec<topics::Topic>,
    schemas: schemas::Schemas,
    connectors: Vec<connectors::Connector>,
    sql: sql::Declarations,
    lake: lake::Lake,
}

/// One change to the cluster.
struct Step<'a> {
    /// The change, as a sentence in the imperative without its full stop.
    summary: String,
    may_lose_records: bool,
    /// Makes the change, and waits until it works.
    run: Box<dyn FnOnce() -> Result<()> + 'a>,
}

pub(crate) fn run_apply(arguments: &[String]) -> ExitCode {
    if arguments.is_empty() {
        return print_failure(APPLY_HELP.trim_end());
    }
    if child::is_child() {
        std::thread::spawn(|| {
            child::wait_for_end_of_input();
            std::process::exit(1);
        });
    }

    let options = ottla_service::options::parse("apply", arguments);
    let outcome = ottla_http::logging::start()
        .and(options)
        .and_then(|options| apply(&options));
    outcome.unwrap_or_else(|error| print_failure(&escape_lines(&error)))
}

/// Applies files that need only Connect, SQL and the lake, through the node that has started this
/// process.
pub(crate) fn apply_through_parent(files: &[(&str, &str)]) -> Result<()> {
    let pipeline = Pipeline::read(&Folder::of_texts(files))?;
    let steps = pipeline.plan_services(&Parent)?;
    steps.into_iter().try_for_each(|step| (step.run)())
}

fn apply(options: &Options) -> Result<ExitCode> {
    let unchanged = |error| format!("{error}\nNothing was changed.");
    let pipeline = Folder::read(&options.folder).and_then(|folder| Pipeline::read(&folder));
    let pipeline = pipeline.map_err(unchanged)?;
    if options.check {
        return Ok(ExitCode::SUCCESS);
    }

    let connection = options.connection.open()?;
    let steps = pipeline.plan(&connection).map_err(unchanged)?;
    if steps.is_empty() {
        say(&format!("The cluster matches {}.", options.folder));
        return Ok(ExitCode::SUCCESS);
    }

    say("The plan:");
    for step in &steps {
        let risk = if step.may_lose_records {
            " This may lose records."
        } else {
            ""
        };
        say(&format!("  {}.{risk}", step.summary));
    }
    if options.dry_run {
        return Ok(ExitCode::from(DIFFERS));
    }
    if !options.yes && steps.iter().any(|step| step.may_lose_records) {
        confirm_loss().map_err(unchanged)?;
    }

    let count = steps.len();
    for (done, Step { summary, run, .. }) in steps.into_iter().enumerate() {
        run().map_err(|error| {
            let made = pluralize(done, "step");
            format!(
                "{summary}: {error}\nThe plan has stopped after {made}. Mend that, and apply it again."
            )
        })?;
    }
    say(&format!(
        "Made {}. The cluster matches {}.",
        pluralize(count, "change"),
        options.folder
    ));
    Ok(ExitCode::SUCCESS)
}

/// Asks on a terminal. Unlike a command that deletes, a folder does not show that it is meant to
/// lose anything, so a script has to say so.
fn confirm_loss() -> Result<()> {
    let mut answer = String::new();
    if io::stdin().is_terminal() {
        eprint!("Apply it, although it may lose records? [y/N] ");
        io::stdin().read_line(&mut answer).map_err(message)?;
    }
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err("The plan may lose records, which --yes allows.".to_owned()),
    }
}

impl Pipeline {
    /// Reads all kinds of files, and reports the first fault of each kind.
    fn read(folder: &Folder) -> Result<Self> {
        let mut faults = Vec::new();
        let mut pipeline = Self {
            acls: noting(&mut faults, acls::read(folder)),
            quotas: noting(&mut faults, quotas::read(folder)),
            topics: noting(&mut faults, topics::read(folder)),
            schemas: noting(&mut faults, schemas::read(folder)),
            connectors: noting(&mut faults, connectors::read(folder)),
            sql: noting(&mut faults, sql::read(folder)),
            lake: noting(&mut faults, lake::read(folder)),
        };
        for (topic, ms, place) in pipeline.sql.retentions() {
            noting(
                &mut faults,
                topics::add_retention(&mut pipeline.topics, topic, ms, place),
            );
        }
        if faults.is_empty() {
            Ok(pipeline)
        } else {
            Err(faults.join("\n"))
        }
    }

    /// Returns the steps that make the cluster match, each after those that it depends on.
    fn plan<'a>(&'a self, connection: &'a Connection) -> Result<Vec<Step<'a>>> {
        let mut steps = acls::plan(&self.acls, connection)?;
        steps.extend(quotas::plan(&self.quotas, connection)?);
        steps.extend(topics::plan(&self.topics, &self.sql.outputs(), connection)?);
        steps.extend(self.schemas.plan(connection)?);
        if !self.has_sources() {
            let outputs = self.sql.topics();
            let is_named =
                |name: &str| self.topics.iter().any(|it| it.name == name) || outputs.contains(name);
            self.lake.check_topics(is_named, connection)?;
        }
        steps.extend(self.plan_services(connection)?);
        Ok(steps)
    }

    fn plan_services<'a>(&'a self, services: &'a dyn Services) -> Result<Vec<Step<'a>>> {
        let topics = self.topics.iter().map(|topic| &*topic.name);
        let inputs = sql::Inputs {
            topics: topics.collect(),
            has_sources: self.has_sources(),
            has_schemas: !self.schemas.is_empty(),
        };
        let connectors = connectors::plan(&self.connectors, services)?;
        let lake = self.lake.plan(self.has_sources(), services)?;

        let mut steps = lake.captures;
        steps.extend(connectors.sources);
        steps.extend(self.sql.plan(&inputs, services)?);
        steps.extend(lake.tables);
        steps.extend(connectors.sinks);
        Ok(steps)
    }

    /// Tells whether a connector makes topics and schemas that no file names.
    fn has_sources(&self) -> bool {
        self.connectors.iter().any(|connector| !connector.is_sink())
    }
}

fn noting<T: Default>(faults: &mut Vec<String>, outcome: Result<T>) -> T {
    outcome
        .map_err(|fault| faults.push(fault))
        .unwrap_or_default()
}

impl<'a> Step<'a> {
    fn new(summary: String, run: impl FnOnce() -> Result<()> + 'a) -> Self {
        Self {
            summary,
            may_lose_records: false,
            run: Box::new(run),
        }
    }
}
