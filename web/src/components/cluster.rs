//! The cluster: a broker is a column, a partition a row of replicas across them.

use std::rc::Rc;

use yew::prelude::*;

use super::mirror::Mirror;
use super::parts::{choice, drawing, element, emits, icon, path, types, words};
use super::steps::CREATE_TOPIC;
use super::{broker, lane, reader};
use crate::caption::wording;
use crate::draw::{Flag, Hues, Px, Scale, readers, shorten};
use crate::i18n::{Lang, shared, t};
use crate::infra::document::set_variable;
use crate::infra::seen::use_seen;
use crate::layout::{Layout, NAME_MAX};
use crate::playground::{
    About, Annotations, Event, LogAnnotation, LossView, PartitionView, Subject, TopicView, View,
};
use crate::readers::Reader;
use crate::{clients, wire};

/// A topic with more partitions than this draws only the visible ones.
const DRAWN_PARTITIONS_MAX: usize = 24;

/// The properties of the component that draws the cluster diagram.
#[derive(Debug, Properties, PartialEq)]
pub struct ClusterProps {
    pub lang: Lang,
    pub view: Rc<View>,
    pub layout: Rc<Layout>,
    pub hues: Rc<Hues>,
    /// The event that the caption describes.
    pub event: Option<Event>,
    /// The records that the open question is about.
    #[prop_or_default]
    pub about: Option<About>,
    /// The view is the placeholder for the engine's. The picture may be drawn a frame after the
    /// page around it, so it cannot go by the page's class.
    #[prop_or_default]
    pub is_awaited: bool,
    pub selected: Option<Subject>,
    pub on_select: Callback<Option<Subject>>,
    pub on_fold: Callback<String>,
    pub on_type: Callback<String>,
    /// A command is typed into a terminal that has a prompt, and runs.
    pub on_run: Callback<String>,
}

/// The properties of the cluster diagram, together with the annotations to draw on it.
#[derive(Debug, Properties, PartialEq)]
pub struct AnnotatedProps {
    pub cluster: ClusterProps,
    pub annotations: Rc<Annotations>,
}

/// Renders a plain diagram of the cluster's brokers and partitions, without the annotations that
/// the simulation engine adds.
#[component]
pub fn Cluster(props: &ClusterProps) -> Html {
    cluster(props, &Annotations::default())
}

/// Renders the cluster's brokers and partitions, with the simulation engine's annotations.
#[component]
pub fn AnnotatedCluster(props: &AnnotatedProps) -> Html {
    cluster(&props.cluster, &props.annotations)
}

/// Renders the cluster diagram, with a column for each broker and rows for the topics and their
/// consumers.
fn cluster(props: &ClusterProps, annotations: &Annotations) -> Html {
    let ClusterProps {
        lang,
        ref view,
        ref layout,
        ..
    } = *props;
    set_variable("--zoom", &Px(layout.zoom).to_string());
    set_variable("--below", &format!("{}px", Px(layout.height - layout.foot)));
    set_variable("--tracks", &layout.tracks());

    let mut columns = Vec::new();
    let mut heads = Vec::new();
    let mut spare = String::new();
    for broker in &view.brokers {
        let Some(column) = layout.column(broker.id) else {
            spare += &format!(
                "{} {}",
                if spare.is_empty() {
                    lang.pick("브로커", "broker")
                } else {
                    ","
                },
                broker.id
            );
            continue;
        };

        let class = if broker::is_unwell(broker) {
            "column unwell"
        } else {
            "column"
        };
        columns.push(words(
            "div",
            class,
            if column.is_folded {
                lang.text(shared::NO_REPLICA)
            } else {
                ""
            },
        ));

        let cut = annotations.states.iter().find(|(id, _)| *id == broker.id);
        heads.push(broker::head(
            props,
            broker,
            cut.map(|(_, state)| state.as_str()),
        ));
    }

    if !spare.is_empty() {
        spare += &format!(": {}", lang.text(shared::NO_REPLICA));
    }

    let topics = if layout.topics.is_empty() {
        element(
            "div",
            "empty",
            vec![
                words(
                    "p",
                    "",
                    lang.pick(
                        "토픽을 만들면 파티션이 한 줄씩 나타나고, 레코드가 칸으로 쌓입니다.",
                        "Create one: its partitions appear as rows, and its records as cells.",
                    ),
                ),
                types(CREATE_TOPIC, &props.on_type),
            ],
        )
    } else {
        element(
            "div",
            "topics",
            layout
                .topics
                .iter()
                .map(|(at, is_folded)| topic(props, annotations, &view.topics[*at], *is_folded))
                .collect(),
        )
    };

    let readers = Reader::all(view)
        .map(|reader| reader::row(props, &reader))
        .collect();
    element(
        "div",
        match (layout.is_stacked, props.is_awaited) {
            (true, true) => "cluster stacked awaited",
            (true, false) => "cluster stacked",
            (false, true) => "cluster awaited",
            (false, false) => "cluster",
        },
        vec![
            element("div", "grid columns", columns),
            element("div", "grid heads", heads),
            topics,
            element(
                "p",
                "spare",
                vec![controller(props, annotations), words("span", "", &spare)],
            ),
            element("div", "readers", readers),
            election_arrow(props).unwrap_or_default(),
            html! { <Mirror {lang} view={view.clone()} /> },
        ],
    )
}

/// Renders the box of a controller that is no broker.
fn controller(props: &ClusterProps, annotations: &Annotations) -> Html {
    let Some(id) = annotations.controller else {
        return Html::default();
    };
    let name = vec![
        icon("caret", "M8 3l5 5-5 5-5-5z"),
        props.lang.pick("컨트롤러", "controller").into(),
    ];
    choice(
        "quorum",
        false,
        name,
        emits(&props.on_select, Some(Subject::Broker(id))),
    )
}

/// Draws an arrow from a partition's old leader to its new leader in the cluster diagram. Returns
/// `None` unless the event on display is a leader election.
fn election_arrow(
    ClusterProps {
        view,
        layout,
        event,
        ..
    }: &ClusterProps,
) -> Option<Html> {
    let Some(Event::Elected {
        topic,
        partition,
        leader,
        before,
        ..
    }) = event
    else {
        return None;
    };

    let partitions = &view
        .topics
        .iter()
        .find(|candidate| candidate.name == *topic)?
        .partitions;
    partitions.iter().find(|candidate| {
        !layout.is_stacked && (candidate.index, candidate.leader) == (*partition, *leader)
    })?;

    let line = wire::succession(layout, &format!("{topic}-{partition}"), *before, *leader)?;
    let (x, y) = *line.0.last()?;
    let back = 8.0 * (line.0[0].0 - x).signum();
    let shapes = vec![
        path("", &line.path(), &[]),
        path("tip", "M# #l# -4v8z", &[x + back / 4.0, y, back]),
    ];
    Some(drawing(
        classes!("succession"),
        layout.width,
        layout.foot,
        shapes,
    ))
}

/// Renders a topic in the cluster diagram, with a row for each partition.
fn topic(
    props: &ClusterProps,
    annotations: &Annotations,
    topic: &TopicView,
    is_folded: bool,
) -> Html {
    let ClusterProps {
        lang,
        ref view,
        ref layout,
        ..
    } = *props;
    let rows = topic.partitions.iter().map(|partition| {
        let is_it = |name: &String, index: i32| (name, index) == (&topic.name, partition.index);
        let row = Row {
            lang,
            topic: topic.name.clone(),
            partition: partition.clone(),
            readers: readers(view, &topic.name, partition.index),
            losses: view
                .losses
                .iter()
                .filter(|loss| is_it(&loss.topic, loss.partition))
                .cloned()
                .collect(),
            former_leader: match &props.event {
                Some(Event::Elected {
                    topic,
                    partition: index,
                    before,
                    leader,
                    ..
                }) if is_it(topic, *index) && *leader == partition.leader => Some(*before),
                _ => None,
            },
            ringed_from: props
                .about
                .as_ref()
                .and_then(|about| about.first_offset(&topic.name, partition)),
            highlight: highlight(props, &topic.name, partition),
            log: annotations
                .logs
                .iter()
                .find(|log| is_it(&log.topic, log.partition))
                .cloned()
                .unwrap_or_default(),
            brokers: layout.columns.iter().map(|column| column.broker).collect(),
            down: view
                .brokers
                .iter()
                .filter(|broker| !broker.is_running)
                .map(|broker| broker.id)
                .collect(),
            hues: props.hues.clone(),
            width: layout.lane - if layout.is_stacked { lane::GUTTER } else { 0.0 },
            is_stacked: layout.is_stacked,
            is_folded,
            is_one_of_many: topic.partitions.len() > DRAWN_PARTITIONS_MAX,
            selected: props.selected.clone(),
            on_select: props.on_select.clone(),
        };
        html! { <PartitionRow ..row /> }
    });

    let replicas = topic
        .partitions
        .first()
        .map_or(0, |partition| partition.replicas.len());
    let name = html! {
        <button onclick={emits(&props.on_fold, topic.name.clone())} title={topic.name.clone()} aria-expanded={(!is_folded).to_string()}>
            { words("code", "", &shorten(&topic.name, NAME_MAX)) }
            { words("span", "", &lang.fill(if topic.internal { t("내부 토픽", "internal") } else { t("복제본 {0}개", "{0 replica}") }, &[&replicas])) }
        </button>
    };

    // A stack has no room for clients and their wires.
    let users = words(
        "span",
        "users",
        &if layout.is_stacked {
            clients::translated(lang, &clients::of_topic(view, &topic.name))
        } else {
            String::new()
        },
    );
    let class = match annotations.last_topic.as_ref() == Some(&topic.name) {
        _ if topic.internal => "topic internal",
        true => "topic followed",
        false => "topic",
    };

    let term = words("i", "term", lang.pick("토픽", "topic"));
    element(
        "section",
        class,
        vec![
            element("h2", "", vec![term, name, users]),
            element("div", "", rows.collect()),
        ],
    )
}

/// The records to highlight in a drawn replica, because the explanation shown on the page refers to
/// them.
#[derive(Debug, Default, PartialEq)]
pub struct Highlight {
    /// The broker whose replica shows the highlighted records.
    pub broker: i32,
    pub offsets: Vec<i64>,
    pub mark: String,
}

/// Returns the records of this partition to highlight for the notice being shown: their offsets,
/// the broker whose replica is marked, and a label.
fn highlight(props: &ClusterProps, topic: &str, partition: &PartitionView) -> Highlight {
    let Some(Event::Notice(headline)) = &props.event else {
        return Highlight::default();
    };
    let here = headline
        .records
        .iter()
        .filter(|record| record.0 == topic && record.1 == partition.index);
    Highlight {
        broker: headline.broker.unwrap_or(partition.leader),
        offsets: here.map(|record| record.2).collect(),
        mark: wording(props.lang, headline).mark.clone(),
    }
}

/// The data needed to draw one partition's row in the cluster diagram.
#[derive(Debug, Properties, PartialEq)]
pub struct Row {
    pub lang: Lang,
    pub topic: String,
    pub partition: PartitionView,
    pub readers: Vec<Flag>,
    pub losses: Vec<LossView>,
    /// Set while the caption describes the partition's election.
    pub former_leader: Option<i32>,
    /// The open question is about the records from this offset on.
    pub ringed_from: Option<i64>,
    pub highlight: Highlight,
    pub log: LogAnnotation,
    pub brokers: Vec<i32>,
    pub down: Vec<i32>,
    pub hues: Rc<Hues>,
    /// The width of a lane.
    pub width: f64,
    pub is_stacked: bool,
    pub is_folded: bool,
    pub is_one_of_many: bool,
    pub selected: Option<Subject>,
    pub on_select: Callback<Option<Subject>>,
}

/// Renders a partition's row in the cluster view: its name and ISR, then its replicas.
#[component]
fn PartitionRow(row: &Row) -> Html {
    let place = use_node_ref();
    let is_seen = use_seen(&place);
    let mut children = vec![partition_heading(row)];
    // A stack has no fixed height, so it would jump if its lanes came and went.
    if is_seen || !row.is_one_of_many || row.is_stacked {
        let scale = Scale::annotated(&row.partition, &row.losses, row.width, &row.log);
        for broker in &row.brokers {
            let log = row
                .partition
                .replicas
                .iter()
                .find(|replica| replica.broker == *broker);
            children.push(element(
                "div",
                "",
                log.map(|log| lane::replica(row, log, &scale))
                    .into_iter()
                    .collect(),
            ));
        }
    }
    html! { <div class={classes!("grid", "partition", row.is_folded.then_some("folded"))} ref={place}>{ for children }</div> }
}

/// Renders the heading of a partition's row: its number, its ISR size or lack of a leader, and any
/// lost records.
fn partition_heading(row: &Row) -> Html {
    let PartitionView {
        index,
        leader,
        leader_epoch,
        ref isr,
        ref replicas,
    } = row.partition;
    let subject = Some(Subject::Partition {
        topic: row.topic.clone(),
        index,
    });
    let state = if leader < 0 {
        row.lang.fill(shared::NO_LEADER, &[])
    } else {
        format!("ISR {}/{}", isr.len(), replicas.len())
    };

    let class = match (leader < 0, isr.len() < replicas.len()) {
        (true, _) => "less",
        (_, true) => "isr less",
        _ => "isr",
    };
    let mut parts = vec![
        words("i", "term", row.lang.pick("파티션", "partition")),
        choice(
            "",
            row.selected == subject,
            vec![format!("P{index}").into()],
            emits(&row.on_select, subject),
        ),
        words("span", class, &state),
    ];

    let cells = row.partition.led().into_iter().flat_map(|log| &log.cells);
    let letter = cells
        .rev()
        .find_map(|cell| cell.key.as_ref().filter(|key| key.chars().count() == 1));
    let key = letter.map(|letter| format!("{letter} = {}", row.lang.pick("키", "key")));
    parts.push(words("i", "key", &key.unwrap_or_default()));

    let lost: usize = row.losses.iter().map(|loss| loss.count).sum();
    if lost > 0 {
        parts.push(words(
            "span",
            "less lost",
            &row.lang.fill(shared::LOST_COUNT, &[&lost]),
        ));
    }

    if row.is_stacked {
        parts.push(match row.former_leader {
            Some(_) => words(
                "span",
                "epoch news",
                &format!("epoch {} → {leader_epoch}", leader_epoch - 1),
            ),
            None => words("span", "epoch", &format!("epoch {leader_epoch}")),
        });
    }
    element("div", "row-name", parts)
}
