//! The Streams tab: a partition is a column, and records pass downwards through topics and tasks.

use std::rc::Rc;

use yew::prelude::*;

use super::lane::{ring, tile};
use super::parts::{drawing, element, emits, label, path, rect, target, words};
use super::task::{Card, card, task};
use crate::caption::own_topics;
use crate::draw::{Hues, Px, fit, mono_width, shorten, text_width};
use crate::i18n::{Lang, t};
use crate::infra::document::set_variable;
use crate::layout::{NARROW, Room};
use crate::playground::{ApplicationView, Fate, Subject, SubtopologyView, View};
use crate::streams::{self, crossing, is_between, partitions, task_count};
use crate::wire::Line;

/// As in `streams.css`: the rows' names with the margins, and the gap between two columns.
const AROUND: f64 = 204.0;
const GAP: f64 = 22.0;
/// The margins alone, in a narrow room.
const MARGINS: f64 = 32.0;
/// Narrower columns wrap instead, without wires. The picture grows while they stay wide.
const COLUMN_MIN: f64 = 150.0;
const COLUMN_WIDE: f64 = 380.0;
/// The height of the word count example's picture.
const HEIGHT: f64 = 462.0;
/// The least height at which changelogs fit under the output topics.
const HIGH: f64 = 560.0;
const COLUMNS_MAX: usize = 24;
const HEAD: &str = "m-4-6l4 6 4-6";

/// The properties of the component that draws the playground's Kafka Streams diagram.
#[derive(Debug, Properties, PartialEq)]
pub struct StreamsProps {
    pub lang: Lang,
    pub view: Rc<View>,
    pub room: Room,
    pub hues: Rc<Hues>,
    pub on_select: Callback<Option<Subject>>,
}

/// Renders the Streams tab, with a diagram of each Streams application. If there is none, it shows
/// only the topics and a hint.
#[component]
pub fn Streams(props: &StreamsProps) -> Html {
    let StreamsProps {
        lang,
        ref view,
        ref room,
        ..
    } = *props;
    let sheet = StreamsDiagram::new(props);
    let mut parts: Vec<Html> = view
        .applications
        .iter()
        .map(|application| sheet.application(application))
        .collect();
    if parts.is_empty() {
        parts.extend(own_topics(view).map(|topic| sheet.topic(&topic.name, None)));
        parts.push(words("p", "vacant", lang.pick("애플리케이션을 실행하면 태스크와 저장소가 여기에 나옵니다. 명령은 help streams로 봅니다.", "Start an application to see its tasks and stores here. Type help streams for the commands.")));
    }

    // The keyboard scrolls only a picture that can have the focus.
    html! { <div class={classes!("streams", (room.width < NARROW).then_some("narrow"))} tabindex="0">{ for parts }</div> }
}

/// The Streams tab's properties and column widths, from which its diagram is drawn.
struct StreamsDiagram<'a> {
    props: &'a StreamsProps,
    width: f64,
    column: f64,
    wraps: bool,
}

impl<'a> StreamsDiagram<'a> {
    /// Lays out the Kafka Streams diagram for the available space, and sets the page's CSS
    /// variables for its zoom and columns.
    fn new(props: &'a StreamsProps) -> Self {
        let StreamsProps { view, room, .. } = props;
        let parts = view
            .applications
            .iter()
            .flat_map(|application| &application.subtopologies);
        let used = parts
            .flat_map(|subtopology| subtopology.sources.iter().chain(&subtopology.outputs))
            .map(|name| partitions(view, name));
        let count = used
            .max()
            .or(own_topics(view).map(|topic| topic.partitions.len()).max())
            .unwrap_or(1)
            .max(1) as f64;
        let zoom = (room.width / (AROUND + COLUMN_WIDE * count.max(2.0))).min(room.height / HEIGHT);
        let zoom =
            (zoom.clamp(1.0, if room.is_presented { 2.4 } else { 1.3 }) * 10.0).floor() / 10.0;
        let width = (room.width / zoom - if room.width < NARROW { MARGINS } else { AROUND })
            .max(COLUMN_MIN);
        let abreast = ((width + GAP) / (COLUMN_MIN + GAP)).floor().min(count);
        let column = ((width + GAP) / abreast - GAP).floor();
        set_variable("--zoom", &Px(zoom).to_string());
        set_variable(
            "--tracks",
            &format!("repeat({}, {}px)", Px(abreast), Px(column)),
        );

        Self {
            props,
            width,
            column,
            wraps: abreast < count,
        }
    }

    /// Renders the diagram of one Streams application, with the topics and tasks of each
    /// subtopology.
    fn application(&self, application: &ApplicationView) -> Html {
        let StreamsProps {
            lang,
            ref view,
            ref hues,
            ..
        } = *self.props;
        let mut rows = vec![words(
            "h3",
            if view.applications.len() > 1 {
                ""
            } else {
                "unseen"
            },
            &application.id,
        )];

        for (row, part) in application.subtopologies.iter().enumerate() {
            // A repartition topic stands right under the tasks that write it.
            for is_first in [true, false] {
                let sources = part
                    .sources
                    .iter()
                    .filter(|name| is_between(application, name) == is_first);
                rows.extend(sources.map(|name| self.topic(name, Some(part))));
            }

            let count = task_count(view, part);
            let name = format!("sub-topology {}", part.id);
            rows.push(self.arrows(count));
            rows.push(diagram_row(
                &name,
                lang.pick("파티션마다 태스크 하나", "a task per partition"),
                count,
                &|at| {
                    card(
                        lang,
                        self.instance_card(application, row, at),
                        task(lang, hues, part, at),
                    )
                },
            ));

            let (onward, results): (Vec<_>, Vec<_>) = part
                .outputs
                .iter()
                .partition(|name| is_between(application, name));
            if !results.is_empty() {
                rows.extend([self.arrows(count), self.results(&results)]);
            }
            rows.extend(onward.iter().map(|name| self.shuffle(part, name)));
        }
        element("section", "", rows)
    }

    /// Lays out the background box that shows which Streams instance runs a task. The task is
    /// number `at` of subtopology `row` in `application`. The box merges with neighbouring
    /// tasks on the same instance, and with adjacent rows that have the same assignment.
    fn instance_card(&self, application: &ApplicationView, row: usize, at: usize) -> Card {
        let owners = |row: usize| {
            Some(streams::owners(
                &self.props.view,
                application.subtopologies.get(row)?,
            ))
        };
        let here = owners(row).unwrap_or_default();
        let is_alike = |row: usize| owners(row).as_ref() == Some(&here);
        let is_shared = |other: usize| here.get(other) == here.get(at);
        let goes_on = [
            row > 0 && is_alike(row - 1),
            is_shared(at + 1),
            is_alike(row + 1),
            at > 0 && is_shared(at - 1),
        ];

        let instance = here.get(at).copied().flatten();
        let all = application
            .subtopologies
            .iter()
            .flat_map(|part| &part.tasks);
        let tasks = all.filter(|task| Some(task.instance) == instance).count();
        Card {
            instance,
            goes_on: goes_on.map(|goes_on| goes_on && !self.wraps),
            tasks,
        }
    }

    /// Draws a topic's partitions side by side, with the positions of the sub-topology that reads
    /// them, if given.
    fn topic(&self, name: &str, reader: Option<&SubtopologyView>) -> Html {
        let lang = self.props.lang;
        let count = partitions(&self.props.view, name);
        let (title, about) = if name.ends_with("-repartition") {
            (
                "repartition",
                t("키별로 모으는 토픽", "repartitions by key"),
            )
        } else {
            (name, t("토픽 · 파티션 {0}개", "topic · {0 partition}"))
        };
        diagram_row(title, &lang.fill(about, &[&count]), count, &|at| {
            let positions = reader.and_then(|part| streams::task(part, at)?.positions.as_ref());
            let next = positions.and_then(|all| all.iter().find(|(topic, _)| topic == name));
            self.draw_partition(name, at, self.column, next.map(|(_, next)| *next))
        })
    }

    /// Renders the diagram's row of output and changelog topics, side by side where there is room.
    fn results(&self, names: &[&String]) -> Html {
        let StreamsProps {
            lang,
            ref view,
            ref room,
            ..
        } = *self.props;
        let is_changelog = |name: &str| name.ends_with("-changelog");
        let are_halved = names.len() > 1 && self.column >= 2.0 * COLUMN_MIN;
        let is_low = !are_halved && !self.wraps && room.height < HIGH;
        let omits_changelogs = is_low && !names.iter().all(|name| is_changelog(name));
        let names: Vec<_> = names
            .iter()
            .filter(|name| !(omits_changelogs && is_changelog(name)))
            .collect();

        let width = if are_halved {
            (self.column - GAP) / 2.0
        } else {
            self.column
        };
        let count = names
            .iter()
            .map(|name| partitions(view, name))
            .max()
            .unwrap_or(0);
        let about = if names.iter().any(|name| is_changelog(name)) {
            lang.pick("changelog로 복구", "and the stores' changelog")
        } else {
            ""
        };
        diagram_row(lang.pick("결과", "Results"), about, count, &|at| {
            let lanes = names
                .iter()
                .filter(|name| at < partitions(view, name))
                .map(|name| {
                    let title = if is_changelog(name) {
                        "changelog"
                    } else {
                        name
                    };
                    let title = words(
                        "code",
                        "",
                        &shorten(title, (width / mono_width(1)) as usize),
                    );
                    element(
                        "div",
                        "",
                        vec![title, self.draw_partition(name, at, width, None)],
                    )
                });
            element("div", "results", lanes.collect())
        })
    }

    /// Draws the newest records of the partition with index `at` in a row, as many as fit `width`.
    /// `next` is the next offset that its Streams task will process, and the record before that is
    /// highlighted.
    fn draw_partition(&self, topic: &str, at: usize, width: f64, next: Option<i64>) -> Html {
        let StreamsProps {
            view,
            hues,
            on_select,
            ..
        } = self.props;
        let Some(log) =
            streams::topic(view, topic).and_then(|topic| topic.partitions.get(at)?.led())
        else {
            return Html::default();
        };

        let mut shown = Vec::new();
        let mut left = width - 36.0;
        for cell in log
            .cells
            .iter()
            .rev()
            .filter(|cell| !cell.is_marker() && cell.offset < log.high_watermark)
        {
            let text = match &cell.key {
                Some(key) if *key != cell.value => format!("{key} {}", cell.value),
                _ => cell.value.clone(),
            };
            let text = fit(&text, (width - 46.0).min(130.0)).to_owned();
            let wide = text_width(&text).max(mono_width(cell.offset.to_string().len())) + 6.0;
            left -= wide + 2.5;
            if left < 0.0 {
                break;
            }
            shown.push((cell, text, wide));
        }

        let last = shown
            .iter()
            .map(|(cell, ..)| cell.offset)
            .find(|offset| Some(*offset) < next);
        let mut cells = Vec::new();
        let mut x = 6.0;

        for (cell, text, wide) in shown.into_iter().rev() {
            let mut shapes = tile(cell.offset, &text, hues.hue(cell.key.as_deref()), wide);
            if last == Some(cell.offset) {
                shapes.push(ring(wide));
            }
            if log.fate(cell) == Some(Fate::Aborted) {
                shapes.push(path("strike", "M0 31L# 0", &[wide]));
            }

            let subject = Subject::Record {
                topic: topic.to_owned(),
                partition: at as i32,
                offset: cell.offset,
            };
            let shapes = vec![element("g", "cell", shapes)];
            cells.push(target(
                cell.offset as u64,
                Classes::new(),
                (x, 5.0),
                shapes,
                emits(on_select, Some(subject)),
            ));
            x += wide + 2.5;
        }

        let shapes = vec![
            rect("lane", [0.5, 0.5, width - 1.0, 40.0], 5.0),
            element("g", "", cells),
            path("hw", "M# 1v39", &[x]),
            label("strong end", width - 6.0, 25.0, &format!("P{at}")),
        ];
        drawing(Classes::new(), width, 41.0, shapes)
    }

    /// Returns the x coordinate of a column's centre.
    fn column_center(&self, column: usize) -> f64 {
        (self.column + GAP) * column as f64 + self.column / 2.0
    }

    /// Renders `shapes`, the lines that connect two rows of the diagram, as a full-width drawing.
    /// Renders nothing if the diagram's columns wrap onto several lines.
    fn wires(&self, height: f64, shapes: Vec<Html>) -> Html {
        if self.wraps {
            Html::default()
        } else {
            drawing(classes!("flow"), self.width, height, shapes)
        }
    }

    /// Draws a downward arrow in each of the first `count` columns.
    fn arrows(&self, count: usize) -> Html {
        self.wires(
            16.0,
            (0..count)
                .map(|at| path("rail", &format!("M# 0v15{HEAD}"), &[self.column_center(at)]))
                .collect(),
        )
    }

    /// Draws the lines from every task of `writer` to every partition of a repartition topic, and
    /// highlights the path of the newest record.
    fn shuffle(&self, writer: &SubtopologyView, topic: &str) -> Html {
        let view = &self.props.view;
        let way = |class, from: usize, to: usize| {
            let a = self.column_center(from);
            let b = self.column_center(to);
            path(
                class,
                &(Line(vec![(a, 0.0), (a, 21.0), (b, 21.0), (b, 37.0)]).path() + HEAD),
                &[],
            )
        };
        let mut shapes: Vec<Html> = (0..task_count(view, writer))
            .map(|from| way("rail", from, 0))
            .collect();
        shapes.extend((0..partitions(view, topic)).map(|to| way("rail", 0, to)));

        if let Some(record) = crossing(view, writer, topic) {
            let text = format!("{} → P{}", fit(record.key, 80.0), record.to);
            let x = self.column_center(record.from);
            let (class, x) = if x > self.width / 2.0 {
                ("news end", x - 8.0)
            } else {
                ("news", x + 8.0)
            };
            shapes.extend([
                way("trail", record.from, record.to),
                label(class, x, 15.0, &text),
            ]);
        }
        self.wires(38.0, shapes)
    }
}

/// Renders one row of the Streams diagram: `title`, the note `about`, and a cell for each of
/// `count` partitions. `part` renders a cell. Cells beyond `COLUMNS_MAX` are replaced by an
/// ellipsis.
fn diagram_row(title: &str, about: &str, count: usize, part: &dyn Fn(usize) -> Html) -> Html {
    let name = element(
        "p",
        "",
        vec![words("b", "", title), words("span", "", about)],
    );
    let more = (count > COLUMNS_MAX).then(|| words("p", "", "…"));
    element(
        "div",
        "tier",
        vec![
            name,
            element(
                "div",
                "",
                (0..count.min(COLUMNS_MAX)).map(part).chain(more).collect(),
            ),
        ],
    )
}
