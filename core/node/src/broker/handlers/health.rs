//! The DescribeConfigs request by which `ottla status` learns of a broker's problems.

use ottla_client::health::{BrokerHealth, DAMAGE, STRAY};
use ottla_log::LogStore;

use super::{Env, Outcome, Pending};
use crate::broker::request::Request;
use crate::partition::api::DescribedLogs;

/// The most problems in one report. A failing disk may have thousands, and the broker's log
/// names them all.
const SENTENCES_MAX: usize = 20;

/// A request for this broker's health, with the problems collected so far and the number of shards
/// that have yet to respond.
#[derive(Clone, Debug)]
pub(crate) struct PendingHealth {
    report: BrokerHealth,
    waiting: u16,
}

/// Handles the health request of `ottla status` by asking every shard for its problems.
pub(super) fn handle<S: LogStore>(env: &mut Env<'_, '_, S>, request: &Request) -> Outcome<S> {
    super::describe_log_dirs::request_log_descriptions(env, request);
    Outcome::Wait(Box::new(Pending::Health(PendingHealth {
        report: BrokerHealth::default(),
        waiting: env.shards,
    })))
}

/// Adds the problems in one shard's logs to the broker's health report, and responds once all
/// shards have reported.
pub(super) fn resume<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    mut pending: PendingHealth,
    logs: DescribedLogs,
) -> Outcome<S> {
    let broker = env.config.node_id;
    let problems = &mut pending.report.problems;
    problems.extend(
        logs.problems
            .into_iter()
            .map(|(cause, sentence)| (cause.to_owned(), sentence)),
    );
    pending.waiting -= 1;
    if pending.waiting > 0 {
        return Outcome::Wait(Box::new(Pending::Health(pending)));
    }

    problems.sort_by_cached_key(|(cause, sentence)| {
        (cause == STRAY, cause == DAMAGE, sentence.clone())
    });
    problems.dedup();
    let more = problems.split_off(problems.len().min(SENTENCES_MAX));
    if let Some((cause, _)) = more.first() {
        let rest = if cause == STRAY {
            "stray folders"
        } else {
            "problems, which its log names"
        };
        problems.push((
            cause.clone(),
            format!("Broker {broker} has {} more {rest}.", more.len()),
        ));
    }
    Outcome::Reply(request.respond(&pending.report.response(broker), []))
}
