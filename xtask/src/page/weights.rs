//! The weight of the published pages, and its limits.

use std::fs;
use std::path::{Path, PathBuf};

use super::{CONSOLE, Document, FORMATS, Quality, manual};
use crate::shell::{Failure, Outcome};

/// The most compressed bytes that a first visit may load.
const FIRST_LOAD_BYTES_MAX: u64 = 3_100_000;
/// The limit for the part that loads first: texts, a terminal that accepts input, and a picture of
/// the cluster.
const SHELL_BYTES_MAX: u64 = 380_000;

/// The files loaded once the page is usable.
const BESIDE: [&str; 7] = [
    "engine",
    "lessons/index.json",
    "streams.css",
    "parts.css",
    "fonts/ottla-more",
    "offline.js",
    "icon.svg",
];
/// The files loaded only with a lesson, or never.
const LATER: [&str; 8] = [
    "class.",
    "engine-parts",
    "editor/",
    "python/",
    "preview.png",
    "lessons/",
    "fonts/ottla-lessons",
    "fonts/OFL",
];

/// All that the console may load, compressed.
const CONSOLE_BYTES_MAX: u64 = 730_000;
/// The fonts are for records in Hangul, on a system that has no font for them.
const CONSOLE_LATER: [&str; 3] = [FORMATS, "editor/", "fonts/"];

/// Weighs both documents, and gives what a first visit of the playground loads.
pub fn ledger() -> Outcome<u64> {
    weigh(Document::Console)?;
    weigh(Document::Playground)
}

/// Prints what each part of a document weighs, and gives what a first visit loads; fails when that
/// is too much, or what of it comes first.
pub fn weigh(document: Document) -> Outcome<u64> {
    let dist = document.within(Quality::Published.folder());
    let mut parts = Vec::new();
    collect(&dist, &mut parts)?;
    parts.retain(|part| part.extension().is_none_or(|extension| extension != "br"));
    parts.retain(|part| {
        [CONSOLE, manual::FOLDER]
            .iter()
            .all(|other| !part.starts_with(dist.join(other)))
    });
    parts.sort();
    println!("{:<60} {:>10} {:>10}", "part", "bytes", "brotli");

    let mut shell = 0;
    let mut first_load = 0;
    for part in &parts {
        let plain = part.metadata()?.len();
        let small = PathBuf::from(format!("{}.br", part.display())).metadata();
        let brotli = small.map_or(plain, |small| small.len());
        let name = part
            .strip_prefix(&dist)
            .unwrap_or(part)
            .display()
            .to_string();
        let is_of = |names: &[&str]| names.iter().any(|of| name.starts_with(of));
        let (is_beside, is_later) = match document {
            Document::Playground => (
                is_of(&BESIDE),
                is_of(&LATER) && name != "lessons/index.json",
            ),
            Document::Console => (!is_of(&CONSOLE_LATER), is_of(&CONSOLE_LATER)),
        };

        let when = match (is_beside, is_later) {
            (_, true) => "later",
            (true, _) => "",
            _ => "shell",
        };
        println!("{name:<60} {plain:>10} {brotli:>10}  {when}");
        first_load += if is_later { 0 } else { brotli };
        shell += if is_later || is_beside { 0 } else { brotli };
    }

    if first_load == 0 {
        return Err(Failure::new("dist is empty").advise("run `cargo xtask page`"));
    }

    let limits = match document {
        Document::Playground => {
            vec![
                ("shell", shell, SHELL_BYTES_MAX),
                ("first load", first_load, FIRST_LOAD_BYTES_MAX),
            ]
        }
        Document::Console => vec![(CONSOLE, first_load, CONSOLE_BYTES_MAX)],
    };

    for (what, bytes, max) in limits {
        println!("{what:<71} {bytes:>10}  of {max}");
        if bytes > max {
            return Err(Failure::new(format!(
                "{what}: {bytes} bytes of at most {max}"
            )));
        }
    }
    Ok(first_load)
}

fn collect(folder: &Path, into: &mut Vec<PathBuf>) -> Outcome {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            collect(&path, into)?;
        } else {
            into.push(path);
        }
    }
    Ok(())
}
