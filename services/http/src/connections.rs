//! The connections of a listener. At the limit a new connection replaces an old one, so that no
//! client can keep others out.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use ottla_process::warn_once;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

use crate::Ends;

/// The addresses at which this process has accepted connections.
static ADDRESSES: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());
/// The pause after a failed `accept`, whose usual cause is a lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(10);

/// Marks a connection as busy: it counts as idle unless something holds an upgrade of this.
pub type Activity = Weak<()>;

/// An open connection of a listener, tracked so that it can be closed at the connection limit.
struct Connection {
    client: IpAddr,
    activity: Arc<()>,
    task: AbortHandle,
}

/// Accepts connections, and runs `serve` on each in its own task. At `connections_max`, an open
/// connection is closed to make room. Dropping the future closes them all.
pub async fn accept<Served: Future + Send + 'static>(
    socket: &TcpListener,
    connections_max: usize,
    serve: impl Fn(TcpStream, Ends, Activity) -> Served,
) {
    ADDRESSES
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .extend(socket.local_addr());
    let mut open = Vec::<Connection>::new();
    let mut tasks = JoinSet::new();
    loop {
        let accepted = socket.accept().await;
        while tasks.try_join_next().is_some() {}
        open.retain(|connection| !connection.task.is_finished());
        let lacks_descriptors =
            |error: &std::io::Error| error.kind() != std::io::ErrorKind::ConnectionAborted;
        if open.len() >= connections_max || accepted.as_ref().is_err_and(lacks_descriptors) {
            close_one(&mut open);
        }

        match accepted {
            Ok((stream, _)) => {
                let Some(ends) = Ends::of(&stream) else {
                    continue;
                };
                let activity = Arc::new(());
                let served = serve(stream, ends, Arc::downgrade(&activity));
                open.push(Connection {
                    client: ends.client(),
                    activity,
                    task: tasks.spawn(async { _ = served.await }),
                });
            }
            Err(error) => {
                warn_once(&format!("a connection cannot be accepted: {error}"));
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

/// Returns the addresses on which this process listens.
pub fn addresses() -> Vec<SocketAddr> {
    let addresses = ADDRESSES.lock().unwrap_or_else(PoisonError::into_inner);
    addresses.clone()
}

/// Closes one connection of the client address that has the most. It picks that client's oldest
/// idle connection, or its oldest if none is idle.
fn close_one(open: &mut Vec<Connection>) {
    let mut counts = HashMap::<IpAddr, usize>::new();
    for connection in open.iter() {
        *counts.entry(connection.client).or_default() += 1;
    }
    let rank = |connection: &Connection| {
        (
            Reverse(counts[&connection.client]),
            Arc::strong_count(&connection.activity) > 1,
        )
    };
    if let Some(index) = (0..open.len()).min_by_key(|index| rank(&open[*index])) {
        open.remove(index).task.abort();
    }
}
