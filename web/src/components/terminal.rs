//! Terminals: a log of whole lines and a native text field, in which Hangul is composed as
//! everywhere else.

use std::ops::Range;
use std::rc::Rc;

use wasm_bindgen::JsCast;
use web_sys::{ClipboardEvent, Element, HtmlTextAreaElement};
use yew::prelude::*;

use super::parts::{button, command, element, words};
use crate::complete::{Completion, complete};
use crate::history::History;
use crate::i18n::{Lang, Text, t};
use crate::infra::address::window;
use crate::infra::resize::use_resize;
use crate::playground::{Input, LineKind, LineView, TerminalView, View};

/// The key code that browsers report while an input method handles the key.
const KEY_CODE_COMPOSING: u32 = 229;

/// The log follows its newest line while it is scrolled up by less than this.
const FOLLOWS_PX: i32 = 40;

/// In a narrow terminal a longer line takes the room of its prompt.
const LONG_LINE: usize = 60;

/// The exit code after Ctrl C.
const INTERRUPTED: i32 = 130;

/// A command that a button on the page types into a terminal for the user. Each click has its own
/// serial number, so that the same command can be entered twice.
#[derive(Clone, Debug, PartialEq)]
pub struct Typed {
    pub serial: u64,
    pub terminal: u8,
    pub text: AttrValue,
    /// The bytes of `text` that the student must change.
    pub selected: Option<Range<usize>>,
}

/// The properties of the UI component that shows one playground terminal.
#[derive(Debug, Properties, PartialEq)]
pub struct TerminalProps {
    pub lang: Lang,
    pub id: u8,
    /// The last line that a button has run.
    pub ran: Option<AttrValue>,
    pub view: Rc<View>,
    pub typed: Option<Typed>,
    /// The reason why input has to wait.
    pub note: Option<Text>,
    pub is_running: bool,
    pub on_active: Callback<u8>,
    pub on_input: Callback<Input>,
}

/// Renders one of the playground's terminals, with its output and its input line.
#[component]
pub fn Terminal(props: &TerminalProps) -> Html {
    let TerminalProps { lang, id, .. } = *props;
    let closed = TerminalView::default();
    let terminal = props
        .view
        .terminals
        .iter()
        .find(|terminal| terminal.id == id)
        .unwrap_or(&closed);
    let field = use_node_ref();
    let log = use_node_ref();
    let line = use_state(String::new);
    let held = use_state(String::new);
    let choices = use_state(Vec::<String>::new);
    let is_composing = use_state(|| false);
    let history = use_mut_ref(History::default);

    use_effect_with(props.typed.clone(), {
        let field = field.clone();
        let line = line.clone();
        move |typed| {
            if let Some(typed) = typed {
                line.set(typed.text.to_string());
                fill(&field, &typed.text, typed.selected.clone());
            }
        }
    });

    let place = use_mut_ref(ScrollPosition::default);
    let show_newest = {
        let place = place.clone();
        move |log: &Element| place.borrow_mut().follow(log)
    };
    use_resize(&log, show_newest.clone());
    use_effect_with((terminal.lines.clone(), choices.len() + held.len()), {
        let log = log.clone();
        let place = place.clone();
        move |(lines, _)| {
            place.borrow_mut().follow_new_input(lines);
            log.cast::<Element>().iter().for_each(show_newest);
        }
    });

    let onscroll = {
        let log = log.clone();
        move |_: Event| {
            log.cast::<Element>()
                .iter()
                .for_each(|log| place.borrow_mut().on_scroll(log));
        }
    };

    // A line that a button has typed waits for Enter.
    let is_ready = props
        .typed
        .as_ref()
        .is_some_and(|typed| !typed.text.is_empty() && *typed.text == **line);
    let keys = KeyHandlers {
        id,
        is_ready,
        field,
        line: line.clone(),
        held: held.clone(),
        choices: choices.clone(),
        history,
        view: props.view.clone(),
        on_input: props.on_input.clone(),
    };
    let onkeydown = {
        let keys = keys.clone();
        Callback::from(move |event: KeyboardEvent| keys.pressed(&event))
    };

    let oninput = {
        let keys = keys.clone();
        let is_composing = is_composing.clone();
        Callback::from(move |event: InputEvent| {
            keys.changed(event.target_unchecked_into::<HtmlTextAreaElement>().value());
            is_composing.set(event.is_composing());
        })
    };

    let onpaste = {
        let keys = keys.clone();
        Callback::from(move |event: Event| keys.on_paste(&event))
    };

    // The last key of a syllable is released after its composition has ended.
    let onkeyup = {
        let is_composing = is_composing.clone();
        Callback::from(move |event: KeyboardEvent| {
            if !event.is_composing() {
                is_composing.set(false);
            }
        })
    };

    // A click anywhere goes to the prompt, unless it has selected a text to copy.
    let onclick = {
        let keys = keys.clone();
        Callback::from(move |_: MouseEvent| {
            if !keys.is_selecting() {
                keys.focus();
            }
        })
    };

    let placeholder = terminal
        .running
        .is_none()
        .then(|| lang.pick("여기에 명령을 입력합니다", "Type a command here"));
    let onfocus = props.on_active.reform(move |_: FocusEvent| id);
    let input = html! {
        // The hidden copy of the text gives the field its height.
        <span class="field" data-text={(*line).clone()}>
            <textarea ref={keys.field.clone()} rows="1" value={(*line).clone()} disabled={!props.is_running}
                {onkeydown} {onkeyup} {oninput} {onpaste} {onfocus} {placeholder} aria-label={lang.terminal(id)}
                autocomplete="off" autocapitalize="off" autocorrect="off" spellcheck="false" enterkeyhint="send" />
        </span>
    };

    let note = match if *is_composing {
        Some(t("한글 조합 중 · Enter 무시", "composing · Enter ignored"))
    } else {
        props.note
    } {
        _ if is_ready || !held.is_empty() => {
            button("interrupt enter", "Enter ⏎", keys.on(KeyHandlers::enter))
        }
        note => words("span", "note", note.map_or("", |note| lang.text(note))),
    };
    let interrupt = terminal.running.as_ref().map(|_| {
        button(
            "interrupt",
            lang.pick("Ctrl C", "Ctrl C"),
            keys.on(KeyHandlers::interrupt),
        )
    });

    let entry = vec![
        words("span", "prompt", terminal.prompt.trim_end()),
        input,
        note,
        interrupt.unwrap_or_default(),
    ];

    let mut lines = text_lines(lang, terminal, props.ran.as_deref());
    lines.extend(held.lines().map(|line| words("p", "held", line)));
    if !choices.is_empty() {
        lines.push(element(
            "p",
            "choices",
            choices
                .iter()
                .map(|choice| words("span", "", choice))
                .collect(),
        ));
    }

    // An empty log has no height in which its focus could be seen.
    let tabindex = (!lines.is_empty()).then_some("0");
    let has_failed = terminal
        .exit_code
        .is_some_and(|code| ![0, INTERRUPTED].contains(&code));
    html! {
        <div class={if has_failed { "screen failed" } else { "screen" }} {onclick}>
            <div class="log" ref={log} {onscroll} role="log" aria-live="polite" {tabindex} aria-label={lang.terminal(id)}>
                { for lines }
            </div>
            { element("div", if line.len() > LONG_LINE { "entry long" } else { "entry" }, entry) }
            { element("div", "keys", TOUCH_KEYS.iter().map(|(name, act)| button("", name, keys.on(*act))).collect()) }
        </div>
    }
}

/// The scroll position of a terminal's output. The newest line stays visible until the visitor
/// scrolls up.
#[derive(Default)]
struct ScrollPosition {
    is_away: bool,
    top: i32,
    /// The number of typed lines, and the last of them.
    typed: (usize, String),
}

impl ScrollPosition {
    /// Scrolls to the end of the log, unless the user has scrolled away.
    fn follow(&mut self, log: &Element) {
        if !self.is_away {
            log.set_scroll_top(log.scroll_height());
            self.top = log.scroll_top();
        }
    }

    /// Notes whether the user has scrolled away from the end of the terminal's output, which stops
    /// auto-scrolling. Only an upward scroll counts, since new output can move the end before the
    /// scroll event arrives.
    fn on_scroll(&mut self, log: &Element) {
        // A pane that is not shown has no height and stands nowhere.
        if log.client_height() > 0 {
            let top = log.scroll_top();
            let is_far = log.scroll_height() - top - log.client_height() >= FOLLOWS_PX;
            self.is_away = is_far && (self.is_away || top < self.top);
            self.top = top;
        }
    }

    /// Resumes scrolling to the terminal's last line if `lines` include a newly typed command, so
    /// that the user sees its output.
    fn follow_new_input(&mut self, lines: &[LineView]) {
        let typed = lines
            .iter()
            .filter(|line| matches!(line.kind, LineKind::Prompt | LineKind::Input));
        let (count, last) = typed.fold((0, ""), |(count, _), line| (count + 1, &line.text));
        self.is_away &= count == 0 || (count <= self.typed.0 && last == self.typed.1);
        self.typed = (count, last.to_owned());
    }
}

/// Keys that a phone's keyboard lacks or hides.
const TOUCH_KEYS: [(&str, fn(&KeyHandlers)); 7] = [
    ("Tab", |keys| _ = keys.complete()),
    ("↑", KeyHandlers::recall_previous),
    ("↓", KeyHandlers::newer),
    ("--", |keys| keys.set(keys.value() + "--")),
    (":", |keys| keys.set(keys.value() + ":")),
    ("Ctrl C", KeyHandlers::interrupt),
    ("Enter", KeyHandlers::enter),
];

/// Renders a terminal's lines in the page's language. `ran` is a command that a button has run for
/// the user. If it is the last command, it gets a label that says so.
fn text_lines(lang: Lang, terminal: &TerminalView, ran: Option<&str>) -> Vec<Html> {
    let last = terminal
        .lines
        .iter()
        .rposition(|line| line.kind == LineKind::Prompt);
    let lines = terminal.lines.iter().enumerate().filter_map(|(at, line)| {
        let class = match (line.kind, lang) {
            (LineKind::Prompt | LineKind::Input, _) => {
                let (prompt, rest) = split_prompt(&line.text);
                let is_by_button = Some(at) == last && Some(rest) == ran;
                let mut parts = vec![words("span", "prompt", prompt), command(rest)];
                if is_by_button {
                    parts.push(words(
                        "em",
                        "",
                        lang.pick("⏎ 버튼으로 실행", "⏎ run by button"),
                    ));
                }
                return Some(element(
                    "p",
                    if is_by_button { "in ran" } else { "in" },
                    parts,
                ));
            }
            (LineKind::Out, _) => "out",
            (LineKind::Err, _) => "err",
            (LineKind::Korean, Lang::Ko) | (LineKind::English, Lang::En) => "said",
            (LineKind::Korean | LineKind::English, _) => return None,
        };
        Some(words("p", class, &line.text))
    });
    lines.collect()
}

/// Splits off a line's prompt, such as `broker1 bin$ ` or `>`.
fn split_prompt(text: &str) -> (&str, &str) {
    let end = if text.starts_with('>') {
        1
    } else {
        text.find("$ ").map_or(0, |index| index + 2)
    };
    text.split_at(end)
}

/// The handlers of a terminal's keys, whether pressed or tapped.
#[derive(Clone)]
struct KeyHandlers {
    id: u8,
    /// The line is as a button has typed it, so the visitor has not made its selection.
    is_ready: bool,
    field: NodeRef,
    line: UseStateHandle<String>,
    /// Pasted lines that wait above the input, each with its line break, until Enter sends them.
    held: UseStateHandle<String>,
    choices: UseStateHandle<Vec<String>>,
    history: Rc<std::cell::RefCell<History>>,
    view: Rc<View>,
    on_input: Callback<Input>,
}

impl KeyHandlers {
    /// Handles a key press at the prompt, unless an input method is composing text.
    fn pressed(&self, event: &KeyboardEvent) {
        // While a syllable is composed, every key without Ctrl belongs to the input method.
        if !event.ctrl_key() && (event.is_composing() || event.key_code() == KEY_CODE_COMPOSING) {
            return;
        }

        let handled = match key_of(event).as_str() {
            "Enter" => {
                self.enter();
                true
            }
            "ArrowUp" => {
                self.recall_previous();
                true
            }
            "ArrowDown" => {
                self.newer();
                true
            }
            "Tab" if !event.shift_key() => self.complete(),
            "c" | "C" if event.ctrl_key() && !self.is_selecting() => {
                self.interrupt();
                true
            }
            "d" | "D" if event.ctrl_key() && self.value().is_empty() => {
                self.on_input.emit(Input::EndOfInput { terminal: self.id });
                true
            }
            "l" | "L" if event.ctrl_key() => {
                self.on_input.emit(Input::Line {
                    terminal: self.id,
                    text: "clear".into(),
                });
                true
            }
            _ => false,
        };
        if handled {
            event.prevent_default();
        }
    }

    /// Takes the field's new `text`. A phone's Enter may come only as a line break in it.
    fn changed(&self, text: String) {
        match text.matches('\n').count() {
            0 => {
                self.line.set(text);
                self.choices.set(Vec::new());
            }
            1 if text.replace('\n', "") == **self.line => {
                self.send(format!("{}{}", *self.held, *self.line));
            }
            _ => self.set(self.value()),
        }
    }

    /// Creates the click handler of an on-screen keyboard button. It runs `act`, and keeps the
    /// focus in the terminal's input.
    fn on(&self, act: fn(&KeyHandlers)) -> Callback<MouseEvent> {
        let keys = self.clone();
        Callback::from(move |event: MouseEvent| {
            event.prevent_default();
            act(&keys);
            keys.focus();
        })
    }

    /// Moves the keyboard focus to the terminal's input field.
    fn focus(&self) {
        if let Some(input) = self.field.cast::<HtmlTextAreaElement>() {
            let _ = input.focus();
        }
    }

    /// Returns all input that has not been submitted: the earlier lines of a multi-line input, then
    /// the line being edited.
    fn value(&self) -> String {
        let input = self.field.cast::<HtmlTextAreaElement>();
        (*self.held).clone() + &input.map_or_else(|| (*self.line).clone(), |input| input.value())
    }

    /// Replaces the text typed at the terminal's prompt. Only the last line of `text` is editable.
    /// Earlier lines are held, and are submitted together with it.
    fn set(&self, mut text: String) {
        let line = text.split_off(text.rfind('\n').map_or(0, |at| at + 1));
        fill(&self.field, &line, None);
        self.choices.set(Vec::new());
        self.held.set(text);
        self.line.set(line);
    }

    /// Submits the current input.
    fn enter(&self) {
        self.send(self.value());
    }

    /// Submits `text` as a line to the terminal, adds it to the history and clears the input field.
    fn send(&self, text: String) {
        self.history.borrow_mut().push(&text);
        self.on_input.emit(Input::Line {
            terminal: self.id,
            text,
        });
        self.set(String::new());
    }

    /// Handles text pasted at the prompt. Several lines are submitted as one block, so that the
    /// shell can pick the commands out of a pasted transcript. Text without a final line break
    /// stays in the input field until Enter.
    fn on_paste(&self, event: &Event) {
        let data = event
            .dyn_ref::<ClipboardEvent>()
            .and_then(ClipboardEvent::clipboard_data);
        let Some(text) = data.and_then(|data| data.get_data("text").ok()) else {
            return;
        };
        let mut text = text.replace("\r\n", "\n").replace('\r', "\n");

        // The shell cannot tell one pasted record from a typed one, so its prompt is removed here.
        let has_prompt = text.starts_with('>')
            && text.find('\n').is_none_or(|at| at + 1 == text.len())
            && self.value().is_empty()
            && self
                .view
                .terminals
                .iter()
                .any(|terminal| terminal.id == self.id && terminal.prompt == ">");
        if has_prompt {
            text = text[1..].trim_start_matches(' ').to_owned();
        }

        if has_prompt || text.contains('\n') {
            event.prevent_default();
            match (self.value() + &text).strip_suffix('\n') {
                Some(whole) => self.send(whole.to_owned()),
                None => self.set(self.value() + &text),
            }
        }
    }

    /// Handles Ctrl-C by clearing the unsent input. It also interrupts the terminal's program,
    /// unless that input had several lines.
    fn interrupt(&self) {
        if self.held.is_empty() {
            self.on_input.emit(Input::Interrupt { terminal: self.id });
        }
        self.set(String::new());
    }

    /// Replaces the input with the previous line of the history, if any.
    fn recall_previous(&self) {
        let older = self.history.borrow_mut().older(&self.value());
        if let Some(line) = older {
            self.set(line);
        }
    }

    /// Replaces the terminal's input with the next newer command in its history, if any.
    fn newer(&self) {
        let newer = self.history.borrow_mut().newer();
        if let Some(line) = newer {
            self.set(line);
        }
    }

    /// Completes the input's last word, or lists the candidates. Returns false if nothing matches,
    /// so that Tab moves the focus.
    fn complete(&self) -> bool {
        match complete(&self.value(), &self.view) {
            Completion::None => return false,
            Completion::Line(line) => self.set(line),
            Completion::Choices(choices) => self.choices.set(choices),
        }
        true
    }

    /// Tells whether any text is selected, in which case Ctrl-C copies it instead of interrupting.
    fn is_selecting(&self) -> bool {
        let in_field = self
            .field
            .cast::<HtmlTextAreaElement>()
            .is_some_and(|input| {
                input.selection_start().ok().flatten() != input.selection_end().ok().flatten()
            });
        (in_field && !self.is_ready)
            || window()
                .get_selection()
                .ok()
                .flatten()
                .is_some_and(|selection| !selection.is_collapsed())
    }
}

/// Returns the name of a pressed key. With Ctrl, a Hangul layout reports ㅊ or `Process` for C, so
/// the key's place on the keyboard counts there.
fn key_of(event: &KeyboardEvent) -> String {
    let key = event.key();
    let is_of_layout = !key.is_ascii() || key == "Process";
    match event.code().strip_prefix("Key") {
        Some(letter) if event.ctrl_key() && is_of_layout => letter.to_owned(),
        _ => key,
    }
}

/// Sets the field's text and focuses it, with these bytes selected or else the caret at the end.
fn fill(field: &NodeRef, text: &str, selected: Option<Range<usize>>) {
    if let Some(input) = field.cast::<HtmlTextAreaElement>() {
        input.set_value(text);
        let _ = input.focus();
        let Range { start, end } = selected.unwrap_or(text.len()..text.len());
        let [start, end] = [start, end].map(|at| text[..at].encode_utf16().count() as u32);
        let _ = input.set_selection_range(start, end);
    }
}
