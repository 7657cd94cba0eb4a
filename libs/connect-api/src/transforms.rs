//! Kafka's transforms and predicates, and two of Debezium's.

use crate::{PredicatePlugin, TransformPlugin};

pub(crate) fn plugins() -> Vec<TransformPlugin> {
    Vec::new()
}

pub(crate) fn predicates() -> Vec<PredicatePlugin> {
    Vec::new()
}
