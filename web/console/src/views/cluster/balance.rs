//! The balancer's report: balanced, moving or blocked, and why.

use ottla_client::balancer::{NodeVersions, Report, State};

use super::findings::Finding;
use crate::prelude::*;

/// Asks the active controller. A cluster without a balancer has no report.
pub(super) async fn describe() -> Outcome<(Option<Report>, NodeVersions)> {
    let response = kafka::ask(To::Controller, (0, 0), Report::request()).await?;
    let text = response.error_message.unwrap_or_default();
    Ok((Report::parse(&text), NodeVersions::parse(&text)))
}

/// The other obstacles have findings of their own.
pub(super) fn findings(report: &Report) -> Vec<Finding> {
    let obstacles = report
        .reasons
        .iter()
        .filter(|(cause, _)| ["last_replica", "no_broker", "no_room"].contains(&&**cause));
    obstacles
        .map(|(_, detail)| Finding {
            tone: Tone::Warn,
            sentence: t!("복제본을 옮길 수 없습니다", "Replicas cannot move"),
            detail: detail.clone(),
            route: None,
        })
        .collect()
}

pub(super) fn view(report: &Report) -> Html {
    let state = match report.state {
        State::Balanced => badge(Tone::Good, t("균형", "Balanced")),
        State::Moving => badge(Tone::Plain, t("이동 중", "Moving")),
        State::Blocked => badge(Tone::Warn, t("막힘", "Blocked")),
    };
    let (moves, bytes) =
        (format::counted(report.moves, "파티션", "partition"), format::bytes(report.bytes_left));
    let left = (report.moves > 0).then(|| muted(&t!(" {moves}, {bytes} 남음", " {moves}, {bytes} left")));
    let reasons = report.reasons.iter().map(|(cause, sentence)| {
        el("p", "", [words(t(in_korean(cause), "")), words(" "), el("span", "muted", [text(sentence)])])
    });
    let lines = [el("p", "", [state, left.unwrap_or_default()])].into_iter().chain(reasons);
    section(t("복제본 배치", "Balance"), el("div", "", lines.collect::<Vec<_>>()))
}

/// The controller's sentence, which names the partitions, is in English.
fn in_korean(cause: &str) -> &'static str {
    match cause {
        "copying" | "catching_up" => "복제본이 leader를 따라잡는 중입니다.",
        "healing" => "잃어버린 복제본을 다시 만듭니다.",
        "draining" => "떠나는 브로커를 비웁니다.",
        "replicating" => "복제본 수를 바꿉니다.",
        "racks" | "levelling" | "leaders" => "복제본과 leader를 고르게 나눕니다.",
        "relieving" | "full_disk" | "no_room" => "디스크 공간이 부족합니다.",
        "last_replica" | "offline" => "leader가 없는 파티션이 있습니다.",
        "no_broker" => "복제본을 받을 브로커가 부족합니다.",
        "failed_directory" => "고장 난 디스크가 있습니다.",
        "down" => "꺼진 브로커가 있습니다.",
        "one_replica" => "복제본이 하나뿐인 토픽이 있습니다.",
        "voters" => "voter를 바꿔야 합니다.",
        "off" => "자동 배치가 꺼져 있습니다.",
        _ => "",
    }
}
