//! `OTTLA_CONFIG`: the client properties of the cluster that a command without an address uses.
//!
//! The file becomes the options that the user would otherwise type. A command with any address of
//! its own gets nothing from it, so the file's login never goes to another cluster.

use ottla_auth::Keys;
use ottla_service::command::read_keys;
use ottla_tools::{DUMP_LOG, STORAGE, ZOOKEEPER_SHELL};

pub(crate) const VARIABLE: &str = "OTTLA_CONFIG";
pub(crate) const LOCAL_BROKER: &str = "localhost:9092";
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
        ("console", _) if has_positional(arguments) => arguments.to_vec(),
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
        ("demo" | "capture", _) => with_default_url("ottla.console.url", "--url=", arguments)?,
        ("ksql", _) => with_default_url("ottla.sql.url", "", arguments)?,
        ("lake", [verb, rest @ ..])
            if ["add", "list", "delete", "remove"].contains(&verb.as_str()) =>
        {
            [
                vec![verb.clone()],
                with_default_url("ottla.lake.url", "--url=", rest)?,
            ]
            .concat()
        }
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

/// Points a command that calls a service at its cluster, unless the arguments give a URL. The URL
/// is the property `key` of the command's own file or of the default cluster's, and is prepended as
/// `url_option`. Without that property, only the cluster of `ottla up` has a known URL.
fn with_default_url(
    key: &str,
    url_option: &str,
    arguments: &[String],
) -> Result<Vec<String>, String> {
    let (brokers, arguments) = take_brokers(arguments)?;
    let has_url = if url_option.is_empty() {
        has_positional(&arguments)
    } else {
        value_of(&arguments, &["url"]).is_some()
    };
    if has_url {
        return Ok(arguments);
    }

    let own_file = value_of(&arguments, &["command-config", "config-file"]);
    let default_file = if brokers.is_none() {
        path(own_file)
    } else {
        None
    };
    let file = default_file.as_deref().or(own_file);
    let mut keys = match (&default_file, own_file) {
        (Some(path), _) => read_keys(path).map_err(|error| format!("{VARIABLE}={error}"))?,
        (None, Some(path)) => read_keys(path)?,
        (None, None) => Keys::default(),
    };
    match &brokers {
        Some(brokers) => keys.set(BOOTSTRAP, &with_host_and_port(brokers), "-b"),
        None if default_file.is_none() => keys.set_default(BOOTSTRAP, LOCAL_BROKER),
        None => {}
    }

    // The last of a repeated option holds, so the command's own file replaces the default one.
    let mut added = Vec::from_iter(file.map(|file| format!("{CONFIG_OPTION}={file}")));
    match (keys.get(key), file) {
        (Some(url), _) => added.push(format!("{url_option}{url}")),
        _ if is_local(&keys) => {}
        (None, Some(file)) => return Err(lacks(file, key)),
        (None, None) => {
            return Err("-b names only the brokers: give the service's URL too".to_owned());
        }
    }
    Ok([added, arguments].concat())
}

/// Splits the value of `-b` or `--bootstrap-server` from the other arguments.
fn take_brokers(arguments: &[String]) -> Result<(Option<String>, Vec<String>), String> {
    let mut brokers = None;
    let mut others = Vec::new();
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let (option, attached) = argument.split_once('=').unzip();
        if ["-b", "--bootstrap-server"].contains(&option.unwrap_or(argument)) {
            let value = attached.or_else(|| arguments.next().map(String::as_str));
            brokers = Some(value.ok_or("-b needs a value")?.to_owned());
        } else {
            others.push(argument.clone());
        }
    }
    Ok((brokers, others))
}

/// Completes `HOST` and `:PORT` in a list of addresses, with 9092 and localhost.
pub(crate) fn with_host_and_port(addresses: &str) -> String {
    let complete = |address: &str| match address.trim() {
        port if port.starts_with(':') => format!("localhost{port}"),
        host if !host.is_empty() && !host.contains(':') => format!("{host}:9092"),
        whole => whole.to_owned(),
    };
    Vec::from_iter(addresses.split(',').map(complete)).join(",")
}

/// Tells whether client properties name the cluster of `ottla up`, whose services have their usual
/// ports on this machine.
pub(crate) fn is_local(keys: &Keys) -> bool {
    match keys.get(BOOTSTRAP) {
        // `ottla test --port 9092` writes 127.0.0.1 into its file, and has its parts elsewhere.
        Some("127.0.0.1:9092") => keys.get("ottla.console.url").is_none(),
        address => address == Some(LOCAL_BROKER),
    }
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
        .ok_or_else(|| lacks(path, key))
}

fn lacks(path: &str, key: &str) -> String {
    format!("{path} has no {key}: add it, or give this command an address")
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
