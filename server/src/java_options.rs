//! The keys of `zookeeper.properties` that people give to Java instead, as `-Dzookeeper.KEY=VALUE`.

use ottla_node::config::{Origin, Setting};

/// Where the scripts of Kafka and of ZooKeeper take Java's options.
const VARIABLES: [&str; 5] = [
    "JAVA_TOOL_OPTIONS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "SERVER_JVMFLAGS",
    "JVMFLAGS",
];
/// Keys that decide which clients and requests are served. Others have no meaning here.
const HEEDED: [&str; 4] = [
    "4lw.commands.whitelist",
    "enforce.auth.enabled",
    "enforceQuota",
    "sessionRequireClientSASLAuth",
];
/// Keys that offer a login, and keep no client out at Apache ZooKeeper either.
const LOGINS: [&str; 2] = ["authProvider", "requireClientAuthScheme"];

/// Adds the supported `-Dzookeeper.*` Java options from the environment to `settings`, as defaults.
/// They go first, so that the configuration file overrides them, as in Apache ZooKeeper.
pub(crate) fn lay_beneath(settings: &mut Vec<(String, Setting)>) {
    // Without that port the stores are meant for tools that share the variable.
    let has_tls = settings.iter().any(|(key, _)| key == "secureClientPort");
    let mut heeded = Vec::new();
    for (name, key, value) in of_zookeeper() {
        if HEEDED.contains(&key.as_str()) || has_tls && key.starts_with("ssl.") {
            heeded.push((
                key,
                Setting {
                    value,
                    origin: Origin::Variable(name.to_owned()),
                },
            ));
        } else if LOGINS.iter().any(|login| key.starts_with(login)) {
            tracing::warn!(target: "kafka.server", "{name}: {key} has no effect: it does not close ZooKeeper's port");
        }
    }
    settings.splice(..0, heeded);
}

/// Collects the `-Dzookeeper.` options from the environment variables that hold JVM options.
/// Returns for each the variable's name, the key without that prefix, and the value.
pub(crate) fn of_zookeeper() -> Vec<(&'static str, String, String)> {
    let mut options = Vec::new();
    for name in VARIABLES {
        for option in std::env::var(name).unwrap_or_default().split_whitespace() {
            let option = option
                .trim_matches(['"', '\''])
                .strip_prefix("-Dzookeeper.");
            let Some((key, value)) = option.and_then(|option| option.split_once('=')) else {
                continue;
            };
            options.push((
                name,
                key.to_owned(),
                value.trim_matches(['"', '\'']).to_owned(),
            ));
        }
    }
    options
}
