//! A bucket as the store of tiered storage.

use std::collections::VecDeque;
use std::error::Error as _;
use std::ops::Range;
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

use futures_util::TryStreamExt as _;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::multipart::{MultipartStore as _, PartId};
use object_store::path::Path;
use object_store::{
    ClientConfigKey, Error, GetOptions, MultipartId, ObjectStore as _, ObjectStoreExt as _,
    PutMode, PutPayload, RetryConfig, RetryError, UpdateVersion,
};
use ottla_broker::remote::{Objects, Parts, with_retries};
use ottla_bucket::{Setting, Settings, response_element};
use ottla_node::remote::StoreFailure;
use ottla_node::security::Keys;
use ottla_protocol::Bytes;
use tokio::runtime::Handle;

/// The default limit of a request that keeps making progress.
const REQUEST_TIMEOUT_MS: i64 = 15 * 60_000;
const REQUEST_TIMEOUT_KEY: &str = "storage.s3.api.call.attempt.timeout";
const PATH_STYLE_KEY: &str = "storage.s3.path.style.access.enabled";
const SILENCE_MAX: &str = "30s";
const PARTS_IN_FLIGHT_MAX: usize = 2;

/// An S3 bucket as the object store of tiered storage.
struct S3 {
    store: AmazonS3,
    bucket: String,
    runtime: Handle,
}

/// Opens the S3 bucket that the configuration names. The properties of Aiven's plugin take
/// precedence over AWS's environment variables.
pub(crate) fn open(keys: &Keys, runtime: Handle) -> Result<Box<dyn Objects>, String> {
    let get = |setting| keys.get(key_of(setting));
    let name = get(Setting::Name)
        .ok_or_else(|| keys.blame(key_of(Setting::Name), "it names no bucket"))?;
    let is_path_style = keys
        .get(PATH_STYLE_KEY)
        .map(|_| keys.flag(PATH_STYLE_KEY, true));
    let settings = Settings {
        name,
        region: get(Setting::Region),
        default_region: None,
        endpoint: get(Setting::Endpoint),
        is_path_style: is_path_style.transpose()?,
        key_id: get(Setting::KeyId),
        secret: get(Setting::Secret),
        token: get(Setting::Token),
    };

    let timeout_ms = keys.number(REQUEST_TIMEOUT_KEY, REQUEST_TIMEOUT_MS)?.max(1);
    let with_timeouts = |mut builder: AmazonS3Builder| {
        let silence = AmazonS3ConfigKey::Client(ClientConfigKey::ReadTimeout);
        if keys.get(REQUEST_TIMEOUT_KEY).is_none() && builder.get_config_value(&silence).is_none() {
            builder = builder.with_config(silence, SILENCE_MAX);
        }
        builder
            .with_config(
                AmazonS3ConfigKey::Client(ClientConfigKey::Timeout),
                format!("{timeout_ms}ms"),
            )
            .with_retry(RetryConfig {
                max_retries: 3,
                retry_timeout: Duration::from_secs(10),
                ..Default::default()
            })
    };

    let bucket = settings
        .open(with_timeouts)
        .map_err(|fault| keys.blame(key_of(fault.setting), fault.sentence))?;
    Ok(Box::new(S3 {
        store: bucket.store,
        bucket: name.to_owned(),
        runtime,
    }))
}

/// Returns the property name that Aiven's tiered storage plugin uses for an S3 setting.
fn key_of(setting: Setting) -> &'static str {
    match setting {
        Setting::Name => "storage.s3.bucket.name",
        Setting::Region => "storage.s3.region",
        Setting::Endpoint => "storage.s3.endpoint.url",
        Setting::KeyId => "storage.aws.access.key.id",
        Setting::Secret => "storage.aws.secret.access.key",
        Setting::Token => "storage.aws.session.token",
    }
}

impl S3 {
    /// Blocks on an S3 request for `key`, and converts its error to a `StoreFailure`.
    fn wait<T>(
        &self,
        key: &str,
        request: impl AsyncFnOnce(&Path) -> Result<T, Error>,
    ) -> Result<T, StoreFailure> {
        let outcome = self
            .runtime
            .block_on(async { request(&Path::parse(key)?).await });
        outcome.map_err(|error| self.classify_error(key, &error))
    }

    /// Writes an object by a multipart upload, which it aborts on failure.
    fn put_parts(&self, key: &str, parts: Parts<'_>) -> Result<(), StoreFailure> {
        let id = self.wait(key, async |path| self.store.create_multipart(path).await)?;
        let outcome = self.send_parts(key, &id, parts).and_then(|sent| {
            with_retries(|| {
                self.wait(key, async |path| {
                    self.store.complete_multipart(path, &id, sent.clone()).await
                })
            })
        });
        if outcome.is_err() {
            _ = self.wait(key, async |path| {
                self.store.abort_multipart(path, &id).await
            });
        }
        outcome.map(drop)
    }

    /// Uploads the parts concurrently with retries, and returns their ids in order.
    fn send_parts(
        &self,
        key: &str,
        id: &MultipartId,
        parts: Parts<'_>,
    ) -> Result<Vec<PartId>, StoreFailure> {
        let join =
            |thread: ScopedJoinHandle<'_, _>| thread.join().expect("a panic exits the process");
        thread::scope(|scope| {
            let mut in_flight = VecDeque::new();
            let mut sent = Vec::new();
            for (index, part) in parts.enumerate() {
                let part = PutPayload::from(part?);
                let send = move || {
                    self.wait(key, async |path| {
                        self.store.put_part(path, id, index, part.clone()).await
                    })
                };
                let thread = thread::Builder::new().spawn_scoped(scope, || with_retries(send));
                in_flight.push_back(thread.map_err(|error| {
                    StoreFailure::Unavailable(format!("no thread for an upload: {error}"))
                })?);
                if in_flight.len() == PARTS_IN_FLIGHT_MAX {
                    sent.extend(in_flight.pop_front().map(join).transpose()?);
                }
            }

            sent.into_iter()
                .map(Ok)
                .chain(in_flight.into_iter().map(join))
                .collect()
        })
    }

    /// Classifies an S3 error about the object `key` as a refusal, such as bad credentials, or as
    /// an outage. An outage's message omits `key`, so that repeats are identical and logged only
    /// once.
    fn classify_error(&self, key: &str, error: &Error) -> StoreFailure {
        let causes = || std::iter::successors(error.source(), |cause| (*cause).source());
        let status = causes().find_map(|cause| cause.downcast_ref::<RetryError>()?.status());
        let cause = causes()
            .last()
            .map_or_else(|| error.to_string(), ToString::to_string);
        let bucket = &self.bucket;
        let object = self.name(key);
        let code = response_element(error, "Code");
        let is_refusal = code != Some("RequestTimeout")
            && status.is_some_and(|status| {
                status.is_client_error() && ![408, 429].contains(&status.as_u16())
            });
        StoreFailure::Refused(match code {
            Some("NoSuchKey") => format!("{object} is missing"),
            Some("NoSuchBucket") => format!("the bucket {bucket} does not exist (NoSuchBucket)"),
            Some(code @ ("InvalidAccessKeyId" | "SignatureDoesNotMatch")) => {
                format!("the bucket {bucket} refuses the access key or its secret ({code})")
            }
            Some(code) if is_refusal => {
                format!(
                    "{object}: {code}: {}",
                    response_element(error, "Message").unwrap_or_default()
                )
            }
            _ if is_refusal || matches!(error, Error::InvalidPath { .. }) => {
                format!("{object}: {cause}")
            }
            _ => {
                let cause = status.map_or(cause, |status| status.to_string());
                return StoreFailure::Unavailable(format!(
                    "the remote store s3://{bucket} is unavailable: {cause}"
                ));
            }
        })
    }
}

impl Objects for S3 {
    fn name(&self, key: &str) -> String {
        format!("s3://{}/{key}", self.bucket)
    }

    /// Reads and deletes a missing object. `AccessDenied` is accepted for the read: without the
    /// permission to list, S3 responds so. A delete alone is not enough, since some stores delete
    /// from a bucket that does not exist.
    fn check(&self, key: &str) -> Result<(), StoreFailure> {
        self.wait(key, async |path| {
            ignore_codes(
                self.store.get(path).await.map(drop),
                &["NoSuchKey", "AccessDenied"],
            )
        })?;
        self.delete(key)
    }

    fn put(&self, key: &str, parts: Parts<'_>) -> Result<(), StoreFailure> {
        let first = parts.next().transpose()?.unwrap_or_default();
        match parts.next() {
            Some(second) => self.put_parts(key, &mut [Ok(first), second].into_iter().chain(parts)),
            None => self.wait(key, async |path| {
                self.store.put(path, first.into()).await.map(drop)
            }),
        }
    }

    fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        into: &mut Vec<u8>,
    ) -> Result<(), StoreFailure> {
        self.wait(key, async |path| {
            let mut body = self
                .store
                .get_opts(path, GetOptions::new().with_range(range))
                .await?
                .into_stream();
            while let Some(bytes) = body.try_next().await? {
                into.extend_from_slice(&bytes);
            }
            Ok(())
        })
    }

    fn get_tagged(&self, key: &str) -> Result<Option<(Bytes, String)>, StoreFailure> {
        self.wait(key, async |path| match self.store.get(path).await {
            Ok(object) => {
                let tag = object.meta.e_tag.clone().unwrap_or_default();
                Ok(Some((object.bytes().await?, tag)))
            }
            Err(error) => ignore_codes(Err(error), &["NoSuchKey", "AccessDenied"]).map(|()| None),
        })
    }

    fn put_if(&self, key: &str, content: Bytes, tag: Option<&str>) -> Result<bool, StoreFailure> {
        let mode = match tag {
            None => PutMode::Create,
            Some("") => PutMode::Overwrite,
            Some(tag) => PutMode::Update(UpdateVersion {
                e_tag: Some(tag.to_owned()),
                version: None,
            }),
        };
        self.wait(key, async |path| {
            match self
                .store
                .put_opts(path, content.clone().into(), mode.into())
                .await
            {
                Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(false),
                Err(error)
                    if has_code(&error, &["NotImplemented"])
                        || matches!(error, Error::NotImplemented { .. }) =>
                {
                    self.store.put(path, content.into()).await.map(|_| true)
                }
                written => written.map(|_| true),
            }
        })
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreFailure> {
        self.wait(folder, async |path| {
            self.store
                .list(Some(path))
                .map_ok(|object| object.location.to_string())
                .try_collect()
                .await
        })
    }

    fn delete(&self, key: &str) -> Result<(), StoreFailure> {
        self.wait(key, async |path| {
            ignore_codes(self.store.delete(path).await, &["NoSuchKey"])
        })
        .map_err(|failure| match failure {
            StoreFailure::Refused(reason) => {
                StoreFailure::Refused(format!("DeleteObject: {reason}"))
            }
            other => other,
        })
    }
}

/// Treats an error as success if its S3 error code is in `harmless`.
fn ignore_codes(outcome: Result<(), Error>, harmless: &[&str]) -> Result<(), Error> {
    outcome.or_else(|error| {
        if has_code(&error, harmless) {
            Ok(())
        } else {
            Err(error)
        }
    })
}

/// Tells whether the `Code` element of S3's error response is one of `codes`.
fn has_code(error: &Error, codes: &[&str]) -> bool {
    response_element(error, "Code").is_some_and(|code| codes.contains(&code))
}
