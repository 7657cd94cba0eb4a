//! `cargo xtask up`: from a fresh checkout to a running server, and then to its page.

use std::fs::{self, File};
use std::process::{Child, Command};
use std::thread::sleep;
use std::time::Duration;

use crate::repository::{root, target};
use crate::shell::{Failure, Outcome, command, run};
use crate::{page, tools};

/// A cold release build on two cores.
const BUILD_MAX: Duration = Duration::from_secs(40 * 60);

const READY: &str = "
Ottla listens on localhost:9092. Ctrl-C stops it; its data stays in ./data. Try, in another terminal:

  echo 'hello, seat' | kcat -b localhost:9092 -P -t greetings
  kcat -b localhost:9092 -C -t greetings -o beginning -e
  target/release/ottla kafka-topics --bootstrap-server localhost:9092 --describe
";
const PAGE: &str =
    "its page is http://localhost:8080, and shows this very server at http://localhost:8080/?attach";

/// Builds the server and runs it until it is stopped. The page is built behind it, and served once
/// it is there.
pub fn up(arguments: &[&str]) -> Outcome {
    println!("[1/2] the server (a first build takes some minutes)");
    let mut build = command("cargo build --release --package ottla-server".split(' '));
    // The page is served from its folder: a new one needs no new server.
    build.env("OTTLA_PAGE", "");
    run(build, BUILD_MAX).map_err(|failure| failure.advise("read the compiler's first error above"))?;
    println!("[2/2] starting{READY}");
    let mut server = command([target().join("release/ottla")]);
    server.arg("server").args(arguments).env("OTTLA_PAGE", root().join("dist"));
    let mut server = server.spawn()?;
    if page::is_stale() {
        build_page(&mut server)?;
    }
    println!("{PAGE}");
    let status = server.wait()?;
    match status.success() {
        true => Ok(()),
        false => Err(Failure::new(format!("the server ended with {status}"))
            .advise("is another server on port 9092 or 8080? Choose others with `--override listeners=…`")),
    }
}

/// Builds the page while the server runs: the server's address says how far that is.
fn build_page(server: &mut Child) -> Outcome {
    fs::create_dir_all(tools::folder())?;
    let log = tools::folder().join("page.log");
    println!(
        "the page is being built, which takes some minutes the first time: http://localhost:8080 shows how far it is"
    );
    // Build at low priority, so that the server stays responsive.
    let mut build = Command::new("nice");
    build.arg(std::env::current_exe()?).arg("page").current_dir(root());
    let mut build =
        build.stdout(File::create(&log)?).stderr(File::options().append(true).open(&log)?).spawn()?;
    loop {
        if let Some(status) = build.try_wait()? {
            if !status.success() {
                println!(
                    "the page was not built: {} says why, `cargo xtask page` tries again",
                    log.display()
                );
            }
            return Ok(());
        }
        if server.try_wait()?.is_some() {
            // Its end is told by the caller.
            build.kill()?;
            build.wait()?;
            return Ok(());
        }
        sleep(Duration::from_millis(200));
    }
}
