//! The pages, by their addresses.

pub(crate) mod lag;

use crate::prelude::*;

pub(crate) struct Page {
    /// Below `/console/`.
    pub path: &'static str,
    /// The path of the page that stands for it in the navigation.
    pub section: &'static str,
    pub view: fn() -> Html,
}

pub(crate) const PAGES: &[Page] = &[];

/// The navigation.
pub(crate) fn sections() -> [(&'static str, &'static str); 8] {
    [
        ("cluster", t("클러스터", "Cluster")),
        ("topics", t("토픽", "Topics")),
        ("groups", t("그룹", "Groups")),
        ("connect", "Connect"),
        ("schemas", t("스키마", "Schemas")),
        ("sql", "SQL"),
        ("tables", t("테이블", "Tables")),
        ("access", t("권한", "Access")),
    ]
}
