//! Texts and verdicts of schemas, beside those of Java's Avro and of Confluent's registry.

mod avro;
mod confluent;
mod random_avro;
