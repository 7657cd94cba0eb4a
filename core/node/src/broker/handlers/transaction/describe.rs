//! DescribeTransactions and ListTransactions (KIP-664, KIP-994, KIP-1152).

use ottla_base::ids::{TopicIdPartition, by_topic};
use ottla_base::time::Timestamp;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_log::LogStore;
use ottla_pattern::Re2Pattern;
use ottla_protocol::messages::describe_transactions_response::{
    TopicData, TransactionState as Described,
};
use ottla_protocol::messages::list_transactions_response::TransactionState as Listed;
use ottla_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
    ListTransactionsResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Env, ValidatedRequest};
use crate::authorizer::{Access, Operation, Resource};
use crate::broker::internal_topics::TRANSACTION_TOPIC;
use crate::coordinator::transaction::{
    Transaction, TransactionRequest, TransactionResponse, TransactionState,
};
use crate::request::repeats::drop_repeats;

/// Returns the transactional ids to describe, without repeats.
pub(crate) fn ids(mut asked: DescribeTransactionsRequest) -> Vec<Str> {
    drop_repeats(&mut asked.transactional_ids, Str::clone);
    asked.transactional_ids
}

/// Splits DescribeTransactions into one coordinator request for each transactional id.
pub(crate) fn questions(ids: &[Str]) -> Vec<ValidatedRequest> {
    ids.iter()
        .map(|id| Ok(TransactionRequest::Describe(id.clone())))
        .collect()
}

/// Builds the DescribeTransactions response from the coordinators' results, in the order of the
/// transactional ids in `ids`.
pub(crate) fn described(
    ids: &[Str],
    answers: Vec<TransactionResponse>,
) -> DescribeTransactionsResponse {
    let mut by_id = BTreeMap::new();
    for answer in answers {
        if let TransactionResponse::Described(id, found) = answer {
            by_id.insert(id, found);
        }
    }

    let states = ids.iter().filter_map(|id| {
        let transactional_id = id.clone();
        Some(match by_id.get(id)? {
            Err(error) => Described {
                error_code: error.code(),
                transactional_id,
                ..Default::default()
            },
            Ok(found) => Described {
                error_code: 0,
                transactional_id,
                transaction_state: Str::from_static(found.state.name()),
                transaction_timeout_ms: found.timeout_ms,
                transaction_start_time_ms: found.started_at,
                producer_id: found.producer.id,
                producer_epoch: found.producer.epoch,
                topics: by_topic(&found.partitions)
                    .map(|(topic, partitions)| TopicData { topic, partitions })
                    .collect(),
            },
        })
    });
    DescribeTransactionsResponse {
        transaction_states: states.collect(),
        ..Default::default()
    }
}

/// Returns the partitions of `__transaction_state` that this broker leads.
pub(crate) fn coordinators_here<S: LogStore>(env: &Env<'_, '_, S>) -> Vec<TopicIdPartition> {
    let Some(topic) = env.image().topic(TRANSACTION_TOPIC) else {
        return Vec::new();
    };
    let led = topic
        .partitions
        .iter()
        .filter(|(_, registration)| registration.leader == env.config.node_id);
    led.map(|(partition, _)| TopicIdPartition {
        topic_id: topic.id,
        partition: *partition,
    })
    .collect()
}

/// Builds the ListTransactions response from the coordinators' `answers`. It includes only
/// transactions that pass the request's filters and that the principal may describe.
pub(crate) fn listed(
    asked: &ListTransactionsRequest,
    access: Access<'_>,
    now: Timestamp,
    answers: Vec<TransactionResponse>,
) -> ListTransactionsResponse {
    let refusal = |error: ErrorCode| ListTransactionsResponse {
        error_code: error.code(),
        ..Default::default()
    };
    let pattern = asked
        .transactional_id_pattern
        .as_ref()
        .filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.map(|pattern| Re2Pattern::new(pattern)).transpose() else {
        return refusal(ErrorCode::InvalidRegularExpression);
    };

    let states: BTreeSet<&str> = asked.state_filters.iter().map(|name| &**name).into_set();
    let producers: BTreeSet<i64> = asked.producer_id_filters.iter().copied().into_set();
    let is_wanted = |id: &str, transaction: &Transaction| {
        (states.is_empty() || states.contains(transaction.state.name()))
            && (producers.is_empty() || producers.contains(&transaction.producer.id))
            && (asked.duration_filter < 0 || now.saturating_sub(transaction.started_at) > asked.duration_filter)
            // Matching costs the most, and is not spent on ids that the gate will hide.
            && access.allows(Operation::Describe, Resource::TransactionalId(id))
            && pattern.as_ref().is_none_or(|pattern| pattern.matches(id))
    };
    let mut transaction_states = Vec::new();

    for answer in answers {
        match answer {
            TransactionResponse::Listed(Ok(all)) => {
                transaction_states.extend(
                    all.iter()
                        .filter(|(id, transaction)| is_wanted(id, transaction))
                        .map(|(id, transaction)| Listed {
                            transactional_id: id.clone(),
                            producer_id: transaction.producer.id,
                            transaction_state: Str::from_static(transaction.state.name()),
                        }),
                );
            }
            TransactionResponse::Listed(Err(error)) if error != ErrorCode::NotCoordinator => {
                return refusal(error);
            }
            _ => {}
        }
    }

    transaction_states
        .sort_unstable_by(|one, other| one.transactional_id.cmp(&other.transactional_id));
    let unknown = states
        .iter()
        .filter(|name| !TransactionState::is_name(name));
    let unknown_state_filters = unknown.map(|name| Str::from(*name)).collect();
    ListTransactionsResponse {
        unknown_state_filters,
        transaction_states,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::{Access, ErrorCode, ListTransactionsRequest, listed};
    use crate::config::BrokerConfig;
    use crate::metadata::MetadataImage;
    use crate::request::RequestContext;

    #[test]
    fn a_pattern_has_the_syntax_of_re2() {
        let context = &RequestContext::anonymous("PLAINTEXT", "/h");
        let access = Access {
            config: &BrokerConfig::default(),
            image: &MetadataImage::default(),
            context,
        };
        let codes = [r"\Qshop.eu\E-.*", "a)(b"].map(|pattern| {
            let asked = ListTransactionsRequest {
                transactional_id_pattern: Some(pattern.into()),
                ..Default::default()
            };
            listed(&asked, access, 0, Vec::new()).error_code
        });
        assert_eq!(codes, [0, ErrorCode::InvalidRegularExpression.code()]);
    }
}
