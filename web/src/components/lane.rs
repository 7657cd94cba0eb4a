//! One replica of a partition: its records as cells, its watermarks, and its readers.

use yew::prelude::*;

use super::cluster::Row;
use super::parts::{drawing, element, emits, group, label, path, rect, target};
use crate::draw::{
    Labels, Lane, Missing, Scale, Strip, fit, format_key_value, letters, mono_width, shows_value,
    text_width,
};
use crate::i18n::{shared, t};
use crate::playground::{CellView, Fate, ReplicaView, Subject};

/// Room for the broker's name left of a lane, where replicas are stacked.
pub const GUTTER: f64 = 66.0;
const TITLE: f64 = 19.0;
const LANE: f64 = 72.0;
const CELL_TOP: f64 = 17.0;
/// The upper edge of the flags, and the base line of the labels beside them.
const FLAG: f64 = 55.0;
const FOOT: f64 = 64.5;
pub const HUES: [&str; 8] = ["k0", "k1", "k2", "k3", "k4", "k5", "k6", "k7"];
const LETTERS: [&str; 8] = [
    "letter",
    "letter on1",
    "letter on2",
    "letter on3",
    "letter on4",
    "letter on5",
    "letter on6",
    "letter on7",
];

/// The data for drawing one replica's log in the cluster diagram, such as its position, its scale
/// and whether it leads.
struct Replica<'a> {
    row: &'a Row,
    log: &'a ReplicaView,
    scale: &'a Scale,
    lane: Lane,
    leads: bool,
    is_out: bool,
}

/// Draws one replica's log in its partition's row of the cluster diagram.
pub fn replica(row: &Row, log: &ReplicaView, scale: &Scale) -> Html {
    let leads = row.partition.leader == log.broker;
    let is_out = !row.partition.isr.contains(&log.broker);
    let replica = Replica {
        row,
        log,
        scale,
        lane: Lane::new(log, scale, &row.hues),
        leads,
        is_out,
    };
    let is_plain = replica.lane.ghosts.is_empty() && replica.highlight().is_empty();
    let is_bar = row.is_stacked && !leads && row.partition.leader >= 0 && is_plain;
    let (height, shapes) = if row.is_folded || is_bar {
        (21.0, replica.draw_compact())
    } else {
        (LANE + 2.0, replica.draw_full())
    };

    let (x, y, title) = match (row.is_stacked, row.is_folded) {
        (true, _) => (GUTTER, 1.0, replica.name(height)),
        (false, true) => (0.0, 4.0, Vec::new()),
        (false, false) => (0.0, TITLE, replica.title()),
    };
    let standing = if leads {
        "leads"
    } else if is_out {
        "out"
    } else {
        "follows"
    };

    let is_fresh = leads && row.former_leader.is_some();
    let class = classes!(
        "row",
        standing,
        row.down.contains(&log.broker).then_some("gone"),
        is_fresh.then_some("fresh")
    );
    drawing(
        class,
        x + row.width,
        y + height,
        vec![element("g", "", title), group("", x, y, shapes)],
    )
}

/// Draws a committed record as a small box with its offset above `text`. `hue` is the index of the
/// colour for the record's key.
pub fn tile(offset: i64, text: &str, hue: usize, width: f64) -> Vec<Html> {
    vec![
        rect("box", [0.0, 0.0, width, 31.0], 3.0),
        path(
            HUES[hue],
            "M.5 15.5h#v12.5q0 2.5-2.5 2.5H3q-2.5 0-2.5-2.5z",
            &[width - 1.0],
        ),
        label("offset", width / 2.0, 12.5, &offset.to_string()),
        label(LETTERS[hue], width / 2.0, 27.5, text),
    ]
}

/// Draws the outline that highlights a record's cell.
pub fn ring(width: f64) -> Html {
    rect("ring", [0.0, 0.0, width, 31.0], 3.0)
}

/// Returns the text in a record's cell: as much of its value as fits `width`, or else an
/// abbreviation of its key.
pub fn cell_text(record: &CellView, width: f64) -> String {
    if shows_value(record) && !record.value.is_empty() {
        fit(&record.value, width - 2.0).to_owned()
    } else {
        letters(record.key.as_deref())
    }
}

/// Draws the `L` badge that marks a leader.
fn badge(class: &'static str, x: f64, y: f64) -> Html {
    group(
        class,
        x,
        y,
        vec![
            rect("", [0.5, 0.5, 14.0, 14.0], 3.0),
            label("", 7.5, 12.0, "L"),
        ],
    )
}

impl Replica<'_> {
    /// Draws the line above a replica's log: its role, leader epoch and log end offset. Words that
    /// do not fit are left out, while the offset stays.
    fn title(&self) -> Vec<Html> {
        let Row {
            lang,
            width,
            former_leader,
            ref partition,
            ..
        } = *self.row;
        let end = format!("LEO {}", self.log.log_end_offset);
        let has_led = former_leader == Some(self.log.broker);
        let mut shapes = vec![label("number end dim detail", width, 13.5, &end)];
        let mut x = 0.0;

        if self.leads || has_led {
            shapes.push(badge(
                if self.leads { "badge" } else { "badge former" },
                0.0,
                1.5,
            ));
            x += 20.0;
        }

        let mut write = |class, text: &str| {
            if x + text_width(text) <= width - mono_width(end.len()) {
                shapes.push(label(class, x, 13.5, text));
            }
            x += text_width(text) + 3.0;
        };
        if self.is_out {
            write("fault", "ISR✕");
        }

        let epoch = partition.leader_epoch;
        match (self.leads, former_leader) {
            (true, Some(_)) => {
                write("strong", lang.text(shared::LEADER));
                write("news", &format!("epoch {} → {epoch}", epoch - 1));
            }
            (true, None) => {
                write("strong", lang.text(shared::LEADER));
                write("dim detail", &format!("epoch {epoch}"));
            }
            (false, _) => write(
                "dim",
                lang.text(if has_led {
                    t("이전 리더", "former leader")
                } else {
                    shared::FOLLOWER
                }),
            ),
        }
        shapes
    }

    /// Draws the broker's name to the left of the replica, for the layout that shows replicas one
    /// above another. Adds the leader or out-of-ISR mark if `height` leaves room.
    fn name(&self, height: f64) -> Vec<Html> {
        let mut shapes = vec![label(
            "owner",
            0.0,
            15.0,
            &self.row.lang.broker(self.log.broker),
        )];

        if height > LANE {
            if self.leads {
                shapes.push(badge("badge", 0.0, 24.0));
            }
            if self.is_out {
                shapes.push(label("fault", 0.0, 36.0, "ISR✕"));
            }
        }
        shapes
    }

    /// Draws the box around a replica's row of records, hatched if the replica is outside the ISR.
    fn frame(&self, height: f64) -> Html {
        let width = self.row.width;
        let mut data = String::new();
        let mut numbers = Vec::new();
        let mut x = 9.0;
        while self.is_out && x < width + height - 6.0 {
            let top = f64::min(x - 1.0, width - 1.0);
            let low = f64::max(x - height + 1.0, 1.0);
            data.push_str("M# #L# #");
            numbers.extend([top, x - top, low, x - low]);
            x += 9.0;
        }

        element(
            "g",
            "",
            vec![
                rect("lane", [0.0, 0.0, width, height], 5.0),
                path("hatch", &data, &numbers),
            ],
        )
    }

    /// Draws the replica as a compact bar, with its records as coloured marks without offsets.
    fn draw_compact(&self) -> Vec<Html> {
        let Row {
            lang,
            width,
            ref hues,
            ref down,
            ..
        } = *self.row;
        let mut shapes = vec![
            self.frame(18.0),
            path("hw", "M# 0v18", &[self.lane.high_watermark_x]),
        ];
        for (x, cell) in &self.lane.cells {
            shapes.push(rect(
                HUES[hues.hue(cell.key.as_deref())],
                [*x, 5.0, self.scale.cell, 8.0],
                1.5,
            ));
        }

        shapes.push(if down.contains(&self.log.broker) {
            label(
                "fault end halo",
                width - 6.0,
                13.5,
                lang.text(shared::BROKER_DOWN),
            )
        } else {
            label(
                "number end dim halo",
                width - 6.0,
                13.5,
                &self.log.log_end_offset.to_string(),
            )
        });
        if self.leads {
            shapes.push(badge("badge", 0.0, 1.5));
        }
        shapes
    }

    /// Draws the replica at full size, with its records, watermarks and labels.
    fn draw_full(&self) -> Vec<Html> {
        let lane = &self.lane;
        let cell = self.scale.cell;
        let cells = lane
            .cells
            .iter()
            .map(|(x, record)| self.cell(*x, record))
            .collect();
        let frame = self.frame(LANE);
        let cells = element("g", "", cells);
        let mut shapes = vec![
            frame,
            cells,
            self.cleanup(),
            self.transactions(),
            self.offset_marks(),
        ];

        let mut labels = Labels::new(self.row.width - 3.0);
        labels.block(lane.high_watermark_x - 2.0, lane.high_watermark_x + 2.0);

        for (x, record) in &lane.ghosts {
            shapes.push(group(
                "ghost",
                *x,
                CELL_TOP,
                vec![
                    rect("", [0.0, 0.0, cell, 31.0], 3.0),
                    path("", "M0 0L# 31M0 31L# 0", &[cell, cell]),
                    label("offset", cell / 2.0, 12.5, &record.offset.to_string()),
                    label("letter", cell / 2.0, 27.5, fit(&record.value, cell - 2.0)),
                ],
            ));
        }

        if let Some((x, _)) = lane.ghosts.first() {
            let text = self.row.lang.text(shared::LOST_RECORD);
            let edges = [
                x + 5.0,
                lane.high_watermark_x + 8.0,
                x - 8.0 - text_width(text),
            ];
            shapes.extend(
                labels
                    .place(text_width(text), &edges)
                    .map(|x| label("fault halo", x, FOOT + 1.0, text)),
            );
        } else if self.leads && self.log.log_end_offset == 0 {
            let empty = self.row.lang.pick("비어 있음", "empty");
            shapes.push(label("dim", lane.log_end_x + 10.0, CELL_TOP + 20.0, empty));
        }

        if let Some(x) = lane.last_stable_x {
            let text = format!("LSO {}", self.log.last_stable_offset);
            let width = mono_width(text.len());
            let at = labels.place(
                width,
                &[x + 13.0, x - 13.0 - width, lane.high_watermark_x + 13.0],
            );
            shapes.extend(at.map(|x| label("number dim", x, FOOT, &text)));
        }

        if self.leads {
            shapes.push(self.flags(&mut labels));
        }

        let highlight = self
            .highlight()
            .iter()
            .copied()
            .filter(|offset| self.scale.shows(*offset))
            .min();
        let highlight = highlight.map(|offset| (offset, &self.row.highlight.mark));
        let own = if self.leads {
            &self.row.log.labels[..]
        } else {
            &[]
        };
        let own = own.iter().map(|(offset, text)| (*offset, text));

        for (offset, text) in highlight
            .into_iter()
            .chain(own)
            .filter(|(offset, _)| self.scale.shows(*offset))
        {
            let x = self.scale.boundary(offset);
            let end = lane.high_watermark_x;
            let width = text_width(text);
            let edges = [
                x + 6.0,
                (x + cell).min(end - 6.0) - width,
                (x + end - width) / 2.0,
                end + 8.0,
            ];
            let class = if highlight == Some((offset, text)) {
                "news halo"
            } else {
                "dim halo"
            };
            shapes.extend(
                labels
                    .place(width, &edges)
                    .map(|x| label(class, x, FOOT + 1.0, text)),
            );
        }

        shapes.extend(
            lane.strip
                .as_ref()
                .map(|strip| condensed_records(strip, &mut labels)),
        );
        shapes.extend(lane.missing.map(draw_replica_lag));
        shapes
    }

    /// Returns the offsets to highlight in this replica's log, because the diagram's caption refers
    /// to them.
    fn highlight(&self) -> &[i64] {
        if self.row.highlight.broker == self.log.broker {
            &self.row.highlight.offsets
        } else {
            &[]
        }
    }

    /// Draws the effects of log cleanup: an outline for each removed record, and a bracket over
    /// each of the leader's segments.
    fn cleanup(&self) -> Html {
        let Replica { log, scale, .. } = self;
        let gone = &self.row.log;
        let mut shapes = Vec::new();
        for offset in gone
            .gaps
            .iter()
            .filter(|offset| scale.shows(**offset) && **offset < log.log_end_offset)
        {
            let parts = vec![
                rect("outline", [0.0, 0.0, scale.cell, 31.0], 3.0),
                label("offset dim", scale.cell / 2.0, 12.5, &offset.to_string()),
                path("outline", "M# 18l8 8m0-8l-8 8", &[scale.cell / 2.0 - 4.0]),
            ];
            // Each replica is cleaned in its own time.
            if log.cells.iter().all(|cell| cell.offset != *offset) {
                shapes.push(group(
                    "removed",
                    scale.boundary(*offset) + 1.5,
                    CELL_TOP,
                    parts,
                ));
            }
        }

        let ends = gone.segments.iter().skip(1).chain([&log.log_end_offset]);
        for (base, end) in gone
            .segments
            .iter()
            .zip(ends)
            .filter(|(_, end)| self.leads && scale.shows(**end - 1))
        {
            let from = scale.boundary(*base.max(&log.log_start_offset));
            let to = scale.boundary(*end);
            let class = if *end == log.log_end_offset {
                "segment active"
            } else {
                "segment"
            };

            if from < to {
                shapes.push(self.bracket(
                    class,
                    from + 1.5,
                    to - 1.0,
                    self.row.lang.pick("세그먼트", "segment"),
                ));
            }
        }
        element("g", "", shapes)
    }

    /// Draws one record of the replica's log as a box at `x`, or as a diamond if it is a
    /// transaction marker.
    fn cell(&self, x: f64, record: &CellView) -> Html {
        let row = self.row;
        let width = self.scale.cell;
        let offset = record.offset;
        let hue = row.hues.hue(record.key.as_deref());
        let is_committed = offset < self.log.high_watermark;
        let is_tombstone = row.log.tombstones.contains(&offset);
        let text = match self.scale.shows_pairs && !shows_value(record) {
            true => format_key_value(record, is_tombstone),
            false if is_tombstone => "∅".to_owned(),
            false => cell_text(record, width),
        };
        let subject = Some(Subject::Record {
            topic: row.topic.clone(),
            partition: row.partition.index,
            offset,
        });

        let mut shapes = if is_committed {
            tile(offset, &text, hue, width)
        } else {
            vec![
                rect("box", [0.0, 0.0, width, 31.0], 3.0),
                path(HUES[hue], "M2 28h#v2H2z", &[width - 4.0]),
                label("offset", width / 2.0, 12.5, &offset.to_string()),
                label("letter", width / 2.0, 26.0, &text),
            ]
        };
        let is_asked_about = row.ringed_from.is_some_and(|first| offset >= first);
        if is_asked_about || row.selected == subject {
            shapes.push(ring(width));
        }

        if self.highlight().contains(&offset) {
            shapes.push(rect("told", [0.0, 0.0, width, 31.0], 3.0));
        }

        let is_aborted = self.log.fate(record) == Some(Fate::Aborted);
        let cell = match (record.is_marker(), is_aborted) {
            (true, _) => {
                let letter = label(
                    "letter",
                    width / 2.0,
                    20.0,
                    if is_aborted { "A" } else { "C" },
                );
                element(
                    "g",
                    "cell marker",
                    vec![
                        path("", "M# 2.5l13 13-13 13-13-13z", &[width / 2.0]),
                        letter,
                    ],
                )
            }
            (false, true) => element(
                "g",
                "cell aborted",
                [shapes, vec![path("strike", "M0 31L# 0", &[width])]].concat(),
            ),
            _ if is_tombstone && is_committed => element("g", "cell tombstone", shapes),
            (false, false) => element(
                "g",
                if is_committed {
                    "cell"
                } else {
                    "cell uncommitted"
                },
                shapes,
            ),
        };

        target(
            offset as u64,
            classes!("place"),
            (x, CELL_TOP),
            vec![cell],
            emits(&row.on_select, subject),
        )
    }

    /// Returns the high watermark's label: its left edge relative to the watermark's line, its
    /// width and its text.
    fn watermark_label(&self) -> (f64, f64, String) {
        let number = self.log.high_watermark;
        let text = if self.leads {
            format!("HW {number}")
        } else {
            number.to_string()
        };
        let width = 9.0 + mono_width(text.len());
        (
            if self.lane.high_watermark_x + width > self.row.width {
                1.0 - width
            } else {
                -1.0
            },
            width,
            text,
        )
    }

    /// Draws the marks of the high watermark, the log end and the last stable offset. Followers
    /// show the watermark that they know.
    fn offset_marks(&self) -> Html {
        let x = self.lane.high_watermark_x;
        let (left, width, text) = self.watermark_label();
        let tag = group(
            "hw-tag",
            left,
            0.0,
            vec![
                rect("", [0.0, 0.0, width, 15.0], 2.0),
                label("", width / 2.0, 12.0, &text),
            ],
        );
        let mut shapes = vec![
            group("place", x, 0.0, vec![path("hw", "M0 0V#", &[LANE]), tag]),
            group(
                "place",
                self.lane.log_end_x,
                0.0,
                vec![path("caret", "M0 48l5 6h-10z", &[])],
            ),
        ];

        shapes.extend(
            self.lane
                .last_stable_x
                .map(|x| path("lso", "M# 0V#", &[x, LANE])),
        );
        element("g", "", shapes)
    }

    /// Draws a bracket over each transaction's records. Where there is room, it is labelled open,
    /// committed or aborted.
    fn transactions(&self) -> Html {
        let producer = |cell: &CellView| {
            cell.transactional
                .map(|transactional| transactional.producer_id)
        };
        let runs = self
            .lane
            .cells
            .chunk_by(|(_, one), (_, next)| !one.is_marker() && producer(one) == producer(next));
        let bracket = |run: &[(f64, CellView)]| {
            let (from, first) = run.first()?;
            let to = run.last()?.0 + self.scale.cell;
            let (class, text) = match self.log.fate(first)? {
                Fate::Open => ("transaction open", t("아직 열림", "open")),
                Fate::Committed => ("transaction", t("커밋됨", "committed")),
                Fate::Aborted => ("transaction", t("abort됨", "aborted")),
            };
            Some(self.bracket(class, *from, to, self.row.lang.text(text)))
        };
        element("g", "", runs.filter_map(bracket).collect())
    }

    /// Draws a bracket over a run of records in a replica's diagram, between the x positions `from`
    /// and `to`. It is labelled with `text` if there is room.
    fn bracket(&self, class: &'static str, from: f64, to: f64, text: &str) -> Html {
        let (tag_left, tag_width, _) = self.watermark_label();
        let tag_x = self.lane.high_watermark_x + tag_left;
        let end = from + 5.0 + text_width(text);
        let has_room = end <= to && (end <= tag_x || from >= tag_x + tag_width);
        let gap = if has_room { end - from - 3.0 } else { 0.0 };
        let mut shapes = vec![path("", "M# 15V9h2m# 0H#v6", &[from + 1.0, gap, to - 1.0])];
        if has_room {
            shapes.push(label("", from + 5.0, 13.5, text));
        }
        element("g", class, shapes)
    }

    /// Draws the consumers' offsets as flags: committed offsets are filled and point left,
    /// positions are hollow and point right.
    fn flags(&self, labels: &mut Labels) -> Html {
        let x_of = |offset: Option<i64>| offset.map(|offset| self.scale.boundary(offset));
        let mut shapes = Vec::new();
        for flag in &self.row.readers {
            if let Some(x) = x_of(flag.committed) {
                shapes.push(path(
                    "banner",
                    "M# #v13m0-13h-10l3 3.5-3 3.5h10",
                    &[x, FLAG],
                ));
                shapes.push(path(
                    "bracket",
                    "M# #H#",
                    &[x, FLAG + 13.0, self.lane.high_watermark_x],
                ));
                labels.block(x - 11.0, x + 1.0);
            }

            if let Some(x) = x_of(flag.position)
                && flag.position != flag.committed
            {
                shapes.push(path(
                    "hollow",
                    "M# #v13m0-13h10l-3 3.5 3 3.5h-10",
                    &[x, FLAG],
                ));
                shapes.extend(
                    x_of(flag.first).map(|first| path("bracket", "M# #v13H#", &[first, FLAG, x])),
                );
                labels.block(x - 1.0, x + 11.0);
            }
        }

        for flag in &self.row.readers {
            let Some(x) = x_of(flag.committed.or(flag.first).or(flag.position)) else {
                continue;
            };
            let lag = format!("{} {}", self.row.lang.text(shared::LAG), flag.lag);
            let end = self.lane.high_watermark_x;
            if flag.lag > 0 {
                let edges = [end + 15.0, end + 5.0, end - 5.0 - text_width(&lag)];
                shapes.extend(
                    labels
                        .place(text_width(&lag), &edges)
                        .map(|x| label("group lag", x, FOOT, &lag)),
                );
            }

            let name = crate::clients::translated(self.row.lang, &flag.name);
            let width = text_width(&name);
            let at = labels.place(width, &[x - 13.0 - width, x + 5.0, x + 13.0]);
            shapes.extend(at.map(|x| label("group", x, FOOT, &name)));
        }
        element("g", "flag", shapes)
    }
}

/// Draws a replica's lag: a line over the offsets that it has yet to fetch, labelled with how many
/// there are.
fn draw_replica_lag(
    Missing {
        from_x,
        to_x,
        count,
    }: Missing,
) -> Html {
    let text = format!("−{count}");
    let from = from_x + 5.0;
    let width = 8.0 + mono_width(text.chars().count());
    let x = ((from + to_x - width) / 2.0).max(from);
    group(
        "gap",
        0.0,
        CELL_TOP + 15.0,
        vec![
            path("", "M# 0H#", &[from, to_x]),
            rect("", [x, -9.0, width, 18.0], 3.0),
            label("", x + width / 2.0, 4.5, &text),
        ],
    )
}

/// Draws a range of records condensed into thin coloured bars, labelled with their offsets.
fn condensed_records(strip: &Strip, labels: &mut Labels) -> Html {
    let pitch = 22.0 / strip.bars.len() as f64;
    let mut shapes = vec![rect("well", [6.0, CELL_TOP, 26.0, 31.0], 3.0)];
    for (at, hue) in strip.bars.iter().enumerate() {
        shapes.push(rect(
            HUES[*hue],
            [8.0 + pitch * at as f64, CELL_TOP + 4.0, pitch - 0.7, 23.0],
            0.0,
        ));
    }

    let range = if strip.first == strip.last {
        strip.first.to_string()
    } else {
        format!("{}–{}", strip.first, strip.last)
    };
    shapes.extend(
        labels
            .place(text_width(&range), &[6.0])
            .map(|x| label("dim", x, FOOT, &range)),
    );
    element("g", "strip", shapes)
}
