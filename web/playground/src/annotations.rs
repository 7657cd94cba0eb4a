//! [`Annotations`]: the marks that the picture has besides its [`View`].

use ottla_record::{Compressors, batches};
use serde::{Deserialize, Serialize};

use crate::lesson::Progress;
use crate::own_files::FileEdit;
use crate::parts::Card;
use crate::sketch::{self, Sheet, Sketch};
use crate::verdicts::VerdictView;
use crate::view::{self, PartitionView, View};
use crate::{Machines, Playground, cards, cuts, nodes};

/// Deleted offsets that are still drawn before the start of a log.
const DELETED_MAX: i64 = 4;

/// The extras that the playground page draws with the cluster view: disconnected network links, log
/// segments and gaps, and an explanatory diagram.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Annotations {
    /// Links by their ends, from and to: brokers by id, and −1 for the clients.
    pub cuts: Vec<(i32, i32)>,
    /// The label about cut links on each broker's card.
    pub states: Vec<(i32, String)>,
    /// Brokers that play no part in the lesson, and get no card.
    pub spare: Vec<i32>,
    pub logs: Vec<LogAnnotation>,
    pub sketch: Sketch,
    /// The picture of what a lesson or a Streams example shows of Kafka's inside.
    pub cards: Vec<Card>,
    /// The node id of the controller, if that is no broker.
    pub controller: Option<i32>,
    pub verdicts: Vec<VerdictView>,
    /// The topic that the visitor has used last.
    pub last_topic: Option<String>,
    /// The paths of the files that belong to the lesson, and not to the visitor.
    pub lesson_files: Vec<String>,
    /// The visitor's changes to files since the last report, for the page to store.
    pub file_edits: Vec<FileEdit>,
    /// The paths whose changes are stored only if the visitor agrees.
    pub unsaved_files: Vec<String>,
    /// The paths and texts of the Python files that a link has brought.
    pub link_programs: Vec<(String, String)>,
    /// The paths of the stored files that a link to this session contains.
    pub shared_files: Vec<String>,
}

/// The extra details that the playground draws on a partition's log: removed records, tombstones,
/// segment boundaries and labels. They exist only for a partition that is compacted, has had its
/// start deleted, or holds a tombstone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogAnnotation {
    pub topic: String,
    pub partition: i32,
    /// Records that are gone.
    pub gaps: Vec<i64>,
    pub tombstones: Vec<i64>,
    /// Where the leader's segments begin.
    pub segments: Vec<i64>,
    /// Words under the leader's log, the most important first.
    pub labels: Vec<(i64, String)>,
}

impl Playground {
    /// Builds the extras to draw with the cluster view, such as disconnected links and log
    /// segments. `view` must be the current view. `sheet` gives the display settings, such as the
    /// language.
    pub fn annotations(&self, view: &View, sheet: Sheet) -> Annotations {
        let cuts = cuts::of(&self.world);
        let states = view.brokers.iter().filter_map(|broker| {
            let ends = cuts::at_broker(&cuts, broker.id, broker.is_fenced)?;
            Some((
                broker.id,
                format!("{} {ends}", sheet.localize("끊김", "cut")),
            ))
        });
        let topics = view.topics.iter().filter(|topic| !topic.internal);
        let partitions =
            topics.flat_map(|topic| topic.partitions.iter().map(move |one| (&topic.name, one)));
        Annotations {
            states: states.collect(),
            spare: self
                .progress
                .as_ref()
                .map(|progress| hidden_brokers(progress, view, &cuts))
                .unwrap_or_default(),
            logs: partitions
                .filter_map(|(topic, partition)| annotate_log(&self.world, topic, partition, sheet))
                .collect(),
            sketch: sketch::draw_current(self, view, sheet).unwrap_or_default(),
            cards: cards::draw_current(self, view),
            controller: nodes::separate_controller(&self.world).map(|host| host.config.node_id),
            verdicts: self.verdicts.view(sheet),
            last_topic: self.last_topic.clone(),
            lesson_files: self.lesson_files.clone(),
            file_edits: Vec::new(),
            unsaved_files: Vec::new(),
            link_programs: Vec::new(),
            shared_files: Vec::new(),
            cuts,
        }
    }
}

/// Lists the brokers that the page hides during a lesson because they hold no replicas. Brokers
/// that were added or drained, or are unhealthy, stay visible.
fn hidden_brokers(progress: &Progress, view: &View, cuts: &[cuts::Cut]) -> Vec<i32> {
    let holders: Vec<i32> = view::replica_holders(view)
        .chain(progress.holders.iter().copied())
        .collect();
    let spare = view.brokers.iter().filter(|broker| {
        let is_well = broker.is_running && !broker.is_paused && !broker.is_cut_off;
        let is_cut = cuts
            .iter()
            .any(|(from, to)| [*from, *to].contains(&broker.id));
        let is_added = broker.id > crate::BROKERS.into();
        !is_added && is_well && !is_cut && !holders.is_empty() && !holders.contains(&broker.id)
    });
    spare.map(|broker| broker.id).collect()
}

/// Builds the overlay for a drawing of a partition's log, showing the leader's offset gaps,
/// tombstones and segment boundaries. Returns `None` if the log is unavailable, or shows no sign of
/// retention, compaction or tombstones.
fn annotate_log(
    world: &Machines,
    topic: &str,
    partition: &PartitionView,
    sheet: Sheet,
) -> Option<LogAnnotation> {
    let image = &view::newest(world)?.image;
    let led = partition.led()?;
    let start = led.log_start_offset;
    let end = led.log_end_offset;
    let is_about_cleanup = |key: &str| key == "cleanup.policy" || key.contains("retention.");
    let is_cleaned = start > 0
        || image
            .topic_configs(topic)
            .keys()
            .any(|key| is_about_cleanup(key));
    let may_have_tombstone = led
        .cells
        .iter()
        .any(|cell| cell.key.is_some() && cell.value.is_empty());
    if !is_cleaned && !may_have_tombstone {
        return None;
    }

    let (replica, store) =
        view::find_replica(world, image.topic(topic)?, partition.index, led.broker)?;
    let mut tombstones = Vec::new();
    if may_have_tombstone {
        for bytes in view::tail(replica, store)? {
            let records = batches(&bytes)
                .flatten()
                .filter_map(|batch| batch.records(&Compressors::default()).ok());
            let nulls = records
                .flatten()
                .flatten()
                .filter(|record| record.key.is_some() && record.value.is_none());
            tombstones.extend(nulls.map(|record| record.offset));
        }
    }

    let first = if led.cells_from > start {
        led.cells_from
    } else {
        (start - DELETED_MAX).max(0)
    };
    let gaps = (first..end).filter(|offset| led.cells.iter().all(|cell| cell.offset != *offset));
    let bases = replica
        .log()
        .segments()
        .iter()
        .map(|segment| segment.base_offset);
    let segments: Vec<i64> = if is_cleaned {
        bases.collect()
    } else {
        Vec::new()
    };

    let mut labels = Vec::new();
    if let Some(at) = tombstones.last() {
        labels.push((*at, sheet.localize("툼스톤", "tombstone").to_owned()));
    }
    if start > 0 {
        labels.push((
            start,
            format!("{} {start}", sheet.localize("로그 시작", "log start")),
        ));
    }

    let active = segments.last().filter(|base| **base < end && start == 0);
    labels.extend(active.map(|_| {
        (
            end,
            sheet
                .localize("액티브 세그먼트", "active segment")
                .to_owned(),
        )
    }));
    Some(LogAnnotation {
        topic: topic.to_owned(),
        partition: partition.index,
        gaps: gaps.collect(),
        tombstones,
        segments,
        labels,
    })
}
