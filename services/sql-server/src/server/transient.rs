//! The queries that live as long as their callers: their limits, and the way to close one.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::{HeaderMap, header};
use ottla_sql::bounded::MemoryPool;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use super::config::ServerConfig;
use crate::context::ServerAccess;
use crate::error::{Code, Error, Result};
use crate::keys::{BOUNDED_MAX, PUSH_MAX};
use crate::lock;

/// A bounded query waits so long for another one to end.
const QUEUE_PATIENCE: Duration = Duration::from_secs(30);
/// A bounded query whose caller reads nothing for so long gives its place to one that waits.
const STALL_MAX: Duration = Duration::from_secs(10);

/// The name of a caller, or `None` without logins.
type User = Option<String>;

/// The non-persistent queries running on this server, and the limits on their number and memory.
/// They are either push queries, which stream results, or bounded queries, which run to an end.
pub(crate) struct TransientQueries {
    pushes: Mutex<BTreeMap<String, PushRegistration>>,
    pushes_max: usize,
    /// The user of each bounded query. Queued queries watch this for a free place.
    bounded: watch::Sender<Vec<User>>,
    bounded_max: usize,
    pub(crate) memory: Arc<MemoryPool>,
    started: AtomicU64,
}

/// A permit to run a one-off, non-streaming query, of which the server allows only so many at once.
/// It is released on drop.
pub(crate) struct QueryPermit {
    bounded: watch::Sender<Vec<User>>,
    user: User,
}

/// The registration of a running push query or `PRINT` statement.
struct PushRegistration {
    text: String,
    user: User,
    /// The caller's login.
    headers: HeaderMap,
    /// The query ends when this is dropped, and this is closed when the query ends.
    life: oneshot::Sender<()>,
}

impl TransientQueries {
    /// Creates an empty registry of running push and bounded queries, with the configured limits on
    /// their number and memory.
    pub(super) fn new(config: &ServerConfig) -> Self {
        Self {
            pushes: Mutex::default(),
            pushes_max: config.push_queries_max,
            bounded: watch::Sender::default(),
            memory: MemoryPool::new(config.pool_bytes),
            bounded_max: config.bounded_queries_max,
            started: AtomicU64::new(0),
        }
    }

    /// Waits until the concurrency limit lets `user` start a bounded query, one that reads existing
    /// data and then ends. Fails after waiting for `QUEUE_PATIENCE`.
    pub(crate) async fn admit_bounded(&self, user: User) -> Result<QueryPermit> {
        let is_free = |users: &Vec<User>| has_free_slot(self.bounded_max, users.iter(), &user);
        let admitted = async {
            while !self.bounded.send_if_modified(|users| {
                is_free(users).then(|| users.push(user.clone())).is_some()
            }) {
                _ = self.bounded.subscribe().wait_for(is_free).await;
            }
        };
        let full = |_| {
            format!(
                "This server runs {} bounded queries: see {BOUNDED_MAX}.",
                self.bounded.borrow().len()
            )
        };
        timeout(QUEUE_PATIENCE, admitted)
            .await
            .map_err(|late| Code::TooManyRequests.because(full(late)))?;
        self.started.fetch_add(1, Ordering::Relaxed);
        Ok(QueryPermit {
            bounded: self.bounded.clone(),
            user,
        })
    }

    /// Registers a push query, or fails if too many are running. The returned receiver completes
    /// when the query is closed, and dropping it frees the query's slot.
    pub(crate) fn admit_push(
        &self,
        id: &str,
        text: &str,
        ServerAccess {
            caller, headers, ..
        }: &ServerAccess,
    ) -> Result<oneshot::Receiver<()>> {
        let mut pushes = self.lock_push_queries();
        let user = caller.user();
        if !has_free_slot(
            self.pushes_max,
            pushes.values().map(|push| &push.user),
            &user,
        ) {
            let sentence = format!(
                "This server runs {} push queries: see {PUSH_MAX}.",
                pushes.len()
            );
            return Err(Code::TooManyPushQueries.because(sentence));
        }

        let (life, closed) = oneshot::channel();
        pushes.insert(
            id.to_owned(),
            PushRegistration {
                text: text.to_owned(),
                user,
                headers: headers.clone(),
                life,
            },
        );
        self.started.fetch_add(1, Ordering::Relaxed);
        Ok(closed)
    }

    /// Closes the push query `id`, and returns whether one was closed. If `headers` is given, its
    /// `Authorization` header must match that of the request that started the query.
    pub(crate) fn close(&self, id: &str, headers: Option<&HeaderMap>) -> bool {
        let mut pushes = self.lock_push_queries();
        let is_it = |known: &String, push: &mut PushRegistration| {
            known.eq_ignore_ascii_case(id)
                && headers.is_none_or(|headers| {
                    headers.get(header::AUTHORIZATION) == push.headers.get(header::AUTHORIZATION)
                })
        };
        pushes.extract_if(.., is_it).count() > 0
    }

    /// Returns the id and the statement text of each running push query.
    pub(crate) fn list(&self) -> Vec<(String, String)> {
        self.lock_push_queries()
            .iter()
            .map(|(id, push)| (id.clone(), push.text.clone()))
            .collect()
    }

    /// Returns the numbers of running push queries, of running bounded queries, and of both kinds
    /// started so far.
    pub(super) fn counts(&self) -> (u64, u64, u64) {
        let bounded = self.bounded.borrow().len();
        (
            self.lock_push_queries().len() as u64,
            bounded as u64,
            self.started.load(Ordering::Relaxed),
        )
    }

    /// Locks and returns the map of running push queries, after removing any that have ended.
    fn lock_push_queries(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, PushRegistration>> {
        let mut pushes = lock(&self.pushes);
        pushes.retain(|_, push| !push.life.is_closed());
        pushes
    }
}

/// Tells whether `user` may start a query, given `places` slots in all and the `holders` of the
/// occupied ones. The last quarter of the slots is reserved for users who hold none.
fn has_free_slot<'a>(
    places: usize,
    mut holders: impl ExactSizeIterator<Item = &'a User>,
    user: &User,
) -> bool {
    let free = places.saturating_sub(holders.len());
    free > places.div_ceil(4)
        || free > 0 && (user.is_none() || holders.all(|holder| holder != user))
}

impl QueryPermit {
    /// Times out a query whose client has stopped reading, so that its permit is freed. Race it
    /// against each write to the client. It completes with the query's error after at least
    /// `STALL_MAX`, and only when other queries are waiting for a permit.
    pub(crate) async fn stall_timeout(&self) -> Error {
        loop {
            sleep(STALL_MAX).await;
            if self.bounded.receiver_count() > 0 {
                let sentence = format!(
                    "No row was read for {STALL_MAX:?} while other queries waited: see {BOUNDED_MAX}."
                );
                return Code::TooManyRequests.because(sentence);
            }
        }
    }
}

impl Drop for QueryPermit {
    fn drop(&mut self) {
        self.bounded
            .send_modify(|users| _ = users.extract_if(.., |user| *user == self.user).next());
    }
}
