//! The paths of the checkout and of its build output.
//!
//! Both are found at run time, since Cargo does not compile xtask again in a checkout that was
//! moved or copied.

use std::env;
use std::path::PathBuf;

/// The top of this checkout.
pub fn root() -> PathBuf {
    let package = env::var_os("CARGO_MANIFEST_DIR");
    let package = PathBuf::from(package.unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into()));
    package.parent().expect("xtask is below the top").to_owned()
}

/// The folder with `debug` and `release`, wherever Cargo's configuration puts it.
///
/// With `build.target` this is the folder of that target. So a build for another target names it
/// in `CARGO_TARGET_DIR`, to find its output below it.
pub fn target() -> PathBuf {
    let xtask = env::current_exe().expect("a program has a path");
    let folder = xtask.ancestors().nth(2);
    folder.expect("xtask is in a profile's folder").to_owned()
}
