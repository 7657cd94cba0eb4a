//! Exactly once, a dead letter topic and queries: type an account to see its balance.
//!
//! A record of `transfers` has an account as its key and an amount as its value.

use ottla_streams::*;

pub fn topology() -> Topology {
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("transfers")
        .try_map_values(|_, amount| amount.parse::<i64>())
        .group_by_key()
        .materialized("balances")
        .reduce(i64::saturating_add);
    builder.build()
}

pub fn carefully(config: StreamsConfig) -> StreamsConfig {
    config
        .set("processing.guarantee", "exactly_once_v2")
        .set("deserialization.exception.handler", "continue")
        .set("processing.exception.handler", "continue")
        .set("errors.dead.letter.queue.topic.name", "bad-transfers")
}

fn main() -> Result {
    let servers = std::env::args().nth(1).unwrap_or("localhost:9092".into());
    let config = carefully(StreamsConfig::new("bank", &servers));
    let streams = KafkaStreams::start(topology(), &config, |event| eprintln!("{event}"))?;
    let balances = streams.stores().key_value::<String, i64>("balances")?;
    for account in std::io::stdin().lines().map_while(Result::ok) {
        println!("{:?}", balances.get(&account));
    }
    streams.close()
}
