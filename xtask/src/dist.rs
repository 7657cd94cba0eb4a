//! `cargo xtask dist` and `install`: an optimised binary with the pages inside.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::page::{self, Quality};
use crate::repository::{root, target};
use crate::shell::{Failure, Outcome, command, quiet, run};
use crate::system::{Need, PYTHON, require};
use crate::{notices, tools};

const BUILD_MAX: Duration = Duration::from_secs(2 * 60 * 60);
const PACK_MAX: Duration = Duration::from_secs(5 * 60);
const TRAINING_MAX: Duration = Duration::from_secs(15 * 60);
const BINARY: &str = "ottla";
const SUMS: &str = "SHA256SUMS";
const TRAINING: &str = "training";
const ARM_LINUX: &str = "aarch64-unknown-linux-gnu";
const ARM_EMULATOR: &str = "qemu-aarch64";
const ARM_MAC: &str = "aarch64-apple-darwin";

/// `cargo install` names the folder, and warns if no PATH has it.
pub fn install(folder: Option<&Path>) -> Outcome {
    let mut install = command("cargo install --locked --force --path".split(' '));
    install
        .arg(root().join("server"))
        .env("OTTLA_PAGE", Quality::Published.folder());
    if let Some(folder) = folder {
        install.arg("--root").arg(std::path::absolute(folder)?);
    }

    println!("[1/2] the pages");
    page::build_if_stale()?;
    println!("[2/2] the binary");
    run(install, BUILD_MAX)
}

#[derive(clap::Args)]
pub struct Options {
    /// First runs three nodes under load, and optimises by their profile
    #[arg(long)]
    pgo: bool,
    /// From Linux also aarch64-unknown-linux-gnu or aarch64-apple-darwin
    #[arg(long, value_name = "TRIPLE")]
    target: Option<String>,
    /// Packs this binary as it is
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

/// Packs a binary as an archive and as packages, and tries it. Unless one is named, it builds the
/// pages and a binary that has them, which on Linux is static.
pub fn dist(options: &Options) -> Outcome {
    let host = tools::host()?;
    let triple = options.target.as_deref().unwrap_or(&host);
    let binary = options.binary.as_deref();
    if ![&*host, ARM_LINUX, ARM_MAC].contains(&triple) {
        return Err(Failure::usage(format!(
            "dist: --target is {host}, {ARM_LINUX} or {ARM_MAC}"
        )));
    } else if options.pgo && (triple != host || binary.is_some()) {
        return Err(Failure::usage(format!(
            "dist: --pgo builds and runs the program, so its target is {host}"
        )));
    }

    require(&[PYTHON])?;
    if binary.is_none() {
        let mut build = cargo_for(triple, &host)?;
        page::build_if_stale()?;
        let profile = options.pgo.then(|| train(triple)).transpose()?;
        aim(
            &mut build,
            triple,
            BINARY,
            profile.map(|file| format!("-Cprofile-use={}", file.display())),
        );
        run(build, BUILD_MAX)?;
    }

    let packed = pack(
        binary.unwrap_or(&built(triple, BINARY)),
        triple,
        &target().join("dist"),
    )?;
    check(&packed, triple, &host)
}

/// Tries the packed binary: its C library and its optimisation are not those of any other test.
fn check(binary: &Path, triple: &str, host: &str) -> Outcome {
    let mut check = command(["python3", "server/packages/check.py"]);
    check.arg(binary);
    match triple {
        _ if triple == host => {}
        ARM_LINUX => _ = check.arg(ARM_EMULATOR),
        _ => {
            println!("not tried: nothing here runs a program for {triple}");
            return Ok(());
        }
    }
    run(check, PACK_MAX)
}

/// Replaces the folder `place` by the archive, the packages and their checksums. Returns the
/// binary that they all contain.
pub fn pack(binary: &Path, triple: &str, place: &Path) -> Outcome<PathBuf> {
    let host = tools::host()?;
    // It is read first, since it may lie in that folder.
    let program = fs::read(binary)
        .map_err(|error| Failure::usage(format!("dist: {}: {error}", binary.display())))?;
    let name = format!("ottla-{}-{triple}", env!("CARGO_PKG_VERSION"));
    let folder = place.join(&name);
    if place.exists() {
        fs::remove_dir_all(place)?;
    }

    fs::create_dir_all(&folder)?;
    fs::write(folder.join(BINARY), program)?;
    fs::set_permissions(folder.join(BINARY), fs::Permissions::from_mode(0o755))?;
    for file in ["LICENSE", "README.md", "CHANGELOG.md"] {
        fs::copy(root().join(file), folder.join(file))?;
    }

    notices::write(triple, &folder)?;
    let mut packages = command(["python3", "server/packages/build.py"]);
    packages
        .arg(&folder)
        .args([env!("CARGO_PKG_VERSION"), triple]);
    run(packages, PACK_MAX)?;

    let mut install = match triple {
        _ if triple == host => command([folder.join(BINARY)]),
        ARM_LINUX => command([ARM_EMULATOR.into(), folder.join(BINARY)]),
        // Nothing here runs a Mac's program, and the files are the same on every system.
        _ => command("cargo run --profile quick --package ottla-server --".split(' ')),
    };
    install.arg("install-tools").arg(&folder);
    run(install, BUILD_MAX)?;
    link_below(&folder.join("bin"))?;

    let archive = format!("{name}.tar.gz");
    // These options are GNU's.
    let (pack, sum) = if host.contains("linux") {
        (
            "tar --sort=name --owner=0 --group=0 --numeric-owner -czf",
            "sha256sum",
        )
    } else {
        ("tar -czf", "shasum -a 256")
    };
    let mut pack = command(pack.split(' '));
    let mut sum = command(sum.split(' '));
    pack.args([&archive, &name]).current_dir(place);
    run(pack, PACK_MAX)?;

    let mut files = Vec::from_iter(
        fs::read_dir(place)?
            .flatten()
            .map(|entry| entry.file_name())
            .filter(|file| *file != *name),
    );
    files.sort();
    sum.args(&files).current_dir(place);
    fs::write(place.join(SUMS), quiet(sum)?)?;
    for file in files.iter().chain([&SUMS.into()]) {
        println!("{}", place.join(file).display());
    }
    Ok(folder.join(BINARY))
}

/// Completes Cargo's command for one program.
fn aim(cargo: &mut Command, triple: &str, program: &str, flag: Option<String>) {
    // Both packages each time: the names in a profile depend on the features of their dependencies.
    cargo.args([
        "--package",
        "ottla-server",
        "--package",
        "ottla-training",
        "--bin",
        program,
    ]);

    // The target is named, so that build scripts do not get the flags as well.
    cargo.args(["--profile", "distribution", "--target", triple, "--locked"]);
    cargo
        .env("OTTLA_PAGE", Quality::Published.folder())
        .env("CARGO_TARGET_DIR", target());
    let is_static = triple
        .contains("linux")
        .then(|| "-Ctarget-feature=+crt-static".to_owned());
    cargo.env(
        "CARGO_ENCODED_RUSTFLAGS",
        is_static
            .into_iter()
            .chain(flag)
            .collect::<Vec<_>>()
            .join("\x1f"),
    );
}

fn built(triple: &str, program: &str) -> PathBuf {
    target().join(triple).join("distribution").join(program)
}

/// Runs instrumented nodes under load, and gives the file of their profile.
fn train(triple: &str) -> Outcome<PathBuf> {
    let mut merge = command([tools::llvm("llvm-profdata")?]);
    let counts = target().join("training");
    let profile = target().join("training.profdata");
    if counts.exists() {
        fs::remove_dir_all(&counts)?;
    }

    let mut build = command(["cargo", "build"]);
    aim(
        &mut build,
        triple,
        TRAINING,
        Some(format!("-Cprofile-generate={}", counts.display())),
    );
    run(build, BUILD_MAX)?;
    run(command([built(triple, TRAINING)]), TRAINING_MAX)?;

    // `--sparse` leaves out what never ran. It would count as cold, also in the parts.
    merge
        .args(["merge", "--sparse", "--output"])
        .args([&profile, &counts]);
    run(merge, PACK_MAX)?;
    Ok(profile)
}

/// Cargo's build for a target, with the C compiler and the linker that it needs.
fn cargo_for(triple: &str, host: &str) -> Outcome<Command> {
    if triple == host {
        return Ok(command(["cargo", "build"]));
    }

    if triple == ARM_MAC {
        require(&[Need::Target(ARM_MAC)])?;
        let programs = tools::zig()?;
        let mut build = command([programs.join("cargo-zigbuild")]);
        build
            .arg("build")
            .env("CARGO_ZIGBUILD_PYTHON_PATH", programs.join("python"));
        return Ok(build);
    }

    require(&[
        Need::Target(ARM_LINUX),
        Need::Packages(
            "gcc-aarch64-linux-gnu libc6-dev-arm64-cross",
            "command -v aarch64-linux-gnu-gcc",
        ),
        Need::Packages("qemu-user", "command -v qemu-aarch64"),
    ])?;

    let mut build = command(["cargo", "build"]);
    build.env(
        "CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER",
        "aarch64-linux-gnu-gcc",
    );
    Ok(build)
}

/// Scripts lead to the binary beside their folder, wherever that is unpacked.
fn link_below(bin: &Path) -> Outcome {
    for entry in fs::read_dir(bin)? {
        let link = entry?.path();
        if !link.is_symlink() {
            return Err(Failure::new(format!(
                "{} is no link to the binary",
                link.display()
            )));
        }
        fs::remove_file(&link)?;
        symlink(Path::new("..").join(BINARY), &link)?;
    }
    Ok(())
}
