//! The programs of Kafka Streams' quickstart, by their Java classes.

use std::process::ExitCode;

use ottla_link::providers;
use ottla_process::text;
use ottla_streams::{KafkaStreams, StreamsConfig, Topology, quickstart};

use crate::output::print_failure;

/// Runs the built-in Kafka Streams demo whose Java class name is the first argument; the other
/// arguments are properties files. Returns `None` if there is no such demo.
pub(crate) fn run(arguments: &[String]) -> Option<ExitCode> {
    let (class, files) = arguments.split_first()?;
    let (topology, config) = quickstart::program(class)?;
    let ended = run_with_files(topology, config, files);
    Some(ended.map_or_else(
        |error| print_failure(&error.to_string()),
        |()| ExitCode::SUCCESS,
    ))
}

/// Runs a Streams topology, after adding the properties in each of `files` to its configuration.
fn run_with_files(
    topology: Topology,
    mut config: StreamsConfig,
    files: &[String],
) -> Result<(), Box<dyn std::error::Error>> {
    for path in files {
        let text = text::read(path).map_err(|error| format!("{path}: {error}"))?;
        config = config.with_properties(path, &providers::expanded(path, text)?)?;
    }
    Ok(KafkaStreams::run(topology, &config)?)
}
