//! The volume in which a container keeps its data.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use ottla_log::meta_properties::META_PROPERTIES;

/// Where the image keeps its data.
pub(crate) const OWN: &str = "/var/lib/ottla";
/// The data directories of other images. Ottla's image has them too, since Docker gives a new
/// volume the owner of its directory.
const OF_OTHERS: [&str; 6] = [
    "/var/lib/kafka/data",
    "/bitnami/kafka",
    "/bitnami/kafka/data",
    "/bitnami/zookeeper",
    "/var/lib/zookeeper/data",
    "/kafka",
];

/// Finds a data volume at one of the paths that other Kafka container images use. Prefers an
/// already formatted directory, then a mounted one. Skips the paths for which `is_taken` is true.
pub(crate) fn data_directory(is_taken: impl Fn(&str) -> bool) -> Option<&'static str> {
    let device = |path: &str| {
        std::fs::metadata(path)
            .ok()
            .filter(|metadata| metadata.is_dir())
            .map(|metadata| metadata.dev())
    };
    let paths = Vec::from_iter(OF_OTHERS.into_iter().filter(|path| !is_taken(path)));
    choose(&paths, |path| {
        device(path).is_some_and(|id| Some(id) != device("/"))
    })
}

/// Chooses the container's data directory: the first of `paths` that has a `meta.properties`, or
/// else the first that is a mounted volume. A volume is chosen even if it is unwritable, so that
/// the server reports the problem. Falling back to the container's own file system would lose the
/// data with the container.
fn choose<'a>(paths: &[&'a str], is_mounted: impl Fn(&str) -> bool) -> Option<&'a str> {
    let formatted = paths
        .iter()
        .find(|path| Path::new(path).join(META_PROPERTIES).exists());
    formatted
        .or_else(|| paths.iter().find(|path| is_mounted(path)))
        .copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_that_are_there_go_before_an_empty_volume() {
        let directories = [(); 2].map(|()| tempfile::tempdir().expect("directory"));
        let paths = directories
            .each_ref()
            .map(|it| it.path().to_str().expect("text"));
        assert_eq!(choose(&paths, |_| false), None);
        assert_eq!(choose(&paths, |_| true), Some(paths[0]));
        std::fs::write(directories[1].path().join(META_PROPERTIES), "").expect("written");
        assert_eq!(choose(&paths, |_| true), Some(paths[1]));
    }

    #[test]
    fn the_image_has_the_directories_of_others() {
        let script = include_str!("../../deploy/image/assemble.sh");
        assert!(
            OF_OTHERS
                .iter()
                .all(|path| script.contains(&format!(" {path}")))
        );
    }
}
