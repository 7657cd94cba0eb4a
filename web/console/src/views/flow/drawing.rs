//! The flow as SVG: from left to right, and on a phone from top to bottom.

use std::collections::BTreeMap;

use super::{LoadedFlow, kind_label, route_of};
use crate::model::flow::{Edge, Flow, Health, Kind, Node};
use crate::model::visible::is_hidden;
use crate::prelude::*;

const HEIGHT: usize = 56;
/// The mean width of a Latin letter of a name.
const LETTER: usize = 8;

/// The properties of the component that draws the data flow graph.
#[derive(PartialEq, Properties)]
pub(super) struct DrawingProps {
    pub picture: Rc<LoadedFlow>,
}

/// Renders the data flow graph as two SVG images, one laid out horizontally and one vertically. The
/// style sheet shows only one of them.
#[component]
pub(super) fn Drawing(DrawingProps { picture }: &DrawingProps) -> Html {
    use_language();
    let places = picture.flow.layout(&picture.shown);
    let sheets = [false, true].map(|is_upright| {
        FlowLayout {
            flow: &picture.flow,
            places: &places,
            is_upright,
        }
        .view()
    });
    html! { <div class="flow" role="group" tabindex="0" aria-label={t("흐름", "Flow")}>{ fragment(sheets) }</div> }
}

/// A flow graph laid out on a grid, from left to right or, if `is_upright`, from top to bottom.
struct FlowLayout<'a> {
    flow: &'a Flow,
    places: &'a BTreeMap<usize, (usize, usize)>,
    is_upright: bool,
}

impl FlowLayout<'_> {
    /// Returns the width of one node's box in pixels.
    fn width(&self) -> usize {
        if self.is_upright { 164 } else { 182 }
    }

    /// Returns the top left corner of the node's box, or `None` if the node is not shown.
    fn corner(&self, node: usize) -> Option<(usize, usize)> {
        let (column, row) = *self.places.get(&node)?;
        let (x, y) = if self.is_upright {
            (row * 174, column * 108)
        } else {
            (column * 264, row * 76)
        };
        Some((x + 2, y + 2))
    }

    /// Renders the data flow graph as SVG.
    fn view(&self) -> Html {
        let corners = || {
            self.places
                .keys()
                .filter_map(|index| Some((&self.flow.nodes[*index], self.corner(*index)?)))
        };
        let (right, bottom) =
            corners().fold((0, 0), |most, (_, (x, y))| (x.max(most.0), y.max(most.1)));
        let mut shapes = Vec::new();
        let mut figures = BTreeMap::<_, Vec<&Edge>>::new();

        for (edge, (line, place)) in self
            .flow
            .edges
            .iter()
            .filter_map(|edge| Some((edge, self.edge(edge)?)))
        {
            shapes.push(line);
            figures.entry(place).or_default().push(edge);
        }

        shapes.extend(
            figures
                .iter()
                .map(|((x, y), edges)| label("figure", *x, *y, &total_label(edges))),
        );
        shapes.extend(corners().map(|(node, (x, y))| self.node(node, x, y)));

        let [width, height] =
            [right + self.width(), bottom + HEIGHT].map(|size| (size + 2).to_string());
        html! { <svg class={if self.is_upright { "upright" } else { "minor" }} {width} {height}>{ fragment(shapes) }</svg> }
    }

    /// Returns an edge's SVG arrow and the position of its rate or lag label, or `None` if either
    /// end is not shown.
    fn edge(&self, edge: &Edge) -> Option<(Html, (usize, usize))> {
        let from = self.corner(edge.from)?;
        let to = self.corner(edge.to)?;
        let width = self.width();
        // `a` runs along the flow and `c` across it. A backward edge runs beside the forward one.
        let ([(a0, c0), (a1, c1)], length, breadth) = if self.is_upright {
            ([from, to].map(|(x, y)| (y, x)), HEIGHT, width)
        } else {
            ([from, to], width, HEIGHT)
        };
        let (a0, a1, barb, side) = if a1 > a0 {
            (a0 + length, a1, a1 - 7, breadth / 2)
        } else {
            (a0, a1 + length, a1 + length + 7, breadth - 8)
        };
        let c0 = c0 + side;
        let c1 = c1 + side;
        let middle = a0.midpoint(a1);
        let at = |along: usize, across: usize| {
            if self.is_upright {
                format!("{across} {along}")
            } else {
                format!("{along} {across}")
            }
        };

        let line = format!(
            "M{}C{} {} {}",
            at(a0, c0),
            at(middle, c0),
            at(middle, c1),
            at(a1, c1)
        );
        let head = format!("M{}L{} {}", at(barb, c1 - 4), at(a1, c1), at(barb, c1 + 4));

        let (along, across) = if self.flow.nodes[edge.from].kind == Kind::Topic {
            (a1, c1)
        } else {
            (a0, c0)
        };
        let inwards = |by: usize| {
            if along > middle {
                along - by
            } else {
                along + by
            }
        };
        let place = if self.is_upright {
            (across + 8, inwards(14) + 4)
        } else {
            (inwards(40), across - 7)
        };

        let class = if self.flow.has_traffic(edge) {
            "edge moving"
        } else {
            "edge"
        };
        Some((el("g", class, [path(line), path(head)]), place))
    }

    /// Draws one node of the data flow diagram at `(x, y)`, as a box with its kind, name and health
    /// or rate.
    fn node(&self, node: &Node, x: usize, y: usize) -> Html {
        let (class, state) = match node.health {
            Health::Good => ("node", node.rate.map(per_second).unwrap_or_default()),
            Health::Paused => ("node paused", t!("멈춤", "paused")),
            Health::Warning => ("node warn", "WARN".into()),
            Health::Failed => ("node bad", "ERR".into()),
        };
        let across = self.width() - 16;
        let down = HEIGHT - 16;
        let shapes = [
            path(format!(
                "M{} {y}h{across}q8 0 8 8v{down}q0 8-8 8h-{across}q-8 0-8-8v-{down}q0-8 8-8z",
                x + 8
            )),
            label("noun", x + 10, y + 21, kind_label(node.kind)),
            label("state", x + self.width() - 10, y + 21, &state),
            label(
                "name",
                x + 10,
                y + 42,
                &shortened(&node.label(), across / LETTER),
            ),
            el(
                "title",
                "",
                [trusted_text(&format!(
                    "{} {}\n{}",
                    kind_label(node.kind),
                    node.name,
                    node.reason
                ))],
            ),
        ];

        let card = el(
            "g",
            class,
            [el(
                "g",
                if node.kind == Kind::Topic {
                    "of-topic"
                } else {
                    ""
                },
                shapes,
            )],
        );
        route_of(node).map_or_else(|| card.clone(), |route| link(&route, card.clone()))
    }
}

/// Renders an SVG path element from the path data `d`.
fn path(d: String) -> Html {
    html! { <path {d}/> }
}

/// Renders an SVG text element at `(x, y)`.
fn label(class: &'static str, x: usize, y: usize, text: &str) -> Html {
    html! { <text {class} x={x.to_string()} y={y.to_string()}>{ text }</text> }
}

/// Formats one label for all edges of a consumer or producer in the data flow diagram. It shows
/// their total lag, or their total rate if none has a lag.
fn total_label(edges: &[&Edge]) -> String {
    let lag = edges
        .iter()
        .filter_map(|edge| edge.lag)
        .reduce(i64::saturating_add);
    let rate = edges
        .iter()
        .filter_map(|edge| edge.rate)
        .reduce(|a, b| a + b);
    lag.map(|lag| t!("랙 {}", "lag {}", format::count(lag)))
        .or(rate.map(per_second))
        .unwrap_or_default()
}

/// Formats a rate with the suffix `/s`, in the user's language.
fn per_second(rate: f64) -> String {
    t!("{}/초", "{}/s", format::measurement(rate))
}

/// Shortens a name to the width of about `letters` characters. The middle is replaced by an
/// ellipsis, since names mostly differ at their ends.
fn shortened(name: &str, letters: usize) -> String {
    let all = Vec::from_iter(
        name.chars()
            .map(|character| if is_hidden(character) { '?' } else { character }),
    );
    let letters = if name.is_ascii() {
        letters - name.matches(char::is_uppercase).count().min(12) / 3
    } else {
        letters * 3 / 5
    };

    if all.len() > letters {
        all[..letters / 2 - 1]
            .iter()
            .chain(&['…'])
            .chain(&all[all.len() - letters / 2..])
            .collect()
    } else {
        all.iter().collect()
    }
}
