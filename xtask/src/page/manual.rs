//! The manual as a site with a search, which mdBook makes of the repository's Markdown.
//!
//! The pages are copied first, since mdBook reads one folder and some pages lie outside of `docs`.
//! Its table of contents is that of `docs/README.md`, so a page is listed in one place.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::{BUILD_MAX, copy, remove};
use crate::repository::{root, target};
use crate::shell::{Failure, Outcome, command, run};
use crate::tools;

/// The site's folder below the pages.
pub const FOLDER: &str = "docs";
const INDEX: &str = "docs/README.md";
const KEYS: &str = "docs/configuration.md";

/// Replaces the folder `site` by the manual.
pub fn build(site: &Path) -> Outcome {
    let book = target().join("manual");
    remove(&book)?;
    copy(&root().join("www/manual"), &book)?;
    let sources = book.join("src");

    // The pages are those that can be reached from the first.
    let mut found = vec![INDEX.to_owned()];
    let mut next = 0;
    while let Some(path) = found.get(next).cloned() {
        next += 1;
        let copied = sources.join(place(&path));
        fs::create_dir_all(copied.parent().expect("it is in a folder"))?;
        if !is_page(&path) {
            copy(&root().join(&path), &copied)?;
            continue;
        }

        let mut text = with_links(&read(&path)?, |link| relink(&path, link, &mut found));
        if path == KEYS {
            text = with_key_anchors(&text);
        }
        fs::write(copied, text)?;
    }

    found.retain(|path| is_page(path));
    fs::write(sources.join("SUMMARY.md"), summary(&found)?)?;
    let mut mdbook = command([tools::mdbook()?]);
    mdbook.arg("build").arg(&book).arg("--dest-dir").arg(site);
    run(mdbook, BUILD_MAX)
}

fn read(path: &str) -> Outcome<String> {
    fs::read_to_string(root().join(path)).map_err(|error| Failure::new(format!("{path}: {error}")))
}

fn is_page(path: &str) -> bool {
    path.ends_with(".md")
}

/// Returns the path in the site of a file in the repository.
fn place(path: &str) -> String {
    let place = path
        .strip_prefix("docs/")
        .map_or_else(|| format!("project/{path}"), str::to_owned);
    match place.rsplit('.').next() {
        Some("md") => place.replace("README.md", "index.md"),
        Some("png" | "svg") => place,
        // A browser would download source code instead of showing it.
        _ => place + ".txt",
    }
}

/// Returns the repository's path of the file that a page links to, unless it is another site.
fn resolve(page: &str, link: &str) -> Option<String> {
    let file = link
        .split('#')
        .next()
        .filter(|file| !file.is_empty() && !file.contains(':'))?;
    let mut names = Vec::from_iter(page.split('/'));
    names.pop();

    for name in file.split('/') {
        if name == ".." {
            _ = names.pop();
        } else {
            names.push(name);
        }
    }
    Some(names.join("/")).filter(|path| root().join(path).is_file())
}

/// Returns a link as the site needs it, and adds its file to `found`.
fn relink(page: &str, link: &str, found: &mut Vec<String>) -> String {
    let Some(path) = resolve(page, link) else {
        return link.to_owned();
    };
    let anchor = link.find('#').map_or("", |start| &link[start..]);
    let relinked = format!(
        "{}{}{anchor}",
        "../".repeat(place(page).matches('/').count()),
        place(&path)
    );
    if !found.contains(&path) {
        found.push(path);
    }
    relinked
}

/// Replaces the address of each link.
fn with_links(text: &str, mut replace: impl FnMut(&str) -> String) -> String {
    let mut pieces = text.split("](");
    let mut result = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        result += "](";
        result += &piece
            .split_once(')')
            .map_or(piece.to_owned(), |(link, rest)| replace(link) + ")" + rest);
    }
    result
}

/// Gives each key the anchor `SCOPE.KEY`, and the first of its name also `KEY`.
fn with_key_anchors(text: &str) -> String {
    let mut seen = BTreeSet::new();
    let mut anchored = |scope: &str, key: &str| {
        let name = key.replace(
            |letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter),
            "",
        );
        let short = if seen.insert(name.clone()) {
            format!(r#"<a id="{name}"></a>"#)
        } else {
            String::new()
        };
        format!(r##"{short}<a id="{scope}.{name}" href="#{scope}.{name}">{key}</a>"##)
    };

    let mut section = "";
    let mut result = String::new();
    for line in text.lines() {
        section = line.strip_prefix("## ").unwrap_or(section);
        let row = line.strip_prefix("| ").unwrap_or_default();
        result += &match Vec::from_iter(row.splitn(3, " | "))[..] {
            [key, meaning, rest] if key.starts_with('`') => {
                format!("| {} | {meaning} | {rest}", anchored(section, key))
            }
            // A row of keys without effect begins with their scope.
            [scope, keys, reason] if keys.starts_with('`') => {
                let keys = Vec::from_iter(keys.split(", ").map(|key| anchored(scope, key)));
                format!("| {scope} | {} | {reason}", keys.join(", "))
            }
            _ => line.to_owned(),
        };
        result.push('\n');
    }
    result
}

/// Lists the pages under the headings of the first page, each with those of its own folder. A page
/// that is not named there comes last.
fn summary(pages: &[String]) -> Outcome<String> {
    let index = read(INDEX)?;
    let mut listed = BTreeSet::from([INDEX.to_owned()]);
    let mut summary = format!("# Summary\n\n{}\n", entry(INDEX)?);
    let mut list = |summary: &mut String, path: &str| {
        let folder = path.replace(".md", "/");
        let children = pages
            .iter()
            .map(String::as_str)
            .filter(|other| other.starts_with(&folder));
        for (page, indent) in [(path, "")]
            .into_iter()
            .chain(children.map(|child| (child, "  ")))
        {
            if is_page(page) && listed.insert(page.to_owned()) {
                *summary += &format!("{indent}- {}\n", entry(page)?);
            }
        }
        Outcome::Ok(())
    };

    for line in index.lines() {
        summary.extend(
            line.strip_prefix("## ")
                .map(|heading| format!("\n# {heading}\n\n")),
        );
        let links = line
            .split("](")
            .skip(1)
            .filter_map(|rest| resolve(INDEX, rest.split(')').next()?));
        links
            .into_iter()
            .try_for_each(|path| list(&mut summary, &path))?;
    }

    summary += "\n# Further pages\n\n";
    BTreeSet::from_iter(pages)
        .into_iter()
        .try_for_each(|path| list(&mut summary, path))?;
    Ok(summary)
}

/// Returns a link to a page by its title.
fn entry(path: &str) -> Outcome<String> {
    let text = read(path)?;
    let title = text
        .lines()
        .find_map(|line| line.strip_prefix("# "))
        .unwrap_or(path);
    Ok(format!("[{title}]({})", place(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_lead_to_the_places_in_the_site() {
        let text = "[a](../README.md#learning) [b](../../CHANGELOG.md) [c](#c) [d](https://example.org/d.md) [e](../../deny.toml)";
        let mut found = Vec::new();
        assert_eq!(
            with_links(text, |link| relink(
                "docs/connect/jdbc.md",
                link,
                &mut found
            )),
            "[a](../index.md#learning) [b](../project/CHANGELOG.md) [c](#c) [d](https://example.org/d.md) \
             [e](../project/deny.toml.txt)"
        );
        assert_eq!(found, ["docs/README.md", "CHANGELOG.md", "deny.toml"]);
    }

    #[test]
    fn each_key_has_an_anchor_in_its_section() {
        let page = with_key_anchors(&read(KEYS).unwrap());
        for anchor in [
            "log.retention.ms",
            "broker.compression.type",
            "topic.compression.type",
            "broker.num.io.threads",
        ] {
            assert_eq!(
                page.matches(&format!(r#"id="{anchor}""#)).count(),
                1,
                "{anchor}"
            );
        }
    }
}
