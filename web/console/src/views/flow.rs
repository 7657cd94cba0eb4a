//! The flow: from producers through topics, queries and groups to sinks and tables.

mod drawing;
mod loading;

use self::loading::{LoadedFlow, load};
use super::dialogs::{name_link, use_dialogs};
use super::welcome::{self, Welcome};
use crate::model::flow::{Health, Kind, Node};
use crate::prelude::*;

const EVERY_MS: u32 = 3_000;
/// The most writers or readers of a topic that are named.
const NAMED_MAX: usize = 12;

/// Renders the page with the cluster's data flow diagram, and lists the elements in it that are
/// unhealthy.
#[component]
pub(super) fn FlowPage() -> Html {
    let route = use_route();
    let dialogs = use_dialogs();
    let picture = use_load(route.get("name").to_owned(), EVERY_MS, load);
    let typed = use_state(|| route.get("name").to_owned());
    let body = picture.show(|picture| {
        let LoadedFlow { flow, shown, notes } = &**picture;
        if flow.nodes.is_empty() {
            return html! { <Welcome/> };
        }

        let chosen = route.with("name", typed.trim());
        let field = Field::for_state(t("이 토픽의 주변만", "Only around the topic"), &typed)
            .placeholder(t("토픽 이름", "A topic's name"))
            .text();
        let troubled = Vec::from_iter(
            shown
                .iter()
                .map(|index| &flow.nodes[*index])
                .filter(|node| node.health >= Health::Warning)
                .map(|node| {
                    el(
                        "li",
                        "",
                        [
                            badge(tone(node.health), ""),
                            el(
                                "p",
                                "",
                                [
                                    el("b", "", [node_title(node)]),
                                    el("span", "", [text(&node.reason)]),
                                ],
                            ),
                        ],
                    )
                }),
        );

        fragment([
            form(
                "table-tools",
                Callback::from(move |()| chosen.go()),
                vec![
                    field,
                    submit("button", t("주변 보기", "Show surroundings"), true),
                ],
            ),
            html! { <drawing::Drawing {picture}/> },
            when(!troubled.is_empty(), || el("ul", "findings", troubled)),
            when(
                flow.find(Kind::Source, welcome::SOURCE).is_some(),
                welcome::next_steps,
            ),
            notes
                .iter()
                .map(|note| el("p", "muted", [text(note)]))
                .collect(),
        ])
    });

    let has_demo = picture
        .value()
        .is_some_and(|picture| welcome::has_demo(&picture.flow));
    let back = (!route.get("name").is_empty())
        .then(|| (Route::to("flow"), t("전체 흐름", "The whole flow")));
    page(
        t("흐름", "Flow"),
        back,
        when(has_demo, || welcome::remove_button(&dialogs)),
        fragment([body, dialogs.view()]),
    )
}

/// The properties of the component that summarises a topic's schema, writers and readers.
#[derive(PartialEq, Properties)]
pub(super) struct NeighboursProps {
    pub topic: String,
}

/// Renders a topic's neighbours in the data flow graph: what writes to it and what reads from it.
/// Also links to the topic's value schema, if one is registered.
#[component]
pub(super) fn Neighbours(NeighboursProps { topic }: &NeighboursProps) -> Html {
    let picture = use_load(topic.clone(), 5 * EVERY_MS, load).value();
    let subject = format!("{topic}-value");
    let versions = use_load(subject.clone(), 0, |subject| async move {
        http::get(Part::Registry, &format!("subjects/{subject}/versions")).await
    });
    let side = |is_downstream| {
        let Some(LoadedFlow { flow, .. }) = picture.as_deref() else {
            return muted("…");
        };
        let near = flow
            .find(Kind::Topic, topic)
            .map(|node| flow.neighbours(node, is_downstream))
            .unwrap_or_default();
        let rest = match near.len() {
            0 => muted(t("보이는 것 없음", "none that you can see")),
            count => when(count > NAMED_MAX, || {
                muted(&format!("+{}", count - NAMED_MAX))
            }),
        };
        el(
            "div",
            "row",
            Vec::from_iter(
                near.iter()
                    .take(NAMED_MAX)
                    .map(|index| node_title(&flow.nodes[*index]))
                    .chain([rest]),
            ),
        )
    };

    let mut known = vec![
        (t("쓰는 쪽", "Written by"), side(false)),
        (t("읽는 쪽", "Read by"), side(true)),
    ];
    known.extend(
        versions
            .value()
            .map(|_| (t("스키마", "Schema"), name_link("subject", &subject))),
    );
    el("div", "neighbours", [facts(known)])
}

/// Renders the kind and label of a node in the data flow diagram, linked to its page if it has one.
fn node_title(node: &Node) -> Html {
    let name = route_of(node).map_or_else(
        || text(node.label()),
        |route| link(&route, text(node.label())),
    );
    el(
        "span",
        "",
        [muted(kind_label(node.kind)), trusted_text(" "), name],
    )
}

/// Returns the console page for a node of the data flow graph, or `None` for a producer, which has
/// none.
fn route_of(node: &Node) -> Option<Route> {
    let path = match node.kind {
        Kind::Producer => return None,
        Kind::Query => return Some(Route::to("sql").with("tab", "queries")),
        Kind::Source | Kind::Sink => "connector",
        Kind::Topic => "topic",
        Kind::Group => "group",
        Kind::Table => "table",
    };
    Some(Route::to(path).with("name", &node.name))
}

/// Returns the translated name of a kind of node.
fn kind_label(kind: Kind) -> &'static str {
    match kind {
        Kind::Producer => t("프로듀서", "producer"),
        Kind::Source => t("소스 커넥터", "source"),
        Kind::Topic => t("토픽", "topic"),
        Kind::Query => t("쿼리", "query"),
        Kind::Group => t("그룹", "group"),
        Kind::Sink => t("싱크 커넥터", "sink"),
        Kind::Table => t("테이블", "table"),
    }
}

/// Chooses the colour for an unhealthy node of the flow graph: bad if it has failed, and otherwise
/// a warning.
fn tone(health: Health) -> Tone {
    if health == Health::Failed {
        Tone::Bad
    } else {
        Tone::Warn
    }
}
