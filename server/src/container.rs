//! `ottla entrypoint`: a container's entry point. It reads the environment variables of the apache,
//! confluentinc, bitnami and wurstmeister images, and runs any other command unchanged.

mod parts;
mod security;
mod variables;
mod volumes;

use std::ffi::OsString;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use ottla_base::tree::IntoTree as _;
use ottla_node::config::SecurityProtocol;
use ottla_node::quorum::other_controllers;
use ottla_node::security::Keys;
use ottla_tools::STORAGE;

use self::variables::Variables;
use crate::output::{print_failure, print_success};
use crate::scripts::{KAFKA_START, ZOOKEEPER_START};
use crate::serve::{self, IN_CONTAINER};
use crate::tools;
use ottla_broker::node::joining;
use ottla_broker::security::listeners;
use ottla_link::link::Dialer;
use ottla_process::{private, text};

/// The image's default files. They are not specific to a container, so variables replace them.
const OWN_FILES: [&str; 4] = [
    include_str!("../deploy/image/server.properties"),
    include_str!("../deploy/image/zookeeper.properties"),
    include_str!("../deploy/config/server.properties"),
    include_str!("../deploy/config/zookeeper.properties"),
];
/// Where the images of apache and bitnami take a broker's own file.
const MOUNTED: [&str; 3] = [
    "/mnt/shared/config/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
];
/// The argument that prints the properties, for the image's `/etc/confluent/docker/configure`.
const PRINT: &str = "--print-properties";
/// The properties file generated from the environment variables.
const FILE: &str = "from-environment.properties";
/// The default cluster id, as in Apache Kafka's image. It is fixed so that all nodes agree.
const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
/// How often the creation of a topic is tried. The pauses double from one second on.
const CREATION_ATTEMPTS: u32 = 8;

/// Runs a container's command. A broker, a ZooKeeper or a service such as Connect is configured
/// from the environment variables first.
pub(crate) fn run(command: &[String]) -> ExitCode {
    // The image sets the variable. In another image, commands are to inherit it too.
    if std::env::var_os(IN_CONTAINER).is_none() {
        let mut arguments = std::env::args_os();
        let mut again = Command::new(arguments.next().unwrap_or_default());
        let error = again.args(arguments).env(IN_CONTAINER, "true").exec();
        return print_failure(&format!("this program cannot start itself: {error}"));
    }

    let lossy = |text: OsString| text.to_string_lossy().into_owned();
    let mut all = std::env::vars_os()
        .map(|(name, value)| (lossy(name), lossy(value)))
        .into_map();
    parts::translate_debezium_variables(&mut all);

    let named = command
        .first()
        .map_or("", |program| program.rsplit('/').next().unwrap_or(program));
    let script = named.strip_suffix(".sh").unwrap_or(named);
    if let Some(part) = parts::requested_part(script, &all) {
        return parts::run(part, script, command.get(1..).unwrap_or_default(), &all);
    }

    let mut variables = Variables::new(all);
    let is_zookeeper = match script {
        "" | KAFKA_START => variables.are_of_zookeeper(),
        ZOOKEEPER_START => true,
        PRINT => return print_success(&broker_properties(&variables, false).unwrap_or_default()),
        _ => return execute(command),
    };
    let (file, rest) = file_and_rest(command.get(1..).unwrap_or_default());
    let mounted: &[&str] = if is_zookeeper { &[] } else { &MOUNTED };
    let found = match user_config_file(file, mounted) {
        Ok(found) => found,
        Err(sentence) => return print_failure(&sentence),
    };
    let is_mounted = found.as_ref().is_some_and(|(path, _)| Some(*path) != file);
    let (own_path, own) = found.unzip();
    if let Some(text) = &own {
        variables.lay_over(text);
    }

    let properties = if is_zookeeper {
        variables.zookeeper_properties(volumes::data_directory(|_| false))
    } else {
        broker_properties(&variables, own.is_some())
    };
    for sentence in variables.ignored() {
        eprintln!("{sentence}");
    }

    let Some(properties) = properties.or(is_mounted.then(String::new)) else {
        let has_chores = variables.cluster_id().is_some() || !variables.topics().is_empty();
        return match file {
            Some(file) if has_chores && !is_zookeeper => {
                variables.lay_over(&text::read(file).unwrap_or_default());
                start(&variables, Path::new(file), rest, false)
            }
            _ => execute(command),
        };
    };

    // A mounted file applies, but the variables override it.
    let own_lines = own.as_deref().map_or(0, |own| own.lines().count());
    let properties = own.map_or_else(String::new, |own| own + "\n") + &properties;
    let written = write(file.map(Path::new), &properties);
    let path = match written {
        Ok(path) => path,
        Err(sentence) => return print_failure(&sentence),
    };
    if let Some(own_path) = own_path {
        eprintln!(
            "{}: lines 1 to {own_lines} are those of {own_path}",
            path.display()
        );
    }
    start(&variables, &path, rest, is_zookeeper)
}

/// Builds the text of a broker's properties from the container's environment variables, or returns
/// `None` if they set none. `has_file` says that a properties file is given too; without one,
/// defaults are added, including a data directory.
fn broker_properties(variables: &Variables, has_file: bool) -> Option<String> {
    // Testcontainers runs ZooKeeper in the broker's container, with a directory of its own.
    let is_taken = |path: &str| path.contains("zookeeper") && variables.has_local_zookeeper();
    variables.broker_properties(has_file, volumes::data_directory(is_taken))
}

/// Splits a start script's arguments into the path of the properties file, if any, and the rest.
/// `-daemon` is ignored, since a container stops with its first process.
fn file_and_rest(arguments: &[String]) -> (Option<&str>, &[String]) {
    match arguments {
        [flag, rest @ ..] if flag == "-daemon" => file_and_rest(rest),
        [file, rest @ ..] if !file.starts_with('-') => (Some(file), rest),
        _ => (None, arguments),
    }
}

/// Returns the path and text of the user's configuration file: `named`, or else the first of
/// `mounted` that exists. Skips the container image's own default files. These can be among
/// `mounted`, since the Bitnami configuration directory is a link to the image's own.
fn user_config_file<'a>(
    named: Option<&'a str>,
    mounted: &[&'a str],
) -> Result<Option<(&'a str, String)>, String> {
    let mounted = mounted
        .iter()
        .copied()
        .filter(|path| Path::new(path).exists());
    for path in named.into_iter().chain(mounted) {
        match text::read(path) {
            Ok(text) if OWN_FILES.contains(&text.as_str()) => {}
            Ok(text) => return Ok(Some((path, text))),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(format!("{path}: cannot be read: {error}")),
        }
    }
    Ok(None)
}

/// Prepares the container's data directory, and runs a broker or, if `is_zookeeper`, a ZooKeeper
/// server. `path` is the properties file, and `rest` the remaining arguments. A broker also creates
/// the topics that `variables` requests, in the background.
fn start(variables: &Variables, path: &Path, rest: &[String], is_zookeeper: bool) -> ExitCode {
    let file = path.to_string_lossy().into_owned();
    // Wrong arguments are refused when the server starts.
    let overrides = serve::parse_server(rest).unwrap_or_default().overrides;
    if let (true, Some(directory), Some(id)) =
        (is_zookeeper, &data_dir(path), variables.zookeeper_id())
    {
        let my_id = Path::new(directory).join("myid");
        let written = private::create_folder(directory)
            .and_then(|()| std::fs::write(&my_id, format!("{id}\n")));
        if let Err(error) = written {
            return print_failure(&format!("{}: {error}", my_id.display()));
        }
    }

    if !is_zookeeper && !variables.has_zookeeper() {
        let formatted = match format_arguments(variables, &file, &overrides) {
            Ok(arguments) => format_with(arguments, &overrides),
            Err(sentence) => print_failure(&sentence),
        };
        if formatted != ExitCode::SUCCESS {
            return formatted;
        }
    }

    if !is_zookeeper {
        let topics = variables.topics();
        let secured = if topics.is_empty() {
            None
        } else {
            inter_broker_dialer(path, &overrides)
        };
        let (servers, dialer) =
            secured.unwrap_or_else(|| (variables.own_address(), Dialer::default()));
        std::thread::spawn(move || create_topics(topics, &servers, &dialer));
    }
    let arguments: Vec<String> = [file].into_iter().chain(rest.iter().cloned()).collect();
    serve::serve(&arguments, is_zookeeper, Instant::now())
}

/// Builds the arguments of the command that formats the node's storage. A volume that is already
/// formatted keeps its cluster id, unless an environment variable names another.
fn format_arguments(
    variables: &Variables,
    file: &str,
    overrides: &[String],
) -> Result<Vec<String>, String> {
    let mut config = serve::configuration(Some(Path::new(file)), overrides)?.config;
    ottla_broker::node::localize(&mut config);
    let stored = joining::stored(&config, &["cluster.id"]);
    let id = variables
        .cluster_id()
        .or(stored.as_deref())
        .unwrap_or(CLUSTER_ID);
    let mut arguments = ["--ignore-formatted", "--cluster-id", id, "--config", file]
        .map(str::to_owned)
        .to_vec();
    arguments
        .extend(variables.first_voters(stored.is_none(), !other_controllers(&config).is_empty())?);
    arguments.extend(variables.first_users());

    let version = ottla_node::quorum::FirstVoters::Configured.metadata_version(&config);
    arguments.extend(["--release-version", version.name()].map(str::to_owned));
    Ok(arguments)
}

/// Formats the server's directories with `kafka-storage format`. If there are overrides it runs
/// `ottla format` instead, since only that accepts them.
fn format_with(mut arguments: Vec<String>, overrides: &[String]) -> ExitCode {
    if overrides.is_empty() {
        arguments.insert(0, "format".to_owned());
        return tools::run(STORAGE, &arguments);
    }
    arguments.extend(
        overrides
            .iter()
            .flat_map(|setting| ["--override".to_owned(), setting.clone()]),
    );
    crate::format::run(&arguments)
}

/// Creates the topics of `KAFKA_CREATE_TOPICS`, with retries: a replicated topic also needs the
/// brokers of containers that start later.
fn create_topics(mut topics: Vec<Vec<String>>, servers: &str, dialer: &Dialer) {
    let common = ["--create", "--if-not-exists", "--bootstrap-server", servers].map(str::to_owned);
    for attempt in 1..=CREATION_ATTEMPTS {
        topics.retain(|topic| {
            let arguments = [&common[..], topic].concat();
            tools::run_with_dialer("kafka-topics", &arguments, Some(dialer.clone()))
                != ExitCode::SUCCESS
        });
        if topics.is_empty() || attempt == CREATION_ATTEMPTS {
            return;
        }

        let pause_s = ottla_base::backoff::Backoff::from_ms(1_000, i64::MAX)
            .pause(attempt - 1)
            .as_secs();
        eprintln!("WARN KAFKA_CREATE_TOPICS: trying again in {pause_s} s");
        std::thread::sleep(Duration::from_secs(pause_s));
    }
}

/// Prepares to connect to this broker as another broker would. Returns its inter-broker address,
/// and a dialer with the credentials from its configuration `file`. Returns `None` if no listener
/// has TLS or SASL, or if the configuration is unusable.
fn inter_broker_dialer(file: &Path, overrides: &[String]) -> Option<(String, Dialer)> {
    let config = serve::configuration(Some(file), overrides).ok()?.config;
    config
        .listeners
        .iter()
        .find(|listener| listener.security_protocol != SecurityProtocol::Plaintext)?;

    let own = config
        .advertised_listeners
        .iter()
        .find(|listener| listener.name == config.inter_broker_listener_name)?;
    let host = if own.host.is_empty() {
        "localhost"
    } else {
        &own.host
    };
    Some((
        format!("{host}:{}", own.port),
        listeners::to_brokers(&config, &Keys::of_node(&config.settings)).ok()?,
    ))
}

/// Returns the `dataDir` of a properties file.
fn data_dir(path: &Path) -> Option<String> {
    let properties = ottla_text::properties::parse_properties(&text::read(path).ok()?).ok()?;
    properties
        .into_iter()
        .rev()
        .find(|property| property.key == "dataDir")
        .map(|found| found.value)
}

/// Writes the generated properties file into the directory of the file `beside`, falling back to
/// the temporary directory. Returns the new file's path.
fn write(beside: Option<&Path>, properties: &str) -> Result<PathBuf, String> {
    let directory = beside.and_then(Path::parent).map(Path::to_path_buf);
    let places = [directory, Some(std::env::temp_dir())]
        .into_iter()
        .flatten();
    let mut failure = String::new();
    for path in places.map(|place| place.join(FILE)) {
        // It may hold passwords.
        let file = private::create_file(&path);
        match file.and_then(|mut file| file.write_all(properties.as_bytes())) {
            Ok(()) => return Ok(path),
            Err(error) => failure = format!("{}: {error}", path.display()),
        }
    }
    Err(failure)
}

/// Replaces this process with `command`, whose program is looked up on `PATH`. Returns only if that
/// fails.
fn execute(command: &[String]) -> ExitCode {
    let Some((program, arguments)) = command.split_first() else {
        return print_failure("USAGE: ottla entrypoint COMMAND...");
    };
    let error = Command::new(program).args(arguments).exec();
    let _ = print_failure(&format!("{program}: {error}"));
    ExitCode::from(if error.kind() == std::io::ErrorKind::NotFound {
        127
    } else {
        126
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_of_the_user_holds_beneath_the_variables() {
        let directory = tempfile::tempdir().expect("directory");
        let paths = ["image", "apache", "bitnami"].map(|name| directory.path().join(name));
        let [image, apache, bitnami] = paths.each_ref().map(|path| path.to_str().expect("text"));
        std::fs::write(image, OWN_FILES[0]).expect("written");
        std::os::unix::fs::symlink(image, bitnami).expect("linked");

        let mounted = [apache, bitnami];
        assert_eq!(user_config_file(Some(image), &mounted), Ok(None));

        std::fs::write(apache, "node.id=2").expect("written");
        assert_eq!(
            user_config_file(Some(image), &mounted),
            Ok(Some((apache, "node.id=2".to_owned())))
        );

        std::fs::write(image, "node.id=3").expect("written");
        assert_eq!(
            user_config_file(Some(image), &mounted),
            Ok(Some((image, "node.id=3".to_owned())))
        );
        assert_eq!(
            user_config_file(None, &[bitnami]),
            Ok(Some((bitnami, "node.id=3".to_owned())))
        );
    }

    #[test]
    fn the_file_is_found_behind_daemon_and_may_be_missing() {
        let words = ["-daemon", "file", "--override", "a=b"].map(str::to_owned);
        assert_eq!(file_and_rest(&words), (Some("file"), &words[2..]));
        assert_eq!(file_and_rest(&words[1..]), (Some("file"), &words[2..]));
        assert_eq!(file_and_rest(&words[2..]), (None, &words[2..]));
    }

    #[test]
    fn a_named_file_that_cannot_be_read_is_not_passed_over() {
        // Docker mounts a directory where the file of the host is missing.
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().to_str().expect("text");
        assert!(
            user_config_file(Some(path), &[])
                .expect_err("a directory")
                .starts_with(path)
        );
        assert_eq!(
            user_config_file(Some(format!("{path}/nowhere").as_str()), &[]),
            Ok(None)
        );
    }

    #[test]
    fn the_directory_of_an_override_is_formatted() {
        let directory = tempfile::tempdir().expect("directory");
        let paths = ["file", "named", "overridden"].map(|name| directory.path().join(name));
        let [file, named, overridden] = paths.each_ref().map(|path| path.to_str().expect("text"));
        std::fs::write(file, format!("node.id=1\nlog.dirs={named}\n")).expect("written");
        let arguments = [
            "--standalone",
            "--cluster-id",
            "MkU3OEVBNTcwNTJENDM2Qk",
            "--config",
            file,
        ];
        let ended = format_with(
            arguments.map(str::to_owned).to_vec(),
            &[format!("log.dirs={overridden}")],
        );
        assert_eq!(ended, ExitCode::SUCCESS);
        assert!(
            Path::new(overridden).join("meta.properties").exists() && !Path::new(named).exists()
        );
    }
}
