//! The arguments of `ottla recover`.

use std::process::ExitCode;

use ottla_broker::node::recovery::{self, Options};

use crate::output::print_success;
use crate::serve::{GivenSettings, parse_server, to_exit_code};

pub(crate) const HELP: &str = "\
Usage: ottla recover [FILE] [--override KEY=VALUE]... [--join ADDRESS] [OPTION]...

Recovers a stopped node after the loss of most voters, of their addresses, of a
last replica, or of everything but the remote store. Give the file and overrides
that the node will start with. It prints what it has found, its plan and what
would be lost, and changes nothing without --execute. See docs/recovery.md.

  --execute                  Carries the plan out, and keeps replaced files.
  --lost ID,...              The nodes to give up. No others are.
  --voters ID@HOST:PORT,...  The new addresses of all voters.
  --keep-voters              Leaves the quorum as it is: the others are intact.
  --all-topics               Takes the store's topics of other clusters too.
";

/// Runs the `ottla recover` command.
pub(crate) fn run(arguments: &[String]) -> ExitCode {
    to_exit_code(parse(arguments).and_then(|(options, of_node)| {
        let node = parse_server(&of_node)
            .map_err(|sentence| sentence.replace("ottla server", "ottla recover"))?;
        let mut given = GivenSettings::read(node.file.as_deref(), &node.overrides)?;
        crate::join::prepare_recovery(&mut given, node.join.as_deref())?;
        recovery::run(given.resolve(false)?.config, &options, &|line| {
            _ = print_success(&format!("{line}\n"));
        })
    }))
}

/// Parses the command line of `ottla recover`. Returns the recovery options, such as `--lost`, and
/// the remaining arguments, which give the node's configuration.
fn parse(arguments: &[String]) -> Result<(Options, Vec<String>), String> {
    let typed = arguments
        .iter()
        .map(String::as_str)
        .filter(|it| *it != "--execute");
    let command = shlex::try_join(["ottla", "recover"].into_iter().chain(typed));
    let mut options = Options {
        command: command.map_err(|error| error.to_string())?,
        ..Options::default()
    };
    let mut of_node = Vec::new();
    let mut rest = arguments.iter().map(String::as_str);
    while let Some(argument) = rest.next() {
        let (option, attached) = argument
            .split_once('=')
            .map_or((argument, None), |(option, value)| (option, Some(value)));
        let mut value = || {
            attached
                .or_else(|| rest.next())
                .ok_or_else(|| format!("{option} needs a value"))
        };

        match (option, attached) {
            ("--execute", None) => options.executes = true,
            ("--keep-voters", None) => options.keeps_voters = true,
            ("--all-topics", None) => options.takes_all_topics = true,
            ("--voters", _) => options.voters = Some(value()?.to_owned()),
            ("--lost", _) => {
                for id in value()?.split(',') {
                    let id = id
                        .trim()
                        .parse()
                        .map_err(|_| format!("--lost: {id:?} is no node id"))?;
                    options.lost.get_or_insert_default().push(id);
                }
            }
            // `ottla format` takes its file by this option.
            ("--config", _) => of_node.push(value()?.to_owned()),
            _ => of_node.push(argument.to_owned()),
        }
    }

    match u8::from(options.lost.is_some())
        + u8::from(options.voters.is_some())
        + u8::from(options.keeps_voters)
    {
        0 | 1 => Ok((options, of_node)),
        _ => Err("give only one of --lost, --voters and --keep-voters".into()),
    }
}
