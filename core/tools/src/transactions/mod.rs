//! `kafka-transactions`: the commands that query coordinators. The commands that begin with a
//! partition's producers are in [`producers`].

mod options;
mod producers;

use ottla_base::ids::TopicPartition;
use ottla_base::time::{Instant, Timestamp};
use ottla_client::{Destination, Reply};
use ottla_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, InitProducerIdRequest, InitProducerIdResponse,
    ListTransactionsRequest, ListTransactionsResponse, describe_transactions_response,
    list_transactions_response,
};
use ottla_protocol::{ErrorCode, Str};

use self::options::GRAMMAR;
use super::admin::Admin;
use super::client_config::admin_session;
use super::failure::{Refusal, refusal};
use super::runner::{Next, Runner, Steps};
use super::table::tabbed;
use super::{Environment, Exit, Output, ToolCx};

/// Parses the arguments of `kafka-transactions` and starts the tool.
pub(crate) fn start(arguments: &[String], environment: &Environment) -> Result<Runner, Exit> {
    if arguments
        .first()
        .is_some_and(|first| first == "-v" || first == "--version")
    {
        return Err(Exit::version());
    }

    let (command, options) = GRAMMAR
        .read(arguments)
        .map_err(|misread| misread.exit(GRAMMAR.name, 1))?;
    let session = admin_session(&options, environment)?;
    let of_id = |option, terminates| TransactionalIdCommand {
        id: options.value(option).unwrap_or_default().into(),
        terminates,
        coordinator: None,
    };
    Ok(match command.name {
        "list" => {
            let request = ListTransactionsRequest {
                duration_filter: options
                    .number("duration-filter")
                    .ok()
                    .flatten()
                    .unwrap_or(-1),
                transactional_id_pattern: options.value("transactional-id-pattern").map(Str::from),
                ..Default::default()
            };
            Runner::new(
                session,
                List {
                    request,
                    brokers: Vec::new(),
                },
            )
        }
        "describe" => Runner::new(session, of_id("transactional-id", false)),
        "forceTerminateTransaction" => Runner::new(session, of_id("transactionalId", true)),
        name => Runner::new(
            session,
            producers::Producers::new(name, &options).map_err(Exit::error)?,
        ),
    })
}

/// The step of `kafka-transactions` that sends ListTransactions to every broker.
#[derive(Clone, Debug)]
struct List {
    request: ListTransactionsRequest,
    brokers: Vec<i32>,
}

impl List {
    /// Decodes the brokers' ListTransactions responses, and returns each transaction with its
    /// coordinator's id. Returns `None` if the requests must be retried.
    fn decode_transactions(
        &self,
        replies: &[Reply],
    ) -> Result<Option<Vec<(i32, list_transactions_response::TransactionState)>>, Refusal> {
        let mut listed = Vec::new();
        for (broker, reply) in self.brokers.iter().zip(replies) {
            let answer: ListTransactionsResponse = reply.decode()?;
            let sentence = || {
                format!(
                    "ListTransactions request sent to broker {broker} failed with an unexpected exception"
                )
            };
            if !check_success(answer.error_code, |_| sentence())? {
                return Ok(None);
            }

            listed.extend(
                answer
                    .transaction_states
                    .into_iter()
                    .map(|state| (*broker, state)),
            );
        }
        Ok(Some(listed))
    }
}

impl Steps for List {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        self.brokers = admin.brokers();
        for broker in &self.brokers {
            admin.ask(
                now,
                &Destination::Node(*broker),
                (0, 2),
                self.request.clone(),
            );
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        let Some(listed) = self.decode_transactions(replies)? else {
            return Ok(Next::Again);
        };
        let rows = listed.iter().map(|(broker, transaction)| {
            cells(&[
                &transaction.transactional_id,
                broker,
                &transaction.producer_id,
                &transaction.transaction_state,
            ])
        });
        Ok(print(
            cx,
            "TransactionalId Coordinator ProducerId TransactionState",
            rows,
        ))
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        report_failure(output, "list transactions", &refusal)
    }
}

/// The state of a `kafka-transactions` command that acts on one transactional id: `describe` or
/// `forceTerminateTransaction`.
#[derive(Clone, Debug)]
struct TransactionalIdCommand {
    id: Str,
    terminates: bool,
    coordinator: Option<i32>,
}

impl Steps for TransactionalIdCommand {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        let id = self.id.clone();
        match self.coordinator.map(Destination::Node) {
            None => admin.ask(
                now,
                &Destination::Any,
                (1, 3),
                FindCoordinatorRequest {
                    key: id,
                    key_type: 1,
                    ..Default::default()
                },
            ),
            Some(to) if self.terminates => {
                let request = InitProducerIdRequest {
                    transactional_id: Some(id),
                    transaction_timeout_ms: 30_000,
                    ..Default::default()
                };
                admin.ask(now, &to, (0, 5), request);
            }
            Some(to) => {
                admin.ask(
                    now,
                    &to,
                    (0, 0),
                    DescribeTransactionsRequest {
                        transactional_ids: vec![id],
                    },
                );
            }
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        let Some(reply) = replies.first() else {
            return Ok(Next::Again);
        };
        let sentence = |error: ErrorCode| match error {
            ErrorCode::TransactionalIdNotFound => format!(
                "DescribeTransactions request for transactionalId `{}` failed because the ID could not be found",
                self.id
            ),
            error => error.message().to_owned(),
        };

        let Some(coordinator) = self.coordinator.take() else {
            let found: FindCoordinatorResponse = reply.decode()?;
            self.coordinator = check_success(found.error_code, sentence)?.then_some(found.node_id);
            return Ok(if self.coordinator.is_some() {
                Next::Proceed
            } else {
                Next::Again
            });
        };

        if self.terminates {
            let is_fenced = check_success(
                reply.decode::<InitProducerIdResponse>()?.error_code,
                sentence,
            )?;
            return Ok(if is_fenced {
                Next::Exit(0)
            } else {
                Next::Again
            });
        }

        match reply
            .decode::<DescribeTransactionsResponse>()?
            .transaction_states
            .first()
        {
            Some(state) if check_success(state.error_code, sentence)? => {
                let heads = "CoordinatorId TransactionalId ProducerId ProducerEpoch TransactionState TransactionTimeoutMs \
                             CurrentTransactionStartTimeMs TransactionDurationMs TopicPartitions";
                Ok(print(
                    cx,
                    heads,
                    [transaction_row(coordinator, state, cx.now.wall)],
                ))
            }
            _ => Ok(Next::Again),
        }
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        let task = if self.terminates {
            "force terminate transactionalId"
        } else {
            "describe transaction state of transactional-id"
        };
        report_failure(output, &format!("{task} `{}`", self.id), &refusal)
    }
}

/// Returns the cells of a transaction's row in the table of `describe`.
fn transaction_row(
    coordinator: i32,
    it: &describe_transactions_response::TransactionState,
    now: Timestamp,
) -> Vec<String> {
    let start = Some(it.transaction_start_time_ms).filter(|start| *start >= 0);
    let partitions = it
        .topics
        .iter()
        .flat_map(|topic| TopicPartition::each(&topic.topic, &topic.partitions));
    cells(&[
        &coordinator,
        &it.transactional_id,
        &it.producer_id,
        &it.producer_epoch,
        &it.transaction_state,
        &it.transaction_timeout_ms,
        &or_none(start),
        &or_none(start.map(|start| now.saturating_sub(start))),
        &partitions
            .map(|partition| partition.to_string())
            .collect::<Vec<_>>()
            .join(","),
    ])
}

/// Returns `true` if the error code means success, and `false` if the request must be retried.
/// Fails at any other error, with the message from `sentence`.
fn check_success(code: i16, sentence: impl FnOnce(ErrorCode) -> String) -> Result<bool, Refusal> {
    match ErrorCode::of(code) {
        ErrorCode::None => Ok(true),
        error if error.is_retriable() && error != ErrorCode::UnknownTopicOrPartition => Ok(false),
        error => Err(refusal(error, Some(&sentence(error)))),
    }
}

/// Formats the number, or the word `None` if it is absent.
fn or_none(number: Option<i64>) -> String {
    number.map_or_else(|| "None".to_owned(), |number| number.to_string())
}

/// Formats values as the cells of a table row.
fn cells(values: &[&dyn std::fmt::Display]) -> Vec<String> {
    values.iter().map(ToString::to_string).collect()
}

/// Prints a table under the space-separated headings `heads`, and exits with code 0.
fn print(cx: &mut ToolCx<'_>, heads: &str, rows: impl IntoIterator<Item = Vec<String>>) -> Next {
    let heads = heads.split(' ').map(str::to_owned).collect();
    cx.output.stdout.push_str(&tabbed(
        &std::iter::once(heads).chain(rows).collect::<Vec<_>>(),
    ));
    Next::Exit(0)
}

/// Prints why `task` failed to standard error, and returns exit code 1.
fn report_failure(output: &mut Output, task: &str, refusal: &Refusal) -> i32 {
    output.stderr.push_str(&if refusal.class.is_empty() {
        refusal.complaint()
    } else {
        format!(
            "Failed to {task}: {}. Enable debug logging for additional detail.\n",
            refusal.message
        )
    });
    1
}
