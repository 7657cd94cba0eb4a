//! The command line: which part of the binary is meant, and the options of the server.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use ottla_node::config::{self, BrokerConfig, Notice, Resolved, zookeeper};
use ottla_tools::CHECK;

use crate::{
    certs, container, format, install, java_options, joining, keys, providers, scripts, server, text, tools,
};

const HELP: &str = "\
Ottla: Apache Kafka's protocol and log format, in one binary.

  ottla server [FILE] [--override KEY=VALUE]... [--log LEVELS]
      Runs a node as FILE says, a server.properties of Kafka's. Without FILE: a node of its own on 127.0.0.1:9092 with
      its data in ./data, formatted when it is not there, and its page on http://127.0.0.1:8080.
  ottla format --config FILE [--cluster-id ID] [...]
      Prepares the log directories that FILE names: kafka-storage format with defaults. See ottla format --help.
  ottla certs DIR [--host NAME]... [--client NAME]...
      Makes an authority, certificates and a first user for a cluster, and prints the lines that use them.
  ottla config [TEXT]...
      Lists configuration keys: values, defaults, and what Ottla does with each. See ottla config --help.
  ottla check DIR...
      Looks over log directories offline and names file, position and fault; changes nothing. See ottla check --help.
  ottla TOOL ...
      One of Kafka's tools, with its options: see ottla TOOL --help. A link to this binary that has the name of a tool,
      with or without .sh, is that tool.
  ottla install-tools DIR
      Lays out DIR as Kafka's archive is: bin/kafka-topics.sh and all other scripts as such links, config/server.properties
      and config/zookeeper.properties.
  ottla entrypoint COMMAND...
      What a container begins with: COMMAND, and where that starts a server, one that KAFKA_NUM_PARTITIONS and all such
      variables configure.
  ottla kafka-server-start [-daemon] FILE [--override KEY=VALUE]..., ottla zookeeper-server-start [-daemon] FILE
      Runs a broker, and what brokers with a zookeeper.connect find their cluster by. kafka-server-stop, zookeeper-server-stop
      and jps go with them.

  --log LEVELS  Of the log, to standard error: fatal, error, warn, info, debug or trace, and LOGGER=LEVEL, with commas between
                them; RUST_LOG if it is not given. `kafka-configs --entity-type broker-loggers` shows the loggers, and changes
                their levels while the server runs.
  --version     Prints the version.
";

/// Does what the arguments (the program's name first) ask for.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let mut arguments = arguments.into_iter().map(|argument| argument.to_string_lossy().into_owned());
    let program = arguments.next().unwrap_or_default();
    let name =
        Path::new(&program).file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let name = name.strip_suffix(".sh").unwrap_or(&name);
    let arguments: Vec<String> = arguments.collect();
    if tools::is_tool(name) {
        return tools::run(name, &arguments);
    }
    if let Some(ended) = scripts::run(name, &arguments) {
        return ended;
    }
    match arguments.split_first() {
        Some((command, rest)) if command == "server" => serve(rest, false, Instant::now()),
        Some((command, rest)) if command == "format" => format::run(rest),
        Some((command, rest)) if command == "certs" => certs::run(rest),
        Some((command, rest)) if command == "config" => keys::run(rest),
        Some((command, rest)) if command == CHECK => tools::check(rest),
        Some((command, rest)) if command == scripts::ENTRYPOINT => container::run(rest),
        Some((command, rest)) if command == "install-tools" => match rest {
            [directory] if !directory.starts_with('-') => install::run(Path::new(directory)),
            _ => refuse("USAGE: ottla install-tools DIR"),
        },
        Some((tool, rest)) if tools::is_tool(tool) => tools::run(tool, rest),
        Some((option, [])) if option == "--version" || option == "-V" => {
            say(&format!("ottla {}\n", crate::VERSION))
        }
        Some((option, [])) if ["--help", "-h", "help"].contains(&option.as_str()) => {
            say(&format!("{HELP}\nTools: {}\n", tools::names().collect::<Vec<_>>().join(", ")))
        }
        Some((command, rest)) => {
            let name = command.strip_suffix(".sh").unwrap_or(command);
            scripts::run(name, rest)
                .unwrap_or_else(|| refuse(&format!("{command} is no command of ottla: see ottla --help")))
        }
        None => refuse("a command is needed: ottla server, or see ottla --help"),
    }
}

/// What `ottla server` was asked for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ServerArguments {
    pub file: Option<PathBuf>,
    pub overrides: Vec<String>,
    log: Option<String>,
}

/// Runs a node; the file may be a `zookeeper.properties`.
pub(crate) fn serve(arguments: &[String], is_zookeeper: bool, started: Instant) -> ExitCode {
    if arguments.iter().any(|argument| argument == "--help" || argument == "-h") {
        return say(HELP);
    }
    let arguments = match parse_server(arguments) {
        Ok(arguments) => arguments,
        Err(sentence) => return refuse(&sentence),
    };
    if let Err(sentence) = crate::logging::start(arguments.log.as_deref()) {
        return refuse(&sentence);
    }
    match resolve(arguments.file.as_deref(), &arguments.overrides, is_zookeeper) {
        Ok((resolved, connection)) => {
            for notice in resolved.notices.iter().filter(|notice| !providers::have_heeded(notice)) {
                tracing::warn!(target: "kafka.server", "{notice}");
            }
            let admitted =
                connection.map_or(Ok(None), |connection| joining::admit(&resolved.config, &connection));
            let numbered = admitted.and_then(|number| match number {
                None => Ok(resolved.config),
                Some(number) => {
                    let mut overrides = arguments.overrides.clone();
                    overrides.extend([format!("broker.id={number}"), format!("node.id={number}")]);
                    resolve(arguments.file.as_deref(), &overrides, false).map(|(resolved, _)| resolved.config)
                }
            });
            match numbered {
                Ok(config) => server::run(config, started),
                Err(sentence) => refuse(&sentence),
            }
        }
        Err(sentences) => refuse(&sentences),
    }
}

pub(crate) fn parse_server(arguments: &[String]) -> Result<ServerArguments, String> {
    let mut parsed = ServerArguments::default();
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let (option, attached) = match argument.split_once('=') {
            Some((option, value)) if option.starts_with("--") => (option, Some(value.to_owned())),
            _ => (argument.as_str(), None),
        };
        let mut value = || {
            attached.clone().or_else(|| rest.next().cloned()).ok_or_else(|| format!("{option} needs a value"))
        };
        match option {
            "--override" => parsed.overrides.push(value()?),
            "--log" => parsed.log = Some(value()?),
            _ if option.starts_with('-') => {
                return Err(format!("{option} is no option of ottla server: see ottla --help"));
            }
            _ if parsed.file.is_some() => return Err("ottla server takes one file".to_owned()),
            _ => parsed.file = Some(argument.into()),
        }
    }
    Ok(parsed)
}

/// The configuration that a file and overrides make; the error is one sentence a line.
pub(crate) fn configuration(file: Option<&Path>, overrides: &[String]) -> Result<Resolved, String> {
    resolve(file, overrides, false).map(|(resolved, _)| resolved)
}

/// The same of any node, and where a broker of old finds its cluster.
fn resolve(
    file: Option<&Path>,
    overrides: &[String],
    is_zookeeper: bool,
) -> Result<(Resolved, Option<zookeeper::Connection>), String> {
    let mut settings = Vec::new();
    if let Some(path) = file {
        let name = path.display().to_string();
        let text = text::read(path).map_err(|error| format!("{name}: cannot be read: {error}"))?;
        settings = config::file_settings(&name, &text)?;
    }
    let in_file: Vec<String> = settings.iter().map(|(key, _)| key.clone()).collect();
    for argument in overrides {
        let setting = config::override_setting(argument);
        settings.push(setting.ok_or_else(|| format!("--override {argument}: it is not KEY=VALUE"))?);
    }
    expand(&mut settings)?;
    let connection = zookeeper::Connection::of(&settings).filter(|_| !is_zookeeper);
    if is_zookeeper {
        java_options::lay_beneath(&mut settings);
    } else if connection.is_some() {
        zookeeper::check_connect(&settings)?;
    }
    let settings = match is_zookeeper {
        true => zookeeper::controller_settings(settings, |path| text::read(path).ok())?,
        false => zookeeper::broker_settings(settings),
    };
    let has_roles = settings.contains_key("process.roles");
    let resolved =
        BrokerConfig::resolve(settings, file.is_none()).map_err(|errors| config::complaints(&errors))?;
    if let Some(path) = file.filter(|_| !has_roles) {
        check_some_key_is_known(path, &in_file, &resolved.notices)?;
    }
    Ok((resolved, connection))
}

/// Refuses a file that has only unknown keys: the defaults would hold in its place.
fn check_some_key_is_known(file: &Path, keys: &[String], notices: &[Notice]) -> Result<(), String> {
    let mut lines = Vec::new();
    for key in keys {
        let is_about = |notice: &&Notice| matches!(notice, Notice::UnknownKey { name, .. } if name == key);
        let Some(notice) = notices.iter().find(is_about) else { return Ok(()) };
        lines.push(notice.to_string());
    }
    if lines.is_empty() {
        return Ok(());
    }
    Err(format!("{}\n{}: none of its keys is known: see ottla config", lines.join("\n"), file.display()))
}

/// Follows the references of `config.providers`.
fn expand(settings: &mut [(String, config::Setting)]) -> Result<(), String> {
    let get = |key: &str| {
        settings.iter().rev().find(|(other, _)| other == key).map(|(_, setting)| setting.value.as_str())
    };
    if get("config.providers").is_none() {
        return Ok(());
    }
    let providers = providers::Providers::of(get)?;
    for (key, setting) in settings {
        let expanded = providers.expand(&setting.value);
        setting.value = expanded.map_err(|sentence| format!("{}: {key}: {sentence}", setting.origin))?;
    }
    Ok(())
}

/// Prints to standard output; a closed pipe is the reader's choice.
pub(crate) fn say(text: &str) -> ExitCode {
    let _ = std::io::stdout().write_all(text.as_bytes());
    ExitCode::SUCCESS
}

/// Prints the reason for a refusal, and returns a failing exit code.
pub(crate) fn refuse(sentence: &str) -> ExitCode {
    eprintln!("{sentence}");
    ExitCode::FAILURE
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(arguments: &[&str]) -> Result<ServerArguments, String> {
        let arguments: Vec<String> = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        parse_server(&arguments)
    }

    #[test]
    fn options_of_the_server() {
        let parsed = parse(&["--override", "a=b", "x.properties", "--override=c=d", "--log", "debug"]);
        let expected = ServerArguments {
            file: Some("x.properties".into()),
            overrides: vec!["a=b".into(), "c=d".into()],
            log: Some("debug".into()),
        };
        assert_eq!(parsed, Ok(expected));
        assert_eq!(parse(&["a=b.properties"]).expect("a file").file, Some("a=b.properties".into()));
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
        assert!(sentence.contains(":2: unknown key LISTENERS; is listeners meant?"), "{sentence}");
        assert!(sentence.contains("none of its keys is known"), "{sentence}");
        std::fs::write(&path, "NODE.ID=2\nnum.partitions=2\n").expect("written");
        assert!(configuration(Some(&path), &[]).is_ok());
    }
}
