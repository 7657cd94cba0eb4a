//! The bounds on the bodies of requests.

use axum::body::{Body, Bytes, HttpBody as _, to_bytes};
use axum::http::StatusCode;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::listener::READ_TIMEOUT;

const BODY_BYTES_MAX: u32 = 8 << 20;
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
        body: Body,
    ) -> Result<(Bytes, Option<SemaphorePermit<'_>>), (StatusCode, String)> {
        let too_large =
            || (StatusCode::PAYLOAD_TOO_LARGE, format!("a body has at most {BODY_BYTES_MAX} bytes"));
        // A chunked body may turn out as large as any.
        let bytes = body.size_hint().exact().map_or(Ok(BODY_BYTES_MAX), u32::try_from);
        let bytes = bytes.ok().filter(|bytes| *bytes <= BODY_BYTES_MAX).ok_or_else(too_large)?;
        let room = if bytes > 0 { self.0.acquire_many(bytes).await.ok() } else { None };
        let body = timeout(READ_TIMEOUT, to_bytes(body, bytes as usize)).await;
        let body =
            body.map_err(|_| (StatusCode::REQUEST_TIMEOUT, "the body did not come in time".to_owned()))?;
        Ok((body.map_err(|_| too_large())?, room))
    }
}
