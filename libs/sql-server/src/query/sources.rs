//! The meaning of a name: a stream or table, else a topic whose columns are inferred.

use std::collections::BTreeMap;

use ottla_http::Operation;
use ottla_kafka::ConsumerRecord;
use ottla_schema::topic::schema_id;
use ottla_sql::catalog::Source;
use ottla_sql::syntax::Name;
use ottla_sql::topics::is_internal;
use ottla_sql::{Error, bounded};
use tokio::task::block_in_place;

use crate::context::Context;
use crate::error::Result;
use crate::scan::{self, Scan, Spans};

/// The records that are looked at, at each end of a topic.
const SAMPLE_RECORDS: i64 = 1_000;
const SAMPLE_BYTES_MAX: usize = 8 << 20;

#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) source: Source,
    /// It is in the catalogue.
    pub(crate) is_declared: bool,
    pub(crate) notice: Option<String>,
    /// The records that its columns were guessed from.
    pub(crate) sampled: u64,
}

pub(crate) async fn find(context: &Context, name: &Name) -> Result<Found> {
    let mut catalog = std::sync::Arc::clone(&context.catalog);
    // Another server may have created it a moment ago.
    if let Some(server) = context.server().filter(|_| catalog.source(&name.text).is_none()) {
        let mut context = context.clone();
        server.refresh(&mut context).await;
        catalog = context.catalog;
    }
    if let Some(source) = catalog.source(&name.text) {
        // Any user may have declared the name before a topic got it.
        let topics = if context.server().is_some_and(|it| it.cluster.has_logins()) {
            context.topics().await?
        } else {
            Vec::new()
        };
        let shadowed =
            topics.iter().find(|it| it.name.eq_ignore_ascii_case(&source.name) && it.name != source.topic);
        if shadowed.is_none() || topics.iter().any(|it| it.name == source.topic) {
            let notice = shadowed.map(|it| {
                format!("{} is declared over the topic {}, not {}.", source.name, source.topic, it.name)
            });
            return Ok(Found { source: source.clone(), is_declared: true, notice, sampled: 0 });
        }
    }
    let topic = topic(context, name, "stream, table or topic").await?;
    context.need_on_topic(Operation::Read, &topic).await?;
    let samples = sample(context, &topic).await?;
    let (source, notice) = block_in_place(|| infer(context, &topic, &samples))?;
    Ok(Found { source, is_declared: false, notice, sampled: samples.len() as u64 })
}

/// Bytes can look like the id of a schema by chance, so a topic can be read without the registry.
fn infer(context: &Context, topic: &str, samples: &[ConsumerRecord]) -> Result<(Source, Option<String>)> {
    let infer = |registry| {
        bounded::infer_from(topic, samples.iter().map(Into::into), registry, context.has_logical_types)
    };
    let needs_registry = samples.iter().any(|it| {
        [(&it.key, true), (&it.value, false)].into_iter().any(|(part, is_key)| {
            part.as_ref().is_some_and(|bytes| schema_id(bytes, &it.headers, is_key).is_some())
        })
    });
    let cause = match context.registry.as_ref() {
        None => {
            needs_registry.then(|| "None is set (--schema-registry, ksql.schema.registry.url).".to_owned())
        }
        Some(registry) => match infer(Some(registry)) {
            Ok(source) => return Ok((source, None)),
            Err(error) => Some(error.to_string()),
        },
    };
    let notice = |cause| format!("{topic} seems to have a schema, but is read without a registry. {cause}");
    Ok((infer(None)?, cause.map(notice)))
}

/// The topic of exactly this name, else the only one that differs from it in case.
pub(super) async fn topic(context: &Context, name: &Name, noun: &str) -> Result<String> {
    let topics = context.topics().await?;
    let names = || topics.iter().map(|topic| topic.name.as_str());
    if let Some(topic) = ottla_sql::topics::named(name, names())? {
        return Ok(topic.to_owned());
    }
    // A topic that the caller may not describe is not listed.
    context.need_on_topic(Operation::Describe, &name.text).await?;
    let catalog = context.without_hidden().await?.catalog;
    let declared = catalog.sources().map(|source| source.name.as_str());
    let known = declared.chain(names().filter(|topic| !is_internal(topic)));
    Err(Error::unknown(noun, &name.text, known).at(name.span).into())
}

/// The oldest records, then the newest. A small topic is read whole.
async fn sample(context: &Context, topic: &str) -> Result<Vec<ConsumerRecord>> {
    let mut spans = scan::spans_of(&context.clients.admin()?, topic).await?;
    spans.retain(|_, span| !span.is_empty());
    let each = (SAMPLE_RECORDS / spans.len().max(1) as i64).max(10);
    let tails =
        spans.iter().map(|(it, span)| (it.clone(), (span.end - each).max(span.start + each)..span.end));
    let tails: Spans = tails.collect();
    // The first offsets may be those of aborted transactions, or have been compacted away.
    let (mut samples, newest) = tokio::try_join!(first(context, spans, each), first(context, tails, each))?;
    samples.extend(newest);
    Ok(samples)
}

/// The first records of each span.
async fn first(context: &Context, spans: Spans, each: i64) -> Result<Vec<ConsumerRecord>> {
    let config = context.clients.config.clone().set("max.partition.fetch.bytes", "262144");
    let (mut scan, mut by_partition, mut bytes) =
        (Scan::start(&config, spans)?, BTreeMap::<_, Vec<_>>::new(), 0);
    while bytes < SAMPLE_BYTES_MAX
        && let Some(records) = scan.next().await?
    {
        for mut record in records {
            let partition = record.partition;
            let taken = by_partition.entry(partition).or_default();
            if taken.len() as i64 >= each || bytes >= SAMPLE_BYTES_MAX {
                scan.advance(ottla_kafka::TopicPartition { topic: record.topic, partition }, i64::MAX)?;
                continue;
            }
            // Copies, so that the fetch is not kept.
            let headers = record.headers.iter_mut().flat_map(|(name, value)| value.iter_mut().chain([name]));
            for part in record.key.iter_mut().chain(&mut record.value).chain(headers) {
                (bytes, *part) = (bytes + part.len(), part.to_vec().into());
            }
            taken.push(record);
        }
    }
    Ok(by_partition.into_values().flatten().collect())
}
