//! The limit of `cargo xtask bench --limit`: servers that make a broker's system calls with the
//! same bytes, and decide nothing. They check no batch, and survive no fault. With `sync=` they
//! acknowledge a batch only after a sync.
//!
//! | `role=` | is |
//! |---|---|
//! | `broker` | a server for the flood, on `port`, with its files in `folder` |
//! | `replica` | one of three nodes on `ports`, each of which follows the two others |
//! | `clients` | their producer and consumer, which print the µs until each acknowledgement |

#[path = "limit/broker.rs"]
mod broker;
#[path = "limit/clients.rs"]
mod clients;
mod common;
#[path = "limit/log.rs"]
mod log;
#[path = "limit/replica.rs"]
mod replica;
#[path = "limit/syncs.rs"]
mod syncs;

use std::os::fd::AsFd;

use rustix::net::sockopt;

use crate::common::{Outcome, Settings};
use crate::syncs::Syncer;

fn main() -> Outcome<()> {
    let settings = Settings::read("bytes=1000 batches=4");
    match settings.text("role") {
        "broker" => broker::serve(&settings),
        "replica" => replica::serve(&settings),
        "clients" => clients::run(&settings),
        other => Err(format!("no role {other}").into()),
    }
}

/// Gives a connection the options that Ottla gives a local one.
fn tune(socket: impl AsFd) -> Outcome<()> {
    sockopt::set_tcp_nodelay(&socket, true)?;
    sockopt::set_socket_send_buffer_size(&socket, 1 << 20)?;
    sockopt::set_socket_recv_buffer_size(&socket, 1 << 20)?;
    _ = sockopt::set_tcp_congestion(&socket, "reno");
    Ok(())
}

/// Starts the journal of a server that syncs.
fn journal(settings: &Settings) -> Outcome<Option<Syncer>> {
    let path = format!(
        "{}/journal-{}",
        settings.text("folder"),
        settings.text("port")
    );
    settings
        .get("sync")
        .map(|_| Syncer::of_journal(&path))
        .transpose()
}

fn ports(settings: &Settings) -> Vec<u16> {
    let ports = settings.text("ports").split(',');
    ports.map(|it| it.parse().expect("a port")).collect()
}
