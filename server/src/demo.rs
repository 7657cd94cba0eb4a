//! `ottla demo` asks a running node for its sample pipeline, as the console's button does.

use clap::Parser;
use ottla_broker::http::parts::DEMO_RELAY;
use ottla_service::command::Command;
use ottla_service::options;
use serde_json::Value;

use crate::rest::NodeOptions;

pub(crate) const DEMO: Command = Command {
    name: "demo",
    help: "\
USAGE: ottla demo [--remove] [--url URL] [-b HOST:PORT] [--command-config FILE] [--user NAME]

Makes sample orders flow through Connect, the schema registry, a windowed query and the lake of a
running `ottla up`, with one slow consumer to look at.

  --remove               Removes all that the demo has made, and nothing else.
  --url URL              The node's HTTP listener; http://localhost:8080 unless it is given.
  --command-config FILE  Client properties, for TLS and the login; OTTLA_CONFIG by default.
  --user NAME            Another login. It asks for the password.",
    run,
};

#[cfg(feature = "apply")]
macro_rules! files {
    ($($path:literal,)*) => { &[$(($path, include_str!(concat!("../demo/", $path))),)*] };
}

/// The paths and texts of the files in `server/demo`.
#[cfg(feature = "apply")]
const FOLDER: &[(&str, &str)] = files![
    "connectors/ottla-demo-billing.properties",
    "connectors/ottla-demo-shop.properties",
    "lake/ottla_demo_sales.properties",
    "sql/sales.sql",
];

#[derive(Parser)]
struct Options {
    #[arg(long)]
    remove: bool,
    #[command(flatten)]
    node: NodeOptions,
}

/// Runs `ottla demo`, which asks a running node to start or remove the sample pipeline.
fn run(arguments: &[String]) -> Result<(), String> {
    if arguments.iter().any(|argument| argument == DEMO_RELAY) {
        #[cfg(feature = "apply")]
        return crate::everyday::pipeline::apply_through_parent(FOLDER);
        #[cfg(not(feature = "apply"))]
        return Err("this binary was built without `ottla apply`, which the demo needs".to_owned());
    }

    let Options { remove, node } = options::parse(DEMO.name, arguments)?;
    let node = node.client()?;
    let answer = node.call(if remove { "DELETE" } else { "POST" }, "demo", &Value::Null)?;
    match answer["message"].as_str() {
        Some(message) if remove => println!("{message}"),
        Some(message) => {
            println!(
                "{message} Watch it at {}/console/flow\n`ottla demo --remove` takes it away.",
                node.url
            );
        }
        None => return Err(format!("{} is no node of Ottla", node.url)),
    }
    Ok(())
}
