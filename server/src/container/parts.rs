//! A container of a part, which reads the variables of Confluent's image for that part.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use ottla_base::tree::IntoTree as _;
use ottla_link::providers::property_line;

use super::{file_and_rest, user_config_file, volumes, write};
use crate::output::print_failure;
use crate::parts::{self, CONNECT, LAKE, PARTS, Part};
use crate::scripts::KAFKA_START;

/// The prefixes of variables that are not settings, but belong to the JVM, an image, or Kubernetes'
/// services.
const NO_SETTINGS: [&str; 7] = [
    "LOG4J",
    "JMX",
    "HEAP",
    "JVM",
    "GC_",
    "SERVICE_HOST",
    "SERVICE_PORT",
];

/// The variables of Debezium's image that are Confluent's without `CONNECT_`.
const OF_DEBEZIUM: &str = "BOOTSTRAP_SERVERS GROUP_ID CONFIG_STORAGE_TOPIC OFFSET_STORAGE_TOPIC STATUS_STORAGE_TOPIC \
    KEY_CONVERTER VALUE_CONVERTER REST_PORT OFFSET_FLUSH_INTERVAL_MS OFFSET_FLUSH_TIMEOUT_MS \
    CONFIG_STORAGE_REPLICATION_FACTOR OFFSET_STORAGE_REPLICATION_FACTOR STATUS_STORAGE_REPLICATION_FACTOR";

/// Copies the environment variables of Debezium's Connect image to the `CONNECT_*` names that
/// Confluent's image uses, and adds defaults. Does nothing unless `CONFIG_STORAGE_TOPIC` is set.
pub(super) fn translate_debezium_variables(variables: &mut BTreeMap<String, String>) {
    if !variables.contains_key("CONFIG_STORAGE_TOPIC") {
        return;
    }

    let others = [
        ("ADVERTISED_HOST_NAME", "REST_ADVERTISED_HOST_NAME"),
        ("ADVERTISED_PORT", "REST_ADVERTISED_PORT"),
        ("SHUTDOWN_TIMEOUT", "TASK_SHUTDOWN_GRACEFUL_TIMEOUT_MS"),
        ("KAFKA_CONNECT_PLUGINS_DIR", "PLUGIN_PATH"),
    ];
    let names = OF_DEBEZIUM
        .split(' ')
        .map(|name| (name, name))
        .chain(others);
    let given: Vec<_> = names
        .filter_map(|(old, new)| Some((new, variables.get(old)?.clone())))
        .collect();
    let defaults = [
        ("GROUP_ID", "1"),
        ("BOOTSTRAP_SERVERS", "kafka:9092"),
        ("STATUS_STORAGE_TOPIC", "connect-status"),
    ];

    for (name, value) in given
        .into_iter()
        .chain(defaults.map(|(name, value)| (name, value.to_owned())))
    {
        variables.entry(format!("CONNECT_{name}")).or_insert(value);
    }
}

/// Returns the service, such as the registry or Connect, that a container's command names. With the
/// image's default command, it picks the service whose bootstrap servers are set in the
/// environment.
pub(super) fn requested_part(
    script: &str,
    variables: &BTreeMap<String, String>,
) -> Option<&'static Part> {
    let has_brokers = |part: &Part| {
        let name = part.bootstrap_key.to_ascii_uppercase().replace('.', "_");
        // A registry that is given only ZooKeeper says what it needs.
        [&name, "KAFKASTORE_CONNECTION_URL"]
            .iter()
            .any(|name| variables.contains_key(&format!("{}{name}", part.variable_prefix)))
    };

    // Compose files share one `env_file` among services.
    let is_broker = [
        "KAFKA_LISTENERS",
        "KAFKA_ADVERTISED_LISTENERS",
        "KAFKA_CFG_LISTENERS",
    ];
    let is_broker = is_broker.iter().any(|name| variables.contains_key(*name));
    let is_unnamed = ["", "start", KAFKA_START].contains(&script) && !is_broker;
    PARTS
        .into_iter()
        .find(|part| script == part.command || is_unnamed && has_brokers(part))
}

/// Runs a service, such as the schema registry or Connect, in a container. Settings from the
/// environment `variables` override any configuration file named in `arguments`.
pub(super) fn run(
    part: &Part,
    script: &str,
    arguments: &[String],
    variables: &BTreeMap<String, String>,
) -> ExitCode {
    let (file, rest) = file_and_rest(if script == part.command {
        arguments
    } else {
        &[]
    });
    let written = user_config_file(file, &[]).and_then(|own| {
        let own = own.map(|(_, text)| text).unwrap_or_default();
        write(file.map(Path::new), &properties_text(part, &own, variables))
    });

    match (parts::command(part.command), written) {
        (None, _) => print_failure(&format!(
            "this binary was built without the service {}",
            part.name
        )),
        (_, Err(sentence)) => print_failure(&sentence),
        (Some(command), Ok(path)) => {
            parts::run(command, &[&[path.display().to_string()], rest].concat())
        }
    }
}

/// Builds the properties file of a service in the container, such as Connect. `own` is properties
/// text that overrides the container's defaults. The environment `variables` override both.
fn properties_text(part: &Part, own: &str, variables: &BTreeMap<String, String>) -> String {
    let settings = variables.iter().filter_map(|(name, value)| {
        let name = name.strip_prefix(part.variable_prefix)?;
        let is_setting =
            !NO_SETTINGS.iter().any(|other| name.starts_with(other)) && !name.ends_with("OPTS");
        let key = name
            .to_ascii_lowercase()
            .replace("___", "-")
            .replace('_', ".")
            .replace("..", "_");
        (is_setting && !value.starts_with("tcp://")).then_some((key, &**value))
    });
    let settings: BTreeMap<String, &str> = settings.into_map();

    // Loopback is of no use in a container.
    let port = settings
        .get("rest.port")
        .map_or_else(|| part.port.to_string(), |port| (*port).to_owned());
    let lines = settings
        .iter()
        .filter(|(key, _)| *key != "rest.port")
        .map(|(key, value)| property_line(key, value));

    // These have to outlive the container.
    let volume = match *part {
        LAKE => "warehouse=/var/lib/ottla/lake\n",
        CONNECT if Path::new(volumes::OWN).is_dir() => {
            "ottla.connect.state.dir=/var/lib/ottla/connect\n"
        }
        _ => "",
    };
    format!(
        "listeners=http://0.0.0.0:{port}\n{volume}{own}\n{}",
        lines.collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parts::{REGISTRY, SQL};

    fn variables(lines: &str) -> BTreeMap<String, String> {
        let pairs = lines
            .split_whitespace()
            .filter_map(|line| line.split_once('='));
        pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn the_variable_that_names_the_brokers_chooses_the_part() {
        let of_registry = variables("SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS=kafka:9092");
        assert_eq!(requested_part(KAFKA_START, &of_registry), Some(&REGISTRY));
        assert_eq!(
            requested_part("ksql-server-start", &of_registry),
            Some(&SQL)
        );
        assert_eq!(requested_part("bash", &of_registry), None);
        assert_eq!(
            requested_part("", &variables("KSQL_BOOTSTRAP_SERVERS=a KAFKA_LISTENERS=b")),
            None
        );
    }

    #[test]
    fn variables_become_keys_as_in_confluents_images() {
        let given = "CONNECT_GROUP_ID=g CONNECT_REST_PORT=1 CONNECT_A__B___C=x CONNECT_LOG4J_LOGGERS=y \
            CONNECT_PORT=tcp://10.0.0.1:8083 KSQL_LISTENERS=z";
        let text = properties_text(&CONNECT, "group.id=own", &variables(given));
        assert_eq!(
            text,
            "listeners=http://0.0.0.0:1\ngroup.id=own\na_b-c=x\ngroup.id=g\n"
        );

        let text = properties_text(&LAKE, "", &variables("LAKE_S3_ACCESS___KEY___ID=k"));
        assert!(
            text.ends_with(":8181\nwarehouse=/var/lib/ottla/lake\n\ns3.access-key-id=k\n"),
            "{text}"
        );
    }
}
