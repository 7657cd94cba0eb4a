//! Codec tests that need no other implementation.

#[path = "../common/mod.rs"]
mod common;
mod frames;
mod rejections;
mod shapes;
