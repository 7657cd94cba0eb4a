//! An async [`Producer`], [`Consumer`], [`ShareConsumer`] and [`Admin`] for Ottla and Apache Kafka.
//!
//! ```no_run
//! use ottla_kafka::{Config, Consumer, Producer, ProducerRecord};
//!
//! # async fn example() -> Result<(), ottla_kafka::Error> {
//! let config = Config::new("localhost:9092").set("group.id", "kitchen");
//! let config = config.set("auto.offset.reset", "earliest");
//! Producer::new(&config)?.send(ProducerRecord::new("orders", "coffee").with_key("kim")).await?;
//!
//! let mut consumer = Consumer::subscribe(&config, &["orders"])?;
//! for record in consumer.poll().await? {
//!     println!("{:?}", record.value);
//! }
//! consumer.commit().await?;
//! consumer.close().await
//! # }
//! ```
//!
//! Each client has a thread for its connections, so the futures work in any runtime, or in none.
//! Every future is cancel-safe: dropping it loses no record and leaves the client usable.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

pub mod admin;
mod config;
mod consumer;
mod error;
mod producer;
mod share_consumer;
mod worker;

pub use bytes::Bytes;
pub use ottla_base::ids::TopicPartition;
pub use ottla_client::consumer::{CommittedOffset, Offset};
#[doc(hidden)]
pub use ottla_client::consumer::{Gap, GapCause, OpenBatch};
pub use ottla_client::partitioner::{Partitioner, partition_for_key};
pub use ottla_client::producer::{BorrowedRecord, GroupOffsets};
pub use ottla_client::share_consumer::{AcknowledgeType, Receipt, SharedRecord};
pub use ottla_client::{ConsumerRecord, Destination, ProducerRecord, RecordMetadata};
pub use ottla_protocol::{self as protocol, ErrorCode, Str};

pub use self::admin::Admin;
pub use self::config::Config;
pub use self::consumer::{Consumer, Event};
pub use self::error::Error;
pub use self::producer::{Delivery, Producer};
pub use self::share_consumer::ShareConsumer;

/// Checks at compile time that the futures of the admin client, producer and consumers are `Send`,
/// so that a multi-threaded runtime can spawn them.
#[cfg(test)]
#[expect(dead_code, reason = "it is only compiled")]
fn futures_are_send(
    mut admin: Admin,
    producer: Producer,
    mut consumer: Consumer,
    mut share: ShareConsumer,
) -> impl Send {
    use self::admin::{AclFilter, ConfigResource};
    async move {
        let partition = TopicPartition::new("t", 0);
        admin.create_topic("t", 1, 1).await?;
        admin.create_partitions("t", 2).await?;
        admin.delete_topic("t").await?;
        admin.topics().await?;
        let request = protocol::messages::ListGroupsRequest::default();
        admin.call(&Destination::Any, (0, 0), request).await?;

        admin.describe_configs(ConfigResource::Cluster).await?;
        admin.alter_configs(ConfigResource::Cluster, &[]).await?;
        admin.list_groups().await?;
        admin.describe_group("g").await?;
        admin.delete_group("g").await?;
        admin.alter_group_offsets("g", &[]).await?;
        admin.delete_group_offsets("g", &[]).await?;
        admin.delete_records(&[]).await?;
        admin.create_acls(&[]).await?;
        admin.describe_acls(&AclFilter::default()).await?;
        admin.delete_acls(&AclFilter::default()).await?;

        producer.begin_transaction().await?;
        let record = BorrowedRecord::new(&partition.topic, b"");
        producer.enqueue(record).await?.await?;
        producer.flush().await?;
        producer.commit_transaction().await?;
        producer.abort_transaction().await?;

        consumer.poll().await?;
        consumer.next_event().await?;
        consumer.commit().await?;
        consumer.commit_offsets(&[]).await?;
        consumer.committed(&[]).await?;
        consumer.position(&partition).await?;
        consumer.watermarks(&partition).await?;
        consumer.offsets_for_times(&[]).await?;
        consumer.partitions_for("t").await?;
        consumer.close().await?;

        share.poll().await?;
        share.commit().await?;
        share.close().await
    }
}
