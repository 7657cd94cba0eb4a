//! Fails a replica whose folder was removed by hand. No write notices that, since the files are
//! still open, and the records would be gone at the next start.
//!
//! A look at each folder would cost as much as a small append. But a removal changes the log
//! directory's time, so a replica looks at its folder only after that has changed.

use crate::trace::TraceEvent;
use ottla_base::ids::{LogDirId, TopicIdPartition};
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_log::meta_properties::META_PROPERTIES;
use ottla_log::{LogStore, StoreError};

use super::Shard;
use crate::machine::Cx;
use crate::partition::log_dir::refused;

/// How long a log directory's time counts as current, in ms.
const CURRENT_MS: i64 = 1;

/// The modification time of each log directory, and until when it counts as current.
pub(super) type DirectoryTimes = SmallMap<LogDirId, (Option<i64>, Instant)>;

impl<S: LogStore> Shard<S> {
    /// Fails the replica `id` if its folder is gone, and its log directory if that went with it.
    pub(super) fn check_folder(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        let log_dir = partition.log_dir();
        let Some(directory) = self.config.log_dirs.get(usize::from(log_dir.0)) else {
            return;
        };
        let (time, until) = self.directory_times.or_default(log_dir);
        if *until <= cx.now.monotonic {
            *time = cx.store.modified_ms(directory);
            *until = cx.now.monotonic.plus_ms(CURRENT_MS);
        }

        if !partition.note_directory_time(*time) || !partition.lacks_files(cx.store) {
            return;
        }

        let path = partition.name().to_string();
        let reason = gone(partition.log().dir());
        partition.fail(reason.clone());
        let identity = format!("{directory}/{META_PROPERTIES}");
        if cx.store.modified_ms(&identity).is_none() {
            refused(cx, log_dir, &StoreError::Io(format!("{identity} is gone")));
        } else {
            cx.traces.fault(TraceEvent::StorageFailed { path, reason });
            self.report_directory_of(cx, id);
        }
    }
}

/// Explains that the folder `dir` is gone.
pub(super) fn gone(dir: &str) -> String {
    format!(
        "its folder {dir} is gone, or was emptied. Put it back and restart the node, or just restart it if another has the partition"
    )
}
