//! Groups and lag: assignments, positions, their history, and a verdict.

use std::rc::Rc;

use yew::prelude::*;

use crate::components::parts::{
    button, choice, drawing, element, emits, label, path, rect, region, types, words,
};
use crate::components::steps::DESCRIBE_GROUP;
use crate::draw::{generation, insert_sorted};
use crate::i18n::{Lang, shared, t};
use crate::infra::resize::use_width;
use crate::lags::lags;
use crate::overview::describe_group;
use crate::pace;
use crate::playground::{Annotations, GroupPast, GroupView, MemberView, OffsetView, Subject, View};

/// The width of the bar from a log's start to its end.
const BAR: f64 = 110.0;
/// The size of the lag's sparkline.
const SPARK: (f64, f64) = (80.0, 22.0);
/// The height of a partition's row in the assignment chart.
const ROW: f64 = 26.0;
/// The margin on both sides of the assignment chart.
const MARGIN: f64 = 48.0;

/// The properties of the panel that shows the consumer groups' lag and its history.
#[derive(Debug, Properties, PartialEq)]
pub struct LagProps {
    pub lang: Lang,
    pub view: Rc<View>,
    pub pasts: Rc<Vec<(String, GroupPast)>>,
    pub now_us: u64,
    pub on_select: Callback<Option<Subject>>,
    pub on_type: Callback<String>,
}

/// The props of the UI component that shows consumer lag, extended with each consumer group's lag
/// status.
#[derive(Debug, Properties, PartialEq)]
pub struct JudgedLagProps {
    pub lag: LagProps,
    pub annotations: Rc<Annotations>,
}

/// Gives the status and the reason of a group's offset.
type OffsetEvaluator<'a> = &'a dyn Fn(&GroupView, &OffsetView, &GroupPast) -> (&'a str, &'a str);

/// Renders the consumer groups tab, showing beside each lagging partition the lag monitor's status
/// for it and the reason.
#[component]
pub fn JudgedLag(JudgedLagProps { lag, annotations }: &JudgedLagProps) -> Html {
    groups(lag, &use_state(|| None), &|group, offset, _| {
        let mut verdicts = annotations
            .verdicts
            .iter()
            .filter(|verdict| verdict.group == group.id);
        // A verdict may be a second older than the lag beside it.
        match verdicts
            .find(|verdict| verdict.topic == offset.topic && verdict.partition == offset.partition)
        {
            _ if offset.lag <= 0 => ("OK", lag.lang.pick("다 읽었습니다", "all is read")),
            Some(verdict) => (&verdict.status, &verdict.reason),
            None => (
                "OK",
                lag.lang.pick("따라가는 중입니다", "it is catching up"),
            ),
        }
    })
}

/// Renders the list of consumer groups, and the offsets and lag of the chosen one.
fn groups(
    props: &LagProps,
    chosen: &UseStateHandle<Option<String>>,
    judge: OffsetEvaluator<'_>,
) -> Html {
    let lang = props.lang;
    let groups = &props.view.groups;
    let group = groups
        .iter()
        .find(|group| Some(&group.id) == chosen.as_ref())
        .or(groups.first());

    let Some(group) = group else {
        let parts = vec![
            words("h2", "", lang.text(shared::NO_GROUP)),
            words(
                "p",
                "",
                lang.pick(
                    "그룹으로 읽기 시작하면 커밋한 오프셋과 랙이 여기에 나옵니다.",
                    "Once a group consumes, its committed offsets and its lag show here.",
                ),
            ),
            types(DESCRIBE_GROUP, &props.on_type),
        ];
        return element("div", "lags", vec![element("div", "empty", parts)]);
    };

    let past = props
        .pasts
        .iter()
        .find(|(id, _)| *id == group.id)
        .map(|(_, past)| past.clone())
        .unwrap_or_default();
    let names = MemberNames::for_group(group, &past);
    let lag = |group: &GroupView| {
        group
            .offsets
            .iter()
            .map(|offset| offset.lag.max(0))
            .sum::<i64>()
    };

    let describe = describe_group(&props.view, &group.id);
    let choices = groups.iter().map(|other| {
        let id = other.id.clone();
        let chosen = chosen.clone();
        let state = format!(
            "{} · {} · {} {}",
            other.state,
            other.members.len(),
            props.lang.text(shared::LAG),
            lag(other)
        );
        choice(
            "",
            other.id == group.id,
            vec![words("b", "", &id), words("span", "", &state)],
            Callback::from(move |_| chosen.set(Some(id.clone()))),
        )
    });

    let assignor = if group.protocol.is_empty() {
        "–"
    } else {
        &group.protocol
    };
    let facts = format!(
        "generation {} · assignor {assignor} · {} {}",
        generation(group.generation),
        props.lang.text(shared::LAG),
        lag(group)
    );
    let heads = [
        shared::PARTITION,
        t("멤버", "member"),
        t("커밋", "committed"),
        t("읽는 위치", "position"),
        shared::LOG_END,
        shared::RECORDS,
        shared::LAG,
        t("최근 60 s", "last 60 s"),
        t("판정", "verdict"),
    ];

    let heads = element(
        "tr",
        "",
        heads
            .iter()
            .map(|head| words("th", "", lang.text(*head)))
            .collect(),
    );
    let rows = group
        .offsets
        .iter()
        .map(|offset| row(props, group, offset, &past, &names, judge));
    let parts = vec![
        element(
            "h2",
            "",
            vec![
                words("code", "", &group.id),
                words("span", "pill", &group.state),
                words("small", "", &facts),
            ],
        ),
        element(
            "table",
            "",
            vec![
                element("thead", "", vec![heads]),
                element("tbody", "", rows.collect()),
            ],
        ),
        words(
            "h3",
            "",
            lang.pick("파티션 할당 이력", "Assignment history"),
        ),
        html! { <Shares {past} now_us={props.now_us} {names} /> },
        types(&describe, &props.on_type),
    ];

    element(
        "div",
        "lags",
        vec![
            region(
                "nav",
                "choices-of",
                lang.text(shared::GROUPS),
                choices.collect(),
            ),
            element("div", "chosen", parts),
        ],
    )
}

/// The ids of a group's members in order of first appearance, which gives their short names `c1`,
/// `c2` and so on.
#[derive(Clone, Debug, Default, PartialEq)]
struct MemberNames(Vec<String>);

impl MemberNames {
    /// Collects the ids of the group's past and present members in order of first appearance.
    fn for_group(group: &GroupView, past: &GroupPast) -> Self {
        let past = past
            .shares
            .iter()
            .flat_map(|share| &share.owners)
            .map(|(.., id)| id);
        let mut names = Vec::new();
        for id in past.chain(group.members.iter().map(|member| &member.id)) {
            if !names.contains(id) {
                names.push(id.clone());
            }
        }
        Self(names)
    }

    /// Returns a member's short name, such as `c1`, or an empty string if the id is unknown.
    fn name(&self, id: &str) -> String {
        self.0
            .iter()
            .position(|own| own == id)
            .map_or_else(String::new, |at| format!("c{}", at + 1))
    }
}

/// Returns the group member that is assigned the partition named in `offset`, if any.
fn owner<'a>(group: &'a GroupView, offset: &OffsetView) -> Option<&'a MemberView> {
    group.members.iter().find(|member| {
        member
            .partitions
            .iter()
            .any(|(topic, index)| *topic == offset.topic && *index == offset.partition)
    })
}

/// Renders one partition's row in a group's lag table, with its assigned member, offsets and
/// status.
fn row(
    props: &LagProps,
    group: &GroupView,
    offset: &OffsetView,
    past: &GroupPast,
    names: &MemberNames,
    judge: OffsetEvaluator<'_>,
) -> Html {
    let (status, why) = judge(group, offset, past);
    let (class, sign) = match status {
        "OK" => ("fine", '✓'),
        "WARN" => ("slow", '!'),
        _ => ("stalled", '‖'),
    };
    let member = owner(group, offset).map(|owner| {
        let subject = Subject::Member {
            group: group.id.clone(),
            id: owner.id.clone(),
        };
        button(
            "link",
            &names.name(&owner.id),
            emits(&props.on_select, Some(subject)),
        )
    });

    let number = |class, number: Option<i64>| {
        words(
            "td",
            class,
            &number.map_or("–".to_owned(), |number| number.to_string()),
        )
    };
    element(
        "tr",
        "",
        vec![
            element(
                "th",
                "",
                vec![
                    words("span", "topic-name", &offset.topic),
                    words("b", "", &format!("P{}", offset.partition)),
                ],
            ),
            element("td", "", vec![member.unwrap_or_else(|| "–".into())]),
            number("", Some(offset.committed)),
            number("", offset.position),
            number("", Some(offset.log_end)),
            element("td", "", vec![bar(offset)]),
            number("lag-number", Some(offset.lag.max(0))),
            element(
                "td",
                "",
                vec![sparkline(&lags(past, &offset.topic, offset.partition))],
            ),
            element(
                "td",
                "why",
                vec![
                    words("b", class, &format!("{sign} {status}")),
                    words("span", "", why),
                ],
            ),
        ],
    )
}

/// Draws a bar that shows how much of a partition's log a consumer group has read, and how much is
/// left.
fn bar(offset: &OffsetView) -> Html {
    let x = |at: i64| 8.0 + BAR * at as f64 / offset.log_end.max(1) as f64;
    let committed = x(offset.committed);
    let end = x(offset.log_end);
    let mut shapes = vec![
        rect("all", [8.0, 10.0, BAR, 7.0], 0.0),
        rect("read", [8.0, 10.0, committed - 8.0, 7.0], 0.0),
        path("hw", "M# 5v17", &[end]),
        path("banner", "M# 2h-8l2 3-2 3h8zv18", &[committed]),
        path("bracket", "M# 22H#", &[committed, end]),
    ];
    shapes.extend(
        offset
            .position
            .map(|position| path("hollow", "M# 2h8l-2 3 2 3h-8zv18", &[x(position)])),
    );
    drawing(classes!("bar"), BAR + 16.0, 26.0, shapes)
}

/// Draws a sparkline of one minute of lag.
fn sparkline(lags: &[(u64, i64)]) -> Html {
    let (width, height) = SPARK;
    let highest = lags.iter().map(|(_, lag)| *lag).max().unwrap_or(0).max(1) as f64;
    let first = lags.first().map_or(0, |(at, _)| *at);
    let points = lags.iter().flat_map(|(at, lag)| {
        let x = 2.0 + (width - 4.0) * (at - first) as f64 / 60e6;
        [
            x.min(width - 2.0),
            height - 3.0 - (height - 6.0) * *lag as f64 / highest,
        ]
    });
    let data = "L# #".repeat(lags.len()).replacen('L', "M", 1);
    drawing(
        classes!("spark"),
        width,
        height,
        vec![path("", &data, &points.collect::<Vec<_>>())],
    )
}

/// The properties of the component that shows how a consumer group's partitions were assigned to
/// its members over time.
#[derive(Debug, Properties, PartialEq)]
struct AssignmentHistoryProps {
    past: GroupPast,
    now_us: u64,
    names: MemberNames,
}

/// Draws a consumer group's partition assignments over time: a row for each partition, a bar for
/// each owner, and a line at each rebalance.
#[component]
fn Shares(props: &AssignmentHistoryProps) -> Html {
    let place = use_node_ref();
    let width = use_width(&place).max(320.0);
    let shares = &props.past.shares;
    let mut partitions = Vec::new();
    for (topic, index, _) in shares.iter().flat_map(|share| &share.owners) {
        insert_sorted(&mut partitions, (topic.as_str(), *index));
    }

    let begins = shares.front().map_or(0, |first| first.from_us);
    let span = props.now_us.saturating_sub(begins).max(10_000_000) as f64;
    let x = |at: u64| MARGIN + (width - MARGIN - 8.0) * at.saturating_sub(begins) as f64 / span;
    let height = ROW * partitions.len() as f64 + 40.0;
    let ends = shares
        .iter()
        .skip(1)
        .map(|next| next.from_us)
        .chain([props.now_us]);
    let mut shapes = vec![label(
        "tick",
        MARGIN,
        height - 4.0,
        &format!("{} s", pace::clock(begins)),
    )];

    if x(props.now_us) > MARGIN + 170.0 {
        shapes.push(label(
            "tick end",
            x(props.now_us),
            height - 4.0,
            &format!("{} s", pace::clock(props.now_us)),
        ));
    }

    for (row, (_, index)) in partitions.iter().enumerate() {
        shapes.push(label(
            "strong",
            2.0,
            34.0 + ROW * row as f64,
            &format!("P{index}"),
        ));
    }

    for (share, end) in shares.iter().zip(ends) {
        let from = x(share.from_us);
        let length = x(end) - x(share.from_us);
        shapes.push(path("turn", "M# 14V#", &[from, height - 22.0]));
        if length > 44.0 {
            shapes.push(label(
                "dim",
                from + 3.0,
                12.0,
                &format!("gen {}", generation(share.generation)),
            ));
        }

        for (topic, index, owner) in &share.owners {
            let y = 18.0
                + ROW * partitions.partition_point(|own| *own < (topic.as_str(), *index)) as f64;
            shapes.push(rect("share", [from + 2.0, y, length - 3.0, 21.0], 2.0));
            if length > 30.0 {
                shapes.push(label(
                    "group",
                    from + 9.0,
                    y + 15.0,
                    &props.names.name(owner),
                ));
            }
        }
    }
    html! { <div class="shares" ref={place}>{ drawing(Classes::new(), width, height, shapes) }</div> }
}
