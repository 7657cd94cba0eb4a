//! The table of the binary's commands, from which come the dispatch, the help and the completions.

use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::Instant;

use ottla_service::command::Command;

use crate::output::{print_failure, print_success};
use crate::{
    certs, completions, container, demo, everyday, format, help, install, keys, lag, parts,
    recover, scripts, serve, testing, tools, up,
};

/// A command of the main help.
pub(crate) struct Entry {
    /// The command's name, and the arguments of a typical use.
    example: &'static str,
    summary: &'static str,
    code: Code,
}

/// The code behind a command.
enum Code {
    /// A help text, and a function that prints its own errors.
    Own(&'static str, fn(&[String]) -> ExitCode),
    /// A command that returns its error.
    Command(&'static Command),
    /// A command of a part, which a build may lack.
    Part,
    /// A command of `ottla_tools`.
    Tool,
}

const fn entry(example: &'static str, summary: &'static str, code: Code) -> Entry {
    Entry {
        example,
        summary,
        code,
    }
}

#[cfg(feature = "registry")]
const SCHEMA: Code = Code::Command(&everyday::SCHEMA);
#[cfg(not(feature = "registry"))]
const SCHEMA: Code = Code::Part;
#[cfg(feature = "import")]
const IMPORT: Code = Code::Command(&everyday::IMPORT);
#[cfg(not(feature = "import"))]
const IMPORT: Code = Code::Part;
#[cfg(feature = "apply")]
const APPLY: Code = Code::Own(
    everyday::pipeline::APPLY_HELP,
    everyday::pipeline::run_apply,
);
#[cfg(not(feature = "apply"))]
const APPLY: Code = Code::Part;
#[cfg(feature = "apply")]
const EXPORT: Code = Code::Command(&everyday::pipeline::EXPORT);
#[cfg(not(feature = "apply"))]
const EXPORT: Code = Code::Part;
#[cfg(feature = "connect")]
const CAPTURE: Code = Code::Command(&crate::capture::CAPTURE);
#[cfg(not(feature = "connect"))]
const CAPTURE: Code = Code::Part;

#[rustfmt::skip]
static SECTIONS: [(&str, &[Entry]); 4] = [
    ("Everyday work", &[
        entry("up", "Runs Kafka, a registry, Connect, SQL, a lake.", Code::Own(help::SERVERS, up::run)),
        entry("topic create orders -p 3", "Lists, creates, changes and deletes topics.", Code::Command(&everyday::TOPIC)),
        entry("produce orders -k kim", "Sends each line of input as a record.", Code::Command(&everyday::PRODUCE)),
        entry("tail orders -f", "Shows a topic's last records, and follows it.", Code::Command(&everyday::TAIL)),
        entry("group describe billing", "Shows, resets and deletes consumer groups.", Code::Command(&everyday::GROUP)),
        entry("user add kim", "Manages logins and their permissions.", Code::Command(&everyday::USER)),
        entry("schema get orders-value", "Lists, shows and registers schemas.", SCHEMA),
        entry("connector add shop.json", "Manages connectors, and says why one failed.", Code::Command(&everyday::CONNECTOR)),
        entry("sql 'SELECT * FROM orders'", "Queries topics in SQL.", Code::Part),
        entry("export shop", "Writes a cluster's pipeline to a folder.", EXPORT),
        entry("apply shop", "Makes a cluster match such a folder.", APPLY),
        entry("test -- pytest", "Runs a temporary cluster for a test suite.", Code::Own(help::TEST, testing::run)),
    ]),
    ("Moving data", &[
        entry("import menu.csv --topic menu", "Sends a file of CSV or JSON lines to a topic.", IMPORT),
        entry("lake add orders", "Keeps topics as Iceberg tables.", Code::Part),
        entry("capture URL --name shop", "Copies PostgreSQL to the lake or a database.", CAPTURE),
        entry("migrate --from OLD --to NEW", "Copies a Kafka cluster, verified, and back.", Code::Part),
        entry("demo", "Sends sample orders through `ottla up`.", Code::Command(&demo::DEMO)),
    ]),
    ("Running a cluster", &[
        entry("server --join host:9092", "Runs a node alone, or adds one to a cluster.", Code::Own(help::SERVERS, run_server)),
        entry("status", "Shows the nodes, and what needs attention.", Code::Tool),
        entry("lag --watch", "Shows which groups are behind, and why.", Code::Command(&lag::LAG)),
        entry("console", "Serves the console for any Kafka cluster.", Code::Command(&lag::CONSOLE)),
        entry("replicas orders 3", "Changes a topic's replication factor.", Code::Tool),
        entry("remove 4", "Moves a node's replicas away, and removes it.", Code::Tool),
        entry("certs DIR", "Creates certificates and a first user.", Code::Own(certs::HELP, certs::run)),
        entry("config retention", "Explains the configuration keys.", Code::Own(keys::HELP, keys::run)),
        entry("format --standalone", "Formats log directories.", Code::Tool),
        entry("check data", "Looks for corruption in a log directory.", Code::Tool),
        entry("recover server.properties", "Recovers from lost voters, addresses or disks.", Code::Own(recover::HELP, recover::run)),
    ]),
    ("Kafka's scripts, shells and containers", &[
        entry("tools", "Lists `ottla kafka-topics` and the others.", Code::Own(help::TOOLS, list_tools)),
        entry("install-tools kafka", "Creates bin and config as in Kafka's archive.", Code::Own(help::INSTALL_TOOLS, install::run_command)),
        entry("completions bash", "Prints the completions for bash, zsh or fish.", Code::Own(help::COMPLETIONS, run_completions)),
        entry("entrypoint ottla up", "Runs a command, configured by KAFKA_*.", Code::Own(help::ENTRYPOINT, container::run)),
    ]),
];

/// Words that users of other programs try, each with the command that they mean.
const SYNONYMS: [(&str, &str); 8] = [
    ("acl", "user"),
    ("cluster", "status"),
    ("connect", "connector"),
    ("consume", "tail"),
    ("registry", "schema"),
    ("send", "produce"),
    ("start", "up"),
    ("version", "--version"),
];

impl Entry {
    fn name(&self) -> &'static str {
        self.example.split(' ').next().unwrap_or_default()
    }

    /// Runs the command, or prints its help for `-h` or `--help`.
    pub(crate) fn run(&self, arguments: &[String]) -> ExitCode {
        let name = self.name();
        // The options after `--`, or after an entry point's command, belong to another program.
        let own_max = if name == scripts::ENTRYPOINT {
            1
        } else {
            usize::MAX
        };
        let mut own = arguments
            .iter()
            .take(own_max)
            .take_while(|argument| *argument != "--");
        if own.any(|argument| argument == "--help" || argument == "-h")
            && let Some(help) = help_of(name)
        {
            return print_success(&help);
        }

        match self.code {
            Code::Own(_, run) => run(arguments),
            Code::Command(command) => parts::run(command, arguments),
            Code::Part => {
                scripts::run(name, arguments).unwrap_or_else(|| print_failure(&unknown(name)))
            }
            Code::Tool if name == "format" => format::run(arguments),
            Code::Tool if name == ottla_tools::CHECK => tools::check(arguments),
            Code::Tool => tools::run(name, arguments),
        }
    }
}

/// Looks up a command of the main help.
pub(crate) fn find(name: &str) -> Option<&'static Entry> {
    entries().find(|entry| entry.name() == name)
}

/// Formats the main help.
pub(crate) fn overview() -> String {
    let width = entries()
        .map(|entry| entry.example.len())
        .max()
        .unwrap_or(0);
    let mut text =
        "Ottla: Kafka in one binary. Usage: ottla COMMAND, ottla help COMMAND\n".to_owned();

    for (heading, entries) in &SECTIONS {
        _ = writeln!(text, "\n{heading}");
        for entry in *entries {
            _ = writeln!(text, "  {:<width$}  {}", entry.example, entry.summary);
        }
    }
    text
}

/// Returns the help of a command, tool or script, without running it.
pub(crate) fn help_of(name: &str) -> Option<String> {
    match find(name).map(|entry| &entry.code) {
        Some(Code::Own(help, _)) => Some((*help).to_owned()),
        Some(Code::Command(command)) => Some(parts::help(command)),
        Some(Code::Tool) => Some(tools::help(name, None)),
        _ if tools::is_tool(name) => Some(tools::help(name, None)),
        _ => parts::command(name)
            .map(parts::help)
            .or_else(|| scripts::help(name).map(str::to_owned)),
    }
}

/// Returns the error message for a name that is no command, with the command that may be meant.
pub(crate) fn unknown(name: &str) -> String {
    if find(name).is_some() {
        return format!(
            "this binary was built without `ottla {name}`. If `cargo xtask up` is still building, wait until its step 3 is ready"
        );
    }

    let synonym = SYNONYMS
        .iter()
        .find(|(word, _)| *word == name)
        .map(|(_, command)| *command);
    let meant = synonym.or_else(|| ottla_text::spelling::nearest(name, names()));
    let advice = meant
        .map(|command| format!(" (is {command} meant?)"))
        .unwrap_or_default();
    format!("{name} is no command of ottla{advice}: see ottla --help")
}

fn entries() -> impl Iterator<Item = &'static Entry> {
    SECTIONS.iter().flat_map(|(_, entries)| *entries)
}

/// Lists the commands of the main help, and those of `ottla tools`.
fn names() -> impl Iterator<Item = &'static str> {
    entries()
        .map(Entry::name)
        .chain(["help"])
        .chain(tool_names().filter(|name| find(name).is_none()))
}

fn tool_names() -> impl Iterator<Item = &'static str> {
    tools::all_names().chain(parts::commands().map(|command| command.name))
}

fn run_server(arguments: &[String]) -> ExitCode {
    serve::serve(arguments, false, Instant::now())
}

fn list_tools(_: &[String]) -> ExitCode {
    let lines: String = tool_names().flat_map(|name| [name, "\n"]).collect();
    print_success(&lines)
}

fn run_completions(arguments: &[String]) -> ExitCode {
    let helps: Vec<_> = names()
        .map(|name| (name, help_of(name).unwrap_or_default()))
        .collect();
    completions::run(arguments, &helps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_overview_fits_80_columns() {
        let text = overview();
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    }

    #[test]
    fn every_command_has_a_help() {
        let is_built = |name: &&str| {
            *name != "help" && !find(name).is_some_and(|entry| matches!(entry.code, Code::Part))
        };
        for name in names().filter(is_built) {
            assert!(
                help_of(name).is_some_and(|help| help.lines().count() > 1),
                "{name}"
            );
        }
    }

    #[test]
    fn a_typo_gets_a_suggestion() {
        for (typed, meant) in [
            ("statsu", "status"),
            ("topics", "topic"),
            ("kafka-topic", "kafka-topics"),
            ("consume", "tail"),
        ] {
            assert!(
                unknown(typed).contains(&format!("(is {meant} meant?)")),
                "{typed}"
            );
        }

        assert_eq!(
            unknown("xyz"),
            "xyz is no command of ottla: see ottla --help"
        );
    }
}
