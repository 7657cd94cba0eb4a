//! `ottla status`, `ottla remove` and `ottla replicas`: the balancer's report, and orders to it.

mod standard;

use std::fmt::Write as _;

use ottla_base::time::Instant;
use ottla_client::balancer::{ABSENT, Node, NodeVersions, Order, Report, State};
use ottla_client::health::{BrokerHealth, NO_QUORUM, Waiting};
use ottla_client::{Destination, Reply};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsResponse, ListPartitionReassignmentsResponse,
    UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use serde_json::{Value, json};

use super::admin::Admin;
use super::client_config::admin_session;
use super::failure::{Refusal, refusal};
use super::json_output::{self, OUTPUT};
use super::options::{self, OptionSpec, Options, flag, value};
use super::runner::{Next, Runner, Steps};
use super::{Environment, Exit, Output, ToolCx};

/// The balancer's commands, and Confluent's name for `remove`.
pub const COMMANDS: [&str; 4] = ["status", "remove", "replicas", "kafka-remove-brokers"];
const POLL_MS: i64 = 1_000;
/// The tool exits when the balancer has been blocked for this long. The order stays in force.
const BLOCKED_MS_MAX: i64 = 60_000;

/// A broker that hangs must not keep `ottla status` from printing the rest.
const HEALTH_WAIT_MS: i64 = 3_000;
/// `ottla status` gives an election this long before it reports that there is no quorum.
const ELECTION_WAIT_MS: i64 = 3_000;
const ELECTION_POLL_MS: i64 = 200;

static COMMON: [OptionSpec; 3] = [
    value(
        "bootstrap-server",
        "host:port",
        "A broker of the cluster; -b for short. (default: localhost:9092)",
    ),
    value(
        "command-config",
        "file",
        "A properties file for the admin client.",
    ),
    flag("help", "Prints this."),
];
static STATUS: [OptionSpec; 2] = [
    flag("wait", "Waits until the cluster is balanced."),
    OUTPUT[0],
];
static CANCEL: [OptionSpec; 1] = [flag("cancel", "Lets the node stay, or come back.")];
static CONFLUENT: [OptionSpec; 3] = [
    value("broker-id", "id", "The broker."),
    flag("delete", "Removes it, as ottla remove does."),
    flag("describe", "Shows the progress, as ottla status does."),
];

/// The tool behind `ottla status`, `ottla remove` and `ottla replicas`.
#[derive(Clone, Debug, Default)]
struct BalancerTool {
    order: Option<Order>,
    is_accepted: bool,
    waits: bool,
    is_json: bool,
    progress: String,
    blocked_since: Option<Instant>,
    leaderless_since: Option<Instant>,
    /// The report to print, once the brokers have reported their health.
    report: Option<Report>,
    versions: NodeVersions,
    /// The next step, if the active controller has turned out to have no balancer.
    fallback: Option<Fallback>,
}

/// A step that the tool takes with standard Kafka requests when the controller has no balancer:
/// describing the cluster or unregistering a node.
#[derive(Clone, Copy, Debug)]
enum Fallback {
    Describe,
    Unregister(i32),
}

/// Parses the arguments and starts the command `name`: `status`, `remove`, `replicas` or
/// `kafka-remove-brokers`.
pub(crate) fn start(
    name: &str,
    arguments: &[String],
    environment: &Environment,
) -> Result<Runner, Exit> {
    let (usage, own): (_, &[_]) = match name {
        "status" => (
            "ottla status\nSays whether the cluster is balanced, moving or blocked, and why.",
            &STATUS,
        ),
        "remove" => (
            "ottla remove NODE\nMoves the node's replicas and its vote to others, and unregisters it.",
            &CANCEL,
        ),
        "replicas" => (
            "ottla replicas TOPIC COUNT\nChanges the topic's replication factor.",
            &[],
        ),
        _ => ("kafka-remove-brokers --broker-id ID --delete", &CONFLUENT),
    };
    let specs = [&COMMON[..], own];
    let usage = format!("USAGE: {usage}");
    let mut words = Vec::new();
    let mut named = Vec::<String>::new();

    for argument in arguments {
        let is_value = named.last().is_some_and(|argument| {
            [
                "--bootstrap-server",
                "-b",
                "--command-config",
                "--broker-id",
                "--output",
            ]
            .contains(&&**argument)
        });
        if is_value || argument.starts_with("--") || argument == "-b" {
            named.push(argument.clone());
        } else {
            words.push(&**argument);
        }
    }

    let mut options =
        Options::parse(&specs, &named).map_err(|sentence| Exit::usage(&specs, &sentence))?;
    if options.has("help") {
        return Err(Exit {
            stdout: format!("{usage}\n{}", options::help(&specs)),
            stderr: String::new(),
            code: 0,
        });
    } else if !options.has("bootstrap-server") {
        options.give("bootstrap-server", "localhost:9092".into());
    }

    json_output::check(&options, true).map_err(|message| Exit::error(&message))?;
    let number = |text: &str| {
        text.parse()
            .map_err(|_| Exit::usage(&specs, &format!("{text} is no number.\n{usage}")))
    };
    let order = match (name, &words[..], options.value("broker-id")) {
        (_, [], _) if name == "status" || options.has("describe") => None,
        ("remove", [id], _) if options.has("cancel") => Some(Order::CancelRemoval(number(id)?)),
        ("remove", [id], _) => Some(Order::Remove(number(id)?)),
        ("replicas", &[topic, count], _) => Some(Order::Replicate(topic.into(), number(count)?)),
        (_, [], Some(id)) if options.has("delete") => Some(Order::Remove(number(id)?)),
        _ => return Err(Exit::usage(&specs, &usage)),
    };
    Ok(Runner::new(
        admin_session(&options, environment)?,
        BalancerTool {
            order,
            waits: options.has("wait"),
            is_json: json_output::is_wanted(&options),
            ..BalancerTool::default()
        },
    ))
}

impl Steps for BalancerTool {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        if self.report.is_some() {
            for broker in admin.brokers() {
                admin.ask(
                    now,
                    &Destination::Node(broker),
                    (1, 4),
                    BrokerHealth::request(broker),
                );
            }
            return admin.wait_at_most(now.plus_ms(HEALTH_WAIT_MS));
        }

        let unaccepted_order = if self.is_accepted {
            None
        } else {
            self.order.as_ref()
        };
        match (self.fallback, unaccepted_order) {
            (Some(Fallback::Describe), _) => standard::send_requests(now, admin),
            (Some(Fallback::Unregister(broker_id)), _) => {
                admin.ask(
                    now,
                    &admin.anyone(),
                    (0, 0),
                    UnregisterBrokerRequest { broker_id },
                );
            }
            (None, Some(order)) => admin.ask(now, &admin.anyone(), (0, 0), order.request()),
            (None, None) if self.order.is_none() => {
                admin.ask(
                    now,
                    &admin.anyone(),
                    (0, 0),
                    Report::request_even_without_quorum(),
                );
            }
            (None, None) => admin.ask(now, &admin.anyone(), (0, 0), Report::request()),
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        if let Some(mut report) = self.report.take() {
            for response in replies.iter().filter_map(|reply| reply.decode().ok()) {
                BrokerHealth::add_to(&mut report, &response);
            }
            cx.output.stdout += &printed(&report, &self.versions, self.is_json);
            return Ok(Next::Exit(i32::from(lacks_quorum(&report))));
        }

        if let Some(step) = self.fallback.take() {
            return self.handle_fallback_replies(cx, step, replies);
        }

        let is_of_order = self.order.is_some() && !self.is_accepted;
        let (code, message) = match replies.first().filter(|reply| reply.body.is_ok()) {
            Some(reply) if is_of_order => {
                reply
                    .decode()
                    .map(|response: AlterPartitionReassignmentsResponse| {
                        (response.error_code, response.error_message)
                    })?
            }
            Some(reply) => reply
                .decode()
                .map(|response: ListPartitionReassignmentsResponse| {
                    (response.error_code, response.error_message)
                })?,
            None => return Ok(Next::Again),
        };

        match (ErrorCode::of(code), message) {
            (ErrorCode::None, Some(remark)) if is_of_order => {
                for line in remark.lines() {
                    _ = writeln!(cx.output.stdout, "{line}");
                }
                self.is_accepted = true;
                Ok(if matches!(self.order, Some(Order::CancelRemoval(_))) {
                    Next::Exit(0)
                } else {
                    Next::Proceed
                })
            }
            (ErrorCode::None, text) => {
                let text = text.unwrap_or_default();
                let Some(report) = Report::parse(&text) else {
                    self.fallback = Some(Fallback::Describe);
                    return Ok(Next::Proceed);
                };
                self.versions = NodeVersions::parse(&text);
                self.report_progress(cx, &report)
            }
            (error, _) if error.is_retriable() => Ok(Next::Again),
            (error, message) => Err(refusal(error, message.as_deref())),
        }
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        _ = writeln!(output.stderr, "{}", refusal.message);
        1
    }
}

impl BalancerTool {
    /// Continues the command on a cluster without Ottla's balancer, where the tool falls back to
    /// standard Kafka requests. From their `replies`, it shows the cluster's status or goes on to
    /// unregister a node that is ready for removal.
    fn handle_fallback_replies(
        &mut self,
        cx: &mut ToolCx<'_>,
        step: Fallback,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        if let (Fallback::Unregister(_), [reply]) = (step, replies) {
            let response: UnregisterBrokerResponse = reply.decode()?;
            return match ErrorCode::of(response.error_code) {
                ErrorCode::None => self.report_progress(cx, &Report::default()),
                // A controller-only node has no broker registration to remove.
                ErrorCode::BrokerIdNotRegistered if !self.progress.is_empty() => {
                    self.report_progress(cx, &Report::default())
                }
                error if error.is_retriable() => Ok(Next::Again),
                error => Err(refusal(error, response.error_message.as_deref())),
            };
        }

        let Some(report) = standard::report(replies) else {
            return Ok(Next::Again);
        };
        match self.order {
            None => self.report_progress(cx, &report),
            Some(Order::Remove(id)) => {
                let steps = report
                    .nodes
                    .iter()
                    .find(|node| node.id == id)
                    .and_then(standard::steps_to_remove);
                self.fallback = Some(Fallback::Unregister(id));
                steps.map_or(Ok(Next::Proceed), |steps| Err(Refusal::terse(steps)))
            }
            Some(_) => Err(Refusal::terse(format!(
                "{ABSENT} Move replicas by ottla kafka-reassign-partitions."
            ))),
        }
    }

    /// Prints the progress if it has changed, and decides whether to finish or poll again. Fails if
    /// the balancer stays blocked for too long.
    fn report_progress(&mut self, cx: &mut ToolCx<'_>, report: &Report) -> Result<Next, Refusal> {
        let now = cx.now.monotonic;
        if !lacks_quorum(report) {
            self.leaderless_since = None;
        } else if now.ms_since(*self.leaderless_since.get_or_insert(now)) < ELECTION_WAIT_MS {
            return Ok(Next::ProceedAt(now.plus_ms(ELECTION_POLL_MS)));
        }

        let out = if self.is_json {
            &mut cx.output.stderr
        } else {
            &mut cx.output.stdout
        };
        let mut finish = |text: String| {
            *out += &text;
            Ok(Next::Exit(0))
        };
        let mut progress = match &self.order {
            Some(Order::Remove(id)) => match report.nodes.iter().find(|node| node.id == *id) {
                None => return finish(format!("Node {id} is removed.\n")),
                Some(node) if node.state == "leaving" => {
                    format!(
                        "replicas on node {id}: {}; {}",
                        node.replicas,
                        headline(report)
                    )
                }
                Some(_) => {
                    return Err(Refusal::terse(format!(
                        "The removal of node {id} was cancelled."
                    )));
                }
            },
            Some(Order::Replicate(topic, count)) if !report.replicating.contains(topic) => {
                return finish(format!("The replication factor of {topic} is {count}.\n"));
            }
            None if !self.waits || report.state == State::Balanced => {
                self.report = Some(report.clone());
                return Ok(Next::Proceed);
            }
            _ => headline(report),
        };

        self.blocked_since = if report.state == State::Blocked {
            self.blocked_since.or(Some(now))
        } else {
            None
        };
        progress.extend(self.blocked_since.map(|_| reasons(report)));
        if std::mem::replace(&mut self.progress, progress) != self.progress {
            *out += &self.progress;
        }

        match self.blocked_since {
            Some(since) if now.ms_since(since) > BLOCKED_MS_MAX => Err(Refusal::terse(
                "It goes on by itself once that is mended: see ottla status.",
            )),
            _ => Ok(Next::ProceedAt(now.plus_ms(POLL_MS))),
        }
    }
}

/// Returns the outcome of `ottla status` with `arguments` at a node that is `waiting` for its
/// quorum; `None` if the command should wait on.
pub fn status_of_waiting(arguments: &[String], waiting: &Waiting) -> Option<Exit> {
    let options = Options::parse(&[&COMMON[..], &STATUS], arguments).ok()?;
    let report = Report::parse(&waiting.report)?;
    let versions = NodeVersions::parse(&waiting.report);
    let is_over = !options.has("wait") && waiting.waited_ms >= ELECTION_WAIT_MS.unsigned_abs();
    is_over.then(|| Exit {
        stdout: printed(&report, &versions, json_output::is_wanted(&options)),
        stderr: String::new(),
        code: 1,
    })
}

/// Formats the report as `ottla status` prints it.
fn printed(report: &Report, versions: &NodeVersions, is_json: bool) -> String {
    match &report.nodes[..] {
        _ if is_json => format!("{}\n", to_json(report, versions)),
        [] => headline(report) + &reasons(report),
        nodes => headline(report) + &reasons(report) + &table(nodes, versions),
    }
}

fn lacks_quorum(report: &Report) -> bool {
    report.reasons.iter().any(|(cause, _)| cause == NO_QUORUM)
}

/// Formats the balancer's state and remaining moves as one line.
fn headline(
    Report {
        state,
        moves,
        bytes_left,
        ..
    }: &Report,
) -> String {
    match moves {
        0 => format!("{}\n", state.name()),
        _ => format!(
            "{}: {moves} to go, {:.1} MB left\n",
            state.name(),
            *bytes_left as f64 / 1e6
        ),
    }
}

/// Formats the explanatory messages in the balancer's report, one indented line each.
fn reasons(report: &Report) -> String {
    report
        .reasons
        .iter()
        .flat_map(|(_, sentence)| ["  ", sentence, "\n"])
        .collect()
}

/// Formats the table of nodes, with each one's state, voter role, replica and leader counts,
/// address and version.
fn table(nodes: &[Node], versions: &NodeVersions) -> String {
    let width = nodes
        .iter()
        .map(|node| address(node).len())
        .max()
        .unwrap_or(0);
    let mut text = format!(
        "\nNODE  STATE       VOTER  REPLICAS  LEADERS  {:<width$}  VERSION\n",
        "ADDRESS"
    );

    for node @ Node {
        id,
        state,
        replicas,
        leaders,
        voter,
        ..
    } in nodes
    {
        let votes = if voter.is_empty() { "no" } else { "yes" };
        _ = write!(
            text,
            "{id:<5} {state:<11} {votes:<6} {replicas:>8} {leaders:>8}"
        );
        _ = writeln!(
            text,
            "  {:<width$}  {}",
            address(node),
            versions.of(*id).unwrap_or("unknown")
        );
    }
    text
}

/// Converts the balancer's status report to JSON, adding each node's software version.
fn to_json(report: &Report, versions: &NodeVersions) -> Value {
    let reasons = report.reasons.iter();
    let reasons = reasons.map(|(cause, message)| json!({"cause": cause, "message": message}));
    let nodes = report.nodes.iter().map(|node| {
        json!({
            "id": node.id,
            "state": node.state,
            "voter": !node.voter.is_empty(),
            "replicas": node.replicas,
            "leaders": node.leaders,
            "address": address(node),
            "version": versions.of(node.id),
        })
    });
    json!({
        "cluster_id": report.cluster_id,
        "state": report.state.name(),
        "moves": report.moves,
        "bytes_left": report.bytes_left,
        "reasons": Vec::from_iter(reasons),
        "nodes": Vec::from_iter(nodes),
    })
}

/// Returns the node's broker address, or its voter address if it has none.
fn address(node: &Node) -> &str {
    if node.broker.is_empty() {
        &node.voter
    } else {
        &node.broker
    }
}
