//! Clients, wires and the frames on them, drawn over the cluster.

use std::rc::Rc;

use yew::prelude::*;

use super::parts::{drawing, element, emits, group, icon, label, path, rect, target, words};
use crate::draw::{Labels, shorten, text_width};
use crate::i18n::{Lang, shared, t};
use crate::layout::{Layout, Rail};
use crate::playground::{EdgeView, FlightView, MessageKind, Place, Subject, View};
use crate::wire::{CHIP_HEIGHT, Clock, Ends, Fate, Line, Mark, Pill, SPEED_MAX, marks};

/// The properties of the component that draws the requests and responses in flight.
#[derive(Debug, Properties, PartialEq)]
pub struct WireProps {
    pub lang: Lang,
    pub view: Rc<View>,
    pub layout: Rc<Layout>,
    pub flights: Rc<Vec<FlightView>>,
    pub edges: Rc<Vec<EdgeView>>,
    pub clock: Clock,
    /// Also shows heartbeats and empty fetches, and while paused the names of frames.
    pub shows_all: bool,
    pub on_select: Callback<Option<Subject>>,
}

/// As [`Annotations::cuts`](crate::playground::Annotations::cuts) has them.
type Cuts = [(i32, i32)];

/// Draws the network traffic of the cluster diagram: clients, connections and frames in flight. It
/// does not mark any link as cut.
#[component]
pub fn Wire(props: &WireProps) -> Html {
    wires(props, &[])
}

/// Draws the clients, the connections and the frames in flight as an overlay on the cluster.
pub fn wires(props: &WireProps, cuts: &Cuts) -> Html {
    let WireProps {
        lang,
        ref view,
        ref layout,
        clock,
        shows_all,
        ..
    } = *props;
    let ends = Ends::new(lang, layout, view, !clock.is_playing || clock.speed < 0.5);
    let is_cut_off = |place: Place| {
        view.brokers
            .iter()
            .any(|b| place == Place::Broker(b.id) && b.is_cut_off)
    };

    let flights: Vec<_> = props
        .flights
        .iter()
        .filter(|flight| shows_all || !flight.is_routine)
        .collect();

    let mut still: Vec<Html> = layout
        .rails
        .iter()
        .map(|one| replication_line(layout, one, cuts))
        .collect();
    for pill in &ends.clients {
        still.extend(
            pill.brokers
                .iter()
                .filter_map(|broker| connection_line(props, &ends, &flights, pill, *broker, cuts)),
        );
        still.push(client(pill));
    }

    still.extend(group_name(props, &ends));

    let marks = marks(&flights, &ends, clock, is_cut_off);
    let trails = marks
        .iter()
        .filter(|mark| mark.fate == Fate::Moves)
        .map(|mark| mark.trail.path());
    let mut names = Labels::new(layout.width);
    let shapes = marks
        .iter()
        .map(|mark| draw_message(props, mark, &mut names))
        .collect();
    let layers = vec![
        element("g", "", still),
        path("trail", &trails.collect::<String>(), &[]),
        element("g", "", shapes),
    ];
    element(
        "div",
        "wire",
        vec![drawing(Classes::new(), layout.width, layout.height, layers)],
    )
}

/// Draws the line that connects a partition's replicas, which stands for their replication traffic.
/// A cut network link is marked with a cross next to the receiving broker.
fn replication_line(layout: &Layout, rail: &Rail, cuts: &Cuts) -> Html {
    let columns = layout
        .columns
        .iter()
        .filter(|column| rail.brokers.contains(&column.broker));
    let middles: Vec<f64> = columns.map(|column| column.middle()).collect();
    let y = rail.y;
    let ways = middles.windows(2).map(|two| {
        Line(vec![
            (two[0], y - 4.0),
            (two[0], y + 1.0),
            (two[1], y + 1.0),
            (two[1], y - 4.0),
        ])
        .path()
    });
    let mut shapes = vec![path("rail", &ways.collect::<String>(), &[])];
    let column = |id: &i32| {
        if rail.brokers.contains(id) {
            layout.column(*id)
        } else {
            None
        }
    };

    for (from, to) in cuts
        .iter()
        .filter_map(|(from, to)| column(from).zip(column(to)))
    {
        let x = if from.x < to.x {
            to.x - 12.0
        } else {
            to.x + to.width + 12.0
        };
        shapes.push(broken_connection(
            &Line(vec![(from.middle(), y + 1.0), (x, y + 1.0)]),
            x,
            y + 1.0,
        ));
    }
    element("g", "", shapes)
}

/// Draws a broken connection, with a cross at the given point.
fn broken_connection(line: &Line, x: f64, y: f64) -> Html {
    let cross = path("cross", "M# #m-5-5l10 10m0-10l-10 10", &[x, y]);
    element("g", "severed", vec![path("", &line.path(), &[]), cross])
}

/// Draws the line between a client's label in the diagram, `pill`, and broker `id`. The line is
/// crossed out if the connection is cut or the broker is down. It is thick if its frames are too
/// fast or too many to draw individually.
fn connection_line(
    props: &WireProps,
    ends: &Ends<'_>,
    flights: &[&FlightView],
    pill: &Pill,
    id: i32,
    cuts: &Cuts,
) -> Option<Html> {
    let way = (Place::Broker(id), Place::Terminal(pill.terminal));
    let line = ends.line(way.0, way.1, None)?;
    let is_gone = props
        .view
        .brokers
        .iter()
        .any(|broker| broker.id == id && (!broker.is_running || broker.is_cut_off));
    if is_gone || cuts.contains(&(id, -1)) || cuts.contains(&(-1, id)) {
        let (x, y) = line.0[1];
        return Some(broken_connection(&line, x, y));
    }

    let is_fast = props.clock.is_playing && props.clock.speed > SPEED_MAX;
    let is_busy = (is_fast && flights.iter().any(|flight| (flight.from, flight.to) == way))
        || props.edges.iter().any(|edge| (edge.to, edge.from) == way);
    Some(path(
        if is_busy { "rail busy" } else { "rail" },
        &line.path(),
        &[],
    ))
}

/// Draws a producer or consumer as a rounded label with its name and current activity.
fn client(pill: &Pill) -> Html {
    let (class, kind) = if pill.is_below {
        ("reads", MessageKind::Fetch)
    } else {
        ("writes", MessageKind::Produce)
    };
    group(
        "client",
        pill.at.0 - pill.width / 2.0,
        pill.at.1,
        vec![
            rect("", [0.0, 0.0, pill.width, CHIP_HEIGHT], CHIP_HEIGHT / 2.0),
            group(class, 16.0, CHIP_HEIGHT / 2.0, vec![outline(kind)]),
            label("strong", 28.0, 17.5, &pill.name),
            label("dim", 33.0 + text_width(&pill.name), 17.5, &pill.doing),
        ],
    )
}

/// Renders the group's name beside the consumers in the diagram. Returns `None` unless they are all
/// in one group and the label fits.
fn group_name(props: &WireProps, ends: &Ends<'_>) -> Option<Html> {
    let groups: Vec<&String> = props
        .view
        .clients
        .iter()
        .filter_map(|client| client.group.as_ref())
        .collect();
    ends.clients.iter().find(|pill| pill.is_below)?;

    let name = shorten(
        groups
            .first()
            .filter(|first| groups.iter().all(|other| other == *first))?,
        24,
    );
    let mut labels = Labels::new(props.layout.width);
    for pill in ends.clients.iter().filter(|pill| pill.is_below) {
        labels.block(
            pill.at.0 - pill.width / 2.0 - 8.0,
            pill.at.0 + pill.width / 2.0 + 8.0,
        );
    }

    let count = props
        .lang
        .fill(t("컨슈머 {0}개", "{0 consumer}"), &[&groups.len()]);
    let left = props.layout.columns.first()?.x;
    let width = text_width(&name) + text_width(&count);
    let x = labels.place(
        width + 6.0,
        &[(left + props.layout.width - width) / 2.0, left],
    )?;
    let shapes = vec![
        label("group", 0.0, 0.0, &name),
        label("dim", text_width(&name) + 6.0, 0.0, &count),
    ];
    Some(group("", x, props.layout.foot + 38.5, shapes))
}

/// Draws the clickable symbol for `mark`, a request or response in flight in the cluster diagram.
/// `names` tracks the space that labels already occupy.
fn draw_message(props: &WireProps, mark: &Mark, names: &mut Labels) -> Html {
    let mut shapes = vec![outline(mark.kind)];
    let name = if props.clock.is_playing {
        ""
    } else {
        &mark.api
    };
    let text = if mark.count > 1 {
        format!("{name} ×{}", mark.count)
    } else {
        name.to_owned()
    };
    let x = mark.at.0;
    let width = text_width(&text);
    if props.shows_all && !text.is_empty() {
        shapes.extend(
            names
                .place(width, &[x + 10.0, x - 10.0 - width])
                .map(|left| label("", left - x, 4.0, &text)),
        );
    }

    let fate = match mark.fate {
        Fate::Moves => None,
        Fate::Waits => Some("waits"),
        Fate::Stuck => Some("stuck"),
    };
    if mark.fate == Fate::Stuck {
        shapes.push(path("cross", "M-6-6L6 6M6-6L-6 6", &[]));
    }

    let class = classes!("flight", fate, mark.is_response.then_some("response"));
    target(
        mark.number,
        class,
        mark.at,
        shapes,
        emits(&props.on_select, Some(Subject::Frame(mark.number))),
    )
}

/// Draws the symbol for a kind of message: ○ fetch, □ produce, ◇ control.
pub fn outline(kind: MessageKind) -> Html {
    match kind {
        MessageKind::Produce => rect("produce", [-5.0, -5.0, 10.0, 10.0], 1.0),
        MessageKind::Fetch => rect("fetch", [-5.0, -5.0, 10.0, 10.0], 5.0),
        MessageKind::Control => path("control", "M0-6.6L6.6 0 0 6.6-6.6 0z", &[]),
    }
}

/// Renders the legend that explains each symbol in the cluster diagrams.
pub fn legend(lang: Lang) -> Html {
    const ROUND: &str = "M3 8a5 5 0 1 0 10 0A5 5 0 1 0 3 8";
    let marks = [
        (
            "",
            "M1 1h14v14H1zM6 4v8h5",
            lang.pick(
                "리더: 쓰기를 받는 복제본",
                "leader: the replica that takes writes",
            ),
        ),
        (
            "trail",
            "M1 8h13M10 4l4 4-4 4",
            lang.pick(
                "이전 리더에서 새 리더로",
                "from the former leader to the new one",
            ),
        ),
        (
            "hatch",
            "M1 3h14v10H1zM1 9l6-6M3 13L13 3M9 13l6-6",
            lang.pick("ISR에서 빠진 복제본", "a replica outside the ISR"),
        ),
        (
            "hw",
            "M8 0v16",
            lang.pick(
                "HW: 컨슈머는 여기까지 읽습니다",
                "HW: consumers read up to here",
            ),
        ),
        (
            "lso",
            "M8 0v16",
            lang.pick(
                "LSO: read_committed는 여기까지 읽습니다",
                "LSO: read_committed reads up to here",
            ),
        ),
        (
            "caret",
            "M8 5l5 6H3z",
            lang.pick("LEO: 로그의 끝", "LEO: the end of the log"),
        ),
        (
            "outline",
            "M2 1h12v14H2z",
            lang.pick(
                "아직 복제 중인 레코드",
                "a record that is not fully replicated yet",
            ),
        ),
        (
            "cross",
            "M2 1h12v14H2zl12 14M14 1L2 15",
            lang.text(shared::LOST_RECORD),
        ),
        (
            "banner",
            "M13 2v13m0-13H3l3 3.5L3 9h10",
            lang.pick(
                "커밋: 그룹이 커밋한 오프셋",
                "committed: the group's committed offset",
            ),
        ),
        (
            "hollow",
            "M3 2v13M3 2h10l-3 3.5L13 9H3",
            lang.pick(
                "읽는 위치: 다음에 읽을 오프셋",
                "position: the next offset to read",
            ),
        ),
        (
            "trail",
            "M3 3h10v10H3z",
            lang.pick("produce: 쓰기 요청", "produce: a request to write"),
        ),
        (
            "trail",
            ROUND,
            lang.pick(
                "fetch: 읽기와 복제 요청",
                "fetch: a request to read or replicate",
            ),
        ),
        (
            "trail",
            "M8 2l6 6-6 6-6-6z",
            lang.pick("그 밖의 요청", "any other request"),
        ),
        ("trail filled", ROUND, lang.pick("응답", "response")),
    ];

    element(
        "ul",
        "legend",
        marks
            .iter()
            .map(|(class, data, text)| {
                element("li", "", vec![icon(class, data), words("span", "", text)])
            })
            .collect(),
    )
}
