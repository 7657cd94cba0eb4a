//! `ottla group`

use clap::{Args, Parser, Subcommand, value_parser};
use ottla_kafka::admin::OffsetSpec;
use ottla_kafka::{Admin, CommittedOffset, ErrorCode, TopicPartition};
use ottla_lag::{Report, with_commas};
use ottla_service::command::Command;
use ottla_service::terminal::{escape, or_dash, pluralize, table};
use serde_json::json;

use super::cluster::{Cluster, ClusterOptions, describe_topic};
use super::{Confirmation, Output, Result, message, missing, say, time};
use crate::lag;

pub(crate) const GROUP: Command = Command {
    name: "group",
    help: "\
Usage: ottla group list [--output json]
       ottla group describe GROUP [--output json]
       ottla group reset GROUP POSITION [--topic TOPIC]... [--dry-run]
       ottla group delete GROUP... [--yes]

`list` and `describe` show the lag of consumer groups, and its cause. `reset`
moves a group whose consumers are stopped, and shows the old and new offsets.

  ottla group reset billing --to-earliest

POSITION is one of these:
  --to-earliest           Reads everything again.
  --to-latest             Skips all records that are there now.
  --since TIME            An age such as 15m, or 2027-01-03T09:00:00+09:00.
  --to-offset OFFSET      This offset in each partition.
  --shift-by COUNT        So many offsets forward, or back if it is negative.

  --topic TOPIC[:INDEX]   Only this topic or partition; by default all it has.
  --dry-run               Shows the offsets, and changes nothing.
  -y, --yes               Deletes without asking on a terminal.
  -b HOST:PORT            A broker. The default is OTTLA_CONFIG's, or localhost.
  --command-config FILE   Client properties, for TLS and a login.",
    run: |arguments| super::run(&GROUP, arguments, run),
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
    List(Output),
    Describe {
        group: String,
        #[command(flatten)]
        output: Output,
    },
    Reset(Reset),
    Delete {
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Args)]
struct Reset {
    group: String,
    #[command(flatten)]
    position: Position,
    #[arg(short, long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: Output,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct Position {
    #[arg(long)]
    to_earliest: bool,
    #[arg(long)]
    to_latest: bool,
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    since: Option<i64>,
    #[arg(long, value_name = "OFFSET", value_parser = value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    shift_by: Option<i64>,
}

fn run(Options { cluster, action }: Options) -> Result<()> {
    let cluster = cluster.read()?;
    match action {
        Action::List(output) => {
            let report = report(&cluster, &[])?;
            output.print(&json!(report.overview().groups), || {
                lag::groups_table(&report)
            });
            Ok(())
        }
        Action::Describe { group, output } => describe(&cluster, &group, &output),
        Action::Reset(options) => cluster.with_admin(async |admin| reset(admin, &options).await),
        Action::Delete {
            groups,
            confirmation,
        } => cluster.with_admin(async |admin| delete(admin, &groups, &confirmation).await),
    }
}

fn report(cluster: &Cluster, groups: &[String]) -> Result<Report> {
    // The monitor would wait a whole request timeout for a broker that does not respond.
    cluster.with_admin(async |admin| admin.describe_cluster().await.map_err(message))?;
    lag::watch(&cluster.keys, groups, |report| Some(Ok(report)))
}

fn describe(cluster: &Cluster, id: &str, output: &Output) -> Result<()> {
    let mut report = report(cluster, &[id.to_owned()])?;
    let Some(group) = report.group(id).cloned() else {
        return Err(missing(
            "group",
            id,
            &cluster.with_admin(async |admin| group_ids(admin).await)?,
        ));
    };

    let json = json!(group);
    let members = pluralize(group.members, "member");
    let summary = format!("{id} is {} with {members}. {}", group.state, group.reason);
    let summary = escape(&summary).into_owned();
    let has_partitions = !group.partitions.is_empty();
    report.groups = vec![group];
    output.print(&json, || {
        if has_partitions {
            format!(
                "{}\n\n{}",
                summary.trim_end(),
                lag::partitions_table(&report)
            )
        } else {
            summary
        }
    });
    Ok(())
}

async fn reset(admin: &Admin, options: &Reset) -> Result<()> {
    let Reset {
        group,
        position,
        topics,
        dry_run,
        output,
    } = options;
    let members = match admin.describe_group(group).await {
        Ok(described) => described.members.len(),
        // A new group may be given the offsets at which it is to begin.
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) && !topics.is_empty() => {
            eprintln!("{} is a new group.", escape(group));
            0
        }
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {
            return Err(missing("consumer group", group, &group_ids(admin).await?));
        }
        Err(error) => return Err(message(error)),
    };

    let shown = escape(group);
    if members > 0 && !dry_run {
        return Err(format!(
            "{shown} has {}: stop its consumers first",
            pluralize(members, "member")
        ));
    }

    let committed = admin.list_group_offsets(group).await.map_err(message)?;
    let partitions = if topics.is_empty() {
        committed.keys().cloned().collect()
    } else {
        partitions_of(admin, topics).await?
    };
    if partitions.is_empty() {
        return Err(format!("{shown} has no offsets: name a topic with --topic"));
    }

    let list = async |spec| {
        let wanted: Vec<_> = partitions
            .iter()
            .map(|partition| (partition.clone(), spec))
            .collect();
        admin.list_offsets(&wanted).await.map_err(message)
    };
    let starts = list(OffsetSpec::Earliest).await?;
    let by_time = match position.since {
        Some(ms) => list(OffsetSpec::Timestamp(ms)).await?,
        None => Default::default(),
    };

    let mut offsets = Vec::new();
    let mut objects = Vec::new();
    let mut rows = Vec::new();
    for (partition, end) in list(OffsetSpec::Latest).await? {
        let start = starts.get(&partition).map_or(0, |start| start.offset);
        let old = committed.get(&partition).map(|committed| committed.offset);
        let wanted = match *position {
            Position {
                to_earliest: true, ..
            } => start,
            Position {
                to_offset: Some(offset),
                ..
            } => offset,
            Position {
                shift_by: Some(shift),
                ..
            } => old
                .ok_or_else(|| format!("{shown} has no offset in {partition} to shift"))?
                .saturating_add(shift),
            _ => by_time.get(&partition).unwrap_or(&end).offset,
        };

        let new = wanted.max(start).min(end.offset);

        let TopicPartition {
            topic,
            partition: index,
        } = &partition;
        objects.push(
            json!({"topic": &**topic, "partition": index, "old_offset": old, "new_offset": new}),
        );
        rows.push([
            topic.to_string(),
            index.to_string(),
            or_dash(old),
            new.to_string(),
            with_commas(end.offset - new),
        ]);
        offsets.push((partition, CommittedOffset::new(new)));
    }

    if !dry_run {
        admin
            .alter_group_offsets(group, &offsets)
            .await
            .map_err(|error| format!("{shown} cannot be reset: {error}"))?;
    }

    let note = if *dry_run { "Nothing was changed." } else { "" };
    output.print(&objects.into(), || {
        table(["TOPIC", ">PARTITION", ">OLD", ">NEW", ">LAG"], rows) + note
    });
    Ok(())
}

/// Lists the partitions that the values of `--topic` name, each once.
async fn partitions_of(admin: &Admin, topics: &[String]) -> Result<Vec<TopicPartition>> {
    let mut partitions = Vec::new();
    for text in topics {
        let (name, index) = text
            .split_once(':')
            .map_or((text.as_str(), None), |(name, index)| (name, Some(index)));
        let all = describe_topic(admin, name)
            .await?
            .partitions
            .into_iter()
            .map(|partition| partition.partition);
        let chosen: Vec<_> = all
            .filter(|known| index.is_none_or(|index| index.parse() == Ok(*known)))
            .collect();
        if chosen.is_empty() {
            return Err(format!(
                "{name} has no partition {}",
                index.unwrap_or_default()
            ));
        }

        partitions.extend(
            chosen
                .into_iter()
                .map(|index| TopicPartition::new(name, index)),
        );
    }

    partitions.sort_unstable();
    partitions.dedup();
    Ok(partitions)
}

async fn delete(admin: &Admin, groups: &[String], confirmation: &Confirmation) -> Result<()> {
    let known = group_ids(admin).await?;
    if let Some(unknown) = groups.iter().find(|group| !known.contains(group)) {
        return Err(missing("group", unknown, &known));
    }
    confirmation.ask(&format!("{} with all committed offsets", groups.join(", ")))?;

    for group in groups {
        let shown = escape(group);
        admin
            .delete_group(group)
            .await
            .map_err(|error| match error.code() {
                Some(ErrorCode::NonEmptyGroup) => {
                    format!("{shown} has members: stop its consumers first")
                }
                _ => format!("the group {shown} cannot be deleted: {error}"),
            })?;
        say(&format!("Deleted the group {shown}."));
    }
    Ok(())
}

async fn group_ids(admin: &Admin) -> Result<Vec<String>> {
    Ok(admin
        .list_groups()
        .await
        .map_err(message)?
        .into_iter()
        .map(|group| group.group_id)
        .collect())
}
