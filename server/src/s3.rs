//! A bucket as the store of tiered storage.

use std::error::Error as _;
use std::ops::Range;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use object_store::aws::{AmazonS3, AmazonS3ConfigKey};
use object_store::path::Path;
use object_store::{
    ClientConfigKey, Error, GetOptions, ObjectStore as _, ObjectStoreExt as _, RetryConfig, RetryError,
    WriteMultipart,
};
use ottla_broker::remote::{Objects, Parts};
use ottla_bucket::{Bucket, Setting, response_element};
use ottla_node::remote::StoreFailure;
use ottla_node::security::Keys;
use tokio::runtime::Handle;

const REQUEST_TIMEOUT_MS: i64 = 30_000;
const PARTS_IN_FLIGHT_MAX: usize = 2;

struct S3 {
    store: AmazonS3,
    bucket: String,
    runtime: Handle,
}

/// Opens the bucket that the keys name. Aiven's keys take precedence over AWS's variables.
pub(crate) fn open(keys: &Keys, runtime: Handle) -> Result<Box<dyn Objects>, String> {
    let get = |setting| keys.get(key_of(setting));
    let or_variable = |setting, names: [&str; 2]| {
        get(setting)
            .map(str::to_owned)
            .or(names.into_iter().flat_map(std::env::var).find(|it| !it.is_empty()))
    };
    let region = or_variable(Setting::Region, ["AWS_REGION", "AWS_DEFAULT_REGION"]);
    let endpoint = or_variable(Setting::Endpoint, ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
    let name = get(Setting::Name).ok_or_else(|| keys.blame(key_of(Setting::Name), "it names no bucket"))?;
    let bucket = Bucket {
        name,
        region: region.as_deref().unwrap_or("us-east-1"),
        endpoint: endpoint.as_deref(),
        // Amazon's certificate does not cover a host with further dots.
        is_path_style: keys
            .flag("storage.s3.path.style.access.enabled", endpoint.is_some() || name.contains('.'))?,
        key_id: get(Setting::KeyId),
        secret: get(Setting::Secret),
    };
    let timeout_ms = keys.number("storage.s3.api.call.attempt.timeout", REQUEST_TIMEOUT_MS)?.max(1);
    let mut builder = bucket
        .builder()
        .map_err(|fault| keys.blame(key_of(fault.setting), fault.sentence))?
        .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), format!("{timeout_ms}ms"))
        .with_retry(RetryConfig {
            max_retries: 3,
            retry_timeout: Duration::from_secs(10),
            ..Default::default()
        })
        .with_disable_bulk_delete(true);
    if let Some(token) = keys.get("storage.aws.session.token") {
        if !token.chars().all(|it| it.is_ascii_graphic()) {
            return Err(keys
                .blame("storage.aws.session.token", "a token has only letters, digits and signs of ASCII"));
        }
        builder = builder.with_token(token);
    }
    let store = builder.build().map_err(|error| keys.blame(key_of(Setting::Name), error))?;
    Ok(Box::new(S3 { store, bucket: name.to_owned(), runtime }))
}

fn key_of(setting: Setting) -> &'static str {
    match setting {
        Setting::Name => "storage.s3.bucket.name",
        Setting::Region => "storage.s3.region",
        Setting::Endpoint => "storage.s3.endpoint.url",
        Setting::KeyId => "storage.aws.access.key.id",
        Setting::Secret => "storage.aws.secret.access.key",
    }
}

impl S3 {
    fn wait<T>(
        &self,
        key: &str,
        request: impl AsyncFnOnce(&Path) -> Result<T, Error>,
    ) -> Result<T, StoreFailure> {
        let outcome = self.runtime.block_on(async { request(&Path::parse(key)?).await });
        outcome.map_err(|error| self.failure(key, &error))
    }

    /// Converts an S3 error. The message of an outage names no object, so that it is logged only
    /// once.
    fn failure(&self, key: &str, error: &Error) -> StoreFailure {
        let causes = || std::iter::successors(error.source(), |it| (*it).source());
        let status = causes().find_map(|it| it.downcast_ref::<RetryError>()?.status());
        let cause = causes().last().map_or_else(|| error.to_string(), ToString::to_string);
        let (bucket, object) = (&self.bucket, self.name(key));
        let code = response_element(error, "Code");
        let is_refusal = code != Some("RequestTimeout")
            && status.is_some_and(|it| it.is_client_error() && ![408, 429].contains(&it.as_u16()));
        StoreFailure::Refused(match code {
            Some("NoSuchKey") => format!("{object} is missing"),
            Some("NoSuchBucket") => format!("the bucket {bucket} does not exist (NoSuchBucket)"),
            Some(code @ ("InvalidAccessKeyId" | "SignatureDoesNotMatch")) => {
                format!("the bucket {bucket} refuses the access key or its secret ({code})")
            }
            Some(code) if is_refusal => {
                format!("{object}: {code}: {}", response_element(error, "Message").unwrap_or_default())
            }
            _ if cause.contains("incorrectly configured region") => {
                format!("the bucket {bucket} is in another region: set AWS_REGION")
            }
            _ if is_refusal || matches!(error, Error::InvalidPath { .. }) => format!("{object}: {cause}"),
            _ => {
                let cause = status.map_or(cause, |it| it.to_string());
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
            unless(self.store.get(path).await.map(drop), &["NoSuchKey", "AccessDenied"])
        })?;
        self.delete(key)
    }

    fn put(&self, key: &str, parts: Parts<'_>) -> Result<(), StoreFailure> {
        let first = parts.next().transpose()?.unwrap_or_default();
        let Some(second) = parts.next() else {
            return self.wait(key, async |path| self.store.put(path, first.into()).await.map(drop));
        };
        let upload = self.wait(key, async |path| self.store.put_multipart(path).await)?;
        let mut upload = WriteMultipart::new_with_chunk_size(upload, first.len());
        let sent = [Ok(first), second].into_iter().chain(parts).try_for_each(|part| {
            upload.put(part?);
            self.wait(key, async |_| upload.wait_for_capacity(PARTS_IN_FLIGHT_MAX).await)
        });
        if sent.is_err() {
            _ = self.runtime.block_on(upload.abort());
            return sent;
        }
        self.wait(key, async |_| upload.finish().await.map(drop))
    }

    fn get(&self, key: &str, range: Option<Range<u64>>, into: &mut Vec<u8>) -> Result<(), StoreFailure> {
        self.wait(key, async |path| {
            let mut body =
                self.store.get_opts(path, GetOptions::new().with_range(range)).await?.into_stream();
            while let Some(bytes) = body.try_next().await? {
                into.extend_from_slice(&bytes);
            }
            Ok(())
        })
    }

    fn delete(&self, key: &str) -> Result<(), StoreFailure> {
        self.wait(key, async |path| unless(self.store.delete(path).await, &["NoSuchKey"])).map_err(
            |failure| match failure {
                StoreFailure::Refused(it) => StoreFailure::Refused(format!("DeleteObject: {it}")),
                other => other,
            },
        )
    }
}

fn unless(outcome: Result<(), Error>, harmless: &[&str]) -> Result<(), Error> {
    outcome.or_else(|error| {
        if response_element(&error, "Code").is_some_and(|it| harmless.contains(&it)) {
            Ok(())
        } else {
            Err(error)
        }
    })
}
