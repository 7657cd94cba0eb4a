//! The timeline: its moments, the playhead, and other branches.

use std::rc::Rc;

use web_sys::{Element, HtmlInputElement};
use yew::prelude::*;

use super::parts::{drawing, group, label, may_emit, path, rect};
use crate::i18n::Lang;
use crate::infra::resize::use_width;
use crate::pace;
use crate::playground::{MomentKind, TimelineView};
use crate::timeline::{EDGE, Fold, Scale, marks};

/// The vertical position of the line.
const Y: f64 = 28.0;
/// The slider reaches past the present, for a browser clamps its value to the last maximum.
const AHEAD_US: u64 = 3_000_000;

/// The properties of the timeline on which the user sees the simulation's progress and seeks to
/// another time.
#[derive(Debug, Properties, PartialEq)]
pub struct TimelineProps {
    pub lang: Lang,
    pub now_us: u64,
    pub timeline: Rc<TimelineView>,

    pub on_seek: Callback<u64>,
}

/// Renders the simulation's timeline, with marks for its events and a handle for moving to another
/// time.
#[component]
pub fn Timeline(props: &TimelineProps) -> Html {
    let TimelineProps {
        lang,
        now_us,
        ref timeline,
        ..
    } = *props;
    let place = use_node_ref();
    let width = *use_width(&place);
    let scale = Scale::new(timeline, now_us, width);
    let ends_us = scale.ends_us();
    let end = scale.x(scale.ends_us());

    let mut shapes = vec![
        path("to-come", "M# #H#", &[end, Y, width]),
        path("has-run", "M# #H#", &[EDGE, Y, end]),
    ];
    shapes.extend(
        timeline
            .others
            .iter()
            .map(|(from, _)| path("fork", "M# #q0 12 8 12h14", &[scale.x(*from), Y])),
    );
    shapes.extend(scale.folds().map(axis_break));

    for mark in marks(lang, &timeline.moments, &scale) {
        let mut parts = vec![path("", shape(mark.kind), &[])];
        parts.extend(
            mark.name
                .map(|(x, name)| label("", x - mark.x, -11.0, &name)),
        );
        shapes.push(group(class(mark.kind), mark.x, Y, parts));
    }

    shapes.push(path(
        "handle",
        "M# #v14l-4 4v4h8v-4l-4-4",
        &[scale.x(now_us), Y - 7.0],
    ));

    // The pointer uses the folded scale, and the keyboard uses the linear slider.
    let drag = may_emit(&props.on_seek, move |event: PointerEvent| {
        let line: Element = event.target_unchecked_into();
        if event.type_() == "pointerdown" {
            _ = line.set_pointer_capture(event.pointer_id());
        }
        line.has_pointer_capture(event.pointer_id())
            .then(|| scale.at_us(event.offset_x().into()))
    });
    let oninput = props.on_seek.reform(|event: InputEvent| {
        (event
            .target_unchecked_into::<HtmlInputElement>()
            .value_as_number()
            * 1_000.0) as u64
    });

    let [min, max, value] =
        [timeline.begins_us, ends_us + AHEAD_US, now_us].map(|us| (us / 1_000).to_string());
    html! {
        <div class="timeline" ref={place} onpointerdown={drag.clone()} onpointermove={drag}>
            { drawing(Classes::new(), width, 48.0, shapes) }
            <input type="range" aria-label={lang.pick("타임라인", "Timeline")} {min} {max} step="1" {value}
                aria-valuetext={format!("{} s", pace::clock(now_us))} {oninput} />
        </div>
    }
}

/// Draws a break in the timeline's axis as a gap between two slashes. The gap is labelled with the
/// number of skipped seconds, if that is given.
fn axis_break(Fold { x, seconds }: Fold) -> Html {
    let half = if seconds.is_some() { 26.0 } else { 2.5 };
    let mut parts = vec![
        rect("", [-half, -4.0, 2.0 * half, 8.0], 0.0),
        path("", "M# 5l4-10M# 5l4-10", &[-half - 2.0, half - 2.0]),
    ];
    parts.extend(seconds.map(|seconds| label("", 0.0, 4.5, &format!("{seconds} s"))));
    group("quiet", x, Y, parts)
}

/// Returns the CSS classes of the timeline's marker for an event of this kind.
fn class(kind: MomentKind) -> &'static str {
    match kind {
        MomentKind::Fault | MomentKind::Error | MomentKind::Broken => "moment fault",
        MomentKind::Election | MomentKind::Notice => "moment election",
        _ => "moment",
    }
}

/// Returns the SVG path of a timeline mark: ◇ command, ○ rebalance, ◐ ISR, ◆ election, ⊗ fault, ●
/// healed, □ notice.
fn shape(kind: MomentKind) -> &'static str {
    match kind {
        MomentKind::Command => "M0-5L5 0 0 5-5 0z",
        MomentKind::Notice => "M-4-4h8v8h-8z",
        MomentKind::Rebalance => "M-4 0a4 4 0 1 0 8 0 4 4 0 1 0-8 0z",
        MomentKind::Isr => "M-4.5 0a4.5 4.5 0 1 0 9 0 4.5 4.5 0 1 0-9 0zM0-4.5v9M1.5-4v8M3-3v6",
        MomentKind::Election => "M0-5L5 0 0 5-5 0zM-4 0h8M-2.5-1.5h5M-2.5 1.5h5M-1-3h2M-1 3h2",
        MomentKind::Fault | MomentKind::Error | MomentKind::Broken => {
            "M-5 0a5 5 0 1 0 10 0 5 5 0 1 0-10 0zM-2.5-2.5l5 5M2.5-2.5l-5 5"
        }
        MomentKind::Healed => "M-3 0a3 3 0 1 0 6 0 3 3 0 1 0-6 0z",
    }
}
