//! The classes of one kind of plugin, found by name, alias and version.

use std::fmt;

use crate::{Error, Plugin, Properties, Result};

/// The class name suffixes that an alias may omit.
const SUFFIXES: [&str; 4] = ["Connector", "Converter", "Transformation", "Predicate"];

/// The source of a plugin: built into the worker, or installed in `plugin.path`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    BuiltIn,
    /// Loaded from `plugin.path`.
    #[cfg_attr(
        not(feature = "native"),
        expect(dead_code, reason = "only a native worker has a plugin.path")
    )]
    Installed,
}

/// One version of a plugin class in the catalogue, either built in or installed.
#[derive(Clone)]
pub(crate) struct Entry<T> {
    class: String,
    version: String,
    origin: Origin,
    pub(crate) plugin: T,
}

/// The plugins of one kind, sorted by class name. The versions of a class keep their insertion
/// order, which is latest first.
#[derive(Clone)]
pub(crate) struct Classes<T>(Vec<Entry<T>>);

impl<T> Classes<T> {
    /// Registers one version of a plugin class, keeping the entries sorted by class name.
    pub(crate) fn add(&mut self, class: &str, version: &str, origin: Origin, plugin: T) {
        let index = self
            .0
            .partition_point(|entry| entry.class.as_str() <= class);
        self.0.insert(
            index,
            Entry {
                class: class.to_owned(),
                version: version.to_owned(),
                origin,
                plugin,
            },
        );
    }

    /// Iterates over `(class, version, plugin)`.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str, &T)> {
        self.0
            .iter()
            .map(|entry| (entry.class.as_str(), entry.version.as_str(), &entry.plugin))
    }

    /// Lists the plugins' class names, each once however many versions it has.
    pub(crate) fn names(&self) -> Vec<&str> {
        let mut names: Vec<_> = self.iter().map(|(class, ..)| class).collect();
        names.dedup();
        names
    }

    /// Returns all versions of the class with this name or alias, the preferred one first. An
    /// ambiguous alias matches nothing.
    pub(crate) fn versions_of(&self, name: &str, prefers_built_in: bool) -> Vec<&Entry<T>> {
        let mut found: Vec<_> = self.0.iter().filter(|entry| entry.class == name).collect();
        if found.is_empty() {
            found = self
                .0
                .iter()
                .filter(|entry| aliases(&entry.class).contains(&name))
                .collect();
        }

        if found.iter().any(|entry| entry.class != found[0].class) {
            return Vec::new();
        }
        found.sort_by_key(|entry| {
            let wants_built_in = prefers_built_in || entry.class.starts_with("org.apache.kafka.");
            (entry.origin == Origin::BuiltIn) != wants_built_in
        });
        found
    }

    /// Finds a plugin by class name or alias. Fails if the setting `version_key` asks for a version
    /// that is not installed. With `prefers_built_in`, a built-in plugin wins over an external
    /// plugin of the same class.
    pub(crate) fn find(
        &self,
        name: &str,
        config: &Properties,
        version_key: &str,
        prefers_built_in: bool,
    ) -> Result<Option<&T>> {
        let versions = self.versions_of(name, prefers_built_in);
        let wanted = config.get(version_key).map(|version| version.trim());
        let Some(wanted) =
            wanted.filter(|wanted| !["", "latest"].contains(wanted) && !versions.is_empty())
        else {
            return Ok(versions.first().map(|entry| &entry.plugin));
        };

        let exact = wanted
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'))
            .unwrap_or(wanted);
        if let Some(entry) = versions.iter().find(|entry| entry.version == exact) {
            return Ok(Some(&entry.plugin));
        }

        let there: Vec<_> = versions
            .iter()
            .map(|entry| entry.version.as_str())
            .collect();
        let problem = if wanted.contains(',') {
            "Ottla supports one exact version, not a range".to_owned()
        } else {
            format!("{name} is not there in version {wanted}")
        };
        Err(Error::setting(
            version_key,
            format!("{problem}. Its versions are: {}.", there.join(", ")),
        ))
    }

    /// Suggests the class closest to a misspelt name or alias.
    pub(crate) fn nearest(&self, name: &str) -> Option<&str> {
        let simple = aliases(name)[0];
        let nearest = ottla_text::spelling::nearest(
            simple,
            self.0.iter().flat_map(|entry| aliases(&entry.class)),
        );
        // A transform of a key or a value is often written without its `$Value`.
        let with_part = format!("{simple}$Value");
        let alias = nearest.unwrap_or(&with_part);
        self.names()
            .into_iter()
            .find(|class| aliases(class).contains(&alias))
    }
}

impl<F: ?Sized> Classes<Plugin<F>> {
    /// Registers each plugin under its class name and version. `origin` says where the plugins come
    /// from.
    pub(crate) fn add_all(&mut self, plugins: impl IntoIterator<Item = Plugin<F>>, origin: Origin) {
        for plugin in plugins {
            self.add(&plugin.class, &plugin.version, origin, plugin.clone());
        }
    }
}

/// Returns a class's aliases: its simple name, with and without a suffix such as `Connector`.
fn aliases(class: &str) -> [&str; 2] {
    let simple = class.rsplit('.').next().unwrap_or(class);
    let pruned = SUFFIXES
        .iter()
        .find_map(|suffix| simple.strip_suffix(suffix));
    [
        simple,
        pruned.filter(|pruned| !pruned.is_empty()).unwrap_or(simple),
    ]
}

impl<T> Default for Classes<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> fmt::Debug for Classes<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.names().fmt(formatter)
    }
}
