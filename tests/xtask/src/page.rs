//! The playground and the console: built, their parts weighed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, SystemTime};

use crate::repository::{root, target, target_aside};
use crate::shell::{Failure, Outcome, command, run};
use crate::tools;

/// `cargo xtask up` builds the page at low priority, so a busy machine takes several times as long.
const BUILD_MAX: Duration = Duration::from_secs(2 * 60 * 60);

/// What a first visit may load, compressed.
const FIRST_LOAD_BYTES_MAX: u64 = 3_000_000;
/// The limit for the part that loads first: texts, a terminal that accepts input, and a picture of
/// the cluster.
const SHELL_BYTES_MAX: u64 = 300_000;

/// What a visit loads once the page can be used ...
const BESIDE: [&str; 5] = ["engine", "parts.css", "fonts/ottla-more", "offline.js", "icon.svg"];
/// ... and what it loads with a lesson, or never.
const LATER: [&str; 5] = ["engine-parts", "preview.png", "lessons/", "fonts/ottla-lessons", "fonts/OFL"];

/// The console's folder, and all that it may load, compressed.
const CONSOLE: &str = "console";
const CONSOLE_BYTES_MAX: u64 = 600_000;
/// The console's program for Avro and Protobuf, which it loads when a record needs it. It is
/// compiled alone, or its features of `ottla-schema` would come into the other programs.
const FORMATS: &str = "formats";
/// The fonts are for records in Hangul, on a system that has no font for them.
const CONSOLE_LATER: [&str; 2] = [FORMATS, "fonts/"];

/// What a build is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Quality {
    /// Small and fast, for visitors.
    Published,
    /// Compiled in a fraction of the time and with all checks, for tests.
    Tested,
}

impl Quality {
    /// Where it is built.
    pub fn folder(self) -> PathBuf {
        match self {
            Self::Published => root().join("dist"),
            Self::Tested => target().join("dist-tested"),
        }
    }

    fn profile(self) -> &'static str {
        match self {
            Self::Published => "page",
            Self::Tested => "dev",
        }
    }

    fn target(self) -> PathBuf {
        if self == Self::Published { target() } else { target_aside() }
    }

    /// Where its programs are compiled.
    fn programs(self) -> PathBuf {
        let folder = if self == Self::Published { "page" } else { "debug" };
        self.target().join("wasm32-unknown-unknown").join(folder)
    }

    /// Cargo with these words. The same packages are named wherever something is compiled for
    /// WebAssembly, so that it is compiled once.
    pub fn cargo(self, words: &str) -> Command {
        let packages =
            "ottla-core ottla-web ottla-playground-parts ottla-console".replace(' ', " --package ");
        self.bare_cargo(&format!("{words} --package {packages}"))
    }

    /// The same without packages.
    pub fn bare_cargo(self, words: &str) -> Command {
        let words = format!("cargo {words} --target wasm32-unknown-unknown --profile {}", self.profile());
        let mut cargo = command(words.split(' '));
        // The page's tests play too few worlds to be worth an optimised simulator.
        cargo.args(["--config", "profile.dev.package.ottla-sim.opt-level=0"]);
        cargo.env("CARGO_TARGET_DIR", self.target());
        cargo
    }
}

/// A document with all that it loads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Document {
    Playground,
    Console,
}

impl Document {
    const ALL: [Self; 2] = [Self::Playground, Self::Console];

    /// Its folder below `www`, or below a build.
    fn within(self, top: PathBuf) -> PathBuf {
        if self == Self::Console { top.join(CONSOLE) } else { top }
    }
}

/// `cargo xtask page [--tested] [playground|console]`
pub fn page(arguments: &[&str]) -> Outcome {
    let (mut quality, mut documents) = (Quality::Published, &Document::ALL[..]);
    for argument in arguments {
        match *argument {
            "--tested" => quality = Quality::Tested,
            "playground" => documents = &[Document::Playground],
            CONSOLE => documents = &[Document::Console],
            other => return Err(Failure::usage(format!("page: no `{other}`; try `cargo xtask --help`"))),
        }
    }
    documents.iter().try_for_each(|document| build_document(quality, *document))?;
    let mut weighed = documents.iter().filter(|_| quality == Quality::Published);
    weighed.try_for_each(|document| weigh(*document).map(drop))
}

/// Builds the playground and the console.
pub fn build(quality: Quality) -> Outcome {
    Document::ALL.into_iter().try_for_each(|document| build_document(quality, document))
}

/// Builds what an `index.html` tells Trunk to build, which takes minutes to be installed.
fn build_document(quality: Quality, document: Document) -> Outcome {
    let dist = document.within(quality.folder());
    let say = |step: &str| {
        println!("the {}: {step}", if document == Document::Console { CONSOLE } else { "page" });
        // A server that has no page yet shows this in its place.
        match dist.join("index.html").exists() {
            true => Ok(()),
            false => fs::create_dir_all(&dist).and_then(|()| fs::write(dist.join("building.txt"), step)),
        }
    };
    build_in_steps(quality, document, say)
        .inspect_err(|_| _ = say("the build has failed: `cargo xtask page` says why"))
}

fn build_in_steps(
    quality: Quality,
    document: Document,
    say: impl Fn(&str) -> std::io::Result<()>,
) -> Outcome {
    let (www, dist) = (document.within(root().join("www")), document.within(quality.folder()));
    say("1 of 4: installing what builds it")?;
    tools::page()?;
    // A server may hand out the last one meanwhile.
    let staged = dist.with_extension("staged");
    remove(&staged)?;
    fs::create_dir_all(&staged)?;
    let (mut html, mut programs) = (String::new(), Vec::new());
    for line in fs::read_to_string(www.join("index.html"))?.lines() {
        let value = |name: &str| {
            let found = line.split_once(&format!(" {name}=\"")).and_then(|(_, rest)| rest.split_once('"'));
            found.map(|(value, _)| value.to_owned())
        };
        let asset = line.contains(" data-trunk ").then(|| value("rel").zip(value("href"))).flatten();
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
                copy(&www.join(&path), &staged.join(name))?;
                if rel == "css" {
                    html.push_str(&format!("  <link rel=\"stylesheet\" href=\"{name}\">\n"));
                }
            }
        }
    }
    fs::write(staged.join("index.html"), html)?;
    say("2 of 4: compiling, which takes some minutes the first time")?;
    compile(&programs, quality)?;
    say("3 of 4: making it small")?;
    at_once(&programs, |program| bind(&staged, program, quality))?;
    if quality == Quality::Published {
        say("4 of 4: compressing")?;
        let mut compress = command(["node", "www/compress.mjs"]);
        compress.arg(&staged);
        run(compress, BUILD_MAX)?;
    }
    if dist.join(CONSOLE).is_dir() {
        fs::rename(dist.join(CONSOLE), staged.join(CONSOLE))?;
    }
    remove(&dist)?;
    Ok(fs::rename(staged, dist)?)
}

/// Compiles the engine as the tests have it, and gives its path.
pub fn tested_engine() -> Outcome<PathBuf> {
    run(Quality::Tested.cargo("build --bin engine"), BUILD_MAX)?;
    Ok(Quality::Tested.programs().join("engine.wasm"))
}

/// A program of the page, as Trunk is told of it.
struct Program {
    manifest: PathBuf,
    name: String,
    /// For `wasm-opt`.
    level: String,
    options: String,
}

/// Does the same with all of them.
fn at_once<T: Send>(all: impl IntoIterator<Item = T>, act: impl Fn(T) -> Outcome + Sync) -> Outcome {
    thread::scope(|scope| {
        let act = &act;
        let running: Vec<_> = all.into_iter().map(|one| scope.spawn(move || act(one))).collect();
        running.into_iter().try_for_each(|one| one.join().expect("it does not panic"))
    })
}

fn compile(programs: &[Program], quality: Quality) -> Outcome {
    let is_published = quality == Quality::Published;
    // A program for `wasm-opt` is optimised as a whole, from bitcode that its libraries keep. A
    // profile could only ask that of the engine too, where it takes many minutes.
    let is_whole = |program: &Program| is_published && program.level != "0";
    let (alone, together): (Vec<_>, Vec<_>) =
        programs.iter().partition(|program| is_whole(program) || program.name == FORMATS);
    let mut shared = quality.cargo("build");
    shared.args(together.iter().flat_map(|program| ["--bin", &program.name]));
    let alone = alone.into_iter().map(|program| {
        let mut step = quality.bare_cargo("rustc");
        step.arg("--manifest-path").arg(&program.manifest).args(["--bin", &program.name]);
        step.args(["--", "-Clto=fat"].into_iter().filter(|_| is_whole(program)));
        step
    });
    let flags = std::env::var("RUSTFLAGS").unwrap_or_default() + " -Cembed-bitcode=yes";
    (!together.is_empty()).then_some(shared).into_iter().chain(alone).try_for_each(|mut step| {
        step.envs(is_published.then_some(("RUSTFLAGS", &flags)));
        run(step, BUILD_MAX)
    })
}

/// Makes a program one that JavaScript loads, and small.
fn bind(into: &Path, Program { name, level, options, .. }: &Program, quality: Quality) -> Outcome {
    let program = quality.programs().join(format!("{name}.wasm"));
    let mut bindgen = command(["wasm-bindgen", "--target", "web", "--no-typescript", "--out-name", name]);
    bindgen.env("PATH", tools::path()).arg("--out-dir").arg(into).arg(program);
    // As for Trunk, level 0 is none. The engine is too large for `wasm-opt` to be worth its time.
    let is_optimised = quality == Quality::Published && level != "0";
    if quality == Quality::Published && !is_optimised {
        bindgen.arg("--remove-name-section");
    }
    run(bindgen, BUILD_MAX)?;
    if !is_optimised {
        return Ok(());
    }
    let module = into.join(format!("{name}_bg.wasm"));
    let mut opt = command(["wasm-opt", &format!("-O{level}")]);
    opt.env("PATH", tools::path()).args(options.split_whitespace()).arg(&module).arg("-o").arg(&module);
    run(opt, BUILD_MAX)
}

fn remove(folder: &Path) -> Outcome {
    if folder.exists() { Ok(fs::remove_dir_all(folder)?) } else { Ok(()) }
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
    Ok(())
}

pub fn is_stale() -> bool {
    let built = Document::ALL.map(|document| document.within(Quality::Published.folder()).join("index.html"));
    let built = built.iter().map(|document| modified(document)).min().flatten();
    let sources = [
        "web",
        "core",
        "libs/connect/src",
        "libs/connect-api/src",
        "libs/schema/src",
        "libs/sql/src",
        "libs/state-topic/src",
        "libs/streams/src",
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
    let inside = fs::read_dir(path).ok().into_iter().flatten().flatten().map(|entry| newest(&entry.path()));
    inside.chain([modified(path).filter(|_| path.is_file())]).flatten().max()
}

/// Measures what the playground promises.
pub fn numbers() -> Outcome {
    tools::visitor()?;
    tools::lighthouse()?;
    build_if_stale()?;
    let bytes = ledger()?.to_string();
    run(command(["node", "tests/browser/numbers.mjs", "dist", &bytes]), BUILD_MAX)?;
    run(command(["node", "tests/browser/lighthouse.mjs"]), BUILD_MAX)
}

/// Weighs both documents, and gives what a first visit of the playground loads.
pub fn ledger() -> Outcome<u64> {
    weigh(Document::Console)?;
    weigh(Document::Playground)
}

/// Prints what each part of a document weighs, and gives what a first visit loads; fails when that
/// is too much, or what of it comes first.
fn weigh(document: Document) -> Outcome<u64> {
    let (dist, mut parts) = (document.within(Quality::Published.folder()), Vec::new());
    collect(&dist, &mut parts)?;
    parts.retain(|part| part.extension().is_none_or(|extension| extension != "br"));
    parts.retain(|part| !part.starts_with(dist.join(CONSOLE)));
    parts.sort();
    println!("{:<60} {:>10} {:>10}", "part", "bytes", "brotli");
    let (mut shell, mut first_load) = (0, 0);
    for part in &parts {
        let plain = part.metadata()?.len();
        let small = PathBuf::from(format!("{}.br", part.display())).metadata();
        let brotli = small.map_or(plain, |small| small.len());
        let name = part.strip_prefix(&dist).unwrap_or(part).display().to_string();
        let is_of = |names: &[&str]| names.iter().any(|of| name.starts_with(of));
        let (is_beside, is_later) = match document {
            Document::Playground => (is_of(&BESIDE), is_of(&LATER)),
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
            vec![("shell", shell, SHELL_BYTES_MAX), ("first load", first_load, FIRST_LOAD_BYTES_MAX)]
        }
        Document::Console => vec![(CONSOLE, first_load, CONSOLE_BYTES_MAX)],
    };
    for (what, bytes, max) in limits {
        println!("{what:<71} {bytes:>10}  of {max}");
        if bytes > max {
            return Err(Failure::new(format!("{what}: {bytes} bytes of at most {max}")));
        }
    }
    Ok(first_load)
}

fn collect(folder: &Path, into: &mut Vec<PathBuf>) -> Outcome {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        match path.is_dir() {
            true => collect(&path, into)?,
            false => into.push(path),
        }
    }
    Ok(())
}
