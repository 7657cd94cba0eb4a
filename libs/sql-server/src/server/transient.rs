//! The queries that live as long as their callers: their limits, and the way to close one.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::HeaderMap;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::config::ServerConfig;
use crate::error::{Code, Result};
use crate::keys::{BOUNDED_MAX, PUSH_MAX};
use crate::lock;

/// A bounded query waits so long for another one to end.
const QUEUE_PATIENCE: Duration = Duration::from_secs(30);

pub(crate) struct Transient {
    pushes: Mutex<BTreeMap<String, Push>>,
    pushes_max: usize,
    bounded: Arc<Semaphore>,
    bounded_max: usize,
    started: AtomicU64,
}

struct Push {
    text: String,
    /// The caller's login.
    headers: HeaderMap,
    /// The query ends when this is dropped, and this is closed when the query ends.
    life: oneshot::Sender<()>,
}

impl Transient {
    pub(super) fn new(config: &ServerConfig) -> Self {
        Self {
            pushes: Mutex::default(),
            pushes_max: config.push_queries_max,
            bounded: Arc::new(Semaphore::new(config.bounded_queries_max)),
            bounded_max: config.bounded_queries_max,
            started: AtomicU64::new(0),
        }
    }

    pub(crate) async fn admit_bounded(&self) -> Result<OwnedSemaphorePermit> {
        let permit = tokio::time::timeout(QUEUE_PATIENCE, Arc::clone(&self.bounded).acquire_owned()).await;
        let full = || format!("This server runs {} bounded queries: see {BOUNDED_MAX}.", self.bounded_max);
        let permit = permit.ok().and_then(Result::ok).ok_or_else(|| Code::TooManyRequests.because(full()))?;
        self.started.fetch_add(1, Ordering::Relaxed);
        Ok(permit)
    }

    /// The query has its place until it drops the receiver, which ends if it is closed.
    pub(crate) fn admit_push(
        &self,
        id: &str,
        text: &str,
        headers: &HeaderMap,
    ) -> Result<oneshot::Receiver<()>> {
        let mut pushes = self.pushes();
        if pushes.len() >= self.pushes_max {
            let sentence = format!("This server runs {} push queries: see {PUSH_MAX}.", self.pushes_max);
            return Err(Code::TooManyPushQueries.because(sentence));
        }
        let (life, closed) = oneshot::channel();
        pushes.insert(id.to_owned(), Push { text: text.to_owned(), headers: headers.clone(), life });
        self.started.fetch_add(1, Ordering::Relaxed);
        Ok(closed)
    }

    /// Whether there was such a query. With `headers`, only one of that caller counts.
    pub(crate) fn close(&self, id: &str, headers: Option<&HeaderMap>) -> bool {
        let mut pushes = self.pushes();
        let is_it = |known: &String, push: &mut Push| {
            known.eq_ignore_ascii_case(id) && headers.is_none_or(|headers| *headers == push.headers)
        };
        pushes.extract_if(.., is_it).count() > 0
    }

    /// Ids and statements.
    pub(crate) fn list(&self) -> Vec<(String, String)> {
        self.pushes().iter().map(|(id, push)| (id.clone(), push.text.clone())).collect()
    }

    /// The push and the bounded queries that run, and all that were started.
    pub(super) fn counts(&self) -> (u64, u64, u64) {
        let bounded = self.bounded_max - self.bounded.available_permits();
        (self.pushes().len() as u64, bounded as u64, self.started.load(Ordering::Relaxed))
    }

    fn pushes(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Push>> {
        let mut pushes = lock(&self.pushes);
        pushes.retain(|_, push| !push.life.is_closed());
        pushes
    }
}
