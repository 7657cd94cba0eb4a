//! `ottla up`: a node and every part of this binary on loopback, without a file.

use std::process::ExitCode;
use std::time::Instant;

use ottla_node::config::{Scope, key};

use crate::help::HELP;
use crate::output::{refuse, say};
use crate::serve::serve;

/// The name of the node in `--override PART.KEY=VALUE`.
const BROKER: &str = "broker.";

/// Runs until Ctrl-C.
pub(crate) fn run(arguments: &[String]) -> ExitCode {
    if arguments.iter().any(|argument| argument == "--help" || argument == "-h") {
        return say(HELP);
    }
    match node_arguments(arguments) {
        Ok(arguments) => serve(&arguments, false, Instant::now()),
        Err(sentence) => refuse(&sentence),
    }
}

/// The same options as `ottla server` takes them.
fn node_arguments(arguments: &[String]) -> Result<Vec<String>, String> {
    let (mut passed, mut rest) = (Vec::new(), arguments.iter().map(String::as_str));
    while let Some(argument) = rest.next() {
        let (option, attached) =
            argument.split_once('=').map_or((argument, None), |(option, value)| (option, Some(value)));
        let mut value = || attached.or_else(|| rest.next()).ok_or_else(|| format!("{option} needs a value"));
        match option {
            "--log" => passed.push(format!("--log={}", value()?)),
            "--override" => passed.push(format!("--override={}", without_part(value()?))),
            "--without" => {
                return Err(format!("--without {}: this binary has no such part beside the node", value()?));
            }
            _ => return Err(format!("{argument} is no option of ottla up; a file is for ottla server FILE")),
        }
    }
    Ok(passed)
}

/// Some of the node's own keys begin with its name, as `broker.rack` does.
fn without_part(setting: &str) -> &str {
    let name = setting.split_once('=').map_or(setting, |(name, _)| name);
    setting.strip_prefix(BROKER).filter(|_| key(Scope::Broker, name).is_none()).unwrap_or(setting)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<String, String> {
        node_arguments(&line.split(' ').map(str::to_owned).collect::<Vec<_>>()).map(|passed| passed.join(" "))
    }

    #[test]
    fn a_key_of_the_node_may_have_its_name_in_front() {
        let line =
            "--override broker.num.partitions=3 --override=broker.rack=a --override log.dirs=b --log warn";
        let passed = "--override=num.partitions=3 --override=broker.rack=a --override=log.dirs=b --log=warn";
        assert_eq!(parse(line).as_deref(), Ok(passed));
    }

    #[test]
    fn files_and_unknown_parts_are_refused() {
        assert!(parse("server.properties").unwrap_err().contains("ottla server FILE"));
        assert!(parse("--without mail").unwrap_err().starts_with("--without mail: "));
        assert_eq!(parse("--override").unwrap_err(), "--override needs a value");
    }
}
