//! `kafka-storage`, and `ottla format`, which is its `format` command with defaults. The shell
//! provides access to the disks.

use std::fmt::Display;

use ottla_base::rng::Rng;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::MetadataVersion;
use ottla_node::metadata::version::releases;
use ottla_node::quorum::format::initial_voter;
use ottla_node::quorum::{FirstVoters, FormatError, FormatOptions, log_dirs};
use ottla_node::security::first_user::FirstUser;
use ottla_protocol::Uuid;
use ottla_text::properties::parse_properties;

use super::Exit;
use super::features::{mapping, requirements};
use super::options::{OptionSpec, Options, flag, value};
use super::subcommands::{Command, Grammar};

/// The tool's name.
pub const STORAGE: &str = "kafka-storage";

const NEW_CLUSTER: &str = "Only the first node of a new cluster is formatted with --standalone.";

const CONFIG: OptionSpec = value("config", "file", "REQUIRED: the node's server.properties.");
const RELEASE: OptionSpec = value(
    "release-version",
    "release",
    "The release whose features are finalized, such as 4.3 or 4.0-IV3.",
);
const FEATURE: OptionSpec = value(
    "feature",
    "name=level",
    "The level of one feature; may be repeated.",
);

const FORMAT: [OptionSpec; 9] = [
    CONFIG,
    value("cluster-id", "id", "The cluster's id."),
    value(
        "add-scram",
        "credential",
        "A first user, as SCRAM-SHA-256=[name=alice,password=secret]; may be repeated.",
    ),
    flag(
        "ignore-formatted",
        "Leaves directories that are formatted alone.",
    ),
    RELEASE,
    FEATURE,
    flag("standalone", "The node is a quorum of its own."),
    flag(
        "no-initial-controllers",
        "The node finds the quorum by controller.quorum.bootstrap.servers.",
    ),
    value(
        "initial-controllers",
        "id@host:port:directory-id,...",
        "The voters that the quorum begins with, this node among them.",
    ),
];

const VOTERS: &[(&[&str], bool)] = &[(
    &[
        "standalone",
        "no-initial-controllers",
        "initial-controllers",
    ],
    false,
)];
const LETTERS: &[(char, &str)] = &[
    ('c', "config"),
    ('t', "cluster-id"),
    ('S', "add-scram"),
    ('g', "ignore-formatted"),
    ('r', "release-version"),
    ('f', "feature"),
    ('s', "standalone"),
    ('N', "no-initial-controllers"),
    ('I', "initial-controllers"),
];

/// Declares a subcommand of `kafka-storage`. Its options may be freely combined, and the parser
/// does not check their values' types. `required` names those that must be given.
const fn command(
    name: &'static str,
    help: &'static str,
    options: &'static [OptionSpec],
    required: &'static [&'static str],
) -> Command {
    Command {
        name,
        help,
        options,
        required,
        typed: &[],
        exclusive: &[],
    }
}

static GRAMMAR: Grammar = Grammar {
    name: STORAGE,
    about: "The Kafka storage tool.",
    options: &[],
    commands: &[
        command(
            "info",
            "Says what is in the node's log directories.",
            &[CONFIG],
            &["config"],
        ),
        Command {
            exclusive: VOTERS,
            ..command(
                "format",
                "Prepares the node's log directories.",
                &FORMAT,
                &["config", "cluster-id"],
            )
        },
        command(
            "version-mapping",
            "Shows which levels belong to a release.",
            &[RELEASE],
            &[],
        ),
        command(
            "feature-dependencies",
            "Shows what a level needs of other features.",
            &[FEATURE],
            &["feature"],
        ),
        command(
            "random-uuid",
            "Prints an id that is drawn at random.",
            &[],
            &[],
        ),
    ],
    letters: LETTERS,
    needs_cluster: false,
};

static OWN_FORMAT: [OptionSpec; 10] = [
    FORMAT[0],
    value(
        "cluster-id",
        "id",
        "The cluster's id; drawn at random without one, and printed.",
    ),
    FORMAT[2],
    FORMAT[3],
    FORMAT[4],
    FORMAT[5],
    flag(
        "standalone",
        "The node is a quorum of its own, which is the default if its file names no other controller.",
    ),
    FORMAT[7],
    FORMAT[8],
    value(
        "override",
        "key=value",
        "A setting over those of the file; may be repeated.",
    ),
];

/// The grammar of `ottla format`, which is `kafka-storage format` with defaults.
static OWN_GRAMMAR: Grammar = Grammar {
    name: "ottla format",
    about: "",
    options: &[],
    commands: &[Command {
        exclusive: VOTERS,
        ..command(
            "",
            "Prepares a node's log directories, as kafka-storage format does.",
            &OWN_FORMAT,
            &[],
        )
    }],
    letters: LETTERS,
    needs_cluster: false,
};

/// The access that `kafka-storage` needs to configuration files and log directories. The program
/// that runs the tool implements it.
pub trait Disks {
    /// Loads a node's configuration from a file and applies the overrides. The error is a message
    /// for the user.
    fn configured(
        &mut self,
        file: Option<&str>,
        overrides: &[String],
    ) -> Result<BrokerConfig, String>;

    /// Inspects a configured log directory. Reports whether the path exists and is a directory, and
    /// its `meta.properties` if it has one.
    fn look(&mut self, config: &BrokerConfig, directory: &str) -> Found;

    /// Formats the node's log directories durably. Returns the cluster id, and the formatted
    /// directories with their ids.
    fn format(
        &mut self,
        config: &BrokerConfig,
        options: &FormatOptions,
    ) -> Result<Written, FormatError>;
}

/// The id of a cluster, and the directories that were formatted for it.
pub type Written = (String, Vec<(String, Uuid)>);

/// The parsed options of `kafka-storage format` or `ottla format`.
#[derive(Clone, Debug)]
struct FormatCommand {
    config: Option<String>,
    overrides: Vec<String>,
    cluster_id: Option<String>,
    /// `None` leaves the choice to [`FirstVoters::metadata_version`].
    metadata_version: Option<MetadataVersion>,
    features: Vec<(String, i16)>,
    voters: FirstVoters,
    /// The value of `--initial-controllers`, not yet parsed.
    initial_controllers: Option<String>,
    ignore_formatted: bool,
    users: Vec<FirstUser>,
    /// The initial voters need not be specified, as in `ottla format`.
    is_lenient: bool,
}

/// Runs `kafka-storage` with these arguments, and returns its output and exit code.
pub fn run(arguments: &[String], rng: &mut Rng, disks: &mut impl Disks) -> Exit {
    let (command, options) = match GRAMMAR.read(arguments) {
        Ok(read) => read,
        Err(misread) => return misread.exit(STORAGE, 0),
    };
    match command.name {
        "info" => {
            info(options.value("config"), disks).unwrap_or_else(|sentence| Exit::error(&sentence))
        }
        "format" => format(&options, false, disks),
        "version-mapping" => {
            let latest = MetadataVersion::LATEST.name();
            let table = mapping(options.value("release-version").unwrap_or(latest));
            table.map_or_else(|sentence| Exit::error(&sentence), success_exit)
        }
        "feature-dependencies" => dependencies(&options),
        _ => success_exit(format!("{}\n", rng.uuid())),
    }
}

/// Runs `ottla format`, which formats a node's storage directories like `kafka-storage format` but
/// with more lenient defaults.
pub fn run_own_format(arguments: &[String], disks: &mut impl Disks) -> Exit {
    match OWN_GRAMMAR.read(arguments) {
        Ok((_, options)) => format(&options, true, disks),
        Err(misread) => misread.exit(OWN_GRAMMAR.name, 0),
    }
}

/// Returns a successful exit that prints `stdout`.
fn success_exit(stdout: String) -> Exit {
    Exit {
        stdout,
        stderr: String::new(),
        code: 0,
    }
}

/// Formats an uncaught exception as Java prints it.
fn format_uncaught_exception(class: &str, error: &impl Display) -> String {
    format!("Exception in thread \"main\" java.lang.{class}: {error}")
}

/// Formats Java's uncaught exception for a missing file.
pub fn no_such_file(path: &str) -> String {
    format!("Exception in thread \"main\" java.nio.file.NoSuchFileException: {path}")
}

/// Formats a node's storage directories, as `kafka-storage format` does. `is_lenient` is set for
/// `ottla format`, which requires fewer options: for example, a controller need not be given its
/// initial voters.
fn format(options: &Options, is_lenient: bool, disks: &mut impl Disks) -> Exit {
    let command = match parse_format_command(options, is_lenient) {
        Ok(command) => command,
        Err(exit) => return exit,
    };
    format_directories(command, disks).map_or_else(|sentence| Exit::error(&sentence), success_exit)
}

/// Parses the options of `kafka-storage format`. `is_lenient` selects the defaults of `ottla
/// format`, which does not require the initial voters to be given.
fn parse_format_command(options: &Options, is_lenient: bool) -> Result<FormatCommand, Exit> {
    let metadata_version = match options.value("release-version") {
        None => MetadataVersion::LATEST,
        Some(release) => MetadataVersion::from_release(release).ok_or_else(|| {
            let names: Vec<&str> = releases().map(|(_, name)| name).collect();
            let names = names.join(", ");
            Exit::error(&format!(
                "Unknown metadata.version '{release}'. Supported metadata.version are: {names}"
            ))
        })?,
    };
    let voters = match (
        options.has("standalone"),
        options.has("no-initial-controllers"),
    ) {
        (true, _) => FirstVoters::Standalone,
        (_, true) => FirstVoters::Unknown,
        _ => FirstVoters::Configured,
    };

    if options.has("add-scram") && !metadata_version.has_scram() {
        return Err(Exit::error(
            "SCRAM is only supported in metadata.version 3.5-IV2 or later.",
        ));
    }

    let users: Result<_, _> = options.values("add-scram").map(FirstUser::parse).collect();
    Ok(FormatCommand {
        users: users.map_err(|sentence| Exit::error(&sentence))?,
        config: options.value("config").map(str::to_owned),
        overrides: options.values("override").map(str::to_owned).collect(),
        cluster_id: options.value("cluster-id").map(str::to_owned),
        metadata_version: (!is_lenient || options.has("release-version"))
            .then_some(metadata_version),
        features: options
            .values("feature")
            .map(level)
            .collect::<Result<_, _>>()?,
        voters,
        initial_controllers: options.value("initial-controllers").map(str::to_owned),
        ignore_formatted: options.has("ignore-formatted"),
        is_lenient,
    })
}

/// Formats the log directories, and returns the text to print.
fn format_directories(command: FormatCommand, disks: &mut impl Disks) -> Result<String, String> {
    let config = disks.configured(command.config.as_deref(), &command.overrides)?;
    let voters = voters(&config, &command)?;
    let joins = *voters.resolve(&config) != voters && config.process_roles.controller;
    let is_formatted =
        |path: &String| matches!(disks.look(&config, path), Found::Directory(Some(_)));
    if joins && command.cluster_id.is_none() && !log_dirs(&config).iter().any(is_formatted) {
        return Err(format!(
            "controller.quorum.bootstrap.servers names other controllers. To join them, give their --cluster-id. {NEW_CLUSTER}"
        ));
    }

    let options = FormatOptions {
        metadata_version: command
            .metadata_version
            .unwrap_or_else(|| voters.metadata_version(&config)),
        voters,
        cluster_id: command.cluster_id,
        features: command.features,
        ignore_formatted: command.ignore_formatted,
        users: command.users,
    };
    let (cluster_id, done) = disks.format(&config, &options).map_err(|error| match error {
        FormatError::AlreadyFormatted(directory) => format!(
            "Log directory {directory} is already formatted. Use --ignore-formatted to ignore this directory and format the others."
        ),
        error @ FormatError::OtherCluster(..) => format_uncaught_exception("RuntimeException", &error),
        error @ FormatError::UnknownLevel(..) => format_uncaught_exception("IllegalArgumentException", &error),
        other => other.to_string(),
    })?;

    if done.is_empty() {
        return Ok("All of the log directories are already formatted.\n".to_owned());
    }

    let version = options.metadata_version.name();
    let votes = matches!(
        options.voters,
        FirstVoters::Standalone | FirstVoters::Initial(_)
    );
    let kind = |directory: &String| match (*directory == config.metadata_log_dir, votes) {
        (false, _) => "data directory",
        (true, true) => "dynamic metadata voter directory",
        (true, false) => "metadata directory",
    };
    let mut directories: Vec<&String> = done.iter().map(|(directory, _)| directory).collect();

    // The metadata directory comes last.
    directories.sort_by_key(|directory| **directory == config.metadata_log_dir);
    let line = |directory: &&String| {
        format!(
            "Formatting {} {directory} with metadata.version {version}.\n",
            kind(directory)
        )
    };
    let mut text: String = directories.iter().map(line).collect();
    if options.cluster_id.is_none() {
        text.push_str(&format!("The id of the cluster is {cluster_id}.\n"));
    }

    if joins && directories.contains(&&config.metadata_log_dir) {
        text.push_str(&format!(
            "The node joins the controllers of controller.quorum.bootstrap.servers. It votes after kafka-metadata-quorum \
             add-controller, or with controller.quorum.auto.join.enable=true. {NEW_CLUSTER}\n"
        ));
    }
    Ok(text)
}

/// Determines the controller quorum's initial voters from the format command's options, such as
/// `--standalone` or `--initial-controllers`. Fails if they conflict with the node's configuration.
fn voters(config: &BrokerConfig, command: &FormatCommand) -> Result<FirstVoters, String> {
    let is_static = config
        .settings
        .text("controller.quorum.voters")
        .is_some_and(|voters| !voters.is_empty());
    let names_voters =
        command.initial_controllers.is_some() || command.voters == FirstVoters::Standalone;
    if is_static && names_voters {
        return Err("You cannot specify controller.quorum.voters and format the node with --initial-controllers or --standalone. If you want to use dynamic quorum, please remove controller.quorum.voters and specify controller.quorum.bootstrap.servers instead.".to_owned());
    }

    if let Some(voters) = &command.initial_controllers {
        let parse = |voter: &str| {
            let parsed = initial_voter(config, voter);
            parsed.ok_or_else(|| {
                format!("--initial-controllers {voter}: it is not ID@HOST:PORT:DIRECTORY-ID")
            })
        };
        return Ok(FirstVoters::Initial(
            voters.split(',').map(parse).collect::<Result<_, _>>()?,
        ));
    }

    let is_controller = config.process_roles.controller;
    if command.voters == FirstVoters::Standalone && !is_controller {
        return Err("You can only use --standalone on a controller.".to_owned());
    }
    if !command.is_lenient
        && !is_static
        && is_controller
        && command.voters == FirstVoters::Configured
    {
        return Err("Because controller.quorum.voters is not set on this controller, you must specify one of the following: --standalone, --initial-controllers, or --no-initial-controllers.".to_owned());
    }
    Ok(command.voters.clone())
}

/// Parses a `feature=level` argument.
fn level(text: &str) -> Result<(String, i16), Exit> {
    let cannot = format!(
        "Exception in thread \"main\" java.lang.RuntimeException: Can't parse feature=level string {text}: "
    );
    let Some((name, level)) = text.split_once('=') else {
        return Err(Exit::error(&format!("{cannot}equals sign not found.")));
    };
    let name = name.trim();
    let level = level.trim();
    let parsed = level
        .parse()
        .map_err(|_| Exit::error(&format!("{cannot}unable to parse {level} as a short.")))?;
    Ok((name.to_owned(), parsed))
}

/// Prints the dependencies of each `--feature`, and stops at the first invalid one.
fn dependencies(options: &Options) -> Exit {
    let mut stdout = String::new();
    for feature in options.values("feature") {
        match dependencies_of(feature) {
            Ok(text) => stdout.push_str(&text),
            Err(sentence) => {
                return Exit {
                    stdout,
                    ..Exit::error(&sentence)
                };
            }
        }
    }

    Exit {
        stdout,
        stderr: String::new(),
        code: 0,
    }
}

/// Parses a `feature=level` argument, and formats the dependencies of that feature level.
fn dependencies_of(feature: &str) -> Result<String, String> {
    let (name, level) = feature.split_once('=').ok_or_else(|| {
        format!(
            "Invalid feature format: {feature}. Expected format: 'feature=version' (e.g. 'group.version=1')"
        )
    })?;
    let name = name.trim();
    let level = level.trim();
    let parsed = level
        .parse()
        .map_err(|_| format!("Invalid version format: {level} for feature {name}"))?;
    requirements(name, parsed).map_err(|known| {
        known
            .unwrap_or_else(|| format!("Feature level {level} is not supported for feature {name}"))
    })
}

/// The result of inspecting a log directory's path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    Nothing,
    /// The path exists but is not a directory.
    NoDirectory,
    /// A directory, with its `meta.properties` if there is one.
    Directory(Option<String>),
}

/// Runs the `info` command, which reports the state of each log directory.
fn info(config: Option<&str>, disks: &mut impl Disks) -> Result<Exit, String> {
    let config = disks.configured(config, &[])?;
    let mut paths = log_dirs(&config);
    paths.sort_unstable();
    let found = paths.into_iter().map(|path| {
        let found = disks.look(&config, &path);
        (path, found)
    });
    Ok(info_output(&found.collect::<Vec<_>>()))
}

/// Builds the output of `info` for the directories, in the given order.
fn info_output(directories: &[(String, Found)]) -> Exit {
    let mut problems = Vec::new();
    let mut found = Vec::new();
    let mut first: Option<BTreeMap<String, String>> = None;
    for (path, at) in directories {
        let text = match at {
            Found::Nothing => {
                problems.push(format!("{path} does not exist"));
                continue;
            }
            Found::NoDirectory => {
                problems.push(format!("{path} is not a directory"));
                continue;
            }
            Found::Directory(text) => {
                found.push(path.as_str());
                text
            }
        };
        let Some(text) = text else {
            problems.push(format!("{path} is not formatted."));
            continue;
        };

        let properties = parse_properties(text).unwrap_or_default().into_iter();
        let properties: BTreeMap<String, String> = properties
            .map(|property| (property.key, property.value))
            .into_map();
        let differs = |key: &str| {
            first
                .as_ref()
                .is_some_and(|first| first.get(key) != properties.get(key))
        };
        if differs("cluster.id") {
            problems.push("Mismatched cluster IDs between storage directories.".to_owned());
        } else if differs("node.id") {
            problems.push("Mismatched node IDs between storage directories.".to_owned());
        }
        first.get_or_insert(properties);
    }

    let listed = |one: &str, several: &str, lines: &[&str]| match lines {
        [] => String::new(),
        [line] => format!("{one}:\n  {line}\n\n"),
        lines => format!("{several}:\n  {}\n\n", lines.join("\n  ")),
    };
    let mut stdout = listed("Found log directory", "Found log directories", &found);
    if let Some(properties) = &first {
        let members: Vec<String> = properties
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        stdout.push_str(&format!("Found metadata: {{{}}}\n\n", members.join(", ")));
    }

    let problems: Vec<&str> = problems.iter().map(String::as_str).collect();
    stdout.push_str(&listed("Found problem", "Found problems", &problems));
    Exit {
        stdout,
        stderr: String::new(),
        code: i32::from(!problems.is_empty()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_are_told_of() {
        let meta = |cluster: &str| {
            Found::Directory(Some(format!(
                "version=1\ncluster.id={cluster}\nnode.id=1\ndirectory.id=d\n"
            )))
        };
        let said = info_output(&[("/a".into(), meta("x"))]);
        let metadata = "Found metadata: {cluster.id=x, directory.id=d, node.id=1, version=1}\n\n";
        assert_eq!(
            said.stdout,
            format!("Found log directory:\n  /a\n\n{metadata}")
        );
        assert_eq!(said.code, 0);

        let said = info_output(&[
            ("/a".into(), meta("x")),
            ("/b".into(), meta("y")),
            ("/c".into(), Found::Nothing),
        ]);
        let problems = "Found problems:\n  Mismatched cluster IDs between storage directories.\n  /c does not exist\n\n";
        assert_eq!(
            said.stdout,
            format!("Found log directories:\n  /a\n  /b\n\n{metadata}{problems}")
        );
        assert_eq!(said.code, 1);
    }
}
