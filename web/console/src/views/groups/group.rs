//! One group: why it is behind, its partitions and its members.

use std::cmp::Reverse;

use ottla_lag::{GroupStatus, PartitionStatus, Status};

use super::requests::{self, GroupId, Member};
use super::{age, history, lag_plot, reset, status};
use crate::prelude::*;
use crate::views::dialogs::{ConfirmDialog, Dialogs, use_dialogs};
use crate::views::lag::{EVERY_MS, cause, status_badge, tone, with_fresh_lag};

/// Renders the page of the consumer group named in the URL, with its status, lag, partitions and
/// members.
#[component]
pub(crate) fn Group() -> Html {
    let route = use_route();
    let dialogs = use_dialogs();
    let id = route.get("name").to_owned();
    let group = use_load(id.clone(), EVERY_MS, status);
    let actions = group.value().map(|group| {
        let reset = primary_button(
            t("오프셋 재설정", "Reset offsets"),
            reset::dialog_opener(&dialogs, &group),
        );
        fragment([
            reset,
            danger_button(
                t("삭제", "Delete"),
                delete_dialog_opener(&dialogs, GroupId::from_status(&group)),
            ),
        ])
    });

    let body = group.show(|group| {
        let names = [
            ("", t("파티션", "Partitions")),
            ("members", t("멤버", "Members")),
        ];
        let open = match route.get("tab") {
            "members" => html! { <Members group={GroupId::from_status(group)}/> },
            _ => partitions(group),
        };
        fragment([
            status_headline(group),
            delete_offsets_buttons(&dialogs, group),
            summary(group),
            lag_plot(&[history(group)]),
            tabs(&route, "tab", &names),
            open,
        ])
    });

    let back = (Route::to("groups"), t("그룹", "Groups"));
    page(
        &id,
        Some(back),
        actions.unwrap_or_default(),
        fragment([body, dialogs.view()]),
    )
}

/// Renders a headline with the cause of the group's status and its worst partition.
fn status_headline(group: &GroupStatus) -> Html {
    let is_idle = group.status == Status::Ok && group.totallag == Some(0);
    let worst = if is_idle { None } else { group.worst.as_ref() };
    let place = worst.map(|worst| format!("{} P{}", worst.topic, worst.partition));
    headline(
        tone(group.status),
        cause(&group.cause),
        place.unwrap_or_default(),
    )
}

/// Renders a group's lag status, lag, number of members, state and type.
fn summary(group: &GroupStatus) -> Html {
    facts(vec![
        (t("상태", "Status"), status_badge(group.status)),
        (
            t("랙", "Lag"),
            group
                .totallag
                .map_or_else(|| muted("–"), |lag| trusted_text(&format::count(lag))),
        ),
        (t("밀린 시간", "Behind by"), age(group.lag_seconds)),
        (
            t("멤버", "Members"),
            trusted_text(&format::count(group.members as i64)),
        ),
        (t("그룹 상태", "State"), text(&group.state)),
        (t("종류", "Type"), text(&group.group_type)),
    ])
}

/// Renders the table of a group's partitions with their status and lag, the worst first.
fn partitions(group: &GroupStatus) -> Html {
    let mut rows = group.partitions.clone();
    let worst = group
        .worst
        .as_ref()
        .map(|worst| (&worst.topic, worst.partition));
    rows.sort_by_key(|row| {
        Reverse((
            worst == Some((&row.topic, row.partition)),
            row.status,
            row.current_lag,
        ))
    });

    let name = |row: &PartitionStatus| format!("{} P{}", row.topic, row.partition);
    let next_record = move |row: &PartitionStatus| {
        let topic = Route::to("topic")
            .with("name", &row.topic)
            .with("partition", row.partition.to_string());
        let unread = if row.current_lag > Some(0) {
            row.offset
        } else {
            None
        };
        link(
            &topic.with(
                "offset",
                unread.map(|offset| offset.to_string()).unwrap_or_default(),
            ),
            text(name(row)),
        )
    };

    let offset = match &*group.group_type {
        "share" => t("시작 오프셋", "Start offset"),
        _ => t("커밋된 오프셋", "Committed"),
    };
    Table::new(t("파티션", "Partitions"), &Rc::new(rows))
        .column(t("파티션", "Partition"), next_record)
        .by_text(|row| format!("{} {:10}", row.topic, row.partition))
        .class("topic-partition")
        .column(t("상태", "Status"), |row| status_badge(row.status))
        .narrow()
        .number(t("랙", "Lag"), |row| row.current_lag)
        .column(t("밀린 시간", "Behind by"), |row| age(row.lag_seconds))
        .class("number")
        .hide_on_phone()
        .number(offset, |row| row.offset)
        .hide_on_phone()
        .number(t("로그 끝", "Log end"), |row| row.log_end_offset)
        .hide_on_phone()
        .text(t("클라이언트", "Client"), |row| row.client_id.clone())
        .hide_on_phone()
        .column(t("이유", "Reason"), |row| {
            when(row.current_lag != Some(0), || text(cause(&row.cause)))
        })
        .class("reason")
        .hide_on_phone()
        .empty(empty(
            t(
                "아직 커밋한 오프셋이 없습니다.",
                "It has not committed an offset yet.",
            ),
            None,
        ))
        .view()
}

/// The properties of the component that lists a group's members.
#[derive(PartialEq, Properties)]
struct MembersProps {
    group: GroupId,
}

/// Renders the table of a consumer group's members, and reloads it periodically.
#[component]
fn Members(props: &MembersProps) -> Html {
    use_load(props.group.clone(), EVERY_MS, requests::members).show(|members: &Rc<Vec<Member>>| {
        Table::new(t("멤버", "Members"), members)
            .text(t("클라이언트", "Client"), |member| {
                member.client_id.clone()
            })
            .text(t("호스트", "Host"), |member| {
                member.host.trim_start_matches('/').to_owned()
            })
            .medium()
            .hide_on_phone()
            .text(t("할당", "Assignment"), |member| {
                member.assignment.clone()
            })
            .text(t("멤버 ID", "Member id"), |member| member.id.clone())
            .class("mono")
            .hide_on_phone()
            .empty(empty(
                t("지금은 멤버가 없습니다.", "It has no members at present."),
                None,
            ))
            .view()
    })
}

/// Returns a callback that opens the dialog for deleting the group.
fn delete_dialog_opener(dialogs: &Dialogs, group: GroupId) -> Callback<()> {
    let id = group.id.clone();
    let command = group.tool().flag("--delete");
    let run = action(move || with_fresh_lag(requests::delete(group.clone())));
    let note = t(
        "그룹과 그 오프셋이 사라집니다. 토픽의 레코드는 그대로입니다.",
        "The group and its offsets are lost. The records of its topics stay.",
    );
    let request = ConfirmDialog::new(
        t!("그룹 삭제: {id}", "Delete the group {id}"),
        t("삭제", "Delete"),
        command,
        run,
    );
    dialogs.confirm_opener(request.note(note).typed(&id).then(Route::to("groups")))
}

/// Renders a "Delete the offsets" button for each of the group's topics that no member is
/// consuming. Renders none for a share group, or for an empty group with only one topic.
fn delete_offsets_buttons(dialogs: &Dialogs, group: &GroupStatus) -> Html {
    let topics = group.partitions.chunk_by(|a, b| a.topic == b.topic);
    let stale = topics.filter(|all| {
        group.group_type != "share"
            && (group.members > 0 || group.topics.len() > 1)
            && all.iter().all(|partition| partition.owner.is_empty())
    });
    let buttons = Vec::from_iter(stale.map(|partitions| {
        let group = GroupId::from_status(group);
let topic = partitions[0].topic.clone();
let indexes = Vec::from_iter(partitions.iter().map(|partition| partition.partition));
        let option = if group.kind == requests::Kind::Streams { "--input-topic" } else { "--topic" };
        let title = t!("{topic}의 오프셋 삭제", "Delete the offsets of {topic}");
let command = group.tool().flag("--delete-offsets").option(option, &topic);
        let run = action(move || with_fresh_lag(requests::delete_offsets(group.clone(), topic.clone(), indexes.clone())));
        let note = t(
            "그룹이 이 토픽을 어디까지 읽었는지 잊습니다. assign()으로 읽는 컨슈머는 멤버로 보이지 않으니 먼저 멈추세요. 레코드는 그대로입니다.",
            "The group forgets how far it has read this topic. A consumer that uses assign() is not shown as a member, so stop it first. The records stay.",
        );
        small_button(
            &title,
            dialogs.confirm_opener(
                ConfirmDialog::new(title.clone(), t("삭제", "Delete"), command, run)
                    .note(note)
                    .typed(&partitions[0].topic),
            ),
        )
    }));
    when(!buttons.is_empty(), || el("div", "row", buttons))
}
