//! `ottla server`: from options and a file to a node's configuration.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use ottla_broker::http::parts::{Binary, Parts};
use ottla_broker::logging;
use ottla_broker::node::{self, joining};
use ottla_link::providers;
use ottla_node::config::{self, BrokerConfig, Notice, Resolved, zookeeper};
use ottla_process::text;

use crate::child::Launcher;
use crate::help::SERVERS;
use crate::output::{print_failure, print_success};
use crate::{data_folder, everyday, java_options};

/// The environment variable with which a file without `listeners` means every interface.
pub(crate) const IN_CONTAINER: &str = "OTTLA_IN_CONTAINER";

/// The parsed arguments of `ottla server`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ServerArguments {
    pub file: Option<PathBuf>,
    pub overrides: Vec<String>,
    log: Option<String>,
    pub join: Option<String>,
}

/// The settings from a file and from overrides. Later ones take precedence.
#[derive(Debug)]
pub(crate) struct GivenSettings {
    pub file: Option<PathBuf>,
    pub settings: Vec<(String, config::Setting)>,
}

/// Runs a node with the properties file and overrides named in `arguments`. With `is_zookeeper`,
/// the file is read as a `zookeeper.properties`.
pub(crate) fn serve(arguments: &[String], is_zookeeper: bool, started: Instant) -> ExitCode {
    if arguments
        .iter()
        .any(|argument| argument == "--help" || argument == "-h")
    {
        return print_success(SERVERS);
    }

    to_exit_code(parse_server(arguments).and_then(
        |ServerArguments {
             file,
             overrides,
             log,
             join,
         }| {
            logging::start(log.as_deref())?;
            let mut given = GivenSettings::read(file.as_deref(), &overrides)?;
            if !is_zookeeper {
                crate::join::prepare(&mut given, join.as_deref())?;
            }
            let binary = node_binary(&Launcher::of_services()?);
            let start = |_: &BrokerConfig, console: &Parts| {
                console.set_binary(binary);
                Box::new(()) as _
            };
            node::run_with(given.admit(is_zookeeper)?, started, Box::new(start))
        },
    ))
}

/// Returns the abilities that this program, and the one that `launcher` runs, lend to a node.
pub(crate) fn node_binary(launcher: &Launcher) -> Binary {
    Binary {
        path: launcher.binary.clone(),
        compile_schema: everyday::COMPILE_FOR_NODE,
    }
}

/// Converts an outcome to an exit code, printing the error if there is one.
pub(crate) fn to_exit_code(outcome: Result<(), String>) -> ExitCode {
    outcome.map_or_else(|sentence| print_failure(&sentence), |()| ExitCode::SUCCESS)
}

/// Tells whether a notice is a false "unknown key" warning about a `config.providers.*` key. Such
/// keys are valid, although the node's table of keys does not list them.
pub(crate) fn is_of_a_provider(notice: &Notice) -> bool {
    matches!(notice, Notice::UnknownKey { name, .. } if name.starts_with("config.providers."))
}

/// Parses the arguments of `ottla server`: an optional configuration file, `--override`, `--join`
/// and `--log`.
pub(crate) fn parse_server(arguments: &[String]) -> Result<ServerArguments, String> {
    let mut parsed = ServerArguments::default();
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let (option, attached) = match argument.split_once('=') {
            Some((option, value)) if option.starts_with("--") => (option, Some(value.to_owned())),
            _ => (argument.as_str(), None),
        };
        let mut value = || {
            attached
                .clone()
                .or_else(|| rest.next().cloned())
                .ok_or_else(|| format!("{option} needs a value"))
        };

        match option {
            "--override" => parsed.overrides.push(value()?),
            "--join" => parsed.join = Some(value()?),
            "--log" => parsed.log = Some(value()?),
            _ if option.starts_with('-') => {
                return Err(format!(
                    "{option} is no option of ottla server: see ottla --help"
                ));
            }
            _ if parsed.file.is_some() => return Err("ottla server takes one file".to_owned()),
            _ => parsed.file = Some(argument.into()),
        }
    }
    Ok(parsed)
}

/// Resolves a file and overrides into a configuration. The error has one message per line.
pub(crate) fn configuration(file: Option<&Path>, overrides: &[String]) -> Result<Resolved, String> {
    GivenSettings::read(file, overrides)?.resolve(false)
}

impl GivenSettings {
    /// Reads the node's settings from its properties file, if any, and then from the `--override
    /// KEY=VALUE` arguments.
    pub(crate) fn read(file: Option<&Path>, overrides: &[String]) -> Result<Self, String> {
        let mut settings = Vec::new();
        if let Some(path) = file {
            let name = path.display().to_string();
            let text =
                text::read(path).map_err(|error| format!("{name}: cannot be read: {error}"))?;
            settings = config::file_settings(&name, &text)?;
        }

        for argument in overrides {
            let setting = config::override_setting(argument);
            settings.push(
                setting.ok_or_else(|| format!("--override {argument}: it is not KEY=VALUE"))?,
            );
        }

        expand(&mut settings)?;
        Ok(Self {
            file: file.map(Path::to_owned),
            settings,
        })
    }

    /// Resolves the settings into the configuration with which the node starts, and logs any
    /// warnings. A broker with `zookeeper.connect` also consults ZooKeeper, and may be refused or
    /// given a generated id. With `is_zookeeper`, the settings are read as a ZooKeeper server's.
    pub(crate) fn admit(&mut self, is_zookeeper: bool) -> Result<BrokerConfig, String> {
        let Resolved { config, notices } = self.resolve(is_zookeeper)?;
        for notice in notices.iter().filter(|notice| !is_of_a_provider(notice)) {
            tracing::warn!(target: "kafka.server", "{notice}");
        }
        data_folder::prepare(
            &config.log_dirs,
            !is_zookeeper && self.is_file_without_log_dirs(),
        );

        let assigned_id = match zookeeper::Connection::of(&self.settings) {
            Some(connection) if !is_zookeeper => joining::admit(&config, &connection)?,
            _ => None,
        };
        let Some(id) = assigned_id else {
            return Ok(config);
        };

        for key in ["broker.id", "node.id"] {
            self.settings
                .extend(config::override_setting(&format!("{key}={id}")));
        }
        Ok(self.resolve(false)?.config)
    }

    fn is_file_without_log_dirs(&self) -> bool {
        let mut keys = self.settings.iter().map(|(key, _)| key);
        self.file.is_some() && keys.all(|key| key != "log.dirs" && key != "log.dir")
    }

    /// Validates the settings and builds the node's configuration. With `is_zookeeper`, it
    /// translates a ZooKeeper server's settings to a controller's.
    pub(crate) fn resolve(&self, is_zookeeper: bool) -> Result<Resolved, String> {
        let mut settings = self.settings.clone();
        if self.file.is_none() && !is_zookeeper {
            settings.insert(0, data_folder::setting());
        } else if self.is_file_without_log_dirs() && !is_zookeeper {
            settings.insert(0, data_folder::setting_for_file());
        }
        if is_zookeeper {
            java_options::lay_beneath(&mut settings);
        } else if zookeeper::Connection::of(&settings).is_some() {
            zookeeper::check_connect(&settings)?;
        }

        // Docker publishes a container's ports only on request.
        let has_file = self.file.is_some() || is_zookeeper;
        if has_file && std::env::var_os(IN_CONTAINER).is_none() {
            config::default_to_loopback(&mut settings, is_zookeeper);
        }

        let settings = if is_zookeeper {
            zookeeper::controller_settings(settings, |path| text::read(path).ok())?
        } else {
            zookeeper::broker_settings(settings)
        };
        let has_roles = settings.contains_key("process.roles");
        let resolved = BrokerConfig::resolve(settings, self.file.is_none())
            .map_err(|errors| config::complaints(&errors))?;

        if !has_roles && let Some(path) = self.file.as_ref() {
            let in_file = self
                .settings
                .iter()
                .filter(|(_, setting)| matches!(setting.origin, config::Origin::File { .. }));
            check_some_key_is_known(
                path,
                &Vec::from_iter(in_file.map(|(key, _)| key.clone())),
                &resolved.notices,
            )?;
        }
        Ok(resolved)
    }
}

/// Fails if a configuration file has only unknown keys, since the node would then run entirely on
/// defaults.
fn check_some_key_is_known(file: &Path, keys: &[String], notices: &[Notice]) -> Result<(), String> {
    let mut lines = Vec::new();
    for key in keys {
        let is_about =
            |notice: &&Notice| matches!(notice, Notice::UnknownKey { name, .. } if name == key);
        let Some(notice) = notices.iter().find(is_about) else {
            return Ok(());
        };
        lines.push(notice.to_string());
    }

    if lines.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{}\n{}: none of its keys is known: see ottla config",
        lines.join("\n"),
        file.display()
    ))
}

/// Replaces the config provider references in the settings with their values, if `config.providers`
/// is set.
fn expand(settings: &mut [(String, config::Setting)]) -> Result<(), String> {
    let get = |key: &str| {
        settings
            .iter()
            .rev()
            .find(|(other, _)| other == key)
            .map(|(_, setting)| setting.value.as_str())
    };
    if get("config.providers").is_none() {
        return Ok(());
    }

    let providers = providers::Providers::of(get)?;
    for (key, setting) in settings {
        let expanded = providers.expand(&setting.value);
        setting.value =
            expanded.map_err(|sentence| format!("{}: {key}: {sentence}", setting.origin))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(arguments: &[&str]) -> Result<ServerArguments, String> {
        let arguments: Vec<String> = arguments
            .iter()
            .map(|argument| (*argument).to_owned())
            .collect();
        parse_server(&arguments)
    }

    #[test]
    fn options_of_the_server() {
        let parsed = parse(&[
            "--override",
            "a=b",
            "x.properties",
            "--override=c=d",
            "--log",
            "debug",
        ]);
        let expected = ServerArguments {
            file: Some("x.properties".into()),
            overrides: vec!["a=b".into(), "c=d".into()],
            log: Some("debug".into()),
            join: None,
        };
        assert_eq!(parsed, Ok(expected));
        assert_eq!(
            parse(&["a=b.properties"]).expect("a file").file,
            Some("a=b.properties".into())
        );

        for wrong in [&["--override"][..], &["--bogus"], &["a", "b"]] {
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn errors_name_file_line_and_key() {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("server.properties");
        std::fs::write(&path, "node.id=1\n\nnum.partitions=many\n").expect("written");
        let sentence = configuration(Some(&path), &[]).expect_err("wrong");
        assert!(sentence.contains("server.properties:3"), "{sentence}");
        assert!(sentence.contains("num.partitions"), "{sentence}");
        assert_eq!(sentence.lines().count(), 1, "{sentence}");
        let sentence = configuration(None, &["no-equals-sign".into()]).expect_err("wrong");
        assert!(sentence.contains("no-equals-sign"), "{sentence}");
        assert!(configuration(Some(&directory.path().join("nowhere")), &[]).is_err());
    }

    #[test]
    fn a_file_without_a_known_key_is_refused() {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("server.properties");
        std::fs::write(&path, "NODE.ID=2\nLISTENERS=PLAINTEXT://127.0.0.1:1\n").expect("written");
        let sentence = configuration(Some(&path), &[]).expect_err("unknown");
        assert!(
            sentence.contains(":2: unknown key LISTENERS; is listeners meant?"),
            "{sentence}"
        );
        assert!(sentence.contains("none of its keys is known"), "{sentence}");
        std::fs::write(&path, "NODE.ID=2\nnum.partitions=2\n").expect("written");
        assert!(configuration(Some(&path), &[]).is_ok());
    }

    #[test]
    fn the_table_of_keys_calls_providers_honoured() {
        let row = config::key(config::Scope::Broker, "config.providers").expect("a key");
        assert_eq!(row.status, config::Status::Honoured);
    }
}
