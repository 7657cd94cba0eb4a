//! Connect's workers as processes, against real brokers.
//!
//! The tests in `java` start Java's worker, and those in `kills` last `OTTLA_JEPSEN_SECONDS`.

mod distributed;
mod java;
mod kills;
mod panics;
mod rights;
mod script;
mod site;
mod standalone;
