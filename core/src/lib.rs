//! The tests of the core that run in WebAssembly are in this package's folder `tests`.
//!
//! The core itself is the crates below `core/`, which `ARCHITECTURE.md` describes.
