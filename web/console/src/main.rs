//! The program that `www/console/boot.js` starts.

fn main() {
    #[cfg(target_arch = "wasm32")]
    ottla_console::start();
}
