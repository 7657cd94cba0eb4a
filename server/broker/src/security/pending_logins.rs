//! Bounds for connections that have not finished their handshake and login.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// The most pending logins on all listeners of a node together.
const PENDING_LOGINS_MAX: usize = 1_024;
/// The time limit from connecting to the end of the login.
const PATIENCE: Duration = Duration::from_secs(30);

/// The connections that have not logged in yet. When there are too many, the client address with
/// the most of them loses its oldest. A flood therefore cannot keep out a client that logs in
/// promptly.
#[derive(Debug, Default)]
pub(crate) struct PendingLogins(Arc<Mutex<Table>>);

/// The connections that have yet to log in, by client address and order of arrival.
#[derive(Debug, Default)]
struct Table {
    by_host: HashMap<IpAddr, BTreeMap<u64, Arc<Notify>>>,
    count: usize,
    next: u64,
}

/// A guard that counts a connection as not yet authenticated, until the guard is dropped or `leave`
/// is called.
#[derive(Debug)]
pub struct PendingLogin {
    table: Arc<Mutex<Table>>,
    host: IpAddr,
    number: u64,
    displaced: Arc<Notify>,
    until: Instant,
}

impl PendingLogins {
    /// Registers a connection from `host` that has yet to log in. If `PENDING_LOGINS_MAX` are
    /// already pending, one of them is evicted.
    pub(crate) fn admit(&self, host: IpAddr) -> PendingLogin {
        let mut table = lock(&self.0);
        if table.count >= PENDING_LOGINS_MAX {
            table.evict_one();
        }

        let number = table.next;
        let displaced = Arc::<Notify>::default();
        table.next += 1;
        table.count += 1;
        table
            .by_host
            .entry(host)
            .or_default()
            .insert(number, Arc::clone(&displaced));
        PendingLogin {
            table: Arc::clone(&self.0),
            host,
            number,
            displaced,
            until: Instant::now() + PATIENCE,
        }
    }
}

impl Table {
    /// Makes room by evicting a connection that has not logged in yet: the oldest from the host
    /// with the most such connections. Returns `None` if there is nothing to evict.
    fn evict_one(&mut self) -> Option<()> {
        let oldest = self
            .by_host
            .iter()
            .filter_map(|(host, all)| Some((all.len(), *all.keys().next()?, *host)));
        let (_, number, host) =
            oldest.max_by_key(|(count, number, _)| (*count, std::cmp::Reverse(*number)))?;
        self.remove(host, number)
            .map(|displaced| displaced.notify_one())
    }

    /// Stops tracking a connection that was waiting to log in. Returns the `Notify` with which that
    /// connection can be told to close.
    fn remove(&mut self, host: IpAddr, number: u64) -> Option<Arc<Notify>> {
        let all = self.by_host.get_mut(&host)?;
        let removed = all.remove(&number)?;
        if all.is_empty() {
            self.by_host.remove(&host);
        }
        self.count -= 1;
        Some(removed)
    }
}

impl PendingLogin {
    /// Waits until this unauthenticated connection must be closed, because its login has timed out
    /// or a newer connection has taken its slot.
    pub(crate) async fn dismissed(&self) {
        let _ = timeout_at(self.until, self.displaced.notified()).await;
    }

    /// Removes this connection from the table of connections that have yet to log in.
    pub(crate) fn leave(&self) {
        lock(&self.table).remove(self.host, self.number);
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        self.leave();
    }
}

/// Locks the table of connections that have yet to log in, ignoring poisoning.
fn lock(table: &Mutex<Table>) -> MutexGuard<'_, Table> {
    table.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_flood_displaces_itself_and_time_ends_the_rest() {
        let logins = PendingLogins::default();
        let other = logins.admit([10, 0, 0, 1].into());
        let flood: Vec<_> = (0..PENDING_LOGINS_MAX)
            .map(|_| logins.admit([10, 0, 0, 2].into()))
            .collect();
        let is_dismissed = |pending: &PendingLogin| pending.dismissed().now_or_never().is_some();
        assert_eq!(
            [&other, &flood[0], &flood[1]].map(is_dismissed),
            [false, true, false]
        );

        other.dismissed().await;
        drop((other, flood));
        assert!(lock(&logins.0).by_host.is_empty());
    }
}
