//! [`Sketch`]: a drawing that the engine lays out, so that the page needs no code for its subject.
//!
//! Lengths are pixels at scale 1, and classes are those of `drawing.css`.

mod commits;
mod hub;
mod networks;
mod polls;
mod shares;
mod windows;

use serde::{Deserialize, Serialize};

pub(crate) use self::hub::sources;
pub(crate) use self::polls::Polls;
use crate::{Playground, View};

/// The widths that a sketch is laid out for.
const WIDTH_MIN: u16 = 288;
const WIDTH_MAX: u16 = 860;
/// From this width on labels are written in full.
const WIDE: i64 = 560;
/// The room for a number on an axis.
const TICK_MIN: i64 = 34;

/// The page's language and available width in pixels, for laying out a diagram.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sheet {
    is_korean: bool,
    width: u16,
}

/// A diagram laid out as text labels and SVG paths, ready for the playground's page to draw. It may
/// be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sketch {
    pub width: i64,
    pub height: i64,
    /// From the back to the front.
    pub shapes: Vec<Shape>,
}

/// One element of a diagram, with its CSS class: a text at a position, or else an SVG path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    pub class: String,
    pub x: i64,
    pub y: i64,
    pub text: String,
    /// SVG's path data.
    pub path: String,
}

/// Draws the first explanatory diagram that applies to the playground's state, such as one of
/// windows, commits or share groups. Returns `None` if none applies. `sheet` gives the language and
/// width.
pub(crate) fn draw_current(playground: &Playground, view: &View, sheet: Sheet) -> Option<Sketch> {
    let Playground {
        world,
        terminals,
        progress,
        watcher,
        ..
    } = playground;
    windows::draw(world, view, sheet)
        .or_else(|| {
            hub::draw(
                terminals,
                view,
                progress.as_ref()?.observations.focus.as_ref()?,
                sheet,
            )
        })
        .or_else(|| networks::draw(world, terminals, sheet))
        .or_else(|| progress.as_ref()?.polls.as_ref()?.draw(sheet))
        .or_else(|| {
            commits::draw(
                playground
                    .verdicts
                    .report
                    .group(progress.as_ref()?.judged_group()?)?,
                sheet,
            )
        })
        .or_else(|| shares::draw(world, &watcher.deliveries, sheet))
}

impl Sheet {
    /// Creates a diagram's layout settings from the page's language and the available width in
    /// pixels.
    pub fn new(is_korean: bool, width: u16) -> Self {
        Self { is_korean, width }
    }

    /// Returns the Korean or the English text, according to the language in which the diagram is
    /// drawn.
    pub(crate) fn localize<'a>(self, ko: &'a str, en: &'a str) -> &'a str {
        if self.is_korean { ko } else { en }
    }
}

impl Sketch {
    /// Creates an empty diagram as wide as the drawing area `sheet`, but between `WIDTH_MIN` and
    /// `WIDTH_MAX`.
    fn for_sheet(sheet: Sheet) -> Self {
        Self {
            width: sheet.width.clamp(WIDTH_MIN, WIDTH_MAX).into(),
            ..Self::default()
        }
    }

    /// Tells whether the drawing is wide enough for its labels to be written in full: at least
    /// `WIDE`.
    fn is_wide(&self) -> bool {
        self.width >= WIDE
    }

    /// Adds a text label at this position, with the given CSS class.
    fn text(&mut self, class: &str, x: i64, y: i64, text: &str) {
        self.shapes.push(Shape {
            class: class.to_owned(),
            x,
            y,
            text: text.to_owned(),
            ..Shape::default()
        });
    }

    /// Adds a shape from SVG path data, with the given CSS class.
    fn path(&mut self, class: &str, path: String) {
        self.shapes.push(Shape {
            class: class.to_owned(),
            path,
            ..Shape::default()
        });
    }

    /// Adds a rectangle with rounded corners and the given CSS class.
    fn rect(&mut self, class: &str, [x, y, width, height]: [i64; 4]) {
        let across = (width - 8).max(0);
        let down = height - 8;
        let sides = format!("h{across}q4 0 4 4v{down}q0 4-4 4h-{across}q-4 0-4-4v-{down}q0-4 4-4z");
        self.path(class, format!("M{} {y}{sides}", x + 4));
    }

    /// Draws a small circle centred on `(x, y)`, with the CSS class `class`.
    fn dot(&mut self, class: &str, x: i64, y: i64) {
        self.path(class, format!("M{} {y}a4 4 0 1 0 8 0 4 4 0 1 0-8 0", x - 4));
    }

    /// Draws an axis at the height `y`, with its numbers below it.
    fn axis(&mut self, axis: Axis, y: i64) {
        self.path("axis", format!("M0 {y}H{}", self.width));
        let least_ms = (axis.to_ms - axis.from_ms) * TICK_MIN / axis.length;
        let steps = (3..18).flat_map(|power| [1, 2, 5].map(|step| step * 10_i64.pow(power)));
        let Some(step_ms) = steps.into_iter().find(|step_ms| *step_ms >= least_ms) else {
            return;
        };
        let steps = axis.from_ms.div_euclid(step_ms)..=axis.to_ms.div_euclid(step_ms);

        for at_ms in steps
            .map(|step| step * step_ms)
            .filter(|at_ms| *at_ms >= axis.from_ms)
        {
            self.path("axis", format!("M{} {y}v4", axis.x(at_ms)));
            self.text(
                "number dim middle",
                axis.x(at_ms),
                y + 17,
                &(at_ms / 1_000).to_string(),
            );
        }
    }
}

/// A diagram's horizontal time axis, which maps milliseconds to pixels and leaves room for half a
/// label at each end.
#[derive(Clone, Copy)]
struct Axis {
    from_ms: i64,
    to_ms: i64,
    length: i64,
}

impl Axis {
    /// Creates a time axis that fits the diagram's width and spans at least one second.
    fn new(sketch: &Sketch, from_ms: i64, to_ms: i64) -> Self {
        Self {
            from_ms,
            to_ms: to_ms.max(from_ms + 1_000),
            length: sketch.width - TICK_MIN,
        }
    }

    /// Converts a time to its horizontal position in pixels.
    fn x(self, at_ms: i64) -> i64 {
        TICK_MIN / 2 + (at_ms - self.from_ms) * self.length / (self.to_ms - self.from_ms)
    }
}
