//! The page's larger engine, which takes a session over from the first.

fn main() {
    #[cfg(target_arch = "wasm32")]
    ottla_web::engine::run_with(ottla_playground_parts::new());
}
