//! The default log directory, which keeps out of a project's own `data`.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use ottla_node::config::{Origin, Setting};
use ottla_process::private::create_default_folder;

const USUAL: &str = "./data";
const OTHER: &str = "./data-ottla";
/// Apache Kafka's default, which a boot empties.
const OF_KAFKA: &str = "/tmp/kafka-logs";
/// Says that a node with a file began here, and so does not move to a later `/tmp/kafka-logs`.
const CHOSEN: &str = ".ottla_default_v1";

/// Returns `./data`, unless it is a user's or `./data-ottla` is formatted already.
pub(crate) fn default() -> &'static str {
    let is_other_formatted = Path::new(OTHER).join("meta.properties").exists();
    if is_other_formatted || is_foreign(Path::new(USUAL)) {
        OTHER
    } else {
        USUAL
    }
}

/// Returns the built-in value of `log.dirs`.
pub(crate) fn setting() -> (String, Setting) {
    log_dirs(default())
}

/// Returns the value of `log.dirs` for a file that names none.
pub(crate) fn setting_for_file() -> (String, Setting) {
    let is_chosen = Path::new(default()).join(CHOSEN).exists();
    if !is_chosen && (is_kafkas_formatted() || is_kafkas_mounted()) {
        log_dirs(OF_KAFKA)
    } else {
        setting()
    }
}

/// Creates the default folder if `log_dirs` is that, and warns if it is Apache Kafka's.
pub(crate) fn prepare(log_dirs: &[String], is_default_of_file: bool) {
    if log_dirs == [default()] {
        // The node reports a folder that cannot be created.
        _ = create_default_folder(Path::new(default()));
        if is_default_of_file {
            _ = fs::write(Path::new(default()).join(CHOSEN), "");
        }
    } else if is_default_of_file && log_dirs == [OF_KAFKA] && !is_kafkas_mounted() {
        tracing::warn!(target: "kafka.server", "this node's data is in {OF_KAFKA}, which a boot may erase. Stop the node, move the folder, and name it in log.dirs");
    }
}

fn log_dirs(path: &str) -> (String, Setting) {
    let value = path.to_owned();
    let origin = Origin::SingleNode;
    ("log.dirs".to_owned(), Setting { value, origin })
}

/// Tells whether Apache Kafka's default folder has a cluster that this user may run.
fn is_kafkas_formatted() -> bool {
    let user = rustix::process::geteuid();
    let file = fs::metadata(Path::new(OF_KAFKA).join("meta.properties"));
    file.is_ok_and(|file| user.is_root() || file.uid() == user.as_raw())
}

/// Tells whether Apache Kafka's default folder is a volume, as in a container.
fn is_kafkas_mounted() -> bool {
    let device = |path| fs::metadata(path).ok().map(|folder| folder.dev());
    device(OF_KAFKA).is_some_and(|own| Some(own) != device("/tmp"))
}

/// Tells whether a folder holds a user's files, and none of Kafka's.
pub(crate) fn is_foreign(folder: &Path) -> bool {
    const OF_NODES: [&str; 6] = [
        CHOSEN,
        "meta.properties",
        "bootstrap.checkpoint",
        "__cluster_metadata-0",
        "recovery-point-offset-checkpoint",
        "ottla-join-v1.properties",
    ];

    const OF_EMPTY_FOLDERS: [&str; 6] = [
        ".DS_Store",
        ".gitignore",
        ".gitkeep",
        ".keep",
        ".lock",
        "lost+found",
    ];

    let mut has_others = folder.is_file();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = entry.file_name();
        if OF_NODES.iter().any(|own| name == *own)
            || entry.path().join("partition.metadata").exists()
        {
            return false;
        }
        has_others |= OF_EMPTY_FOLDERS.iter().all(|usual| name != *usual);
    }
    has_others
}
