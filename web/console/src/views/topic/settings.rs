//! A topic's settings, and the changes of the topic as a whole.

use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::{
    CreatePartitionsRequest, DeleteTopicsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
};

use super::TopicProps;
use crate::model::cluster::Topic;
use crate::model::topic_settings::{alter_command, in_words, positive, topics_command};
use crate::prelude::*;

/// Kafka's numbers for the resource type, for the source of a setting, and for what is done to one.
const TOPIC: i8 = 2;
const SET_ON_TOPIC: i8 = 1;
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Clone, PartialEq)]
struct Setting {
    key: String,
    value: Option<String>,
    /// The topic has it, as opposed to the brokers' default.
    is_own: bool,
}

#[derive(Clone, PartialEq)]
enum Open {
    Nothing,
    Setting(Setting),
    Partitions,
    Delete,
}

#[component]
pub(super) fn Settings(TopicProps { topic }: &TopicProps) -> Html {
    let settings = use_load(topic.name.clone(), 0, describe);
    let open = use_state(|| Open::Nothing);
    let on_edit = setter(&open);
    let table = settings.show(|settings| {
        Table::new(t("설정", "Settings"), settings)
            .column(t("키", "Key"), |setting| {
                let parts = setting.key.split_inclusive('.').flat_map(|part| [text(part), el("wbr", "", [])]);
                el(if setting.is_own { "b" } else { "span" }, "", parts.collect::<Vec<_>>())
            })
            .column(t("값", "Value"), |setting| {
                let Some(value) = &setting.value else { return null() };
                let meaning = in_words(&setting.key, value).map(|meaning| muted(&format!(" · {meaning}")));
                all([text(value), meaning.unwrap_or_default()])
            })
            .column(t("출처", "Source"), |setting| match setting.is_own {
                true => words(t("이 토픽", "This topic")),
                false => muted(t("기본값", "Default")),
            })
            .narrow()
            .minor()
            .column(t("변경", "Change"), move |setting| {
                let setting = setting.clone();
                small(t("바꾸기", "Edit"), on_edit.reform(move |()| Open::Setting(setting.clone())))
            })
            .narrow()
            .search(|setting| setting.key.clone())
            .view()
    });
    let on_close = set(&open, Open::Nothing);
    let dialog = match &*open {
        Open::Nothing => Html::default(),
        Open::Setting(setting) => html! { <Edit {topic} setting={setting.clone()} {on_close}/> },
        Open::Partitions => html! { <AddPartitions {topic} {on_close}/> },
        Open::Delete => deletion(&topic.name, on_close),
    };
    let buttons = [
        button(t("파티션 늘리기", "Add partitions"), set(&open, Open::Partitions)),
        danger(t("토픽 삭제", "Delete topic"), set(&open, Open::Delete)),
    ];
    all([el("div", "row", buttons), table, dialog])
}

/// The topic's own come first.
async fn describe(topic: String) -> Outcome<Vec<Setting>> {
    let resource = DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: (&topic).into(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let result = kafka::sole(kafka::ask(To::Any, (1, 4), request).await?.results)?;
    check(result.error_code, result.error_message.as_ref(), || Acl::topic("DescribeConfigs", &topic))?;
    let mut settings: Vec<Setting> = Vec::new();
    for config in result.configs {
        let is_own = config.config_source == SET_ON_TOPIC;
        let at = settings.partition_point(|other| (!other.is_own, &*other.key) < (!is_own, &*config.name));
        settings
            .insert(at, Setting { key: config.name.into(), value: config.value.map(String::from), is_own });
    }
    Ok(settings)
}

#[derive(PartialEq, Properties)]
struct EditProps {
    topic: Rc<Topic>,
    setting: Setting,
    on_close: Callback<()>,
}

#[component]
fn Edit(EditProps { topic, setting, on_close }: &EditProps) -> Html {
    let typed = use_state(|| setting.value.clone().unwrap_or_default());
    let resets = use_state(|| false);
    let (name, key, value) =
        (topic.name.clone(), setting.key.clone(), (!*resets).then(|| typed.trim().to_owned()));
    let command = alter_command(&name, &key, value.as_deref());
    let meaning = in_words(&key, typed.trim()).unwrap_or_default();
    let fields = all([
        when(!*resets, || Field::of(t("값", "Value"), &typed).hint(meaning).text()),
        when(setting.is_own, || {
            checkbox(t("기본값으로 되돌리기", "Go back to the default"), *resets, setter(&resets))
        }),
    ]);
    html! {
        <Change title={setting.key.clone()} verb={t("저장", "Save")} {command} {on_close}
            run={action(move || alter(name.clone(), key.clone(), value.clone()))}>{ fields }</Change>
    }
}

async fn alter(topic: String, key: String, value: Option<String>) -> Outcome<()> {
    let config_operation = if value.is_some() { SET } else { DELETE };
    let configs = vec![AlterableConfig { name: key.into(), config_operation, value: value.map(Into::into) }];
    let resources =
        vec![AlterConfigsResource { resource_type: TOPIC, resource_name: (&topic).into(), configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let result = kafka::sole(kafka::ask(To::Controller, (0, 1), request).await?.responses)?;
    check(result.error_code, result.error_message.as_ref(), || Acl::topic("AlterConfigs", &topic))
}

#[derive(PartialEq, Properties)]
struct AddPartitionsProps {
    topic: Rc<Topic>,
    on_close: Callback<()>,
}

#[component]
fn AddPartitions(AddPartitionsProps { topic, on_close }: &AddPartitionsProps) -> Html {
    let (name, now) = (topic.name.clone(), topic.partitions.len());
    let typed = use_state(|| (now + 1).to_string());
    let count = positive::<i32>(&typed);
    let command = topics_command("--alter", &name);
    let field = Field::of(t("늘린 뒤의 파티션 수", "Partitions in all"), &typed).error(count.clone().err()).hint(t!(
        "지금은 {now}개입니다. 다시 줄일 수 없고, 같은 키가 이제부터 다른 파티션으로 갈 수 있습니다.",
        "It has {now} now. They cannot be taken away again, and a key may go to another partition from now on."
    ));
    let count = count.ok().flatten();
    html! {
        <Change title={t("파티션 늘리기", "Add partitions")} verb={t("늘리기", "Add")} ready={count.is_some()} {on_close}
            command={command.option("--partitions", typed.trim())}
            run={action(move || add_partitions(name.clone(), count.unwrap_or(0)))}>{ field.text() }</Change>
    }
}

async fn add_partitions(topic: String, count: i32) -> Outcome<()> {
    let topics = vec![CreatePartitionsTopic { name: (&topic).into(), count, assignments: None }];
    let request =
        CreatePartitionsRequest { topics, timeout_ms: kafka::CHANGE_TIMEOUT_MS, validate_only: false };
    let result = kafka::sole(kafka::ask(To::Controller, (0, 3), request).await?.results)?;
    check(result.error_code, result.error_message.as_ref(), || Acl::topic("Alter", &topic))
}

fn deletion(name: &str, on_close: Callback<()>) -> Html {
    let command = topics_command("--delete", name);
    let warning = t(
        "토픽의 모든 레코드가 지워지고, 되돌릴 수 없습니다.",
        "All its records are deleted, and cannot be brought back.",
    );
    let topic = name.to_owned();
    html! {
        <Change title={t("토픽 삭제", "Delete the topic")} verb={t("삭제", "Delete")} {command} typed={name.to_owned()}
            run={action(move || delete(topic.clone()))} {on_close} on_done={|()| Route::to("topics").go()}>
            { el("p", "", [words(warning)]) }
        </Change>
    }
}

async fn delete(topic: String) -> Outcome<()> {
    let (topic_names, timeout_ms) = (vec![(&topic).into()], kafka::CHANGE_TIMEOUT_MS);
    let request = DeleteTopicsRequest { topic_names, timeout_ms, ..Default::default() };
    let result = kafka::sole(kafka::ask(To::Controller, (1, 5), request).await?.responses)?;
    check(result.error_code, result.error_message.as_ref(), || Acl::topic("Delete", &topic))
}
