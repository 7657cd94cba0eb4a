//! The crate `kafka`, which speaks the requests of Kafka 0.8: records of format 0, and offsets.

use kafka::client::{Compression, FetchOffset, GroupOffsetStorage, KafkaClient};
use kafka::consumer::Consumer;
use kafka::producer::{Producer, Record};

fn main() -> kafka::Result<()> {
    let hosts = || std::env::args().skip(1).collect();
    let mut client = KafkaClient::new(hosts());
    while client.fetch_topic_offsets("crate", FetchOffset::Latest).is_err() {
        client.load_metadata(&["crate"])?;
    }
    for (value, compression) in [("first", Compression::NONE), ("second", Compression::GZIP)] {
        let mut producer = Producer::from_hosts(hosts()).with_compression(compression).create()?;
        producer.send(&Record::from_value("crate", value))?;
        let mut consumer = Consumer::from_hosts(hosts())
            .with_topic("crate".into())
            .with_group("crate".into())
            .with_fallback_offset(FetchOffset::Earliest)
            .with_offset_storage(Some(GroupOffsetStorage::Kafka))
            .create()?;
        for set in consumer.poll()?.iter() {
            set.messages().iter().for_each(|it| println!("{} {}", it.offset, it.value.escape_ascii()));
            consumer.consume_messageset(set)?;
        }
        consumer.commit_consumed()?;
    }
    Ok(())
}
