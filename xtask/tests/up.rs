//! `cargo xtask up` in a checkout of its own. Scripts replace Cargo and the node, since a real
//! build takes minutes.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn a_failed_start_in_a_copied_checkout_keeps_what_the_running_node_uses() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().canonicalize().unwrap();
    let checkout = folder.join("copy");
    fs::create_dir(&checkout).unwrap();
    write(&folder.join("bin/cargo"), "#!/bin/sh\n");

    // As with Cargo's `build.target-dir`, which no environment variable tells of.
    let target = folder.join("elsewhere");
    let node = "#!/bin/sh\necho \"started in $(pwd -P)\"\nexit 1\n";
    write(&target.join("debug/ottla"), node);
    let xtask = env::var_os("CARGO_BIN_EXE_xtask");
    let xtask = xtask.unwrap_or_else(|| env!("CARGO_BIN_EXE_xtask").into());
    fs::copy(xtask, target.join("debug/xtask")).unwrap();

    let in_use = ["quick/ottla", "quick/ottla-with-parts", "up.log"].map(|name| target.join(name));
    for path in &in_use {
        write(path, "of the running node");
    }

    let output = Command::new(target.join("debug/xtask"))
        .arg("up")
        .env("CARGO_MANIFEST_DIR", checkout.join("xtask"))
        .env("PATH", folder.join("bin"))
        .output()
        .unwrap();

    let printed = String::from_utf8_lossy(&output.stdout);
    let expected = format!("started in {}\n", checkout.display());
    assert!(printed.ends_with(&expected), "{output:?}");
    assert!(!output.status.success());
    for path in &in_use {
        assert_eq!(fs::read_to_string(path).unwrap(), "of the running node");
    }
}
