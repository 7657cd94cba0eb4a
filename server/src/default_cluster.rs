//! `OTTLA_CONFIG`: the client properties of the cluster that a command without an address uses.
//!
//! The file becomes the options that the user would otherwise type. A command with any address of
//! its own gets nothing from it, so the file's login never goes to another cluster.

use ottla_service::command::read_keys;
use ottla_tools::{DUMP_LOG, STORAGE, ZOOKEEPER_SHELL};

pub(crate) const VARIABLE: &str = "OTTLA_CONFIG";
const BOOTSTRAP: &str = "bootstrap.servers";
const REGISTRY: &str = "schema.registry.url";
const CONFIG_OPTION: &str = "--command-config";

/// Points a Kafka tool at the default cluster, which `OTTLA_CONFIG` describes, by adding that
/// cluster's address and client properties to `arguments`. Arguments that already name a cluster
/// are left unchanged.
pub(crate) fn tool_arguments(tool: &str, arguments: &[String]) -> Result<Vec<String>, String> {
    let mut addresses = vec![
        "bootstrap-server",
        "bootstrap-controller",
        "zookeeper",
        "authorizer-properties",
    ];
    let mut files = vec![
        "command-config",
        "producer.config",
        "consumer.config",
        "consumer-config",
        "admin.config",
    ];

    match tool {
        DUMP_LOG | STORAGE | ZOOKEEPER_SHELL => return Ok(arguments.to_vec()),
        "kafka-e2e-latency" if has_positional(arguments) => return Ok(arguments.to_vec()),
        "kafka-cluster" => {
            addresses.push("C");
            files.extend(["config", "c"]);
        }
        // Elsewhere this option lists the ids of brokers.
        _ if tool.ends_with("producer") || tool == "kafka-get-offsets" => {
            addresses.push("broker-list");
        }
        _ => {}
    }

    let added = options_for_brokers(tool, arguments, &addresses, &files)?;
    // Only this tool takes its address after its subcommand.
    Ok(if tool == "kafka-cluster" {
        [arguments, &added].concat()
    } else {
        [&added, arguments].concat()
    })
}

/// Adds the address and client properties of the default cluster, which `OTTLA_CONFIG` sets, to the
/// arguments of a command such as `ottla lag` or `ottla sql`. A command that starts a server keeps
/// its arguments unchanged.
pub(crate) fn with_default_cluster_arguments(
    command: &str,
    arguments: &[String],
) -> Result<Vec<String>, String> {
    Ok(match (command, arguments) {
        ("console" | "ksql", _) if has_positional(arguments) => arguments.to_vec(),
        ("lag" | "console" | "sql" | "import", _) => [
            &options_for_brokers(
                command,
                arguments,
                &["bootstrap-server"],
                &["command-config"],
            )?,
            arguments,
        ]
        .concat(),
        ("demo" | "capture", _) => {
            with_default_url("ottla.console.url", "--url=", CONFIG_OPTION, arguments)?
        }
        ("ksql", _) => with_default_url("ottla.sql.url", "", "--config-file", arguments)?,
        ("lake", [verb, rest @ ..]) if ["add", "list", "remove"].contains(&verb.as_str()) => [
            vec![verb.clone()],
            with_default_url("ottla.lake.url", "--url=", CONFIG_OPTION, rest)?,
        ]
        .concat(),
        _ => arguments.to_vec(),
    })
}

/// Returns the extra arguments, such as `--bootstrap-server`, that point `tool` at the user's
/// default cluster. Returns none if `arguments` already name a cluster. `addresses` and `files`
/// name the tool's options for a cluster address and for a client properties file.
fn options_for_brokers(
    tool: &str,
    arguments: &[String],
    addresses: &[&str],
    files: &[&str],
) -> Result<Vec<String>, String> {
    let names_cluster = |argument: &String| {
        let name = option_name(argument);
        addresses
            .iter()
            .chain(&["help", "version"])
            .any(|option| !name.is_empty() && option.starts_with(name) && name != "authorizer")
            || argument.contains("bootstrap.servers=")
    };
    let own_file = value_of(arguments, files);
    let Some(path) = path(own_file) else {
        return Ok(Vec::new());
    };

    if arguments.iter().any(names_cluster) {
        return Ok(Vec::new());
    }

    if tool == "sql"
        && own_file.is_none()
        && let Some(url) = value_of(arguments, &["schema-registry"])
        && address(&path, REGISTRY).as_deref() != Ok(url)
    {
        return Err(format!(
            "{VARIABLE}={path} is not for that registry: add {CONFIG_OPTION} {path} to log in there with it"
        ));
    }

    let mut added = vec!["--bootstrap-server".to_owned(), address(&path, BOOTSTRAP)?];
    let has_schemas = tool.contains("-console-") && !tool.starts_with("kafka-console-");
    let names_registry = arguments.iter().any(|argument| argument.contains(REGISTRY))
        || value_of(arguments, &["reader-config", "formatter-config"]).is_some();
    if has_schemas && !names_registry {
        address(&path, REGISTRY)?;
        added.push(format!(
            "--{}-config={path}",
            if tool.ends_with("producer") {
                "reader"
            } else {
                "formatter"
            }
        ));
    }

    if own_file.is_none() {
        added.push(format!("{CONFIG_OPTION}={path}"));
    }
    Ok(added)
}

/// Points a command at the default cluster, unless its arguments already give a URL. The URL is
/// read from the property `key` of the command's own file or of that cluster's, and is prepended as
/// `url_option`. The file's path is prepended as `file_option`.
fn with_default_url(
    key: &str,
    url_option: &str,
    file_option: &str,
    arguments: &[String],
) -> Result<Vec<String>, String> {
    let own_file = value_of(arguments, &[option_name(file_option)]);
    let has_url = |file: &&str| read_keys(file).is_ok_and(|keys| keys.get(key).is_some());
    let mut completed = Vec::new();
    if let Some(path) = path(own_file).or(own_file.filter(has_url).map(str::to_owned))
        && value_of(arguments, &["url"]).is_none()
    {
        completed.push(format!("{url_option}{}", address(&path, key)?));
        completed.push(format!("{file_option}={path}"));
    }

    // The last of a repeated option holds, so the command's own file replaces the default one.
    completed.extend_from_slice(arguments);
    Ok(completed)
}

/// Returns the path of the properties file with the addresses of the tools' default cluster. That
/// is the value of `OTTLA_CONFIG`, unless the tool's own properties file, `own_file`, sets a
/// bootstrap address or service URL. Always returns `None` if `OTTLA_CONFIG` is unset or empty.
pub(crate) fn path(own_file: Option<&str>) -> Option<String> {
    let default = std::env::var_os(VARIABLE).filter(|path| !path.is_empty())?;
    let own_file = own_file.filter(|file| {
        read_keys(file).is_ok_and(|keys| keys.iter().any(|(key, _)| is_address(key)))
    });
    Some(own_file.map_or_else(|| default.to_string_lossy().into_owned(), str::to_owned))
}

/// Tells whether a file with this key names a cluster.
pub(crate) fn is_address(key: &str) -> bool {
    key == BOOTSTRAP || key.starts_with("ottla.") && key.ends_with(".url")
}

/// Reads a service's address from the setting `key` in the properties file at `path`, which
/// describes the user's default cluster. A missing key is an error, since falling back on the
/// built-in address would reach a different cluster.
fn address(path: &str, key: &str) -> Result<String, String> {
    let keys = read_keys(path).map_err(|error| format!("{VARIABLE}={error}"))?;
    keys.get(key)
        .map(str::to_owned)
        .ok_or_else(|| format!("{path} has no {key}: add it, or give this command an address"))
}

/// Returns the name in `--name` or `--name=value`, and an empty one for any other argument.
fn option_name(argument: &str) -> &str {
    argument
        .strip_prefix('-')
        .and_then(|rest| rest.trim_start_matches('-').split('=').next())
        .unwrap_or_default()
}

/// Returns the value of the last occurrence of any of `options`, accepting abbreviations.
fn value_of<'a>(arguments: &'a [String], options: &[&str]) -> Option<&'a str> {
    // Kafka's tools take abbreviations, unless those are options themselves.
    let abbreviates = |name: &str| {
        name.len() > 2
            && !["consumer", "producer", "formatter"].contains(&name)
            && options.iter().any(|option| option.starts_with(name))
    };
    let mut names = arguments.iter().map(|argument| option_name(argument));
    let index = names.rposition(|name| options.contains(&name) || abbreviates(name))?;
    arguments[index]
        .split_once('=')
        .map(|(_, value)| value)
        .or(arguments.get(index + 1).map(String::as_str))
}

/// Tells whether the command line has a positional argument. Assumes that every option takes a
/// value.
fn has_positional(arguments: &[String]) -> bool {
    match arguments {
        [] => false,
        [first, ..] if !first.starts_with('-') => true,
        [first, rest @ ..] if first.contains('=') => has_positional(rest),
        _ => has_positional(arguments.get(2..).unwrap_or_default()),
    }
}
