//! That `core` is pure: its WebAssembly imports nothing, and none of its dependencies reaches
//! outside.

use std::fs;
use std::time::Duration;

use crate::page::{self, Quality};
use crate::phase::{Depth, Given};
use crate::repository::target;
use crate::shell::{Failure, Outcome, command, quiet, run};

/// Crates that use a clock, the system's randomness, or an unseeded hash order.
const BANNED: [&str; 8] = [
    "getrandom",
    "chrono",
    "ahash",
    "time",
    "tokio",
    "js-sys",
    "wasm-bindgen",
    "web-sys",
];

/// The standard library alone has over a thousand: with fewer than this the probe does not hold the
/// crate.
const FUNCTIONS_MIN: u32 = 2000;

/// The default run looks at the page's engine, which `browser` has compiled. A deep run also links
/// the code that the engine does not call.
pub fn phase(given: &Given) -> Outcome {
    // The published programs are compiled without the features that `formats` turns on.
    for packages in [page::PACKAGES, page::FORMATS_PACKAGE] {
        let mut clippy = Quality::Tested.bare_cargo(&format!("clippy {packages}"));
        clippy.args(["--", "--deny", "warnings"]);
        run(clippy, given.limit)?;
    }

    dependencies()?;
    engine_imports_only_the_page()?;

    if given.depth == Depth::Default {
        return Ok(());
    }
    let crates = [
        "base",
        "log",
        "client",
        "node",
        "tools",
        "sim",
        "playground",
    ];
    crates
        .into_iter()
        .try_for_each(|name| probe(name, given.limit))
}

/// The playground's engine depends on all of `core`. No dependency of it, on any target, is banned.
fn dependencies() -> Outcome {
    let tree = quiet(command(
        "cargo tree --package ottla-playground --edges normal --target all --prefix none --format {p}"
            .split(' '),
    ))?;
    let names = tree.lines().filter_map(|line| line.split(' ').next());
    let found: Vec<&str> = names.filter(|name| BANNED.contains(name)).collect();

    if found.is_empty() {
        println!("{} dependencies, none banned", tree.lines().count());
        Ok(())
    } else {
        Err(
            Failure::new(format!("ottla-playground depends on {}", found.join(", ")))
                .advise("`cargo tree --package ottla-playground --invert NAME` says through what"),
        )
    }
}

/// wasm-bindgen is banned from `core`, so its imports are the page's own. Any other is `core`'s.
fn engine_imports_only_the_page() -> Outcome {
    let module = fs::read(page::tested_engine()?)?;
    let imports =
        imports(&module).ok_or_else(|| Failure::new("the engine is no WebAssembly module"))?;
    let foreign: Vec<&String> = imports
        .iter()
        .filter(|name| !name.starts_with("__wbindgen"))
        .collect();
    println!(
        "the engine has {} imports, {} of them not wasm-bindgen's",
        imports.len(),
        foreign.len()
    );
    if foreign.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(format!("the engine imports {foreign:?}")))
    }
}

/// Links a crate of `core` into a module, with its dead code, and looks at the import section.
fn probe(name: &str, limit: Duration) -> Outcome {
    let probe = format!(
        "cargo rustc --package ottla-{name} --lib --crate-type cdylib --target wasm32-unknown-unknown \
         -- -C link-dead-code -C link-arg=--no-gc-sections"
    );
    let mut probe = command(probe.split_whitespace());
    probe.env("CARGO_TARGET_DIR", target());
    run(probe, limit)?;

    let module =
        fs::read(target().join(format!("wasm32-unknown-unknown/debug/ottla_{name}.wasm")))?;
    let malformed = || Failure::new("the probe is no WebAssembly module");
    let imports = count(&module, IMPORTS).ok_or_else(malformed)?;
    let functions = count(&module, FUNCTIONS).ok_or_else(malformed)?;
    println!(
        "{} bytes, {functions} functions, {imports} imports",
        module.len()
    );
    if functions < FUNCTIONS_MIN {
        return Err(Failure::new(format!(
            "the probe holds only {functions} functions"
        )));
    }

    match imports {
        0 => Ok(()),
        _ => Err(
            Failure::new(format!("core's WebAssembly has {imports} imports"))
                .advise("look for a clock, randomness or IO: `wasm-dis` lists the imports by name"),
        ),
    }
}

const IMPORTS: u8 = 2;
const FUNCTIONS: u8 = 3;

/// How many entries a section has: 0 when it is not there, `None` when the module is malformed.
fn count(module: &[u8], id: u8) -> Option<u32> {
    Some(unsigned(section(module, id)?)?.0)
}

/// Each import as `module.name`. Rust imports only functions.
fn imports(module: &[u8]) -> Option<Vec<String>> {
    fn name(bytes: &[u8]) -> Option<(&str, &[u8])> {
        let (length, rest) = unsigned(bytes)?;
        let (name, rest) = rest.split_at_checked(length as usize)?;
        Some((str::from_utf8(name).ok()?, rest))
    }

    let (count, mut rest) = unsigned(section(module, IMPORTS)?)?;
    let next = |_| {
        let (module, after) = name(rest)?;
        let (function, after) = name(after)?;
        (_, rest) = unsigned(after.strip_prefix(&[0])?)?;
        Some(format!("{module}.{function}"))
    };
    (0..count).map(next).collect()
}

/// A section from its number of entries on; one without entries if the module has none.
fn section(module: &[u8], wanted: u8) -> Option<&[u8]> {
    let mut rest = module.strip_prefix(b"\0asm\x01\0\0\0")?;
    while let Some((&id, after)) = rest.split_first() {
        let (size, body) = unsigned(after)?;
        if id == wanted {
            return Some(body);
        }
        rest = body.get(size as usize..)?;
    }
    Some(&[0])
}

/// An unsigned LEB128 number and what follows it.
fn unsigned(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let mut value = 0;
    for (index, byte) in bytes.iter().enumerate().take(5) {
        value |= u32::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Some((value, &bytes[index + 1..]));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::{FUNCTIONS, IMPORTS, count, imports};

    #[test]
    fn sections_are_counted() {
        // A type section, then an import section of one entry.
        let module = b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x02\x07\x01\x01m\x01f\0\0";
        assert_eq!(count(module, IMPORTS), Some(1));
        assert_eq!(imports(module), Some(vec!["m.f".to_owned()]));
        assert_eq!(count(module, FUNCTIONS), Some(0));
        assert_eq!(count(b"no module", IMPORTS), None);
        assert_eq!(count(&module[..12], IMPORTS), None);
    }
}
