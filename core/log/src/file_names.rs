//! The names of a log's files and directories.

use ottla_protocol::Uuid;

/// Records.
pub const LOG_SUFFIX: &str = ".log";
/// Relative offset → position.
pub const INDEX_SUFFIX: &str = ".index";
/// Timestamp → relative offset.
pub const TIME_INDEX_SUFFIX: &str = ".timeindex";
/// Aborted transactions.
pub const TXN_INDEX_SUFFIX: &str = ".txnindex";
/// Producer state up to the offset in the name.
pub const SNAPSHOT_SUFFIX: &str = ".snapshot";
/// The suffix of a file that is removed after `file.delete.delay.ms`.
pub const DELETED_SUFFIX: &str = ".deleted";
/// The suffix of a file that the cleaner is still writing.
pub const CLEANED_SUFFIX: &str = ".cleaned";
/// The suffix of a finished file of the cleaner, which is about to replace segments.
pub const SWAP_SUFFIX: &str = ".swap";
/// The suffix of a file that is no longer part of the log, and that only an operator removes.
pub(crate) const SET_ASIDE_SUFFIX: &str = ".set-aside";
/// The suffix of an empty file in the place of a lost segment, which an operator may restore.
pub(crate) const LOST_SUFFIX: &str = ".lost";
/// Leader epochs with their start offsets.
pub const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// The topic's id.
pub const PARTITION_METADATA: &str = "partition.metadata";
/// The marker file that exists while a change to durable data, such as a truncation, is not yet
/// synced. Apache Kafka ignores it.
pub(crate) const UNSETTLED_FILE: &str = ".ottla_unsettled";
/// Holds a replica's log start offset.
pub(crate) const LOG_START_FILE: &str = ".ottla_log_start";
/// Holds the offset from which an opening has to check the log for damage.
pub(crate) const DAMAGED_FILE: &str = ".ottla_damaged";
/// While this empty file exists, the log's line in `cleaner-offset-checkpoint` may be too high.
pub(crate) const DIRTY_FILE: &str = ".ottla_dirty";
/// Holds the offset below which the log may have gaps from compaction, whatever its policy is now.
pub(crate) const COMPACTED_FILE: &str = ".ottla_compacted";
/// Holds the checksums of the indexes of aborted transactions.
pub(crate) const ABORT_CHECKSUMS_FILE: &str = ".ottla_abort_checksums";
/// Holds the checksums of the base offsets in compacted segments.
pub(crate) const OFFSET_CHECKSUMS_FILE: &str = ".ottla_offset_checksums";
/// Lists the files of a cleanly stopped replica.
pub(crate) const FILE_LIST_FILE: &str = ".ottla_files";
/// Lists the segments of a compacted log.
pub(crate) const SEGMENT_LIST_FILE: &str = ".ottla_segments";
/// Ends the name of a partition directory that is being deleted.
pub const DELETE_DIR_SUFFIX: &str = "-delete";
/// Ends the name of a replica that is being copied from another log directory.
pub(crate) const FUTURE_DIR_SUFFIX: &str = "-future";
/// Ends the name of a directory whose replica the metadata does not know.
pub const STRAY_DIR_SUFFIX: &str = "-stray";

/// A directory name is at most this long, in bytes.
const DIR_NAME_MAX: usize = 255;

/// Returns the file name `<20 digits><suffix>` for an offset.
pub fn with_offset(offset: i64, suffix: &str) -> String {
    format!("{offset:020}{suffix}")
}

/// Parses the offset from a file name; `None` unless the name is 20 digits and `suffix`.
pub fn offset_of(name: &str, suffix: &str) -> Option<i64> {
    let digits = name.strip_suffix(suffix)?;
    (digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit()))
        .then(|| digits.parse().ok())?
}

/// Returns a partition's directory name, `<topic>-<partition>`.
pub fn partition_dir(topic: &str, partition: i32) -> String {
    format!("{topic}-{partition}")
}

/// Returns the name `<topic>-<partition>.<id in 32 hex digits>-delete`. The topic is shortened if
/// the name would be too long.
pub fn delete_dir(topic: &str, partition: i32, unique: Uuid) -> String {
    dir_with_suffix(topic, partition, unique, DELETE_DIR_SUFFIX)
}

/// Returns the name `<topic>-<partition>.<id in 32 hex digits>-future`. Check with [`can_move`]
/// first that the topic's whole name fits.
pub fn future_dir(topic: &str, partition: i32, unique: Uuid) -> String {
    dir_with_suffix(topic, partition, unique, FUTURE_DIR_SUFFIX)
}

/// Tells whether the `-future` directory name of a replica fits in 255 bytes, as a move to another
/// log directory requires.
pub fn can_move(topic: &str, partition: i32) -> bool {
    let name = [
        partition_dir(topic, partition).len(),
        1,
        32,
        FUTURE_DIR_SUFFIX.len(),
    ];
    name.into_iter().sum::<usize>() <= DIR_NAME_MAX
}

/// Returns the directory name for a stray replica, which this broker should no longer host:
/// `<topic>-<partition>.<id in 32 hex digits>-stray`. The topic is shortened if the name would be
/// too long.
pub fn stray_dir(topic: &str, partition: i32, unique: Uuid) -> String {
    dir_with_suffix(topic, partition, unique, STRAY_DIR_SUFFIX)
}

/// Builds the directory name `topic-partition.unique` followed by `suffix`. The topic is shortened
/// if the name would exceed `DIR_NAME_MAX`.
fn dir_with_suffix(topic: &str, partition: i32, unique: Uuid, suffix: &str) -> String {
    let suffix = format!("-{partition}.{:032x}{suffix}", unique.as_u128());
    let keep = topic.len().min(DIR_NAME_MAX.saturating_sub(suffix.len()));
    format!("{}{suffix}", topic.get(..keep).unwrap_or(topic))
}

/// The kind of a folder in a log directory, according to its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirName {
    /// A replica.
    Partition {
        /// The topic's name.
        topic: String,
        /// The partition's index.
        partition: i32,
    },
    /// A deleted replica that waits to be removed.
    Delete,
    /// A replica on its way from another log directory.
    Future {
        /// The topic's name.
        topic: String,
        /// The partition's index.
        partition: i32,
    },
    /// A replica that was not in the metadata when the broker last looked.
    Stray,
    /// A folder whose name is not one of Kafka's.
    Other,
}

impl DirName {
    /// Classifies a folder in a log directory by its name: as a partition, a future replica, a
    /// deleted or stray replica, or something else.
    pub fn parse(name: &str) -> Self {
        if name.ends_with(DELETE_DIR_SUFFIX) && name.contains('.') {
            return Self::Delete;
        }

        if let Some((replica, _)) = name
            .strip_suffix(FUTURE_DIR_SUFFIX)
            .and_then(|name| name.rsplit_once('.'))
        {
            return match Self::parse(replica) {
                Self::Partition { topic, partition } => Self::Future { topic, partition },
                _ => Self::Other,
            };
        }

        if name.ends_with(STRAY_DIR_SUFFIX) && name.contains('.') {
            return Self::Stray;
        }

        let parts = name.rsplit_once('-').filter(|(topic, _)| !topic.is_empty());
        match parts.and_then(|(topic, partition)| Some((topic, partition.parse::<i32>().ok()?))) {
            Some((topic, partition)) if partition >= 0 => Self::Partition {
                topic: topic.to_owned(),
                partition,
            },
            _ => Self::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_kafkas() {
        assert_eq!(with_offset(42, INDEX_SUFFIX), "00000000000000000042.index");
        assert_eq!(
            offset_of("00000000000000000042.index", INDEX_SUFFIX),
            Some(42)
        );
        assert_eq!(
            offset_of("00000000000000000042.timeindex", INDEX_SUFFIX),
            None
        );
        assert_eq!(offset_of("42.index", INDEX_SUFFIX), None);
        assert_eq!(offset_of("99999999999999999999.log", LOG_SUFFIX), None);

        let partition = |topic: &str, partition| DirName::Partition {
            topic: topic.to_owned(),
            partition,
        };
        assert_eq!(DirName::parse("my-topic-10"), partition("my-topic", 10));
        assert_eq!(
            DirName::parse("__cluster_metadata-0"),
            partition("__cluster_metadata", 0)
        );

        let deleting = delete_dir("exam-topic", 3, Uuid([0xab; 16]));
        assert_eq!(
            deleting,
            "exam-topic-3.abababababababababababababababab-delete"
        );
        assert_eq!(DirName::parse(&deleting), DirName::Delete);

        let moving = future_dir("exam-topic", 3, Uuid([0xab; 16]));
        assert_eq!(
            moving,
            "exam-topic-3.abababababababababababababababab-future"
        );
        assert_eq!(
            DirName::parse(&moving),
            DirName::Future {
                topic: "exam-topic".to_owned(),
                partition: 3
            }
        );

        assert!(can_move(&"t".repeat(213), 0) && !can_move(&"t".repeat(214), 0));
        assert_eq!(delete_dir(&"t".repeat(249), 0, Uuid([1; 16])).len(), 255);
        for other in ["-1", "topic", "topic-x", ""] {
            assert_eq!(DirName::parse(other), DirName::Other);
        }
    }
}
