//! The editor beside the picture. `www/editor/editor.js` gives its textarea colours and numbers.

use js_sys::{Function, Reflect};
use wasm_bindgen::JsValue;
use web_sys::HtmlTextAreaElement;
use yew::prelude::*;

use super::parts::{CROSS, button, element, emits, may_emit, region, sign_button, words};
use crate::i18n::{Lang, shared};
use crate::infra::address::window;
use crate::infra::document;

/// A user action in the playground's file editor, such as opening, saving or running a file.
#[derive(Clone, Debug, PartialEq)]
pub enum Edit {
    Open(String),
    New,
    Change(String),
    Save,
    Run,
    Stop,
    /// Esc was pressed, after which a user of vi types `:wq`.
    Leave,
    Close,
}

/// The properties of the playground's file editor: the available files, the open file with its
/// text, and the callback for edits.
#[derive(Debug, Properties, PartialEq)]
pub struct EditorProps {
    pub lang: Lang,
    /// The files that it offers.
    pub paths: Vec<String>,
    pub path: String,
    pub text: AttrValue,
    /// Changes when the text has come from elsewhere than the editor.
    pub revision: u32,
    /// A terminal waits until the file is closed.
    pub is_awaited: bool,
    pub is_running: bool,
    /// `None` for a file that belongs to the cluster or the lesson.
    pub is_stored: Option<bool>,
    pub on_edit: Callback<Edit>,
}

/// Renders the playground's text editor for one file, with keyboard shortcuts to save, run and
/// leave it.
#[component]
pub fn Editor(props: &EditorProps) -> Html {
    let EditorProps {
        lang,
        ref path,
        ref text,
        revision,
        ref on_edit,
        ..
    } = *props;
    use_effect_with(path.clone(), |_| {
        let load = Reflect::get(&window(), &"loadEditor".into());
        _ = load.and_then(|load| Function::from(load).call0(&JsValue::NULL));
        document::focus(".editor textarea");
    });

    let oninput = on_edit.reform(|event: InputEvent| {
        Edit::Change(event.target_unchecked_into::<HtmlTextAreaElement>().value())
    });
    let onkeydown = may_emit(on_edit, |event: KeyboardEvent| {
        let edit = match (event.key().as_str(), event.ctrl_key() || event.meta_key()) {
            ("s", true) => Edit::Save,
            ("Enter", true) => Edit::Run,
            ("Escape", _) if !event.is_composing() => Edit::Leave,
            _ => return None,
        };
        event.prevent_default();
        Some(edit)
    });
    let field = html! {
        <code-editor key={revision}>
            <textarea defaultvalue={text.clone()} {oninput} {onkeydown} spellcheck="false" aria-label={path.clone()} />
        </code-editor>
    };

    let parts = vec![
        top_bar(props),
        element("div", "text", vec![field]),
        bottom_bar(props),
    ];
    region("section", "editor", lang.pick("편집기", "Editor"), parts)
}

/// Renders the editor's top bar: a tab for each file, and the buttons for a new file and for
/// closing.
fn top_bar(
    EditorProps {
        lang,
        paths,
        path,
        on_edit,
        ..
    }: &EditorProps,
) -> Html {
    let tab = |own: &String| {
        let onclick = emits(on_edit, Edit::Open(own.clone()));
        let current = (own == path).then_some("true");
        html! { <button title={own.clone()} aria-current={current} {onclick}>{ name(own) }</button> }
    };
    let parts = vec![
        element("div", "files", paths.iter().map(tab).collect()),
        sign_button(
            "new",
            lang.pick("새 파일", "New file"),
            "M8 3v10M3 8h10",
            emits(on_edit, Edit::New),
        ),
        sign_button(
            "close",
            lang.text(shared::CLOSE),
            CROSS,
            emits(on_edit, Edit::Close),
        ),
    ];
    element("div", "editor-head", parts)
}

/// Renders the editor's bottom bar: the buttons that run, stop and save, and whether the file is
/// stored.
fn bottom_bar(props: &EditorProps) -> Html {
    let EditorProps {
        lang,
        ref path,
        is_running,
        ref on_edit,
        ..
    } = *props;
    let mut parts = Vec::new();

    if path.ends_with(".py") {
        let run = lang.pick("실행", "Run");
        let stop = lang.pick("중지", "Stop");
        parts.push(html! {
            <button class="next go run" title="Ctrl Enter" disabled={is_running} onclick={emits(on_edit, Edit::Run)}>{ run }</button>
        });
        parts.push(html! { <button class="next stop" disabled={!is_running} onclick={emits(on_edit, Edit::Stop)}>{ stop }</button> });
    }

    if props.is_awaited {
        parts.push(button(
            "next save",
            lang.pick("저장하고 닫기", "Save and close"),
            emits(on_edit, Edit::Save),
        ));
    }

    parts.push(match props.is_stored {
        Some(true) => words(
            "span",
            "",
            lang.pick("브라우저에 자동 저장", "Saved in this browser"),
        ),
        Some(false) => words(
            "span",
            "refused",
            lang.pick(
                "브라우저에 저장하지 못했습니다",
                "The browser refuses to save",
            ),
        ),
        None => words("span", "", ""),
    });

    let href = format!(
        "data:text/plain;charset=utf-8,{}",
        js_sys::encode_uri_component(&props.text)
    );
    parts
        .push(html! { <a download={name(path).to_owned()} {href}>{ lang.pick("내려받기", "Download") }</a> });
    element("div", "editor-foot", parts)
}

/// Returns the last component of the path.
fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
