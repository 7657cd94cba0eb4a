//! The disks of this machine, for `kafka-storage` and `ottla format`.

use std::path::Path;
use std::process::ExitCode;

use ottla_base::rng::Rng;
use ottla_log::meta_properties::META_PROPERTIES;
use ottla_node::config::BrokerConfig;
use ottla_node::quorum::{self, FormatError, FormatOptions, Formatted};
use ottla_tools::storage::{self, Disks, Found, Written};

use crate::cli::{configuration, refuse};
use crate::driver::Clock;
use crate::lock::DirectoryLocks;
use crate::store::{Durable as _, File, FileStore};
use crate::tools::end;

/// Runs `ottla format`.
pub fn run(arguments: &[String]) -> ExitCode {
    with_seed(|seed| storage::run_own_format(arguments, &mut Own { seed }))
}

/// Runs `kafka-storage`.
pub fn run_storage(arguments: &[String]) -> ExitCode {
    with_seed(|seed| storage::run(arguments, &mut Rng::from_seed(seed), &mut Own { seed }))
}

fn with_seed(run: impl FnOnce(u64) -> ottla_tools::Exit) -> ExitCode {
    crate::server::seed().map_or_else(|sentence| refuse(&sentence), |seed| end(run(seed)))
}

/// This machine.
struct Own {
    seed: u64,
}

impl Disks for Own {
    fn configured(&mut self, file: Option<&str>, overrides: &[String]) -> Result<BrokerConfig, String> {
        if let Some(file) = file.filter(|file| !Path::new(file).exists()) {
            return Err(storage::no_such_file(file));
        }
        Ok(configuration(file.map(Path::new), overrides)?.config)
    }

    fn look(&mut self, _config: &BrokerConfig, directory: &str) -> Found {
        match std::fs::metadata(directory) {
            Err(_) => Found::Nothing,
            Ok(meta) if !meta.is_dir() => Found::NoDirectory,
            Ok(_) => {
                Found::Directory(std::fs::read_to_string(Path::new(directory).join(META_PROPERTIES)).ok())
            }
        }
    }

    fn format(&mut self, config: &BrokerConfig, options: &FormatOptions) -> Result<Written, FormatError> {
        let directories = quorum::log_dirs(config);
        let locks = DirectoryLocks::take(directories.iter().map(String::as_str));
        let _locks = locks.map_err(FormatError::Unavailable)?;
        let done = write(config, options, self.seed)?;
        Ok((done.cluster_id, done.directories))
    }
}

/// Formats directories that are locked; what was written is on the disk when it returns.
pub(crate) fn write(
    config: &BrokerConfig,
    options: &FormatOptions,
    seed: u64,
) -> Result<Formatted<File>, FormatError> {
    let (mut store, mut rng) = (FileStore::default(), Rng::from_seed(seed));
    let done = quorum::format(&mut store, Clock::start().now(), &mut rng, config, options)?;
    let files = done.sync.files.iter().try_for_each(|file| store.sync_file(file));
    let synced =
        files.and_then(|()| done.sync.directories.iter().try_for_each(|path| store.sync_directory(path)));
    synced.map_err(|error| FormatError::Store(config.metadata_log_dir.clone(), error))?;
    Ok(done)
}
