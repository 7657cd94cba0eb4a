//! Any text as lines for the playground's shell: each runs, or is refused.

use ottla_playground::{Attached, Input};

pub(crate) fn run(input: &[u8]) {
    // This playground has no brokers of its own to start.
    let mut playground = Attached::new(1, 0);
    for text in String::from_utf8_lossy(input).lines() {
        playground.input(Input::Line {
            terminal: 0,
            text: text.to_owned(),
        });
    }
}
