//! The tools for disks, on those of the brokers' machines.

use ottla_log::meta_properties::META_PROPERTIES;
use ottla_log::{LogStore as _, MemoryStore};
use ottla_node::config::{BrokerConfig, override_setting};
use ottla_node::quorum::{FormatError, FormatOptions, in_use, log_dirs};
use ottla_record::Compressors;
use ottla_sim::Disk as _;
use ottla_tools::storage::{self, Disks, Found, Written};
use ottla_tools::{DumpLent, DumpLog, Exit, Output};

use super::Terminal;
use crate::files::Files;
use crate::{Machines, nodes};

impl Terminal {
    /// Runs `kafka-storage` on the simulated brokers' disks, and prints its output.
    pub(super) fn storage(&mut self, world: &mut Machines, files: &Files, arguments: &[String]) {
        let mut rng = world.rng().fork();
        let exit = storage::run(
            arguments,
            &mut rng,
            &mut DiskToolContext {
                shell: self,
                world,
                files,
            },
        );
        self.print_exit(exit);
    }

    /// Runs `kafka-dump-log` on the disk of the first broker that has all the named files.
    pub(super) fn dump_log(&mut self, world: &Machines, files: &Files, arguments: &[String]) {
        // A simulated disk has no working directory.
        let mut arguments = arguments.to_vec();
        if let Some(paths) = arguments
            .iter_mut()
            .skip_while(|word| *word != "--files")
            .nth(1)
        {
            let found = paths
                .split(',')
                .map(|path| in_log_directory(world, self.resolve(files, path)));
            *paths = Vec::from_iter(found).join(",");
        }

        self.print_exit(DumpLog::start(&arguments).map_or_else(
            |exit| exit,
            |tool| {
                let mut disks = world.hosts().map(|(_, host)| host.store.clone());
                let has_all = |disk: &mut MemoryStore| {
                    tool.files().iter().all(|file| disk.open(file).is_ok())
                };
                let mut disk = disks
                    .find_map(|mut disk| has_all(&mut disk).then_some(disk))
                    .unwrap_or_default();
                let compressors = Compressors::default();
                let lent = DumpLent {
                    compressors: &compressors,
                    current_directory: &self.directory,
                };

                let mut said = Output::default();
                let code = tool.run(&mut disk, lent, &mut |output| {
                    said.stdout.push_str(&output.stdout);
                    said.stderr.push_str(&output.stderr);
                });
                Exit {
                    stdout: said.stdout,
                    stderr: said.stderr,
                    code,
                }
            },
        ));
    }
}

/// Returns the place of a partition's file on the brokers' disks, since a tutorial names it under
/// its own `log.dirs`. A file that is at `path`, or nowhere, keeps that path.
fn in_log_directory(world: &Machines, path: String) -> String {
    let exists = |path: &String| {
        world
            .hosts()
            .any(|(_, host)| host.store.node(path).is_some())
    };
    let Some((partition_start, _)) = path.rmatch_indices('/').nth(1) else {
        return path;
    };

    let directories = nodes::brokers(world).flat_map(|(_, host)| &host.config.log_dirs);
    let others = directories.map(|directory| format!("{directory}{}", &path[partition_start..]));
    [path.clone()]
        .into_iter()
        .chain(others)
        .find(exists)
        .unwrap_or_else(|| path.clone())
}

/// The playground's terminal, simulated machines and files, as needed by a command-line tool that
/// works directly on a broker's disk.
struct DiskToolContext<'a> {
    shell: &'a Terminal,
    world: &'a mut Machines,
    files: &'a Files,
}

impl Disks for DiskToolContext<'_> {
    fn configured(
        &mut self,
        file: Option<&str>,
        overrides: &[String],
    ) -> Result<BrokerConfig, String> {
        let file = file.unwrap_or_default();
        let found = self.shell.find(self.world, self.files, file);
        let (path, text) = found.ok_or_else(|| storage::no_such_file(file))?;
        let overrides = overrides
            .iter()
            .filter_map(|argument| override_setting(argument));
        Ok(nodes::read(self.world, &path, &text, overrides)?.config)
    }

    fn look(&mut self, config: &BrokerConfig, directory: &str) -> Found {
        let Some(host) = self.world.host_mut(config.node_id) else {
            return Found::Nothing;
        };
        if host.store.list(directory).is_err() {
            return Found::Nothing;
        }
        let meta = host.store.read(&format!("{directory}/{META_PROPERTIES}"));
        Found::Directory(meta.ok().and_then(|bytes| String::from_utf8(bytes).ok()))
    }

    fn format(
        &mut self,
        config: &BrokerConfig,
        options: &FormatOptions,
    ) -> Result<Written, FormatError> {
        let mut rng = self.world.rng().fork();
        let id = config.node_id;
        if self.world.host_mut(id).is_none() {
            let done = nodes::set_up(self.world, config.clone(), MemoryStore::new());
            done.map_err(FormatError::Unavailable)?;
        }

        match self.world.host_mut(id) {
            Some(host) if host.node().is_none() => host.store.format(&mut rng, config, options),
            _ => Err(FormatError::Unavailable(in_use(
                &log_dirs(config).join(", "),
            ))),
        }
    }
}
