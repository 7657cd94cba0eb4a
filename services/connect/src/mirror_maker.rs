//! `connect-mirror-maker`: a worker with MirrorMaker 2's connectors for each flow of one file.

use ottla_auth::Keys;
use ottla_connect_api::Properties;
use ottla_process::text;
use ottla_service::command::Command;
use ottla_service::options::{self, Overrides};
use ottla_service::{Table, keys};

use crate::keys as key;
use crate::native::{Dedicated, run_until_failure};

pub(crate) const COMMAND: Command = Command {
    name: "connect-mirror-maker",
    help: "\
ottla connect-mirror-maker FILE [--clusters ALIAS...] [--override KEY=VALUE]...

Copies topics, their settings and the offsets of groups between clusters, until Ctrl-C or SIGTERM.

  FILE        Kafka's connect-mirror-maker.properties, such as
                clusters = old, new
                old.bootstrap.servers = old:9092
                new.bootstrap.servers = new:9092
                old->new.enabled = true
                sync.group.offsets.enabled = true
  --clusters  Runs only the flows into these clusters.
",
    run,
};

keys! {
    const KEYS;
    /// The aliases of two or more clusters.
    CLUSTERS = "clusters", List("none");
    /// The keys of a worker of Connect for one cluster. `ALIAS.bootstrap.servers` is needed.
    OF_CLUSTER = "ALIAS.", Prefix;
    /// Whether topics are copied from the cluster SOURCE to the cluster TARGET.
    ENABLED = "SOURCE->TARGET.enabled", Flag(false);
    /// The keys of MirrorMaker's connectors for one flow. Without this prefix they hold for all.
    OF_FLOW = "SOURCE->TARGET.", Prefix;
    /// Whether a flow writes heartbeats, even if it is not enabled.
    HEARTBEATS = "emit.heartbeats.enabled", Flag(true);
}

pub(crate) const TABLE: Table = Table {
    name: "mirror-maker",
    commands: &[COMMAND.name],
    keys: &[KEYS],
    ignored: &[],
    not_built: &[],
};

const PACKAGE: &str = "org.apache.kafka.connect.mirror.";
const BYTES: &str = "org.apache.kafka.connect.converters.ByteArrayConverter";
/// The default `max.request.size`: high, so that the target topic's `max.message.bytes` is the
/// effective limit. Brokers accept requests of 100 MiB.
const REQUEST_BYTES_MAX: usize = 64 << 20;
/// The prefixes of the top-level keys that apply to every worker.
const OF_WORKERS: [&str; 9] = [
    "config.providers",
    "offset.storage",
    "config.storage",
    "status.storage",
    "key.converter",
    "value.converter",
    "header.converter",
    "task",
    "worker",
];
/// The prefixes of the top-level keys that apply to every client.
const OF_CLIENTS: [&str; 4] = ["bootstrap.servers", "security.protocol", "ssl.", "sasl."];
const CLIENTS: [&str; 3] = ["admin.", "consumer.", "producer."];

#[derive(clap::Parser)]
struct Options {
    #[arg(long, value_name = "ALIAS", num_args = 0..)]
    clusters: Vec<String>,
    #[command(flatten)]
    overrides: Overrides,
    file: Option<String>,
}

/// Runs `connect-mirror-maker`: reads its file and runs a worker for each replication flow, until
/// shutdown or a permanent failure.
fn run(arguments: &[String]) -> Result<(), String> {
    let Options {
        mut clusters,
        overrides,
        file,
    } = options::parse(COMMAND.name, arguments)?;
    // The file may follow the aliases.
    let file = file.or_else(|| clusters.pop_if(|last| std::path::Path::new(last).is_file()));
    let given = overrides.read(Vec::from_iter(file), 1)?;
    let mut workers = configure_workers(&given.keys, &clusters)?;
    let mut written = Keys::default();
    for path in &given.files {
        written.read(path, &text::read(path).unwrap_or_default());
    }

    restore_placeholders(&mut workers, &written, &given.keys);
    // Without a REST API nobody could see a failed task, or restart it.
    ottla_process::panics::exit_always();
    run_until_failure(
        workers,
        &["MirrorSourceConnector", "MirrorCheckpointConnector"],
    )
}

/// Keeps secrets out of the config topic, by putting the `${...}` placeholders back into the
/// connectors' configurations. `written` holds MirrorMaker's settings before the config providers
/// resolved them, and `expanded` afterwards.
fn restore_placeholders(workers: &mut [Dedicated], written: &Keys, expanded: &Keys) {
    let is_overridden = |key| expanded.origin(key) == Some("--override");
    for (key, placeholder) in written
        .iter()
        .filter(|(key, value)| value.contains("${") && !is_overridden(key))
    {
        let last_word = key.rsplit('.').next().unwrap_or(key);
        let values = workers
            .iter_mut()
            .flat_map(|worker| &mut worker.connectors)
            .flatten();
        for (_, value) in values.filter(|(copy, value)| {
            copy.ends_with(last_word) && expanded.written(key) == Some(value)
        }) {
            placeholder.clone_into(value);
        }
    }
}

/// Validates MirrorMaker's settings, and configures a Connect worker for each enabled replication
/// flow, such as `A->B`. A non-empty `targets` selects only the flows into those clusters.
fn configure_workers(keys: &Keys, targets: &[String]) -> Result<Vec<Dedicated>, String> {
    let clusters = CLUSTERS.get(keys);
    if clusters.len() < 2 {
        return Err(
            "connect-mirror-maker needs a file whose key clusters names two or more: see --help"
                .to_owned(),
        );
    }

    if let Some(unknown) = targets
        .iter()
        .find(|target| !clusters.contains(&target.as_str()))
    {
        return Err(format!(
            "--clusters {unknown}: the file has only {}",
            clusters.join(", ")
        ));
    }

    for (key, _) in keys.iter() {
        let Some((source, rest)) = key.split_once("->") else {
            continue;
        };
        if !clusters.contains(&source)
            || !clusters
                .iter()
                .any(|target| rest.starts_with(&format!("{target}.")))
        {
            return Err(keys.blame(
                key,
                format!(
                    "a flow is between two of the clusters {}",
                    clusters.join(", ")
                ),
            ));
        }
    }

    if keys.get("transforms").is_some() {
        let source = clusters[0];
        let target = clusters[1];
        tracing::warn!(
            "transforms has no effect without the prefix of a flow, as in {source}->{target}.transforms"
        );
    }

    let pairs = clusters.iter().flat_map(|source| {
        clusters.iter().map(move |target| Flow {
            keys,
            source,
            target,
        })
    });
    let flows = pairs.filter(|flow| flow.source != flow.target);
    let flows = flows
        .filter(|flow| targets.is_empty() || targets.iter().any(|target| *target == flow.target));
    let workers = flows
        .filter_map(|flow| flow.worker().transpose())
        .collect::<Result<Vec<_>, _>>()?;
    if workers.is_empty() {
        return Err(format!(
            "no flow is enabled: set {}->{}.enabled=true",
            clusters[0], clusters[1]
        ));
    }
    Ok(workers)
}

/// A replication flow from one cluster to another.
struct Flow<'a> {
    keys: &'a Keys,
    source: &'a str,
    target: &'a str,
}

impl Flow<'_> {
    /// Builds the settings and connectors of the Connect worker for this replication flow. Returns
    /// `None` if the flow is disabled and emits no heartbeats.
    fn worker(&self) -> Result<Option<Dedicated>, String> {
        let Self {
            keys,
            source,
            target,
        } = *self;
        let name = format!("{source}->{target}");
        let beats = keys.flag(&format!("{name}.{HEARTBEATS}"), HEARTBEATS.get(keys)?)?;
        let is_enabled = keys.flag(&format!("{name}.enabled"), ENABLED.kind.0)?;
        if !is_enabled && !beats {
            return Ok(None);
        }

        let mut own = self.cluster_settings(target)?;
        own.extend(self.settings_with_prefixes(&OF_WORKERS));
        let mut worker = Keys::default();
        for (key, value) in &own {
            let origin = keys.origin(&format!("{target}.{key}")).or(keys.origin(key));
            worker.set(key, value, origin.unwrap_or(&name));
        }

        worker.set_default("client.id", &name);
        worker.set_default("producer.max.request.size", &REQUEST_BYTES_MAX.to_string());
        worker.set_default(key::GROUP_ID.name, &format!("{source}-mm2"));
        for (key, topic) in [
            (key::OFFSET_TOPIC, "offsets"),
            (key::STATUS_TOPIC, "status"),
            (key::CONFIG_TOPIC, "configs"),
        ] {
            worker.set_default(key.name, &format!("mm2-{topic}.{source}.internal"));
        }

        for key in [
            key::KEY_CONVERTER,
            key::VALUE_CONVERTER,
            key::HEADER_CONVERTER,
        ] {
            worker.set_default(key.name, BYTES);
        }

        let connector =
            |kind: &str| self.connector_config(&format!("Mirror{kind}Connector"), is_enabled);
        let connectors = ["Source", "Checkpoint", "Heartbeat"]
            .map(connector)
            .into_iter()
            .collect::<Result<_, _>>()?;
        Ok(Some(Dedicated {
            worker_id: name,
            keys: worker,
            connectors,
        }))
    }

    /// Builds and validates this flow's config for the MirrorMaker connector `class`.
    fn connector_config(&self, class: &str, is_enabled: bool) -> Result<Properties, String> {
        let mirrors = ottla_connectors::connectors()
            .into_iter()
            .filter(|connector| connector.class().starts_with(PACKAGE));
        let definitions: Vec<_> = mirrors.map(|connector| connector.definition()).collect();
        let is_for_all = |key: &str| {
            ["tasks.max", "producer.override.max.request.size"].contains(&key)
                || key.ends_with(".class")
                || definitions
                    .iter()
                    .any(|definition| definition.key(key).is_some())
        };
        let mut config = properties(self.keys);
        config.retain(|key, _| is_for_all(key));

        for (side, alias) in [("source", self.source), ("target", self.target)] {
            for (key, value) in self.cluster_settings(alias)? {
                let scope = if CLIENTS.iter().any(|client| key.starts_with(client)) {
                    ""
                } else {
                    "cluster."
                };
                config.insert(format!("{side}.{scope}{key}"), value);
            }

            // An empty alias with an empty separator is the old way to keep the names of topics.
            let key = format!("{side}.cluster.alias");
            if config.get(&key).is_none_or(|given| !given.is_empty()) {
                config.insert(key, alias.to_owned());
            }
        }

        config.extend(properties(
            &self
                .keys
                .below(&format!("{}->{}.", self.source, self.target)),
        ));

        let class_name = format!("{PACKAGE}{class}");
        let fixed = [
            ("name", class),
            ("connector.class", &class_name),
            ("enabled", &is_enabled.to_string()),
        ];
        config.extend(ottla_connect_api::properties(fixed));

        // Nobody sees the status of these connectors, so the command exits on an invalid setting.
        match definitions
            .iter()
            .find_map(|definition| definition.parse(&config).err())
        {
            Some(error) => Err(format!(
                "{}->{}: {}",
                self.source, self.target, error.message
            )),
            None => Ok(config),
        }
    }

    /// Returns MirrorMaker's settings for the cluster named `alias`. Connection settings, such as
    /// `bootstrap.servers`, are also copied under the prefixes `admin.`, `consumer.` and
    /// `producer.`, unless already set there.
    fn cluster_settings(&self, alias: &str) -> Result<Properties, String> {
        let mut all = self.settings_with_prefixes(&OF_CLIENTS);
        all.extend(properties(&self.keys.below(&format!("{alias}."))));
        if !all.contains_key("bootstrap.servers") {
            return Err(format!(
                "{alias}.bootstrap.servers is not set: name the brokers of the cluster {alias}"
            ));
        }

        for (key, value) in all
            .clone()
            .iter()
            .filter(|(key, _)| OF_CLIENTS.iter().any(|start| key.starts_with(start)))
        {
            for client in &CLIENTS {
                _ = all
                    .entry(format!("{client}{key}"))
                    .or_insert_with(|| value.clone());
            }
        }
        Ok(all)
    }

    /// Returns the MirrorMaker settings whose keys begin with one of the prefixes in `starts`.
    fn settings_with_prefixes(&self, starts: &[&str]) -> Properties {
        let mut all = properties(self.keys);
        all.retain(|key, _| starts.iter().any(|start| key.starts_with(start)));
        all
    }
}

/// Copies all settings into a plain map of keys and values.
fn properties(keys: &Keys) -> Properties {
    ottla_connect_api::properties(keys.iter())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(more: &str) -> Result<Vec<Dedicated>, String> {
        let mut keys = Keys::default();
        keys.read(
            "mm2.properties",
            &format!("clusters=a, b\na.bootstrap.servers=a:1\nb.bootstrap.servers=b:1\n{more}"),
        );
        configure_workers(&keys, &[])
    }

    #[test]
    fn a_flow_gets_the_keys_of_its_clusters_and_its_own() {
        let file = "a->b.enabled=true\ntopics=x\na->b.topics=y\ngroups=g\n\
                    security.protocol=SSL\na.consumer.isolation.level=read_committed";
        let [there, back] = &read(file).unwrap()[..] else {
            panic!("two workers")
        };
        let of_worker = [
            "bootstrap.servers",
            "group.id",
            "offset.storage.topic",
            "producer.security.protocol",
        ];
        assert_eq!(
            of_worker.map(|key| there.keys.get(key).unwrap()),
            ["b:1", "a-mm2", "mm2-offsets.a.internal", "SSL"]
        );

        let of_connector = [
            "enabled",
            "topics",
            "groups",
            "source.cluster.bootstrap.servers",
            "source.consumer.isolation.level",
        ];
        assert_eq!(
            of_connector.map(|key| &there.connectors[0][key]),
            ["true", "y", "g", "a:1", "read_committed"]
        );
        assert_eq!(
            [
                &back.connectors[0]["enabled"],
                &back.connectors[0]["topics"]
            ],
            ["false", "x"]
        );
    }

    #[test]
    fn the_secret_of_a_provider_stays_out_of_the_connectors() {
        let lines =
            ["${env:PASSWORD}", "secret"].map(|value| format!("a.ssl.key.password={value}"));
        let [mut written, mut expanded] = [(); 2].map(|()| Keys::default());
        written.read("mm2.properties", &lines[0]);
        expanded.read("mm2.properties", &lines[1]);

        let mut workers = read(&lines[1]).unwrap();
        restore_placeholders(&mut workers, &written, &expanded);
        assert_eq!(
            workers[0].connectors[0]["source.consumer.ssl.key.password"],
            "${env:PASSWORD}"
        );
        assert!(
            workers
                .iter()
                .flat_map(|worker| &worker.connectors)
                .flatten()
                .all(|(_, value)| value != "secret")
        );
    }

    #[test]
    fn a_file_that_would_mirror_nothing_is_refused() {
        assert!(
            read("emit.heartbeats.enabled=false")
                .unwrap_err()
                .contains("set a->b.enabled=true")
        );
        assert!(
            read("a->c.enabled=true")
                .unwrap_err()
                .starts_with("mm2.properties:4: a->c.enabled")
        );
        assert!(
            read("a->b.topics=(")
                .unwrap_err()
                .contains("configuration topics")
        );
    }
}
