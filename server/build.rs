//! Sets `OTTLA_BUILD` to the version and, where it is known, the commit: `0.2.0+1a2b3c4d`.
//! Only this crate reads it, so that a new commit compiles no other.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=OTTLA_COMMIT");
    let named = env::var("OTTLA_COMMIT")
        .ok()
        .filter(|commit| !commit.is_empty());
    let suffix = named
        .or_else(checked_out)
        .map(|commit| format!("+{commit:.8}"))
        .unwrap_or_default();
    println!(
        "cargo::rustc-env=OTTLA_BUILD={}{suffix}",
        env!("CARGO_PKG_VERSION")
    );
}

fn checked_out() -> Option<String> {
    let commit = rev_parse(&["--verify", "HEAD"])?;
    for name in ["HEAD", "logs/HEAD"] {
        // Cargo takes a missing file for one that has changed.
        if let Some(file) = rev_parse(&["--git-path", name]).filter(|file| Path::new(file).exists())
        {
            println!("cargo::rerun-if-changed={file}");
        }
    }
    Some(commit)
}

fn rev_parse(arguments: &[&str]) -> Option<String> {
    // Unpacked sources may lie within another repository, which Git must not search for.
    let output = Command::new("git")
        .args(["--git-dir=../.git", "rev-parse"])
        .args(arguments)
        .output()
        .ok()?;
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
