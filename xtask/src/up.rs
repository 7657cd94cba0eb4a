//! `cargo xtask up`: from a fresh checkout to a running node, and then to all the rest.

mod progress;

use std::fs;
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use self::progress::{Progress, minutes};
use crate::page::{self, Document, Quality};
use crate::repository::target;
use crate::shell::{Failure, Outcome, command, run};
use crate::system::{WASM, require};

/// A cold release build on two slow cores.
const BUILD_MAX: Duration = Duration::from_secs(2 * 60 * 60);

/// The steps after the broker's. They run while it serves.
const STEPS: [(&str, fn(&mut Up) -> Outcome); 5] = [
    ("the playground", |up| {
        up.pages(Document::Playground, &["page", "engine"])
    }),
    ("the schema registry, Connect, SQL and the lake", Up::parts),
    ("the console", |up| {
        up.pages(Document::Console, &["console", "formats"])
    }),
    ("Connect and SQL in the playground", |up| {
        up.pages(Document::Playground, &["engine-parts"])
    }),
    ("Python in the playground", |up| match up.quality {
        Quality::Published => Ok(()),
        quality => {
            page::copy_python(&quality.folder())?;
            page::bundle_editor(&Document::Console.within(quality.folder()))
        }
    }),
];

/// The variable by which `.cargo/config.toml` makes plugins panic in tests.
const STRICT_PLUGIN_KEYS: &str = "OTTLA_STRICT_PLUGIN_KEYS";

/// Returns a native build. Cargo unifies the features of all packages that are named, but compiles
/// only the targets' dependencies. So the broker's crates already have the features that the parts
/// and the tests need, and none is compiled again.
pub fn cargo(profile: &str, words: &str) -> Command {
    let packages = match profile {
        "release" => {
            "--release -p ottla-server -p ottla-connect -p ottla-lake -p ottla-registry -p ottla-sql-server"
        }
        _ => "--workspace --example test_features",
    };
    let mut cargo = command(format!("cargo build {packages} {words}").split(' '));
    // The pages are served from their folder: new ones need no new server.
    cargo.env("OTTLA_PAGE", "");
    cargo
}

struct Up {
    server: Child,
    addresses: String,
    profile: &'static str,
    quality: Quality,
    progress: Progress,
}

#[derive(clap::Args)]
pub struct Options {
    /// Optimises it for loads, which takes longer to build
    #[arg(long)]
    release: bool,
    /// The options of `ottla up`, such as --override KEY=VALUE
    #[arg(allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Builds the node and runs it until it is stopped.
pub fn up(options: &Options) -> Outcome {
    let started = Instant::now();
    // After the first option of `ottla up`, all words are forwarded.
    let (late, arguments): (Vec<&str>, Vec<&str>) = options
        .arguments
        .iter()
        .map(String::as_str)
        .partition(|word| *word == "--release");
    let profile = if options.release || !late.is_empty() {
        "release"
    } else {
        "quick"
    };
    let steps = STEPS.len() + 1;
    println!("Ottla is built in {steps} steps, which take some minutes the first time.\n");
    println!("  1. the broker, which then serves while the rest is built");
    for (number, (name, _)) in (2..).zip(STEPS) {
        println!("  {number}. {name}");
    }

    println!("\n[1/{steps}] the broker");
    run(
        cargo(
            profile,
            "--bin ottla --no-default-features --features native",
        ),
        BUILD_MAX,
    )
    .map_err(|failure| failure.advise("read the compiler's first error above"))?;
    println!(
        "[1/{steps}] the broker: ready after {}",
        minutes(started.elapsed())
    );

    let mut up = Up::start(profile, &arguments)?;
    let mut is_whole = true;
    for (number, (name, step)) in (2..).zip(STEPS) {
        let title = format!("[{number}/{steps}] {name}");
        up.progress.begin(&title);
        match step(&mut up) {
            _ if up.server.try_wait()?.is_some() => return up.wait(),
            Ok(()) => println!("{title}: ready after {}", minutes(started.elapsed())),
            Err(failure) => {
                println!("{title}: the build has failed, and the broker goes on.\n{failure}");
                is_whole = false;
            }
        }
    }

    up.progress.end(is_whole);
    up.summarise(is_whole);
    up.wait()
}

impl Up {
    fn start(profile: &'static str, arguments: &[&str]) -> Outcome<Self> {
        let quality = if page::is_stale() {
            Quality::Quick
        } else {
            Quality::Published
        };
        fs::create_dir_all(quality.folder())?;

        // The parts of an earlier build may be outdated, so this node must not start them.
        let parts = with_parts(profile);
        let earlier = parts.with_extension("earlier");
        let has_earlier = fs::rename(&parts, &earlier).is_ok();

        let binary = place_binary(profile)?;
        let mut server = command([&binary])
            .arg("up")
            .args(arguments)
            .env("OTTLA_PAGE", quality.folder())
            .env("OTTLA_PARTS", &parts)
            .env_remove(STRICT_PLUGIN_KEYS)
            .stdout(Stdio::piped())
            .spawn()?;

        let Some(addresses) = read_addresses(server.stdout.take().expect("it is piped")) else {
            // Usually an earlier `up` still runs, and its node and its user need that build.
            if has_earlier {
                link(&earlier, &binary)?;
                fs::rename(earlier, parts)?;
            }
            return Err(ended(server.wait()?));
        };
        _ = fs::remove_file(earlier);
        Ok(Self {
            server,
            addresses,
            profile,
            quality,
            progress: Progress::new(&Quality::Quick.folder())?,
        })
    }

    fn pages(&mut self, document: Document, programs: &[&str]) -> Outcome {
        let quality = self.quality;
        let folder = document.within(self.quality.folder());
        if quality == Quality::Published {
            return Ok(());
        }

        require(&[WASM])?;
        self.build([page::build_bindgen()])?;
        self.build([quality.cargo(&format!("build --bin {}", programs.join(" --bin ")))])?;
        self.build(
            programs
                .iter()
                .filter_map(|name| quality.bind(name, &folder)),
        )?;
        document.copy_into(&folder).map(drop)
    }

    fn parts(&mut self) -> Outcome {
        self.build([cargo(self.profile, "--bin ottla")])?;
        link(&place_binary(self.profile)?, &with_parts(self.profile))
    }

    fn build(&mut self, commands: impl IntoIterator<Item = Command>) -> Outcome {
        self.progress.run(commands, &mut self.server)
    }

    fn summarise(&self, is_whole: bool) {
        let addresses = &self.addresses;
        let built = if is_whole {
            "Everything is built"
        } else {
            "A step above has failed; the rest is built"
        };
        let folder = target()
            .join(self.profile)
            .display()
            .to_string()
            .replace('\'', r"'\''");
        println!(
            "
{built}. Ctrl-C stops Ottla, and keeps its data.

{addresses}

To use `ottla` in another terminal:

  export PATH='{folder}':\"$PATH\"

`cargo xtask install` puts an optimised `ottla` on the PATH for good."
        );

        if !addresses.contains("\n  page ") {
            println!(
                "This node serves no playground and no console. If port 8080 is taken, add \
                 `--override ottla.http.listeners=127.0.0.1:8000`."
            );
        }
        if self.profile == "quick" {
            println!(
                "This build is quick to make and slow to run. For loads: cargo xtask up --release"
            );
        }
    }

    fn wait(mut self) -> Outcome {
        let status = self.server.wait()?;
        if status.success() {
            Ok(())
        } else {
            Err(ended(status))
        }
    }
}

fn ended(status: ExitStatus) -> Failure {
    Failure::new(format!("the node ended with {status}"))
        .advise("read its error above. If Ottla or Kafka is already running, use or stop that one")
}

/// Returns the path of the binary that was just built. A quick one is linked out of the folder
/// `debug`, where the next `cargo test` replaces it.
fn place_binary(profile: &str) -> Outcome<PathBuf> {
    let folder = target().join(profile);
    let binary = folder.join("ottla");
    if profile == "quick" {
        fs::create_dir_all(folder)?;
        link(&target().join("debug/ottla"), &binary)?;
    }
    Ok(binary)
}

/// Makes `name` a hard link to `binary`, in place of any earlier file.
fn link(binary: &Path, name: &Path) -> Outcome {
    _ = fs::remove_file(name);
    fs::hard_link(binary, name).map_err(|error| {
        Failure::new(format!(
            "cannot link {} to {}: {error}",
            name.display(),
            binary.display()
        ))
    })
}

/// Returns the link from which the node starts the parts as soon as it is there.
fn with_parts(profile: &str) -> PathBuf {
    target().join(profile).join("ottla-with-parts")
}

/// Shows the node's output. Returns once the node is ready, with the lines that list its addresses,
/// or with `None` if it exits first.
fn read_addresses(output: ChildStdout) -> Option<String> {
    let mut output = BufReader::new(output);
    let mut addresses = Vec::new();
    loop {
        let line = (&mut output).lines().next()?.ok()?;
        println!("{line}");
        if line.starts_with("  ready") {
            break;
        }
        addresses.push(line);
    }
    std::thread::spawn(move || io::copy(&mut output, &mut io::stdout()));
    Some(addresses.join("\n"))
}
