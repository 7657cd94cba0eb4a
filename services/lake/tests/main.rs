//! The suites of the lake.

mod engines;
mod lake;
mod scene;
