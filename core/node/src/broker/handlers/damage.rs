//! The DescribeConfigs request by which `ottla status` learns of a broker's damaged replicas.

use ottla_client::damage::DamageReport;
use ottla_log::LogStore;

use super::{Env, Outcome, Pending};
use crate::broker::openings::name_of;
use crate::broker::request::Request;
use crate::partition::api::DescribedLogs;

/// The most damaged ranges in one report. A failing disk may have thousands, and the broker's log
/// names them all.
const SENTENCES_MAX: usize = 20;

/// The report so far, and the number of shards that have yet to respond.
#[derive(Clone, Debug)]
pub struct PendingDamage {
    report: DamageReport,
    waiting: u16,
}

pub(super) fn handle<S: LogStore>(env: &mut Env<'_, '_, S>, request: &Request) -> Outcome<S> {
    super::describe_log_dirs::ask_shards(env, request);
    Outcome::Wait(Box::new(Pending::Damage(PendingDamage {
        report: DamageReport::default(),
        waiting: env.shards,
    })))
}

pub(super) fn resume<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    mut pending: PendingDamage,
    logs: DescribedLogs,
) -> Outcome<S> {
    let broker = env.config.node_id;
    let sentences = &mut pending.report.sentences;
    for (id, (offsets, has_no_copy)) in logs.damage {
        let Some(name) = name_of(env.image(), id) else { continue };
        let outlook = match has_no_copy {
            true => "No replica has a sound copy: see \"Damaged records\" in docs/operating.md.",
            false => "They will be copied from another replica.",
        };
        sentences.push(format!(
            "The offsets {} to {} of {name} are damaged on broker {broker}. {outlook}",
            offsets.start,
            offsets.end - 1
        ));
    }
    pending.waiting -= 1;
    if pending.waiting > 0 {
        return Outcome::Wait(Box::new(Pending::Damage(pending)));
    }
    if sentences.len() > SENTENCES_MAX {
        let more = sentences.drain(SENTENCES_MAX..).count();
        sentences.push(format!("Broker {broker} has {more} more damaged ranges, which its log names."));
    }
    Outcome::Reply(request.respond(&pending.report.response(broker), []))
}
