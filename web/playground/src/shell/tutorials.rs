//! Tutorials as blogs print them, pasted block by block.
//!
//! In a file of `tutorials/` a line `---` ends a block. A block's lines `=> TEXT` are not pasted:
//! the terminal must show TEXT. No block may print an error. `tests/browser/student.mjs` pastes
//! the same files through the clipboard.

use crate::{Input, LineKind, Playground};

/// Tests a tutorial by running each block of its commands in a playground terminal. Asserts that
/// every block prints its expected output and no errors.
fn follow(tutorial: &str) {
    let playground = &mut Playground::new(7);
    for block in tutorial.split("\n---\n") {
        let (expected, lines): (Vec<&str>, Vec<&str>) =
            block.lines().partition(|it| it.starts_with("=> "));
        for text in ["clear".to_owned(), lines.join("\n")] {
            playground.input(Input::Line { terminal: 0, text });
        }

        let shown = |playground: &Playground| {
            let lines = playground.terminals[0].lines();
            let lines =
                lines.filter(|line| ![LineKind::Prompt, LineKind::Input].contains(&line.kind));
            lines
                .map(|line| format!("{:?}: {}\n", line.kind, line.text))
                .collect::<String>()
        };
        let has_all = |playground: &Playground| {
            expected
                .iter()
                .all(|it| shown(playground).contains(&it[3..]))
        };

        let until_us = playground.now_us() + 60_000_000;
        while playground.now_us() < until_us && !playground.terminals[0].is_at_prompt() {
            // A reader ends a consumer once it has printed the records.
            if has_all(playground)
                && playground.terminals[0].running() == Some("kafka-console-consumer")
            {
                playground.input(Input::Interrupt { terminal: 0 });
            }
            playground.advance(playground.now_us() + 200_000);
        }

        let shown = shown(playground);
        let terminal = &playground.terminals[0];
        let remarks = ["Processed a total", "WARN", "has no active members"];
        let is_error = |line: &&str| {
            line.strip_prefix("Err: ").is_some_and(|it| !it.is_empty())
                && !remarks.iter().any(|it| line.contains(it))
        };
        assert_eq!(shown.lines().find(is_error), None, "{block}\n{shown}");
        assert!(
            has_all(playground) && terminal.is_at_prompt(),
            "{block}\n{shown}"
        );
        assert!(
            matches!(terminal.exit_code(), Some(0 | crate::INTERRUPTED)),
            "{block}\n{shown}"
        );
    }
}

/// Tests pasting a tutorial that installs Kafka from an archive and uses ZooKeeper.
#[test]
fn an_archive_with_zookeeper() {
    follow(include_str!("tutorials/archive.txt"));
}

/// Tests pasting a Docker Compose tutorial whose container names and ports differ from the
/// playground's.
#[test]
fn compose_with_its_own_names_and_ports() {
    follow(include_str!("tutorials/compose.txt"));
}

/// Tests pasting a tutorial written for Windows' cmd and PowerShell.
#[test]
fn cmd_and_powershell() {
    follow(include_str!("tutorials/windows.txt"));
}

/// Checks that the shell can follow a tutorial whose commands are mixed with prompts and sample
/// output.
#[test]
fn a_transcript_with_prompts_and_output() {
    follow(include_str!("tutorials/transcript.txt"));
}

/// Tests pasting a tutorial that runs Kafka as a system service and uses shell scripts.
#[test]
fn a_service_and_scripts() {
    follow(include_str!("tutorials/service.txt"));
}
