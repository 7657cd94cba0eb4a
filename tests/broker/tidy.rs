//! Checks the conventions that every file of the repository follows.

use std::process::Command;

use ottla_tests::root;

/// A file longer than this no longer fits a head: find the domain's seam.
const LINES_MAX: usize = 1000;

/// The tracked text files, as (path from the top, text).
fn tracked() -> Vec<(String, String)> {
    let listing = Command::new("git")
        .args(["ls-files", "-z"])
        .current_dir(root())
        .output()
        .expect("git runs");
    assert!(
        listing.status.success(),
        "git ls-files: {}",
        String::from_utf8_lossy(&listing.stderr)
    );

    let names = String::from_utf8(listing.stdout).expect("names are UTF-8");
    let names = names.split('\0').filter(|name| !name.is_empty());
    let files: Vec<_> = names
        .filter_map(|name| {
            Some((
                name.to_owned(),
                std::fs::read_to_string(root().join(name)).ok()?,
            ))
        })
        .collect();
    assert!(files.len() > 10, "only {} files are tracked", files.len());
    files
}

fn rust_files() -> Vec<(String, String)> {
    tracked()
        .into_iter()
        .filter(|(name, _)| name.ends_with(".rs"))
        .collect()
}

fn report(faults: &[String]) {
    assert!(
        faults.is_empty(),
        "{} faults:\n  {}",
        faults.len(),
        faults.join("\n  ")
    );
}

#[test]
fn no_rust_file_is_longer_than_a_head_holds() {
    let faults: Vec<_> = rust_files()
        .into_iter()
        .filter(|(_, text)| text.lines().count() > LINES_MAX)
        .map(|(name, text)| {
            format!(
                "{name}: {} lines of at most {LINES_MAX}",
                text.lines().count()
            )
        })
        .collect();
    report(&faults);
}

#[test]
fn every_module_says_what_it_is() {
    let faults: Vec<_> = rust_files()
        .into_iter()
        .filter(|(name, _)| name.contains("src/") || name.starts_with("tests/harness/"))
        .filter(|(name, _)| !name.ends_with("/tests.rs"))
        .filter(|(_, text)| {
            !["", "fn main() {}"].contains(&text.trim()) && !text.starts_with("//!")
        })
        .map(|(name, _)| format!("{name}: begins without a `//!` line"))
        .collect();
    report(&faults);
}

#[test]
fn comments_are_narrow() {
    let mut faults = Vec::new();
    for (name, text) in rust_files() {
        // A row of a table cannot be broken.
        let is_wide = |line: &str| {
            line.trim_start().starts_with("//")
                && line.chars().count() > 100
                && !line.ends_with('|')
        };
        let wide = (1..).zip(text.lines()).filter(|(_, line)| is_wide(line));
        faults
            .extend(wide.map(|(number, _)| format!("{name}:{number}: longer than 100 characters")));
    }
    report(&faults);
}

/// A document may leave out the beginning of a path, and its `src`.
#[test]
fn the_files_that_documents_name_exist() {
    let files = tracked();
    let paths: Vec<String> = files
        .iter()
        .map(|(name, _)| format!("/{name}").replace("/src/", "/"))
        .collect();
    let mut faults = Vec::new();

    for (name, text) in files.iter().filter(|(name, _)| name.ends_with(".md")) {
        let is_path = |word: &&str| {
            word.ends_with(".rs") && !word.contains([' ', '<', '*']) && *word != "name.rs"
        };
        for path in text.split('`').filter(is_path) {
            let end = format!("/{path}").replace("/src/", "/");
            if !paths.iter().any(|known| known.ends_with(&end)) {
                faults.push(format!("{name}: {path}"));
            }
        }
    }
    report(&faults);
}

#[test]
fn every_page_has_a_title() {
    let pages = tracked()
        .into_iter()
        .filter(|(name, _)| name.starts_with("docs/") || name.starts_with("design/"))
        .filter(|(name, _)| name.ends_with(".md"));
    let untitled = pages.filter(|(_, text)| !text.starts_with("# "));
    report(&Vec::from_iter(untitled.map(|(name, _)| name)));
}

#[test]
fn the_links_of_documents_lead_to_a_file_and_a_heading() {
    let anchor_of = |line: &str| {
        let title = line
            .strip_prefix('#')?
            .trim_start_matches(['#', ' '])
            .to_lowercase()
            .replace(' ', "-");
        Some(title.replace(|it: char| !it.is_alphanumeric() && !"-_".contains(it), ""))
    };
    let mut faults = Vec::new();

    for (name, text) in tracked().iter().filter(|(name, _)| name.ends_with(".md")) {
        let links = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for link in links.filter(|it| !it.contains("://") && it.contains(['.', '#'])) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let path = if file.is_empty() {
                root().join(name)
            } else {
                root().join(name).with_file_name(file)
            };
            let target = std::fs::read_to_string(&path).unwrap_or_default();
            let has_anchor =
                anchor.is_empty() || target.lines().filter_map(anchor_of).any(|it| it == anchor);
            if !path.exists() || !has_anchor {
                faults.push(format!("{name}: {link}"));
            }
        }
    }
    report(&faults);
}

#[test]
fn nothing_is_left_for_later_or_ignored_without_a_reason() {
    let marks = [
        "to".to_owned() + "do!(",
        "FIX".to_owned() + "ME",
        "// XX".to_owned() + "X",
        "#[ign".to_owned() + "ore]",
    ];
    let faults = lines_with(&rust_files(), &marks);
    report(&faults);
}

#[test]
fn core_forbids_what_a_pure_machine_must_not_do() {
    let banned = [
        "std::fs",
        "std::net",
        "std::thread",
        "SystemTime",
        "std::time::Instant",
        "std::env",
        "allow(unsafe_code",
    ];
    let banned: Vec<String> = banned.iter().map(ToString::to_string).collect();
    let core: Vec<_> = rust_files()
        .into_iter()
        .filter(|(name, _)| name.starts_with("core/") || name.starts_with("web/playground/"))
        .filter(|(name, _)| name.contains("/src/"))
        .collect();
    let code: Vec<_> = core
        .into_iter()
        .map(|(name, text)| {
            (
                name,
                text.lines()
                    .map(without_comment)
                    .collect::<Vec<_>>()
                    .join("\n"),
            )
        })
        .collect();
    report(&lines_with(&code, &banned));
}

#[test]
fn no_module_of_a_node_imports_a_higher_one() {
    const FLOORS: &str = "trace feed config metadata security request authorizer loggers incidents metrics rate remote \
        close_cause effect quorum coordinator replicated_log replication partition controller zookeeper broker machine=broker recovery";
    report(&imports_upwards("core/node/src/", FLOORS));
}

#[test]
fn no_room_of_the_server_imports_a_higher_one() {
    const ROOMS: &str =
        "sync system logging memory store remote security driver lag listeners http node console";
    const COMMANDS: &str = "help name_service output outages child port data_folder default_cluster java_options s3 parts lag rest everyday serve join=serve recover demo capture format certs keys tools up streams_demos classes \
        scripts=classes testing completions install container commands cli";
    report(
        &[
            imports_upwards("server/broker/src/", ROOMS),
            imports_upwards("server/src/", COMMANDS),
        ]
        .concat(),
    );
}

/// Crates cannot import in a circle; this holds the same for the modules of one. `floors` names
/// them from the lowest up, and `a=b` puts `a` on the floor of `b`.
fn imports_upwards(source: &str, floors: &str) -> Vec<String> {
    let floors: Vec<&str> = floors.split(' ').collect();
    let floor = |module: &str| {
        let other = floors
            .iter()
            .find_map(|name| name.strip_prefix(module)?.strip_prefix('='));
        floors
            .iter()
            .position(|name| *name == other.unwrap_or(module))
    };
    let mut faults = Vec::new();

    for (name, text) in rust_files()
        .into_iter()
        .filter(|(name, _)| !name.contains("tests"))
    {
        let Some(path) = name
            .strip_prefix(source)
            .filter(|path| !["lib.rs", "main.rs"].contains(path))
        else {
            continue;
        };
        let own = floor(path.split(['/', '.']).next().unwrap_or(path));
        assert!(own.is_some(), "{name} has no floor");

        let code = text
            .lines()
            .take_while(|line| *line != "mod tests {")
            .map(without_comment);
        for path in code.flat_map(|line| line.split("crate::").skip(1)) {
            let modules = path
                .strip_prefix('{')
                .unwrap_or(path)
                .split([':', ';', '}'])
                .next()
                .unwrap_or(path);
            let higher = modules.split(", ").filter(|module| floor(module) > own);
            faults.extend(higher.map(|module| format!("{name} imports {module}")));
        }
    }
    faults
}

/// Only tests may depend on a higher layer.
#[test]
fn each_layer_depends_only_on_those_below_it() {
    const LAYERS: [&str; 3] = ["core/", "libs/", "services/"];
    const BROKER: [&str; 4] = ["core/log/", "core/node/", "core/sim/", "core/tools/"];
    let mut manifests = tracked();
    manifests.retain(|(name, _)| name.ends_with("/Cargo.toml"));
    let layer = |path: &str| LAYERS.iter().position(|layer| path.starts_with(layer));
    let mut faults = Vec::new();

    for (path, manifest) in &manifests {
        let Some(own) = layer(path) else {
            continue;
        };
        let dependencies = manifest.split("dev-dependencies]").next().unwrap_or("");
        for (other, its_manifest) in &manifests {
            let name = its_manifest.split('"').nth(1).unwrap_or("");
            let is_used = [" ", "."]
                .iter()
                .any(|end| dependencies.contains(&format!("\n{name}{end}")));
            let is_higher = layer(other).is_none_or(|layer| layer > own);
            // A program that uses a library or a service compiles no broker.
            let is_broker = own > 0 && BROKER.iter().any(|folder| other.starts_with(folder));
            if is_used && (is_higher || is_broker) {
                faults.push(format!("{path} depends on {name}"));
            }
        }
    }
    report(&faults);
}

/// A library without unit tests or examples switches their harness off, which saves compiling it.
#[test]
fn no_test_is_in_a_library_whose_harness_is_off() {
    let files = tracked();
    let mut faults = Vec::new();
    for (name, manifest) in &files {
        let Some(package) = name.strip_suffix("/Cargo.toml") else {
            continue;
        };
        let Some(library) = manifest
            .split("\n\n")
            .find(|table| table.starts_with("[lib]"))
        else {
            continue;
        };

        let folder = if package == "tests" {
            "tests/harness/".to_owned()
        } else {
            format!("{package}/src/")
        };
        let sources = Vec::from_iter(
            files
                .iter()
                .filter(|(name, _)| name.starts_with(&folder))
                .cloned(),
        );

        for (switch, marks) in [
            ("test", ["#[test]", "#[tokio::test"]),
            ("doctest", ["/// ```", "//! ```"]),
        ] {
            if library.contains(&format!("\n{switch} = false")) {
                let found = lines_with(&sources, &marks.map(str::to_owned));
                faults.extend(
                    found
                        .iter()
                        .map(|line| format!("{line}: remove `{switch} = false` from {name}")),
                );
            }
        }
    }
    report(&faults);
}

/// A plain `cargo test` leaves ignored tests out, so only a phase runs them.
#[test]
fn every_suite_with_ignored_tests_is_in_a_phase() {
    let files = rust_files();
    let has = |start: &str, words: &str| {
        files
            .iter()
            .any(|(name, text)| name.starts_with(start) && text.contains(words))
    };
    let mut faults = Vec::new();

    for (name, text) in &files {
        let Some(folder) = name.strip_suffix("/main.rs") else {
            continue;
        };
        let Some(package) = folder
            .strip_suffix("/tests")
            .or(folder.strip_prefix("tests/"))
        else {
            continue;
        };

        let program = package
            .replace("libs/", "")
            .replace("services/", "")
            .replace('-', "_");
        for suite in text
            .lines()
            .filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'))
        {
            let is_named = |end| has("xtask/", &format!("\"{program}::{suite}{end}"));
            let is_run = is_named("\"") || is_named("::");
            let has_ignored = |end| has(&format!("{folder}/{suite}{end}"), "\n#[ignore");
            if (has_ignored(".rs") || has_ignored("/")) && !is_run {
                faults.push(format!("{program}::{suite}"));
            }
        }
    }
    report(&faults);
}

/// All other crates change freely, so these attributes would only get in the compiler's way.
#[test]
fn only_the_public_crates_hide_items_or_leave_room_for_more() {
    const PUBLIC: [&str; 4] = [
        "libs/connect-api/",
        "libs/kafka/",
        "libs/schema/",
        "libs/streams/",
    ];
    const REEXPORTED: [&str; 6] = [
        "core/auth/src/keys.rs",
        "core/base/src/registry_error.rs",
        "core/client/src/consumer/assignment.rs",
        "core/client/src/consumer/chosen_commits.rs",
        "core/protocol/",
        "libs/formats/",
    ];
    let mut files = rust_files();
    files.retain(|(name, _)| {
        !PUBLIC
            .iter()
            .chain(&REEXPORTED)
            .any(|path| name.starts_with(path))
    });

    let attributes = ["doc(hidden)", "non_exhaustive"].map(|name| format!("#[{name}]"));
    report(&lines_with(&files, &attributes));
}

fn without_comment(line: &str) -> &str {
    line.split("//").next().unwrap_or(line)
}

#[test]
fn no_path_of_one_machine_is_written_down() {
    let words = [
        ["/wo", "rk/"].concat(),
        ["/ro", "ot/"].concat(),
        ["/home", "/"].concat(),
    ];
    let files: Vec<_> = tracked()
        .into_iter()
        .filter(|(name, _)| !name.ends_with(".lock"))
        .collect();
    report(&lines_with(&files, &words));
}

/// A lock file that names a mirror installs nowhere else.
#[test]
fn lock_files_name_only_the_public_registries() {
    let faults: Vec<_> = tracked()
        .into_iter()
        .filter(|(name, _)| name.ends_with("Cargo.lock"))
        .flat_map(|(name, text)| {
            let sources = text
                .lines()
                .filter(|line| line.starts_with("source = "))
                .map(str::to_owned);
            let foreign =
                sources.filter(|line| !line.contains("github.com/rust-lang/crates.io-index"));
            foreign
                .map(|line| format!("{name}: {line}"))
                .collect::<Vec<_>>()
        })
        .collect();
    report(&faults);
}

fn lines_with(files: &[(String, String)], words: &[String]) -> Vec<String> {
    let mut faults = Vec::new();
    for (name, text) in files {
        for (index, line) in text.lines().enumerate() {
            if let Some(word) = words.iter().find(|word| line.contains(word.as_str())) {
                faults.push(format!("{name}:{}: {word}", index + 1));
            }
        }
    }
    faults
}
