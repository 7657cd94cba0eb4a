//! The command `ksql-test-runner`: its options, its files and its report.

use std::time::{SystemTime, UNIX_EPOCH};

use ottla_link::command::Command;
use ottla_schema::json::Json;

use super::{Case, Outcome};

pub(crate) const COMMAND: Command = Command { name: "ksql-test-runner", help: HELP, run };

const HELP: &str = "\
Tests SQL statements without a cluster.

Usage: ksql-test-runner -s FILE [-i FILE] -o FILE
       ksql-test-runner [--name TEXT] [--skip-unknown-functions] FILE...

  -s, --sql-file FILE     the statements
  -i, --input-file FILE   the input records: {\"inputs\": [{\"topic\", \"key\", \"value\", \"timestamp\"}]}
  -o, --output-file FILE  the expected records: {\"outputs\": [...]}
  FILE...                 many tests: {\"tests\": [{\"name\", \"statements\", \"inputs\", \"outputs\"}]}
  --name TEXT             only the tests that have this in their names
  --skip-unknown-functions
                          skips a test that calls a function that Ottla lacks, instead of failing
";

#[derive(Default)]
struct Options {
    sql: Option<String>,
    input: Option<String>,
    output: Option<String>,
    name: Option<String>,
    skips_unknown_functions: bool,
    files: Vec<String>,
}

fn run(arguments: &[String]) -> Result<(), String> {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64);
    match options(arguments)? {
        Options { sql: Some(sql), input, output: Some(output), name: None, files, .. }
            if files.is_empty() =>
        {
            let (records, expected) = (input.as_deref().map(json).transpose()?, json(&output)?);
            let lacks_inputs = records.as_ref().is_some_and(|file| file["inputs"].as_array().is_none());
            let misshapen = |cause: String| {
                format!("{}: {cause}", input.as_ref().filter(|_| lacks_inputs).unwrap_or(&output))
            };
            match Case::new(&text(&sql)?, records.as_ref(), &expected).map_err(misshapen)?.run(now_ms) {
                Outcome::Passed => println!("\t >>> Test passed!"),
                Outcome::Skipped(reason) | Outcome::Refused(reason) => {
                    return Err(format!("\t>>>>> Test failed: {sql}: {reason}"));
                }
                Outcome::Failed(reason) => return Err(format!("\t>>>>> Test failed: {reason}")),
            }
            Ok(())
        }
        Options { sql: None, input: None, output: None, name, skips_unknown_functions, files }
            if !files.is_empty() =>
        {
            run_files(&files, &name.unwrap_or_default(), skips_unknown_functions, now_ms)
        }
        _ => {
            Err("ksql-test-runner needs --sql-file and --output-file, or files of tests: see --help"
                .to_owned())
        }
    }
}

fn options(arguments: &[String]) -> Result<Options, String> {
    let (mut options, mut rest) = (Options::default(), arguments.iter());
    while let Some(argument) = rest.next() {
        let (option, value) =
            argument.split_once('=').map_or((&**argument, None), |(option, value)| (option, Some(value)));
        let slot = match option {
            "-s" | "--sql-file" => &mut options.sql,
            "-i" | "--input-file" => &mut options.input,
            "-o" | "--output-file" => &mut options.output,
            "--name" => &mut options.name,
            "--skip-unknown-functions" if value.is_none() => {
                options.skips_unknown_functions = true;
                continue;
            }
            "-e" | "--extension-dir" => return Err(format!("{option}: functions in Java are not built")),
            _ if option.starts_with('-') => return Err(format!("{option} is no option: see --help")),
            _ => {
                options.files.push(argument.clone());
                continue;
            }
        };
        let value = value.or_else(|| rest.next().map(String::as_str));
        *slot = Some(value.ok_or_else(|| format!("{option} needs a value: see --help"))?.to_owned());
    }
    Ok(options)
}

/// A test with several formats has the worst of their outcomes.
fn run_files(
    files: &[String],
    wanted: &str,
    skips_unknown_functions: bool,
    now_ms: i64,
) -> Result<(), String> {
    let (mut passed, mut skipped, mut refused, mut failed) = (0, 0, 0, 0);
    let outcome = |case: &Case| match case.run(now_ms) {
        Outcome::Skipped(reason) if case.is_enabled && !skips_unknown_functions => Outcome::Refused(reason),
        outcome => outcome,
    };
    for path in files {
        let tests = Case::all(&json(path)?).map_err(|cause| format!("{path}: {cause}"))?;
        for (name, cases) in tests.iter().filter(|(name, _)| name.contains(wanted)) {
            let (count, word, reason) = match cases.iter().map(outcome).max() {
                Some(Outcome::Skipped(reason)) => (&mut skipped, "SKIPPED", reason),
                Some(Outcome::Refused(reason)) => (&mut refused, "REFUSED", reason),
                Some(Outcome::Failed(reason)) => (&mut failed, "FAILED", reason),
                Some(Outcome::Passed) | None => {
                    passed += 1;
                    continue;
                }
            };
            *count += 1;
            println!("{word} {path}: {}: {reason}", name.escape_debug());
        }
    }
    let summary = format!("{passed} passed, {failed} failed, {refused} refused, {skipped} skipped");
    if failed + refused > 0 || passed == 0 {
        return Err(summary);
    }
    println!("{summary}");
    Ok(())
}

fn text(path: &str) -> Result<String, String> {
    ottla_link::text::read(path).map_err(|error| format!("{path}: cannot be read: {error}"))
}

fn json(path: &str) -> Result<Json, String> {
    Json::parse_with_comments(text(path)?).map_err(|error| format!("{path}: {error}"))
}
