//! Registered schemas in an application of `ottla-streams`.

use std::sync::Arc;

use ottla_schema::Format;
use ottla_schema::registry::streams::{Plain, consumed, produced};
use ottla_schema::registry::{Definition, MemoryRegistry, Registry, SchemaSerde};
use ottla_streams::{Bytes, Json, StreamsBuilder, TopologyTest};

const SCHEMA: &str =
    r#"{"type": "record", "name": "Order", "fields": [{"name": "count", "type": "int"}]}"#;

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Order {
    count: i32,
}

#[test]
fn an_application_reads_and_writes_registered_records() {
    let registry = Arc::new(MemoryRegistry::default());
    let orders = SchemaSerde::new(registry.clone(), Definition::new(Format::Avro, SCHEMA)).unwrap();
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, Json<Order>>(consumed("in", Plain, orders.clone()))
        .filter(|_, order| order.count > 1)
        .to(produced("out", Plain, orders.clone()).unwrap());
    assert_eq!(registry.subjects().unwrap(), ["out-value"]);

    let mut test = TopologyTest::new(builder.build()).unwrap();
    let bytes = |count| Bytes::from(orders.serialize("in", &Order { count }).unwrap());
    for count in [1, 2] {
        test.pipe("in", "kim".to_owned(), bytes(count)).unwrap();
    }

    assert_eq!(
        test.read::<String, Bytes>("out").unwrap(),
        [("kim".to_owned(), bytes(2))]
    );
}
