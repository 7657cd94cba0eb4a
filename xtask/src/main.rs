//! Common developer tasks: `cargo xtask --help`.

mod bench;
mod cluster;
mod dist;
mod fuzz;
mod lint;
mod notices;
mod page;
mod parts;
mod phase;
mod phases;
mod pure;
mod released;
mod repository;
mod selection;
mod shell;
mod sim;
mod suites;
mod system;
mod test;
mod tools;
mod up;
mod usual;

use std::process::ExitCode;

use clap::Parser;

/// Builds, tests and measures Ottla.
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Task {
    /// Builds the broker and runs it, builds the pages and the services meanwhile, and lists their
    /// addresses
    Up(up::Options),
    /// Installs an optimised `ottla`, with the pages inside
    Install {
        /// Installs into FOLDER/bin, and not into ~/.cargo/bin
        #[arg(long, value_name = "FOLDER")]
        root: Option<std::path::PathBuf>,
    },
    /// Runs what every change must pass: installs what is missing, runs each phase and prints a
    /// table
    Test(test::Options),
    /// Runs nodes on this machine until Ctrl-C, each a broker and a controller, in ./data-cluster
    Cluster {
        #[arg(default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
        nodes: u8,
    },
    /// Measures throughput, CPU and memory beside Apache Kafka, as tables for docs/measured.md
    #[command(after_help = bench::HELP)]
    Bench(Forwarded),
    /// Measures what the metadata of a million partitions on a hundred brokers costs
    #[command(override_usage = "cargo xtask scale [--partitions N]")]
    Scale(Forwarded),
    /// Plays simulated worlds of brokers and their clients under faults, each from one seed
    #[command(after_help = sim::HELP)]
    Sim(Forwarded),
    /// Runs a secured cluster with all services under load and faults, from an upgrade on, and
    /// leaves its results in target/soak
    Soak {
        #[arg(long)]
        minutes: u32,
    },
    /// Runs libFuzzer on the parsers of untrusted input
    Fuzz {
        /// The entries to fuzz, if not all
        entries: Vec<String>,
        /// The time for each entry
        #[arg(long, default_value_t = fuzz::SECONDS)]
        seconds: u64,
    },
    /// Packs a binary with the pages inside as an archive, a wheel, npm packages and a .deb, in
    /// target/dist
    Dist(dist::Options),
    /// Builds the pages and the manual's site into dist, and prints what each download weighs
    Page(page::Options),
    /// Measures the playground in Chromium: its first load, first command, frames, records, seeks
    /// and memory
    PageNumbers,
    /// Removes what was installed for this checkout (.tools) and the built pages (dist)
    CleanTools,
}

/// The options of another program, which checks them itself.
#[derive(clap::Args)]
struct Forwarded {
    #[arg(allow_hyphen_values = true, hide = true)]
    arguments: Vec<String>,
}

impl Forwarded {
    fn words(&self) -> Vec<&str> {
        self.arguments.iter().map(String::as_str).collect()
    }
}

fn main() -> ExitCode {
    let outcome = match Task::parse() {
        Task::Up(options) => up::up(&options),
        Task::Install { root } => dist::install(root.as_deref()),
        Task::Test(options) => test::test(options),
        Task::Cluster { nodes } => cluster::cluster(nodes.into()),
        Task::Bench(options) => bench::bench(&options.words()),
        Task::Scale(options) => bench::scale(&options.words()),
        Task::Sim(options) => sim::sim(&options.words()),
        Task::Soak { minutes } => parts::operations::soak(minutes),
        Task::Fuzz { entries, seconds } => fuzz::fuzz(&entries, seconds),
        Task::Dist(options) => dist::dist(&options),
        Task::Page(options) => page::page(&options),
        Task::PageNumbers => page::numbers(),
        Task::CleanTools => tools::clean(),
    };

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("\nxtask: {failure}");
            ExitCode::FAILURE
        }
    }
}
