//! The bucket: its settings, and uploads to it.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::path::Path;
use object_store::{
    Attribute, Attributes, BackoffConfig, GetOptions, MultipartUpload, ObjectStore, ObjectStoreExt,
    PutMode, PutOptions, RetryConfig,
};
use ottla_bucket::{Fault, Setting, Settings, response_element};
use ottla_connect_api::{Config, ConfigKey, Context, Error, Result};
use tokio::runtime::Runtime;

use crate::waiting::{block_unless_stopped, runtime};

const BUCKET: &str = "s3.bucket.name";
const REGION: &str = "s3.region";
const URL: &str = "store.url";
const KEY_ID: &str = "aws.access.key.id";
const SECRET: &str = "aws.secret.access.key";
/// The default of Confluent's connector.
const DEFAULT_REGION: &str = "us-west-2";
/// The object metadata key that holds the id of the records' topic.
const TOPIC_ID: Attribute = Attribute::Metadata(Cow::Borrowed("ottla-topic-id-v1"));
/// S3's minimum size for all parts of a multipart upload but the last.
const PART_BYTES_MIN: i64 = 5 << 20;

/// Defines the configuration keys for the bucket, its credentials and uploads.
pub(super) fn keys() -> [ConfigKey; 14] {
    let text = |name, doc| ConfigKey::string(name).default("").doc(doc);
    let providers = [
        "com.amazonaws.auth.DefaultAWSCredentialsProviderChain",
        "software.amazon.awssdk.auth.credentials.DefaultCredentialsProvider",
    ];
    [
        ConfigKey::string(BUCKET)
            .non_empty()
            .high()
            .doc("The bucket, which must exist."),
        ConfigKey::string(REGION)
            .optional()
            .doc("The region that is asked first: else that of AWS's variables or profile, or us-west-2."),
        ConfigKey::string(URL)
            .optional()
            .high()
            .doc("The address of a store that is not Amazon's, such as http://minio:9000. Without one, AWS's variables and profile are tried."),
        text(
            KEY_ID,
            "The access key. Without one, AWS's variables, profile and roles are tried.",
        )
        .high(),
        ConfigKey::password(SECRET)
            .default("")
            .high()
            .doc("The secret of the access key."),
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
        text("s3.ssea.name", "The encryption on the server.")
            .one_of(&["", "AES256", "aws:kms"])
            .low(),
        text("s3.sse.kms.key.id", "The key for aws:kms.").low(),
        ConfigKey::password("s3.sse.customer.key")
            .default("")
            .low()
            .doc("A key of your own for AES256, in base64."),
        text("s3.proxy.url", "An HTTP proxy.").low(),
    ]
}

/// Creates a client of the connector's bucket. It sends no request.
pub(super) fn open(config: &Config) -> Result<AmazonS3> {
    let settings = Settings {
        name: config.string(BUCKET),
        region: config.optional(REGION),
        default_region: Some(DEFAULT_REGION),
        endpoint: config.optional(URL),
        is_path_style: Some(config.boolean("s3.path.style.access.enabled")),
        key_id: config.optional(KEY_ID),
        secret: config.optional(SECRET),
        token: None,
    };
    let bucket = settings.open(|builder| with_encryption(with_transport(builder, config), config));
    Ok(bucket.map_err(to_config_error)?.store)
}

/// Applies the settings for retries and the proxy.
fn with_transport(builder: AmazonS3Builder, config: &Config) -> AmazonS3Builder {
    let builder = builder.with_retry(RetryConfig {
        backoff: BackoffConfig {
            init_backoff: Duration::from_millis(config.long("s3.retry.backoff.ms") as u64),
            ..BackoffConfig::default()
        },
        max_retries: config.int("s3.part.retries") as usize,
        ..RetryConfig::default()
    });
    match config.optional("s3.proxy.url") {
        Some(proxy) => builder.with_proxy_url(proxy),
        None => builder,
    }
}

fn with_encryption(builder: AmazonS3Builder, config: &Config) -> AmazonS3Builder {
    match (
        config.string("s3.ssea.name"),
        config.optional("s3.sse.kms.key.id"),
        config.optional("s3.sse.customer.key"),
    ) {
        ("", ..) => builder,
        ("aws:kms", Some(key), _) => builder.with_sse_kms_encryption(key),
        ("AES256", _, Some(key)) => builder.with_ssec_encryption(key),
        (kind, ..) => {
            // The library does not export the type of this key.
            let key = "aws_server_side_encryption".parse();
            builder.with_config(key.expect("a key of object_store"), kind)
        }
    }
}

/// Converts a fault in the bucket's settings to an error that names the configuration key.
fn to_config_error(Fault { setting, sentence }: Fault) -> Error {
    let key = match setting {
        Setting::Name => BUCKET,
        Setting::Region => REGION,
        Setting::Endpoint => URL,
        Setting::KeyId | Setting::Token => KEY_ID,
        Setting::Secret => SECRET,
    };
    Error::setting(key, sentence)
}

/// A blocking client of the S3 bucket.
pub(super) struct Store {
    bucket: AmazonS3,
    runtime: Runtime,
    context: Context,
}

/// An upload in progress. The object is not visible until it is finished.
pub(super) struct Upload {
    path: Path,
    /// The fallback name with the topic id, used if another topic's object has the usual name.
    own_path: Path,
    topic_id: String,
    /// Another task may write the same name at the same time.
    is_contested: bool,
    /// The multipart upload, started when the first part is full.
    parts: Option<Box<dyn MultipartUpload>>,
}

impl Upload {
    /// Prepares an S3 upload to `path`. `own_path` is the fallback name, used if another topic's
    /// object occupies `path`. Set `is_contested` if another task may write `path` concurrently, so
    /// that the upload takes care not to overwrite its object.
    pub(super) fn new([path, own_path]: [Path; 2], topic_id: &str, is_contested: bool) -> Self {
        Self {
            path,
            own_path,
            topic_id: topic_id.to_owned(),
            is_contested,
            parts: None,
        }
    }

    /// Switches to the fallback object name, which includes the topic id so that another topic's
    /// object is not overwritten. Does nothing once a multipart upload has begun.
    pub(super) fn use_fallback_name(&mut self) {
        if self.parts.is_none() {
            self.path = self.own_path.clone();
        }
    }

    /// Returns the object's metadata, which holds the topic id if that is known.
    fn attributes(&self) -> Attributes {
        Some((TOPIC_ID, self.topic_id.clone()))
            .into_iter()
            .filter(|(_, id)| !id.is_empty())
            .collect()
    }
}

/// The result of checking whether an object with an upload's name already exists.
#[derive(PartialEq)]
enum ExistingObject {
    None,
    /// The object is from an earlier attempt to write the same records.
    Own,
    Foreign,
    /// The credentials do not allow the check.
    Unknown,
}

impl Store {
    /// Creates the client for the configured S3 bucket. It tries a listing, so that a wrong bucket
    /// or access key fails now rather than at the first upload.
    pub(super) fn new(config: &Config, context: &Context) -> Result<Self> {
        let store = Self {
            bucket: open(config)?,
            runtime: runtime()?,
            context: context.clone(),
        };

        // Detect a wrong bucket or key now, not at the first upload. Permission to list is
        // optional.
        let probe = Path::from_iter(config.string("topics.dir").split('/').chain(["-"]));
        store.call(&probe, async {
            match store.bucket.list_with_delimiter(Some(&probe)).await {
                Err(error) if response_element(&error, "Code") != Some("AccessDenied") => {
                    Err(error)
                }
                _ => Ok(()),
            }
        })?;
        Ok(store)
    }

    /// Checks whether the upload would overwrite an S3 object, and whether that object came from
    /// the same topic. Compares the topic id stored with the object. Earlier releases and
    /// Confluent's sink store no id, so their objects' first bytes are compared with `start`, the
    /// upload's first bytes.
    fn check_existing(&self, upload: &Upload, start: &[u8]) -> Result<ExistingObject> {
        if upload.path == upload.own_path {
            return Ok(ExistingObject::Own);
        }

        self.call(&upload.path, async {
            let found = match self
                .bucket
                .get_opts(
                    &upload.path,
                    GetOptions {
                        head: true,
                        ..GetOptions::default()
                    },
                )
                .await
            {
                Err(object_store::Error::NotFound { .. }) => return Ok(ExistingObject::None),
                Err(object_store::Error::PermissionDenied { .. }) => {
                    return Ok(ExistingObject::Unknown);
                }
                found => found?,
            };

            let is_own = match (
                found.attributes.get(&TOPIC_ID),
                found.meta.size.min(start.len() as u64),
            ) {
                (Some(id), _) => **id == upload.topic_id,
                (None, length) => {
                    length > 0
                        && start.starts_with(&self.bucket.get_range(&upload.path, 0..length).await?)
                }
            };
            Ok(if is_own {
                ExistingObject::Own
            } else {
                ExistingObject::Foreign
            })
        })
    }

    /// Uploads one part. The first call chooses the object's name and begins the multipart upload.
    pub(super) fn add_part(&self, upload: &mut Upload, part: Vec<u8>) -> Result<()> {
        if upload.parts.is_none() {
            match self.check_existing(upload, &part)? {
                ExistingObject::Foreign | ExistingObject::Unknown => upload.use_fallback_name(),
                ExistingObject::Own => upload.is_contested = false,
                ExistingObject::None => {}
            }
        }

        let options = upload.attributes().into();
        self.call(&upload.path, async {
            let parts = match &mut upload.parts {
                Some(parts) => parts,
                none => none.insert(
                    self.bucket
                        .put_multipart_opts(&upload.path, options)
                        .await?,
                ),
            };
            parts.put_part(part.into()).await
        })
    }

    /// Uploads `rest`, the last bytes, and completes the S3 object. Returns true if the topic id
    /// had to be added to the object's name, to avoid overwriting another topic's object.
    pub(super) fn finish(&self, mut upload: Upload, rest: Vec<u8>) -> Result<bool> {
        let Some(mut parts) = upload.parts.take() else {
            return self.put(&upload, &rest.into());
        };
        if !rest.is_empty() {
            self.call(&upload.path, parts.put_part(rest.into()))?;
        }

        if upload.is_contested && self.check_existing(&upload, &[])? == ExistingObject::Foreign {
            let _ = self.call(&upload.path, parts.abort());
            return Err(Error::outage(format!(
                "Another topic has taken the name {}.",
                upload.path
            )));
        }
        self.call(&upload.path, parts.complete())
            .map(|_| upload.path == upload.own_path)
    }

    /// Uploads a whole object in one request. If another topic's object already has the intended
    /// name, uses a fallback name that includes the topic id. Returns whether the fallback name was
    /// used.
    fn put(&self, upload: &Upload, bytes: &Bytes) -> Result<bool> {
        let put = |path, mode| {
            self.bucket.put_opts(
                path,
                bytes.clone().into(),
                PutOptions {
                    mode,
                    ..upload.attributes().into()
                },
            )
        };

        // Some stores lack conditional writes, so use them only where the check is not enough.
        let (path, mode) = match self.check_existing(upload, bytes)? {
            ExistingObject::Foreign => (&upload.own_path, PutMode::Overwrite),
            ExistingObject::Unknown => (&upload.path, PutMode::Create),
            ExistingObject::None if upload.is_contested => (&upload.path, PutMode::Create),
            ExistingObject::None | ExistingObject::Own => (&upload.path, PutMode::Overwrite),
        };
        self.call(path, async {
            match put(path, mode).await {
                Err(object_store::Error::AlreadyExists { .. }) => {
                    put(&upload.own_path, PutMode::Overwrite)
                        .await
                        .map(|_| true)
                }
                done => done.map(|_| *path == upload.own_path),
            }
        })
    }

    /// Aborts a multipart upload. If that fails, only a bucket lifecycle rule frees its parts.
    pub(super) fn abort_upload(&self, upload: Upload) {
        if let Some(mut parts) = upload.parts {
            let _ = self.call(&upload.path, parts.abort());
        }
    }

    /// Blocks until the S3 request `call` for the object `path` completes. A failed request is
    /// reported as an outage, so the sink task restarts and writes the same objects again.
    fn call<T>(
        &self,
        path: &Path,
        call: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        let ended = block_unless_stopped(&self.runtime, &self.context, call);
        ended
            .ok_or_else(|| Error::failed("The task was stopped during an upload."))?
            .map_err(|error| {
                let message = format!("Cannot write {path}: {error}");
                let key = match response_element(&error, "Code") {
                    Some("NoSuchBucket") => BUCKET,
                    Some("SignatureDoesNotMatch") => SECRET,
                    Some("InvalidAccessKeyId" | "AccessDenied") => KEY_ID,
                    Some(_) => return Error::outage(message),
                    None => URL,
                };
                Error::outage(message).with_key(key)
            })
    }
}
