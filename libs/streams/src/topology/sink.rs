//! Sinks: typed records become records of topics.

use std::sync::Arc;

use ottla_client::partitioner::murmur2;

use super::{NodeKind, supplier};
use crate::processor::Step;
use crate::task::{Outgoing, Route};
use crate::{Context, ErrorKind, Record, Result, Serde, Shared};

/// The topic of a sink, and how records are spread over it. A topic's name converts into it.
pub struct Produced<K, V> {
    topic: Topic<K, V>,
    pub(crate) partitioner: Option<Box<dyn Fn(&K, &V) -> Option<u32> + Send + Sync>>,
    /// Bytes at the end of a key that do not count for its partition.
    pub(crate) window_bytes: usize,
}

enum Topic<K, V> {
    Fixed(String),
    Chosen(Box<dyn Fn(&Record<K, V>) -> String + Send + Sync>),
}

impl<K: Serde, V: Serde> Produced<K, V> {
    /// Chooses a topic for each record.
    pub fn chosen_by(topic: impl Fn(&Record<K, V>) -> String + Shared) -> Self {
        Self { topic: Topic::Chosen(Box::new(topic)), partitioner: None, window_bytes: K::WINDOW_BYTES }
    }

    /// Sends each record to the partition of this number, modulo the topic's count of partitions.
    #[must_use]
    pub fn partitioner(self, number: impl Fn(&K, &V) -> u32 + Shared) -> Self {
        Self { partitioner: Some(Box::new(move |key, value| Some(number(key, value)))), ..self }
    }

    pub(crate) fn into_sink(self) -> NodeKind {
        let topic = if let Topic::Fixed(name) = &self.topic { Some(name.clone()) } else { None };
        NodeKind::Sink(supplier(Step(Arc::new(move |cx, record| self.write(cx, record)))), topic)
    }

    fn write(&self, cx: &mut Context<'_, (), ()>, record: Record<K, V>) -> Result {
        let topic = match &self.topic {
            Topic::Fixed(_) => cx.task.plan.sink_topics[cx.node].clone(),
            Topic::Chosen(choose) => choose(&record).into(),
        };
        let unwritable = |cause| ErrorKind::Production.because(cause);
        let key = cx.task.output.serialize(&record.key).map_err(unwritable)?;
        let value = cx.task.output.serialize(&record.value).map_err(unwritable)?;
        let spread = match (&self.partitioner, cx.task.output.bytes(&key)) {
            (Some(number), _) => number(&record.key, &record.value),
            (None, Some(key)) if self.window_bytes > 0 => {
                let inner = &key[..key.len().saturating_sub(self.window_bytes)];
                Some((murmur2(inner) & i32::MAX).cast_unsigned())
            }
            (None, _) => None,
        };
        let (route, timestamp) = (spread.map_or(Route::Any, Route::Spread), Some(record.timestamp));
        cx.task.send(Outgoing { topic, route, timestamp, key, value, headers: record.headers })
    }
}

impl<K: Serde, V: Serde> From<&str> for Produced<K, V> {
    fn from(topic: &str) -> Self {
        Self { topic: Topic::Fixed(topic.to_owned()), partitioner: None, window_bytes: K::WINDOW_BYTES }
    }
}
