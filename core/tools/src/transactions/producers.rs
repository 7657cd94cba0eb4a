//! `describe-producers`, `find-hanging` and `abort`, which work on the producers of partitions.

use ottla_base::ids::{TopicPartition, by_topic, grouped};
use ottla_base::time::Instant;
use ottla_client::{Destination, Reply};
use ottla_protocol::messages::describe_producers_request::TopicRequest;
use ottla_protocol::messages::describe_producers_response::ProducerState;
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, ListTransactionsRequest, MetadataResponse,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::{List, cells, check_success, or_none, print, report_failure};
use crate::admin::Admin;
use crate::failure::{Refusal, refusal};
use crate::options::Options;
use crate::partitions::ask_metadata;
use crate::runner::{Next, Steps};
use crate::{Output, ToolCx};

const MINUTE_MS: i64 = 60_000;

/// The state of a running `kafka-transactions` command that works on partitions' producers:
/// `describe-producers`, `find-hanging` or `abort`.
#[derive(Clone, Debug)]
pub(crate) struct Producers {
    goal: Goal,
    topic: Option<Str>,
    partition: Option<i32>,
    broker: Option<i32>,
    stage: Stage,
    /// The partitions, by the broker to ask.
    places: Vec<(i32, Vec<TopicPartition>)>,
    found: Vec<(TopicPartition, ProducerState)>,
}

/// A `kafka-transactions` action that describes a partition's producers, finds hanging transactions
/// or aborts one. `AbortAt` identifies the transaction by its start offset, and `Abort` by its
/// producer.
#[derive(Clone, Debug)]
enum Goal {
    Describe,
    FindHanging { idle_ms: i64 },
    AbortAt(i64),
    Abort(ProducerState),
}

/// The current step of a `kafka-transactions` command: sending Metadata, DescribeProducers,
/// ListTransactions or DescribeTransactions, or writing the abort marker.
#[derive(Clone, Debug)]
enum Stage {
    Metadata,
    Producers,
    Ids(List),
    /// Transactional ids by their coordinator.
    Transactions(Vec<(i32, Vec<Str>)>),
    Marker(ProducerState),
}

impl Producers {
    /// Prepares the `describe-producers`, `abort` or `find-hanging` subcommand of
    /// `kafka-transactions`. The error says which options are missing.
    pub(crate) fn new(command: &str, options: &Options) -> Result<Self, &'static str> {
        let long = |name| options.number::<i64>(name).ok().flatten();
        let int = |name| options.number::<i32>(name).ok().flatten();
        let topic = options.value("topic").map(Str::from);
        let partition = int("partition");
        let broker = int("broker-id");
        let goal = match (command, long("start-offset"), long("producer-id")) {
            ("describe-producers", ..) => Goal::Describe,
            ("abort", Some(offset), _) => Goal::AbortAt(offset),
            ("abort", None, Some(producer_id)) => Goal::Abort(ProducerState {
                producer_id,
                producer_epoch: int("producer-epoch")
                    .ok_or("Missing required argument --producer-epoch")?,
                coordinator_epoch: int("coordinator-epoch")
                    .ok_or("Missing required argument --coordinator-epoch")?,
                ..Default::default()
            }),
            ("abort", None, None) => {
                return Err(
                    "The transaction to abort must be identified either with --start-offset (for brokers on \
                            3.0 or above) or with --producer-id, --producer-epoch, and --coordinator-epoch (for older \
                            brokers)",
                );
            }
            _ if topic.is_none() && broker.is_none() => {
                return Err(
                    "The `find-hanging` command requires either --topic or --broker-id to limit the scope of \
                            the search",
                );
            }
            _ if topic.is_none() && partition.is_some() => {
                return Err("The --partition argument requires --topic to be provided");
            }
            _ => Goal::FindHanging {
                idle_ms: long("max-transaction-timeout").unwrap_or(15) * MINUTE_MS,
            },
        };

        Ok(Self {
            goal,
            topic,
            partition,
            broker,
            stage: Stage::Metadata,
            places: Vec::new(),
            found: Vec::new(),
        })
    }

    /// Moves the lookup of active producers to `stage`, which decides the next requests to send.
    /// Returning to `Stage::Metadata` counts as a retry.
    fn enter(&mut self, stage: Stage) -> Next {
        self.stage = stage;
        if matches!(self.stage, Stage::Metadata) {
            Next::Again
        } else {
            Next::Proceed
        }
    }

    /// Groups the selected partitions by the broker to query, which is `--broker-id` or else the
    /// partition's leader. Fetches the metadata again if a needed leader is unknown.
    fn locate(&mut self, metadata: &MetadataResponse) -> Result<Next, Refusal> {
        let mut places = Vec::new();
        for topic in &metadata.topics {
            if !check_all_succeeded([topic.error_code])? {
                return Ok(Next::Again);
            }

            for it in &topic.partitions {
                let is_wanted = self
                    .partition
                    .is_none_or(|wanted| wanted == it.partition_index);
                if is_wanted
                    && self
                        .broker
                        .is_none_or(|broker| it.replica_nodes.contains(&broker))
                {
                    let name = TopicPartition {
                        topic: topic.name.clone().unwrap_or_default(),
                        partition: it.partition_index,
                    };
                    places.push((self.broker.unwrap_or(it.leader_id), name));
                }
            }
        }

        if places.is_empty() && self.partition.is_some() {
            return Err(refusal(ErrorCode::UnknownTopicOrPartition, None));
        }
        self.places = grouped(places).collect();
        Ok(self.enter(match &self.goal {
            _ if self.places.iter().any(|(broker, _)| *broker < 0) => Stage::Metadata,
            Goal::Abort(producer) => Stage::Marker(producer.clone()),
            _ => Stage::Producers,
        }))
    }

    /// Continues a `kafka-transactions` command with the DescribeProducers responses.
    /// `describe-producers` prints the producers, `find-hanging` picks out idle open transactions,
    /// and `abort` finds the transaction at the given start offset.
    fn handle_producers(
        &mut self,
        cx: &mut ToolCx<'_>,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        self.found.clear();
        for reply in replies {
            for topic in reply.decode::<DescribeProducersResponse>()?.topics {
                for it in topic.partitions {
                    if !check_all_succeeded([it.error_code])? {
                        return Ok(self.enter(Stage::Metadata));
                    }

                    let name = TopicPartition {
                        topic: topic.name.clone(),
                        partition: it.partition_index,
                    };
                    self.found.extend(
                        it.active_producers
                            .into_iter()
                            .map(|producer| (name.clone(), producer)),
                    );
                }
            }
        }

        match self.goal {
            Goal::FindHanging { idle_ms } => {
                let now = cx.now.wall;
                self.found.retain(|(_, producer)| {
                    producer.current_txn_start_offset >= 0
                        && now.saturating_sub(producer.last_timestamp) > idle_ms
                });
                if self.found.is_empty() {
                    return Ok(self.print_hanging(cx));
                }

                let producer_id_filters = self
                    .found
                    .iter()
                    .map(|(_, producer)| producer.producer_id)
                    .collect();
                let request = ListTransactionsRequest {
                    producer_id_filters,
                    ..Default::default()
                };
                Ok(self.enter(Stage::Ids(List {
                    request,
                    brokers: Vec::new(),
                })))
            }
            Goal::AbortAt(offset) => {
                match self.found.iter().find(|(_, producer)| {
                    offset >= 0 && producer.current_txn_start_offset == offset
                }) {
                    Some((_, producer)) => Ok(self.enter(Stage::Marker(producer.clone()))),
                    None => Err(Refusal::terse(format!(
                        "Could not find any open transactions starting at offset {offset} on partition {}",
                        self.requested_partition()
                    ))),
                }
            }
            Goal::Describe | Goal::Abort(_) => {
                let rows = self.found.iter().map(|(_, producer)| {
                    let start = or_none(
                        Some(producer.current_txn_start_offset).filter(|start| *start >= 0),
                    );
                    cells(&[
                        &producer.producer_id,
                        &producer.producer_epoch,
                        &producer.coordinator_epoch,
                        &producer.last_sequence,
                        &producer.last_timestamp,
                        &start,
                    ])
                });
                let heads = "ProducerId ProducerEpoch LatestCoordinatorEpoch LastSequence LastTimestamp \
                             CurrentTransactionStartOffset";
                Ok(print(cx, heads, rows))
            }
        }
    }

    /// Handles the DescribeTransactions responses, and prints the hanging transactions. A
    /// transaction hangs if it is open in a partition, but its coordinator does not list that
    /// partition for it.
    fn handle_transactions(
        &mut self,
        cx: &mut ToolCx<'_>,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        for reply in replies {
            let states = reply
                .decode::<DescribeTransactionsResponse>()?
                .transaction_states;
            for state in states
                .iter()
                .filter(|state| state.error_code != ErrorCode::TransactionalIdNotFound.code())
            {
                if !check_all_succeeded([state.error_code])? {
                    return Ok(self.enter(Stage::Metadata));
                }
                let has = |at: &TopicPartition| {
                    state.topics.iter().any(|topic| {
                        topic.topic == at.topic && topic.partitions.contains(&at.partition)
                    })
                };
                self.found
                    .retain(|(at, producer)| producer.producer_id != state.producer_id || !has(at));
            }
        }
        Ok(self.print_hanging(cx))
    }

    /// Prints the table of hanging transactions that were found, with each one's duration in
    /// minutes.
    fn print_hanging(&self, cx: &mut ToolCx<'_>) -> Next {
        let now = cx.now.wall;
        let rows = self.found.iter().map(|(at, producer)| {
            let minutes = now.saturating_sub(producer.last_timestamp) / MINUTE_MS;
            cells(&[
                &at.topic,
                &at.partition,
                &producer.producer_id,
                &producer.producer_epoch,
                &producer.coordinator_epoch,
                &producer.current_txn_start_offset,
                &producer.last_timestamp,
                &minutes,
            ])
        });
        let heads = "Topic Partition ProducerId ProducerEpoch CoordinatorEpoch StartOffset LastTimestamp \
                     Duration(min)";
        print(cx, heads, rows)
    }

    /// Returns the partition that the command line names.
    fn requested_partition(&self) -> TopicPartition {
        TopicPartition {
            topic: self.topic.clone().unwrap_or_default(),
            partition: self.partition.unwrap_or(-1),
        }
    }
}

impl Steps for Producers {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        match &mut self.stage {
            Stage::Metadata => match self.topic.clone() {
                Some(topic) => ask_metadata(now, admin, Some(&mut std::iter::once(topic))),
                None => ask_metadata(now, admin, None),
            },
            Stage::Producers => {
                for (broker, partitions) in &self.places {
                    let topics =
                        by_topic(partitions).map(|(name, partition_indexes)| TopicRequest {
                            name,
                            partition_indexes,
                        });
                    admin.ask(
                        now,
                        &Destination::Node(*broker),
                        (0, 0),
                        DescribeProducersRequest {
                            topics: topics.collect(),
                        },
                    );
                }
            }
            Stage::Ids(list) => list.ask(now, admin),
            Stage::Transactions(ids) => {
                for (broker, transactional_ids) in ids.clone() {
                    admin.ask(
                        now,
                        &Destination::Node(broker),
                        (0, 0),
                        DescribeTransactionsRequest { transactional_ids },
                    );
                }
            }
            Stage::Marker(producer) => {
                for (broker, partitions) in &self.places {
                    let topics = by_topic(partitions).map(|(name, partition_indexes)| {
                        WritableTxnMarkerTopic {
                            name,
                            partition_indexes,
                        }
                    });
                    let marker = WritableTxnMarker {
                        producer_id: producer.producer_id,
                        producer_epoch: producer.producer_epoch.try_into().unwrap_or(-1),
                        coordinator_epoch: producer.coordinator_epoch.max(0),
                        topics: topics.collect(),
                        ..Default::default()
                    };
                    admin.ask(
                        now,
                        &Destination::Node(*broker),
                        (0, 2),
                        WriteTxnMarkersRequest {
                            markers: vec![marker],
                        },
                    );
                }
            }
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        match (&self.stage, replies.first()) {
            (Stage::Producers, _) => self.handle_producers(cx, replies),
            (Stage::Transactions(_), _) => self.handle_transactions(cx, replies),
            (Stage::Ids(list), _) => {
                Ok(list
                    .decode_transactions(replies)?
                    .map_or(Next::Again, |listed| {
                        let ids = listed
                            .into_iter()
                            .map(|(broker, transaction)| (broker, transaction.transactional_id));
                        self.enter(Stage::Transactions(grouped(ids).collect()))
                    }))
            }
            (_, None) => Ok(Next::Again),
            (Stage::Metadata, Some(reply)) => self.locate(&reply.decode()?),
            (Stage::Marker(_), Some(reply)) => {
                let markers = reply.decode::<WriteTxnMarkersResponse>()?.markers;
                let partitions = markers
                    .iter()
                    .flat_map(|marker| &marker.topics)
                    .flat_map(|topic| &topic.partitions);
                Ok(
                    if check_all_succeeded(partitions.map(|partition| partition.error_code))? {
                        Next::Exit(0)
                    } else {
                        self.enter(Stage::Metadata)
                    },
                )
            }
        }
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        let broker = self
            .broker
            .map_or_else(|| "leader".to_owned(), |broker| format!("broker {broker}"));
        let task = match self.goal {
            Goal::Describe => {
                format!(
                    "describe producers for partition {} on {broker}",
                    self.requested_partition()
                )
            }
            Goal::FindHanging { .. } => "find hanging transactions".to_owned(),
            Goal::AbortAt(_) | Goal::Abort(_) => {
                format!(
                    "abort transaction on partition {}",
                    self.requested_partition()
                )
            }
        };
        report_failure(output, &task, &refusal)
    }
}

/// Returns `true` if all error codes mean success, and `false` if the first error calls for a
/// retry. Otherwise fails with that error.
fn check_all_succeeded(codes: impl IntoIterator<Item = i16>) -> Result<bool, Refusal> {
    check_success(
        codes.into_iter().find(|code| *code != 0).unwrap_or(0),
        |error| error.message().to_owned(),
    )
}
