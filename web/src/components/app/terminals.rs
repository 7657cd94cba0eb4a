//! The open terminals, the list of minimized ones, and the input from buttons.

use std::ops::Range;

use web_sys::Element;
use yew::prelude::*;

use super::{App, Msg, PHONE, Pane, REDUCED_MOTION, State};
use crate::components::parts::{CROSS, button, choice, element, region, sign_button, types, words};
use crate::components::terminal::{Terminal, Typed};
use crate::i18n::{Text, shared, t};
use crate::infra::address::{media, window};
use crate::infra::document::set_variable;
use crate::lessons::{Step, part_to_change, steps};
use crate::link::Command;
use crate::playground::{self, Input, TerminalView};
use crate::{clients, opening};

/// The most terminals side by side.
const SHOWN_MAX: usize = 4;
/// As many as the engine opens.
const TERMINALS_MAX: u8 = 8;
/// Commands are suggested until a terminal has more lines.
const SUGGESTS_LINES: usize = 2;

impl App {
    /// Renders the panel of terminals, with the minimised ones and the button that opens another.
    pub(super) fn terminals(&self) -> Html {
        let all = &self.view.terminals;
        let shown: Vec<_> = all
            .iter()
            .filter(|terminal| !self.minimized.contains(&terminal.id))
            .collect();
        let more = if shown.len() < SHOWN_MAX {
            self.free_terminal().map(|terminal| {
                sign_button(
                    "more",
                    self.text(t("새 터미널", "New terminal")),
                    "M8 3v10M3 8h10",
                    self.click(Msg::Input(Input::OpenTerminal { terminal })),
                )
            })
        } else {
            None
        };

        let mut parts = vec![
            resize_handle(
                self.settings
                    .lang
                    .pick("터미널 높이", "Height of the terminals"),
            ),
            element(
                "div",
                "shown",
                shown
                    .iter()
                    .map(|terminal| self.terminal(terminal, shown.len()))
                    .collect(),
            ),
        ];
        parts.push(if shown.len() < all.len() {
            self.minimized_terminals()
        } else {
            Html::default()
        });
        parts.push(more.unwrap_or_default());
        region("section", "terminals", self.text(shared::TERMINAL), parts)
    }

    /// Renders one terminal with its tabs and buttons. `shown` is the number of visible terminals.
    fn terminal(&self, terminal: &TerminalView, shown: usize) -> Html {
        let lang = self.settings.lang;
        let id = terminal.id;
        let all = &self.view.terminals;
        let tab = |other: &TerminalView| {
            let name = if other.id == id {
                lang.terminal(id)
            } else {
                (other.id + 1).to_string()
            };
            choice(
                "",
                other.id == id,
                vec![name.into()],
                self.click(Msg::Active(other.id)),
            )
        };

        let named = |verb: Text| format!("{}: {}", lang.terminal(id), lang.text(verb));
        let mut head = vec![
            element("span", "tabs", all.iter().map(tab).collect()),
            words(
                "span",
                "running",
                terminal.running.as_deref().unwrap_or_default(),
            ),
        ];
        let has_past =
            id == self.active && !terminal.lines.is_empty() && !self.settings.is_attached;
        head.push(if has_past {
            self.undo_button("undo")
        } else {
            Html::default()
        });

        if shown > 1 {
            head.push(sign_button(
                "fold",
                &named(t("접기", "minimise")),
                "M3 8h10",
                self.click(Msg::PutAway(id)),
            ));
        }

        if shown > 1 {
            head.push(sign_button(
                "close",
                &named(shared::CLOSE),
                CROSS,
                self.click(Msg::Input(Input::CloseTerminal { terminal: id })),
            ));
        }

        // Lines that are typed while the engine loads wait for it.
        let is_running = !self.view.brokers.is_empty()
            && matches!(self.state, State::Running | State::Loading { .. });
        let note = match self.state {
            _ if id != self.active => None,
            State::Loading { .. } if self.is_awaited => Some(t(
                "엔진을 받으면 실행합니다",
                "Runs once the engine has loaded",
            )),
            _ if self.is_playing || self.settings.is_attached || !is_running => None,
            _ => Some(t("시계가 멈춰 있습니다", "The clock is paused")),
        };
        let on_input = self.calls.on_input.clone();
        let typed = self.typed.clone().filter(|typed| typed.terminal == id);
        let suggestions = if shown == 1 {
            self.suggestions(terminal)
        } else {
            None
        };

        // Yew pairs children from the last one on. If their number changed, the terminal would be
        // made anew, without its focus, its history and the line that is being typed.
        html! {
            <div class={classes!("terminal", (id == self.active).then_some("active"))} key={id}>
                { element("div", "terminal-head", head) }
                <Terminal {lang} {id} view={self.view.clone()} {note} {is_running} {typed} ran={self.ran.clone()}
                    on_active={self.calls.on_active.clone()} {on_input} />
                { suggestions.unwrap_or_default() }
            </div>
        }
    }

    pub(super) fn undo_button(&self, class: &'static str) -> Html {
        button(
            class,
            self.text(t("입력 되돌리기", "Undo")),
            self.click(Msg::Undo),
        )
    }

    /// Renders example commands to get the visitor started in an idle, nearly empty terminal. There
    /// are none during a lesson, or while no broker is running.
    fn suggestions(&self, terminal: &TerminalView) -> Option<Html> {
        let is_fresh = self.settings.lesson == 0
            && terminal.running.is_none()
            && terminal.lines.len() <= SUGGESTS_LINES;
        let port = self
            .view
            .brokers
            .iter()
            .find(|broker| broker.is_running && is_fresh)?
            .port;
        let describe = types(
            &format!("kafka-topics.sh --describe --bootstrap-server localhost:{port}"),
            &self.calls.on_run,
        );
        Some(element(
            "div",
            "try",
            vec![
                words("span", "", self.text(t("해 볼 만한 명령", "Try"))),
                describe,
                types("help", &self.calls.on_run),
            ],
        ))
    }

    /// Renders the list of minimised terminals, each as a button with its running program.
    fn minimized_terminals(&self) -> Html {
        let mut rows = vec![words("b", "", self.text(t("실행 중", "Running")))];
        for id in self
            .view
            .terminals
            .iter()
            .map(|terminal| terminal.id)
            .filter(|id| self.minimized.contains(id))
        {
            let open = self.click(Msg::Active(id));
            rows.push(
                match self
                    .view
                    .clients
                    .iter()
                    .find(|client| client.terminal == id)
                {
                    None => button("", &self.settings.lang.terminal(id), open),
                    Some(client) => {
                        let topic = client
                            .topic
                            .as_ref()
                            .map(|topic| format!("{topic} · "))
                            .unwrap_or_default();
                        let doing = words(
                            "span",
                            "",
                            &(topic + &clients::doing(self.settings.lang, client)),
                        );
                        choice(
                            "",
                            false,
                            vec![
                                words("i", "", &(id + 1).to_string()),
                                words(
                                    "b",
                                    "",
                                    &clients::translated(
                                        self.settings.lang,
                                        &clients::name(&self.view, client),
                                    ),
                                ),
                                doing,
                            ],
                            open,
                        )
                    }
                },
            );
        }
        element("div", "away", rows)
    }

    pub(super) fn has_terminal(&self, id: u8) -> bool {
        self.view.terminals.iter().any(|terminal| terminal.id == id)
    }

    /// Returns the lowest unused terminal id, or `None` if all are taken.
    fn free_terminal(&self) -> Option<u8> {
        (0..TERMINALS_MAX).find(|id| !self.has_terminal(*id))
    }

    /// Sends the user's input to the playground's engine. A terminal line meant for the file editor
    /// is handled by the page instead.
    pub(super) fn input(&mut self, input: Input) {
        if let Input::Line { terminal, text } = &input {
            if self.handle_editor_line(*terminal, text) {
                return;
            }
            self.refresh_files();
            // With reduced motion the clock waits for the first command, which needs it.
            let is_held = self.has_paused || self.quiz.open.is_some() || self.tempo.is_some();
            if !self.is_playing && !is_held && media(REDUCED_MOTION) {
                self.play(true);
            }
        }

        if self.is_awaited {
            opening::note(std::rc::Rc::make_mut(&mut self.view), &input);
        }
        self.send(&Command::Input(input));
    }

    /// Makes this the terminal that buttons type into, opening or restoring it if necessary.
    pub(super) fn activate(&mut self, terminal: u8) {
        self.active = terminal;
        self.minimized.retain(|id| *id != terminal);
        if !self.has_terminal(terminal) {
            self.opening = Some(terminal);
            self.input(Input::OpenTerminal { terminal });
        }
    }

    /// Switches to a terminal in which no program is running. It prefers the active terminal, then
    /// another existing one, then a new one.
    pub(super) fn activate_prompt(&mut self) {
        let mut idle = self
            .view
            .terminals
            .iter()
            .filter(|terminal| terminal.running.is_none())
            .map(|terminal| terminal.id);
        let found = idle
            .clone()
            .find(|id| *id == self.active)
            .or(idle.next())
            .or(self.free_terminal());
        self.activate(found.unwrap_or(self.active));
    }

    /// Switches to a terminal whose program shows a prompt, unless the active one does.
    pub(super) fn activate_program(&mut self) {
        let terminals = self
            .view
            .terminals
            .iter()
            .filter(|terminal| !self.minimized.contains(&terminal.id));
        let waiting =
            terminals.filter(|terminal| terminal.running.is_some() && !terminal.prompt.is_empty());
        let waiting: Vec<u8> = waiting.map(|terminal| terminal.id).collect();
        if !waiting.contains(&self.active) {
            self.activate(waiting.last().copied().unwrap_or(self.active));
        }
    }

    /// Types a command at the active terminal's prompt, for the user to confirm with Enter. If
    /// `runs` is true, or on a phone, the command runs at once.
    pub(super) fn type_in(&mut self, text: String, runs: bool) {
        if runs || (media(PHONE) && !text.is_empty()) {
            self.ran = Some(text.clone().into());
            return self.input(Input::Line {
                terminal: self.active,
                text,
            });
        }
        self.put_at_prompt(text, None);
    }

    fn put_at_prompt(&mut self, text: String, selected: Option<Range<usize>>) {
        self.serial += 1;
        self.typed = Some(Typed {
            serial: self.serial,
            terminal: self.active,
            text: text.into(),
            selected,
        });
    }

    /// Puts a lesson's example into a terminal, but does not run it: the goal needs a variation.
    pub(super) fn type_example(&mut self, example: playground::Typed) {
        let text = match example {
            playground::Typed::Command(text) => {
                self.activate_prompt();
                text
            }
            playground::Typed::Line(text) => {
                self.activate_program();
                text
            }
        };
        if media(PHONE) {
            self.pane = Pane::Terminal;
        }
        let solution = self
            .lesson
            .as_ref()
            .map(|lesson| steps(lesson, Some(self.help.goal)));
        let selected = part_to_change(&text, &solution.unwrap_or_default());
        self.put_at_prompt(text, selected);
    }

    /// Types one line of a lesson's solution into the terminal that the step names. The lines `^C`
    /// and `^D` send Ctrl-C and Ctrl-D instead.
    pub(super) fn follow(&mut self, Step { terminal, line }: Step, runs: bool) {
        self.activate(terminal);
        match line.as_str() {
            "^C" => self.input(Input::Interrupt { terminal }),
            "^D" => self.input(Input::EndOfInput { terminal }),
            _ => self.type_in(line, runs),
        }
    }
}

/// Renders the border above the terminals, which the user can drag to change their height.
fn resize_handle(title: &'static str) -> Html {
    let onpointerdown = |event: PointerEvent| {
        _ = event
            .target_unchecked_into::<Element>()
            .set_pointer_capture(event.pointer_id());
    };
    let onpointermove = |event: PointerEvent| {
        if event
            .target_unchecked_into::<Element>()
            .has_pointer_capture(event.pointer_id())
        {
            let height = window()
                .inner_height()
                .ok()
                .and_then(|height| height.as_f64())
                .unwrap_or(0.0);
            set_variable(
                "--dragged",
                &format!("{}px", height as i32 - event.client_y()),
            );
        }
    };
    html! { <div class="grip" {title} {onpointerdown} {onpointermove} /> }
}
