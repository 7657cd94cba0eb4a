//! `cargo xtask up`: from a fresh checkout to a running node, then its playground, then the rest.

use std::fs::{self, File};
use std::process::Child;
use std::thread::sleep;
use std::time::Duration;

use crate::repository::{root, target};
use crate::shell::{Failure, Outcome, command, run};
use crate::{page, tools};

/// A cold release build on two cores.
const BUILD_MAX: Duration = Duration::from_secs(40 * 60);

/// Builds the node and runs it until it is stopped. All else is built while it serves.
pub fn up(arguments: &[&str]) -> Outcome {
    let (release, arguments): (Vec<&str>, Vec<&str>) =
        arguments.iter().partition(|word| **word == "--release");
    let profile = if release.is_empty() { "quick" } else { "release" };
    let binary = target().join(profile).join("ottla");
    println!("[1/3] the broker (a first build takes some minutes)");
    let mut broker = command(build(profile));
    // The playground is served from its folder: a new one needs no new server.
    broker.arg("--no-default-features").env("OTTLA_PAGE", "");
    run(broker, BUILD_MAX).map_err(|failure| failure.advise("read the compiler's first error above"))?;
    println!(
        "
Ottla listens on localhost:9092. Ctrl-C stops it; its data stays in ./data. Try, in another terminal:

  echo 'hello' | kcat -b localhost:9092 -P -t greetings
  kcat -b localhost:9092 -C -t greetings -o beginning -e
  {} kafka-topics --bootstrap-server localhost:9092 --describe
",
        binary.strip_prefix(root()).unwrap_or(&binary).display()
    );
    if release.is_empty() {
        println!("This build is quick to make and slow to run. For loads: cargo xtask up --release\n");
    }
    // The node starts the parts from this file as soon as it is there.
    let with_parts = binary.with_file_name("ottla-with-parts");
    if with_parts.exists() {
        fs::remove_file(&with_parts)?;
    }
    let mut server = command([&binary]);
    server.arg("up").args(arguments).env("OTTLA_PAGE", root().join("dist")).env("OTTLA_PARTS", &with_parts);
    let mut server = server.spawn()?;
    let xtask = std::env::current_exe()?.display().to_string();
    let mut has_page = !page::is_stale();
    if !has_page {
        println!("[2/3] the playground: http://localhost:8080 shows how far it is");
        has_page = build_beside(&mut server, "page", &[&xtask, "page"])?;
    }
    if has_page {
        println!(
            "The playground is http://localhost:8080, and http://localhost:8080/?attach shows this very server."
        );
    }
    println!("[3/3] the schema registry, Connect and SQL: they start when they are built");
    if build_beside(&mut server, "parts", &build(profile))? {
        fs::hard_link(&binary, &with_parts)?;
    }
    let status = server.wait()?;
    match status.success() {
        true => Ok(()),
        false => Err(Failure::new(format!("the server ended with {status}"))
            .advise("is another server on port 9092 or 8080? Choose others with `--override listeners=…`")),
    }
}

fn build(profile: &str) -> [&str; 6] {
    ["cargo", "build", "--profile", profile, "--package", "ottla-server"]
}

/// Runs a build at low priority, so that the server stays responsive. False if the build fails, or
/// if the server ends first.
fn build_beside(server: &mut Child, name: &str, words: &[&str]) -> Outcome<bool> {
    fs::create_dir_all(tools::folder())?;
    let log = tools::folder().join(format!("{name}.log"));
    let mut build = command(["nice"].iter().chain(words));
    build.env("OTTLA_PAGE", "").stdout(File::create(&log)?).stderr(File::options().append(true).open(&log)?);
    let mut build = build.spawn()?;
    while server.try_wait()?.is_none() {
        if let Some(status) = build.try_wait()? {
            if !status.success() {
                println!(
                    "The build of the {name} has failed, and the broker goes on: {} says why.",
                    log.display()
                );
            }
            return Ok(status.success());
        }
        sleep(Duration::from_millis(200));
    }
    build.kill()?;
    build.wait()?;
    Ok(false)
}
