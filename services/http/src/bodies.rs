//! The bounds on the bodies of requests.

use std::future::poll_fn;
use std::pin::Pin;

use axum::body::{Body, Bytes, HttpBody as _};
use axum::http::StatusCode;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::listener::READ_TIMEOUT;

const BODY_BYTES_MAX: u64 = 8 << 20;
/// A body up to this size does not count against the memory budget, so unfinished large bodies
/// delay no ordinary request.
const SMALL_BYTES_MAX: u64 = 64 << 10;
/// The memory budget for the bodies of all requests in progress. Further large bodies wait.
const BODIES_BYTES_MAX: usize = 64 << 20;

/// One server's memory budget for request bodies.
#[derive(Debug)]
pub struct Bodies(Semaphore);

impl Default for Bodies {
    fn default() -> Self {
        Self(Semaphore::new(BODIES_BYTES_MAX))
    }
}

impl Bodies {
    /// Reads a whole HTTP request body. A large body must reserve memory from a shared limit, and
    /// the returned permit holds that reservation until dropped. Fails with an HTTP status and a
    /// message.
    pub async fn read(
        &self,
        mut body: Body,
    ) -> Result<(Bytes, Option<SemaphorePermit<'_>>), (StatusCode, String)> {
        // A chunked body has no declared size, so it counts as the largest allowed.
        let size = body.size_hint().exact().unwrap_or(BODY_BYTES_MAX);
        let mut bytes = Vec::new();
        if size > BODY_BYTES_MAX {
            return Err(too_large(BODY_BYTES_MAX));
        }
        if read_up_to(SMALL_BYTES_MAX, &mut body, &mut bytes).await? {
            return Ok((bytes.into(), None));
        }

        let room = self.0.acquire_many(size as u32).await.ok();
        let is_whole = read_up_to(size, &mut body, &mut bytes).await?;
        if is_whole {
            Ok((bytes.into(), room))
        } else {
            Err(too_large(size))
        }
    }
}

/// Reads the body of a client that has not logged in, up to `SMALL_BYTES_MAX`.
pub(crate) async fn read_small(mut body: Body) -> Result<Bytes, (StatusCode, String)> {
    let mut bytes = Vec::new();
    let is_whole = read_up_to(SMALL_BYTES_MAX, &mut body, &mut bytes).await?;
    if is_whole {
        Ok(bytes.into())
    } else {
        Err(too_large(SMALL_BYTES_MAX))
    }
}

/// Appends an HTTP body to `bytes`, and returns whether its end was reached. Stops early once
/// `bytes` is longer than `bytes_max`.
async fn read_up_to(
    bytes_max: u64,
    body: &mut Body,
    bytes: &mut Vec<u8>,
) -> Result<bool, (StatusCode, String)> {
    let read = async {
        while bytes.len() as u64 <= bytes_max {
            let Some(frame) = poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)).await else {
                return Ok(true);
            };
            let frame = frame.map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
            bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
        Ok(false)
    };
    let read = timeout(READ_TIMEOUT, read).await;
    read.map_err(|_| {
        (
            StatusCode::REQUEST_TIMEOUT,
            "the body did not come in time".to_owned(),
        )
    })?
}

/// Returns the 413 status and the message for a request body larger than `bytes_max`.
fn too_large(bytes_max: u64) -> (StatusCode, String) {
    (
        StatusCode::PAYLOAD_TOO_LARGE,
        format!("a body has at most {bytes_max} bytes"),
    )
}
