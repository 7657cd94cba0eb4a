//! `ottla topic`

use std::collections::HashMap;
use std::time::{Duration, Instant};

use clap::{Parser, Subcommand, value_parser};
use ottla_auth::GRANTED_BY;
use ottla_kafka::admin::{ConfigChange, ConfigResource, NewTopic, OffsetSpec, TopicDescription};
use ottla_kafka::protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_kafka::protocol::messages::{DescribeLogDirsRequest, MetadataRequest};
use ottla_kafka::{Admin, Destination, ErrorCode, TopicPartition};
use ottla_lag::with_commas;
use ottla_service::command::Command;
use ottla_service::terminal::{or_dash, pluralize, table};
use serde_json::json;

use super::cluster::{ClusterOptions, describe_topic};
use super::{Confirmation, Output, Result, message, pair, say};

/// The longest wait for all brokers to learn of a change.
const PROPAGATION_MAX: Duration = Duration::from_secs(2);
const PROPAGATION_POLL: Duration = Duration::from_millis(10);

pub(crate) const TOPIC: Command = Command {
    name: "topic",
    help: "\
Usage: ottla topic list [--all] [--output json]
       ottla topic create TOPIC... [-p COUNT] [-r COUNT] [KEY=VALUE]...
       ottla topic describe TOPIC [--all] [--output json]
       ottla topic set TOPIC [KEY=VALUE]... [--unset KEY]... [-p COUNT]
       ottla topic delete TOPIC... [--yes]

  ottla topic create orders -p 3 retention.ms=3600000
  ottla topic set orders cleanup.policy=compact

  -p, --partitions COUNT  The number of partitions. It can only be raised.
  -r, --replicas COUNT    The replication factor. `ottla replicas` changes it.
  --if-not-exists         Lets `create` pass over a topic that exists.
  --unset KEY             Returns a setting to the broker's default.
  -a, --all               Also shows topics that begin with _, or default settings.
  -y, --yes               Deletes without asking on a terminal.
  -b HOST:PORT            A broker. The default is OTTLA_CONFIG's, or localhost.
  --command-config FILE   Client properties, for TLS and a login.

RECORDS counts offsets, and SIZE is that of one replica on its disk.
`ottla config --scope topic` explains the settings.",
    run: |arguments| super::run(&TOPIC, arguments, run),
};

#[derive(Parser)]
#[command(arg_required_else_help = false, disable_help_subcommand = true)]
struct Options {
    #[command(flatten)]
    cluster: ClusterOptions,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    List {
        #[arg(short, long)]
        all: bool,
        #[command(flatten)]
        output: Output,
    },
    Create {
        /// Names and settings, which differ in the `=` that no name can have.
        #[arg(required = true, value_name = "TOPIC")]
        words: Vec<String>,
        #[arg(short, long, value_name = "COUNT", value_parser = value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        #[arg(short, long, alias = "replication-factor", value_name = "COUNT", value_parser = value_parser!(i16).range(1..))]
        replicas: Option<i16>,
        #[arg(long)]
        if_not_exists: bool,
    },
    Describe {
        topic: String,
        #[arg(short, long)]
        all: bool,
        #[command(flatten)]
        output: Output,
    },
    Set {
        topic: String,
        #[arg(value_name = "KEY=VALUE", value_parser = pair, required_unless_present_any = ["unset", "partitions"])]
        settings: Vec<(String, String)>,
        #[arg(long, value_name = "KEY")]
        unset: Vec<String>,
        #[arg(short, long, value_name = "COUNT", value_parser = value_parser!(i32).range(1..))]
        partitions: Option<i32>,
    },
    Delete {
        #[arg(required = true, value_name = "TOPIC")]
        topics: Vec<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// The offsets and sizes of partitions. A value is missing if the partition has no leader, or the
/// user may not see it.
struct Logs {
    starts: HashMap<TopicPartition, i64>,
    ends: HashMap<TopicPartition, i64>,
    bytes: HashMap<TopicPartition, i64>,
}

fn run(Options { cluster, action }: Options) -> Result<()> {
    cluster.read()?.with_admin(async |admin| match action {
        Action::List { all, output } => list(admin, all, &output).await,
        Action::Create {
            words,
            partitions,
            replicas,
            if_not_exists,
        } => create(admin, &words, partitions, replicas, if_not_exists).await,
        Action::Describe { topic, all, output } => describe(admin, &topic, all, &output).await,
        Action::Set {
            topic,
            settings,
            unset,
            partitions,
        } => set(admin, &topic, &settings, &unset, partitions).await,
        Action::Delete {
            topics,
            confirmation,
        } => delete(admin, &topics, &confirmation).await,
    })
}

async fn list(admin: &mut Admin, shows_all: bool, output: &Output) -> Result<()> {
    let mut topics = admin.list_topics().await.map_err(message)?;
    topics.retain(|topic| shows_all || !topic.name.starts_with('_'));
    let logs = Logs::fetch(admin, &topics).await;

    let objects = topics.iter().map(|topic| {
        json!({
            "topic": topic.name, "partitions": topic.partitions.len(), "replicas": replicas(topic),
            "records": logs.records(topic), "bytes": total(&logs.bytes, topic),
        })
    });
    let rows = topics.iter().map(|topic| {
        [
            topic.name.clone(),
            topic.partitions.len().to_string(),
            replicas(topic).to_string(),
            or_dash(logs.records(topic).map(with_commas)),
            or_dash(total(&logs.bytes, topic).map(size)),
        ]
    });
    output.print(&objects.collect(), || {
        if topics.is_empty() {
            "There are no topics: `ottla topic create TOPIC` makes one.".to_owned()
        } else {
            table(
                ["TOPIC", ">PARTITIONS", ">REPLICAS", ">RECORDS", ">SIZE"],
                rows,
            )
        }
    });
    Ok(())
}

async fn create(
    admin: &mut Admin,
    words: &[String],
    partitions: Option<i32>,
    replicas: Option<i16>,
    may_exist: bool,
) -> Result<()> {
    let names: Vec<_> = words.iter().filter(|word| !word.contains('=')).collect();
    if names.is_empty() {
        return Err("the topic's name is missing: see ottla topic --help".to_owned());
    }
    if let Some(count) = names
        .iter()
        .skip(1)
        .find(|name| name.parse::<u32>().is_ok())
    {
        return Err(format!(
            "{count} would be another topic: is -p {count} meant?"
        ));
    }

    for name in names {
        let mut topic = NewTopic::new(name)
            .partitions(partitions.unwrap_or(-1))
            .replication_factor(replicas.unwrap_or(-1));
        for (key, value) in words.iter().filter_map(|word| word.split_once('=')) {
            topic = topic.set(key, value);
        }

        match admin.create_topic_with(&topic).await {
            Err(error) if may_exist && error.code() == Some(ErrorCode::TopicAlreadyExists) => {
                say(&format!("The topic {name} exists."));
                continue;
            }
            created => {
                created.map_err(|error| format!("the topic {name} cannot be created: {error}"))?;
            }
        }

        await_propagation(admin, name, |partitions| partitions > 0).await;
        let shape = admin.describe_topic(name).await.map(|topic| {
            let partitions = pluralize(topic.partitions.len(), "partition");
            format!(
                " with {partitions} and {}",
                pluralize(self::replicas(&topic), "replica")
            )
        });
        say(&format!(
            "Created the topic {name}{}.",
            shape.unwrap_or_default()
        ));
    }
    Ok(())
}

async fn describe(admin: &mut Admin, name: &str, shows_all: bool, output: &Output) -> Result<()> {
    let topic = describe_topic(admin, name).await?;
    let logs = Logs::fetch(admin, std::slice::from_ref(&topic)).await;
    let settings = match admin.describe_configs(ConfigResource::Topic(name)).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => None,
        described => Some(described.map_err(message)?),
    };
    let settings = settings.map(|settings| {
        let shown = settings
            .into_iter()
            .filter(|(_, entry)| shows_all || entry.is_own);
        Vec::from_iter(shown.map(|(key, entry)| (key, entry.value)))
    });

    let mut objects = Vec::new();
    let mut rows = Vec::new();
    for partition in &topic.partitions {
        let key = TopicPartition::new(name, partition.partition);
        let [start, end, bytes] =
            [&logs.starts, &logs.ends, &logs.bytes].map(|values| values.get(&key).copied());
        objects.push(json!({
            "partition": partition.partition, "leader": partition.leader, "replicas": partition.replicas,
            "in_sync_replicas": partition.in_sync_replicas, "start_offset": start, "end_offset": end, "bytes": bytes,
        }));

        let ids = |ids: &[i32]| Vec::from_iter(ids.iter().map(i32::to_string)).join(",");
        rows.push([
            partition.partition.to_string(),
            or_dash(partition.leader),
            ids(&partition.replicas),
            ids(&partition.in_sync_replicas),
            or_dash(start),
            or_dash(end),
            or_dash(bytes.map(size)),
        ]);
    }

    let json = json!({
        "topic": name, "records": logs.records(&topic), "bytes": total(&logs.bytes, &topic), "partitions": objects,
        "settings": settings.clone().map(serde_json::Value::from_iter),
    });
    output.print(&json, || {
        let partitions = table(
            [
                ">PARTITION",
                ">LEADER",
                "REPLICAS",
                "IN-SYNC",
                ">START",
                ">END",
                ">SIZE",
            ],
            rows,
        );

        let settings = match settings {
            None => "This user may not see the topic's settings.".to_owned(),
            Some(own) if own.is_empty() => {
                "All settings are the broker's defaults: --all shows them.".to_owned()
            }
            Some(shown) => table(
                ["SETTING", "VALUE"],
                shown.into_iter().map(|(key, value)| [key, or_dash(value)]),
            ),
        };
        format!("{partitions}\n{settings}")
    });
    Ok(())
}

async fn set(
    admin: &mut Admin,
    name: &str,
    settings: &[(String, String)],
    unset: &[String],
    partitions: Option<i32>,
) -> Result<()> {
    let topic = describe_topic(admin, name).await?;
    let refused = |error| format!("the topic {name} cannot be changed: {error}");
    let new_values = settings
        .iter()
        .map(|(key, value)| (key.as_str(), ConfigChange::Set(value)));
    let changes: Vec<_> = new_values
        .chain(unset.iter().map(|key| (key.as_str(), ConfigChange::Delete)))
        .collect();

    if !changes.is_empty() {
        admin
            .alter_configs(ConfigResource::Topic(name), &changes)
            .await
            .map_err(refused)?;
        for (key, value) in settings {
            say(&format!("{name} now has {key}={value}."));
        }
        for key in unset {
            say(&format!("{name} now has the default of {key}."));
        }
    }

    if let Some(count) = partitions {
        if usize::try_from(count) != Ok(topic.partitions.len()) {
            admin
                .create_partitions(name, count)
                .await
                .map_err(refused)?;
            await_propagation(admin, name, |known| known > topic.partitions.len()).await;
        }
        say(&format!(
            "{name} now has {}.",
            pluralize(count, "partition")
        ));
    }
    Ok(())
}

async fn delete(admin: &mut Admin, names: &[String], confirmation: &Confirmation) -> Result<()> {
    for name in names {
        describe_topic(admin, name).await?;
    }

    confirmation.ask(&format!("{} with all records", names.join(", ")))?;
    for name in names {
        admin
            .delete_topic(name)
            .await
            .map_err(|error| match error.code() {
                Some(ErrorCode::TopicAuthorizationFailed) => format!(
                    "this login may not delete the topic {name}{GRANTED_BY}ottla user grant USER --delete {name}"
                ),
                _ => format!("the topic {name} cannot be deleted: {error}"),
            })?;
        await_propagation(admin, name, |partitions| partitions == 0).await;
        say(&format!("Deleted the topic {name}."));
    }
    Ok(())
}

/// Waits briefly until the number of the topic's partitions that each broker knows `is_current`,
/// so that a script's next command sees the change.
pub(super) async fn await_propagation(
    admin: &mut Admin,
    name: &str,
    is_current: impl Fn(usize) -> bool,
) {
    let all_know = async {
        for broker in admin.describe_cluster().await.ok()?.brokers {
            while !is_current(
                known_partitions(admin, &Destination::Node(broker.id), name, false).await?,
            ) {
                tokio::time::sleep(PROPAGATION_POLL).await;
            }
        }
        Some(())
    };
    _ = tokio::time::timeout(PROPAGATION_MAX, all_know).await;
}

/// Returns how many partitions of a topic a broker knows, or `None` if it does not respond.
async fn known_partitions(
    admin: &mut Admin,
    broker: &Destination,
    name: &str,
    creates: bool,
) -> Option<usize> {
    let topics = Some(vec![MetadataRequestTopic {
        name: Some(name.into()),
        ..Default::default()
    }]);
    let request = MetadataRequest {
        topics,
        allow_auto_topic_creation: creates,
        ..Default::default()
    };
    Some(
        admin
            .call(broker, (4, 12), request)
            .await
            .ok()?
            .topics
            .first()?
            .partitions
            .len(),
    )
}

/// Describes a topic for a producer, after the brokers have created it if they do so at first use.
pub(super) async fn describe_or_create(admin: &mut Admin, name: &str) -> Result<TopicDescription> {
    match admin.describe_topic(name).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
        described => return described.map_err(message),
    }

    // No response says whether the topic is being created, so the setting decides how long to wait.
    let brokers = admin.describe_cluster().await.map_err(message)?.brokers;
    let broker = ConfigResource::Broker(brokers.first().map_or(0, |broker| broker.id));
    let settings = admin.describe_configs(broker).await.unwrap_or_default();
    let seconds = match settings
        .get("auto.create.topics.enable")
        .and_then(|entry| entry.value.as_deref())
    {
        Some("false") => 0,
        Some(_) => 30,
        None => 3,
    };
    let give_up = Instant::now() + Duration::from_secs(seconds);

    while Instant::now() < give_up {
        if let Some(1..) = known_partitions(admin, &Destination::Any, name, true).await {
            await_propagation(admin, name, |partitions| partitions > 0).await;
            eprintln!("Created the topic {name}.");
            break;
        }
        tokio::time::sleep(PROPAGATION_POLL).await;
    }

    describe_topic(admin, name)
        .await
        .map_err(|error| format!("{error} (`ottla topic create` makes one)"))
}

impl Logs {
    async fn fetch(admin: &mut Admin, topics: &[TopicDescription]) -> Self {
        let mut leaders = HashMap::new();
        for topic in topics {
            for partition in &topic.partitions {
                if let Some(leader) = partition.leader {
                    leaders.insert(
                        TopicPartition::new(&topic.name, partition.partition),
                        leader,
                    );
                }
            }
        }

        let offsets = async |spec| {
            let wanted: Vec<_> = leaders
                .keys()
                .map(|partition| (partition.clone(), spec))
                .collect();
            let listed = admin.list_offsets(&wanted).await.unwrap_or_default();
            listed
                .into_iter()
                .map(|(partition, listed)| (partition, listed.offset))
                .collect()
        };
        let starts = offsets(OffsetSpec::Earliest).await;
        let ends = offsets(OffsetSpec::Latest).await;

        let mut bytes = HashMap::new();
        for broker in leaders
            .values()
            .copied()
            .collect::<std::collections::HashSet<_>>()
        {
            let request = DescribeLogDirsRequest { topics: None };
            let Ok(response) = admin
                .call(&Destination::Node(broker), (1, 4), request)
                .await
            else {
                continue;
            };

            for topic in response
                .results
                .iter()
                .flat_map(|directory| &directory.topics)
            {
                for replica in topic
                    .partitions
                    .iter()
                    .filter(|replica| !replica.is_future_key)
                {
                    let partition = TopicPartition::new(&topic.name, replica.partition_index);
                    if leaders.get(&partition) == Some(&broker) {
                        bytes.insert(partition, replica.partition_size);
                    }
                }
            }
        }

        Self {
            starts,
            ends,
            bytes,
        }
    }

    fn records(&self, topic: &TopicDescription) -> Option<i64> {
        Some(total(&self.ends, topic)? - total(&self.starts, topic)?)
    }
}

/// Sums a value over a topic's partitions. Returns `None` if one of them is unknown.
fn total(values: &HashMap<TopicPartition, i64>, topic: &TopicDescription) -> Option<i64> {
    let value_of = |index| values.get(&TopicPartition::new(&topic.name, index));
    topic
        .partitions
        .iter()
        .map(|partition| value_of(partition.partition))
        .sum()
}

/// Returns the replication factor. A partition that is being moved has more replicas than that.
pub(super) fn replicas(topic: &TopicDescription) -> usize {
    topic
        .partitions
        .iter()
        .map(|partition| partition.replicas.len())
        .min()
        .unwrap_or(0)
}

/// Formats a number of bytes, as in `870 B` and `1.2 MB`.
fn size(bytes: i64) -> String {
    let units = [(1e12, "TB"), (1e9, "GB"), (1e6, "MB"), (1e3, "kB")];
    match units.into_iter().find(|(unit, _)| bytes as f64 >= *unit) {
        Some((unit, name)) => format!("{:.1} {name}", bytes as f64 / unit),
        None => format!("{bytes} B"),
    }
}
