//! The bucket: its settings, and uploads to it.

use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::path::Path;
use object_store::{BackoffConfig, MultipartUpload, ObjectStore, ObjectStoreExt, RetryConfig};
use ottla_bucket::{Bucket, Fault, Setting, response_element};
use ottla_connect_api::{Config, ConfigKey, Context, Error, Result};
use tokio::runtime::Runtime;

use crate::waiting::{runtime, unless_stopped};

const BUCKET: &str = "s3.bucket.name";
const REGION: &str = "s3.region";
const URL: &str = "store.url";
const KEY_ID: &str = "aws.access.key.id";
const SECRET: &str = "aws.secret.access.key";
/// S3's limit for all parts but the last.
const PART_BYTES_MIN: i64 = 5 << 20;

pub(super) fn keys() -> [ConfigKey; 14] {
    let text = |name, doc| ConfigKey::string(name).default("").doc(doc);
    let providers = [
        "com.amazonaws.auth.DefaultAWSCredentialsProviderChain",
        "software.amazon.awssdk.auth.credentials.DefaultCredentialsProvider",
    ];
    [
        ConfigKey::string(BUCKET).non_empty().high().doc("The bucket, which must exist."),
        ConfigKey::string(REGION).default("us-west-2").non_empty().doc("The bucket's region."),
        ConfigKey::string(URL)
            .optional()
            .high()
            .doc("The address of a store that is not Amazon's, such as http://minio:9000."),
        text(KEY_ID, "The access key. Without one, AWS's variables, credentials file and roles are tried.")
            .high(),
        ConfigKey::password(SECRET).default("").high().doc("The secret of the access key."),
        ConfigKey::class("s3.credentials.provider.class")
            .default(providers[0])
            .one_of(&providers)
            .low()
            .doc("Only AWS's default chain is supported."),
        ConfigKey::boolean("s3.path.style.access.enabled")
            .default(true)
            .low()
            .doc("Whether the bucket is named in the path, not in the host."),
        ConfigKey::int("s3.part.size")
            .default(25 << 20)
            .at_least(PART_BYTES_MIN)
            .high()
            .doc("An open object is uploaded in parts of this many bytes."),
        ConfigKey::int("s3.part.retries")
            .default(3)
            .at_least(0)
            .doc("How often a request is repeated before the task restarts."),
        ConfigKey::long("s3.retry.backoff.ms")
            .default(200)
            .between(1, 10_000)
            .low()
            .doc("The first pause between those tries."),
        text("s3.ssea.name", "The encryption on the server.").one_of(&["", "AES256", "aws:kms"]).low(),
        text("s3.sse.kms.key.id", "The key for aws:kms.").low(),
        ConfigKey::password("s3.sse.customer.key")
            .default("")
            .low()
            .doc("A key of your own for AES256, in base64."),
        text("s3.proxy.url", "An HTTP proxy.").low(),
    ]
}

pub(super) fn builder(config: &Config) -> Result<AmazonS3Builder> {
    let bucket = Bucket {
        name: config.string(BUCKET),
        region: config.string(REGION),
        endpoint: config.optional(URL),
        is_path_style: config.boolean("s3.path.style.access.enabled"),
        key_id: config.optional(KEY_ID),
        secret: config.optional(SECRET),
    };
    let backoff = BackoffConfig {
        init_backoff: Duration::from_millis(config.long("s3.retry.backoff.ms") as u64),
        ..BackoffConfig::default()
    };
    let mut builder = bucket.builder().map_err(blame)?.with_retry(RetryConfig {
        backoff,
        max_retries: config.int("s3.part.retries") as usize,
        ..RetryConfig::default()
    });
    if let Some(proxy) = config.optional("s3.proxy.url") {
        builder = builder.with_proxy_url(proxy);
    }
    Ok(
        match (
            config.string("s3.ssea.name"),
            config.optional("s3.sse.kms.key.id"),
            config.optional("s3.sse.customer.key"),
        ) {
            ("", ..) => builder,
            ("aws:kms", Some(key), _) => builder.with_sse_kms_encryption(key),
            ("AES256", _, Some(key)) => builder.with_ssec_encryption(key),
            (kind, ..) => {
                builder.with_config("aws_server_side_encryption".parse().map_err(Error::failed)?, kind)
            }
        },
    )
}

fn blame(Fault { setting, sentence }: Fault) -> Error {
    let key = match setting {
        Setting::Name => BUCKET,
        Setting::Region => REGION,
        Setting::Endpoint => URL,
        Setting::KeyId => KEY_ID,
        Setting::Secret => SECRET,
    };
    Error::setting(key, sentence)
}

pub(super) struct Store {
    bucket: AmazonS3,
    runtime: Runtime,
    context: Context,
}

/// An object on its way. Nothing of it can be seen until it is finished.
pub(super) struct Upload {
    path: Path,
    /// Begun once there is more than one part.
    parts: Option<Box<dyn MultipartUpload>>,
}

impl Upload {
    pub(super) fn new(path: Path) -> Self {
        Self { path, parts: None }
    }
}

impl Store {
    pub(super) fn new(config: &Config, context: &Context) -> Result<Self> {
        let bucket = builder(config)?.build().map_err(|error| Error::setting(BUCKET, error))?;
        let store = Self { bucket, runtime: runtime()?, context: context.clone() };
        // A wrong bucket or key shows now, not at the first upload. A writer need not be
        // allowed to list.
        let probe = Path::from_iter(config.string("topics.dir").split('/').chain(["-"]));
        store.call(&probe, async {
            match store.bucket.list_with_delimiter(Some(&probe)).await {
                Err(error) if response_element(&error, "Code") != Some("AccessDenied") => Err(error),
                _ => Ok(()),
            }
        })?;
        Ok(store)
    }

    pub(super) fn add_part(&self, upload: &mut Upload, part: Vec<u8>) -> Result<()> {
        self.call(&upload.path, async {
            let parts = match &mut upload.parts {
                Some(parts) => parts,
                none => none.insert(self.bucket.put_multipart(&upload.path).await?),
            };
            parts.put_part(part.into()).await
        })
    }

    pub(super) fn finish(&self, mut upload: Upload, rest: Vec<u8>) -> Result<()> {
        self.call(&upload.path, async {
            let Some(parts) = &mut upload.parts else {
                return self.bucket.put(&upload.path, rest.into()).await.map(drop);
            };
            if !rest.is_empty() {
                parts.put_part(rest.into()).await?;
            }
            parts.complete().await.map(drop)
        })
    }

    /// Frees the parts that the store holds. If that fails, only a rule of the bucket does.
    pub(super) fn abandon(&self, upload: Upload) {
        if let Some(mut parts) = upload.parts {
            let _ = self.call(&upload.path, parts.abort());
        }
    }

    /// After a failure the task starts anew, and cuts the same objects again.
    fn call(&self, path: &Path, call: impl Future<Output = object_store::Result<()>>) -> Result<()> {
        let ended = unless_stopped(&self.runtime, &self.context, call);
        ended.ok_or_else(|| Error::failed("The task was stopped during an upload."))?.map_err(|error| {
            let message = format!("Cannot write {path}: {error}");
            let key = match response_element(&error, "Code") {
                Some("NoSuchBucket") => BUCKET,
                Some("SignatureDoesNotMatch") => SECRET,
                Some("InvalidAccessKeyId" | "AccessDenied") => KEY_ID,
                Some(_) => return Error::failed(message),
                None => URL,
            };
            Error::failed(message).with_key(key)
        })
    }
}
