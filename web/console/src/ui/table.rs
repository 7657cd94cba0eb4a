//! Tables that sort and filter. A long table draws only its visible rows.

use std::rc::Rc;

use wasm_bindgen::prelude::*;
use web_sys::Element;
use yew::prelude::*;

use super::field::Field;
use super::hooks::use_language;
use super::layout::{el, empty, fragment, muted, trusted_text, when};
use super::text::text;
use crate::browser::window;
use crate::model::format;
use crate::model::words::t;

/// From this number of rows on, all have the height [`ROW_PX`].
const LONG_ROWS: usize = 200;
/// As `.long td` in `console.css`.
const ROW_PX: usize = 40;
/// The step by which the drawn rows move, and their margin beyond the screen.
const STEP_ROWS: usize = 10;

/// A builder of an HTML table. Methods such as `narrow` and `by_text` apply to the column that was
/// added last.
pub(crate) struct Table<T> {
    rows: Rc<Vec<T>>,
    layout: Layout,
}

/// The definition of an HTML table in the console. Its columns look rows up by index, so the
/// renderer need not be generic over the row type.
struct Layout {
    label: String,
    rows: usize,
    columns: Vec<Column>,
    search: Option<Box<dyn Fn(usize) -> String>>,
    tools: Html,
    empty: Html,
}

/// A column of a table in the console: its title, and the functions that give a row's cell and sort
/// key.
struct Column {
    title: String,
    class: Classes,
    cell: Box<dyn Fn(usize) -> Html>,
    key: Option<Box<dyn Fn(usize) -> Key>>,
}

/// The sort key of a cell.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Text(String),
    /// The largest comes first.
    Number(std::cmp::Reverse<Option<i64>>),
}

impl<T: 'static> Table<T> {
    /// Creates a table view of `rows` that has no columns yet. `label` names the table.
    pub(crate) fn new(label: impl AsRef<str>, rows: &Rc<Vec<T>>) -> Self {
        let label = label.as_ref().to_owned();
        let tools = Html::default();
        let empty = Html::default();
        let layout = Layout {
            label,
            rows: rows.len(),
            columns: Vec::new(),
            search: None,
            tools,
            empty,
        };
        Self {
            rows: Rc::clone(rows),
            layout,
        }
    }

    /// Adds a column with this title. `cell` renders its content for each row.
    pub(crate) fn column(
        mut self,
        title: impl AsRef<str>,
        cell: impl Fn(&T) -> Html + 'static,
    ) -> Self {
        let cell = self.by_index(Box::new(cell));
        self.layout.add_column(title.as_ref(), cell);
        self
    }

    /// Adds a sortable text column.
    pub(crate) fn text(
        mut self,
        title: impl AsRef<str>,
        value: impl Fn(&T) -> String + 'static,
    ) -> Self {
        let value = self.by_index(Box::new(value));
        self.layout.add_text(title.as_ref(), value.into());
        self
    }

    /// Adds a sortable column of numbers. `None` is shown as a dash, for an unknown value.
    pub(crate) fn number(
        self,
        title: impl AsRef<str>,
        value: impl Fn(&T) -> Option<i64> + 'static,
    ) -> Self {
        self.formatted(title.as_ref(), Box::new(value), format::count)
    }

    /// Adds a sortable column of sizes in bytes.
    pub(crate) fn bytes(
        self,
        title: impl AsRef<str>,
        value: impl Fn(&T) -> Option<i64> + 'static,
    ) -> Self {
        self.formatted(title.as_ref(), Box::new(value), format::bytes)
    }

    /// Adds a sortable column of numbers, written with `format`.
    fn formatted(
        mut self,
        title: &str,
        value: Box<dyn Fn(&T) -> Option<i64>>,
        format: fn(i64) -> String,
    ) -> Self {
        let value = self.by_index(value);
        self.layout.add_number(title, value.into(), format);
        self
    }

    /// Makes the last added column sortable by a text key.
    pub(crate) fn by_text(mut self, key: impl Fn(&T) -> String + 'static) -> Self {
        let key = self.by_index(Box::new(key));
        self.layout
            .set_sort_key(Box::new(move |row| Key::Text(key(row))));
        self
    }

    /// Makes the last added column sortable by a number, largest first.
    pub(crate) fn by_number(mut self, key: impl Fn(&T) -> Option<i64> + 'static) -> Self {
        let key = self.by_index(Box::new(key));
        self.layout.set_sort_key(Box::new(move |row| {
            Key::Number(std::cmp::Reverse(key(row)))
        }));
        self
    }

    /// Adds a CSS class, such as `right` or `mono`, to the cells of the last added column.
    pub(crate) fn class(mut self, class: &'static str) -> Self {
        self.layout.class(class);
        self
    }

    /// Hides the column on a phone.
    pub(crate) fn hide_on_phone(self) -> Self {
        self.class("minor")
    }

    /// Makes the last added column narrow.
    pub(crate) fn narrow(self) -> Self {
        self.class("narrow")
    }

    /// Gives the last added column a medium width.
    pub(crate) fn medium(self) -> Self {
        self.class("medium")
    }

    /// Makes the last added column wide.
    pub(crate) fn wide(self) -> Self {
        self.class("wide")
    }

    /// Adds a search field, which keeps the rows whose `text` contains what is typed, ignoring
    /// case.
    pub(crate) fn search(mut self, text: impl Fn(&T) -> String + 'static) -> Self {
        self.layout.search = Some(self.by_index(Box::new(text)));
        self
    }

    /// Sets extra controls, such as buttons, to show beside the table's search box.
    pub(crate) fn tools(mut self, tools: Html) -> Self {
        self.layout.tools = tools;
        self
    }

    /// Sets the content that is shown instead of the table while it has no rows.
    pub(crate) fn empty(mut self, empty: Html) -> Self {
        self.layout.empty = empty;
        self
    }

    /// Renders the table with the columns that were added to it.
    pub(crate) fn view(self) -> Html {
        self.layout.view()
    }

    /// Turns a function of a row into a function of the row's index.
    fn by_index<V: 'static>(&self, of_row: Box<dyn Fn(&T) -> V>) -> Box<dyn Fn(usize) -> V> {
        let rows = Rc::clone(&self.rows);
        Box::new(move |index| of_row(&rows[index]))
    }
}

impl Layout {
    /// Adds a column by which the table cannot be sorted. `cell` renders the column's cell for a
    /// row index.
    fn add_column(&mut self, title: &str, cell: Box<dyn Fn(usize) -> Html>) {
        self.columns.push(Column {
            title: title.to_owned(),
            class: Classes::new(),
            cell,
            key: None,
        });
    }

    /// Adds a sortable text column. `value` gives the text for a row's index.
    fn add_text(&mut self, title: &str, value: Rc<dyn Fn(usize) -> String>) {
        let key = Rc::clone(&value);
        self.add_column(title, Box::new(move |row| text(value(row))));
        self.set_sort_key(Box::new(move |row| Key::Text(key(row))));
    }

    /// Adds a sortable numeric column. `value` returns the number for a row index, and `None` is
    /// shown as a dash.
    fn add_number(
        &mut self,
        title: &str,
        value: Rc<dyn Fn(usize) -> Option<i64>>,
        format: fn(i64) -> String,
    ) {
        let key = Rc::clone(&value);
        self.add_column(
            title,
            Box::new(move |row| {
                value(row).map_or_else(|| muted("–"), |n| trusted_text(&format(n)))
            }),
        );
        self.set_sort_key(Box::new(move |row| {
            Key::Number(std::cmp::Reverse(key(row)))
        }));
        self.class("number");
    }

    /// Makes the last added column sortable. `key` maps a row's index to the value to sort by.
    fn set_sort_key(&mut self, key: Box<dyn Fn(usize) -> Key>) {
        if let Some(column) = self.columns.last_mut() {
            column.key = Some(key);
        }
    }

    /// Adds a CSS class to the last added column.
    fn class(&mut self, class: &'static str) {
        if let Some(column) = self.columns.last_mut() {
            column.class.push(class);
        }
    }

    /// Renders the table.
    fn view(self) -> Html {
        html! { <Drawn layout={SharedLayout(Rc::new(self))}/> }
    }

    /// Returns the indexes of the rows that match the search text `wanted`, in the order of
    /// `sorting`.
    fn filter_and_sort(&self, wanted: &str, sorting: Option<Sorting>) -> Vec<usize> {
        let mut rows: Vec<usize> = (0..self.rows).collect();
        let wanted = wanted.trim().to_lowercase();
        if !wanted.is_empty()
            && let Some(search) = self.search.as_ref()
        {
            rows.retain(|row| search(*row).to_lowercase().contains(&wanted));
        }

        if let Some(Sorting {
            column,
            is_reversed,
        }) = sorting
            && let Some(key) = self
                .columns
                .get(column)
                .and_then(|column| column.key.as_ref())
        {
            rows.sort_by_cached_key(|row| key(*row));
            if is_reversed {
                rows.reverse();
            }
        }
        rows
    }

    /// Renders the header row, with a button for each sortable column.
    fn head(&self, sorting: &UseStateHandle<Option<Sorting>>) -> Html {
        let cells = self.columns.iter().enumerate().map(|(at, column)| {
            let own = sorting.filter(|sorting| sorting.column == at);
            let next = Sorting { column: at, is_reversed: own.is_some_and(|own| !own.is_reversed) };
            let Some(key) = column.key.as_ref() else {
                return html! { <th scope="col" class={column.class.clone()}>{ &column.title }</th> };
            };
            let falls = own.map(|own| own.is_reversed != matches!(key(0), Key::Number(_)));
            let sorting = sorting.setter();
            html! {
                <th scope="col" class={column.class.clone()}
                    aria-sort={falls.map(|falls| if falls { "descending" } else { "ascending" })}>
                    <button type="button" onclick={move |_| sorting.set(Some(next))}>{ &column.title }</button>
                </th>
            }
        });
        el("thead", "", [el("tr", "", cells.collect::<Vec<_>>())])
    }

    /// Renders one table row. `row` is its index in the data, and `place` is its zero-based
    /// position among the displayed rows.
    fn row(&self, row: usize, place: usize) -> Html {
        let cell = |column: &Column| html! { <td class={column.class.clone()}>{ (column.cell)(row) }</td> };
        html! { <tr key={place} aria-rowindex={(place + 2).to_string()}>{ for self.columns.iter().map(cell) }</tr> }
    }
}

/// A reference-counted table layout, for use as a component's property.
#[derive(Clone)]
struct SharedLayout(Rc<Layout>);

impl PartialEq for SharedLayout {
    fn eq(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

/// The column by which a table is sorted, and the direction.
#[derive(Clone, Copy, PartialEq)]
struct Sorting {
    column: usize,
    is_reversed: bool,
}

/// The Yew properties of the component that draws a table in the console.
#[derive(PartialEq, Properties)]
struct DrawnProps {
    layout: SharedLayout,
}

/// Renders the filtered and sorted table with its search field. A long table gets only the rows
/// near the viewport.
#[component]
fn Drawn(DrawnProps { layout }: &DrawnProps) -> Html {
    use_language();
    let wanted = use_state(String::new);
    let sorting = use_state(|| None);
    let rows = use_memo(
        (layout.clone(), (*wanted).clone(), *sorting),
        |(layout, wanted, sorting)| layout.0.filter_and_sort(wanted, *sorting),
    );
    let (node, (first, count)) = use_rows_in_sight();
    let layout = &layout.0;
    let is_long = rows.len() >= LONG_ROWS;
    let first = if is_long {
        first.min(rows.len().saturating_sub(count))
    } else {
        0
    };
    let end = if is_long {
        (first + count).min(rows.len())
    } else {
        rows.len()
    };

    let search = when(layout.search.is_some() && layout.rows > 0, || {
        let shown = format::count(rows.len() as i64);
        let total = format::count(layout.rows as i64);
        let share = when(rows.len() < layout.rows, || {
            muted(&t!("{total}개 중 {shown}개", "{shown} of {total}"))
        });
        let label = t!("{} 찾기", "Find in: {}", layout.label);
        fragment([
            Field::for_state(label, &wanted)
                .placeholder(t("이름으로 찾기", "Find by name"))
                .text(),
            share,
        ])
    });

    let gap = |rows: usize| {
        when(
            rows > 0,
            || html! { <tbody aria-hidden="true"><tr class="gap"><td height={(rows * ROW_PX).to_string()}/></tr></tbody> },
        )
    };
    let table = match (layout.rows, rows.len()) {
        (0, _) => layout.empty.clone(),
        (_, 0) => empty(t("검색 결과가 없습니다.", "Nothing matches."), None),
        _ => html! {
            <table class={is_long.then_some("long")} aria-label={layout.label.clone()}
                aria-rowcount={(rows.len() + 1).to_string()}>
                { layout.head(&sorting) }
                { gap(first) }
                <tbody>{ for (first..end).map(|place| layout.row(rows[place], place)) }</tbody>
                { gap(rows.len() - end) }
            </table>
        },
    };
    fragment([
        el("div", "table-tools", [search, layout.tools.clone()]),
        html! { <div class="table" ref={node}>{ table }</div> },
    ])
}

/// Tracks which rows of a table are near the viewport. Returns a reference to attach to the table,
/// and the first index and the number of the rows to draw.
#[hook]
fn use_rows_in_sight() -> (NodeRef, (usize, usize)) {
    let node = use_node_ref();
    let sight = use_state_eq(|| rows_in_sight(None));
    let table = node.clone();
    let setter = sight.setter();
    use_effect_with((), move |()| {
        let look = Closure::<dyn Fn()>::new(move || {
            setter.set(rows_in_sight(table.cast::<Element>().as_ref()));
        });
        const EVENTS: [&str; 2] = ["scroll", "resize"];

        // Captured, so that the scrolling of a dialog is heard too.
        for event in EVENTS {
            _ = window().add_event_listener_with_callback_and_bool(
                event,
                look.as_ref().unchecked_ref(),
                true,
            );
        }

        move || {
            for event in EVENTS {
                _ = window().remove_event_listener_with_callback_and_bool(
                    event,
                    look.as_ref().unchecked_ref(),
                    true,
                );
            }
        }
    });
    (node, *sight)
}

#[wasm_bindgen(raw_module = "./host.js")]
extern "C" {
    #[wasm_bindgen(js_name = pixelsAbove)]
    fn pixels_above(element: &Element) -> u32;
}

/// Returns the first index and the number of the rows that cover the viewport, with a margin.
fn rows_in_sight(table: Option<&Element>) -> (usize, usize) {
    let above = table.map_or(0, pixels_above) as usize / ROW_PX;
    let screen = window()
        .inner_height()
        .ok()
        .and_then(|height| height.as_f64())
        .unwrap_or(0.0) as usize;
    (
        (above / STEP_ROWS).saturating_sub(1) * STEP_ROWS,
        screen / ROW_PX + 3 * STEP_ROWS,
    )
}
