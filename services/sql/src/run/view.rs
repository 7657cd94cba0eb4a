//! A view as a topology of Streams: a task for each partition of each source, and the workers.

use std::sync::Arc;

use bytes::Bytes;
use ottla_streams::{Consumed, KStream, Produced, StoreBuilder, StreamsBuilder};

use super::ends::{SourceDecoder, TimestampAssigner};
use super::row::{Key, Row};
use super::table::{Materialization, StoreContents};
use super::{Environment, Job, RESULT_STORE, publisher};
use crate::Result;
use crate::catalog::PersistentQuery;
use crate::syntax::SourceKind;
use crate::view::{Output, STATE_STORE, ViewPlan};

/// The topic through which changes reach the workers.
const EXCHANGE: &str = "Exchange-repartition";

impl Job {
    pub(crate) fn of_view(
        plan: &ViewPlan,
        query: &PersistentQuery,
        environment: &Environment,
    ) -> Result<Self> {
        let workers = query.view.as_ref().map_or(1, |view| view.workers.max(1));
        let builder = StreamsBuilder::new();
        builder.add_repartition_topic(EXCHANGE, workers.cast_signed());
        for (index, input) in plan.inputs.iter().enumerate() {
            let is_table = input.source.kind == SourceKind::Table;
            let decoder = SourceDecoder::new(input, is_table, &query.settings, environment)?;
            let decoder = decoder.widening(input, plan.reads_objects)?.of_view(input);
            let from = Consumed::from(&*input.source.topic)
                .decoder(decoder)
                .earliest();
            let from = if is_table { from.of_table() } else { from };

            let feeder = plan.feeder(index, workers, environment);
            let output = builder
                .named(&format!("Source-{index}"))
                .stream(from)
                .named(&format!("Feed-{index}"))
                .process(move || feeder.clone(), &[]);
            exchange(&output, &format!("Send-{index}"));
        }

        let stores = [STATE_STORE, RESULT_STORE];
        stores
            .iter()
            .for_each(|name| builder.add_store(StoreBuilder::key_value(name)));
        let worker = plan.worker(workers, environment);
        let output = builder
            .named("Exchange")
            .stream::<(), Bytes>(EXCHANGE)
            .named("Work")
            .process(move || worker.clone(), &stores);
        exchange(&output, "Send");

        let mut result: KStream<Key, Row> =
            output.named("Rows").flat_map(|(), output| match output {
                Output::Row(key, row) => Some((key, row)),
                Output::Batch { .. } => None,
            });
        if let Some(stamper) = TimestampAssigner::new(&query.sink)? {
            result = result
                .named("Timestamp")
                .process_values(move || stamper.clone(), &[]);
        }
        publisher::write(&builder, &result, query)?;

        let mut topology = builder.build();
        topology.declare_table_topic(&query.sink.topic);
        topology.declare_rounds(plan.rounds(workers));
        topology.keep_rows();
        let width = query.sink.values().count();
        Ok(Self {
            topology,
            table: Some(Materialization::new(
                &query.sink,
                StoreContents::Stored { width },
                None,
            )?),
            sequence: Arc::default(),
            made_bytes: Arc::default(),
        })
    }
}

/// Writes the batches among a task's `output` to their workers' partitions.
fn exchange(output: &KStream<(), Output>, name: &str) {
    let batches = output
        .named(&format!("{name}-batches"))
        .flat_map(|(), output| match output {
            Output::Batch { worker, changes } => Some((worker, changes)),
            Output::Row(..) => None,
        });
    batches
        .named(name)
        .to(Produced::from(EXCHANGE).partitioner(|worker: &u32, _| *worker));
}
