//! `config.providers` (KIP-297): values that stand in environment variables or other files, as
//! `${env:NAME}`, `${file:PATH:KEY}` and `${directory:PATH:FILE}`.

use std::path::{Component, Path};

use ottla_pattern::JavaPattern;
use ottla_text::properties::{Property, parse_properties};

use ottla_process::text;

const KEY: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// Asks an installed provider, given its name, the path and the key.
type LookUp<'a> = dyn Fn([&str; 3]) -> Result<Option<String>, String> + 'a;

/// The config providers that a properties file names.
#[derive(Debug)]
pub struct Providers(Vec<(String, Provider)>);

/// A config provider (KIP-297), which resolves `${...}` references from the environment, a file, a
/// directory or a plugin.
#[derive(Debug)]
enum Provider {
    /// Environment variables. If there is a pattern, only those whose whole name matches it.
    Environment(Option<JavaPattern>),
    File(AllowedPaths),
    Directory(AllowedPaths),
    /// A class of `plugin.path`, which only a worker of Connect can ask.
    Installed,
}

/// The paths that a config provider may read, as set by `allowed.paths`. If that is not set, every
/// path is allowed.
#[derive(Debug)]
struct AllowedPaths(Option<String>);

impl AllowedPaths {
    /// Returns whether the path may be read: no list is set, or it is under a listed path and has
    /// no `..`.
    fn allow(&self, path: &str) -> bool {
        let climbs = Path::new(path)
            .components()
            .any(|part| part == Component::ParentDir);
        self.0.as_deref().is_none_or(|allowed| {
            !climbs
                && allowed
                    .split(',')
                    .any(|allowed| Path::new(path).starts_with(allowed.trim()))
        })
    }
}

impl Providers {
    /// Creates the configuration providers that `config.providers` lists, such as
    /// `FileConfigProvider`. `get` returns the value of a configuration key.
    pub fn of<'a>(get: impl Fn(&str) -> Option<&'a str>) -> Result<Self, String> {
        let mut providers = Vec::new();
        for name in get(KEY)
            .unwrap_or_default()
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty())
        {
            let class_key = format!("{KEY}.{name}.class");
            let Some(class) = get(&class_key).map(str::trim) else {
                continue;
            };
            let parameter = |parameter: &str| get(&format!("{KEY}.{name}.param.{parameter}"));
            let allowed = || AllowedPaths(parameter("allowed.paths").map(str::to_owned));
            let provider = match class.strip_prefix(PACKAGE) {
                Some("EnvVarConfigProvider") => {
                    let pattern = parameter("allowlist.pattern").map(JavaPattern::new);
                    let pattern = pattern.transpose().map_err(|error| {
                        format!(
                            "{KEY}.{name}.param.allowlist.pattern is no regular expression: {error}"
                        )
                    })?;
                    Provider::Environment(pattern)
                }
                Some("FileConfigProvider") => Provider::File(allowed()),
                Some("DirectoryConfigProvider") => Provider::Directory(allowed()),
                None if get("plugin.path").is_some() => Provider::Installed,
                _ => {
                    return Err(format!(
                        "{class_key}={class}: of {} there are EnvVarConfigProvider, FileConfigProvider and \
                         DirectoryConfigProvider, and no others",
                        PACKAGE.trim_end_matches('.')
                    ));
                }
            };
            providers.push((name.to_owned(), provider));
        }
        Ok(Self(providers))
    }

    /// Replaces config provider references, such as `${file:path:key}`, in a value. One that cannot
    /// be resolved stays as it is, as in Kafka.
    pub fn expand(&self, value: &str) -> Result<String, String> {
        self.expand_with(value, &|_| Ok(None))
    }

    /// Tells whether any of the config providers is a plugin from `plugin.path`, rather than built
    /// in.
    pub fn has_installed(&self) -> bool {
        self.0
            .iter()
            .any(|(_, provider)| matches!(provider, Provider::Installed))
    }

    /// Replaces each config provider reference, such as `${file:path:key}`, in `value`. The
    /// callback `installed` resolves references to providers that come from plugins.
    pub fn expand_with(&self, value: &str, installed: &LookUp<'_>) -> Result<String, String> {
        let mut expanded = String::new();
        let mut rest = value;
        while let Some((before, after)) = rest.split_once("${") {
            expanded.push_str(before);
            let reference = after.split_once('}');
            let found = reference
                .and_then(|(reference, _)| self.look_up(reference, installed).transpose())
                .transpose()?;
            match (found, reference) {
                (Some(found), Some((_, behind))) => {
                    expanded.push_str(&found);
                    rest = behind;
                }
                _ => {
                    expanded.push_str("${");
                    rest = after;
                }
            }
        }
        expanded.push_str(rest);
        Ok(expanded)
    }

    /// Resolves a configuration provider reference of the form `provider:[path:]key`. `installed`
    /// does the lookup for providers from `plugin.path`. Returns `None` if there is no such
    /// provider or value.
    fn look_up(&self, reference: &str, installed: &LookUp<'_>) -> Result<Option<String>, String> {
        let Some((name, place)) = reference.split_once(':') else {
            return Ok(None);
        };
        let Some((_, provider)) = self.0.iter().find(|(other, _)| other == name) else {
            return Ok(None);
        };
        let (path, key) = place.split_once(':').unwrap_or(("", place));
        Ok(match provider {
            Provider::Installed => installed([name, path, key])?,
            Provider::Environment(_) if !path.is_empty() => {
                return Err(format!(
                    "${{{reference}}}: an environment variable has no path"
                ));
            }
            Provider::Environment(allowed) => {
                let is_allowed = allowed
                    .as_ref()
                    .is_none_or(|allowed| allowed.matches(key) == Ok(true));
                is_allowed.then(|| std::env::var(key).ok()).flatten()
            }
            Provider::File(allowed) if !path.is_empty() && allowed.allow(path) => {
                let failed =
                    |why: String| format!("${{{reference}}}: {path} cannot be read: {why}");
                let text = text::read(path).map_err(|error| failed(error.to_string()))?;
                let properties =
                    parse_properties(&text).map_err(|error| failed(error.to_string()))?;
                properties
                    .into_iter()
                    .rev()
                    .find(|property| property.key == key)
                    .map(|found| found.value)
            }
            Provider::Directory(allowed) if !path.is_empty() && allowed.allow(path) => {
                let file = Path::new(path).join(key);
                // The key has to be a plain file name, so that it cannot escape the directory.
                let is_name =
                    Path::new(key).file_name().is_some_and(|name| name == key) && file.is_file();
                is_name.then(|| text::read(&file).ok()).flatten()
            }
            Provider::File(_) | Provider::Directory(_) => None,
        })
    }
}

/// Resolves the config provider placeholders in the `text` of a properties file. Each property
/// keeps its line number. `file` names the file in errors.
pub fn expanded(file: &str, text: String) -> Result<String, String> {
    let Ok(properties) = parse_properties(&text) else {
        return Ok(text);
    };
    let get = |key: &str| {
        properties
            .iter()
            .rev()
            .find(|found| found.key == key)
            .map(|found| found.value.as_str())
    };
    if get(KEY).is_none() {
        return Ok(text);
    }

    let refused = |sentence: String| format!("{file}: {sentence}");
    let providers = Providers::of(get).map_err(refused)?;
    let mut rendered = String::new();
    let mut line = 1;
    for Property {
        key,
        value,
        line: at,
    } in &properties
    {
        while line < *at {
            rendered.push('\n');
            line += 1;
        }
        let value = providers.expand(value).map_err(refused)?;
        rendered.push_str(&property_line(key, &value));
        line += 1;
    }
    Ok(rendered)
}

/// Formats a key and a value as an escaped line of a properties file.
pub fn property_line(key: &str, value: &str) -> String {
    let mut line = String::new();
    for letter in key.chars() {
        if matches!(letter, '=' | ':' | ' ' | '#' | '!' | '\\') {
            line.push('\\');
        }
        line.push(letter);
    }

    line.push('=');
    for (at, letter) in value.chars().enumerate() {
        match letter {
            '\\' => line.push_str("\\\\"),
            '\n' => line.push_str("\\n"),
            '\r' => line.push_str("\\r"),
            '\t' => line.push_str("\\t"),
            '\x0c' => line.push_str("\\f"),
            ' ' if at == 0 => line.push_str("\\ "),
            letter => line.push(letter),
        }
    }
    line.push('\n');
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_lead_to_variables_files_and_directories() {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().display();
        std::fs::write(
            directory.path().join("secrets"),
            "rack = north \\\\ \nother=x\n",
        )
        .expect("written");
        std::fs::write(directory.path().join("id"), "7").expect("written");

        let home = std::env::var("PATH").expect("a variable that everybody has");
        let file = format!(
            "# text\nconfig.providers=env,file,directory\n\
             config.providers.env.class={PACKAGE}EnvVarConfigProvider\n\
             config.providers.file.class={PACKAGE}FileConfigProvider\n\
             config.providers.directory.class={PACKAGE}DirectoryConfigProvider\n\
             a=${{env:PATH}}\nb=<${{file:{path}/secrets:rack}}>\nc=${{directory:{path}:id}}${{directory:{path}:id}}\n\
             d=${{env:OTTLA_NOBODY_SETS_THIS}} ${{other:x}} ${{\n"
        );
        let expanded = expanded("f", file).expect("known providers");
        let read = parse_properties(&expanded).expect("properties");
        let value = |key: &str| {
            read.iter()
                .find(|found| found.key == key)
                .map(|found| (found.value.as_str(), found.line))
        };

        assert_eq!(value("a"), Some((home.as_str(), 6)));
        assert_eq!(value("b"), Some(("<north \\ >", 7)));
        assert_eq!(value("c"), Some(("77", 8)));
        assert_eq!(
            value("d"),
            Some(("${env:OTTLA_NOBODY_SETS_THIS} ${other:x} ${", 9))
        );
    }

    #[test]
    fn what_is_not_allowed_is_not_looked_up() {
        let given = [
            ("config.providers", "e, d"),
            (
                "config.providers.e.class",
                "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
            ),
            ("config.providers.e.param.allowlist.pattern", "KAFKA_.*"),
            (
                "config.providers.d.class",
                "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
            ),
            ("config.providers.d.param.allowed.paths", "/nowhere"),
        ];
        let get = |key: &str| {
            given
                .iter()
                .find(|(other, _)| *other == key)
                .map(|(_, value)| *value)
        };

        let providers = Providers::of(get).expect("known");
        for value in [
            "${e:PATH}",
            "${d:/etc:hostname}",
            "${d:/nowhere/../etc:hostname}",
        ] {
            assert_eq!(providers.expand(value).as_deref(), Ok(value));
        }

        let other = |key: &str| match key {
            "config.providers" => Some("vault"),
            "config.providers.vault.class" => Some("com.example.Vault"),
            _ => None,
        };
        assert!(
            Providers::of(other)
                .expect_err("unknown")
                .contains("com.example.Vault")
        );
    }
}
