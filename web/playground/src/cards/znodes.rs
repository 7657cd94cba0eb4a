//! The cluster's state as ZooKeeper's znodes, and as the changes in KRaft's metadata log.

use super::{entry, model, remark};
use crate::observations::{Observations, ZnodeChange};
use crate::parts::{Card, Phrase};

const ZNODES_SHOWN: usize = 9;
const CHANGES_SHOWN: usize = 5;

pub(super) fn draw(observations: &Observations) -> Vec<Card> {
    vec![
        Card::group(
            "boxes wide-first",
            [tree(observations), metadata_log(observations)],
        ),
        model(
            "이 탭은 KRaft로 돌고, 컨트롤러가 메타데이터를 Kafka 2.0의 znode로 보여 줍니다. /controller가 비면 살아 있는 첫 브로커가 차지합니다. 주키퍼에서는 먼저 그 znode를 만든 브로커입니다.",
            "This tab runs KRaft, whose controller shows its metadata as Kafka 2.0's znodes. A vacant /controller goes to the first live broker; in ZooKeeper it went to the first to create that znode.",
        ),
    ]
}

fn tree(observations: &Observations) -> Card {
    let Observations {
        znodes,
        znode_changes,
        ..
    } = observations;
    let last_change = |path: &str| znode_changes.iter().rfind(|change| change.path == path);
    let mut lines = Vec::new();

    for znode in znodes {
        let class = if last_change(&znode.path).is_some() {
            "fresh"
        } else {
            ""
        };
        lines.push((&znode.path, entry(class, &znode.path, &znode.data)));
    }

    for change in znode_changes {
        if lines.iter().all(|(path, _)| **path != change.path) {
            lines.push((
                &change.path,
                entry("gone", &change.path, Phrase::new("지워짐", "removed")),
            ));
        }
    }

    lines.sort_by_key(|(path, _)| (!path.starts_with("/controller"), *path));
    Card::new(
        "box",
        "ZooKeeper",
        Phrase::new(
            "상태를 담은 znode의 트리",
            "a tree of znodes holds the state",
        ),
    )
    .with(lines.into_iter().take(ZNODES_SHOWN).map(|(_, card)| card))
}

fn metadata_log(observations: &Observations) -> Card {
    // The znodes follow a whole batch of records, so a change is known by its batch's offsets.
    let batches = observations
        .znode_changes
        .chunk_by(|a, b| a.offsets == b.offsets);
    let mut changes = Vec::new();
    for batch in batches {
        let mut place = match batch[0].offsets.clone().into_inner() {
            (first, last) if first < last => format!("@{first}–{last}"),
            (_, last) => format!("@{last}"),
        };
        let lines = batch.iter().filter_map(change);
        changes.extend(lines.map(|what| entry("", std::mem::take(&mut place), what)));
    }
    changes.drain(..changes.len().saturating_sub(CHANGES_SHOWN));

    if changes.is_empty() {
        changes.push(remark(
            "브로커가 죽거나 살아나면 여기에 쌓입니다.",
            "Changes appear here when a broker dies or returns.",
        ));
    }

    Card::new(
        "box",
        "KRaft",
        Phrase::new(
            "변경을 담은 메타데이터 로그",
            "a metadata log holds the changes",
        ),
    )
    .with(changes)
}

/// Words a change as the metadata log has it. That log has no record of `/controller`.
fn change(ZnodeChange { path, data, .. }: &ZnodeChange) -> Option<Phrase> {
    Some(match (&path.split('/').collect::<Vec<_>>()[1..], data) {
        (["brokers", "ids", id], None) => Phrase::new(
            format!("브로커 {id} 차단(fenced)"),
            format!("broker {id} is fenced"),
        ),
        (["brokers", "ids", id], _) => {
            Phrase::new(format!("브로커 {id} 합류"), format!("broker {id} serves"))
        }
        (["brokers", "topics", topic, _, index, _], Some(state)) => {
            format!("{topic}-{index} {state}").into()
        }
        _ => return None,
    })
}
