//! Resolves typed paths.
//!
//! Tutorials unpack Kafka anywhere, so every directory that is named like an installation is the
//! tab's own, `/opt/kafka`. If the visitor has made that directory, only Kafka's subdirectories
//! lead there.

use ottla_base::small_map::SmallMap;
use ottla_log::LogStore as _;
use ottla_tools::TOOLS;

use super::{BIN, CONFIG, Dialect, MORE_TOOLS, SERVER_SCRIPTS, Terminal};
use crate::files::Files;
use crate::{Machines, nodes};

pub(crate) const HOME: &str = "/root";
pub(crate) const KAFKA: &str = "/opt/kafka";
/// The brokers' log directory.
pub(crate) const DATA: &str = "/tmp/kafka-logs";
/// The name that the first broker's file has in all notes.
pub(crate) const SERVER: &str = "server.properties";
const SERVER_LOG: &str = "/opt/kafka/logs/server.log";

/// The log directories of Kafka's sample files and of its images.
const OTHER_DATA: [&str; 4] = [
    "/tmp/kraft-combined-logs",
    "/var/lib/kafka/data",
    "/bitnami/kafka/data",
    "/kafka/kafka-logs",
];

/// The directories that are there from the beginning, with their parents.
const DIRECTORIES: &str = "/bin /etc/profile.d /etc/systemd/system /home /mnt /opt/kafka/bin/windows \
    /opt/kafka/config/kraft /opt/kafka/libs /opt/kafka/logs /srv /tmp /usr/bin /usr/local/bin /usr/local/src \
    /var/lib /var/log";
const KAFKA_SUBDIRECTORIES: [&str; 6] = ["bin", "conf", "config", "libexec", "libs", "logs"];
/// The folders in the home directory.
const IN_HOME: [&str; 3] = ["Desktop", "Documents", "Downloads"];

/// Files that tutorials read or copy before they change them.
const SAMPLES: [(&str, &str); 5] = [
    ("/etc/hosts", "127.0.0.1 localhost\n"),
    (
        "/opt/kafka/config/consumer.properties",
        "bootstrap.servers=localhost:9092\ngroup.id=test-consumer-group\n",
    ),
    (
        "/opt/kafka/config/producer.properties",
        "bootstrap.servers=localhost:9092\ncompression.type=none\n",
    ),
    ("/opt/kafka/config/zookeeper.properties", ZOOKEEPER),
    ("/opt/kafka/config/zoo_sample.cfg", ZOOKEEPER),
];
const ZOOKEEPER: &str =
    "# The controller does ZooKeeper's work here, and does not read this file.\nclientPort=2181\n";

impl Terminal {
    /// Converts a path typed in the terminal to an absolute path in the simulated file system. The
    /// file need not exist.
    pub(super) fn resolve(&self, files: &Files, path: &str) -> String {
        if self.dialect < Dialect::Third {
            return absolute(&self.directory, path);
        }

        let path = self.make_absolute(path);
        if files.read(&path).is_some() {
            return path;
        }
        absolute(
            "/",
            &map_installation_path(&files.follow_link(path), |directory| {
                files.has_directory(directory)
            }),
        )
    }

    /// Converts the path of a directory that the user is creating to an absolute path in the
    /// simulated file system.
    pub(super) fn resolve_new(&self, files: &Files, path: &str) -> String {
        absolute(
            "/",
            &map_installation_path(&files.follow_link(self.make_absolute(path)), |_| true),
        )
    }

    /// Returns the absolute path of the symbolic link that `path` names, without following that
    /// link. Returns `None` if `path` is not a link.
    pub(super) fn symlink_path(&self, files: &Files, path: &str) -> Option<String> {
        let path = self.make_absolute(path);
        let (parent, name) = path.rsplit_once('/')?;
        Some(absolute(&self.resolve(files, &format!("{parent}/")), name))
            .filter(|path| files.is_link(path))
    }

    /// Resolves `path` against the terminal's working directory. In a Windows path, backslashes
    /// become slashes and the drive letter is dropped.
    fn make_absolute(&self, path: &str) -> String {
        let path = path.replace('\\', "/");
        let without_drive = path
            .get(1..)
            .and_then(|rest| rest.strip_prefix(':'))
            .map(|rest| format!("/{rest}"));
        absolute(&self.directory, &without_drive.unwrap_or(path))
    }

    /// Finds a file's path and text. Tutorials may assume another working directory, so Kafka's
    /// directories are searched after the terminal's own.
    pub(super) fn find(
        &self,
        world: &Machines,
        files: &Files,
        path: &str,
    ) -> Option<(String, String)> {
        let others = ["/opt", KAFKA, CONFIG]
            .into_iter()
            .map(|directory| absolute(directory, path));
        let mut places = [self.resolve(files, path)].into_iter().chain(others);
        places.find_map(|path| self.text_at(world, files, &path).map(|text| (path, text)))
    }

    /// Returns the text of the file that `path` refers to in this terminal, or `None` if there is
    /// none.
    pub(super) fn read(&self, world: &Machines, files: &Files, path: &str) -> Option<String> {
        self.find(world, files, path).map(|(_, text)| text)
    }

    /// Resolves `path` to the file that a shell command is to overwrite, or to edit if `modifies`
    /// is set. A path copied from a tutorial may match an existing file elsewhere in the Kafka
    /// installation. Away from the starting directory this is generally limited to configuration
    /// files, so that a program of the same name is not overwritten.
    pub(super) fn resolve_write_path(
        &self,
        world: &Machines,
        files: &Files,
        path: &str,
        modifies: bool,
    ) -> String {
        let own = self.resolve(files, path);
        let is_meant = |found: &String| match below(CONFIG, found) {
            _ if self.dialect < Dialect::Third => false,
            _ if self.directory == BIN || (modifies && self.directory == "/") => true,
            Some(_) if path.contains("config/") => !files.has_directory(&absolute(&own, "..")),
            Some(_) => {
                modifies && (self.directory == KAFKA || !files.has_directory(&self.directory))
            }
            None => false,
        };
        self.find(world, files, path)
            .map(|(found, _)| found)
            .filter(is_meant)
            .unwrap_or(own)
    }

    /// Resolves the path of a file that a shell command is about to modify, and returns it with the
    /// file's current text. Returns `None` if there is no such file.
    pub(super) fn find_target(
        &self,
        world: &Machines,
        files: &Files,
        path: &str,
    ) -> Option<(String, String)> {
        if self.dialect < Dialect::Third {
            return self.find(world, files, path);
        }
        let path = self.resolve_write_path(world, files, path, true);
        self.text_at(world, files, &path).map(|text| (path, text))
    }

    /// Returns the text of the playground's file at this absolute path, or `None` if there is none.
    /// Generated files, such as a broker's configuration, are included.
    pub(super) fn text_at(&self, world: &Machines, files: &Files, path: &str) -> Option<String> {
        let mut brokers = nodes::brokers(world).map(|(_, host)| &host.config);
        let of_broker = || {
            brokers
                .find(|config| nodes::file(config) == path)
                .map(|config| nodes::text(config))
        };
        let of_machine = || match path {
            _ if self.dialect < Dialect::Third => None,
            SERVER_LOG => Some(files.logs.lines(1).flat_map(|line| [line, "\n"]).collect()),
            _ => SAMPLES
                .iter()
                .find(|sample| sample.0 == path)
                .map(|sample| sample.1.to_owned()),
        };
        files
            .read(path)
            .map(str::to_owned)
            .or_else(of_broker)
            .or_else(of_machine)
    }

    /// Expands a `*` in the last path component of each operand to the matching paths. An operand
    /// without a match is returned unchanged.
    pub(super) fn expand_globs(
        &self,
        world: &Machines,
        files: &Files,
        operands: &[&str],
    ) -> Vec<String> {
        let matches = |operand: &str| {
            let (directory, pattern) = operand.split_at(operand.rfind('/').map_or(0, |at| at + 1));
            let (head, tail) = pattern.split_once('*')?;
            let names =
                entries(world, files, &self.resolve(files, &format!("{directory}.")))?.into_keys();
            let fits = |name: &String| {
                let is_hidden = head.is_empty() && name.starts_with('.');
                !is_hidden
                    && name
                        .strip_prefix(head)
                        .is_some_and(|rest| rest.ends_with(tail))
            };
            let found = Vec::from_iter(names.filter(fits).map(|name| format!("{directory}{name}")));
            (!found.is_empty()).then_some(found)
        };
        operands
            .iter()
            .flat_map(|operand| matches(operand).unwrap_or_else(|| vec![(*operand).to_owned()]))
            .collect()
    }
}

/// Resolves a path against a directory.
pub(crate) fn absolute(directory: &str, path: &str) -> String {
    let joined = if path.starts_with('/') {
        path.to_owned()
    } else {
        format!("{directory}/{path}")
    };
    let mut parts: Vec<&str> = Vec::new();
    for part in joined.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }

    let path = format!("/{}", parts.join("/"));
    match path.strip_prefix(CONFIG) {
        Some(name) if name.get(1..) == Some(SERVER) => format!("{CONFIG}/server-1.properties"),
        _ => path,
    }
}

/// Resolves a path for the editor or a connector as the shell does. A terminal begins in Kafka's
/// `bin`, or at the root after `docker exec`, and also reaches the files of Kafka's directory
/// there.
pub fn locate(directory: &str, path: &str, exists: &dyn Fn(&str) -> bool) -> String {
    let own = absolute(directory, path);
    let reaches_kafka = [BIN, "/"].contains(&directory) && !exists(&own);
    let of_kafka = [KAFKA, CONFIG].map(|directory| absolute(directory, path));
    let found = of_kafka
        .into_iter()
        .find(|path| reaches_kafka && exists(path));
    found.unwrap_or(own)
}

/// Returns `path` relative to `directory`, or `None` if it lies outside. The result is empty if
/// `path` is the directory itself.
pub(crate) fn below<'a>(directory: &str, path: &'a str) -> Option<&'a str> {
    let rest = path.strip_prefix(directory.trim_end_matches('/'))?;
    if rest.is_empty() {
        Some(rest)
    } else {
        rest.strip_prefix('/')
    }
}

/// Redirects a path in any Kafka installation to the playground's `/opt/kafka`, so that commands
/// from tutorials work. An installation is recognised by its directory's name. If `is_own` says
/// that the user created that directory, only Kafka's usual subdirectories are redirected.
fn map_installation_path(path: &str, is_own: impl Fn(&str) -> bool) -> String {
    if let Some(rest) = [DATA]
        .iter()
        .chain(&OTHER_DATA)
        .find_map(|data| below(data, path))
    {
        return format!("{DATA}/{rest}");
    }

    let names: Vec<&str> = path.split('/').collect();
    let Some(at) = names.iter().rposition(|name| is_installation(name)) else {
        return path.to_owned();
    };
    let mut rest = names[at + 1..].to_vec();
    if names[..at].last() == Some(&"etc") {
        rest.insert(0, "config");
    }

    let is_of_kafka = rest
        .first()
        .is_some_and(|name| KAFKA_SUBDIRECTORIES.contains(name));
    if !is_of_kafka && is_own(&names[..=at].join("/")) {
        return path.to_owned();
    }

    // A terminal begins in `bin`, and tutorials in the directory above it.
    if matches!(
        rest[..],
        ["libexec", ..] | ["bin", "bin" | "config" | "libs" | "logs", ..]
    ) {
        rest.remove(0);
    }

    match &mut rest[..] {
        [first @ "conf", ..] => *first = "config",
        ["config", "kraft", _] => {
            rest.remove(1);
        }
        _ => {}
    }
    format!("{KAFKA}/{}", rest.join("/"))
}

/// Tells whether `name` looks like the directory of an unpacked Kafka or ZooKeeper distribution,
/// such as `kafka_2.13-4.1.0`.
fn is_installation(name: &str) -> bool {
    let name = name.to_lowercase();
    let products = ["kafka", "confluent", "zookeeper", "apache-zookeeper"];
    products
        .iter()
        .filter_map(|product| name.strip_prefix(product))
        .any(|rest| {
            let version = rest.trim_end_matches("-bin").trim_end_matches("-src");
            let is_of_version =
                |character: char| character.is_ascii_digit() || "._-*x".contains(character);
            version.is_empty()
                || (version.chars().all(is_of_version) && version.contains(['.', '*']))
        })
}

/// Lists the names in a directory of the simulated file system, each with a size. Only files on the
/// brokers' disks have a size other than 0. Returns `None` if there is no such directory.
pub(crate) fn entries(
    world: &Machines,
    files: &Files,
    directory: &str,
) -> Option<SmallMap<String, u64>> {
    let brokers = nodes::brokers(world).map(|(_, host)| nodes::file(&host.config));
    let paths = files
        .all()
        .chain(SAMPLES)
        .map(|(path, _)| path)
        .chain(brokers)
        .chain([SERVER_LOG]);
    let inside = paths
        .filter_map(|path| below(directory, path))
        .filter(|rest| !rest.is_empty());
    let in_home = IN_HOME.map(|name| format!("{HOME}/{name}"));
    let directories = DIRECTORIES
        .split_whitespace()
        .chain(in_home.iter().map(String::as_str))
        .chain(files.directories());

    let mut found = on_disks(world, directory);
    // Every user name has a home directory.
    let is_home = |user: &str| {
        user.split_once('/')
            .is_none_or(|(_, folder)| IN_HOME.contains(&folder))
    };
    if ["/home", "/Users"]
        .iter()
        .any(|homes| below(homes, directory).is_some_and(is_home))
    {
        found.get_or_insert_default();
    }

    for rest in inside.chain(directories.filter_map(|path| below(directory, path))) {
        let found = found.get_or_insert_default();
        let name = rest.split('/').next().unwrap_or(rest);
        if !name.is_empty() {
            found.or_default(name.to_owned());
        }
    }

    let scripts = TOOLS.iter().chain(&MORE_TOOLS).chain(&SERVER_SCRIPTS);
    let more: Vec<String> = match below(KAFKA, directory) {
        Some("bin") => scripts.map(|script| format!("{script}.sh")).collect(),
        Some("bin/windows") => scripts.map(|script| format!("{script}.bat")).collect(),
        Some("config" | "config/kraft") => vec![SERVER.to_owned()],
        _ => Vec::new(),
    };
    more.into_iter()
        .for_each(|name| _ = found.get_or_insert_default().or_default(name));
    found
}

/// Lists the directory `path`, merged from all brokers' disks, as entry names with their sizes in
/// bytes. An entry on several disks has the first broker's size. Returns `None` if no disk has the
/// directory.
pub(crate) fn on_disks(world: &Machines, path: &str) -> Option<SmallMap<String, u64>> {
    let mut found = None::<SmallMap<_, _>>;
    for entries in world
        .hosts()
        .filter_map(|(_, host)| host.store.clone().list(path).ok())
    {
        let found = found.get_or_insert_default();
        for entry in entries {
            _ = found.or_insert_with(entry.name, || entry.len);
        }
    }
    found
}
