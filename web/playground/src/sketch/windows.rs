//! The records of `sim streams windows` on a time axis, and the windows of its store under them.

use ottla_streams::runtime::watch::Row;

use super::{Axis, Sheet, Sketch};
use crate::Machines;
use crate::headline::truncate_text;
use crate::streams::examples::{DAY_MS, event_time};
use crate::view::{self, View};

const WINDOWS_MAX: usize = 24;
/// Records of one instant that are drawn on top of each other.
const STACK_MAX: usize = 4;
/// The most rows for overlapping windows.
const ROWS_MAX: usize = 6;
const AXIS: i64 = 66;
const FIRST_ROW: i64 = 90;
const ROW: i64 = 24;
/// The session of a single record has no length, and still needs room for its count.
const BAR_MIN: i64 = 18;

/// Draws the input records of `sim streams windows` on a time axis, above the windows in its state
/// store. Returns `None` unless that example is the newest application and has records.
pub(crate) fn draw(world: &Machines, view: &View, sheet: Sheet) -> Option<Sketch> {
    let application = view
        .applications
        .first()
        .filter(|application| application.command.starts_with("sim streams windows"))?;
    let source = application.subtopologies.first()?.sources.first()?;
    let logs = view
        .topics
        .iter()
        .find(|topic| topic.name == *source)?
        .partitions
        .iter();
    let cells = logs
        .filter_map(|partition| partition.led())
        .flat_map(|log| &log.cells);
    let times: Vec<i64> = cells
        .map(|cell| event_time(cell.timestamp, &cell.value))
        .collect();
    let midnight = times.iter().max().map(|last| last - last % DAY_MS)?;
    let times: Vec<i64> = times.iter().map(|time| time - midnight).collect();
    let (kind, rows) = window_store_rows(world, &application.id);
    let windows = rows.iter().filter_map(|row| Some((row.window?, row)));
    let mut windows: Vec<_> = windows
        .map(|((from, to), row)| (from - midnight, to - midnight, row))
        .collect();
    windows.sort_by_key(|(from, to, _)| (*from, *to));

    let mut sketch = Sketch::for_sheet(sheet);
    let instants = || {
        windows
            .iter()
            .flat_map(|(from, to, _)| [*from, *to])
            .chain(times.iter().copied())
    };
    let axis = Axis::new(
        &sketch,
        instants().min()? - 1_000,
        instants().max()? + 1_000,
    );

    let has_keys = rows.iter().any(|row| row.key != rows[0].key);
    let mut ends: Vec<i64> = Vec::new();
    for (from, to, row) in windows {
        let left = axis.x(from);
        let right = axis.x(to);
        let width = (right - left).max(BAR_MIN);
        let left = (left + right - width) / 2;
        let at = ends
            .iter()
            .position(|end| *end <= left)
            .unwrap_or(ends.len());
        match ends.get_mut(at) {
            Some(end) => *end = left + width,
            None if at == ROWS_MAX => continue,
            None => ends.push(left + width),
        }

        let y = FIRST_ROW + ROW * at as i64;
        let count = view::text(&row.value);
        let key: String = if has_keys {
            view::text(&row.key).chars().take(1).collect()
        } else {
            String::new()
        };
        sketch.rect("window", [left, y, width, ROW - 4]);
        sketch.text(
            "news middle",
            left + width / 2,
            y + 15,
            format!("{key} {count}").trim(),
        );
    }

    sketch.height = FIRST_ROW + ROW * ends.len().max(1) as i64;

    let bars = std::mem::take(&mut sketch.shapes);
    for (at, time) in times.iter().enumerate() {
        let x = axis.x(*time);
        let below = times[..at].iter().filter(|other| *other == time).count();
        if below == 0 {
            sketch.path("guide", format!("M{x} {}V{}", FIRST_ROW - 4, sketch.height));
        }
        if below < STACK_MAX {
            sketch.dot("record", x, AXIS - 8 - 10 * below as i64);
        }
    }

    sketch.shapes.extend(bars);
    sketch.axis(axis, AXIS);
    let about = sheet.localize("레코드의 시각(초)", "by event time (s)");
    sketch.text(
        "dim",
        0,
        14,
        &format!("● {} {about}", truncate_text(source)),
    );
    sketch.text(
        "news end",
        sketch.width,
        14,
        &format!("{kind} {}", sheet.localize("윈도우", "window")),
    );
    Some(sketch)
}

/// Reads a Streams application's window store for the playground's diagram. Returns the store's
/// name and at most `WINDOWS_MAX` of its rows.
fn window_store_rows(world: &Machines, application: &str) -> (String, Vec<Row>) {
    let instances = world
        .programs()
        .filter_map(|(_, program)| program.job.instance());
    let threads = instances
        .filter(|instance| instance.application_id() == application)
        .flat_map(|instance| &instance.threads);
    let mut kind = String::new();
    let mut all = Vec::new();

    for thread in threads {
        for (task, _) in thread.tasks() {
            for (name, rows) in thread.rows(task) {
                name.clone_into(&mut kind);
                all.extend(rows.take(WINDOWS_MAX - all.len()).flatten());
            }
        }
    }
    (kind, all)
}
