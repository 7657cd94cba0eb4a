//! The bounds on the bodies of requests.

use std::future::poll_fn;
use std::pin::Pin;

use axum::body::{Body, Bytes, HttpBody as _};
use axum::http::StatusCode;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::listener::READ_TIMEOUT;

const BODY_BYTES_MAX: u64 = 8 << 20;
/// A body needs room only beyond this size, so unfinished ones delay no ordinary request.
const SMALL_BYTES_MAX: u64 = 64 << 10;
/// The bodies of all requests that are being answered; further ones wait.
const BODIES_BYTES_MAX: usize = 64 << 20;

/// The room for bodies in one server.
#[derive(Debug)]
pub struct Bodies(Semaphore);

impl Default for Bodies {
    fn default() -> Self {
        Self(Semaphore::new(BODIES_BYTES_MAX))
    }
}

impl Bodies {
    /// A whole body, and its room until that is dropped. The error is a status with a sentence.
    pub async fn read(
        &self,
        mut body: Body,
    ) -> Result<(Bytes, Option<SemaphorePermit<'_>>), (StatusCode, String)> {
        // A chunked body may turn out as large as any.
        let (size, mut bytes) = (body.size_hint().exact().unwrap_or(BODY_BYTES_MAX), Vec::new());
        if size > BODY_BYTES_MAX {
            return Err(too_large(BODY_BYTES_MAX));
        }
        if read_up_to(SMALL_BYTES_MAX, &mut body, &mut bytes).await? {
            return Ok((bytes.into(), None));
        }
        let room = self.0.acquire_many(size as u32).await.ok();
        let is_whole = read_up_to(size, &mut body, &mut bytes).await?;
        if is_whole { Ok((bytes.into(), room)) } else { Err(too_large(size)) }
    }
}

/// The body of a client that has not logged in.
pub(crate) async fn read_small(mut body: Body) -> Result<Bytes, (StatusCode, String)> {
    let mut bytes = Vec::new();
    let is_whole = read_up_to(SMALL_BYTES_MAX, &mut body, &mut bytes).await?;
    if is_whole { Ok(bytes.into()) } else { Err(too_large(SMALL_BYTES_MAX)) }
}

/// False if it stops because there are more bytes.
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
    read.map_err(|_| (StatusCode::REQUEST_TIMEOUT, "the body did not come in time".to_owned()))?
}

fn too_large(bytes_max: u64) -> (StatusCode, String) {
    (StatusCode::PAYLOAD_TOO_LARGE, format!("a body has at most {bytes_max} bytes"))
}
