//! The machine as clients meet it: frames in, frames out, on a disk that a test can pull the plug
//! of.

mod acls;
mod harness;
mod kafka;
mod login;
mod old_consumers;
mod restarting;
mod serving;
mod watching;
