//! The tables of `kafka-share-groups`.

use ottla_base::ids::TopicPartition;
use ottla_base::tree::BTreeMap;
use ottla_client::Target;
use ottla_protocol::messages::DeleteShareGroupOffsetsResponse;
use ottla_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition;
use ottla_protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_protocol::{ErrorCode, Str};

use crate::consumer_groups::describe::assignment;
use crate::failure::refusal;
use crate::table::Column::{AtLeast, Fixed, Last};
use crate::table::{columns, of_group, or_dash};

pub(crate) type Starts = BTreeMap<TopicPartition, DescribeShareGroupOffsetsResponsePartition>;

/// Formats the table of a share group's start offsets and lag, or a notice if it has none.
pub(crate) fn offsets(id: &str, starts: &Starts, verbose: bool) -> String {
    if starts.is_empty() {
        let id = crate::table::name(id);
        return format!("Share group '{id}' has no offset information.\n");
    }

    let heads = [
        ("TOPIC", AtLeast(15), false),
        ("PARTITION", Fixed(10), false),
        ("LEADER-EPOCH", Fixed(13), true),
        ("START-OFFSET", Fixed(13), false),
        ("LAG", Last, false),
    ];
    let rows = starts.iter().map(
        |(
            TopicPartition {
                topic,
                partition: index,
            },
            partition,
        )| {
            let known = |number: i64| {
                or_dash((partition.start_offset >= 0 && number >= 0).then_some(number))
            };
            [
                topic.to_string(),
                index.to_string(),
                known(partition.leader_epoch.into()),
                known(partition.start_offset),
                known(partition.lag),
            ]
        },
    );
    of_group(id, heads, rows, verbose)
}

/// Formats the table of `--describe --state`: a share group's coordinator, state and member count,
/// and its epochs if `verbose`.
pub(crate) fn state(
    group: &DescribedGroup,
    (Target { host, port }, node_id): &(Target, i32),
    verbose: bool,
) -> String {
    let heads = [
        ("COORDINATOR (ID)", AtLeast(25), false),
        ("STATE", Fixed(15), false),
        ("GROUP-EPOCH", Fixed(12), true),
        ("ASSIGNMENT-EPOCH", Fixed(17), true),
        ("#MEMBERS", Last, false),
    ];
    let row = [
        format!("{host}:{port}  ({node_id})"),
        group.group_state.to_string(),
        group.group_epoch.to_string(),
        group.assignment_epoch.to_string(),
        group.members.len().to_string(),
    ];
    of_group(&group.group_id, heads, [row], verbose)
}

/// Formats the table of `--describe --members`: a share group's members and their assignments, and
/// their epochs if `verbose`.
pub(crate) fn members(group: &DescribedGroup, verbose: bool) -> String {
    let heads = [
        ("CONSUMER-ID", AtLeast(15), false),
        ("HOST", AtLeast(15), false),
        ("CLIENT-ID", AtLeast(15), false),
        ("#PARTITIONS", Fixed(12), false),
        ("MEMBER-EPOCH", Fixed(13), true),
        ("ASSIGNMENT", Last, false),
    ];
    let rows = group.members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        let own: Vec<_> = topics
            .flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|index| TopicPartition::new(topic.topic_name.clone(), *index))
            })
            .collect();
        [
            member.member_id.to_string(),
            member.client_host.to_string(),
            member.client_id.to_string(),
            own.len().to_string(),
            member.member_epoch.to_string(),
            if own.is_empty() {
                String::new()
            } else {
                assignment(&own)
            },
        ]
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_unstable();
    of_group(&group.group_id, heads, rows, verbose)
}

/// Formats the outcome of `--delete-offsets`. An error of the whole group is printed above the
/// table, and beside every topic without an error of its own.
pub(crate) fn deleted_offsets(topics: &[Str], answer: &DeleteShareGroupOffsetsResponse) -> String {
    let complaint = |code, message: &Option<Str>| {
        (code != 0).then(|| {
            format!(
                "Error: {}",
                refusal(ErrorCode::of(code), message.as_deref()).message
            )
        })
    };
    let of_all = complaint(answer.error_code, &answer.error_message);
    let mut rows = vec![vec!["TOPIC".to_owned(), "STATUS".to_owned()]];

    for topic in topics {
        let own = answer
            .responses
            .iter()
            .find(|result| result.topic_name == *topic);
        let status = own
            .and_then(|result| complaint(result.error_code, &result.error_message))
            .or_else(|| of_all.clone());
        rows.push(vec![
            topic.to_string(),
            status.unwrap_or_else(|| "Successful".to_owned()),
        ]);
    }
    let above = of_all.map(|line| format!("\n{line}\n")).unwrap_or_default();
    format!("{above}\n{}", columns(&[AtLeast(15), Last], &rows))
}
