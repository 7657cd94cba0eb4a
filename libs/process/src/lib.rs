//! The clocks, randomness, signals, warnings and files of a native process.

#![deny(unsafe_code)]
#![warn(unreachable_pub)]

pub mod memory;
pub mod panics;
pub mod private;
pub mod tasks;
pub mod text;

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ottla_base::rng::Rng;
use ottla_base::time::{self, Now};
use ring::rand::{SecureRandom as _, SystemRandom};

/// How long a repeated warning is suppressed. Clients would otherwise cause it with each request.
const REPEATED_AFTER: Duration = Duration::from_secs(60);

/// Reads the wall clock, and the monotonic clock counted from `started`.
pub fn now(started: Instant) -> Now {
    let monotonic = time::Instant(u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX));
    Now {
        monotonic,
        wall: now_ms(),
    }
}

/// Returns the wall clock's time, in ms since the epoch.
pub fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| {
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    })
}

/// Returns a random generator for a client's choices. It is not fit for secrets.
pub fn rng() -> Rng {
    Rng::from_seed(RandomState::new().hash_one(()))
}

/// Returns 144 random bits from the system, as letters, digits, `-` and `_`.
pub fn nonce() -> io::Result<String> {
    random::<18>().map(|bytes| BASE64_URL_SAFE_NO_PAD.encode(bytes))
}

/// Returns 64 random bits from the system.
pub fn seed() -> io::Result<u64> {
    random().map(u64::from_ne_bytes)
}

/// Returns bytes from the system's secure random number generator.
fn random<const BYTES: usize>() -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| io::Error::other("the system has no random bytes"))?;
    Ok(bytes)
}

/// Calls `goes_on` at each Ctrl-C or SIGTERM, until it returns false.
pub fn wait_for_interrupts(mut goes_on: impl FnMut() -> bool) {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()
    else {
        return;
    };
    runtime.block_on(async {
        let Ok(mut terminate) =
            tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())
        else {
            return;
        };
        loop {
            tokio::select! {
                _ = tokio::signal::ctrl_c() => {}
                _ = terminate.recv() => {}
            }
            if !goes_on() {
                return;
            }
        }
    });
}

/// Completes at the first Ctrl-C or SIGTERM after its first poll.
pub async fn interrupted() {
    use tokio::signal::unix::{SignalKind, signal};
    let Ok(mut terminate) = signal(SignalKind::terminate()) else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
}

/// Logs a warning, unless the same text was logged within the last minute.
pub fn warn_once(sentence: &str) {
    if should_log_warning(sentence) {
        tracing::warn!(target: "kafka.server", "{sentence}");
    }
}

/// Returns whether to log this warning, which is false if it was logged within the last minute.
/// Returning true records it as logged now.
fn should_log_warning(sentence: &str) -> bool {
    static SAID: Mutex<Vec<(String, Instant)>> = Mutex::new(Vec::new());
    let mut said = SAID.lock().unwrap_or_else(PoisonError::into_inner);
    said.retain(|(_, at)| at.elapsed() < REPEATED_AFTER);
    let is_news = said.iter().all(|(other, _)| other != sentence);
    if is_news {
        said.push((sentence.to_owned(), Instant::now()));
    }
    is_news
}
