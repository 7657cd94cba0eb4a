//! The tables' files, in a directory or in a bucket. Iceberg names them by URLs.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use iceberg::io::{FileMetadata, FileRead, FileWrite, InputFile, OutputFile, Storage};
use object_store::buffered::BufWriter;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _, RetryConfig};
use ottla_auth::Keys;
use ottla_bucket::{Bucket, Fault, Setting, Settings};
use tokio::io::AsyncWriteExt as _;

use crate::error::{Error, Result};
use crate::keys::{S3_ENDPOINT, S3_KEY_ID, S3_PATH_STYLE, S3_REGION, S3_SECRET, WAREHOUSE};

/// The name under which a directory is served.
pub(crate) const SERVED_BUCKET: &str = "lake";
/// The least that S3 takes for a part. An open file holds two: one fills while one is sent.
const PART_BYTES: usize = 5 << 20;
/// After so many retries the writer reports the error, and restarts from its last commit.
const RETRIES_MAX: usize = 5;
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// The storage of the tables' files, in a directory or an S3 bucket.
#[derive(Clone, Debug)]
pub(crate) struct Warehouse {
    pub(crate) store: Arc<dyn ObjectStore>,
    /// The URL of the store's top.
    root: String,
    /// The URL below which new tables are made.
    pub(crate) url: String,
    pub(crate) place: StorageKind,
}

/// The kind of storage behind a warehouse.
#[derive(Clone, Debug)]
pub(crate) enum StorageKind {
    Directory(PathBuf),
    Bucket(Bucket),
}

impl Warehouse {
    /// Opens the configured directory or S3 bucket that stores the lake's files. Set `is_served` if
    /// the lake exposes a local directory over the S3 API: its files then get URLs in the bucket
    /// [`SERVED_BUCKET`]. An error names the configuration file, line and key at fault.
    pub(crate) fn new(keys: &Keys, is_served: bool) -> Result<Self, String> {
        let given = WAREHOUSE.get(keys);
        if keys.written(WAREHOUSE.name).is_none() {
            ottla_process::private::create_default_folder(given.as_ref())
                .map_err(|error| WAREHOUSE.blame(keys, format!("{given}: {error}")))?;
        }

        let in_directory = |path: &str| Self::in_directory(path.as_ref(), is_served);
        match given.split_once("://") {
            Some(("s3", rest)) => Self::in_bucket(keys, rest.trim_end_matches('/')),
            Some(("file", path)) => in_directory(path).map_err(|why| WAREHOUSE.blame(keys, why)),
            Some(_) => Err(WAREHOUSE.blame(keys, "it is a directory, or s3://BUCKET/PREFIX")),
            None => in_directory(given).map_err(|why| WAREHOUSE.blame(keys, why)),
        }
    }

    /// Opens a warehouse in a local directory, creating it if needed. With `is_served`, its files
    /// get the `s3://` URLs under which the lake serves them.
    pub(crate) fn in_directory(path: &std::path::Path, is_served: bool) -> Result<Self, String> {
        let failed = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
        let made = std::fs::create_dir_all(path).and_then(|()| path.canonicalize());
        let directory = made.map_err(|error| failed(&error))?;
        let store = LocalFileSystem::new_with_prefix(&directory).map_err(|error| failed(&error))?;
        let root = if is_served {
            format!("s3://{SERVED_BUCKET}")
        } else {
            format!("file://{}", directory.display())
        };
        let store = Arc::new(store.with_fsync(true).with_automatic_cleanup(true));
        Ok(Self {
            store,
            url: root.clone(),
            root,
            place: StorageKind::Directory(directory),
        })
    }

    /// Creates a warehouse in S3 from the settings in `keys`. `path` is `BUCKET/PREFIX`, without
    /// `s3://`.
    fn in_bucket(keys: &Keys, path: &str) -> Result<Self, String> {
        let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
        if name.is_empty() || prefix.starts_with('/') || Path::parse(prefix).is_err() {
            return Err(WAREHOUSE.blame(keys, "it is s3://BUCKET/PREFIX"));
        }

        let settings = Settings {
            name,
            region: S3_REGION.get(keys),
            endpoint: S3_ENDPOINT.get(keys),
            is_path_style: S3_PATH_STYLE.get(keys)?,
            key_id: S3_KEY_ID.get(keys),
            secret: S3_SECRET.get(keys),
            ..Settings::default()
        };
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIMEOUT,
            ..Default::default()
        };
        let bucket = settings
            .open(|builder| builder.with_retry(retry))
            .map_err(|fault| config_error_message(keys, fault))?;

        Ok(Self {
            store: Arc::new(bucket.store.clone()),
            root: format!("s3://{name}"),
            url: format!("s3://{path}"),
            place: StorageKind::Bucket(bucket),
        })
    }

    /// Returns the directory's path or the bucket's URL, for messages.
    pub(crate) fn name(&self) -> String {
        match &self.place {
            StorageKind::Directory(directory) => directory.display().to_string(),
            StorageKind::Bucket(_) => self.url.clone(),
        }
    }

    /// Converts a file's URL to its path in the object store; fails if it is outside the store.
    pub(crate) fn path(&self, url: &str) -> Result<Path> {
        let path = url
            .strip_prefix(&self.root)
            .and_then(|path| path.strip_prefix('/'));
        path.and_then(|path| Path::parse(path).ok())
            .ok_or_else(|| Error::MissingFile(url.to_owned()))
    }

    /// Reads the whole file at `url`. Fails with `Error::MissingFile` if it does not exist.
    pub(crate) async fn get(&self, url: &str) -> Result<Bytes> {
        match self.store.get(&self.path(url)?).await {
            Ok(file) => Ok(file.bytes().await?),
            Err(object_store::Error::NotFound { .. }) => Err(Error::MissingFile(url.to_owned())),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes `bytes` to the object at `url`, replacing any existing one.
    pub(crate) async fn put(&self, url: &str, bytes: Bytes) -> Result {
        Ok(self
            .store
            .put(&self.path(url)?, bytes.into())
            .await
            .map(drop)?)
    }

    /// Lists the names of the files in the folder with this URL.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<String>> {
        let files = self.store.list(Some(&self.path(folder)?));
        Ok(files
            .map_ok(|file| file.location.filename().unwrap_or_default().to_owned())
            .try_collect()
            .await?)
    }

    /// Deletes the file at this URL. One that is gone already is no error.
    pub(crate) async fn remove(&self, url: &str) -> Result {
        self.remove_path(&self.path(url)?).await
    }

    /// Deletes the object at `path` in the warehouse's object store. A missing object is not an
    /// error.
    async fn remove_path(&self, path: &Path) -> Result {
        match self.store.delete(path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Deletes the files below a folder that `is_dead` selects, and returns their number. `is_dead`
    /// gets each file's name and its modification time in ms.
    pub(crate) async fn remove_below(
        &self,
        folder: &str,
        is_dead: impl Fn(&str, i64) -> bool,
    ) -> Result<usize> {
        let folder = self.path(folder)?;
        if let StorageKind::Directory(directory) = &self.place {
            remove_unfinished(&directory.join(folder.as_ref()), &is_dead);
        }

        let mut files = self.store.list(Some(&folder));
        let mut count = 0;
        while let Some(file) = files.try_next().await? {
            if is_dead(
                file.location.filename().unwrap_or_default(),
                file.last_modified.timestamp_millis(),
            ) {
                self.remove_path(&file.location).await?;
                count += 1;
            }
        }
        Ok(count)
    }

    /// Returns Iceberg's handle for writing the file at this URL.
    pub(crate) fn output(&self, url: String) -> OutputFile {
        OutputFile::new(Arc::new(self.clone()), url)
    }

    /// Returns a reader of byte ranges of the file at this URL.
    pub(crate) fn range_reader(&self, url: &str) -> Result<Box<dyn FileRead>> {
        Ok(Box::new(RangeReader(
            Arc::clone(&self.store),
            self.path(url)?,
        )))
    }
}

/// Converts a fault in the bucket's settings to a message that names the configuration key.
fn config_error_message(keys: &Keys, Fault { setting, sentence }: Fault) -> String {
    let key = match setting {
        Setting::Name => WAREHOUSE.name,
        Setting::Region => S3_REGION.name,
        Setting::Endpoint => S3_ENDPOINT.name,
        Setting::KeyId | Setting::Token => S3_KEY_ID.name,
        Setting::Secret => S3_SECRET.name,
    };
    keys.blame(key, sentence)
}

/// Deletes the partly written files that a killed writer left in a table's directory. They have a
/// suffix such as `#1`, and `object_store` neither lists nor deletes them. `is_dead` tells whether
/// a file is abandoned, given its name without the suffix and its modification time in ms.
fn remove_unfinished(table: &std::path::Path, is_dead: &impl Fn(&str, i64) -> bool) {
    let folders = ["data", "metadata"].map(|folder| std::fs::read_dir(table.join(folder)));
    for file in folders.into_iter().flatten().flatten().flatten() {
        let name = file.file_name();
        let Some((name, _)) = name.to_str().and_then(|name| name.split_once('#')) else {
            continue;
        };
        let written = file
            .metadata()
            .and_then(|metadata| metadata.modified())
            .ok();
        let written = written.and_then(|time| jiff::Timestamp::try_from(time).ok());
        if written.is_some_and(|time| is_dead(name, time.as_millisecond())) {
            _ = std::fs::remove_file(file.path());
        }
    }
}

/// A reader of byte ranges of one file in the object store.
struct RangeReader(Arc<dyn ObjectStore>, Path);

#[async_trait]
impl FileRead for RangeReader {
    async fn read(&self, range: Range<u64>) -> iceberg::Result<Bytes> {
        self.0
            .get_range(&self.1, range)
            .await
            .map_err(iceberg_error)
    }
}

/// A file being written to the object store. No reader sees it before it is closed.
struct Upload {
    parts: BufWriter,
    size: u64,
}

#[async_trait]
impl FileWrite for Upload {
    async fn write(&mut self, bytes: Bytes) -> iceberg::Result<()> {
        self.size += bytes.len() as u64;
        self.parts.put(bytes).await.map_err(iceberg_error)
    }

    async fn close(&mut self) -> iceberg::Result<FileMetadata> {
        self.parts.shutdown().await.map_err(iceberg_error)?;
        Ok(FileMetadata { size: self.size })
    }
}

#[async_trait]
#[typetag::serde]
impl Storage for Warehouse {
    async fn exists(&self, url: &str) -> iceberg::Result<bool> {
        match self
            .store
            .head(&self.path(url).map_err(iceberg_error)?)
            .await
        {
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            found => found.map(|_| true).map_err(iceberg_error),
        }
    }

    async fn metadata(&self, url: &str) -> iceberg::Result<FileMetadata> {
        let found = self
            .store
            .head(&self.path(url).map_err(iceberg_error)?)
            .await;
        Ok(FileMetadata {
            size: found.map_err(iceberg_error)?.size,
        })
    }

    async fn read(&self, url: &str) -> iceberg::Result<Bytes> {
        self.get(url).await.map_err(iceberg_error)
    }

    async fn reader(&self, url: &str) -> iceberg::Result<Box<dyn FileRead>> {
        self.range_reader(url).map_err(iceberg_error)
    }

    async fn write(&self, url: &str, bytes: Bytes) -> iceberg::Result<()> {
        self.put(url, bytes).await.map_err(iceberg_error)
    }

    async fn writer(&self, url: &str) -> iceberg::Result<Box<dyn FileWrite>> {
        let parts = BufWriter::with_capacity(
            Arc::clone(&self.store),
            self.path(url).map_err(iceberg_error)?,
            PART_BYTES,
        );
        Ok(Box::new(Upload {
            parts: parts.with_max_concurrency(1),
            size: 0,
        }))
    }

    async fn delete(&self, url: &str) -> iceberg::Result<()> {
        self.remove(url).await.map_err(iceberg_error)
    }

    async fn delete_prefix(&self, url: &str) -> iceberg::Result<()> {
        self.remove_below(url, |_, _| true)
            .await
            .map(drop)
            .map_err(iceberg_error)
    }

    async fn delete_stream(&self, mut urls: BoxStream<'static, String>) -> iceberg::Result<()> {
        while let Some(url) = urls.next().await {
            self.remove(&url).await.map_err(iceberg_error)?;
        }
        Ok(())
    }

    fn new_input(&self, url: &str) -> iceberg::Result<InputFile> {
        Ok(InputFile::new(Arc::new(self.clone()), url.to_owned()))
    }

    fn new_output(&self, url: &str) -> iceberg::Result<OutputFile> {
        Ok(self.output(url.to_owned()))
    }
}

/// Converts an error to an Iceberg error of the kind `Unexpected`.
fn iceberg_error(error: impl Into<Error>) -> iceberg::Error {
    iceberg::Error::new(iceberg::ErrorKind::Unexpected, error.into().to_string())
}

/// The error of serializing a warehouse. `Storage` requires serde's traits, for distributed
/// engines.
const STAYS_HERE: &str = "a warehouse holds keys, and does not leave its process";

impl serde::Serialize for Warehouse {
    fn serialize<S: serde::Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(serde::ser::Error::custom(STAYS_HERE))
    }
}

impl<'de> serde::Deserialize<'de> for Warehouse {
    fn deserialize<D: serde::Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(serde::de::Error::custom(STAYS_HERE))
    }
}
