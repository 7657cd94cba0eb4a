//! SQL: an editor whose results come as the server finds them, and the queries that keep running.

mod queries;
mod run;

use std::cell::RefCell;

use self::run::{Output, Run};
use super::dialogs::{details, progress};
use crate::browser::files::load_editor;
use crate::model::csv::{Cell, Csv};
use crate::model::member::{display_text, items};
use crate::model::results::{ROWS_MAX, Results, Row};
use crate::model::script::{Kind, quoted_name};
use crate::prelude::*;

const OFFSET_RESET: &str = "auto.offset.reset";

thread_local! {
    /// The editor's text outlives its page. It may hold a password, so it is not stored.
    static DRAFT: RefCell<String> = RefCell::default();
}

/// Renders the console's SQL page, with tabs for the editor and the running queries.
#[component]
pub(super) fn Sql() -> Html {
    let route = use_route();
    let script = use_state(|| {
        Some(route.get("q"))
            .filter(|q| !q.is_empty())
            .map_or_else(|| DRAFT.take(), str::to_owned)
    });
    DRAFT.set((*script).clone());

    let redraw = use_force_update();
    let task = use_task();
    let run = use_memo((), |()| Run::new(redraw));
    let sources = use_load((), 0, |()| {
        execute("SHOW STREAMS; SHOW TABLES; SHOW TOPICS;")
    });

    let start = {
        let run = Rc::clone(&run);
        let task = task.clone();
        let script = (*script).clone();
        Callback::from(move |()| {
            if !run.is_changing() {
                task.start(run.begin(&script));
            }
        })
    };
    let stop = {
        let run = Rc::clone(&run);
        Callback::from(move |()| {
            if run.stop() {
                task.stop();
            }
        })
    };
    let body = sources.show(|sources| {
        let names = [
            ("", t("편집기", "Editor")),
            ("queries", t("실행 중인 쿼리", "Running queries")),
        ];
        let open = match route.get("tab") {
            "queries" => html! { <queries::Queries/> },
            _ => fragment([
                editor(&script, sources, &run, start, stop),
                run.outputs.borrow().iter().map(output).collect(),
                when(run.unrun.get() > 0, || unrun(run.unrun.get())),
            ]),
        };
        fragment([tabs(&route, "tab", &names), open])
    });
    page("SQL", None, Html::default(), body)
}

/// Says that the last `count` statements of the script have not run.
fn unrun(count: usize) -> Html {
    let statements = format::count_with_noun(count, "문", "statement");
    let sentence = t!(
        "나머지 {statements}는 실행하지 않았습니다.",
        "The script has ended with {statements} not run."
    );
    el("p", "", [text(sentence)])
}

/// Builds the JSON body of a `/ksql` request for the statement.
fn statement_body(statement: &str) -> Json {
    Json::object([("ksql", statement.into())])
}

/// Posts a statement to the SQL server's `/ksql` endpoint, and returns the JSON response.
pub(super) async fn execute(statement: &str) -> Outcome<Json> {
    http::send(Part::Sql, "POST", "ksql", Some(&statement_body(statement))).await
}

/// Renders the SQL editor and its controls, including the button that runs or stops the script.
fn editor(
    script: &UseStateHandle<String>,
    sources: &Json,
    run: &Rc<Run>,
    start: Callback<()>,
    stop: Callback<()>,
) -> Html {
    let area = Field::for_state(t("SQL 문", "Statements"), script)
        .placeholder("SELECT * FROM `orders` LIMIT 100;")
        .sql();
    load_editor();
    let on_keys = start.clone();
    let onkeydown = move |event: KeyboardEvent| {
        // A key that is held, or that ends a syllable of Hangul, comes more than once.
        let is_press = !event.repeat() && !event.is_composing();
        if is_press && event.key() == "Enter" && (event.ctrl_key() || event.meta_key()) {
            on_keys.emit(());
        }
    };
    let reads_all = run
        .session
        .borrow()
        .properties
        .get(OFFSET_RESET)
        .eq_ignore_ascii_case("earliest");

    let own = Rc::clone(run);
    let on_reads_all =
        Callback::from(move |is_on| own.set(OFFSET_RESET, if is_on { "earliest" } else { "" }));
    let controls = [
        if run.is_running.get() {
            primary_button(t("중지", "Stop"), stop)
        } else {
            primary_button(t("실행", "Run"), start)
        },
        el("span", "muted minor", [trusted_text("Ctrl Enter")]),
        checkbox(
            t(
                "계속 실행되는 쿼리도 처음부터 읽기",
                "Continuous queries read from the beginning",
            ),
            reads_all,
            on_reads_all,
        ),
        examples(script, sources),
    ];
    html! { <div class="stack editor" {onkeydown}>{ area }{ el("div", "row", controls) }</div> }
}

/// Renders a drop-down list of streams, tables and topics. Choosing one puts a sample `SELECT` from
/// it into the editor.
fn examples(script: &UseStateHandle<String>, sources: &Json) -> Html {
    let mut options = vec![(
        String::new(),
        t!(
            "스트림, 테이블, 토픽 고르기",
            "Choose a stream, table or topic"
        ),
    )];

    for (entity, (list, kind)) in items(sources).iter().zip([
        ("streams", "stream"),
        ("tables", "table"),
        ("topics", "topic"),
    ]) {
        options.extend(items(&entity[list]).iter().map(|source| {
            let name = display_text(&source["name"]);
            (
                format!("SELECT * FROM {} LIMIT 100;", quoted_name(&name)),
                format!("{name} ({kind})"),
            )
        }));
    }

    // A query from this list is replaced; the visitor's own text is kept.
    let is_example = options.iter().any(|(query, _)| query == script.trim());
    let kept = if is_example {
        String::new()
    } else {
        format!("{}\n", script.trim_end())
    };
    let chosen = if is_example { script.trim() } else { "" };
    let on_change = setter(script).reform(move |query: String| format!("{kept}{query}"));
    Field::new(t("조회할 대상", "Source"), chosen, on_change).select(&options)
}

/// Renders the status and results of one SQL statement.
fn output(output: &Output) -> Html {
    let results = &output.results;
    let count = if is_korean() {
        format!("{}행", format::count(results.count as i64))
    } else {
        format::count_with_noun(results.count, "", "row")
    };
    let state = match (output.is_running, output.statement.kind()) {
        _ if output.problem.is_some() => badge(Tone::Bad, t("실패", "Failed")),
        (true, Kind::Other) => badge(Tone::Plain, t("실행 중", "Running")),
        (true, _) => badge(Tone::Plain, t!("실행 중 · {count}", "Running · {count}")),
        _ if output.is_stopped => badge(Tone::Plain, t!("중지됨 · {count}", "Stopped · {count}")),
        _ if results.columns.is_empty() => badge(Tone::Good, t("완료", "Done")),
        _ => badge(Tone::Good, count),
    };

    let progress = if output.is_running {
        results
            .progress
            .map(|share| progress(t("진행률", "Progress"), share))
    } else {
        None
    };
    let head = [
        state,
        progress.unwrap_or_default(),
        el(
            "code",
            "",
            [text(
                output
                    .statement
                    .text()
                    .split_whitespace()
                    .collect::<Vec<_>>()
                    .join(" "),
            )],
        ),
        when(!results.rows.is_empty(), || exports(results)),
    ];

    let limit = match results.rows.len() {
        _ if results.is_full => t!(
            "행이 더 있지만 여기서 멈췄습니다(최대 {ROWS_MAX}행). 전부 받으려면 아래 명령을 쓰세요.",
            "There are more rows than are shown here ({ROWS_MAX} at most). The command below gives all."
        ),
        kept if kept < results.count => {
            t!(
                "최근 {kept}행만 보입니다.",
                "Only the newest {kept} rows are kept."
            )
        }
        _ => String::new(),
    };

    let note = |note: &String| {
        if note.contains('\n') || note.ends_with(';') {
            block(note)
        } else {
            el("p", "", [text(note)])
        }
    };
    let parts = [
        el("div", "row output-head", head),
        output.problem.as_ref().map(problem).unwrap_or_default(),
        results.notes.iter().map(note).collect(),
        when(!limit.is_empty(), || {
            el("p", "muted", [trusted_text(&limit)])
        }),
        when(!results.rows.is_empty(), || table(results)),
        details(t("터미널에서는", "In a terminal"), command(&output.command)),
    ];
    el("div", "output", parts)
}

/// Renders a SQL query's result rows as a table.
fn table(results: &Results) -> Html {
    let mut table = Table::new(
        t("결과", "Results"),
        &Rc::new(results.rows.iter().cloned().collect()),
    );
    for (at, (name, kind)) in results.columns.iter().enumerate() {
        table = table.column(name, move |row: &Rc<Row>| {
            match row.cells.get(at).unwrap_or(&Json::Null) {
                Json::Null if row.is_tombstone => {
                    el("span", "mark", [trusted_text(t("툼스톤", "tombstone"))])
                }
                Json::Null => null(),
                value => text(display_text(value)),
            }
        });

        if ["INT", "BIGINT", "DOUBLE", "DECIMAL"]
            .iter()
            .any(|number| kind.starts_with(number))
        {
            table = table.class("right");
        }
    }
    html! { <div class="results" tabindex="0">{ table.view() }</div> }
}

/// Renders the buttons that save the results as CSV or JSON Lines.
fn exports(results: &Rc<Results>) -> Html {
    let for_csv = Rc::clone(results);
    let for_json = Rc::clone(results);
    let csv =
        Callback::from(move |()| files::save("results.csv", "text/csv", csv(&for_csv).as_bytes()));
    let json = Callback::from(move |()| {
        files::save(
            "results.jsonl",
            "application/jsonl",
            for_json.json_lines().as_bytes(),
        );
    });
    fragment([small_button("CSV", csv), small_button("JSON", json)])
}

/// Formats a SQL query's results as CSV, with a header row.
fn csv(results: &Results) -> String {
    let mut csv = Csv::new();
    csv.row(results.columns.iter().map(|(name, _)| Cell::Text(name)));
    for row in &results.rows {
        let texts: Vec<_> = row.cells.iter().map(display_text).collect();
        csv.row(row.cells.iter().zip(&texts).map(|(cell, text)| match cell {
            Json::Null => Cell::Null,
            Json::Number(_) => Cell::Exact(text),
            _ => Cell::Text(text),
        }));
    }
    csv.finish()
}
