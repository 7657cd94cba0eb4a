//! The drawing as tables, for screen readers.

use std::rc::Rc;
use std::time::Duration;

use yew::platform::spawn_local;
use yew::platform::time::sleep;
use yew::prelude::*;

use crate::components::parts::{element, words};
use crate::draw::shorten;
use crate::i18n::{Lang, shared};
use crate::playground::{CellView, PartitionView, ReplicaView, View};

/// The shortest time between two updates.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of records that are listed for a replica.
const RECORDS: usize = 8;

/// The properties of the component that presents the cluster drawing as tables for screen readers.
#[derive(Debug, Properties, PartialEq)]
pub struct MirrorProps {
    pub lang: Lang,
    pub view: Rc<View>,
}

/// Renders the cluster's replicas as a visually hidden table for screen readers, with throttled
/// updates.
#[component]
pub fn Mirror(props: &MirrorProps) -> Html {
    let shown = (props.lang, use_throttled(&props.view));
    (*use_memo(shown, |(lang, view)| table(*lang, view))).clone()
}

/// Renders the replicas of all non-internal topics as a visually hidden table for screen readers.
fn table(lang: Lang, view: &View) -> Html {
    let topics = view.topics.iter().filter(|topic| !topic.internal);
    let heads = [
        lang.text(shared::PARTITION),
        lang.pick("브로커", "broker"),
        "ISR",
        lang.pick("로그 시작", "log start"),
        "high watermark",
        lang.text(shared::LOG_END),
        lang.text(shared::RECORDS),
    ];
    let heads = element(
        "tr",
        "",
        heads.iter().map(|head| words("th", "", head)).collect(),
    );

    let mut rows = Vec::new();
    for topic in topics {
        for partition in &topic.partitions {
            rows.extend(
                partition
                    .replicas
                    .iter()
                    .map(|replica| row(lang, &topic.name, partition, replica)),
            );
        }
    }

    let table = vec![
        words("caption", "", lang.text(shared::CLUSTER)),
        element("thead", "", vec![heads]),
        element("tbody", "", rows),
    ];
    element("div", "unseen", vec![element("table", "replicas", table)])
}

/// Returns the view, updated at most once per `UPDATE_INTERVAL` so that a screen reader can keep
/// up.
#[hook]
fn use_throttled(view: &Rc<View>) -> Rc<View> {
    let shown = use_state(|| view.clone());
    let newest = use_mut_ref(|| view.clone());
    let is_waiting = use_mut_ref(|| false);
    use_effect_with(view.clone(), {
        let shown = shown.setter();
        move |view| {
            newest.borrow_mut().clone_from(view);
            if !is_waiting.replace(true) {
                spawn_local(async move {
                    sleep(UPDATE_INTERVAL).await;
                    is_waiting.replace(false);
                    shown.set(newest.borrow().clone());
                });
            }
        }
    });
    (*shown).clone()
}

/// Renders one replica as a table row, with its broker, role, ISR membership, offsets and latest
/// records.
fn row(lang: Lang, topic: &str, partition: &PartitionView, replica: &ReplicaView) -> Html {
    let is_leader = replica.broker == partition.leader;
    let is_in_sync = partition.isr.contains(&replica.broker);
    let records = replica.cells.iter().rev().take(RECORDS).rev();
    let record = |cell: &CellView| {
        format!(
            "{}: {} {}; ",
            cell.offset,
            cell.key.as_deref().unwrap_or("–"),
            shorten(&cell.value, 40)
        )
    };
    let cells = [
        format!("{topic}-{}", partition.index),
        format!(
            "{} {}",
            lang.broker(replica.broker),
            lang.text(if is_leader {
                shared::LEADER
            } else {
                shared::FOLLOWER
            })
        ),
        if is_in_sync { "ISR" } else { "ISR✕" }.to_owned(),
        replica.log_start_offset.to_string(),
        replica.high_watermark.to_string(),
        replica.log_end_offset.to_string(),
        records.map(record).collect(),
    ];

    element(
        "tr",
        "",
        cells
            .iter()
            .enumerate()
            .map(|(at, text)| words(if at == 0 { "th" } else { "td" }, "", text))
            .collect(),
    )
}
