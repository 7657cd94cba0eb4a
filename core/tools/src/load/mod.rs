//! Load tools: throughput and latency tests, and the verifiable producer and consumer.

mod committer;
pub(crate) mod consumer_performance;
pub(super) mod date_format;
pub(crate) mod end_to_end_latency;
mod payload;
pub(crate) mod producer_performance;
mod sized_record;
mod stats;
mod throttle;
mod two_clients;
pub(crate) mod verifiable_consumer;
pub(crate) mod verifiable_producer;

use ottla_client::Target;

use super::client_config::Properties;
use super::failure::Refusal;
use super::options::Options;
use super::{Environment, Exit, addresses};

/// Builds the output and exit code with which a Java tool ends after an uncaught exception.
fn uncaught_exception_exit(stdout: String, refusal: &Refusal) -> Exit {
    Exit {
        stdout,
        stderr: format!("Exception in thread \"main\" {refusal}\n"),
        code: 1,
    }
}

/// Returns the first missing file among those that the options in `names` refer to.
fn missing_file<'o>(
    options: &'o Options,
    environment: &Environment,
    names: &[&str],
) -> Option<&'o str> {
    let mut paths = names.iter().filter_map(|name| options.value(name));
    paths.find(|path| !environment.files.contains_key(*path))
}

/// Parses `bootstrap.servers`. `client` names the kind of client in the error message.
fn bootstrap(properties: &Properties, client: &str) -> Result<Vec<Target>, Refusal> {
    let servers = properties.get("bootstrap.servers").unwrap_or_default();
    addresses(servers).map_err(|exit| {
        let cause = Refusal::new("ConfigException", exit.stderr.trim_end());
        Refusal::new(
            "KafkaException",
            format!("Failed to construct kafka {client}\nCaused by: {cause}"),
        )
    })
}

/// Formats the table of `--print-metrics` from each metric's group, name and value. This client has
/// fewer metrics than Java's.
fn metrics(counts: &[(&str, &str, u64)], client_id: &str) -> String {
    let name =
        |(group, name, _): &(&str, &str, u64)| format!("{group}:{name}:{{client-id={client_id}}}");
    let width = counts
        .iter()
        .map(|count| name(count).len())
        .max()
        .unwrap_or(0);
    let mut text = format!("\n{:<width$}   Value\n", "Metric Name");
    for count in counts {
        text.push_str(&format!("{:<width$} : {}.000\n", name(count), count.2));
    }
    text
}
