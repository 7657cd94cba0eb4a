//! Paths of znodes: their validation, and their keys in the tree.

use super::error::Code;

pub(crate) const ROOT: &str = "/";

/// Checks that a znode path is valid. It must be absolute, without empty, `.` or `..` components.
/// It must not contain control characters, or other characters that ZooKeeper considers
/// unprintable.
pub(crate) fn validate(path: &str) -> Result<(), Code> {
    let names = path.strip_prefix('/').ok_or(Code::BadArguments)?;
    let is_name = |name: &str| !matches!(name, "" | "." | "..") && !name.contains(is_forbidden);
    if names.is_empty() || names.split('/').all(is_name) {
        Ok(())
    } else {
        Err(Code::BadArguments)
    }
}

/// Tells whether ZooKeeper forbids this character in a path.
fn is_forbidden(letter: char) -> bool {
    matches!(letter, '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..)
}

/// Returns the parent's path. The root is its own parent.
pub(crate) fn parent(path: &str) -> &str {
    match path.rfind('/') {
        None | Some(0) => ROOT,
        Some(end) => path.get(..end).unwrap_or(ROOT),
    }
}

/// Returns a znode's key in the tree: its parent's path and its name, separated by NUL, which no
/// path contains. So siblings are adjacent, in the order of their names.
pub(crate) fn key(path: &str) -> String {
    let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
    format!("{parent}\0{name}")
}

/// Converts a znode's key in the tree's map back to its path, by replacing each NUL with `/`.
pub(crate) fn from_key(key: &str) -> String {
    key.replace('\0', "/")
}

/// Returns the prefix under which the znode tree's map stores the direct children of `path`.
pub(crate) fn children_prefix(path: &str) -> String {
    format!("{}\0", child_prefix(path))
}

/// Returns `path` with one trailing slash, such as `/a/`. Znodes are keyed by their parent's path,
/// so this prefix matches the grandchildren of `/a` and everything below them.
pub(crate) fn descendants_prefix(path: &str) -> String {
    format!("{}/", child_prefix(path))
}

/// Returns the prefix to which `/name` is appended to form a child's path: empty for the root, and
/// otherwise `path` itself.
fn child_prefix(path: &str) -> &str {
    if path == ROOT { "" } else { path }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths() {
        for good in ["/", "/a", "/a/b", "/a.b/..c/...", "/주문", "/ "] {
            assert_eq!(validate(good), Ok(()), "{good}");
        }

        for bad in [
            "",
            "a",
            "//",
            "/a/",
            "/a//b",
            "/.",
            "/a/..",
            "/a/./b",
            "/\u{1}",
            "/a\0",
            "/\u{85}",
            "/\u{1f600}",
        ] {
            assert_eq!(validate(bad), Err(Code::BadArguments), "{bad:?}");
        }
    }

    #[test]
    fn places() {
        assert_eq!(["/", "/a", "/a/b/c"].map(parent), ["/", "/", "/a/b"]);
        for path in ["/", "/a", "/a/b/c"] {
            assert_eq!(from_key(&key(path)), path);
        }
        assert!(
            key("/a/b").starts_with(&children_prefix("/a"))
                && key("/a").starts_with(&children_prefix("/"))
        );
        assert!(key("/a/b/c").starts_with(&descendants_prefix("/a")));
        assert!(!key("/ab/c").starts_with(&descendants_prefix("/a")));
    }
}
