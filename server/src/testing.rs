//! `ottla test`: a temporary cluster for a test suite, with faults.
//!
//! The nodes and parts are children of this process. Clients reach each node through a proxy in
//! this process, which applies the rules, so a broker has no code for faults. Nodes and parts use
//! another listener among themselves, which no rule affects.

mod cleanup;
mod cluster;
mod command;
mod control;
mod errors;
mod options;
mod processes;
mod proxy;
mod requests;
mod rules;
mod settings;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Instant;

use ottla_link::providers::property_line;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use self::cleanup::Workspace;
use self::cluster::Cluster;
use self::command::StopSignals;
use self::options::Options;
use self::rules::Rules;
use self::settings::Plan;
use crate::child::{self, Launcher};
use crate::output::{print_failure, print_success};
use crate::up::children::{Children, Event};

/// The first arguments of the children that are not parts.
const NODE: &str = "node";
const CLEANUP: &str = "cleanup";

/// Runs `ottla test`, which starts a temporary cluster. The command runs itself in child processes,
/// each of which acts as one node or cleans up afterwards.
pub(crate) fn run(arguments: &[String]) -> ExitCode {
    let outcome = match arguments {
        [role, file] if role == NODE && child::is_child() => return run_node(file),
        [role, directory] if role == CLEANUP && child::is_child() => {
            block_on(async { cleanup::run(directory) })
        }
        _ => Options::read(arguments).and_then(|options| block_on(supervise(&options))),
    };
    outcome.unwrap_or_else(|sentence| print_failure(&sentence))
}

/// Runs an async command to completion on a new single-threaded Tokio runtime.
fn block_on(work: impl Future<Output = Result<ExitCode, String>>) -> Result<ExitCode, String> {
    ottla_service::process::runtime(&mut tokio::runtime::Builder::new_current_thread())?
        .block_on(work)
}

/// Runs one node of a test cluster from its properties file, and exits when the parent closes
/// standard input.
fn run_node(file: &String) -> ExitCode {
    std::thread::spawn(|| {
        child::wait_for_end_of_input();
        std::process::exit(1);
    });
    crate::serve::serve(std::slice::from_ref(file), false, Instant::now())
}

/// Starts the test cluster, runs the user's command or waits for a stop signal, and then kills the
/// cluster.
async fn supervise(options: &Options) -> Result<ExitCode, String> {
    ottla_service::process::raise_descriptor_limit();
    let mut stops = StopSignals::listen(options.command.is_empty())?;
    let workspace = Workspace::create(options.keep)?;
    let plan = Plan::new(options, &workspace.path)?;
    let cluster = Arc::new(Cluster::new(
        workspace.launcher.clone(),
        plan,
        Rules::new(&options.rules),
    ));
    let mut parts = None;
    let outcome = async {
        let addresses = tokio::select! {
            addresses = start(options, &workspace, &cluster, &mut parts) => addresses?,
            signal = stops.next() => return Ok(command::signal_exit_code(signal.as_raw())),
        };
        if !options.command.is_empty() {
            return command::run(&options.command, &addresses, &workspace, &mut stops).await;
        }
        _ = print_success(&format!("{addresses}\n"));
        stops.next().await;
        Ok(ExitCode::SUCCESS)
    };

    let outcome = outcome.await;
    workspace.kill_children();
    cluster.reap();
    drop(parts);
    outcome
}

/// Starts the test cluster's nodes, services and control port, and returns their addresses as JSON
/// once they all respond.
async fn start(
    options: &Options,
    workspace: &Workspace,
    cluster: &Arc<Cluster>,
    parts: &mut Option<Children>,
) -> Result<Value, String> {
    let plan = &cluster.plan;
    cluster.start_all(&options.topics).await?;
    start_parts(&workspace.launcher, plan, parts).await?;

    let bootstrap = plan.addresses(|ports| &ports.proxy);
    let config = format!("{}/client.properties", workspace.path);
    let mut addresses = json!({
        "bootstrap": bootstrap,
        "control": format!("http://{}", plan.control.address),
        "console": format!("http://{}/console/", plan.ports[0].http.address),
        "config": config,
        "directory": workspace.path,
        "registry": null,
    });
    for (name, url) in &plan.urls {
        addresses[name] = url.as_str().into();
    }

    std::fs::write(&config, client_properties(options, &addresses))
        .map_err(|error| format!("{config}: {error}"))?;
    if let Some(folder) = options.apply.clone() {
        let launcher = workspace.launcher.clone();
        let options = [format!("--command-config={config}")];
        let (sender, applied) = tokio::sync::oneshot::channel();
        // The runtime's one thread has to serve the proxy meanwhile.
        std::thread::spawn(move || sender.send(launcher.apply(&folder, &options)));
        applied.await.map_err(|error| error.to_string())??;
    }

    let listener = TcpListener::bind(plan.control.address)
        .await
        .map_err(|error| format!("the control port: {error}"))?;
    tokio::spawn(
        axum::serve(
            listener,
            control::routes(Arc::clone(cluster), addresses.clone()),
        )
        .into_future(),
    );
    Ok(addresses)
}

/// Starts the test cluster's services, such as the registry, stores their processes in `parts`, and
/// waits until all are ready.
async fn start_parts(
    launcher: &Launcher,
    plan: &Plan,
    parts: &mut Option<Children>,
) -> Result<(), String> {
    let (sender, mut events) = mpsc::unbounded_channel();
    *parts = Some(Children::start(
        launcher.clone(),
        &plan.configs[0],
        settings::INTERNAL,
        plan.parts.clone(),
        |part| {
            let sender = sender.clone();
            move |event| _ = sender.send((part.name, event))
        },
    ));

    let mut starting = plan.parts.len();
    while starting > 0
        && let Some((name, event)) = events.recv().await
    {
        match event {
            Event::Placed(_) => {}
            Event::Ready(_) => starting -= 1,
            Event::PortBusy(address) => return Err(format!("{name}: {address} is taken")),
            Event::Exited(reason, _) => {
                return Err(launcher.with_log_tail(name, &format!("it cannot start ({reason})")));
            }
            Event::Late | Event::Unbuilt => {
                return Err(launcher.with_log_tail(name, "it has not become ready"));
            }
        }
    }
    Ok(())
}

/// Builds the text of the client properties file that `OTTLA_CONFIG` will point to. It has the test
/// cluster's addresses, and the login of its first user, if any.
fn client_properties(options: &Options, addresses: &Value) -> String {
    let keys = [
        ("bootstrap", "bootstrap.servers"),
        ("registry", "schema.registry.url"),
        ("console", "ottla.console.url"),
        ("connect", "ottla.connect.url"),
        ("sql", "ottla.sql.url"),
        ("lake", "ottla.lake.url"),
    ];
    let mut text: String = keys
        .iter()
        .filter_map(|(name, key)| Some(property_line(key, addresses[name].as_str()?)))
        .collect();

    if let Some(user) = options.users.first() {
        let jaas = format!(
            "{} username=\"{}\" password={};",
            settings::PLAIN_MODULE,
            user.name,
            user.quoted_password()
        );
        text += "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";
        text += &property_line("sasl.jaas.config", &jaas);
        text += &property_line(
            "basic.auth.user.info",
            &format!("{}:{}", user.name, user.password),
        );
    }
    text
}
