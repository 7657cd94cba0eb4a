//! The example in Rust of docs/testing.md.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use ottla_kafka::{Config, Producer, ProducerRecord};

use crate::process::executable;

#[test]
fn the_manual_has_this_example() {
    let (_, example) = include_str!("example.rs")
        .rsplit_once("#[tokio::test]")
        .unwrap();
    assert!(
        include_str!("../../docs/testing.md")
            .contains(&example.replace("executable()", "\"ottla\""))
    );
}

#[tokio::test]
async fn an_order_outlives_two_errors() -> Result<(), Box<dyn std::error::Error>> {
    let rule = "api=Produce,error=NOT_ENOUGH_REPLICAS,count=2";
    let mut ottla = Command::new(executable())
        .args(["test", "--topic", "orders", "--rule", rule])
        .stdin(Stdio::piped()) // The cluster ends when `ottla` is dropped, which closes this pipe.
        .stdout(Stdio::piped())
        .spawn()?;
    let mut lines = BufReader::new(ottla.stdout.take().unwrap()).lines();
    let cluster: serde_json::Value = serde_json::from_str(&lines.next().unwrap()?)?;

    let producer = Producer::new(&Config::new(cluster["bootstrap"].as_str().unwrap()))?;
    let record = ProducerRecord::new("orders", "coffee");
    assert_eq!(producer.send(record).await?.offset, 0);
    Ok(())
}
