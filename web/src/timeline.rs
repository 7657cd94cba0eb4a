//! Where moments stand on a timeline, and which of them have room for their names.

use crate::caption::wording;
use crate::draw::{Labels, shorten, text_width};
use crate::i18n::{Lang, shared, t};
use crate::playground::{Event, Moment, MomentKind, TimelineView};

/// The shortest span of a timeline, in virtual µs, so that its first seconds do not rush by.
const SPAN_US_MIN: f64 = 30e6;
/// A longer time without moments is folded to this length.
const QUIET_US: u64 = 6_000_000;
/// Crowded moments are drawn this far apart.
const APART_US: u64 = 1_500_000;
/// Half of the playhead's width, px: the ends of the scale.
pub const EDGE: f64 = 7.0;
/// Marks closer than this are merged, in px.
const MARK_GAP: f64 = 8.0;
/// A fold needs that much room for its length in words, px.
const FOLD_MIN: f64 = 76.0;
/// Folds keep that room on a long timeline, until they take this share of it.
const FOLDS_SHARE_MAX: f64 = 0.5;
/// Letters of a name.
const NAME_MAX: usize = 26;
/// The end of a program after `kill -9`.
const KILLED: &str = "exit code 137";

/// The mapping of virtual time to positions on the timeline: linear between two events, and
/// compressed where nothing happens.
#[derive(Clone, Debug, PartialEq)]
pub struct Scale {
    /// Instants and their places, in order.
    knots: Vec<(u64, f64)>,
    width: f64,
}

/// A period without events, which the timeline draws compressed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Fold {
    /// Its middle.
    pub x: f64,
    /// Its length, if there is room to name it.
    pub seconds: Option<u64>,
}

/// An event's symbol on the timeline, with its position and any label.
#[derive(Clone, Debug, PartialEq)]
pub struct Mark {
    pub x: f64,
    pub kind: MomentKind,
    /// The middle of its name, and the name, if there is room for it.
    pub name: Option<(f64, String)>,
}

impl Scale {
    /// Builds the scale of a timeline that has run to `now_us`, for a width of `width` px.
    pub fn new(timeline: &TimelineView, now_us: u64, width: f64) -> Self {
        // Each stretch has its end, and its length unless it is folded.
        let mut last_us = timeline.begins_us;
        let mut stretches = Vec::new();
        let moments = timeline
            .moments
            .iter()
            .map(|moment| (moment.at_us, APART_US));
        for (at_us, apart_us) in moments.chain([(timeline.ends_us.max(now_us), 0)]) {
            if at_us > last_us {
                let length_us = (at_us - last_us).max(apart_us);
                stretches.push((at_us, (length_us <= QUIET_US).then_some(length_us as f64)));
                last_us = at_us;
            }
        }

        let even_us: f64 = stretches
            .iter()
            .filter_map(|(_, length_us)| *length_us)
            .sum();
        let folds = stretches
            .iter()
            .filter(|(_, length_us)| length_us.is_none())
            .count() as f64;

        // A tenth stays free for the future.
        let room = (width - 2.0 * EDGE) / 1.1;
        let pitch = room / (even_us + folds * QUIET_US as f64).max(SPAN_US_MIN / 1.1);
        let fold =
            (QUIET_US as f64 * pitch).max(FOLD_MIN.min(room * FOLDS_SHARE_MAX / folds.max(1.0)));
        let pitch = pitch.min((room - folds * fold) / even_us.max(1.0));

        let mut knots = vec![(timeline.begins_us, EDGE)];
        let mut x = EDGE;
        for (at_us, length_us) in stretches {
            x += length_us.map_or(fold, |length_us| length_us * pitch);
            knots.push((at_us, x));
        }
        Self { knots, width }
    }

    /// Converts a virtual time to its horizontal position on the timeline.
    pub fn x(&self, at_us: u64) -> f64 {
        let (from, to) = self.points_around(self.knots.partition_point(|knot| knot.0 <= at_us));
        from.1
            + (to.1 - from.1) * at_us.saturating_sub(from.0) as f64 / (to.0 - from.0).max(1) as f64
    }

    /// Converts a horizontal position on the timeline to virtual time in µs.
    pub fn at_us(&self, x: f64) -> u64 {
        let (from, to) = self.points_around(self.knots.partition_point(|knot| knot.1 <= x));
        from.0
            + ((to.0 - from.0) as f64 * (x - from.1) / (to.1 - from.1).max(f64::EPSILON)).round()
                as u64
    }

    /// Returns the two ends of one segment of the timeline's piecewise linear scale, each as
    /// `(time, x)`. `next` is the index of the later point. Beyond either end of the scale, both
    /// are the outermost point.
    fn points_around(&self, next: usize) -> ((u64, f64), (u64, f64)) {
        (
            self.knots[next.saturating_sub(1)],
            self.knots[next.min(self.knots.len() - 1)],
        )
    }

    /// Returns the simulated time at the end of the timeline, in µs.
    pub fn ends_us(&self) -> u64 {
        self.knots.last().map_or(0, |last| last.0)
    }

    /// Lists the long idle periods that the timeline compresses, each with its x position. A period
    /// too narrow to be marked is left out.
    pub fn folds(&self) -> impl Iterator<Item = Fold> {
        self.knots.windows(2).filter_map(|two| {
            let length_us = two[1].0 - two[0].0;
            let width = (two[1].1 - two[0].1).round();
            let seconds = (width >= FOLD_MIN).then_some(length_us / 1_000_000);
            (length_us > QUIET_US && width >= 3.0 * MARK_GAP).then_some(Fold {
                x: two[0].1 + width / 2.0,
                seconds,
            })
        })
    }
}

/// Places the events' marks on the timeline, the important ones first. Where marks or labels would
/// overlap, the more important one stays.
pub fn marks(lang: Lang, moments: &[Moment], scale: &Scale) -> Vec<Mark> {
    let mut marks = Vec::<Mark>::new();
    let mut labels = Labels::new(scale.width);
    for moment in
        (0..RANKS).flat_map(|wanted| moments.iter().filter(move |moment| rank(moment) == wanted))
    {
        let x = scale.x(moment.at_us);
        let kind = moment.kind;
        if marks.iter().all(|other| (other.x - x).abs() >= MARK_GAP) {
            let name = name(lang, moment);
            let width = text_width(&name) + 4.0;
            // A fault's name ends at its mark, which leaves room for the election after it.
            let first = if kind == MomentKind::Fault {
                x + EDGE - width
            } else {
                x - width / 2.0
            };
            let left = labels.place(width, &[first, x - EDGE, x + EDGE - width]);
            marks.push(Mark {
                x,
                kind,
                name: left.map(|left| (left + width / 2.0, name)),
            });
        }
    }
    marks
}

const RANKS: u8 = 9;

/// Returns an event's priority when events compete for space on the timeline. A lower number is
/// more important.
fn rank(moment: &Moment) -> u8 {
    match moment.kind {
        MomentKind::Broken => 0,
        MomentKind::Error | MomentKind::Notice => 1,
        MomentKind::Fault => 2,
        MomentKind::Election => 3,
        MomentKind::Healed => 4,
        MomentKind::Isr => 5,
        // A commit outranks the rebalance just before it, which its shape already identifies.
        MomentKind::Command if matches!(moment.event, Some(Event::Committed { .. })) => 6,
        MomentKind::Rebalance => 7,
        MomentKind::Command => 8,
    }
}

/// Returns the short, translated label of an event on the timeline.
fn name(lang: Lang, moment: &Moment) -> String {
    match &moment.event {
        Some(Event::Lost(loss)) => lang.fill(shared::LOST_COUNT, &[&loss.count]),
        Some(Event::Elected { leader: -1, .. }) => lang.fill(shared::NO_LEADER, &[]),
        Some(Event::Elected { partition, .. }) => {
            lang.fill(t("P{0} 리더 선출", "P{0}: new leader"), &[partition])
        }
        Some(Event::Unwell(id)) => lang.fill(t("브로커 {0} 장애", "broker {0} fails"), &[id]),
        Some(Event::Healed(id)) => lang.fill(t("브로커 {0} 복귀", "broker {0} back"), &[id]),
        Some(Event::Isr { from, to, .. }) => format!("ISR {from} → {to}"),
        Some(Event::Rebalanced { .. }) => lang.pick("리밸런싱", "rebalance").to_owned(),
        Some(Event::Committed { .. }) => lang.pick("커밋", "commit").to_owned(),
        Some(Event::Notice(headline) | Event::Link(headline)) => {
            wording(lang, headline).mark.clone()
        }
        None if moment.kind == MomentKind::Broken => lang.fill(t("규칙 위반", "rule broken"), &[]),
        None if moment.what.contains("--create") => lang.fill(t("토픽 생성", "new topic"), &[]),
        None if moment.what.starts_with("sim add broker") => {
            lang.fill(t("브로커 추가", "new broker"), &[])
        }
        None if moment.kind == MomentKind::Command => {
            crate::clients::translated(lang, &program(&moment.what))
        }
        None if moment.kind == MomentKind::Error => {
            let text = if moment.what.ends_with(KILLED) {
                t("{0} 강제 종료", "{0} killed")
            } else {
                t("{0} 실패", "{0} fails")
            };
            lang.fill(text, &[&program(&moment.what)])
        }
        Some(Event::Controls(_)) | None => shorten(&moment.what, NAME_MAX),
    }
}

/// Returns a short label for the program in a command line, such as `producer` for
/// `kafka-console-producer.sh`.
fn program(line: &str) -> String {
    let word = line
        .strip_prefix("sim ")
        .unwrap_or(line)
        .split_whitespace()
        .next()
        .unwrap_or_default();
    let word = word.rsplit('/').next().unwrap_or(word);
    shorten(
        &word
            .replace("kafka-", "")
            .replace("console-", "")
            .replace(".sh", ""),
        NAME_MAX,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeline(ends_s: u64) -> TimelineView {
        let moment = |ms: u64, kind, what: &str| Moment {
            at_us: ms * 1_000,
            kind,
            what: what.into(),
            event: None,
        };
        let moments = vec![
            moment(
                5_000,
                MomentKind::Command,
                "/opt/kafka/bin/kafka-topics.sh --list",
            ),
            moment(20_000, MomentKind::Command, "docker kill kafka-1"),
            moment(20_000, MomentKind::Fault, "broker 1"),
            moment(20_200, MomentKind::Election, "t-0 → 2"),
        ];

        TimelineView {
            ends_us: ends_s * 1_000_000,
            moments,
            ..TimelineView::default()
        }
    }

    #[test]
    fn important_names_win_where_they_meet() {
        let timeline = timeline(30);
        let marks = marks(
            Lang::En,
            &timeline.moments,
            &Scale::new(&timeline, 0, 614.0),
        );
        let names: Vec<String> = marks.into_iter().map(|mark| mark.name.unwrap().1).collect();
        assert_eq!(names, ["broker 1", "t-0 → 2", "topics"]);
    }

    #[test]
    fn a_fold_keeps_its_name_among_many_moments_and_its_cut_among_many_folds() {
        let folds = |seconds: Vec<u64>| {
            let moment = |s: &u64| Moment {
                at_us: s * 1_000_000,
                ..timeline(0).moments[0].clone()
            };
            let scale = Scale::new(
                &TimelineView {
                    moments: seconds.iter().map(moment).collect(),
                    ..timeline(0)
                },
                0,
                614.0,
            );
            assert!(scale.x(scale.ends_us()) < 614.0);
            scale.folds().map(|fold| fold.seconds).collect::<Vec<_>>()
        };
        assert_eq!(folds(vec![3, 12]), [Some(9)]);
        assert_eq!(folds((1..=100).chain([109]).collect()), [Some(9)]);
        assert_eq!(folds((1..=10).map(|at| at * 9).collect()), [None; 10]);
    }

    #[test]
    fn quiet_time_is_folded_and_every_instant_can_be_reached() {
        let [minute, hour] = [60, 3_600].map(|ends_s| Scale::new(&timeline(ends_s), 0, 614.0));
        assert_eq!(minute.x(20_200_000), hour.x(20_200_000));
        assert_eq!(
            hour.folds()
                .filter_map(|fold| fold.seconds)
                .collect::<Vec<_>>(),
            [15, 3_579]
        );

        for at_us in [0, 20_100_000, 1_000_000_000] {
            assert_eq!(hour.at_us(hour.x(at_us)), at_us);
        }
        assert_eq!((hour.at_us(-5.0), hour.at_us(900.0)), (0, hour.ends_us()));
    }
}
