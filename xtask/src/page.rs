//! Builds the playground and the console.

mod editor;
mod manual;
mod weights;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, SystemTime};

pub use self::editor::{CODEMIRROR, bundle as bundle_editor};
pub use self::weights::ledger;
use self::weights::weigh;
use crate::repository::{root, target};
use crate::shell::{Failure, Outcome, command, run};
use crate::system::{CHROMIUM, WASM, require};
use crate::{tools, up};

const BUILD_MAX: Duration = Duration::from_secs(2 * 60 * 60);

/// The same packages are named wherever something is compiled for WebAssembly, so that their
/// dependencies have one set of features.
pub const PACKAGES: &str = "-p ottla-core -p ottla-web -p ottla-playground-parts -p ottla-console";
pub const FORMATS_PACKAGE: &str = "-p ottla-console-formats";
/// The console's program for Avro and Protobuf, which it loads when a record needs it.
const FORMATS: &str = "formats";
const CONSOLE: &str = "console";
pub const PYODIDE: &str = "pyodide@314.0.8";

/// The purpose of a build.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Quality {
    /// Small and fast, for visitors.
    Published,
    /// Compiled in a fraction of the time, for `cargo xtask up`.
    Quick,
    /// The same programs with the names of their functions, for the backtraces of tests.
    Tested,
}

impl Quality {
    /// Where it is built.
    pub fn folder(self) -> PathBuf {
        match self {
            Self::Published => root().join("dist"),
            Self::Quick => target().join("dist-quick"),
            Self::Tested => target().join("dist-tested"),
        }
    }

    /// Returns the option that chooses the compiler's settings.
    fn settings(self) -> &'static str {
        match self {
            Self::Published => "--profile=page",
            Self::Quick | Self::Tested => "--profile=dev",
        }
    }

    /// A program as the compiler leaves it.
    fn module(self, name: &str) -> PathBuf {
        let folder = if self == Self::Published {
            "page"
        } else {
            "debug"
        };
        target().join(format!("wasm32-unknown-unknown/{folder}/{name}.wasm"))
    }

    /// Cargo with these words, for the packages of the pages.
    pub fn cargo(self, words: &str) -> Command {
        // Its features of `ottla-formats` would make the other programs larger.
        let formats = if self == Self::Published {
            ""
        } else {
            FORMATS_PACKAGE
        };
        self.bare_cargo(&format!("{words} {PACKAGES} {formats}"))
    }

    /// Builds a Cargo command for WebAssembly that names no packages.
    pub fn bare_cargo(self, words: &str) -> Command {
        let words = format!(
            "cargo {words} --target wasm32-unknown-unknown {}",
            self.settings()
        );
        let mut cargo = command(words.split_whitespace());
        cargo
            .env("CARGO_INCREMENTAL", "0")
            .env("CARGO_TARGET_DIR", target());
        cargo
    }

    /// Makes a program one that JavaScript loads. `None` if that has been done.
    pub fn bind(self, name: &str, folder: &Path) -> Option<Command> {
        let bindgen = command([&target().join("debug/bindgen"), &self.module(name), folder]);
        // The script is written last.
        (modified(&folder.join(format!("{name}.js"))) <= modified(&self.module(name)))
            .then_some(bindgen)
    }
}

/// Compiles `web/bindgen` as a part of the native build that is there anyway.
pub fn build_bindgen() -> Command {
    up::cargo("quick", "--bin bindgen")
}

/// A document with all that it loads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Document {
    Playground,
    Console,
}

impl Document {
    const ALL: [Self; 2] = [Self::Playground, Self::Console];

    /// Its folder below `www`, or below a build.
    pub fn within(self, top: PathBuf) -> PathBuf {
        if self == Self::Console {
            top.join(CONSOLE)
        } else {
            top
        }
    }

    /// Copies the files that its `index.html` names for Trunk, which takes minutes to be installed.
    /// Gives the programs that it names.
    pub fn copy_into(self, folder: &Path) -> Outcome<Vec<Program>> {
        let www = self.within(root().join("www"));
        fs::create_dir_all(folder)?;
        let mut html = String::new();
        let mut programs = Vec::new();
        for line in fs::read_to_string(www.join("index.html"))?.lines() {
            let value = |name: &str| {
                let found = line
                    .split_once(&format!(" {name}=\""))
                    .and_then(|(_, rest)| rest.split_once('"'));
                found.map(|(value, _)| value.to_owned())
            };
            let asset = line
                .contains(" data-trunk ")
                .then(|| value("rel").zip(value("href")))
                .flatten();

            match asset {
                None => html.push_str(&format!("{line}\n")),
                Some((rel, manifest)) if rel == "rust" => {
                    let attribute = |name| value(name).unwrap_or_default();
                    programs.push(Program {
                        manifest: www.join(manifest),
                        name: attribute("data-bin"),
                        level: attribute("data-wasm-opt"),
                        options: attribute("data-wasm-opt-params"),
                    });
                }
                Some((rel, path)) => {
                    let name = path.trim_start_matches("../");
                    copy(&www.join(&path), &folder.join(name))?;
                    if rel == "css" {
                        html.push_str(&format!("  <link rel=\"stylesheet\" href=\"{name}\">\n"));
                    }
                }
            }
        }
        fs::write(folder.join("index.html"), html)?;
        Ok(programs)
    }
}

#[derive(clap::Args)]
pub struct Options {
    /// Builds only this
    #[arg(value_parser = ["playground", CONSOLE, "manual"])]
    page: Option<String>,
    /// Builds unoptimised and in a fraction of the time, into target/dist-tested
    #[arg(long)]
    tested: bool,
    /// Only adds Pyodide, kafka-python and the editor to a playground, as Trunk asks
    #[arg(long, value_name = "FOLDER", exclusive = true)]
    python: Option<PathBuf>,
}

pub fn page(options: &Options) -> Outcome {
    if let Some(folder) = &options.python {
        return copy_python(folder);
    }

    let quality = if options.tested {
        Quality::Tested
    } else {
        Quality::Published
    };
    let documents: &[Document] = match options.page.as_deref() {
        None => &Document::ALL,
        Some("playground") => &[Document::Playground],
        Some(CONSOLE) => &[Document::Console],
        Some(_) => &[],
    };

    for document in documents {
        build_document(quality, *document)?;
    }
    if documents.is_empty() || options.page.is_none() && !options.tested {
        build_manual(quality)?;
    }
    if quality == Quality::Published {
        for document in documents {
            weigh(*document)?;
        }
    }
    Ok(())
}

/// Builds the playground and the console, and for visitors also the manual.
pub fn build(quality: Quality) -> Outcome {
    Document::ALL
        .into_iter()
        .try_for_each(|document| build_document(quality, document))?;
    if quality == Quality::Published {
        build_manual(quality)
    } else {
        Ok(())
    }
}

pub fn build_manual(quality: Quality) -> Outcome {
    let site = quality.folder().join(manual::FOLDER);
    manual::build(&site)?;
    if quality == Quality::Published {
        compress(&site)
    } else {
        Ok(())
    }
}

fn compress(folder: &Path) -> Outcome {
    let mut compress = command(["node", "www/compress.mjs"]);
    compress.arg(folder);
    run(compress, BUILD_MAX)
}

fn build_document(quality: Quality, document: Document) -> Outcome {
    require(&[WASM])?;
    run(build_bindgen(), BUILD_MAX)?;
    let dist = document.within(quality.folder());
    if quality != Quality::Published {
        return build_into(&dist, quality, document);
    }

    tools::npm()?;
    // A server may hand out the last one meanwhile.
    let staged = dist.with_extension("staged");
    remove(&staged)?;
    build_into(&staged, quality, document)?;
    compress(&staged)?;

    for other in [CONSOLE, manual::FOLDER]
        .into_iter()
        .filter(|other| dist.join(other).is_dir())
    {
        fs::rename(dist.join(other), staged.join(other))?;
    }
    remove(&dist)?;
    Ok(fs::rename(staged, dist)?)
}

fn build_into(folder: &Path, quality: Quality, document: Document) -> Outcome {
    let programs = document.copy_into(folder)?;
    match document {
        Document::Playground => copy_python(folder)?,
        Document::Console => editor::bundle(folder)?,
    }
    compile(&programs, quality)?;
    at_once(&programs, |program| finish(folder, program, quality))
}

/// The editor's library, Pyodide, and the kafka-python that the tests run against a real node.
pub fn copy_python(folder: &Path) -> Outcome {
    editor::bundle(folder)?;
    let into = folder.join("python");
    fs::create_dir_all(&into)?;
    tools::npm_packages("pyodide", &[PYODIDE])?;
    for name in [
        "pyodide.mjs",
        "pyodide.asm.mjs",
        "pyodide.asm.wasm",
        "python_stdlib.zip",
    ] {
        copy(
            &tools::folder()
                .join("pyodide/node_modules/pyodide")
                .join(name),
            &into.join(name),
        )?;
    }

    copy(
        &tools::kafka_python_wheel()?,
        &into.join("kafka-python.zip"),
    )
}

/// Compiles the engine as the tests have it, and gives its path.
pub fn tested_engine() -> Outcome<PathBuf> {
    run(Quality::Tested.cargo("build --bin engine"), BUILD_MAX)?;
    Ok(Quality::Tested.module("engine"))
}

/// A program of the page, as Trunk is told of it.
pub struct Program {
    manifest: PathBuf,
    name: String,
    /// For `wasm-opt`.
    level: String,
    options: String,
}

/// Does the same with all of them.
fn at_once<T: Send>(
    all: impl IntoIterator<Item = T>,
    act: impl Fn(T) -> Outcome + Sync,
) -> Outcome {
    thread::scope(|scope| {
        let act = &act;
        let running: Vec<_> = all
            .into_iter()
            .map(|one| scope.spawn(move || act(one)))
            .collect();
        running
            .into_iter()
            .try_for_each(|one| one.join().expect("it does not panic"))
    })
}

fn compile(programs: &[Program], quality: Quality) -> Outcome {
    let is_published = quality == Quality::Published;
    // A program for `wasm-opt` is optimised as a whole, from bitcode that its libraries keep. A
    // profile could only ask that of the engine too, where it takes many minutes.
    let (alone, together): (Vec<_>, Vec<_>) = programs
        .iter()
        .partition(|program| is_published && program.level != "0");
    let mut shared = quality.cargo("build");
    shared.args(together.iter().flat_map(|program| ["--bin", &program.name]));

    let alone = alone.into_iter().map(|program| {
        let mut step = quality.bare_cargo("rustc");
        step.arg("--manifest-path")
            .arg(&program.manifest)
            .args(["--bin", &program.name]);
        step.args(["--", "-Clto=fat"]);
        step
    });
    let flags = std::env::var("RUSTFLAGS").unwrap_or_default() + " -Cembed-bitcode=yes";
    (!together.is_empty())
        .then_some(shared)
        .into_iter()
        .chain(alone)
        .try_for_each(|mut step| {
            step.envs(is_published.then_some(("RUSTFLAGS", &flags)));
            run(step, BUILD_MAX)
        })
}

/// Makes a program one that JavaScript loads, and small.
fn finish(
    into: &Path,
    Program {
        name,
        level,
        options,
        ..
    }: &Program,
    quality: Quality,
) -> Outcome {
    let Some(mut bindgen) = quality.bind(name, into) else {
        return Ok(());
    };

    // As for Trunk, level 0 is none. The engine is too large for `wasm-opt` to be worth its time.
    let is_optimised = quality == Quality::Published && level != "0";
    // `wasm-opt` sorts functions by their names, and a test's backtrace shows them.
    bindgen.args((is_optimised || quality == Quality::Tested).then_some("--keep-names"));
    run(bindgen, BUILD_MAX)?;
    if !is_optimised {
        return Ok(());
    }

    let module = into.join(format!("{name}_bg.wasm"));
    let mut opt = command(["wasm-opt", &format!("-O{level}")]);
    opt.env("PATH", tools::path())
        .args(options.split_whitespace())
        .arg(&module)
        .arg("-o")
        .arg(&module);
    run(opt, BUILD_MAX)
}

fn remove(folder: &Path) -> Outcome {
    if folder.exists() {
        Ok(fs::remove_dir_all(folder)?)
    } else {
        Ok(())
    }
}

/// A file, or a folder with everything in it.
fn copy(from: &Path, to: &Path) -> Outcome {
    if !from.is_dir() {
        return fs::copy(from, to)
            .map(drop)
            .map_err(|error| Failure::new(format!("{}: {error}", from.display())));
    }
    fs::create_dir_all(to)?;
    fs::read_dir(from)?.try_for_each(|entry| {
        let entry = entry?;
        copy(&entry.path(), &to.join(entry.file_name()))
    })
}

/// Builds the page for visitors if something that it is made of is newer.
pub fn build_if_stale() -> Outcome {
    if is_stale() {
        return build(Quality::Published);
    }
    println!("the page in dist is up to date");
    // It takes seconds, and its sources are all over the repository.
    build_manual(Quality::Published)
}

pub fn is_stale() -> bool {
    let built = Document::ALL.map(|document| {
        document
            .within(Quality::Published.folder())
            .join("index.html")
    });
    let built = built
        .iter()
        .map(|document| modified(document))
        .min()
        .flatten();
    let sources = [
        "web",
        "core",
        "libs",
        "services",
        "www",
        "Trunk.toml",
        "Cargo.toml",
        "Cargo.lock",
    ]
    .map(|name| newest(&root().join(name)));
    built.is_none_or(|built| sources.iter().flatten().any(|source| *source > built))
}

fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().ok()?.modified().ok()
}

fn newest(path: &Path) -> Option<SystemTime> {
    if path.is_file() {
        return modified(path);
    }
    let entries = fs::read_dir(path).ok()?.flatten();
    entries.filter_map(|entry| newest(&entry.path())).max()
}

/// Measures what the playground promises.
pub fn numbers() -> Outcome {
    require(&[CHROMIUM])?;
    tools::npm()?;
    tools::lighthouse()?;
    build_if_stale()?;
    let bytes = ledger()?.to_string();
    run(
        command(["node", "bench/page/numbers.mjs", "dist", &bytes]),
        BUILD_MAX,
    )?;
    run(command(["node", "bench/page/lighthouse.mjs"]), BUILD_MAX)
}
