//! The reset of a group's offsets. It commits exactly those of its preview.

use ottla_lag::GroupStatus;

use super::requests::{self, GroupId, Kind};
use crate::model::reset::{Move, Position, Target, partitions, totals};
use crate::prelude::*;
use crate::views::dialogs::{ConfirmDialog, Dialogs};
use crate::views::lag::with_fresh_lag;

/// While the group has members, it is asked this often whether they have left.
const MEMBERS_EVERY_MS: u32 = 2_000;

/// Returns a callback that opens the dialog for resetting the group's offsets.
pub(super) fn dialog_opener(dialogs: &Dialogs, status: &GroupStatus) -> Callback<()> {
    let topics: Vec<String> = status
        .topics
        .iter()
        .map(|topic| topic.topic.clone())
        .collect();
    let group = GroupId::from_status(status);
    dialogs.opener(
        move |on_close| html! { <Reset group={group.clone()} topics={topics.clone()} {on_close}/> },
    )
}

/// The properties of the dialog that resets a group's offsets.
#[derive(PartialEq, Properties)]
struct ResetProps {
    group: GroupId,
    topics: Vec<String>,
    on_close: Callback<()>,
}

/// The offset reset that the user has chosen in the form.
#[derive(Clone, PartialEq)]
struct ResetSelection {
    group: GroupId,
    /// Empty selects all topics for which the group has offsets.
    topic: String,
    /// Empty selects all partitions of the topic.
    partitions: Vec<i32>,
    target: Target,
}

/// Renders the dialog that resets a group's offsets, with a preview of the new ones.
#[component]
fn Reset(
    ResetProps {
        group,
        topics,
        on_close,
    }: &ResetProps,
) -> Html {
    let topic = use_state(String::new);
    let numbers = use_state(String::new);
    let way = use_state(|| "earliest".to_owned());
    let time = use_state(String::new);
    let count = use_state(String::new);
    let (target, argument) = match way.as_str() {
        "earliest" => (Some(Target::Earliest), Html::default()),
        "latest" => (Some(Target::Latest), Html::default()),
        "time" => {
            let field = Field::for_state(
                t("시각 (이 컴퓨터의 시간대)", "Time, in this computer's zone"),
                &time,
            );
            (
                clock::parse_local(&time)
                    .filter(|ms| *ms >= 0)
                    .map(Target::Time),
                field.required().time(),
            )
        }
        "offset" => number_field(t("오프셋", "Offset"), &count, |offset| {
            (offset >= 0).then_some(Target::Offset(offset))
        }),
        _ => number_field(
            t("이동할 수 (뒤로는 음수)", "Offsets on (negative: back)"),
            &count,
            |by| Some(Target::Shift(by)),
        ),
    };

    let chosen = if topic.is_empty() {
        Some(Vec::new())
    } else {
        partitions(&numbers)
    };
    let wanted = target
        .zip(chosen.clone())
        .map(|(target, partitions)| ResetSelection {
            group: group.clone(),
            topic: (*topic).clone(),
            partitions,
            target,
        });

    let members = use_load(group.clone(), MEMBERS_EVERY_MS, requests::members);
    let is_active = members.value().is_some_and(|members| !members.is_empty());
    // The last members commit as they leave, so the preview is made anew then.
    let preview = use_load((wanted.clone(), is_active), 0, |(wanted, _)| {
        preview(wanted)
    });
    let moves = match preview.problem() {
        None => preview.value().unwrap_or_default(),
        Some(_) => Default::default(),
    };

    let mut scopes = vec![("", t("그룹의 모든 토픽", "All of its topics"))];
    scopes.extend(topics.iter().map(|topic| (&**topic, &**topic)));
    let numbers = Field::for_state(t("파티션", "Partitions"), &numbers)
        .placeholder(t("전체, 또는 0,2", "All, or such as 0,2"))
        .error(chosen.is_none().then(|| {
            t!(
                "쉼표로 구분한 번호를 적으세요.",
                "Give numbers between commas."
            )
        }));
    let scope = [
        Field::for_state(t("토픽", "Topic"), &topic).select(&scopes),
        when(!topic.is_empty(), || numbers.text()),
    ];

    let goal = [
        Field::for_state(t("옮길 곳", "Move to"), &way).select(&target_options(group.kind)),
        argument,
    ];
    let fields = fragment([
        when(is_active, || {
            problem(&Problem::Invalid(requests::active_group_message()))
        }),
        el(
            "div",
            "grid-2",
            [el("div", "stack", scope), el("div", "stack", goal)],
        ),
        when(wanted.is_some(), || preview.show(preview_table)),
    ]);

    let id = &group.id;
    let is_ready = !is_active && !moves.is_empty();
    let group = group.clone();
    let command = wanted.map_or_else(
        || group.tool().flag("--reset-offsets"),
        |wanted| wanted.command(),
    );
    let run = action(move || {
        with_fresh_lag(requests::apply_offset_reset(
            group.clone(),
            Rc::clone(&moves),
        ))
    });
    let title = t!("오프셋 재설정: {id}", "Reset the offsets of {id}");
    ConfirmDialog::new(title, t("재설정", "Reset"), command, run)
        .ready(is_ready)
        .view(on_close.clone(), fields)
}

/// Lists the `(value, label)` options for the target of an offset reset. A share group gets only
/// earliest, latest and a time, as in `kafka-share-groups.sh`.
fn target_options(kind: Kind) -> Vec<(&'static str, &'static str)> {
    let mut ways = vec![
        ("earliest", t("처음", "The beginning")),
        ("latest", t("끝", "The end")),
        ("time", t("특정 시각", "A time")),
        ("offset", t("특정 오프셋", "An offset")),
        ("shift", t("지금 위치에서 앞뒤로", "Shift by")),
    ];
    ways.truncate(if kind == Kind::Share { 3 } else { ways.len() });
    ways
}

/// Renders an integer input of the offset reset form. `read` converts the typed number to a reset
/// target. Returns that target, or `None` for invalid input, together with the HTML.
fn number_field(
    label: &str,
    typed: &UseStateHandle<String>,
    read: fn(i64) -> Option<Target>,
) -> (Option<Target>, Html) {
    let target = typed.trim().parse().ok().and_then(read);
    let is_wrong = target.is_none() && !["", "-"].contains(&typed.trim());
    let error = is_wrong.then(|| t!("쓸 수 없는 수입니다.", "That number cannot be used."));
    (
        target,
        Field::for_state(label, typed)
            .required()
            .error(error)
            .text(),
    )
}

/// Computes the old and new offset of each chosen partition without committing anything.
async fn preview(wanted: Option<ResetSelection>) -> Outcome<Vec<Move>> {
    let Some(ResetSelection {
        group,
        topic,
        partitions,
        target,
    }) = wanted
    else {
        return Ok(Vec::new());
    };

    let committed = requests::fetch_offsets(&group).await?;
    let known = |topic: &str, index| {
        committed
            .iter()
            .find(|partition| partition.partition == index && partition.topic == topic)
    };
    let mut names: Vec<&str> = committed
        .iter()
        .map(|partition| &*partition.topic)
        .collect();
    names.dedup();

    let mut topics = match &*topic {
        "" => kafka::metadata(Some(&names)).await?.topics,
        name => vec![kafka::topic(name).await?],
    };
    for it in &mut topics {
        if let Some(index) = partitions
            .iter()
            .find(|index| it.partitions.iter().all(|own| own.index != **index))
        {
            return Err(Problem::Invalid(t!(
                "{topic}에는 파티션 {index}번이 없습니다.",
                "{topic} has no partition {index}."
            )));
        }

        it.partitions.retain(|own| match &*topic {
            "" => known(&it.name, own.index).is_some(),
            _ => partitions.is_empty() || partitions.contains(&own.index),
        });
    }

    let time = if let Target::Time(ms) = target {
        ms
    } else {
        kafka::LATEST
    };
    let answers =
        join_all([kafka::EARLIEST, kafka::LATEST, time].map(|at| kafka::offsets(&topics, at)))
            .await;

    let mut moves = Vec::new();
    for (topic, partition) in topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| (&topic.name, partition.index))
    }) {
        let place = (topic.clone(), partition);
        let [Some(log_start), Some(log_end), Some(at_time)] =
            [0, 1, 2].map(|at| answers[at].get(&place).copied())
        else {
            let sentence = t!(
                "{topic} P{partition}의 리더가 응답하지 않습니다.",
                "The leader of {topic} P{partition} does not answer."
            );
            return Err(Problem::Unreachable(sentence));
        };

        let from = known(topic, partition).and_then(|partition| partition.offset);
        let to = target
            .offset(Position {
                committed: from,
                log_start,
                log_end,
                at_time,
            })
            .ok_or_else(|| {
                Problem::Invalid(t!(
                    "{topic} P{partition}에는 기준이 될 커밋이 없습니다.",
                    "{topic} P{partition} has no commit to count from."
                ))
            })?;
        moves.push(Move {
            topic: place.0,
            partition,
            from,
            to,
        });
    }
    Ok(moves)
}

/// Renders the preview of an offset reset: each partition's current and new offset, and the totals
/// to be read again or skipped.
fn preview_table(moves: &Rc<Vec<Move>>) -> Html {
    let (again, skipped) = totals(moves);
    let again = format::count(again);
    let skipped = format::count(skipped);
    let effect = t!(
        "미리 보기: 다시 읽음 {again} · 건너뜀 {skipped}",
        "Preview: {again} to read again, {skipped} to skip"
    );
    let table = Table::new(t("미리 보기", "Preview"), moves)
        .column(t("파티션", "Partition"), |change| {
            text(format!("{} P{}", change.topic, change.partition))
        })
        .number(t("지금", "Now"), |change| change.from)
        .number(t("재설정 후", "After"), |change| Some(change.to))
        .number(t("차이", "Change"), Move::distance)
        .hide_on_phone()
        .empty(empty(
            t(
                "재설정할 오프셋이 없습니다.",
                "There is no offset to reset.",
            ),
            None,
        ));

    el(
        "div",
        "preview",
        [el("b", "", [trusted_text(&effect)]), table.view()],
    )
}

impl ResetSelection {
    /// Returns the terminal command that performs this reset.
    fn command(&self) -> Command {
        let (every, one) = match self.group.kind {
            Kind::Streams => ("--all-input-topics", "--input-topic"),
            _ => ("--all-topics", "--topic"),
        };
        let command = self.group.tool().flag("--reset-offsets");
        let topic = &self.topic;
        let numbers: Vec<_> = self.partitions.iter().map(i32::to_string).collect();
        let command = match numbers.join(",") {
            _ if topic.is_empty() => command.flag(every),
            numbers if numbers.is_empty() => command.option(one, topic),
            numbers => command.option(one, format!("{topic}:{numbers}")),
        };
        let command = match self.target {
            Target::Earliest => command.flag("--to-earliest"),
            Target::Latest => command.flag("--to-latest"),
            Target::Time(ms) => command.option(
                "--to-datetime",
                String::from(js_sys::Date::new(&(ms as f64).into()).to_iso_string()),
            ),
            Target::Offset(offset) => command.option("--to-offset", offset.to_string()),
            Target::Shift(count) => command.option("--shift-by", count.to_string()),
        };
        command.flag("--execute")
    }
}
