//! The page's larger engine, which takes a session over from the first.

/// Runs the playground's simulation engine in the browser, with Connect and SQL included.
fn main() {
    #[cfg(target_arch = "wasm32")]
    ottla_web::engine::run_with(ottla_playground_parts::new());
}
