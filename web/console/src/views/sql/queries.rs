//! The queries that keep running on the SQL servers, those that have failed first.

use super::{execute, statement_body};
use crate::model::member::{display_text, items};
use crate::model::script::quoted_name;
use crate::prelude::*;
use crate::views::dialogs::{Call, ConfirmDialog, Dialogs, use_dialogs};

const EVERY_MS: u32 = 3_000;

/// Renders the table of the SQL server's queries, with the failed ones first.
#[component]
pub(super) fn Queries() -> Html {
    let dialogs = use_dialogs();
    let queries = use_load((), EVERY_MS, |()| async {
        let entities = execute("SHOW QUERIES EXTENDED;").await?;
        let all = items(&entities)
            .iter()
            .flat_map(|entity| items(&entity["queryDescriptions"]))
            .cloned();
        let (failed, others): (Vec<_>, Vec<_>) =
            all.partition(|query| query["state"].as_str() == Some("ERROR"));
        Ok([failed, others].concat())
    });
    let body = queries.show(|queries| {
        let sentence = t(
            "실행 중인 쿼리가 없습니다. CREATE STREAM … AS SELECT나 CREATE TABLE … AS SELECT로 만든 쿼리가 여기에 나타납니다.",
            "No query is running. CREATE STREAM … AS SELECT and CREATE TABLE … AS SELECT make one that keeps running.",
        );
        let dialogs = dialogs.clone();
        let table = Table::new(t("쿼리", "Queries"), queries)
            .column(t("쿼리", "Query"), name)
            .column(t("상태", "State"), state)
            .class("state")
            .column("SQL", |query| {
                let error = items(&query["queryErrors"]).last().map(|error| display_text(&error["errorMessage"]));
                let error = error.map(|error| el("p", "failure", [text(error)]));
                let statement = display_text(&query["statementText"]).split_whitespace().collect::<Vec<_>>().join(" ");
                let notices = items(&query["queryNotices"]).iter();
                let notices = notices.map(|notice| el("p", "muted", [text(display_text(&notice["message"]))]));
                fragment([el("code", "", [text(statement)]), notices.collect(), error.unwrap_or_default()])
            })
            .wide()
            .hide_on_phone()
            .column(t("작업", "Actions"), move |query| actions(&dialogs, query))
            .medium()
            .empty(empty(sentence, None));
        table.view()
    });
    fragment([body, dialogs.view()])
}

/// Renders a query's id. A persistent query's id links to its consumer group, whose page shows its
/// lag.
fn name(query: &Json) -> Html {
    match (
        text(display_text(&query["id"])),
        display_text(&query["consumerGroupId"]),
    ) {
        (id, group) if group.is_empty() => id,
        (id, group) => link(&Route::to("group").with("name", group), id),
    }
}

/// Renders a SQL query's state, such as `RUNNING`, as a badge.
fn state(query: &Json) -> Html {
    let notices = items(&query["queryNotices"]);
    match query["state"].as_str().unwrap_or("RUNNING") {
        "RUNNING"
            if notices
                .iter()
                .any(|it| it["type"].as_str() == Some("BUILDING")) =>
        {
            badge(Tone::Plain, t("다시 계산 중", "BUILDING"))
        }
        "RUNNING" if !notices.is_empty() => badge(Tone::Plain, t("대기 중", "WAITING")),
        state @ "RUNNING" => badge(Tone::Good, state),
        state @ "ERROR" => badge(Tone::Bad, state),
        state => badge(Tone::Plain, state),
    }
}

/// Renders a query's buttons: Terminate and, for a persistent query, Pause or Resume.
fn actions(dialogs: &Dialogs, query: &Json) -> Html {
    let id = display_text(&query["id"]);
    let request = |verb, statement: &str| {
        let body = statement_body(&format!("{statement} {};", quoted_name(&id)));
        ConfirmDialog::rest(
            format!("{verb}: {id}"),
            verb,
            Call::new(Part::Sql, "POST", "ksql".to_owned(), Some(body)),
        )
    };
    let terminate = t("종료", "Terminate");
    if query["queryType"].as_str() != Some("PERSISTENT") {
        return small_button(
            terminate,
            dialogs.confirm_opener(request(terminate, "TERMINATE")),
        );
    }

    let (verb, statement) = match query["state"].as_str() {
        Some("PAUSED") => (t("재개", "Resume"), "RESUME"),
        _ => (t("일시 정지", "Pause"), "PAUSE"),
    };
    let termination = request(terminate, "TERMINATE").typed(&id).note(t(
        "쿼리의 그룹, 내부 토픽, 상태 저장소가 삭제됩니다. 결과 토픽은 남습니다.",
        "The query's group, internal topics and stores are deleted. The topic of its results stays.",
    ));
    el(
        "div",
        "row",
        [
            small_button(verb, dialogs.confirm_opener(request(verb, statement))),
            small_button(terminate, dialogs.confirm_opener(termination)),
        ],
    )
}
