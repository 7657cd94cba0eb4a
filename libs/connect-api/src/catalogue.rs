//! A worker's plugins, and the lookup of those that a connector's configuration names.

mod classes;
pub(crate) mod common;

use std::sync::Arc;

use serde::Serialize;

use crate::config::properties_with_prefix;
use crate::pipeline::{Step, Steps, TransformStep};
use crate::{
    Config, ConfigDef, ConfigKey, ConfigType, Connector, ConnectorKind, ConverterPlugin, Error,
    Plugin, PredicatePlugin, Properties, Result, Role, TransformPlugin, converters, file_stream,
    transforms,
};
pub(crate) use classes::{Classes, Origin};

const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
const HEADER_CONVERTER: &str = "org.apache.kafka.connect.storage.SimpleHeaderConverter";
/// The parameters of JDBC URLs that name files.
const URL_PATHS: [&str; 7] = [
    "sslrootcert",
    "sslcert",
    "sslkey",
    "serverSslCert",
    "trustStore",
    "keyStore",
    "passfile",
];

/// The plugins available to a Connect worker: the built-in ones and those of `plugin.path`. Only
/// `load` blocks.
#[derive(Clone, Debug, Default)]
pub struct Catalogue {
    pub(crate) connectors: Classes<Arc<dyn Connector>>,
    pub(crate) converters: Classes<ConverterPlugin>,
    pub(crate) header_converters: Classes<ConverterPlugin>,
    pub(crate) transforms: Classes<TransformPlugin>,
    pub(crate) predicates: Classes<PredicatePlugin>,
    /// Why some of `plugin.path` was not loaded, for the error of a class that is not found.
    pub(crate) problems: Vec<String>,
    /// Whether the worker's settings have `ottla.runtime=native`.
    pub(crate) prefers_built_in: bool,
    #[cfg(feature = "native")]
    pub(crate) jvm: Option<Arc<crate::remote::Process>>,
}

/// An entry of `GET /connector-plugins`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PluginInfo {
    /// The fully qualified class name.
    pub class: String,
    /// `sink`, `source`, `transformation`, `predicate`, `converter` or `header_converter`.
    #[serde(rename = "type")]
    pub kind: &'static str,
    /// The version that the plugin reports.
    pub version: String,
}

impl Catalogue {
    /// Creates a catalogue of the file connectors and the built-in converters, transforms and
    /// predicates.
    pub fn built_in() -> Self {
        let mut catalogue = Self::default();
        catalogue.add_connector(Arc::new(file_stream::FileStreamSource));
        catalogue.add_connector(Arc::new(file_stream::FileStreamSink));
        catalogue
            .converters
            .add_all(converters::plugins(), Origin::BuiltIn);
        catalogue
            .header_converters
            .add_all(converters::header_plugins(), Origin::BuiltIn);
        catalogue
            .transforms
            .add_all(transforms::plugins(), Origin::BuiltIn);
        catalogue
            .predicates
            .add_all(transforms::predicates(), Origin::BuiltIn);
        catalogue
    }

    /// Adds a built-in connector.
    pub fn add_connector(&mut self, connector: Arc<dyn Connector>) {
        self.connectors.add(
            connector.class(),
            connector.version(),
            Origin::BuiltIn,
            connector.clone(),
        );
    }

    /// Lists all plugins in the REST API's order, with each class's default version first.
    pub fn plugins(&self) -> Vec<PluginInfo> {
        fn infos<T>(
            classes: &Classes<T>,
            kind: impl Fn(&T) -> &'static str,
        ) -> impl Iterator<Item = PluginInfo> {
            let info = move |(class, version, plugin): (&str, &str, &T)| PluginInfo {
                class: class.to_owned(),
                kind: kind(plugin),
                version: version.to_owned(),
            };
            classes.iter().map(info)
        }

        let direction = |connector: &Arc<dyn Connector>| match connector.kind() {
            ConnectorKind::Sink => "sink",
            ConnectorKind::Source => "source",
        };
        let mut all: Vec<_> = infos(&self.connectors, direction).collect();
        all.sort_by_key(|info| info.kind);
        all.extend(infos(&self.transforms, |_| "transformation"));
        all.extend(infos(&self.predicates, |_| "predicate"));
        all.extend(infos(&self.converters, |_| "converter"));
        all.extend(infos(&self.header_converters, |_| "header_converter"));
        all.dedup();
        all
    }

    /// Returns the `ConfigDef` of any plugin, by class name or alias. A connector's includes the
    /// common keys.
    pub fn definition(&self, name: &str) -> Option<ConfigDef> {
        fn definition_of<F: ?Sized>(
            classes: &Classes<Plugin<F>>,
            name: &str,
            native: bool,
        ) -> Option<ConfigDef> {
            classes
                .versions_of(name, native)
                .first()
                .map(|entry| entry.plugin.definition.clone())
        }

        let native = self.prefers_built_in;
        if let Some(entry) = self.connectors.versions_of(name, native).first() {
            let own = entry.plugin.definition();
            let common = common::definition(entry.plugin.kind());
            let missing = common
                .keys()
                .iter()
                .filter(|key| own.key(&key.name).is_none());
            return Some(missing.cloned().fold(own.clone(), ConfigDef::define));
        }

        definition_of(&self.transforms, name, native)
            .or_else(|| definition_of(&self.predicates, name, native))
            .or_else(|| definition_of(&self.converters, name, native))
            .or_else(|| definition_of(&self.header_converters, name, native))
    }

    /// Looks up the connector that `connector.class` names.
    pub fn connector(&self, config: &Properties) -> Result<&Arc<dyn Connector>> {
        let key = "connector.class";
        let Some(name) = config.get(key).map(|name| name.trim()) else {
            return Err(Error::setting(
                key,
                "Connector config contains no connector type",
            ));
        };

        let found = self.connectors.find(
            name,
            config,
            "connector.plugin.version",
            self.prefers_built_in_plugins(config),
        )?;
        found.ok_or_else(|| {
            let message = format!(
                "Failed to find any class that implements Connector and which name matches {name}, \
                 available connectors are: {}.{}",
                self.connectors.names().join(", "),
                self.missing_class_hints(&self.connectors, name)
            );
            Error::setting(key, message)
        })
    }

    /// Parses Connect's common keys in a connector's configuration, filling in their defaults.
    pub fn common(&self, config: &Properties) -> Result<Config> {
        common::definition(self.connector(config)?.kind()).parse(config)
    }

    /// Lists a configuration's `PASSWORD` keys, including those of converters, transforms and
    /// predicates.
    pub fn passwords(&self, config: &Properties) -> Vec<String> {
        let keys = self.defined_keys(config).into_iter();
        keys.filter(|key| key.kind == ConfigType::Password)
            .map(|key| key.name)
            .collect()
    }

    /// Lists the file paths in a connector's configuration, as `(key, path)` pairs.
    pub fn paths(&self, config: &Properties) -> Vec<(String, String)> {
        let keys = self
            .defined_keys(config)
            .into_iter()
            .filter(|key| key.is_path);
        keys.flat_map(|key| {
            file_paths(&config[&key.name])
                .into_iter()
                .map(move |path| (key.name.clone(), path))
        })
        .collect()
    }

    /// Returns the definition of each key that is set in a connector's `config`. The definitions
    /// come from the connector and its converters, transforms and predicates.
    fn defined_keys(&self, config: &Properties) -> Vec<ConfigKey> {
        let mut all = self
            .connector(config)
            .map(|connector| connector.definition())
            .unwrap_or_default();
        for role in Role::ALL {
            if let Ok(step) = self.converter(role, config, &Properties::new()) {
                all = all.embed(&step.prefix, &step.plugin.definition);
            }
        }

        for step in aliases(config, "transforms").flat_map(|alias| self.transform(alias, config)) {
            all = all.embed(&step.prefix, &step.plugin.definition);
        }
        for step in aliases(config, "predicates").flat_map(|alias| self.predicate(alias, config)) {
            all = all.embed(&step.prefix, &step.plugin.definition);
        }

        all.keys()
            .iter()
            .filter(|key| config.contains_key(&key.name))
            .cloned()
            .collect()
    }

    /// Looks up the plugins and settings of a connector's transforms and its key, value and header
    /// converters. The `worker` settings supply the default converters.
    pub(crate) fn steps(&self, config: &Properties, worker: &Properties) -> Result<Steps> {
        let transforms =
            aliases(config, "transforms").map(|alias| self.transform_step(alias, config));
        let converter = |role| self.converter(role, config, worker).map(Some);
        Ok(Steps {
            transforms: transforms.collect::<Result<_>>()?,
            converters: [
                converter(Role::Key)?,
                converter(Role::Value)?,
                converter(Role::Header)?,
            ],
            keeps_truncates: false,
        })
    }

    /// Builds one step of a connector's transform chain from the `transforms.{alias}.*` settings:
    /// the transform, and any predicate that decides when it applies.
    pub(crate) fn transform_step(&self, alias: &str, config: &Properties) -> Result<TransformStep> {
        let mut transform = self.transform(alias, config)?;
        let predicate_key = transform.key("predicate");
        let negate_key = transform.key("negate");
        let predicate = transform.settings.remove("predicate");
        let negate = transform.settings.remove("negate");
        let predicate = match predicate.as_deref().map(str::trim) {
            Some(name) if aliases(config, "predicates").any(|alias| alias == name) => {
                Some(self.predicate(name, config)?)
            }
            Some(name) => {
                let message = format!("The predicate {name} is not listed in predicates.");
                return Err(Error::setting(predicate_key, message));
            }
            None if negate.is_some() => {
                let message = format!(
                    "Config '{negate_key}' was provided but there is no config '{predicate_key}' defining a \
                     predicate to be negated."
                );
                return Err(Error::setting(transform.key("type"), message));
            }
            None => None,
        };

        let negate = negate.is_some_and(|negate| negate.trim().eq_ignore_ascii_case("true"));
        Ok(TransformStep {
            transform,
            predicate,
            negate,
        })
    }

    /// Resolves the plugin and settings of the transform configured under `transforms.<alias>`.
    pub(crate) fn transform(
        &self,
        alias: &str,
        config: &Properties,
    ) -> Result<Step<TransformPlugin>> {
        let prefix = format!("transforms.{alias}.");
        self.resolve_step(&self.transforms, &format!("{prefix}type"), prefix, config)
    }

    /// Resolves the plugin and settings of the predicate configured under `predicates.<alias>`.
    pub(crate) fn predicate(
        &self,
        alias: &str,
        config: &Properties,
    ) -> Result<Step<PredicatePlugin>> {
        let prefix = format!("predicates.{alias}.");
        self.resolve_step(&self.predicates, &format!("{prefix}type"), prefix, config)
    }

    /// Resolves the converter for a role. As in Java, a connector that names no class gets the
    /// worker's class and settings, and its own converter settings are ignored.
    pub(crate) fn converter(
        &self,
        role: Role,
        config: &Properties,
        worker: &Properties,
    ) -> Result<Step<ConverterPlugin>> {
        let (classes, default) = match role {
            Role::Header => (&self.header_converters, HEADER_CONVERTER),
            Role::Key | Role::Value => (&self.converters, JSON_CONVERTER),
        };
        let key = role.key();
        let prefix = format!("{}.", role.key());
        if config.contains_key(key) {
            return self.resolve_step(classes, key, prefix, config);
        }

        let mut inherited = worker.clone();
        inherited
            .entry(key.to_owned())
            .or_insert_with(|| default.to_owned());
        inherited.extend(
            config
                .get_key_value(common::RUNTIME)
                .map(|(key, value)| (key.clone(), value.clone())),
        );
        Ok(Step {
            is_inherited: true,
            ..self.resolve_step(classes, key, prefix, &inherited)?
        })
    }

    /// Resolves one step of a connector's pipeline, such as a transform or converter, to its plugin
    /// and settings. The setting `class_key` names the plugin's class, and its settings are those
    /// under `prefix`. Fails if the class is not found.
    fn resolve_step<P: Clone>(
        &self,
        classes: &Classes<P>,
        class_key: &str,
        prefix: String,
        config: &Properties,
    ) -> Result<Step<P>> {
        let name = ConfigDef::new()
            .define(ConfigKey::class(class_key))
            .parse(config)?;
        let name = name.string(class_key);
        let version_key = format!("{prefix}plugin.version");
        let Some(plugin) = classes.find(
            name,
            config,
            &version_key,
            self.prefers_built_in_plugins(config),
        )?
        else {
            let message = format!(
                "Invalid value {name} for configuration {class_key}: Class {name} could not be found.{}",
                self.missing_class_hints(classes, name)
            );
            return Err(Error::setting(class_key, message));
        };

        Ok(Step {
            plugin: plugin.clone(),
            settings: properties_with_prefix(config, &prefix),
            prefix,
            is_inherited: false,
        })
    }

    /// Tells whether a connector should use Ottla's built-in plugins over installed plugins with
    /// the same class name. It should if its `config` selects the `native` runtime. If it selects
    /// no runtime, the worker's default applies.
    fn prefers_built_in_plugins(&self, config: &Properties) -> bool {
        let own = config
            .get(common::RUNTIME)
            .map(|runtime| runtime.trim().eq_ignore_ascii_case("native"));
        own.unwrap_or(self.prefers_built_in)
    }

    /// Returns hints to append to a "class not found" error, each preceded by a space.
    fn missing_class_hints<T>(&self, classes: &Classes<T>, name: &str) -> String {
        let suggestion = classes
            .nearest(name)
            .map(|class| format!("Did you mean {class}?"));
        suggestion
            .iter()
            .chain(&self.problems)
            .flat_map(|sentence| [" ", sentence])
            .collect()
    }
}

/// Returns the names in the comma-separated setting `key`, such as the aliases in `transforms`.
/// They are trimmed, and empty ones are skipped.
pub(crate) fn aliases<'a>(
    config: &'a Properties,
    key: &str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    config
        .get(key)
        .into_iter()
        .flat_map(|list| list.split(','))
        .map(str::trim)
        .filter(|alias| !alias.is_empty())
}

/// Returns the local files that a connector setting's value refers to. The value may be a path, a
/// `file:` URL or a JDBC URL.
fn file_paths(value: &str) -> Vec<String> {
    let value = value.trim();
    if !value.starts_with("jdbc:") && !value.starts_with("file:") {
        return Vec::from_iter((!value.is_empty()).then(|| value.to_owned()));
    }

    let (address, parameters) = value.split_once('?').unwrap_or((value, ""));
    let database = address
        .strip_prefix("jdbc:sqlite:")
        .or(address.starts_with("file:").then_some(address));
    let database = database.map(|path| path.strip_prefix("file:").unwrap_or(path));
    let names_file = |name: &str| {
        URL_PATHS
            .iter()
            .any(|known| known.eq_ignore_ascii_case(name))
    };
    let parameters = parameters
        .split('&')
        .filter_map(|parameter| parameter.split_once('='));
    let named = parameters
        .filter(|(name, _)| names_file(&percent_decode(name)))
        .map(|(_, path)| path);
    let written = database
        .into_iter()
        .chain(named)
        .filter(|path| !["", ":memory:"].contains(path));

    // Some drivers percent-decode a URL and some do not, so return both forms.
    let mut paths: Vec<_> = written
        .flat_map(|path| [path.to_owned(), percent_decode(path)])
        .collect();
    paths.dedup();
    paths
}

/// Percent-decodes the text, replacing invalid UTF-8.
fn percent_decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text)
        .decode_utf8_lossy()
        .into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::properties;

    #[test]
    fn the_files_of_paths_and_urls_are_found() {
        for (value, expected) in [
            (" /a?b ", &["/a?b"][..]),
            ("", &[]),
            ("jdbc:sqlite::memory:", &[]),
            ("jdbc:sqlite:file:/a%2Fb?mode=ro", &["/a%2Fb", "/a/b"]),
            ("jdbc:postgresql://host/db?user=u&sslkey=/key", &["/key"]),
        ] {
            assert_eq!(file_paths(value), expected);
        }

        let config = properties([
            ("connector.class", "FileStreamSink"),
            ("file", "/out"),
            ("topics", "t"),
        ]);
        assert_eq!(
            Catalogue::built_in().paths(&config),
            [("file".to_owned(), "/out".to_owned())]
        );
    }

    #[cfg(feature = "native")]
    #[test]
    fn an_installed_class_wins_unless_it_is_kafkas_or_the_runtime_is_native() {
        let mut catalogue = Catalogue::built_in();
        let installed = transforms::plugins()
            .into_iter()
            .map(|plugin| plugin.with_version("installed"));
        catalogue.transforms.add_all(installed, Origin::Installed);

        for (class, (key, value), expected) in [
            ("EventRouter", ("ottla.runtime", "auto"), "installed"),
            ("EventRouter", ("ottla.runtime", "native"), "3.7.1.Final"),
            (
                "EventRouter",
                ("transforms.t.plugin.version", "[3.7.1.Final]"),
                "3.7.1.Final",
            ),
            ("Filter", ("ottla.runtime", "auto"), "4.3.1"),
        ] {
            let step = catalogue.transform(
                "t",
                &properties([("transforms.t.type", class), (key, value)]),
            );
            assert_eq!(step.unwrap().plugin.version, expected);
        }
    }
}
