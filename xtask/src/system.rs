//! Programs that belong to the machine. Installing them may take a permission that the user lacks.

use std::path::Path;

use crate::shell::{Failure, Outcome, command, quiet, run};
use crate::tools::INSTALL_MAX;

/// Something that a phase or a build needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// Debian's packages, and a line of the shell that succeeds wherever their programs are usable.
    Packages(&'static str, &'static str),
    /// A part of Rust's toolchain, and its command of Cargo.
    Component(&'static str, &'static str),
    /// Rust's standard library for a target.
    Target(&'static str),
    /// A program that Debian does not package, and a sentence on where to get it.
    Program(&'static str, &'static str),
}

use Need::{Component, Packages, Program, Target};

pub const BURROW: Need = Packages("burrow", "command -v Burrow");
pub const CHROMEDRIVER: Need = Packages(
    "chromium-driver",
    "command -v ${CHROMEDRIVER:-chromedriver}",
);
pub const CHROMIUM: Need = Packages(
    "chromium",
    r#"command -v "${CHROMIUM:-chromium}" || command -v chromium-browser || command -v google-chrome"#,
);
pub const CLIPPY: Need = Component("clippy", "clippy");
pub const CURL: Need = Packages("curl", "command -v curl");
pub const DPKG: Need = Packages("dpkg", "command -v dpkg");
pub const FIREFOX: Need = Packages("firefox-esr", r#"command -v "${FIREFOX:-firefox-esr}""#);
pub const GO: Need = Packages("golang-go", "command -v go");
pub const IP: Need = Packages("iproute2", "command -v ip");
pub const JAVA: Need = Packages(
    "default-jdk-headless maven",
    "command -v javac && command -v mvn",
);
pub const JQ: Need = Packages("jq", "command -v jq");
pub const KCAT: Need = Packages("kcat", "command -v kcat");
pub const LOCALES: Need = Packages("locales", "test -e /usr/share/i18n/locales/ko_KR");
pub const MARIADB: Need = Packages("mariadb-server", "command -v mariadb-install-db");
pub const MICROMAMBA: Need = Program(
    "micromamba",
    "Put micromamba on the PATH. It is one file, from the Mamba project, and installs conda-forge's packages.",
);
pub const NFTABLES: Need = Packages("nftables", "PATH=$PATH:/usr/sbin; command -v nft");
pub const NODE: Need = Packages("nodejs npm", "command -v node && command -v npm");
pub const OPENSSL: Need = Packages("openssl", "command -v openssl");
pub const POSTGRES: Need = Packages(
    "postgresql",
    "command -v initdb || command -v pg_createcluster",
);
pub const PGBOUNCER: Need = Packages("pgbouncer", "PATH=$PATH:/usr/sbin; command -v pgbouncer");
pub const PROCPS: Need = Packages("procps", "command -v pkill");
pub const PSQL: Need = Packages("postgresql-client", "command -v psql");
pub const PYTHON: Need = Packages("python3-venv", "python3 -c 'import ensurepip'");
pub const RUSTFMT: Need = Component("rustfmt", "fmt");
pub const SHELLCHECK: Need = Packages("shellcheck", "command -v shellcheck");
pub const SHELLS: Need = Packages("fish zsh", "command -v fish && command -v zsh");
pub const SQLITE: Need = Packages("sqlite3", "command -v sqlite3");
pub const STATIC_SHELLS: Need = Packages(
    "bash-static busybox-static",
    "command -v bash-static && command -v busybox",
);
pub const TIME: Need = Packages("time", "env time true");
pub const UTIL_LINUX: Need = Packages("util-linux", "command -v prlimit");
pub const VALGRIND: Need = Packages("valgrind", "command -v valgrind");
pub const WASM: Need = Target("wasm32-unknown-unknown");

impl Need {
    fn name(self) -> &'static str {
        let (Packages(name, _) | Component(name, _) | Target(name) | Program(name, _)) = self;
        name
    }

    fn is_met(self) -> bool {
        match self {
            Packages(_, probe) => succeeds(probe),
            Program(name, _) => succeeds(&format!("command -v {name}")),
            Component(_, name) => succeeds(&format!("cargo {name} --version")),
            Target(triple) => quiet(command([
                "rustc",
                "--print",
                "target-libdir",
                "--target",
                triple,
            ]))
            .is_ok_and(|folder| Path::new(folder.trim()).is_dir()),
        }
    }
}

/// Lists the missing ones, installs them as far as this user may, and gives those that remain.
pub fn provide(needs: &[Need]) -> Vec<Need> {
    let mut missing = needs.to_vec();
    missing.sort();
    missing.dedup();
    missing.retain(|need| !need.is_met());
    if missing.is_empty() {
        return missing;
    }

    println!(
        "Missing on this machine: {}.\n{}",
        names(&missing),
        advice(&missing)
    );

    let (packages, of_rust): (Vec<_>, Vec<_>) = missing
        .iter()
        .filter(|need| !matches!(need, Program(..)))
        .partition(|need| matches!(need, Packages(..)));
    let may_install = || succeeds("command -v apt-get") && (is_root() || succeeds("sudo -n true"));
    for needs in [packages, of_rust] {
        match needs.first() {
            None => {}
            Some(Packages(..)) if !may_install() => {
                println!("This user cannot run apt-get without a password.");
            }
            Some(_) => {
                let mut install = command(["sh", "-c", &install_command(&needs, is_root())]);
                install.env("DEBIAN_FRONTEND", "noninteractive");
                _ = run(install, INSTALL_MAX).inspect_err(|failure| println!("{failure}"));
            }
        }
    }
    missing.retain(|need| !need.is_met());
    missing
}

/// Installs missing prerequisites, and fails if any are still missing.
pub fn require(needs: &[Need]) -> Outcome {
    match &provide(needs)[..] {
        [] => Ok(()),
        missing => {
            Err(Failure::new(format!("missing: {}", names(missing))).advise(advice(missing)))
        }
    }
}

pub fn names(needs: &[Need]) -> String {
    Vec::from_iter(needs.iter().flat_map(|need| need.name().split(' '))).join(", ")
}

pub fn advice(missing: &[Need]) -> String {
    let mut text = String::new();
    let line = install_command(missing, is_root());
    if !line.is_empty() {
        text = format!("On Debian, this installs the packages:\n\n  {line}\n");
    }
    for need in missing {
        if let Program(_, source) = need {
            text += &format!("{source}\n");
        }
    }
    text
}

fn install_command(needs: &[Need], is_root: bool) -> String {
    let mut packages = Vec::new();
    let mut steps = Vec::new();
    for need in needs {
        match need {
            Packages(names, _) => packages.push(*names),
            Component(name, _) => steps.push(format!("rustup component add {name}")),
            Target(triple) => steps.push(format!("rustup target add {triple}")),
            Program(..) => {}
        }
    }

    if !packages.is_empty() {
        let apt = if is_root { "apt-get" } else { "sudo apt-get" };
        steps.push(format!(
            "{apt} update && {apt} install -y --no-install-recommends {}",
            packages.join(" ")
        ));
    }
    steps.join(" && ")
}

fn is_root() -> bool {
    succeeds("test $(id -u) = 0")
}

pub fn succeeds(line: &str) -> bool {
    quiet(command(["sh", "-c", line])).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_command_installs_packages_and_targets() {
        assert_eq!(
            install_command(&[KCAT, NODE, WASM], false),
            "rustup target add wasm32-unknown-unknown && sudo apt-get update && \
             sudo apt-get install -y --no-install-recommends kcat nodejs npm"
        );
        assert_eq!(
            install_command(&[CLIPPY], true),
            "rustup component add clippy"
        );
    }

    #[test]
    fn a_program_without_a_package_gets_no_command() {
        assert!(advice(&[MICROMAMBA]).starts_with("Put micromamba on the PATH."));
    }
}
