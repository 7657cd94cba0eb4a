//! The files that a connector may use.
//!
//! Any client of the brokers may be able to write a configuration into the config topic. So files
//! are checked whenever a configuration is handed to a plugin, and not only when REST receives it.

use ottla_connect_api::{Catalogue, ConnectorKind, Error, Properties, Result};
use serde::{Deserialize, Serialize};

use super::{Surroundings, Worker};
use crate::rest::{ConfigWriteKind, Operation, Request};

const ROOTS: &str = crate::keys::FILE_ROOTS.name;
/// The keys of a client that name files.
const CLIENT_PATHS: [&str; 2] = ["ssl.keystore.location", "ssl.truststore.location"];

/// A file that a setting of a connector names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NamedFile {
    /// The setting. A key store that may be used for TLS must not become a source's input.
    pub key: String,
    /// The path as it is written, or the whole value for [`Access::Any`].
    pub path: String,
    pub access: Access,
}

/// Whether a connector reads or writes a file that its settings name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Access {
    Read,
    Write,
    /// The setting can lead to any file, as a config provider of its own can.
    Any,
}

/// The files of a connector before and after a request that changes or deletes it.
#[derive(Clone, Default)]
pub(super) struct FileChange {
    connector: String,
    before: Vec<NamedFile>,
    after: Vec<NamedFile>,
}

/// The source of a configuration, which decides the files that it may name beside the roots.
#[derive(Clone, Copy, Debug)]
pub enum Author<'a> {
    /// A caller who logs in or is on another machine may name none.
    Remote,
    /// A caller on this machine may name those that all of these users can open.
    Local(&'a [u32]),
    /// The config store may name those that have been granted.
    Store,
}

impl Request {
    pub(super) fn author(&self) -> Author<'_> {
        if self.is_restricted {
            Author::Remote
        } else {
            Author::Local(&self.local_users)
        }
    }
}

/// Resolves the config providers' placeholders in configurations, and checks their files.
#[derive(Clone, Copy)]
pub(super) struct Expander<'a> {
    pub(super) surroundings: &'a dyn Surroundings,
    pub(super) catalogue: &'a Catalogue,
    pub(super) has_providers: bool,
}

impl Expander<'_> {
    /// Resolves the placeholders in a connector's configuration. Fails if it names a file that its
    /// author may not.
    pub(super) fn connector(self, config: &Properties, author: Author<'_>) -> Result<Properties> {
        self.check(self.provided_files(config), author)?;
        let expanded = self.expand(config)?;
        self.check(self.plugin_files(&expanded), author)?;
        Ok(expanded)
    }

    /// Does the same for a task's configuration, given its connector's `expanded` one.
    pub(super) fn task(
        self,
        task: &Properties,
        expanded: &Properties,
        author: Author<'_>,
    ) -> Result<Properties> {
        self.check(self.provided_files(task), author)?;
        let task = self.expand(task)?;
        let mut merged = expanded.clone();
        let own = task.iter().filter(|(key, _)| *key != "connector.class");
        merged.extend(own.map(|(key, value)| (key.clone(), value.clone())));
        self.check(self.plugin_files(&merged), author)?;
        Ok(task)
    }

    /// Lists the files of a configuration that its author may name.
    fn allowed_files(self, config: &Properties, author: Author<'_>) -> Vec<NamedFile> {
        let mut files = self.provided_files(config);
        // A secret that is missing now does not hide the files that are written out.
        let checked = self.check(files.clone(), author);
        let expanded = checked.and_then(|()| self.expand(config));
        files.extend(self.plugin_files(expanded.as_ref().unwrap_or(config)));
        files.retain(|file| self.surroundings.allows(file, author));
        files
    }

    fn expand(self, config: &Properties) -> Result<Properties> {
        // The error is not permanent: a file of secrets may appear later.
        let value = |key: &String, value| {
            self.surroundings
                .expand(value)
                .map_err(|why| Error::failed(why).with_key(key))
        };
        config
            .iter()
            .map(|(key, given)| Ok((key.clone(), value(key, given)?)))
            .collect()
    }

    fn check(self, files: Vec<NamedFile>, author: Author<'_>) -> Result<()> {
        let mut files = files.iter();
        match files.find(|file| !self.surroundings.allows(file, author)) {
            // The error is not permanent: the file's owner may open it up.
            Some(file) => Err(Error::failed(refusal(file, author)).with_key(&file.key)),
            None => Ok(()),
        }
    }

    /// Lists the files that config providers would read for a configuration.
    fn provided_files(self, config: &Properties) -> Vec<NamedFile> {
        let mut files = Vec::new();
        for (key, value) in config {
            // A placeholder in a placeholder could hide a path from this list.
            let is_nested = value.split('}').any(|part| part.matches("${").count() > 1);
            if key.starts_with("config.providers") || self.has_providers && is_nested {
                files.push(NamedFile::new(key, value, Access::Any));
            } else if self.has_providers {
                let paths = provider_paths(value);
                files.extend(paths.map(|path| NamedFile::new(key, path, Access::Read)));
            }
        }
        files
    }

    /// Lists the files that plugins and clients would open for a configuration.
    fn plugin_files(self, config: &Properties) -> Vec<NamedFile> {
        let class = self.catalogue.connector(config).ok();
        let sink = class.filter(|class| class.kind() == ConnectorKind::Sink);
        let of_sink = sink.map(|class| class.definition()).unwrap_or_default();
        let access = |key: &str| {
            // The files in the URL of a database server are certificates.
            let value = config[key].trim();
            let is_server = value.starts_with("jdbc:") && !value.starts_with("jdbc:sqlite:");
            if of_sink.key(key).is_some() && !is_server {
                Access::Write
            } else {
                Access::Read
            }
        };
        let paths = self.catalogue.paths(config);
        let of_plugins = paths
            .iter()
            .map(|(key, path)| NamedFile::new(key, path, access(key)));

        let of_clients = config.iter().filter_map(|(key, value)| {
            let path = if key.ends_with("token.endpoint.url") {
                value.trim().strip_prefix("file:")?
            } else {
                let is_path = CLIENT_PATHS.iter().any(|end| key.ends_with(end));
                is_path.then_some(value.trim())?
            };
            Some(NamedFile::new(key, path, Access::Read))
        });
        let files = of_plugins.chain(of_clients);
        files.filter(|file| !file.path.is_empty()).collect()
    }
}

impl NamedFile {
    pub(crate) fn new(key: &str, path: &str, access: Access) -> Self {
        Self {
            key: key.to_owned(),
            path: path.to_owned(),
            access,
        }
    }
}

/// Says why a file is refused. It does not quote the path, which a provider may have supplied.
fn refusal(NamedFile { key, access, .. }: &NamedFile, author: Author<'_>) -> String {
    let outside = format!("The path in {key} does not lie below {ROOTS}");
    match (access, author) {
        (Access::Any, _) if key.starts_with("config.providers") => {
            "Only the worker's file may name config providers.".to_owned()
        }
        (Access::Any, _) => "A placeholder may not hold another.".to_owned(),
        (_, Author::Remote) => format!(
            "{outside}. A caller who logs in, or is on another machine, may name only files below \
             the folders that this key of the worker lists."
        ),
        (Access::Read, Author::Local(_)) => format!("{outside}, and you cannot read it yourself."),
        (_, Author::Local(_)) => format!("{outside}, and you cannot write it yourself."),
        (_, Author::Store) => format!(
            "{outside}, and nobody on this worker's machine who can open it has named it. Add its \
             folder to that key, or send the configuration to this worker from its own machine."
        ),
    }
}

/// Returns the path of each `${provider:path:key}` in a value.
pub(crate) fn provider_paths(value: &str) -> impl Iterator<Item = &str> {
    let references = value
        .split("${")
        .skip(1)
        .filter_map(|rest| rest.split('}').next());
    references
        .filter_map(|reference| Some(reference.split_once(':')?.1.split_once(':')?.0))
        .filter(|path| !path.is_empty())
}

impl Worker {
    pub(super) fn expander(&self) -> Expander<'_> {
        Expander {
            surroundings: &*self.surroundings,
            catalogue: &self.catalogue,
            has_providers: self.settings.has_providers(),
        }
    }

    /// Resolves the placeholders in a stored connector's configuration, and checks its files.
    pub(super) fn expand_stored(&self, config: &Properties) -> Result<Properties> {
        self.expander().connector(config, Author::Store)
    }

    /// Loads this machine's grants, once the config store has been read. Where there are none yet,
    /// the stored connectors keep their files.
    pub(super) fn load_grants(&mut self) {
        if self.has_grants || !self.stores.is_loaded() {
            return;
        }
        if let Some(topic) = self.settings.config_topic() {
            let Some(cluster_id) = &self.stores.session().cluster().cluster_id else {
                return;
            };
            self.surroundings
                .load_grants(&format!("{cluster_id}-{topic}"), &|| {
                    self.files_in_use(|_| true)
                });
        }

        self.has_grants = true;
        for (_, operation) in &self.declared {
            self.grant_files(operation, &Request::default());
        }
    }

    /// Lists the files of the stored connectors whose names are `wanted`, and of their tasks.
    fn files_in_use(&self, wanted: impl Fn(&str) -> bool) -> Vec<NamedFile> {
        let mut files = Vec::new();
        let connectors = self.stores.state.config.connectors.iter();
        for (_, stored) in connectors.filter(|(name, _)| wanted(name)) {
            for task in stored.tasks.iter().chain([&stored.config]) {
                let mut merged = Properties::clone(&stored.config);
                merged.extend(Properties::clone(task));
                files.extend(self.expander().allowed_files(&merged, Author::Local(&[])));
            }
        }
        files
    }

    /// Grants the files that a caller on this machine names in a connector's configuration. Each
    /// worker does so before it forwards the request, since the leader may be elsewhere.
    pub(super) fn grant_files(&self, operation: &Operation, request: &Request) -> FileChange {
        let (Operation::Put { name, .. } | Operation::Delete(name)) = operation else {
            return FileChange::default();
        };
        let mut change = FileChange {
            connector: name.clone(),
            before: self.files_in_use(|other| other == name),
            after: Vec::new(),
        };
        if let Operation::Put { given, kind, .. } = operation
            && let Ok((config, _)) = self.merge(given, *kind == ConfigWriteKind::Patch)
        {
            change.after = self.expander().allowed_files(&config, request.author());
            if let Author::Local(users) = request.author() {
                // A patch does not vouch for the settings that it leaves as they are.
                let named = change.after.iter().filter(|it| given.contains_key(&it.key));
                self.surroundings.grant(named.cloned().collect(), users);
            }
        }
        change
    }

    /// Withdraws the grants that a request has left without a connector. `status` is that of its
    /// response, of which a server's error says nothing about the outcome.
    pub(super) fn revoke_files(&self, change: FileChange, status: u16) {
        let (mut unused, kept) = match status {
            200..300 => (change.before, change.after),
            400 => (change.after, change.before),
            _ => return,
        };
        unused.retain(|file| !kept.contains(file));
        if !unused.is_empty() {
            let of_others = self.files_in_use(|name| name != change.connector);
            unused.retain(|file| !of_others.contains(file));
            self.surroundings.revoke(&unused);
        }
    }
}
