//! The memory that this process may count on.

use std::fs;
use std::path::Path;

/// Returns the memory of the machine, or that of this process's container or service if it is less.
pub fn available_bytes() -> usize {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let machine = machine_bytes();
    limit_of(Path::new("/sys/fs/cgroup"), &groups).map_or(machine, |bytes| bytes.min(machine))
}

#[expect(unsafe_code, reason = "the standard library does not tell")]
fn machine_bytes() -> usize {
    // SAFETY: it only reads a number.
    let number = |name| usize::try_from(unsafe { libc::sysconf(name) }).unwrap_or(usize::MAX);
    number(libc::_SC_PHYS_PAGES).saturating_mul(number(libc::_SC_PAGESIZE))
}

/// Returns the least limit of the control groups in the lines of `groups`, and of those above them.
fn limit_of(root: &Path, groups: &str) -> Option<usize> {
    let files =
        groups
            .lines()
            .filter_map(|line| match line.split_once(':')?.1.split_once(":/")? {
                ("", group) => Some((root.to_owned(), group, "memory.max")),
                ("memory", group) => Some((root.join("memory"), group, "memory.limit_in_bytes")),
                _ => None,
            });
    let limits = files.flat_map(|(root, group, file)| {
        Path::new(group).ancestors().filter_map(move |group| {
            let text = fs::read_to_string(root.join(group).join(file)).ok()?;
            text.trim().parse().ok()
        })
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_limit_above_the_process_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("slice/memory.max", "700\n"),
            ("slice/unit/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "500\n"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, limit).unwrap();
        }

        let limit = |groups| limit_of(root.path(), groups);
        assert_eq!(limit("0::/slice/unit"), Some(700));
        assert_eq!(limit("3:cpu:/slice\n2:memory:/docker/1"), Some(500));
        assert_eq!(limit("0::/"), None);
        assert!(available_bytes() > 1 << 20);
    }
}
