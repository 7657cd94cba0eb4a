//! The links that `sim cut` has cut, and the words for them.

use ottla_sim::world::CLIENTS;

use crate::headline::{Headline, comma_separated};
use crate::{Machines, nodes};

/// The source and destination of a cut link: a broker's id, or [`CLIENTS`].
pub(crate) type Cut = (i32, i32);

/// Lists the simulated network links that the user has broken with `sim cut`, each direction
/// separately. The links of a fully isolated broker are left out.
pub(crate) fn of(world: &Machines) -> Vec<Cut> {
    let brokers = nodes::brokers(world)
        .map(|(id, _)| id)
        .filter(|id| !world.is_cut_off(*id));
    let ends: Vec<i32> = brokers.chain([CLIENTS]).collect();
    let links = ends
        .iter()
        .flat_map(|from| ends.iter().map(|to| (*from, *to)));
    links
        .filter(|(from, to)| from != to && world.is_cut(*from, *to))
        .collect()
}

/// Formats the label that shows the cut network links of broker `id`, if any. `→ 2, 3` means that
/// it cannot reach brokers 2 and 3, and `← clients` that clients cannot reach it. Cuts from other
/// brokers are shown only if `is_fenced`.
pub(crate) fn at_broker(cuts: &[Cut], id: i32, is_fenced: bool) -> Option<String> {
    let name = |end: i32| {
        if end == CLIENTS {
            "clients".to_owned()
        } else {
            end.to_string()
        }
    };
    let outgoing = comma_separated(cuts.iter().filter(|cut| cut.0 == id).map(|cut| name(cut.1)));

    // A cut between brokers is shown on the sender, and also on the receiver if that is fenced.
    let incoming = cuts
        .iter()
        .filter(|cut| cut.1 == id && (cut.0 == CLIENTS || is_fenced));
    match (
        outgoing.as_str(),
        comma_separated(incoming.map(|cut| name(cut.0))).as_str(),
    ) {
        ("", "") => None,
        ("", from) => Some(format!("← {from}")),
        (to, _) => Some(format!("→ {to}")),
    }
}

/// Builds the playground's announcement that the network link from `from` to `to` has been cut. It
/// names every destination that `from` cannot reach according to `cuts`.
pub(crate) fn headline(cuts: &[Cut], (from, to): Cut) -> Headline {
    let name = |end: i32| {
        if end == CLIENTS {
            "clients".to_owned()
        } else {
            format!("broker {end}")
        }
    };
    let ends = comma_separated(
        cuts.iter()
            .filter(|cut| cut.0 == from)
            .map(|cut| name(cut.1)),
    );

    let (ko, en) = if cuts.contains(&(to, from)) {
        ("", "")
    } else {
        (
            "반대 방향은 그대로입니다",
            "the other direction still works",
        )
    };
    let from = name(from);
    let way = format!("{from} → {ends}")
        .replace("broker", "브로커")
        .replace("clients", "클라이언트");
    Headline::new(
        ["연결 끊김", &format!("{way} 연결이 끊겼습니다"), ko],
        [
            "link cut",
            &format!("Nothing gets through from {from} to {ends}"),
            en,
        ],
    )
}

/// Builds the headline that announces a restored network link. `left` is the number of links that
/// are still cut.
pub(crate) fn restored(left: usize) -> Headline {
    let (ko, en) = match left {
        0 => (String::new(), String::new()),
        _ => (
            format!("아직 끊긴 연결 {left}개"),
            format!("still cut: {left}"),
        ),
    };
    Headline::new(
        ["연결 복구", "끊겼던 연결이 복구되었습니다", &ko],
        ["restored", "The link is restored", &en],
    )
}
