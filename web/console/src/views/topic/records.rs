//! A page of records, a search that goes through the topic, or its tail.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use super::controls::Controls;
use super::export::Export;
use super::produce::{ProduceResult, Resend};
use super::record::{self, content_preview};
use crate::browser::records::Search;
use crate::browser::schemas;
use crate::browser::task::Task;
use crate::model::cluster::Topic;
use crate::model::records::Row;
use crate::model::records::content::{Content, DecodeOptions, Format, Side, windowed_key};
use crate::model::records::query::{Query, Start, format_page_offsets};
use crate::model::records::scan::{Limit, Rows};
use crate::prelude::*;
use crate::ui::field::bare_checkbox;
use crate::ui::hooks::loading;
use crate::views::dialogs::{link_button, progress};

const PAGE: Limit = Limit {
    rows: 100,
    bytes: 32 << 20,
};
/// A tail keeps its newest records, and counts the others.
const TAIL: Limit = Limit {
    rows: 1_000,
    bytes: 32 << 20,
};
/// The most that a tail reads in one round.
const TAIL_ROUND: Limit = Limit {
    rows: 20_000,
    bytes: 32 << 20,
};
/// A search pauses after fetching this many bytes, until the visitor resumes it.
const SEARCH_BYTES: i64 = 256 << 20;
/// The pause of a tail that has found nothing, and the least time between two pictures.
const REDRAW_MS: u32 = 250;

/// The properties of the component that shows a topic's records.
#[derive(PartialEq, Properties)]
pub(super) struct RecordsProps {
    pub topic: Rc<Topic>,
    /// The page is read again when this changes.
    pub written: Option<ProduceResult>,
    pub on_written: Callback<ProduceResult>,
}

/// A running search or live view of a topic's records, which the page's buttons pause and resume.
struct RecordBrowser {
    query: Query,
    task: Task,
    redraw: UseForceUpdateHandle,
    /// The search, while it is paused.
    paused: RefCell<Option<Search>>,
    is_pausing: Cell<bool>,
    shown: RefCell<DisplayState>,
}

/// The rows on display, with the progress and outcome of the search that found them.
#[derive(Default)]
struct DisplayState {
    rows: Rc<Vec<Rc<Row>>>,
    /// Offsets read and in all, and bytes read; `None` before the first answer.
    progress: Option<(i64, i64, i64)>,
    gaps: Vec<String>,
    /// When the page is complete: where the next begins, or why it has failed.
    end: Option<Outcome<Option<String>>>,
    tail: Rows,
    dropped: usize,
}

/// The dialog that is open over the records, if any.
#[derive(Clone, PartialEq)]
enum OpenDialog {
    Nothing,
    Record(Rc<Row>),
    Resend(Vec<Rc<Row>>),
    Export,
}

/// The partitions and offsets of the chosen records.
type SelectedRows = BTreeSet<(i32, i64)>;

/// Renders a topic's record browser, with its search controls and its dialogs to inspect, resend
/// and export records.
#[component]
pub(super) fn Records(
    RecordsProps {
        topic,
        written,
        on_written,
    }: &RecordsProps,
) -> Html {
    let route = use_route();
    let task = use_task();
    let redraw = use_force_update();
    let searches = use_state(|| 0);
    let chosen = use_state(SelectedRows::new);
    let open = use_state(|| OpenDialog::Nothing);

    // Each page's predecessor, for the link back.
    let previous = use_mut_ref(BTreeMap::<String, Route>::new);
    let written = if route.get("from") != "live" {
        written.clone()
    } else {
        None
    };
    let browsing = use_memo((route.clone(), *searches, written), |(route, ..)| {
        task.stop();
        Query::from_route(route).map(|query| RecordBrowser::start(query, task, redraw))
    });

    let choose_none = set(&chosen, SelectedRows::new());
    use_effect_with((route.clone(), *searches), move |_| choose_none.emit(()));

    let controls = html! { <Controls {topic} on_search={set(&searches, *searches + 1)}/> };
    let browsing = match &*browsing {
        Ok(browsing) => browsing,
        Err(failed) => return fragment([controls, problem(failed)]),
    };
    let shown = browsing.shown.borrow();
    let reading = schemas::decode_options(browsing.query.formats);
    // A tail drops its oldest rows, and no action takes a row that is not listed.
    let listed = shown
        .rows
        .iter()
        .filter(|row| chosen.contains(&row.place()));
    let mut chosen_rows: Vec<_> = listed.cloned().collect();
    chosen_rows.sort_by_key(|row| row.place());
    let on_close = set(&open, OpenDialog::Nothing);
    let dialog = match &*open {
        OpenDialog::Nothing => Html::default(),
        OpenDialog::Record(row) => record::dialog(
            &topic.name,
            row,
            &reading,
            set(&open, OpenDialog::Resend(vec![row.clone()])),
            on_close,
        ),
        OpenDialog::Resend(rows) => {
            html! { <Resend rows={rows.clone()} {on_written} {on_close}/> }
        }
        OpenDialog::Export => {
            let has_other_pages = browsing.has_other_pages(&shown);
            html! { <Export chosen={chosen_rows.clone()} shown={&shown.rows} {has_other_pages} {on_close}/> }
        }
    };

    let actions = [
        when(!chosen_rows.is_empty(), || {
            let count = format::count(chosen_rows.len() as i64);
            let resend = small_button(
                t!("선택한 {count}개 다시 보내기", "Resend {count} chosen"),
                set(&open, OpenDialog::Resend(chosen_rows)),
            );
            fragment([
                resend,
                small_button(
                    t("선택 해제", "Choose none"),
                    set(&chosen, SelectedRows::new()),
                ),
            ])
        }),
        when(!shown.rows.is_empty(), || {
            let rows = Rc::clone(&shown.rows);
            let choose_all = edit(&chosen, move |chosen, ()| {
                chosen.extend(rows.iter().map(|row| row.place()));
            });
            fragment([
                small_button(t("모두 선택", "Select all"), choose_all),
                small_button(t("내보내기", "Export"), set(&open, OpenDialog::Export)),
            ])
        }),
    ];

    let next = shown
        .end
        .as_ref()
        .and_then(|end| end.as_ref().ok()?.as_ref())
        .map(|next| route.with("at", next));
    previous
        .borrow_mut()
        .extend(next.as_ref().map(|next| (next.to_string(), route.clone())));

    let pager = pager(
        &route,
        previous.borrow().get(&route.to_string()),
        next.as_ref(),
    );
    fragment([
        controls,
        el(
            "div",
            "scan",
            [browsing.status(&shown), el("div", "row", actions)],
        ),
        shown
            .gaps
            .iter()
            .map(|gap| el("p", "gap-note", [badge(Tone::Warn, gap)]))
            .collect(),
        table(
            &shown.rows,
            reading,
            &chosen,
            setter(&open).reform(OpenDialog::Record),
        )
        .empty(browsing.empty_notice(&shown))
        .view(),
        pager,
        dialog,
    ])
}

/// Builds the table of a topic's records. Its checkboxes update `chosen`, and a click on a value
/// calls `on_open`.
fn table(
    rows: &Rc<Vec<Rc<Row>>>,
    reading: DecodeOptions,
    chosen: &UseStateHandle<SelectedRows>,
    on_open: Callback<Rc<Row>>,
) -> Table<Rc<Row>> {
    let chosen = chosen.clone();
    let place = |row: &Row| format!("P{} · {}", row.partition, row.record.offset);
    Table::new(t("레코드", "Records"), rows)
        .column(t("선택", "Choose"), move |row| {
            let own = Rc::clone(row);
            let toggle = edit(&chosen, move |chosen, is_on| {
                _ = if is_on { chosen.insert(own.place()) } else { chosen.remove(&own.place()) };
            });
            bare_checkbox(Some(place(row)), chosen.contains(&row.place()), toggle)
        })
        .class("choice")
        .column(t("시각", "Time"), |row| trusted_text(&clock::format_local_exact(row.record.timestamp)))
        .class("time")
        .hide_on_phone()
        .column(t("오프셋", "Offset"), move |row| trusted_text(&place(row)))
        .class("place")
        .column(t("키", "Key"), move |row| key(&reading, row))
        .class("key")
        .column(t("값", "Value"), move |row| {
            let own = Rc::clone(row);
            let value = content_preview(&reading.content(&row.record, Side::Value));
            html! { <button type="button" aria-haspopup="dialog" onclick={on_open.reform(move |_| own.clone())}>{ value }</button> }
        })
        .class("value")
}

/// Renders a record's key for the table. The binary key of a windowed table is shown as its text
/// and the start of its window.
fn key(reading: &DecodeOptions, row: &Row) -> Html {
    let content = reading.content(&row.record, Side::Key);
    let windowed = match content {
        Content::Bytes(bytes, None) if reading.formats.key == Format::Auto => windowed_key(bytes),
        _ => None,
    };
    let Some((name, start_ms)) = windowed else {
        return content_preview(&content);
    };

    let start = clock::format_local(start_ms);
    fragment([
        content_preview(&Content::Text(name.into())),
        muted(&format!(
            " @ {}",
            start.rsplit(' ').next().unwrap_or_default()
        )),
    ])
}

/// Renders the links to the first, previous and next pages of records, leaving out any that do not
/// apply.
fn pager(route: &Route, previous: Option<&Route>, next: Option<&Route>) -> Html {
    let first = (!route.get("at").is_empty()).then(|| route.with("at", ""));
    let links = [
        (first.as_ref(), t("첫 페이지", "First page")),
        (
            previous.filter(|previous| Some(*previous) != first.as_ref()),
            t("이전 페이지", "Previous page"),
        ),
        (next, t("다음 페이지", "Next page")),
    ];
    el(
        "div",
        "row end pager",
        links.map(|(route, label)| {
            route
                .map(|route| link_button("button", route, label))
                .unwrap_or_default()
        }),
    )
}

impl RecordBrowser {
    /// Creates the web console's viewer of a topic's records, and starts fetching the records that
    /// `query` selects.
    fn start(query: Query, task: Task, redraw: UseForceUpdateHandle) -> Rc<Self> {
        let (paused, is_pausing, shown) = Default::default();
        let browsing = Rc::new(Self {
            query,
            task,
            redraw,
            paused,
            is_pausing,
            shown,
        });
        browsing.resume();
        browsing
    }

    /// Returns whether the browser follows new records as they arrive.
    fn is_live(&self) -> bool {
        self.query.start == Start::Live
    }

    /// Tells whether the query may select records beside those that are shown.
    fn has_other_pages(&self, shown: &DisplayState) -> bool {
        !self.is_live() && (self.query.page.is_some() || !matches!(shown.end, Some(Ok(None))))
    }

    /// Starts reading records in the background, continuing the paused search if there is one.
    fn resume(self: &Rc<Self>) {
        let this = Rc::clone(self);
        let paused = self.paused.take();
        self.is_pausing.set(false);
        self.task.start(async move {
            this.redraw.force_update();
            if let Err(problem) = this.read(paused).await {
                this.shown.borrow_mut().end = Some(Err(problem));
            }
            this.redraw.force_update();
        });
    }

    /// Fetches and shows records until the page is complete or the search is paused. It continues
    /// the `paused` search, or else begins a new one.
    async fn read(&self, paused: Option<Search>) -> Outcome<()> {
        let mut search = match paused {
            Some(search) => search,
            None => {
                Search::begin(
                    self.query.clone(),
                    if self.is_live() { TAIL_ROUND } else { PAGE },
                )
                .await?
            }
        };
        let pause_at = if self.is_live() {
            i64::MAX
        } else {
            search.bytes + SEARCH_BYTES
        };

        let mut drawn_ms = if self.is_live() { 0 } else { clock::now_ms() };
        while search.bytes < pause_at && !self.is_pausing.get() {
            let bytes_before = search.bytes;
            if !search.advance().await? {
                self.shown.borrow_mut().end = Some(Ok(search
                    .scan
                    .next_page()
                    .map(|next| format_page_offsets(&next))));
                self.show(&search);
                return Ok(());
            }

            self.show_new_records(&mut search);
            if clock::now_ms() - drawn_ms >= REDRAW_MS.into() {
                self.show(&search);
                drawn_ms = clock::now_ms();
            }
            if self.is_live() && search.bytes == bytes_before {
                clock::sleep(REDRAW_MS).await;
            }
        }

        self.show(&search);
        self.paused.replace(Some(search));
        Ok(())
    }

    /// Adds the records that `search` has just read to the displayed page. When the browser is
    /// tailing the topic live, they are appended, and the oldest records beyond the display limit
    /// are dropped.
    fn show_new_records(&self, search: &mut Search) {
        if !self.is_live() {
            return search.scan.merge();
        }
        let mut shown = self.shown.borrow_mut();
        for row in search.scan.drain() {
            shown.tail.push_back(row);
            while shown.tail.pop_excess(TAIL).is_some() {
                shown.dropped += 1;
            }
        }
    }

    /// Copies the search's rows, progress and warnings into the displayed state, and redraws.
    fn show(&self, search: &Search) {
        let mut shown = self.shown.borrow_mut();
        let (read, offsets) = search.scan.progress();
        shown.rows = Rc::new(if self.is_live() {
            shown.tail.reversed()
        } else {
            search.scan.rows()
        });
        shown.progress = Some((read, offsets, search.bytes));
        shown.gaps = search.gaps();

        if search.is_failing() {
            shown.gaps.push(t!(
                "읽지 못한 파티션을 다시 시도하는 중입니다.",
                "A partition does not answer, and is tried again."
            ));
        }
        drop(shown);
        self.redraw.force_update();
    }

    /// Renders the search's progress, and the button that pauses or resumes it.
    fn status(self: &Rc<Self>, shown: &DisplayState) -> Html {
        let records = format::count_with_noun(shown.rows.len(), "레코드", "record");
        let has_next = matches!(shown.end, Some(Ok(Some(_))));
        let records = match (self.has_other_pages(shown), &self.query.filter) {
            (true, Some(_)) if has_next => t!(
                "이 페이지의 {records} · 다음 페이지에 더 있을 수 있습니다",
                "{records} on this page · more may match on the next"
            ),
            (true, _) if shown.end.is_some() => {
                t!("이 페이지의 {records}", "{records} on this page")
            }
            _ => records,
        };
        let (read, offsets, bytes) = match (&shown.end, shown.progress) {
            (Some(Err(failed)), _) => return problem(failed),
            (_, None) => return loading(),
            (Some(Ok(_)), _) if self.query.filter.is_none() => {
                return el("div", "row", [el("b", "", [trusted_text(&records)])]);
            }
            (_, Some(progress)) => progress,
        };

        let this = Rc::clone(self);
        let button = match (&shown.end, self.paused.borrow().is_some()) {
            (Some(_), _) => Html::default(),
            (None, true) => {
                small_button(t("계속", "Go on"), Callback::from(move |()| this.resume()))
            }
            (None, false) => small_button(
                t("일시 정지", "Pause"),
                Callback::from(move |()| this.is_pausing.set(true)),
            ),
        };
        let detail = if self.is_live() {
            let dropped = format::count(shown.dropped as i64);
            when(shown.dropped > 0, || {
                muted(&t!(
                    "그 전의 {dropped}개는 목록에서 뺐습니다",
                    "{dropped} older ones are no longer listed"
                ))
            })
        } else {
            let bar = progress(t("진행률", "Progress"), read as f64 / offsets.max(1) as f64);
            let read = format::count(read);
            let offsets = format::count(offsets);
            let bytes = format::bytes(bytes);
            let sentence = t!(
                "오프셋 {offsets}개 중 {read}개를 찾아봤습니다 · {bytes}",
                "Searched {read} of {offsets} offsets · {bytes}"
            );
            fragment([when(shown.end.is_none(), || bar), muted(&sentence)])
        };

        el(
            "div",
            "row",
            [el("b", "", [trusted_text(&records)]), button, detail],
        )
    }

    /// Renders the notice that replaces the table of records while it has no rows.
    fn empty_notice(&self, shown: &DisplayState) -> Html {
        let query = &self.query;
        match &shown.end {
            None if self.is_live() && shown.progress.is_some() => empty(
                t("새 레코드를 기다립니다.", "Waiting for new records."),
                None,
            ),
            None | Some(Err(_)) => Html::default(),
            Some(Ok(_)) if query.filter.is_some() && !shown.gaps.is_empty() => empty(
                t(
                    "읽을 수 있는 레코드 중에는 검색 결과가 없습니다.",
                    "Nothing was found in the records that could be read.",
                ),
                None,
            ),
            Some(Ok(_)) if query.filter.is_some() => {
                empty(t("검색 결과가 없습니다.", "No record matches."), None)
            }
            Some(Ok(_))
                if query.page.is_some()
                    || matches!(query.start, Start::Offset(_) | Start::Time(_)) =>
            {
                empty(
                    t(
                        "이 위치부터는 레코드가 없습니다.",
                        "There are no records from here on.",
                    ),
                    None,
                )
            }
            Some(Ok(_)) => {
                let producer =
                    Command::tool("kafka-console-producer.sh").option("--topic", &query.topic);
                when(shown.gaps.is_empty(), || {
                    empty(
                        t("레코드가 없습니다.", "There are no records here."),
                        Some(producer),
                    )
                })
            }
        }
    }
}
