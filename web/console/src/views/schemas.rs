//! The registry's subjects.

mod register;
mod subject;

pub(super) use self::subject::Subject;
use super::dialogs::{Call, ConfirmDialog, name_link, use_dialogs};
use crate::model::member::{display_text, items};
use crate::model::subjects::LEVELS;
use crate::prelude::*;

/// Renders the page that lists the schema registry's subjects.
#[component]
pub(super) fn Schemas() -> Html {
    let dialogs = use_dialogs();
    let subjects = use_load((), 0, |()| subjects());
    let level = use_load((), 0, |()| level(String::new()));
    let actions = subjects.value().map(|_| {
        let register = primary_button(
            t("스키마 등록", "Register a schema"),
            register::dialog_opener(&dialogs, "", &Json::Null),
        );
        let level = level.value().map(|level| {
            let label = t!("기본 호환성: {level}", "Default compatibility: {level}");
            button(
                label,
                dialogs.opener(move |on_close| level_dialog("", &level, on_close)),
            )
        });
        fragment([level.unwrap_or_default(), register])
    });

    let body = subjects.show(|subjects| {
        let sentence = t(
            "아직 스키마가 없습니다. 여기서 등록하거나, 프로듀서가 첫 레코드를 쓰면서 등록합니다.",
            "No schema yet. Register one here, or let a producer do it with its first record.",
        );
        Table::new("Subject", subjects)
            .column("Subject", |subject| {
                name_link("subject", &display_text(&subject["subject"]))
            })
            .by_text(|subject| display_text(&subject["subject"]))
            .text(t("형식", "Format"), |subject| {
                subject
                    .get("schema")
                    .map_or("", |_| format_of(subject))
                    .to_owned()
            })
            .medium()
            .number(t("최신 버전", "Latest version"), |subject| {
                subject["version"].as_i64()
            })
            .number(t("스키마 ID", "Schema id"), |subject| {
                subject["id"].as_i64()
            })
            .hide_on_phone()
            .search(|subject| display_text(&subject["subject"]))
            .empty(empty(sentence, None))
            .view()
    });

    page(
        t("스키마", "Schemas"),
        None,
        actions.unwrap_or_default(),
        fragment([body, dialogs.view()]),
    )
}

/// Fetches all subjects, each with its latest version. Subjects beyond the registry's limit on
/// listed schemas have only their name.
async fn subjects() -> Outcome<Vec<Json>> {
    let names = http::get(Part::Registry, "subjects").await?;
    let latest = http::get(Part::Registry, "schemas?latestOnly=true")
        .await
        .unwrap_or_default();
    let latest = Json::object(
        items(&latest)
            .iter()
            .map(|version| (display_text(&version["subject"]), version.clone())),
    );
    let row = |name: &Json| {
        latest
            .get(&display_text(name))
            .cloned()
            .unwrap_or_else(|| Json::object([("subject", name.clone())]))
    };
    Ok(items(&names).iter().map(row).collect())
}

/// Returns a schema version's `schemaType`. The default is `AVRO`, for which Confluent's registry
/// leaves the type out.
fn format_of(version: &Json) -> &str {
    version["schemaType"].as_str().unwrap_or("AVRO")
}

/// Returns the text of a version's schema, pretty-printed if it is JSON.
fn schema_text(version: &Json) -> String {
    let schema = display_text(&version["schema"]);
    Json::parse(&schema).map_or(schema, |json| pretty(&json))
}

/// Returns the schema registry's REST path for the subject, with its name percent-encoded.
fn subject_path(name: &str) -> String {
    format!("subjects/{}", http::encode_segment(name))
}

/// Returns the REST path of a subject's configuration, or of the registry's global one if `subject`
/// is empty.
fn config_path(subject: &str) -> String {
    if subject.is_empty() {
        "config".to_owned()
    } else {
        format!("config/{}", http::encode_segment(subject))
    }
}

/// Fetches the subject's compatibility level, falling back to the global one.
async fn level(subject: String) -> Outcome<String> {
    let config = http::get(
        Part::Registry,
        &(config_path(&subject) + "?defaultToGlobal=true"),
    )
    .await?;
    Ok(display_text(&config["compatibilityLevel"]))
}

/// Renders the dialog that sets a subject's compatibility level, or the global one if `subject` is
/// empty.
fn level_dialog(subject: &str, level: &str, on_close: Callback<()>) -> Html {
    html! { <Level subject={subject.to_owned()} level={level.to_owned()} {on_close}/> }
}

/// The properties of the dialog that sets a schema compatibility level.
#[derive(PartialEq, Properties)]
struct LevelProps {
    subject: String,
    level: String,
    on_close: Callback<()>,
}

/// Renders the dialog that sets a subject's compatibility level, or the global one if `subject` is
/// empty.
#[component]
fn Level(
    LevelProps {
        subject,
        level,
        on_close,
    }: &LevelProps,
) -> Html {
    use_language();
    let level = use_state(|| level.clone());
    let rule = match level.split('_').next() {
        Some("BACKWARD") => t(
            "새 스키마로 이전 데이터를 읽을 수 있어야 합니다.",
            "A new schema must read the old data.",
        ),
        Some("FORWARD") => t(
            "이전 스키마로 새 데이터를 읽을 수 있어야 합니다.",
            "The old schema must read the new data.",
        ),
        Some("FULL") => t(
            "양쪽이 서로의 데이터를 읽을 수 있어야 합니다.",
            "Each must read the other's data.",
        ),
        _ => t("어떤 변경이든 받습니다.", "Any change is accepted."),
    };

    let reach = match level.as_str() {
        "NONE" => "",
        level if level.ends_with("TRANSITIVE") => t(
            "모든 버전과 비교합니다.",
            "It is compared with every version.",
        ),
        _ => t(
            "최신 버전과만 비교합니다.",
            "It is compared with the latest version.",
        ),
    };
    let field =
        Field::for_state(t("호환성", "Compatibility"), &level).hint(format!("{rule} {reach}"));
    let title = match &**subject {
        "" => t!("기본 호환성", "Default compatibility"),
        name => t!("호환성: {name}", "Compatibility of {name}"),
    };

    let body = Json::object([("compatibility", level.as_str().into())]);
    ConfirmDialog::rest(
        title,
        t("저장", "Save"),
        Call::new(Part::Registry, "PUT", config_path(subject), Some(body)),
    )
    .view(
        on_close.clone(),
        field.select(&LEVELS.map(|level| (level, level))),
    )
}
