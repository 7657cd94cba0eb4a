//! The page: built, its parts weighed.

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
const FIRST_LOAD_BYTES_MAX: u64 = 2_500_000;
/// The limit for the part that loads first: texts, a terminal that accepts input, and a picture of
/// the cluster.
const SHELL_BYTES_MAX: u64 = 300_000;

/// What a visit loads once the page can be used ...
const BESIDE: [&str; 4] = ["engine", "fonts/ottla-more", "offline.js", "icon.svg"];
/// ... and what it loads with a lesson, or never.
const LATER: [&str; 4] = ["preview.png", "lessons/", "fonts/ottla-lessons", "fonts/OFL"];

/// The program of the shell.
const SHELL: &str = "page";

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

    /// Cargo with these words. Both packages are named wherever something is compiled for
    /// WebAssembly, so that it is compiled once.
    pub fn cargo(self, words: &str) -> Command {
        let packages = "--target wasm32-unknown-unknown --package ottla-core --package ottla-web";
        let mut cargo = command(format!("cargo {words} {packages} --profile {}", self.profile()).split(' '));
        // The page's tests play too few worlds to be worth an optimised simulator.
        cargo.args(["--config", "profile.dev.package.ottla-sim.opt-level=0"]);
        cargo.env("CARGO_TARGET_DIR", self.target());
        cargo
    }
}

/// Builds the page: what `www/index.html` tells Trunk to build, which takes minutes to be
/// installed.
pub fn build(quality: Quality) -> Outcome {
    let dist = quality.folder();
    let say = |step: &str| {
        println!("the page: {step}");
        // A server that has no page yet shows this in its place.
        match dist.join("index.html").exists() {
            true => Ok(()),
            false => fs::create_dir_all(&dist).and_then(|()| fs::write(dist.join("building.txt"), step)),
        }
    };
    build_in_steps(quality, say).inspect_err(|_| _ = say("the build has failed: `cargo xtask page` says why"))
}

fn build_in_steps(quality: Quality, say: impl Fn(&str) -> std::io::Result<()>) -> Outcome {
    let (www, dist) = (root().join("www"), quality.folder());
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
            Some((rel, _)) if rel == "rust" => {
                let attribute = |name| value(name).unwrap_or_default();
                programs.push(Program {
                    name: attribute("data-bin"),
                    level: attribute("data-wasm-opt"),
                    options: attribute("data-wasm-opt-params"),
                });
            }
            Some((rel, name)) => {
                copy(&www.join(&name), &staged.join(&name))?;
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
    let mut compile = quality.cargo("build");
    for program in programs.iter().filter(|program| !is_published || program.name != SHELL) {
        compile.args(["--bin", &program.name]);
    }
    if !is_published {
        return run(compile, BUILD_MAX);
    }
    // The shell is optimised as a whole, from bitcode that its libraries keep. A profile could only
    // ask that of the engine too, where it takes many minutes.
    let mut shell = command("cargo rustc --target wasm32-unknown-unknown --package ottla-web".split(' '));
    shell.args(["--profile", quality.profile(), "--bin", SHELL, "--", "-Clto=fat"]);
    let flags = std::env::var("RUSTFLAGS").unwrap_or_default() + " -Cembed-bitcode=yes";
    [compile, shell].into_iter().try_for_each(|mut step| {
        step.env("RUSTFLAGS", &flags);
        run(step, BUILD_MAX)
    })
}

/// Makes a program one that JavaScript loads, and small.
fn bind(into: &Path, Program { name, level, options }: &Program, quality: Quality) -> Outcome {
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
    let built = modified(&Quality::Published.folder().join("index.html"));
    let sources = ["web", "core", "libs/streams/src", "www", "Trunk.toml", "Cargo.toml", "Cargo.lock"]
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

/// Prints what each part of the page weighs, and gives what a first visit loads; fails when that is
/// too much, or what of it comes first.
pub fn ledger() -> Outcome<u64> {
    let mut parts = Vec::new();
    collect(&root().join("dist"), &mut parts)?;
    parts.retain(|part| part.extension().is_none_or(|extension| extension != "br"));
    parts.sort();
    println!("{:<60} {:>10} {:>10}", "part", "bytes", "brotli");
    let (mut shell, mut first_load) = (0, 0);
    for part in &parts {
        let plain = part.metadata()?.len();
        let small = PathBuf::from(format!("{}.br", part.display())).metadata();
        let brotli = small.map_or(plain, |small| small.len());
        let name = part.strip_prefix(root().join("dist")).unwrap_or(part).display().to_string();
        let is_of = |names: &[&str]| names.iter().any(|of| name.starts_with(of));
        let (is_beside, is_later) = (is_of(&BESIDE), is_of(&LATER));
        let when = match (is_beside, is_later) {
            (true, _) => "",
            (_, true) => "later",
            _ => "shell",
        };
        println!("{name:<60} {plain:>10} {brotli:>10}  {when}");
        first_load += if is_later { 0 } else { brotli };
        shell += if is_later || is_beside { 0 } else { brotli };
    }
    if first_load == 0 {
        return Err(Failure::new("dist is empty").advise("run `cargo xtask page`"));
    }
    for (what, bytes, max) in
        [("shell", shell, SHELL_BYTES_MAX), ("first load", first_load, FIRST_LOAD_BYTES_MAX)]
    {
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
