//! The lake's tables: how far each has come, and how a reader attaches to it.

mod changes;

use super::dialogs::{named, progress, use_dialogs};
use crate::model::member::{entries, items, plain};
use crate::prelude::*;

const EVERY_MS: u32 = 2_000;

/// Renders the page that lists the lake's Iceberg tables.
#[component]
pub(super) fn Tables() -> Html {
    let dialogs = use_dialogs();
    let lake = use_load((), EVERY_MS, |()| http::get(Part::Lake, "tables"));
    let add = lake.value().map(|lake| {
        primary(t("토픽 추가", "Add a topic"), changes::settles(&dialogs, "", &lake["defaults"]))
    });
    let body = lake.show(|lake| {
        let (troubled, others): (Vec<_>, Vec<_>) =
            items(&lake["tables"]).iter().cloned().partition(is_troubled);
        let first = troubled.first().map(trouble).unwrap_or_default();
        let sentence = t(
            "아직 테이블이 없습니다. 토픽을 추가하면 처음부터 모든 레코드가 Iceberg 테이블에 들어갑니다.",
            "No table yet. Add a topic, and all its records go into an Iceberg table, from the beginning.",
        );
        let table = Table::new(t("테이블", "Tables"), &Rc::new([troubled, others].concat()))
            .column(t("토픽", "Topic"), |it| named("table", &plain(&it["topic"])))
            .by_text(|it| plain(&it["topic"]))
            .column(t("상태", "State"), state)
            .medium()
            .number(t("행", "Rows"), |it| it["rows"].as_i64())
            .number("Lag", |it| it["lag"].as_i64())
            .narrow()
            .minor()
            .number(t("유실", "Lost"), |it| it["lost"].as_i64())
            .narrow()
            .minor()
            .number("_rest", |it| it["rest_rows"].as_i64())
            .narrow()
            .minor()
            .column(t("마지막 오류", "Last error"), |it| el("span", "clamped", [text(last_error(it))]))
            .class("reason")
            .minor()
            .search(|it| plain(&it["topic"]))
            .empty(empty(sentence, Some(changes::lake("add", "orders"))));
        let places = [(t("저장 위치", "Warehouse"), "warehouse"), (t("카탈로그", "Catalog"), "catalog")];
        all([first, table.view(), facts(places.map(|(label, key)| (label, text(plain(&lake[key])))).into())])
    });
    page(t("테이블", "Tables"), None, add.unwrap_or_default(), all([body, dialogs.view()]))
}

#[component]
pub(super) fn LakeTable() -> Html {
    let (route, dialogs) = (use_route(), use_dialogs());
    let topic = route.get("name").to_owned();
    let table =
        use_load(
            topic.clone(),
            EVERY_MS,
            |topic| async move { http::get(Part::Lake, &table_path(&topic)).await },
        );
    let actions = table.value().map(|table| {
        let settle = changes::settles(&dialogs, &topic, &table["settings"]);
        let settle = match table["state"].as_str() {
            Some("stopped" | "removed") => primary(t("이어서 쓰기", "Resume"), settle),
            _ => button(t("설정", "Settings"), settle),
        };
        all([settle, danger(t("제거", "Remove"), changes::removes(&dialogs, &topic))])
    });
    let body = table.show(|table| {
        let columns = Table::new(t("컬럼", "Columns"), &Rc::new(items(&table["columns"]).to_vec()))
            .text(t("이름", "Name"), |column| plain(&column["name"]))
            .wide()
            .text(t("타입", "Type"), |column| plain(&column["type"]))
            .class("mono")
            .empty(empty(
                t("첫 레코드가 오면 컬럼이 정해집니다.", "The first records decide its columns."),
                None,
            ));
        all([
            when(is_troubled(table), || trouble(table)),
            summary(table),
            section(t("연결해서 읽기", "Attach a reader"), attach(&route, &table["attach"])),
            section(t("컬럼", "Columns"), columns.view()),
        ])
    });
    let back = (Route::to("tables"), t("테이블", "Tables"));
    page(&topic, Some(back), actions.unwrap_or_default(), all([body, dialogs.view()]))
}

fn table_path(topic: &str) -> String {
    format!("tables/{}", http::segment(topic))
}

/// Tells whether the table's state is `waiting` or `stopped`.
pub(super) fn is_troubled(table: &Json) -> bool {
    matches!(table["state"].as_str(), Some("waiting" | "stopped"))
}

pub(super) fn last_error(table: &Json) -> String {
    plain(&table["last_error"]["message"])
}

/// Renders the headline of a stopped or waiting table, with its last error.
fn trouble(table: &Json) -> Html {
    let (tone, sentence) = verdict(table);
    headline(tone, sentence, last_error(table))
}

/// Returns the severity and message for a table that is stopped or waiting.
pub(super) fn verdict(table: &Json) -> (Tone, String) {
    let name = plain(&table["table"]);
    match table["state"].as_str() {
        Some("stopped") => (Tone::Bad, t!("쓰기가 멈춘 테이블: {name}", "{name} has stopped")),
        _ => (Tone::Warn, t!("기다리는 중인 테이블: {name}", "{name} is waiting")),
    }
}

fn state(table: &Json) -> Html {
    match table["state"].as_str().unwrap_or_default() {
        "running" => badge(Tone::Good, t("실행 중", "Running")),
        "catching_up" => {
            let label = t("따라잡는 중", "Catching up");
            all([badge(Tone::Plain, label), progress(label, table["progress"].as_f64().unwrap_or(0.0))])
        }
        "starting" => badge(Tone::Plain, t("시작 중", "Starting")),
        "waiting" => badge(Tone::Warn, t("기다리는 중", "Waiting")),
        "stopped" => badge(Tone::Bad, t("멈춤", "Stopped")),
        "removed" => badge(Tone::Plain, t("제거됨", "Removed")),
        other => badge(Tone::Plain, other),
    }
}

/// Renders a lake table's state and figures, such as its rows, lag and size, with its topic and
/// location.
fn summary(table: &Json) -> Html {
    let number = |value: &Json, format: fn(i64) -> String| {
        value.as_i64().map_or_else(|| muted("–"), |it| words(&format(it)))
    };
    let count = |key| number(&table[key], format::count);
    let mut numbers = vec![
        (t("상태", "State"), state(table)),
        (t("행", "Rows"), count("rows")),
        ("Lag", count("lag")),
        (t("파일", "Files"), count("files")),
        (t("크기", "Size"), number(&table["bytes"], format::bytes)),
        (t("스냅샷", "Snapshots"), count("snapshots")),
        (t("마지막 커밋", "Last commit"), number(&table["committed_ms"], clock::local)),
    ];
    let mut names = vec![
        (t("테이블", "Table"), text(plain(&table["table"]))),
        (t("토픽", "Topic"), named("topic", &plain(&table["topic"]))),
        (t("모드", "Mode"), text(plain(&table["mode"]))),
        (t("위치", "Location"), text(plain(&table["location"]))),
    ];
    if table["error_rows"].as_i64() > Some(0) {
        numbers.push((t("오류 행", "Bad records"), count("error_rows")));
        names.push((t("오류 테이블", "Table of errors"), text(plain(&table["errors_table"]))));
    }
    if table["lost"].as_i64() > Some(0) {
        numbers.push((t("읽기 전에 삭제됨", "Deleted unread"), count("lost")));
    }
    for (key, label) in [
        ("rest_rows", t("_rest가 있는 행", "Rows with a _rest")),
        ("incomplete_rows", t("값이 빠진 행", "Incomplete rows")),
    ] {
        numbers.extend((table[key].as_i64() > Some(0)).then(|| (label, count(key))));
    }
    if let Some(ms) = table["last_error"]["time_ms"].as_i64().filter(|_| !is_troubled(table)) {
        names.push((
            t("마지막 오류", "Last error"),
            text(format!("{} · {}", clock::local(ms), last_error(table))),
        ));
    }
    all([facts(numbers), facts(names)])
}

/// Renders the snippet that connects DuckDB, PyIceberg or Spark to the table, with a tab for each.
fn attach(route: &Route, lines: &Json) -> Html {
    let readers = [("", "DuckDB"), ("pyiceberg", "PyIceberg"), ("spark", "Spark")];
    let line =
        entries(lines).find(|(reader, _)| *reader == route.get("reader")).map_or(&lines["duckdb"], |it| it.1);
    all([tabs(route, "reader", &readers), block(plain(line))])
}
