//! Kafka Streams in Rust: a typed DSL and the Processor API, with Kafka's names and bytes.
//!
//! ```
//! use ottla_streams::{StreamsBuilder, TopologyTest};
//!
//! let builder = StreamsBuilder::new();
//! let words = builder.stream::<(), String>("words");
//! words.group_by(|_, word| word.clone()).count().to_stream().to("counts");
//!
//! let mut test = TopologyTest::new(builder.build())?;
//! test.pipe("words", (), "kafka".to_owned())?;
//! assert_eq!(test.read("counts")?, [("kafka".to_owned(), 1_i64)]);
//! # Ok::<(), ottla_streams::Error>(())
//! ```
//!
//! | to | use |
//! |---|---|
//! | describe the processing | [`StreamsBuilder`], with [`KStream`] and [`KTable`], or a [`Processor`] |
//! | choose a format | [`Serde`], such as [`Json`] |
//! | test it without a broker | [`TopologyTest`] |
//! | run it against a cluster | [`KafkaStreams`] and [`StreamsConfig`]; [`Event`] says what happens |
//!
//! The manual is `docs/streams.md`.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

mod config;
mod dsl;
mod error;
#[cfg(feature = "native")]
mod native;
mod processor;
#[doc(hidden)]
pub mod quickstart;
mod record;
#[doc(hidden)]
pub mod runtime;
mod serdes;
pub mod state;
mod task;
mod testing;
mod topology;

pub use bytes::Bytes;

pub use self::config::StreamsConfig;
pub use self::dsl::{
    BranchedKStream, CogroupedKStream, GlobalKTable, JoinWindows, KGroupedStream, KGroupedTable,
    KStream, KTable, Materialized, SessionWindows, SlidingWindows, StreamsBuilder, Suppressed,
    TimeWindows,
};
pub use self::error::{Error, ErrorKind, Result};
#[cfg(feature = "native")]
pub use self::native::KafkaStreams;
pub use self::processor::{Context, Processor};
pub use self::record::{Headers, Record, RecordMetadata};
#[doc(inline)]
pub use self::runtime::{Event, KeyHosts, Role, State};
pub use self::serdes::{Data, Json, Serde, Session, Windowed, not_null};
pub use self::state::StoreBuilder;
pub use self::task::{Punctuation, PunctuationType, TaskId, TaskMetrics};
pub use self::testing::TopologyTest;
pub use self::topology::{Consumed, Node, Produced, Topology};
#[doc(hidden)]
pub use self::{
    dsl::{Fixed, Seen},
    runtime::waits::Wait,
    task::{Lookahead, catch, is_ahead, raise},
    testing::LiveInput,
    topology::{Decoder, Encoder, Stage, TableBacklog},
};

/// A shorthand for `Send + Sync + 'static`, the bound on functions that all threads of an
/// application may call.
pub trait Shared: Send + Sync + 'static {}

impl<T: Send + Sync + 'static> Shared for T {}

/// Converts a duration to milliseconds, saturating at `i64::MAX`.
fn millis(duration: std::time::Duration) -> i64 {
    duration.as_millis().try_into().unwrap_or(i64::MAX)
}

/// `Debug` by the name alone, for types that hold closures or passwords.
macro_rules! opaque {
    ($([$($parameter:ident),*] $type:ty;)*) => {$(
        impl<$($parameter),*> std::fmt::Debug for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(std::any::type_name::<Self>())
            }
        }
    )*};
}

opaque! {
    [] Materialized;
    [] Seen<'_>;
    [] StoreBuilder;
    [] StreamsBuilder;
    [] StreamsConfig;
    [] Topology;
    [] TopologyTest;
    [] runtime::StreamThread;
    [] state::Forks;
    [] state::InMemory;
    [] state::ReadOnly<'_>;
    [] state::Stores<'_>;
    [] state::Writable<'_>;
    [K, V] BranchedKStream<K, V>;
    [K, V] Consumed<K, V>;
    [K, V] Context<'_, K, V>;
    [K, V] GlobalKTable<K, V>;
    [K, V] KGroupedTable<K, V>;
    [K, V] KStream<K, V>;
    [K, V] KTable<K, V>;
    [K, V] Node<K, V>;
    [K, V] Produced<K, V>;
    [K, A, W] CogroupedKStream<K, A, W>;
    [K, V, A] dsl::Fold<'_, K, V, A>;
    [K, V, W] KGroupedStream<K, V, W>;
}
#[cfg(feature = "native")]
opaque! { [] KafkaStreams; }
