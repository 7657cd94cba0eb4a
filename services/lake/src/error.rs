//! The failures of reading and writing tables.

pub(crate) type Result<T = (), E = Error> = std::result::Result<T, E>;

/// A failure in reading or writing the lake's tables, such as a commit conflict or an error from
/// the catalog, storage or Kafka.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// Nothing was committed: load the table again.
    #[error("the table was changed by another writer")]
    Conflict,
    /// The writer does not retry, because an operator has to act.
    #[error("{0}")]
    Stopped(String),
    #[error(
        "{0} is not in the warehouse; every instance needs the warehouse that the table was written to"
    )]
    MissingFile(String),
    #[error("{0}")]
    Table(String),
    #[error("the catalog: {0}")]
    Catalog(String),
    #[error("the warehouse: {}", of_store(.0))]
    Store(#[from] object_store::Error),
    #[error("the warehouse: {}", of_store(.0))]
    Upload(#[from] std::io::Error),
    #[error("{0}")]
    Iceberg(#[from] iceberg::Error),
    #[error("{0}")]
    Arrow(#[from] arrow_schema::ArrowError),
    #[error("{0}")]
    Parquet(#[from] parquet::errors::ParquetError),
    #[error("the table's metadata: {0}")]
    Metadata(#[from] serde_json::Error),
    #[error("{0}")]
    Kafka(#[from] ottla_kafka::Error),
    #[error("the lake's own topic: {0}")]
    State(#[from] ottla_state_topic::Error),
    #[error("the index of keys in state.dir: {0}")]
    Index(#[from] fjall::Error),
}

/// Formats an object store's error. If it holds an XML response from S3, only that response's code
/// and message are shown.
fn of_store(error: &(dyn std::error::Error + 'static)) -> String {
    let element = |name| ottla_bucket::response_element(error, name);
    let answer = element("Code")
        .zip(element("Message"))
        .map(|(code, sentence)| format!("{code}: {sentence}"));
    answer.unwrap_or_else(|| error.to_string())
}
