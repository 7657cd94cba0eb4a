//! Builds beside a running node. Their output goes to a log, and a line now and then tells the
//! terminal and the browser how far they are.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::repository::target;
use crate::shell::{Failure, Outcome, command};

const INTERVAL: Duration = Duration::from_secs(10);

pub struct Progress {
    log: PathBuf,
    /// The node shows this file in place of a page that is not there yet.
    notice: PathBuf,
    title: String,
    begun: Instant,
    told: Instant,
}

impl Progress {
    pub fn new(pages: &Path) -> Outcome<Self> {
        let log = target().join("up.log");
        let now = Instant::now();
        fs::create_dir_all(pages)?;
        File::create(&log)?;
        Ok(Self {
            log,
            notice: pages.join("building.txt"),
            title: String::new(),
            begun: now,
            told: now,
        })
    }

    pub fn begin(&mut self, title: &str) {
        self.title = title.to_owned();
        self.begun = Instant::now();
        self.tell(title);
    }

    pub fn end(&self, is_whole: bool) {
        _ = if is_whole {
            fs::remove_file(&self.notice)
        } else {
            fs::write(&self.notice, "The build has failed: the terminal says why.")
        };
    }

    /// Runs the commands at once. They are stopped if the server exits.
    pub fn run(
        &mut self,
        commands: impl IntoIterator<Item = Command>,
        server: &mut Child,
    ) -> Outcome {
        let children = commands.into_iter().map(|command| self.spawn(&command));
        let mut outcome = Ok(());
        for mut child in children.collect::<Outcome<Vec<_>>>()? {
            while child.try_wait()?.is_none() {
                if server.try_wait()?.is_some() {
                    child.kill()?;
                } else if self.told.elapsed() > INTERVAL {
                    let state = state(&String::from_utf8_lossy(&fs::read(&self.log)?));
                    self.tell(&format!(
                        "{}: {}, {state}",
                        self.title,
                        minutes(self.begun.elapsed())
                    ));
                }
                // Short, so that the result is linked before a waiting Cargo can replace it.
                sleep(Duration::from_millis(10));
            }

            if !child.wait()?.success() {
                outcome = Err(Failure::new(format!("{} says why.", self.log.display())));
            }
        }
        outcome
    }

    /// At low priority, so that the node stays responsive.
    fn spawn(&self, build: &Command) -> Outcome<Child> {
        let log = File::options().append(true).open(&self.log)?;
        let mut nice = command(["nice"]);
        nice.arg(build.get_program()).args(build.get_args());
        nice.envs(
            build
                .get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        );
        nice.env("CARGO_TERM_PROGRESS_WHEN", "always")
            .env("CARGO_TERM_PROGRESS_WIDTH", "100");
        nice.env("CARGO_TERM_COLOR", "never").stdin(Stdio::null());
        Ok(nice.stdout(log.try_clone()?).stderr(log).spawn()?)
    }

    fn tell(&mut self, line: &str) {
        println!("{line}");
        _ = fs::write(&self.notice, line);
        self.told = Instant::now();
    }
}

/// Cargo's last line, without its bar.
fn state(log: &str) -> String {
    let line = log
        .split(['\r', '\n'])
        .map(str::trim)
        .rfind(|line| !line.is_empty())
        .unwrap_or_default();
    match line.split_once("] ") {
        _ if line.contains("Finished") => "binding to JavaScript".to_owned(),
        Some((_, count)) => format!("compiling {count}"),
        None => line.to_owned(),
    }
}

pub fn minutes(time: Duration) -> String {
    format!("{} min {:02} s", time.as_secs() / 60, time.as_secs() % 60)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_state_is_the_count_of_cargos_bar() {
        let log =
            "   Compiling yew v0.23.0\n    Building [====>   ] 87/140: yew, ottla-node      \r";
        assert_eq!(super::state(log), "compiling 87/140: yew, ottla-node");
    }
}
