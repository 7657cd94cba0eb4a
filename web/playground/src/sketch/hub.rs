//! The links between a topic's sources and stores: N × M without Kafka, and N + M with it.

use super::{Sheet, Sketch};
use crate::View;
use crate::observations::Focus;
use crate::shell::Terminal;

const SHOWN_MAX: usize = 4;
const NAME_LETTERS: usize = 9;
const BOX_WIDTH: i64 = 78;
const BOX_HEIGHT: i64 = 26;
const ROW: i64 = 44;
/// The height of a half's title.
const TOP: i64 = 28;
const GAP: i64 = 36;

/// A group that reads the topic.
struct Store {
    name: String,
    is_up: bool,
    lag: i64,
}

/// One half of the picture, with the sources at its left edge and the stores at its right.
#[derive(Clone, Copy)]
struct Half {
    x: i64,
    y: i64,
    width: i64,
    rows: i64,
}

/// Returns the names of the producers that write to a topic.
pub(crate) fn sources(terminals: &[Terminal], topic: &str) -> Vec<String> {
    let writers = terminals.iter().filter(|terminal| {
        terminal
            .running()
            .is_some_and(|program| program.contains("producer"))
            && terminal.option("--topic").as_deref() == Some(topic)
    });
    writers
        .map(|terminal| {
            terminal
                .option("client.id")
                .unwrap_or_else(|| "producer".to_owned())
        })
        .collect()
}

fn stores(view: &View, topic: &str) -> Vec<Store> {
    let stores = view.groups.iter().filter_map(|group| {
        let is_up = group
            .members
            .iter()
            .flat_map(|member| &member.partitions)
            .any(|(of, _)| of == topic);
        let lags: Vec<_> = group
            .offsets
            .iter()
            .filter(|offset| offset.topic == topic)
            .map(|offset| offset.lag)
            .collect();
        (is_up || !lags.is_empty()).then(|| Store {
            name: group.id.clone(),
            is_up,
            lag: lags.iter().sum(),
        })
    });
    stores.take(SHOWN_MAX).collect()
}

pub(super) fn draw(
    terminals: &[Terminal],
    view: &View,
    focus: &Focus,
    sheet: Sheet,
) -> Option<Sketch> {
    let Focus::Hub(topic) = focus else {
        return None;
    };
    let mut sources = sources(terminals, topic);
    sources.truncate(SHOWN_MAX);

    let stores = stores(view, topic);
    let n = sources.len();
    let m = stores.len();

    let mut sketch = Sketch::for_sheet(sheet);
    let rows = n.max(m).max(1) as i64;
    let height = TOP + rows * ROW;
    let (direct, hub) = if sketch.is_wide() {
        let width = (sketch.width - GAP) * 9 / 20;
        (
            Half {
                x: 1,
                y: 0,
                width,
                rows,
            },
            Half {
                x: width + GAP,
                y: 0,
                width: sketch.width - width - GAP - 1,
                rows,
            },
        )
    } else {
        let width = sketch.width - 2;
        (
            Half {
                x: 1,
                y: height,
                width,
                rows,
            },
            Half {
                x: 1,
                y: 0,
                width,
                rows,
            },
        )
    };

    sketch.height = direct.y + height;

    let title = sheet.localize("Kafka가 없다면(모형)", "Without Kafka (a model)");
    sketch.text(
        "dim",
        direct.x,
        direct.y + 16,
        &format!("{title}: {n} × {m} = {}", n * m),
    );

    for source in 0..n {
        for (at, store) in stores.iter().enumerate() {
            link(
                &mut sketch,
                store.is_up,
                direct.source_end(source, n),
                direct.store_end(at, m),
            );
        }
    }

    let is_blocked = stores.iter().any(|store| !store.is_up);
    direct.draw_ends(
        &mut sketch,
        &sources,
        &stores,
        is_blocked.then(|| sheet.localize("막힘", "blocked")),
    );

    let title = sheet.localize("Kafka를 거치면", "Through Kafka");
    sketch.text(
        "strong",
        hub.x,
        hub.y + 16,
        &format!("{title}: {n} + {m} = {}", n + m),
    );

    let x = hub.x + hub.width / 2;
    let y = hub.middle(0, 1);
    for source in 0..n {
        link(
            &mut sketch,
            true,
            hub.source_end(source, n),
            (x - BOX_WIDTH / 2, y),
        );
    }

    for (at, store) in stores.iter().enumerate() {
        link(
            &mut sketch,
            store.is_up,
            (x + BOX_WIDTH / 2, y),
            hub.store_end(at, m),
        );

        if store.lag > 1 || !store.is_up {
            let lag = format!("{} {}", sheet.localize("랙", "lag"), store.lag);
            let (left, y) = hub.store_end(at, m);
            sketch.text(
                "fault middle",
                left + BOX_WIDTH / 2,
                y + BOX_HEIGHT / 2 + 14,
                &lag,
            );
        }
    }

    hub.draw_ends(&mut sketch, &sources, &stores, None);
    named_box(&mut sketch, "window", x - BOX_WIDTH / 2, y, topic);
    let logs = view
        .topics
        .iter()
        .filter(|shown| shown.name == *topic)
        .flat_map(|topic| &topic.partitions);
    let records: i64 = logs
        .filter_map(|partition| Some(partition.led()?.log_end_offset))
        .sum();
    let kept = format!("{} {records}", sheet.localize("레코드", "records:"));
    sketch.text("news middle", x, y + BOX_HEIGHT / 2 + 14, &kept);
    Some(sketch)
}

impl Half {
    /// Returns the height of the middle of box `at`, in a column of `count`.
    fn middle(self, at: usize, count: usize) -> i64 {
        self.y + TOP + BOX_HEIGHT / 2 + (self.rows - count as i64) * ROW / 2 + at as i64 * ROW
    }

    fn source_end(self, at: usize, count: usize) -> (i64, i64) {
        (self.x + BOX_WIDTH, self.middle(at, count))
    }

    fn store_end(self, at: usize, count: usize) -> (i64, i64) {
        (self.x + self.width - BOX_WIDTH, self.middle(at, count))
    }

    /// Draws the sources, each with the `fault` that it has, and the stores.
    fn draw_ends(
        self,
        sketch: &mut Sketch,
        sources: &[String],
        stores: &[Store],
        fault: Option<&str>,
    ) {
        for (at, source) in sources.iter().enumerate() {
            let y = self.middle(at, sources.len());
            named_box(
                sketch,
                if fault.is_some() {
                    "overrun"
                } else {
                    "machine"
                },
                self.x,
                y,
                source,
            );

            if let Some(fault) = fault {
                sketch.text(
                    "fault middle",
                    self.x + BOX_WIDTH / 2,
                    y + BOX_HEIGHT / 2 + 14,
                    fault,
                );
            }
        }

        for (at, store) in stores.iter().enumerate() {
            let class = if store.is_up { "machine" } else { "overrun" };
            let (x, y) = self.store_end(at, stores.len());
            named_box(sketch, class, x, y, &store.name);
        }
    }
}

fn link(sketch: &mut Sketch, is_up: bool, from: (i64, i64), to: (i64, i64)) {
    sketch.path(
        if is_up { "axis" } else { "broken-link" },
        format!("M{} {}L{} {}", from.0, from.1, to.0, to.1),
    );
}

/// Draws a box whose left edge has its middle at `(x, y)`.
fn named_box(sketch: &mut Sketch, class: &str, x: i64, y: i64, name: &str) {
    sketch.rect(class, [x, y - BOX_HEIGHT / 2, BOX_WIDTH, BOX_HEIGHT]);
    sketch.text(
        "middle",
        x + BOX_WIDTH / 2,
        y + 5,
        &name.chars().take(NAME_LETTERS).collect::<String>(),
    );
}
