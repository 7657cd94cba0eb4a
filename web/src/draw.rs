//! The contents of a lane, computed separately from its rendering. Lengths are in drawing units.

use std::fmt;

use crate::clients;
use crate::playground::{CellView, LogAnnotation, LossView, PartitionView, ReplicaView, View};
use crate::readers::Reader;

/// From one narrow cell to the next.
pub const PITCH: f64 = CELL + BETWEEN;
const CELL: f64 = 24.0;
const BETWEEN: f64 = 2.5;
const STRIP_ROOM: f64 = 36.0;
/// The left margin of a lane without a strip, which fits a flag at the first offset.
const NO_STRIP_ROOM: f64 = 15.0;
/// Room at the end of a lane for the lag and the tag of the high watermark.
const END_ROOM: f64 = 54.0;
/// The widest cell.
const WIDE_CELL: f64 = 58.0;
const BARS_MAX: i64 = 12;

/// A number that is displayed to two decimals. It avoids the formatting code of `f64`, which would
/// make the page's WebAssembly much larger.
#[derive(Clone, Copy, Debug)]
pub struct Px(pub f64);

impl fmt::Display for Px {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.0 < 0.0 { "-" } else { "" };
        let hundredths = (self.0.abs() * 100.0 + 0.5) as u64;
        match (hundredths / 100, hundredths % 100) {
            (whole, 0) => write!(f, "{sign}{whole}"),
            (whole, part) if part % 10 == 0 => write!(f, "{sign}{whole}.{}", part / 10),
            (whole, part) => write!(f, "{sign}{whole}.{part:02}"),
        }
    }
}

/// Inserts an item into a short, sorted list unless it is already there. This avoids `sort`, each
/// use of which makes the page's WebAssembly larger.
pub fn insert_sorted<T: Ord>(list: &mut Vec<T>, item: T) {
    if let Err(at) = list.binary_search(&item) {
        list.insert(at, item);
    }
}

/// Estimates a text's width in pixels in a 13 px font, erring on the wide side.
pub fn text_width(text: &str) -> f64 {
    let width = |letter: char| match letter {
        ' ' | '.' | ':' | 'i' | 'l' | 'I' => 3.8,
        'f' | 'r' | 't' | '-' => 5.6,
        'm' | 'w' | 'M' | 'W' => 11.8,
        'A'..='Z' => 9.2,
        _ if letter.is_ascii() => 7.9,
        _ => 12.5,
    };
    text.chars().map(width).sum()
}

/// Estimates the width in pixels of `letters` characters in a 12 px monospace font.
pub fn mono_width(letters: usize) -> f64 {
    7.3 * letters as f64
}

/// Returns the longest prefix of `text` that fits into `width` when drawn.
pub fn fit(text: &str, width: f64) -> &str {
    let mut ends = text
        .char_indices()
        .map(|(at, letter)| (at, at + letter.len_utf8()));
    ends.find(|(_, end)| text_width(&text[..*end]) > width)
        .map_or(text, |(at, _)| &text[..at])
}

/// The occupied horizontal ranges of one line of labels, which keep them from overlapping.
/// Important labels are placed first.
#[derive(Clone, Debug)]
pub struct Labels {
    width: f64,
    taken: Vec<(f64, f64)>,
}

impl Labels {
    /// Creates an empty line, `width` pixels wide, on which labels are placed without overlapping.
    pub fn new(width: f64) -> Self {
        Self {
            width,
            taken: Vec::new(),
        }
    }

    /// Marks the drawing's coordinates from `from` to `to` as occupied, so that no label is placed
    /// there.
    pub fn block(&mut self, from: f64, to: f64) {
        self.taken.push((from, to));
    }

    /// Reserves room for a label of `width` at the first of the x positions in `edges` where it
    /// fits. Returns that left edge, or `None` if it fits at none.
    pub fn place(&mut self, width: f64, edges: &[f64]) -> Option<f64> {
        let is_free = |x: &f64| {
            *x >= 0.0
                && x + width <= self.width
                && self
                    .taken
                    .iter()
                    .all(|(from, to)| x + width <= *from || x >= to)
        };
        let x = edges.iter().copied().find(is_free)?;
        self.block(x - 4.0, x + width + 4.0);
        Some(x)
    }
}

/// The colours in which record keys are drawn, assigned in order of first appearance. There are
/// seven, so further keys share a colour and are told apart by their labels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hues {
    keys: Vec<String>,
}

impl Hues {
    /// Assigns a colour to each record key in `view` that has none yet. Returns whether there was
    /// such a key.
    pub fn learn(&mut self, view: &View) -> bool {
        let before = self.keys.len();
        let cells = view
            .topics
            .iter()
            .filter(|topic| !topic.internal)
            .flat_map(|topic| &topic.partitions)
            .flat_map(|partition| &partition.replicas)
            .flat_map(|replica| &replica.cells);
        for key in cells.filter_map(|cell| cell.key.as_ref()) {
            if !self.keys.contains(key) {
                self.keys.push(key.clone());
            }
        }
        self.keys.len() != before
    }

    /// Returns the number of a record key's colour, from 1 to 7, or 0 for no key or an unknown one.
    pub fn hue(&self, key: Option<&str>) -> usize {
        let place = key.and_then(|key| self.keys.iter().position(|known| known == key));
        place.map_or(0, |index| index % 7 + 1)
    }
}

/// Tells whether the diagram labels a record with its value rather than its key. That applies to a
/// record without a key. It also applies to a transactional record whose value already starts with
/// the key, such as value `M-30` with key `M`.
pub fn shows_value(cell: &CellView) -> bool {
    cell.key
        .as_ref()
        .is_none_or(|key| cell.transactional.is_some() && cell.value.starts_with(key.as_str()))
}

/// Formats a record's key and value as `A:100`, or as `A:∅` for a tombstone.
pub(crate) fn format_key_value(cell: &CellView, is_tombstone: bool) -> String {
    format!(
        "{}:{}",
        cell.key.as_deref().unwrap_or_default(),
        if is_tombstone { "∅" } else { &cell.value }
    )
}

/// Abbreviates a record's key to one or two characters for display. A null key gives `–`, and an
/// empty one `∅`.
pub fn letters(key: Option<&str>) -> String {
    let Some(key) = key else {
        return "–".to_owned();
    };
    let mut chars = key.chars();
    let (Some(first), last) = (chars.next(), chars.next_back()) else {
        return "∅".to_owned();
    };

    match last {
        _ if !first.is_ascii() => first.to_string(),
        Some(last) if key.chars().count() == 2 || last.is_ascii_digit() => format!("{first}{last}"),
        Some(_) | None => first.to_string(),
    }
}

/// A consumer's position or a group's committed offset in a partition, which is drawn as a flag.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Flag {
    pub name: String,
    /// Its group's offset.
    pub committed: Option<i64>,
    pub lag: i64,
    /// The next offset that it hands out, while it runs.
    pub position: Option<i64>,
    /// Where it began, if it has no group.
    pub first: Option<i64>,
}

/// Builds the markers drawn on a partition's log: for the groups that have committed an offset in
/// it, and for the consumers that are reading it now.
pub fn readers(view: &View, topic: &str, index: i32) -> Vec<Flag> {
    let mut flags: Vec<(Option<&String>, Flag)> = Vec::new();
    for group in &view.groups {
        if let Some(at) = group
            .offsets
            .iter()
            .find(|at| at.topic == topic && at.partition == index && at.committed >= 0)
        {
            let flag = Flag {
                name: shorten(&group.id, 14),
                committed: Some(at.committed),
                lag: at.lag,
                ..Flag::default()
            };
            flags.push((Some(&group.id), flag));
        }
    }

    // A consumer with a row of its own has its flag there.
    for client in view
        .clients
        .iter()
        .filter(|client| Reader::of(view, client).is_none())
    {
        let Some(at) = client
            .positions
            .iter()
            .find(|at| at.topic == topic && at.partition == index)
        else {
            continue;
        };

        let name = clients::name(view, client);
        let position = Some(at.next);
        match flags
            .iter_mut()
            .find(|(group, _)| group.is_some() && *group == client.group.as_ref())
        {
            Some((_, flag)) => {
                flag.name = name;
                flag.position = position;
            }
            None => flags.push((
                None,
                Flag {
                    name,
                    position,
                    first: if client.group.is_none() {
                        at.first
                    } else {
                        None
                    },
                    ..Flag::default()
                },
            )),
        }
    }
    flags.into_iter().map(|(_, flag)| flag).collect()
}

/// A compact drawing that stands for a partition's older records, which are not drawn in full. The
/// newest twelve of them appear as bars.
#[derive(Clone, Debug, PartialEq)]
pub struct Strip {
    pub first: i64,
    pub last: i64,
    /// The hue of each bar where it is known.
    pub bars: Vec<usize>,
}

/// The range of records that a replica has not fetched yet.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Missing {
    pub from_x: f64,
    pub to_x: f64,
    pub count: i64,
}

/// The mapping from a partition's offsets to x positions. All its replicas share it, so that the
/// lengths of their logs can be compared.
#[derive(Clone, Debug, PartialEq)]
pub struct Scale {
    /// The width of a cell.
    pub cell: f64,
    origin: f64,
    losses: Vec<LossView>,
    /// The log start offset. `first` is the window's first offset, and `end` the log end offset.
    start: i64,
    first: i64,
    end: i64,
    has_strip: bool,
    /// Cells have room for their keys together with their values.
    pub(crate) shows_pairs: bool,
    /// Offsets in the window that any replica has, and gaps.
    offsets: Vec<i64>,
}

impl Scale {
    /// Creates the mapping from a partition's offsets to horizontal positions in a drawing of its
    /// log, `width` wide. It leaves room to draw `losses`, the records that the partition has lost.
    pub fn new(partition: &PartitionView, losses: &[LossView], width: f64) -> Self {
        Self::annotated(partition, losses, width, &LogAnnotation::default())
    }

    /// Creates the scale that maps a partition's offsets to x positions in a drawing `width` wide.
    /// It leaves room to draw the lost records in `losses` and the offset gaps in `log`.
    pub(crate) fn annotated(
        partition: &PartitionView,
        losses: &[LossView],
        width: f64,
        log: &LogAnnotation,
    ) -> Self {
        let replicas = || {
            partition
                .replicas
                .iter()
                .filter(|replica| replica.log_end_offset > 0)
        };
        let start = replicas()
            .map(|replica| replica.log_start_offset)
            .min()
            .unwrap_or(0);
        let end = replicas()
            .map(|replica| replica.log_end_offset)
            .max()
            .unwrap_or(0);

        let cells = || replicas().flat_map(|replica| &replica.cells);
        let mut offsets: Vec<i64> = Vec::new();
        for offset in cells()
            .map(|cell| cell.offset)
            .chain(log.gaps.iter().copied())
        {
            insert_sorted(&mut offsets, offset);
        }

        let ghosts = || losses.iter().flat_map(|loss| &loss.cells);
        let behind = ghosts()
            .filter(|ghost| cells().all(|cell| cell != *ghost))
            .count();
        let count = |room: f64, cell: f64| {
            (((width - room - END_ROOM.min(width / 4.0)) / (cell + BETWEEN)) as usize)
                .saturating_sub(behind)
        };

        // Offsets are never shortened. Values get the room that the whole log leaves them.
        let values = cells().filter(|cell| shows_value(cell)).chain(ghosts());
        let wanted = values
            .map(|cell| text_width(&cell.value) + 4.0)
            .fold(0.0, f64::max);
        let widest = [CELL, 44.0].into_iter().find(|cell| wanted <= *cell);
        let room = width - NO_STRIP_ROOM - END_ROOM.min(width / 4.0);
        let share = (room / (offsets.len().max(1) + behind) as f64 - BETWEEN).floor();

        // A lost record needs room for its value.
        let narrow = if losses.is_empty() { CELL } else { 44.0 };
        let cell = share
            .min(widest.unwrap_or(WIDE_CELL))
            .max(narrow)
            .max(8.0 * (end - 1).to_string().len() as f64);
        let keyed = cells().filter(|cell| !shows_value(cell) && !cell.value.is_empty());
        let wanted = keyed
            .map(|cell| text_width(&format_key_value(cell, false)) + 5.0)
            .fold(0.0, f64::max)
            .ceil();

        // A log drawn with its segments shows values even if older records then do not fit.
        let has_room = !log.segments.is_empty() || offsets.len() <= count(NO_STRIP_ROOM, wanted);
        let shows_pairs = wanted > 0.0 && wanted <= WIDE_CELL && has_room;
        let cell = if shows_pairs { cell.max(wanted) } else { cell };
        let fits = |room: f64| count(room, cell).max(1);

        // Records that compaction has removed do not count as older records.
        let is_known = replicas().all(|replica| replica.cells_from <= replica.log_start_offset);
        let is_whole = is_known && offsets.len() <= fits(NO_STRIP_ROOM);
        if !is_whole {
            let before = offsets.len().saturating_sub(fits(STRIP_ROOM));
            offsets.drain(..before);
        }

        let first = offsets.first().copied().unwrap_or(end);
        let has_strip = !is_whole && first > start;
        let origin = if has_strip { STRIP_ROOM } else { NO_STRIP_ROOM };

        // Use the leader's log end offset: a former leader's records beyond it do not count as lag.
        let end = match partition.led() {
            Some(led) if partition.leader >= 0 => led.log_end_offset,
            _ => end,
        };
        Self {
            cell,
            losses: losses.to_vec(),
            origin,
            start,
            first,
            end,
            has_strip,
            shows_pairs,
            offsets,
        }
    }

    /// Tells whether the record at `offset` is among the newest, which the log diagram draws
    /// individually.
    pub fn shows(&self, offset: i64) -> bool {
        offset >= self.first
    }

    /// Returns the x coordinate of the left edge of the record at `offset` in the drawn log. For a
    /// record that is not drawn, returns where that edge would be.
    pub fn boundary(&self, offset: i64) -> f64 {
        if self.has_strip && offset < self.first {
            let span = (self.first - self.start).max(1) as f64;
            13.0 + 19.0 * (offset - self.start).max(0) as f64 / span
        } else {
            let before = self.offsets.partition_point(|own| *own < offset);
            self.origin - 1.5 + (self.cell + BETWEEN) * before as f64
        }
    }
}

/// The horizontal layout of one replica's log in the cluster diagram: the x positions of its
/// records, high watermark and log end.
#[derive(Clone, Debug, PartialEq)]
pub struct Lane {
    pub strip: Option<Strip>,
    /// Cells of the window with their left edges.
    pub cells: Vec<(f64, CellView)>,
    pub high_watermark_x: f64,
    pub log_end_x: f64,
    /// Only where it differs from the high watermark.
    pub last_stable_x: Option<f64>,
    /// Up to the leader's end.
    pub missing: Option<Missing>,
    /// Lost records: in their place while the replica still has them, then behind its end.
    pub ghosts: Vec<(f64, CellView)>,
}

impl Lane {
    /// Computes the layout of one replica's log for drawing: the x positions of its records, any
    /// lost records, and offsets such as the high watermark.
    pub fn new(replica: &ReplicaView, scale: &Scale, hues: &Hues) -> Self {
        let shown = replica
            .cells
            .iter()
            .filter(|cell| cell.offset >= scale.first);
        let log_end_x = scale.boundary(replica.log_end_offset);
        let behind = scale.end - replica.log_end_offset;
        let mut cells: Vec<_> = shown
            .map(|cell| (scale.boundary(cell.offset) + 1.5, cell.clone()))
            .collect();
        let mut ghosts = Vec::new();
        let mut free_x = (log_end_x + 3.0).max(scale.origin);

        for ghost in scale
            .losses
            .iter()
            .filter(|loss| loss.broker == replica.broker)
            .flat_map(|loss| &loss.cells)
        {
            match cells.iter().position(|(_, cell)| cell == ghost) {
                Some(at) => ghosts.push(cells.remove(at)),
                None => {
                    ghosts.push((free_x, ghost.clone()));
                    free_x += scale.cell + BETWEEN;
                }
            }
        }

        Self {
            strip: (scale.has_strip && replica.log_end_offset > replica.log_start_offset)
                .then(|| older_records_strip(replica, scale.first, hues)),
            cells,
            high_watermark_x: scale.boundary(replica.high_watermark),
            log_end_x,
            last_stable_x: (replica.last_stable_offset < replica.high_watermark)
                .then(|| scale.boundary(replica.last_stable_offset)),
            missing: (behind > 0 && ghosts.is_empty()).then(|| Missing {
                from_x: log_end_x,
                to_x: scale.boundary(scale.end),
                count: behind,
            }),
            ghosts,
        }
    }
}

/// Summarises the replica's records before offset `first` as a row of at most `BARS_MAX` bars in
/// the diagram, coloured by record key.
fn older_records_strip(replica: &ReplicaView, first: i64, hues: &Hues) -> Strip {
    let start = replica.log_start_offset;
    let end = first.min(replica.log_end_offset);
    let count = (end - start).clamp(1, BARS_MAX);
    let bars = (0..count)
        .map(|bar| {
            // Only the keys of the newest records are known.
            let offset = end - count + bar;
            let known = replica.cells.iter().find(|cell| cell.offset == offset);
            known.map_or(0, |cell| hues.hue(cell.key.as_deref()))
        })
        .collect();
    Strip {
        first: start,
        last: end - 1,
        bars,
    }
}

/// Formats a group's generation, or a dash if it is negative and so unknown. A real broker reports
/// it only to the group's members.
pub fn generation(number: i32) -> String {
    if number < 0 {
        "–".to_owned()
    } else {
        number.to_string()
    }
}

/// Truncates `text` to at most `length` characters, ending in `…` if it was cut.
pub fn shorten(text: &str, length: usize) -> String {
    match text.char_indices().nth(length) {
        Some(_) => text.chars().take(length - 1).chain(['…']).collect(),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(start: i64, end: i64, behind: i64) -> PartitionView {
        let cell = |offset: i64| CellView {
            offset,
            key: Some("A".into()),
            value: String::new(),
            timestamp: offset,
            bytes: 1,
            transactional: None,
        };
        let replica = ReplicaView {
            broker: 1,
            log_start_offset: start,
            high_watermark: end - behind,
            log_end_offset: end,
            last_stable_offset: end - behind,
            cells_from: start.max(end - 24),
            cells: (start.max(end - 24)..end).map(cell).collect(),
        };

        PartitionView {
            leader: 1,
            replicas: vec![replica],
            isr: vec![1],
            ..PartitionView::default()
        }
    }

    fn lane(partition: &PartitionView, width: f64) -> Lane {
        let scale = Scale::new(partition, &[], width);
        Lane::new(&partition.replicas[0], &scale, &Hues::default())
    }

    #[test]
    fn replicas_share_one_scale_and_a_follower_shows_what_it_misses() {
        let mut all = partition(0, 100, 0);
        let mut follower = partition(0, 97, 0).replicas.remove(0);
        follower.broker = 2;
        all.replicas.push(follower);
        let scale = Scale::new(&all, &[], 300.0);
        let lanes: Vec<Lane> = all
            .replicas
            .iter()
            .map(|replica| Lane::new(replica, &scale, &Hues::default()))
            .collect();
        assert_eq!(lanes[0].missing, None);

        let missing = lanes[1].missing.expect("it is behind");
        assert_eq!(
            (missing.count, missing.to_x - missing.from_x),
            (3, 3.0 * PITCH)
        );
        assert_eq!(lanes[0].cells[0], lanes[1].cells[0]);
        assert_eq!(missing.to_x, lanes[0].log_end_x);
    }

    #[test]
    fn a_short_log_is_whole() {
        let lane = lane(&partition(0, 5, 2), 300.0);
        assert_eq!(lane.strip, None);
        assert_eq!(lane.cells.len(), 5);
        assert_eq!(lane.log_end_x - lane.high_watermark_x, 2.0 * PITCH);
    }

    #[test]
    fn what_was_compacted_away_leaves_a_gap_and_no_strip() {
        let mut partition = partition(0, 6, 0);
        partition.replicas[0]
            .cells
            .retain(|cell| ![0, 1, 4].contains(&cell.offset));
        let lane = lane(&partition, 300.0);
        assert_eq!(lane.strip, None);
        assert_eq!(
            lane.cells
                .iter()
                .map(|(_, cell)| cell.offset)
                .collect::<Vec<_>>(),
            [2, 3, 5]
        );
        assert_eq!(lane.log_end_x - lane.cells[0].0, 3.0 * PITCH - 1.5);
    }

    #[test]
    fn what_is_older_becomes_a_strip() {
        let lane = lane(&partition(10, 100, 0), STRIP_ROOM + END_ROOM + 8.0 * PITCH);
        assert_eq!(
            lane.cells.first().map(|(x, cell)| (*x, cell.offset)),
            Some((STRIP_ROOM, 92))
        );
        let strip = lane.strip.expect("a strip");
        assert_eq!((strip.first, strip.last, strip.bars.len()), (10, 91, 12));
    }

    #[test]
    fn an_empty_log_has_its_lines_at_the_start() {
        let lane = lane(&partition(0, 0, 0), 300.0);
        assert_eq!(
            (lane.cells.len(), lane.high_watermark_x, lane.log_end_x),
            (0, 13.5, 13.5)
        );
    }

    #[test]
    fn a_flag_behind_the_window_stands_on_the_strip() {
        let x = Scale::new(&partition(0, 100, 0), &[], 300.0).boundary(20);
        assert!(x < STRIP_ROOM && x > 7.0);
    }

    #[test]
    fn cells_widen_for_long_offsets_and_for_values_without_keys() {
        assert_eq!(Scale::new(&partition(0, 2_214, 0), &[], 300.0).cell, 32.0);
        let mut partition = partition(0, 5, 0);
        partition.replicas[0].cells[0] = CellView {
            value: "커피 주문".into(),
            ..CellView::default()
        };
        assert_eq!(
            [430.0, 320.0, 240.0].map(|width| Scale::new(&partition, &[], width).cell),
            [58.0, 47.0, 31.0]
        );
        assert_eq!(fit("커피 주문", 20.0), "커");
    }

    #[test]
    fn letters_tell_keys_apart() {
        let cases = [
            (None, "–"),
            (Some(""), "∅"),
            (Some("D"), "D"),
            (Some("ab"), "ab"),
            (Some("user-7"), "u7"),
            (Some("커피"), "커"),
            (Some("order"), "o"),
        ];
        for (key, expected) in cases {
            assert_eq!(letters(key), expected);
        }
    }
}
