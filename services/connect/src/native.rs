//! The worker on a real machine: its commands, its sockets, its files and its threads.
//!
//! One thread serves HTTP, moves the bytes of all links and ticks the worker. Plugins run on
//! threads of their own.

mod calls;
mod grants;
mod http;
mod permissions;
mod shell;
mod surroundings;

use std::sync::Arc;

use ottla_auth::Keys;
use ottla_connect_api::{Catalogue, Properties};
use ottla_link::providers::Providers;
use ottla_process::text;
use ottla_service::command::{self, Command};
use ottla_service::{options, process};
use tokio::runtime::Builder;
use tokio::task::{JoinSet, spawn_blocking};

use self::http::RestServer;
use self::shell::Shell;
use self::surroundings::HostEnvironment;
use crate::keys::{OFFSET_FILE, TABLE};
use crate::worker::{Mode, Settings, Surroundings, Worker};

const CONNECTOR_FILES_MAX: usize = 10_000;

/// The `connect-standalone` command.
pub(crate) const STANDALONE: Command = Command {
    name: "connect-standalone",
    help: "\
ottla connect-standalone FILE [CONNECTOR]... [--override KEY=VALUE]...

Runs a worker of Kafka Connect alone, until Ctrl-C or SIGTERM.

  FILE       The worker's settings: Kafka's connect-standalone.properties. It needs
             offset.storage.file.filename, the file for the offsets of sources.
  CONNECTOR  A connector to start: properties, or JSON as for POST /connectors.
",
    run: standalone,
};

/// The `connect-distributed` command.
pub(crate) const DISTRIBUTED: Command = Command {
    name: "connect-distributed",
    help: "\
ottla connect-distributed [FILE] [--override KEY=VALUE]...

Runs a worker of Kafka Connect in a group, until Ctrl-C or SIGTERM. Connectors, their status and
their offsets are kept in topics.

  FILE  The worker's settings: Kafka's connect-distributed.properties.

Add a connector:
  curl -H 'Content-Type: application/json' localhost:8083/connectors -d '{\"name\": \"lines\",
    \"config\": {\"connector.class\": \"FileStreamSource\", \"file\": \"test.txt\", \"topic\": \"lines\"}}'
",
    run: distributed,
};

/// The definition of a distributed Connect worker that has fixed connectors and no REST server.
/// MirrorMaker 2's dedicated mode runs such a worker for each pair of clusters.
#[derive(Clone, Debug)]
pub(crate) struct Dedicated {
    /// The worker's name in the status of its jobs and in the log.
    pub worker_id: String,
    /// The worker's settings, as in `connect-distributed.properties`.
    pub keys: Keys,
    /// Connector configurations, each with a `name`. The leader stores those that have changed.
    pub connectors: Vec<Properties>,
}

/// Runs the Connect workers until shutdown. `vital` names the connectors that must keep running: if
/// one of them or of their tasks fails permanently, all workers stop and the error is returned.
pub(crate) fn run_until_failure(workers: Vec<Dedicated>, vital: &[&str]) -> Result<(), String> {
    process::run(&mut Builder::new_current_thread(), async {
        let mut shells = Vec::new();
        let mut shared = None;
        for Dedicated {
            worker_id,
            keys,
            connectors,
        } in workers
        {
            let settings = Settings::new(Mode::Distributed, keys, &worker_id, None)?;
            let catalogue =
                Arc::clone(shared.get_or_insert_with(|| load_catalogue(&settings.properties())));
            let shell = Shell::new(
                settings,
                catalogue,
                format!("the worker {worker_id} is ready"),
            )?;
            for config in connectors {
                shell
                    .worker()
                    .declare(&config.get("name").cloned().unwrap_or_default(), config)?;
            }
            shells.push(shell);
        }

        let handles = Vec::from_iter(shells.iter().map(Shell::handle));
        let mut running = std::pin::pin!(run(shells));
        tokio::select! {
            outcome = &mut running => outcome,
            failure = await_permanent_failure(&handles, vital) => {
                process::request_shutdown();
                running.await.and(Err(failure))
            }
        }
    })
}

/// Waits until one of `connectors` or one of their tasks fails permanently, and returns the error
/// message. Two consecutive polls must see a failure, since an old stored configuration may fail
/// just before it is replaced.
async fn await_permanent_failure(workers: &[shell::Handle], connectors: &[&str]) -> String {
    let mut seen = None;
    loop {
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        let failure = workers.iter().find_map(|handle| {
            let worker = handle.worker();
            let (name, trace) = worker
                .lasting_failures()
                .find(|(name, _)| connectors.contains(name))?;
            Some(format!("{name} has failed: {}", trace.lines().next()?))
        });
        if let Some(failure) = std::mem::replace(&mut seen, failure)
            && seen.is_some()
        {
            return failure;
        }
    }
}

/// Runs `connect-standalone`.
fn standalone(arguments: &[String]) -> Result<(), String> {
    let given = options::settings(STANDALONE.name, arguments, 1 + CONNECTOR_FILES_MAX)?;
    if given.keys.get("connector.class").is_some()
        || given.files.is_empty() && !OFFSET_FILE.is_set(&given.keys)
    {
        return Err("connect-standalone takes the worker's file first, then those of connectors: see --help"
            .to_owned());
    }

    let file = given
        .files
        .first()
        .map(|file| format!("{file}: "))
        .unwrap_or_default();
    let missing =
        || format!("{file}{OFFSET_FILE} is not set: name a file for the offsets of sources");
    let path = OFFSET_FILE.get(&given.keys).ok_or_else(missing)?;
    serve(Mode::Standalone, &given, |worker| {
        let blame = |why: String| OFFSET_FILE.blame(&given.keys, format!("{path} {why}"));
        if !worker.load_offsets(
            surroundings::read_offset_file(path)
                .map_err(|error| blame(format!("cannot be used: {error}")))?,
        ) {
            return Err(blame(
                "is damaged, or no offset file of Kafka Connect. Without it all sources begin anew"
                    .to_owned(),
            ));
        }

        given
            .files
            .iter()
            .skip(1)
            .try_for_each(|path| load_connector(worker, path))
    })
}

/// Runs a Connect worker in distributed mode, as the `connect-distributed` command does.
fn distributed(arguments: &[String]) -> Result<(), String> {
    serve(
        Mode::Distributed,
        &options::settings(DISTRIBUTED.name, arguments, 1)?,
        |_| Ok(()),
    )
}

/// Reads a connector's configuration file, and registers the connector with the worker. Config
/// providers' `${…}` placeholders stay unresolved until the connector starts.
fn load_connector(worker: &mut Worker, path: &str) -> Result<(), String> {
    let file = text::read(path).map_err(|error| format!("{path}: cannot be read: {error}"))?;
    let is_comment = |line: &str| line.trim_start().starts_with(['#', '!']);
    if file
        .split(['\n', '\r'])
        .any(|line| !is_comment(line) && ottla_text::encoding::is_garbled(line))
    {
        return Err(format!("{path}: save the file as UTF-8"));
    }
    worker.declare_file(path, &file)
}

/// Binds the REST listeners, loads the plugins, calls `prepare` on the new worker, and runs it
/// until shutdown.
fn serve(
    mode: Mode,
    given: &command::Settings,
    prepare: impl FnOnce(&mut Worker) -> Result<(), String>,
) -> Result<(), String> {
    TABLE.check(given, |_| false)?;
    let mut keys = given.keys.clone();
    Settings::set_defaults(&mut keys);
    let early = expand_with_java_providers(&mut keys)?;
    process::run(&mut Builder::new_current_thread(), async {
        let rest = RestServer::bind(&keys).await?;
        let settings = Settings::new(mode, keys, &rest.worker_id, Some(rest.url.clone()))?;
        let group = settings
            .cluster
            .as_ref()
            .map(|cluster| format!(", in the group {}", cluster.group_id));
        let ready = format!(
            "Kafka Connect started on {}{}",
            rest.urls.join(" and "),
            group.unwrap_or_default()
        );

        // Scanning JARs takes seconds; keep answering health probes meanwhile.
        let properties = settings.properties();
        let loaded = process::until_shutdown(spawn_blocking(move || {
            early.unwrap_or_else(|| load_catalogue(&properties))
        }))
        .await;
        let Some(catalogue) = loaded.transpose().map_err(|error| error.to_string())? else {
            return Ok(());
        };

        let shell = Shell::new(settings, catalogue, ready)?;
        prepare(&mut shell.worker())?;
        rest.serve(shell.handle(), run(vec![shell])).await
    })
}

/// Resolves `${…}` placeholders in the worker's own settings, if they configure a Java config
/// provider. That requires loading the plugin catalogue, which is returned for reuse.
fn expand_with_java_providers(keys: &mut Keys) -> Result<Option<Arc<Catalogue>>, String> {
    if !Providers::of(|key| keys.get(key))?.has_installed() {
        return Ok(None);
    }

    let catalogue = load_catalogue(&ottla_connect_api::properties(keys.iter()));
    let written = keys.clone();
    let machine = HostEnvironment::new(keys, Arc::clone(&catalogue))?;
    for (key, value) in written.iter() {
        let value = machine
            .expand(value)
            .map_err(|why| written.blame(key, why))?;
        keys.set(key, &value, written.origin(key).unwrap_or_default());
    }
    Ok(Some(catalogue))
}

/// Collects the built-in plugins and those that the worker's properties point to.
fn load_catalogue(worker: &Properties) -> Arc<Catalogue> {
    let mut catalogue = Catalogue::built_in();
    for connector in ottla_connectors::connectors() {
        catalogue.add_connector(connector);
    }
    for warning in &catalogue.load(worker) {
        tracing::warn!("{warning}");
    }
    Arc::new(catalogue)
}

/// Runs the Connect workers in `shells` until all have ended. A shutdown signal, or the exit of one
/// worker, stops them all gracefully.
async fn run(shells: Vec<Shell>) -> Result<(), String> {
    let handles: Vec<_> = shells.iter().map(Shell::handle).collect();
    let mut running: JoinSet<_> = shells.into_iter().map(Shell::run).collect();
    let mut outcome = Ok(());
    let mut was_interrupted = false;
    loop {
        tokio::select! {
            ended = running.join_next() => match ended {
                Some(ended) => outcome = outcome.and(ended.unwrap_or_else(|error| Err(error.to_string()))),
                None => return outcome,
            },
            () = process::shutdown(), if !was_interrupted => {
                was_interrupted = true;
                tracing::info!("Kafka Connect stopping");
            }
        }
        handles.iter().for_each(shell::Handle::stop);
    }
}
