//! The dialog that saves records as a file.

use crate::browser::clock::TimeSlicer;
use crate::browser::records::Search;
use crate::browser::schemas;
use crate::model::format::count_with_noun;
use crate::model::records::query::{Query, Start};
use crate::model::records::scan::Limit;
use crate::model::records::{Row, export};
use crate::prelude::*;

/// The limit of an export, whose file is built in memory.
const EXPORT: Limit = Limit {
    rows: 100_000,
    bytes: 64 << 20,
};

/// The properties of the dialog that exports a topic's records: the selected records, all displayed
/// ones, and the callback for closing it.
#[derive(PartialEq, Properties)]
pub(super) struct ExportProps {
    pub chosen: Vec<Rc<Row>>,
    pub shown: Rc<Vec<Rc<Row>>>,
    /// Whether other pages than the shown one may have records.
    pub has_other_pages: bool,
    pub on_close: Callback<()>,
}

/// Renders the dialog that saves a topic's records as JSON Lines or CSV.
#[component]
pub(super) fn Export(
    ExportProps {
        chosen,
        shown,
        has_other_pages,
        on_close,
    }: &ExportProps,
) -> Html {
    let route = use_route();
    let task = use_task();
    let which = use_state(|| {
        let first = match (chosen.is_empty(), has_other_pages) {
            (false, _) => "chosen",
            (true, true) => "all",
            (true, false) => "shown",
        };
        first.to_owned()
    });
    let kind = use_state(|| "jsonl".to_owned());
    let report = use_state(|| Ok(String::new()));

    let on_page = count_with_noun(shown.len(), "레코드", "record");
    let by_hand = count_with_noun(chosen.len(), "레코드", "record");
    let mut choices = vec![("shown", t!("이 페이지의 {on_page}", "This page: {on_page}"))];
    if !chosen.is_empty() {
        choices.push(("chosen", t!("선택한 {by_hand}", "Chosen: {by_hand}")));
    }

    if Query::from_route(&route).is_ok_and(|query| query.start != Start::Live) {
        let rows = format::count(EXPORT.rows as i64);
        let bytes = format::bytes(EXPORT.bytes as i64);
        choices.push((
            "all",
            t!(
                "모든 페이지 (최대 {rows}개, {bytes})",
                "All pages (up to {rows}, or {bytes})"
            ),
        ));
    }

    let rows = match which.as_str() {
        "all" => None,
        "chosen" => Some(chosen.clone()),
        _ => Some(shown.to_vec()),
    };
    let is_csv = *kind == "csv";
    let on_report = setter(&report);
    let on_submit = Callback::from(move |()| {
        let route = route.with("at", "");
        let rows = rows.clone();
        let on_report = on_report.clone();
        task.start(async move {
            on_report.emit(save(&route, rows, is_csv, &on_report.reform(Ok)).await);
        });
    });

    let hint = if is_csv {
        t(
            "화면에 보이는 대로 저장합니다. 수식처럼 보이는 텍스트 앞에는 '를 붙입니다.",
            "As the page shows them. Text that a spreadsheet would run gets a ' in front.",
        )
    } else {
        t(
            "모든 바이트를 그대로 저장합니다. 텍스트가 아니면 Base64로 적습니다.",
            "Every byte is kept. Bytes that are no text are written in Base64.",
        )
    };
    let rest = if *has_other_pages && *which == "shown" {
        t(
            "다른 페이지의 레코드는 빠집니다.",
            "The records of the other pages are left out.",
        )
    } else {
        ""
    };
    let body = vec![
        Field::for_state(t("범위", "Which records"), &which)
            .hint(rest)
            .select(&choices),
        Field::for_state(t("파일 형식", "File format"), &kind)
            .hint(hint)
            .select(&[("jsonl", "JSON lines"), ("csv", "CSV")]),
        html! { <div role="status">{ report.as_ref().map_or_else(problem, text) }</div> },
        el(
            "div",
            "row end",
            [submit("button go", t("저장", "Save"), true)],
        ),
    ];
    html! { <Dialog title={t("레코드 내보내기", "Export records")} {on_close}>{ form("stack", on_submit, body) }</Dialog> }
}

/// Saves records as a CSV or JSON Lines download, and returns a message that says what the file
/// holds. Without `rows`, it first reads the records that `route` selects.
async fn save(
    route: &Route,
    rows: Option<Vec<Rc<Row>>>,
    is_csv: bool,
    on_progress: &Callback<String>,
) -> Outcome<String> {
    let query = Query::from_route(route)?;
    let (rows, gaps) = match rows {
        Some(rows) => (rows, Vec::new()),
        None => read_all(query.clone(), on_progress).await?,
    };
    let mut file = export::Export::new(is_csv);
    let reading = schemas::decode_options(query.formats);
    let mut turns = TimeSlicer::new();
    for row in &rows {
        file.add(&query.topic, row, &reading);
        turns.share().await;
    }

    let (extension, media_type, text) = file.finish();
    files::save(
        &format!("{}.{extension}", query.topic),
        media_type,
        text.as_bytes(),
    );

    let records = count_with_noun(rows.len(), "레코드", "record");
    let gaps = gaps.join(" ");
    Ok(t!(
        "{records}를 저장했습니다. {gaps}",
        "Saved {records}. {gaps}"
    ))
}

/// Reads the records that match a query, up to the export limit. Returns them with a warning for
/// each place where some are missing.
async fn read_all(
    query: Query,
    on_progress: &Callback<String>,
) -> Outcome<(Vec<Rc<Row>>, Vec<String>)> {
    let mut search = Search::begin(query, EXPORT).await?;
    while search.advance().await? {
        search.scan.merge();
        let (read, offsets) = search.scan.progress();
        let read = format::count(read);
        let offsets = format::count(offsets);
        on_progress.emit(t!(
            "오프셋 {offsets}개 중 {read}개를 읽었습니다…",
            "Read {read} of {offsets} offsets…"
        ));
    }

    let limit = t!(
        "한도에 닿아 나머지는 빠져 있습니다.",
        "The limit was reached, so the rest is missing."
    );
    let mut gaps = search.gaps();
    gaps.extend(search.scan.next_page().map(|_| limit));
    Ok((search.scan.rows(), gaps))
}
