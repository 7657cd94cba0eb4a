//! Every setting acts, or says that it does not.

mod client;
mod clients;
mod cluster;
mod effects;
mod listeners;
mod probes;
