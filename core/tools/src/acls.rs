//! `kafka-acls`: lists, adds and removes ACLs (KIP-140, KIP-290).

mod wanted;

use std::collections::VecDeque;

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_client::Reply;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use ottla_protocol::messages::{
    CreateAclsResponse, DeleteAclsResponse, DescribeAclsRequest, DescribeAclsResponse,
};

use self::wanted::{ANY, Entry, Pattern, Wanted};
use super::admin::{Admin, ClusterRequirement};
use super::client_config::admin;
use super::failure::{Refusal, refusal};
use super::options::{Manual, OptionSpec, Options, flag, value};
use super::runner::{Next, Runner, Steps};
use super::{Environment, Exit, Output, ToolCx, json_output};

/// The lowest and highest version used for DescribeAcls, CreateAcls and DeleteAcls.
const VERSIONS: (i16, i16) = (1, 3);

/// The authorizer classes of Kafka 2, which kept their ACLs in znodes.
const AUTHORIZERS: [&str; 2] = [
    "kafka.security.auth.SimpleAclAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
];

const MANUAL: Manual = Manual {
    about: "This tool helps to manage acls on kafka.",
    specs: &SPECS,
};

static SPECS: [OptionSpec; 25] = [
    flag("add", "Adds entries."),
    value(
        "allow-host",
        "address",
        "From where --allow-principal may do it (default *); may be repeated.",
    ),
    value(
        "allow-principal",
        "User:name",
        "Who may do it; User:* is everybody; may be repeated.",
    ),
    value(
        "authorizer",
        "class",
        "With --authorizer-properties: one of Kafka's own authorizers.",
    ),
    value(
        "authorizer-properties",
        "zookeeper.connect=host:port",
        "In the place of --bootstrap-server.",
    ),
    value(
        "bootstrap-controller",
        "host:port",
        "Controllers of the cluster, separated by commas.",
    ),
    value(
        "bootstrap-server",
        "host:port",
        "Servers of the cluster, separated by commas.",
    ),
    flag("cluster", "Entries of the cluster."),
    flag(
        "consumer",
        "All that a consumer needs: READ and DESCRIBE of topics, READ of groups.",
    ),
    value(
        "delegation-token",
        "token",
        "Entries of a delegation token; * is every one.",
    ),
    value(
        "deny-host",
        "address",
        "From where --deny-principal may not do it (default *); may be repeated.",
    ),
    value(
        "deny-principal",
        "User:name",
        "Who may not do it, even if another entry allows it; may be repeated.",
    ),
    flag("force", "Removes without asking."),
    value(
        "group",
        "group",
        "Entries of a consumer group; * is every one; may be repeated.",
    ),
    flag("idempotent", "With --producer: for an idempotent one."),
    flag("list", "Lists the entries of the named resources, or all."),
    value(
        "operation",
        "name",
        "What may be done, or may not (default All); may be repeated.",
    ),
    value(
        "principal",
        "User:name",
        "With --list: only entries of this principal; may be repeated.",
    ),
    flag(
        "producer",
        "All that a producer needs: WRITE, DESCRIBE and CREATE of topics.",
    ),
    flag(
        "remove",
        "Removes entries; without principals, all of the named resources.",
    ),
    value(
        "resource-pattern-type",
        "type",
        "LITERAL (default) or PREFIXED; to list and remove also ANY and MATCH.",
    ),
    value(
        "topic",
        "topic",
        "Entries of a topic; * is every one; may be repeated.",
    ),
    value(
        "transactional-id",
        "id",
        "Entries of a transactional id; * is every one; may be repeated.",
    ),
    value("user-principal", "User:name", "Entries of a user's tokens."),
    value(
        "zookeeper",
        "host:port",
        "In the place of --bootstrap-server.",
    ),
];

/// The change that `kafka-acls` makes: adding ACLs, or removing them with or without confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Add,
    Remove { asks: bool },
}

/// The progress of `kafka-acls --add` or `--remove`, which changes the ACLs of one resource at a
/// time.
#[derive(Clone, Debug)]
struct Change {
    action: Action,
    /// The changes still to apply.
    left: VecDeque<(Pattern, Vec<Entry>)>,
    /// The first change may proceed: the existing ACLs were looked up, or the user confirmed it.
    is_cleared: bool,
}

/// The `--list` command, with the resource patterns and principals to list ACLs for.
#[derive(Clone, Debug)]
struct List {
    patterns: Vec<Pattern>,
    principals: Vec<String>,
    is_json: bool,
}

/// Parses the arguments and starts the tool.
pub(crate) fn start(arguments: &[String], environment: &Environment) -> Result<Runner, Exit> {
    let wrong = |message: String| MANUAL.usage(&message);
    let mut options = MANUAL.parse_with_output_option(arguments)?;
    options.set_zookeeper(
        options
            .pairs("authorizer-properties")
            .map_err(wrong)?
            .remove("zookeeper.connect"),
    );
    check(&options).map_err(wrong)?;

    let admin = admin(&options, environment, ClusterRequirement::Metadata)?;
    let refused = |fault: wanted::Fault| match fault {
        wanted::Fault::Usage(message) => wrong(message),
        wanted::Fault::Refused(refusal) => Exit {
            stdout: format_error(&refusal),
            stderr: String::new(),
            code: 1,
        },
    };

    if options.has("list") {
        let patterns = wanted::patterns(&options).map_err(refused)?;
        let principals = wanted::principals(&options, "principal").map_err(refused)?;
        return Ok(Runner::with_admin(
            admin,
            List {
                patterns,
                principals,
                is_json: json_output::is_wanted(&options),
            },
        ));
    }

    let action = if options.has("add") {
        Action::Add
    } else {
        Action::Remove {
            asks: !options.has("force"),
        }
    };
    let left = Wanted::read(&options)
        .map_err(refused)?
        .into_iter()
        .collect();
    Ok(Runner::with_admin(
        admin,
        Change {
            action,
            left,
            is_cleared: false,
        },
    ))
}

/// Rejects missing and conflicting command-line options of `kafka-acls`.
fn check(options: &Options) -> Result<(), String> {
    let has = |name| options.has(name);
    match (has("bootstrap-server"), has("bootstrap-controller")) {
        (true, true) => {
            return Err(
                "Only one of --bootstrap-server or --bootstrap-controller must be specified".into(),
            );
        }
        (false, false) => {
            return Err(
                "One of --bootstrap-server or --bootstrap-controller must be specified".into(),
            );
        }
        _ => {}
    }

    if let Some(class) = options
        .value("authorizer")
        .filter(|class| !AUTHORIZERS.contains(class))
    {
        return Err(format!(
            "Ottla cannot load the Java class {class}: leave --authorizer out"
        ));
    }

    if options.only(&["add", "remove", "list"]).is_none() {
        return Err("Command must include exactly one action: --list, --add, --remove. ".into());
    }

    let of_changes = [
        "producer",
        "consumer",
        "allow-host",
        "allow-principal",
        "deny-host",
        "deny-principal",
    ];
    options.exclude("list", &of_changes)?;

    let chosen = ["operation", "deny-principal", "deny-host"];
    options.exclude("producer", &chosen)?;
    options.exclude("consumer", &chosen)?;
    let is_alone = has("consumer") && !has("producer");
    let sentence = if has("principal") && !has("list") {
        "The --principal option is only available if --list is set"
    } else if has("producer") && !has("topic") {
        "With --producer you must specify a --topic"
    } else if has("idempotent") && !has("producer") {
        "The --idempotent option is only available if --producer is set"
    } else if has("consumer") && !(has("topic") && has("group"))
        || is_alone && (has("cluster") || has("transactional-id"))
    {
        "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option \
         should be specified."
    } else {
        return Ok(());
    };
    Err(sentence.into())
}

/// Formats an error as Kafka's tool does, which prints it on standard output.
fn format_error(refusal: &Refusal) -> String {
    format!("Error while executing ACL command: {}", refusal.complaint())
}

/// Turns an error code other than `NONE` into an error.
fn check_error_code(error_code: i16, message: Option<&str>) -> Result<(), Refusal> {
    match ErrorCode::of(error_code) {
        ErrorCode::None => Ok(()),
        error => Err(refusal(error, message)),
    }
}

/// Sends DescribeAcls for the resources that match `pattern`.
fn describe(now: Instant, admin: &mut Admin, pattern: &Pattern) {
    let request = DescribeAclsRequest {
        resource_type_filter: pattern.resource_type,
        resource_name_filter: pattern.name.clone(),
        pattern_type_filter: pattern.pattern_type,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let anyone = admin.anyone();
    admin.ask(now, &anyone, VERSIONS, request);
}

/// Decodes DescribeAcls responses into the entries of each resource.
fn decode_acls(replies: &[Reply]) -> Result<SmallMap<Pattern, Vec<Entry>>, Refusal> {
    let mut found: SmallMap<Pattern, Vec<Entry>> = SmallMap::new();
    for reply in replies {
        let answer: DescribeAclsResponse = reply.decode()?;
        check_error_code(answer.error_code, answer.error_message.as_deref())?;
        for resource in answer.resources {
            let pattern = Pattern {
                resource_type: resource.resource_type,
                name: Some(resource.resource_name.detached()),
                pattern_type: resource.pattern_type,
            };
            let entries = found.or_default(pattern);

            for acl in resource.acls {
                let entry = Entry {
                    principal: acl.principal.detached(),
                    host: acl.host.detached(),
                    operation: acl.operation,
                    permission_type: acl.permission_type,
                };
                if !entries.contains(&entry) {
                    entries.push(entry);
                }
            }
        }
    }
    Ok(found)
}

/// Formats ACL entries, each on its own line and indented by a tab.
fn format_entries<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> String {
    entries
        .into_iter()
        .map(|entry| format!("\t{}\n", crate::table::name(entry)))
        .collect()
}

impl Steps for List {
    fn prints_json(&self) -> bool {
        self.is_json
    }

    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        if self.patterns.is_empty() {
            return describe(now, admin, &Pattern::EVERY);
        }
        for pattern in &self.patterns {
            describe(now, admin, pattern);
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _admin: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        let found = decode_acls(replies)?;
        if self.is_json {
            let is_meant = |entry: &&Entry| {
                self.principals.is_empty()
                    || self
                        .principals
                        .iter()
                        .any(|wanted| entry.principal == *wanted)
            };
            let acls = found.iter().flat_map(|(pattern, entries)| {
                entries
                    .iter()
                    .filter(is_meant)
                    .map(|entry| entry.to_json(pattern))
            });
            cx.output.stdout += &json_output::listing(acls);
            return Ok(Next::Exit(0));
        }

        let current = |principal: Option<&String>| {
            let mut text = String::new();
            for (pattern, entries) in found.iter() {
                let is_meant =
                    |entry: &&Entry| principal.is_none_or(|wanted| *entry.principal == **wanted);
                let lines = format_entries(entries.iter().filter(is_meant));
                if !lines.is_empty() {
                    let pattern = crate::table::name(pattern);
                    text.push_str(&format!(
                        "Current ACLs for resource `{pattern}`:\n{lines}\n"
                    ));
                }
            }
            text
        };

        let output = &mut cx.output.stdout;
        if self.principals.is_empty() {
            output.push_str(&current(None));
        }
        for principal in &self.principals {
            output.push_str(&format!(
                "ACLs for principal `{principal}`\n{}",
                current(Some(principal))
            ));
        }
        Ok(Next::Exit(0))
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        output.stdout.push_str(&format_error(&refusal.executed()));
        1
    }
}

impl Change {
    /// Moves on to the next resource whose ACLs are to be changed. Returns `Next::Exit(0)` if none
    /// is left.
    fn next_resource(&mut self) -> Next {
        self.left.pop_front();
        self.is_cleared = false;
        if self.left.is_empty() {
            Next::Exit(0)
        } else {
            Next::Proceed
        }
    }
}

impl Steps for Change {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        let Some((pattern, entries)) = self.left.front() else {
            return;
        };
        let anyone = admin.anyone();
        match self.action {
            Action::Add if self.is_cleared => {
                let creations = entries.iter().map(|entry| AclCreation {
                    resource_type: pattern.resource_type,
                    resource_name: pattern.name.clone().unwrap_or_default(),
                    resource_pattern_type: pattern.pattern_type,
                    principal: entry.principal.clone(),
                    host: entry.host.clone(),
                    operation: entry.operation,
                    permission_type: entry.permission_type,
                });
                admin.ask(
                    now,
                    &anyone,
                    VERSIONS,
                    CreateAclsRequest {
                        creations: creations.collect(),
                    },
                );
            }
            Action::Add => describe(now, admin, pattern),
            Action::Remove { asks } if asks && !self.is_cleared => {}
            Action::Remove { .. } => {
                let all = DeleteAclsFilter {
                    resource_type_filter: pattern.resource_type,
                    resource_name_filter: pattern.name.clone(),
                    pattern_type_filter: pattern.pattern_type,
                    principal_filter: None,
                    host_filter: None,
                    operation: ANY,
                    permission_type: ANY,
                };
                let mut filters: Vec<_> = entries
                    .iter()
                    .map(|entry| DeleteAclsFilter {
                        principal_filter: Some(entry.principal.clone()),
                        host_filter: Some(entry.host.clone()),
                        operation: entry.operation,
                        permission_type: entry.permission_type,
                        ..all.clone()
                    })
                    .collect();
                if filters.is_empty() {
                    filters.push(all);
                }
                admin.ask(now, &anyone, VERSIONS, DeleteAclsRequest { filters });
            }
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _admin: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        let Some((pattern, entries)) = self.left.front_mut() else {
            return Ok(Next::Exit(0));
        };
        let output = &mut cx.output.stdout;
        match (self.action, replies) {
            (Action::Add, [reply]) if self.is_cleared => {
                let answer: CreateAclsResponse = reply.decode()?;
                for result in &answer.results {
                    check_error_code(result.error_code, result.error_message.as_deref())?;
                }
                Ok(self.next_resource())
            }
            (Action::Add, replies) => {
                let found = decode_acls(replies)?;
                let known = found.get(pattern).map(Vec::as_slice).unwrap_or_default();
                for entry in entries.iter().filter(|entry| known.contains(entry)) {
                    output.push_str(&format!(
                        "Acl (pattern={pattern}, entry={entry}) already exists.\n"
                    ));
                }

                entries.retain(|entry| !known.contains(entry));
                if entries.is_empty() {
                    return Ok(self.next_resource());
                }
                output.push_str(&format!(
                    "Adding ACLs for resource `{pattern}`: \n {}\n",
                    format_entries(&*entries)
                ));
                self.is_cleared = true;
                Ok(Next::Proceed)
            }
            (Action::Remove { .. }, [reply]) => {
                let answer: DeleteAclsResponse = reply.decode()?;
                for result in &answer.filter_results {
                    check_error_code(result.error_code, result.error_message.as_deref())?;
                }
                Ok(self.next_resource())
            }
            (Action::Remove { .. }, _) => {
                output.push_str(&match format_entries(&*entries) {
                    all if all.is_empty() => {
                        format!("Are you sure you want to delete all ACLs for resource filter `{pattern}`? (y/n)\n")
                    }
                    lines => format!(
                        "Are you sure you want to remove ACLs: \n {lines} from resource filter `{pattern}`? (y/n)\n"
                    ),
                });
                Ok(Next::Listen)
            }
        }
    }

    fn hears(&self) -> bool {
        matches!(self.action, Action::Remove { asks: true })
    }

    fn hear(&mut self, line: &str) -> Next {
        if !line.eq_ignore_ascii_case("y") {
            return self.next_resource();
        }
        self.is_cleared = true;
        Next::Proceed
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        output.stdout.push_str(&format_error(&refusal.executed()));
        1
    }
}
