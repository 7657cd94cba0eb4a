//! Whether a file is below the roots, or a user of this machine could open it.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

use crate::worker::Access;

const READ: u32 = 0o4;
const WRITE: u32 = 0o2;
const ENTER: u32 = 0o1;

/// The files that one setting of a connector may lead to.
pub(super) struct Allowance {
    /// The real paths of `ottla.connect.file.roots`.
    pub(super) roots: Vec<PathBuf>,
    /// Each list has users who must all be able to open a file. One list is enough.
    pub(super) users: Vec<Vec<u32>>,
    pub(super) access: Access,
}

impl Allowance {
    /// Tells whether the path is allowed. A missing file is judged by its nearest ancestor.
    pub(super) fn covers(&self, path: &Path) -> bool {
        let real = (self.access != Access::Any)
            .then(|| RealPath::of(path))
            .flatten();
        let is_below = |root| {
            real.as_ref()
                .is_some_and(|it| it.existing.starts_with(root))
        };
        let may_open = |id: &u32| {
            // The worker's own user and root gain nothing by a connector.
            [0, rustix::process::geteuid().as_raw()].contains(id)
                || real
                    .as_ref()
                    .is_some_and(|real| User::of(*id).can_open(real, self.access))
        };
        self.roots.iter().any(is_below) || self.users.iter().any(|all| all.iter().all(may_open))
    }
}

/// A path with its symlinks resolved.
struct RealPath {
    /// The file or, if it is missing, its nearest ancestor that exists.
    existing: PathBuf,
    is_missing: bool,
}

impl RealPath {
    /// Returns `None` for a path that leads nowhere, such as a dangling symlink.
    fn of(path: &Path) -> Option<Self> {
        let path = std::path::absolute(path).ok()?;
        let mut ancestors = path.ancestors();
        let existing = ancestors.find(|ancestor| ancestor.symlink_metadata().is_ok())?;
        let mut rest = path.strip_prefix(existing).ok()?.components();
        let is_plain = rest.all(|part| matches!(part, Component::Normal(_)));
        Some(Self {
            is_missing: existing != path,
            existing: is_plain.then_some(existing)?.canonicalize().ok()?,
        })
    }
}

/// A user of this machine.
struct User {
    id: u32,
    groups: Vec<u32>,
}

impl User {
    fn of(id: u32) -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        Self::new(id, &read("/etc/passwd"), &read("/etc/group"))
    }

    /// Looks up a user's groups in the texts of `/etc/passwd` and `/etc/group`.
    fn new(id: u32, passwd: &str, group: &str) -> Self {
        let rows = |text| str::lines(text).map(|line| Vec::from_iter(line.split(':')));
        let mut groups = Vec::new();
        for user in rows(passwd) {
            if let [name, _, own_id, primary, ..] = *user
                && own_id.parse() == Ok(id)
            {
                groups.extend(primary.parse::<u32>());
                for group in rows(group) {
                    if let [_, _, id, members] = *group
                        && members.split(',').any(|member| member == name)
                    {
                        groups.extend(id.parse::<u32>());
                    }
                }
            }
        }
        Self { id, groups }
    }

    /// Tells by the modes of a file and its folders whether she could open it, or create it.
    fn can_open(
        &self,
        RealPath {
            existing,
            is_missing,
        }: &RealPath,
        access: Access,
    ) -> bool {
        let may = |path: &Path, wanted| {
            fs::metadata(path).is_ok_and(|found| self.permissions(&found) & wanted == wanted)
        };
        let may_use = match access {
            Access::Any => false,
            _ if *is_missing => may(existing, WRITE | ENTER),
            Access::Write => may(existing, READ | WRITE),
            // The directory provider reads any file in it.
            Access::Read if existing.is_dir() => {
                may(existing, READ | ENTER)
                    && fs::read_dir(existing).is_ok_and(|mut entries| {
                        entries.all(|entry| entry.is_ok_and(|entry| may(&entry.path(), READ)))
                    })
            }
            Access::Read => may(existing, READ),
        };
        may_use
            && existing
                .ancestors()
                .skip(1)
                .all(|folder| may(folder, ENTER))
    }

    /// Returns the three bits of a file's mode that apply to this user.
    fn permissions(&self, file: &Metadata) -> u32 {
        if file.uid() == self.id {
            file.mode() >> 6
        } else if self.groups.contains(&file.gid()) {
            file.mode() >> 3
        } else {
            file.mode()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[test]
    fn a_user_names_only_what_she_could_open() {
        let root = tempfile::tempdir_in("/tmp").unwrap();
        let at = |path: &str| root.path().join(path);
        for (path, mode) in [
            ("", 0o755),
            ("public", 0o644),
            ("private", 0o600),
            ("of-group", 0o660),
            ("closed/", 0o700),
            ("closed/public", 0o644),
            ("shared/", 0o777),
        ] {
            match path.chars().last() {
                Some('/') => fs::create_dir(at(path)).unwrap(),
                Some(_) => fs::write(at(path), "").unwrap(),
                None => {}
            }
            fs::set_permissions(at(path), fs::Permissions::from_mode(mode)).unwrap();
        }
        symlink(at("private"), at("shared/link")).unwrap();

        let group = format!("staff:x:{}:ann,bob", at("").metadata().unwrap().gid());
        let passwd = "ann:x:4000001:4000001::/:/bin/sh\neve:x:4000002:4000002::/:/bin/sh";
        let [ann, eve] = [4_000_001, 4_000_002].map(|id| User::new(id, passwd, &group));
        for (user, path, reads, writes) in [
            (&eve, "public", true, false),
            (&eve, "private", false, false),
            (&eve, "shared/link", false, false),
            (&eve, "shared/../private", false, false),
            (&eve, "closed/public", false, false),
            (&eve, "missing", false, false),
            (&eve, "shared/missing", true, true),
            (&eve, "", false, false),
            (&eve, "of-group", false, false),
            (&ann, "of-group", true, true),
        ] {
            let real = RealPath::of(&at(path)).unwrap();
            let found = [Access::Read, Access::Write].map(|access| user.can_open(&real, access));
            assert_eq!(found, [reads, writes], "{path}");
        }
    }
}
