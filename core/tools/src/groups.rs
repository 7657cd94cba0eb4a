//! `kafka-groups`: lists groups of all types.

use ottla_base::time::Instant;
use ottla_client::{Destination, Reply, Target};
use ottla_protocol::messages::{FindCoordinatorResponse, ListGroupsRequest, ListGroupsResponse};
use ottla_protocol::{ErrorCode, Str};

use super::admin::Admin;
use super::client_config::admin_session;
use super::failure::{Refusal, refusal};
use super::options::{BOOTSTRAP, Manual, OptionSpec, flag, value};
use super::runner::{Next, Runner, Steps};
use super::table::capitalized;
use super::{Environment, Exit, Output, ToolCx, json_output};

const MANUAL: Manual = Manual {
    about: "This tool helps to list groups of all types.",
    specs: &SPECS,
};

static SPECS: [OptionSpec; 7] = [
    BOOTSTRAP,
    flag(
        "consumer",
        "Only consumer groups, of both protocols, simple ones among them.",
    ),
    value(
        "group-type",
        "type",
        "Only groups of this type: classic, consumer, share or streams.",
    ),
    flag("list", "REQUIRED: lists the groups."),
    value("protocol", "name", "Only groups of this protocol type."),
    flag("share", "Only share groups."),
    flag("streams", "Only streams groups."),
];

const TYPES: [&str; 4] = ["classic", "consumer", "share", "streams"];

/// The `kafka-groups` tool, with its filters.
#[derive(Clone, Debug, Default)]
struct Groups {
    kind: Option<String>,
    protocol: Option<String>,
    /// `--consumer`, `--share` or `--streams`.
    filter: Option<&'static str>,
    is_json: bool,
}

/// Parses the arguments and starts the tool.
pub(crate) fn start(arguments: &[String], environment: &Environment) -> Result<Runner, Exit> {
    let wrong = |message: &str| MANUAL.usage(message);
    if arguments.is_empty() {
        return Err(wrong("Missing required option(s) [bootstrap-server]"));
    }

    let options = MANUAL.parse_with_output_option(arguments)?;
    if !options.has("bootstrap-server") {
        return Err(wrong("Missing required option(s) [bootstrap-server]"));
    }
    if !options.has("list") {
        return Err(wrong("Command must include exactly one action: --list."));
    }

    let kind = options.value("group-type").map(str::to_ascii_lowercase);
    if kind.as_deref().is_some_and(|kind| !TYPES.contains(&kind)) {
        let sentence = "--group-type must be a valid group type.";
        let stderr = Refusal::new("IllegalArgumentException", sentence).complaint();
        return Err(Exit {
            stdout: String::new(),
            stderr,
            code: 1,
        });
    }

    const OTHERS: [[&str; 5]; 3] = [
        ["consumer", "group-type", "protocol", "share", "streams"],
        ["share", "consumer", "group-type", "protocol", "streams"],
        ["streams", "consumer", "group-type", "protocol", "share"],
    ];

    for [used, others @ ..] in &OTHERS {
        options
            .exclude(used, others)
            .map_err(|message| wrong(&message))?;
    }

    let protocol = options.value("protocol").map(str::to_owned);
    let filter = options.only(&["consumer", "share", "streams"]);
    let steps = Groups {
        kind,
        protocol,
        filter,
        is_json: json_output::is_wanted(&options),
    };
    Ok(Runner::new(admin_session(&options, environment)?, steps))
}

impl Groups {
    /// Returns whether a group of this type and protocol passes the filters.
    fn matches_filters(&self, kind: &str, protocol: &str) -> bool {
        let of_protocol = self
            .protocol
            .as_deref()
            .is_none_or(|wanted| wanted == protocol);
        match (&self.kind, self.filter) {
            (Some(wanted), _) => wanted == kind && of_protocol,
            (None, _) if self.protocol.is_some() => of_protocol,
            (None, Some("consumer")) => matches!(protocol, "consumer" | "") || kind == "consumer",
            (None, Some(filter)) => kind == filter,
            (None, None) => true,
        }
    }
}

/// Decodes ListGroups responses into one `[id, type, protocol type, state]` row for each group.
/// Returns `None` while a coordinator is loading or unavailable.
pub(crate) fn listed(replies: &[Reply]) -> Result<Option<Vec<[Str; 4]>>, Refusal> {
    let mut groups = Vec::new();
    for reply in replies {
        let answer: ListGroupsResponse = reply.decode()?;
        match ErrorCode::of(answer.error_code) {
            ErrorCode::None => {}
            ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress => {
                return Ok(None);
            }
            error => return Err(refusal(error, None)),
        }

        groups.extend(answer.groups.iter().map(|group| {
            let words = [
                &group.group_id,
                &group.group_type,
                &group.protocol_type,
                &group.group_state,
            ];
            words.map(Str::detached)
        }));
    }
    Ok(Some(groups))
}

/// Returns the coordinator's address and node id, or `None` if the request must be retried.
pub(crate) fn coordinator(
    answer: &FindCoordinatorResponse,
) -> Result<Option<(Target, i32)>, Refusal> {
    let found = |port| {
        (
            Target {
                host: answer.host.detached(),
                port,
            },
            answer.node_id,
        )
    };
    match ErrorCode::of(answer.error_code) {
        ErrorCode::None => Ok(u16::try_from(answer.port).ok().map(found)),
        error if error.is_retriable() => Ok(None),
        error => Err(refusal(error, answer.error_message.as_deref())),
    }
}

/// Asks every broker for the groups that it coordinates.
pub(crate) fn ask_groups(now: Instant, admin: &mut Admin) {
    for broker in admin.brokers() {
        admin.ask(
            now,
            &Destination::Node(broker),
            (0, 5),
            ListGroupsRequest::default(),
        );
    }
}

impl Steps for Groups {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        ask_groups(now, admin);
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _admin: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        let Some(groups) = listed(replies)? else {
            return Ok(Next::Again);
        };
        let shown = groups
            .iter()
            .filter(|[_, kind, protocol, _]| self.matches_filters(kind, protocol));
        if self.is_json {
            cx.output.stdout += &json_output::listing(shown.map(json_output::group));
            return Ok(Next::Exit(0));
        }

        let rows: Vec<[String; 3]> = shown
            .map(|[group, kind, protocol, _]| {
                [group.to_string(), capitalized(kind), protocol.to_string()]
            })
            .collect();
        let width = rows
            .iter()
            .flatten()
            .map(|cell| cell.chars().count())
            .max()
            .unwrap_or(0)
            .max(20);

        let out = &mut cx.output.stdout;
        out.push_str(&format!(
            "{:<width$} {:<width$} {:<width$}\n",
            "GROUP", "TYPE", "PROTOCOL"
        ));
        for [group, kind, protocol] in rows {
            let row = format!("{group:<width$} {kind:<width$} {protocol:<width$} ");
            out.push_str(&(crate::table::name(row) + "\n"));
        }
        Ok(Next::Exit(0))
    }

    fn prints_json(&self) -> bool {
        self.is_json
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        let message = &refusal.message;
        output.stdout.push_str(&format!(
            "Error while executing groups command : {message}\n"
        ));
        output.stderr.push_str(&format!("ERROR {refusal}\n"));
        1
    }
}
