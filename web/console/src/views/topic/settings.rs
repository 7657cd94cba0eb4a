//! A topic's settings, and the changes of the topic as a whole.

use std::collections::BTreeSet;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::{
    CreatePartitionsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
};

use super::TopicProps;
use crate::model::cluster::Topic;
use crate::model::topic_settings::{parse_positive, topics_command};
use crate::prelude::*;
use crate::views::dialogs::{ConfirmDialog, use_dialogs};
use crate::views::flow::Neighbours;
use crate::views::lag::with_fresh_lag;
use crate::views::settings::{Configuration, TOPIC};

/// Renders a topic's configuration, with buttons to add partitions, empty the topic or delete it.
#[component]
pub(super) fn Settings(TopicProps { topic }: &TopicProps) -> Html {
    use_language();
    let dialogs = use_dialogs();
    let grown = Rc::clone(topic);
    let destroys = |request: ConfirmDialog| {
        let note = t(
            "토픽의 모든 레코드가 지워지고, 되돌릴 수 없습니다.",
            "All its records are deleted, and cannot be brought back.",
        );
        let request = request.note(note).typed(&topic.name);
        let name = topic.name.clone();
        dialogs.opener(move |on_close| {
            request
                .clone()
                .view(on_close, html! { <Neighbours topic={name.clone()}/> })
        })
    };
    let buttons = [
        button(
            t("파티션 늘리기", "Add partitions"),
            dialogs.opener(move |on_close| html! { <AddPartitions topic={&grown} {on_close}/> }),
        ),
        danger_button(
            t("토픽 비우기", "Empty topic"),
            destroys(delete_records_dialog(Rc::clone(topic))),
        ),
        danger_button(
            t("토픽 삭제", "Delete topic"),
            destroys(delete_topic_dialog(Rc::clone(topic))),
        ),
    ];

    fragment([
        el("div", "row", buttons),
        html! { <Configuration kind={TOPIC} name={topic.name.clone()}/> },
        dialogs.view(),
    ])
}

/// The properties of the dialog that adds partitions to a topic.
#[derive(PartialEq, Properties)]
struct AddPartitionsProps {
    topic: Rc<Topic>,
    on_close: Callback<()>,
}

/// Renders the dialog for increasing a topic's partition count.
#[component]
fn AddPartitions(AddPartitionsProps { topic, on_close }: &AddPartitionsProps) -> Html {
    let shown = Rc::clone(topic);
    let now = topic.partitions.len();
    let typed = use_state(|| (now + 1).to_string());
    let count = parse_positive::<i32>(&typed);
    let command = topics_command("--alter", &topic.name);
    let field = Field::for_state(t("늘린 뒤의 파티션 수", "Partitions in all"), &typed).error(count.clone().err()).hint(t!(
        "지금은 {now}개입니다. 다시 줄일 수 없고, 같은 키가 이제부터 다른 파티션으로 갈 수 있습니다.",
        "It has {now} now. They cannot be taken away again, and a key may go to another partition from now on."
    ));
    let count = count.ok().flatten();
    html! {
        <Change title={t("파티션 늘리기", "Add partitions")} verb={t("늘리기", "Add")} ready={count.is_some()} {on_close}
            command={command.option("--partitions", typed.trim())}
            run={action(move || add_partitions(Rc::clone(&shown), count.unwrap_or(0)))}>{ field.text() }</Change>
    }
}

/// Fetches the topic that a dialog shows. Fails if another one has taken its name since.
async fn same_topic(shown: &Topic) -> Outcome<Topic> {
    let topic = kafka::topic(&shown.name).await?;
    if topic.id != shown.id {
        return Err(Problem::Invalid(t!(
            "이 토픽은 그 사이에 삭제되고 다시 생성되었습니다. 아무것도 바꾸지 않았습니다.",
            "This topic has been deleted and made again meanwhile. Nothing was changed."
        )));
    }
    Ok(topic)
}

async fn add_partitions(shown: Rc<Topic>, count: i32) -> Outcome<()> {
    let topic = same_topic(&shown).await?.name;
    let topics = vec![CreatePartitionsTopic {
        name: (&topic).into(),
        count,
        assignments: None,
    }];
    let request = CreatePartitionsRequest {
        topics,
        timeout_ms: kafka::CHANGE_TIMEOUT_MS,
        validate_only: false,
    };
    let result = kafka::single_result(
        kafka::ask(Destination::Controller, (0, 3), request)
            .await?
            .results,
    )?;
    check(result.error_code, result.error_message.as_ref(), || {
        Acl::topic("Alter", &topic)
    })
}

/// Builds the confirmation dialog that deletes all records of the topic.
fn delete_records_dialog(topic: Rc<Topic>) -> ConfirmDialog {
    let partitions = topic.partitions.iter().map(|partition| {
        Json::object([
            ("topic", topic.name.as_str().into()),
            ("partition", i64::from(partition.index).into()),
            ("offset", kafka::LATEST.into()),
        ])
    });
    let file = Json::object([
        ("version", 1_i64.into()),
        ("partitions", Json::array(partitions)),
    ]);
    let command = Command::new("echo")
        .word(file.to_string())
        .pipe(Command::tool("kafka-delete-records.sh").option("--offset-json-file", "/dev/stdin"));
    ConfirmDialog::new(
        t!("토픽 비우기", "Empty the topic"),
        t("비우기", "Empty"),
        command,
        action(move || with_fresh_lag(delete_records(Rc::clone(&topic)))),
    )
}

/// Deletes all records of the topic, with a DeleteRecords request to each partition leader.
async fn delete_records(shown: Rc<Topic>) -> Outcome<()> {
    let Topic {
        name,
        partitions: all,
        ..
    } = same_topic(&shown).await?;
    for leader in BTreeSet::from_iter(all.iter().map(|partition| partition.leader)) {
        if leader < 0 {
            return Err(Problem::from_kafka_error(
                ErrorCode::LeaderNotAvailable,
                None,
            ));
        }

        let partitions = all
            .iter()
            .filter(|partition| partition.leader == leader)
            .map(|partition| DeleteRecordsPartition {
                partition_index: partition.index,
                offset: kafka::LATEST,
            })
            .collect();
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: (&name).into(),
                partitions,
            }],
            timeout_ms: kafka::CHANGE_TIMEOUT_MS,
        };

        for result in kafka::single_result(
            kafka::ask(Destination::Broker(leader), (0, 2), request)
                .await?
                .topics,
        )?
        .partitions
        {
            let advice = t(
                "cleanup.policy에 delete가 있어야 비울 수 있습니다.",
                "Only a topic whose cleanup.policy has delete can be emptied.",
            )
            .into();
            let is_compacted = result.error_code == ErrorCode::PolicyViolation.code();
            check(result.error_code, is_compacted.then_some(&advice), || {
                Acl::topic("Delete", &name)
            })?;
        }
    }
    Ok(())
}

/// Builds the confirmation dialog that deletes the topic.
fn delete_topic_dialog(topic: Rc<Topic>) -> ConfirmDialog {
    let command = topics_command("--delete", &topic.name);
    ConfirmDialog::new(
        t!("토픽 삭제", "Delete the topic"),
        t("삭제", "Delete"),
        command,
        action(move || with_fresh_lag(delete(Rc::clone(&topic)))),
    )
    .then(Route::to("topics"))
}

/// Deletes the topic from the cluster.
async fn delete(shown: Rc<Topic>) -> Outcome<()> {
    let topic = same_topic(&shown).await?.name;
    let topic_names = vec![(&topic).into()];
    let timeout_ms = kafka::CHANGE_TIMEOUT_MS;
    let request = DeleteTopicsRequest {
        topic_names,
        timeout_ms,
        ..Default::default()
    };
    let result = kafka::single_result(
        kafka::ask(Destination::Controller, (1, 5), request)
            .await?
            .responses,
    )?;
    check(result.error_code, result.error_message.as_ref(), || {
        Acl::topic("Delete", &topic)
    })
}
