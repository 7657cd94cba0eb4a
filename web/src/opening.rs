//! The placeholder shown while the engine loads: starting brokers, and a terminal that accepts
//! input.

use crate::playground::parts::BIN;
use crate::playground::{BrokerView, Input, LineKind, LineView, TerminalView, View};

/// As the first broker's shell has it.
const PROMPT: &str = "broker1:bin$ ";
const PORT: u16 = 9092;

/// Builds the placeholder view that is shown while the engine loads: three brokers and a terminal.
pub fn view() -> View {
    let broker = |id: u8| BrokerView {
        id: id.into(),
        is_running: true,
        port: PORT + u16::from(id) - 1,
        process_id: u32::from(id) * 100 + 1,
        ..BrokerView::default()
    };
    View {
        brokers: (1..=3).map(broker).collect(),
        terminals: vec![terminal(0)],
        ..View::default()
    }
}

/// Creates an empty placeholder terminal, which is shown while the engine loads.
fn terminal(id: u8) -> TerminalView {
    TerminalView {
        id,
        prompt: PROMPT.to_owned(),
        directory: BIN.to_owned(),
        ..TerminalView::default()
    }
}

/// Echoes the user's input while the playground's engine is still loading. Adds the typed line or
/// the new terminal to the placeholder `view`, without running anything.
pub fn note(view: &mut View, input: &Input) {
    match input {
        Input::Line { terminal: id, text } => {
            let terminal = view
                .terminals
                .iter_mut()
                .find(|terminal| terminal.id == *id);
            let line = LineView {
                kind: LineKind::Prompt,
                text: format!("{PROMPT}{text}"),
            };
            if let Some(terminal) = terminal {
                terminal.lines.push(line);
            }
        }
        Input::OpenTerminal { terminal: id }
            if view.terminals.iter().all(|other| other.id != *id) =>
        {
            view.terminals.push(terminal(*id));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::playground::Session;

    #[test]
    fn it_is_what_the_engine_begins_with() {
        let opening = view();
        let view = Session::new(1).view();
        let shown = |view: &View| -> Vec<_> {
            let brokers = view.brokers.iter();
            brokers
                .map(|broker| (broker.id, broker.is_running, broker.port, broker.process_id))
                .collect()
        };
        assert_eq!(shown(&opening), shown(&view));
        assert_eq!(opening.terminals, view.terminals);
    }

    #[test]
    fn what_is_typed_is_shown() {
        let mut view = view();
        note(&mut view, &Input::OpenTerminal { terminal: 1 });
        note(
            &mut view,
            &Input::Line {
                terminal: 1,
                text: "help".into(),
            },
        );
        assert_eq!(view.terminals[1].lines[0].text, "broker1:bin$ help");
    }
}
