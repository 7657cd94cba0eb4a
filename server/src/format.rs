//! The disks of this machine, for `kafka-storage` and `ottla format`.

use std::path::Path;
use std::process::ExitCode;

use ottla_base::rng::Rng;
use ottla_broker::node::{self, format, joining};
use ottla_broker::store::lock::DirectoryLocks;
use ottla_log::meta_properties::META_PROPERTIES;
use ottla_node::config::BrokerConfig;
use ottla_node::quorum::{self, FirstVoters, FormatError, FormatOptions};
use ottla_tools::storage::{self, Disks, Found, Written};

use crate::output::{end, print_failure};
use crate::serve::configuration;

const NEW_CLUSTER: &str = "This begins a new cluster, with this node as its only voter. To join a running one \
    instead, empty the directories again, and name its controllers in controller.quorum.bootstrap.servers.\n";

/// Runs `ottla format`.
pub fn run(arguments: &[String]) -> ExitCode {
    with_seed(|seed| {
        let mut disks = LocalDisks {
            seed,
            has_begun_cluster: false,
        };
        let mut exit = storage::run_own_format(arguments, &mut disks);
        if disks.has_begun_cluster {
            exit.stdout.push_str(NEW_CLUSTER);
        }
        exit
    })
}

/// Runs `kafka-storage`.
pub(crate) fn run_storage(arguments: &[String]) -> ExitCode {
    with_seed(|seed| {
        storage::run(
            arguments,
            &mut Rng::from_seed(seed),
            &mut LocalDisks {
                seed,
                has_begun_cluster: false,
            },
        )
    })
}

/// Returns the response of `kafka-storage` or `ottla format` to arguments that ask for help.
pub(crate) fn help(name: &str, arguments: &[String]) -> ottla_tools::Exit {
    let mut disks = LocalDisks {
        seed: 0,
        has_begun_cluster: false,
    };
    match name {
        ottla_tools::STORAGE => storage::run(arguments, &mut Rng::from_seed(0), &mut disks),
        _ => storage::run_own_format(arguments, &mut disks),
    }
}

/// Runs a tool with a random seed from the operating system, prints its output and returns its exit
/// code.
fn with_seed(run: impl FnOnce(u64) -> ottla_tools::Exit) -> ExitCode {
    node::seed().map_or_else(|sentence| print_failure(&sentence), |seed| end(run(seed)))
}

/// This machine's disks, as the storage tool sees them.
struct LocalDisks {
    seed: u64,
    has_begun_cluster: bool,
}

impl Disks for LocalDisks {
    fn configured(
        &mut self,
        file: Option<&str>,
        overrides: &[String],
    ) -> Result<BrokerConfig, String> {
        if let Some(file) = file.filter(|file| !Path::new(file).exists()) {
            return Err(storage::no_such_file(file));
        }
        let mut config = configuration(file.map(Path::new), overrides)?.config;
        node::localize(&mut config);
        Ok(config)
    }

    fn look(&mut self, _config: &BrokerConfig, directory: &str) -> Found {
        match std::fs::metadata(directory) {
            Err(_) => Found::Nothing,
            Ok(meta) if !meta.is_dir() => Found::NoDirectory,
            Ok(_) => Found::Directory(
                std::fs::read_to_string(Path::new(directory).join(META_PROPERTIES)).ok(),
            ),
        }
    }

    fn format(
        &mut self,
        config: &BrokerConfig,
        options: &FormatOptions,
    ) -> Result<Written, FormatError> {
        let is_sole = matches!(&options.voters, FirstVoters::Initial(voters) if voters.len() == 1 && voters[0].id == config.node_id);
        if is_sole || options.voters == FirstVoters::Standalone {
            joining::check_standalone(config).map_err(FormatError::Unavailable)?;
        }

        let _locks =
            DirectoryLocks::for_format(config, options).map_err(FormatError::Unavailable)?;
        let done = format::write(config, options, self.seed)?;
        let is_alone = options.voters == FirstVoters::Configured
            && config.process_roles.controller
            && quorum::other_controllers(config).is_empty();
        self.has_begun_cluster = (is_alone || is_sole || options.voters == FirstVoters::Standalone)
            && done
                .directories
                .iter()
                .any(|(path, _)| *path == config.metadata_log_dir);
        Ok((done.cluster_id, done.directories))
    }
}
