//! Transforms beside Java's, and plugins in child processes under a real worker.

mod cases;
mod executables;
mod jars;
mod tap;
mod transforms;
mod worker;
