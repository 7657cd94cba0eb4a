//! Dialogs. Every change of the cluster goes through [`Change`], which shows its command first.

use std::cell::RefCell;
use std::rc::Rc;

use futures_util::TryFutureExt as _;
use futures_util::future::LocalBoxFuture;
use wasm_bindgen::JsCast as _;
use web_sys::{HtmlDialogElement, HtmlElement};
use yew::prelude::*;

use super::field::Field;
use super::hooks::reload_all;
use super::layout::{el, form, icon, muted, submit};
use super::notice::notify;
use super::text::{command, problem, text};
use crate::browser::document;
use crate::model::command::Command;
use crate::model::problem::{Outcome, Problem};
use crate::model::words::t;

/// The async operation that a dialog runs when the user confirms a change. It gives the server's
/// message for the user, if there is one.
#[derive(Clone)]
pub(crate) struct Action(Rc<dyn Fn() -> LocalBoxFuture<'static, Outcome<Option<String>>>>);

/// Wraps an async function as the action that a dialog runs on confirmation.
pub(crate) fn action<F: Future<Output = Outcome<()>> + 'static>(
    run: impl Fn() -> F + 'static,
) -> Action {
    action_with_message(move || run().map_ok(|()| None))
}

/// Wraps a change whose response may have a message for the user.
pub(crate) fn action_with_message<F: Future<Output = Outcome<Option<String>>> + 'static>(
    run: impl Fn() -> F + 'static,
) -> Action {
    Action(Rc::new(move || Box::pin(run())))
}

impl PartialEq for Action {
    fn eq(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

/// The properties of the dialog in which the user confirms a change to the cluster.
#[derive(PartialEq, Properties)]
pub(crate) struct ChangeProps {
    pub title: AttrValue,
    /// The label of its button.
    pub verb: AttrValue,
    pub command: Command,
    /// The name that the visitor has to type, for a change that cannot be undone.
    #[prop_or_default]
    pub typed: Option<AttrValue>,
    #[prop_or(true)]
    pub ready: bool,
    pub run: Action,
    /// Called after a success too.
    pub on_close: Callback<()>,
    #[prop_or_default]
    pub on_done: Callback<()>,
    /// Its fields, and what will happen.
    #[prop_or_default]
    pub children: Html,
}

/// Renders a dialog that shows the equivalent terminal command of a change, and makes the change on
/// confirmation.
#[component]
pub(crate) fn Change(props: &ChangeProps) -> Html {
    let typed = use_state(String::new);
    let progress = use_mut_ref(Progress::default);
    let redraw = use_force_update();
    let is_running = progress.borrow().is_running;
    let is_ready =
        props.ready && !is_running && props.typed.as_ref().is_none_or(|name| **name == **typed);
    let on_submit = {
        let progress = Rc::clone(&progress);
        let run = props.run.clone();
        let ends = [props.on_close.clone(), props.on_done.clone()];
        Callback::from(move |()| {
            if is_ready && !progress.borrow().is_running {
                start(&run, &progress, redraw.clone(), ends.clone());
            }
        })
    };
    let own = Rc::clone(&progress);
    use_effect_with((), move |()| move || own.borrow_mut().is_gone = true);

    let confirmation = props.typed.as_ref().map(|name| {
        Field::for_state(
            t!(
                "확인을 위해 이름을 입력하세요: {name}",
                "To confirm, type the name: {name}"
            ),
            &typed,
        )
        .text()
    });
    let class = if props.typed.is_some() {
        "button go danger"
    } else {
        "button go"
    };
    let buttons = [
        html! { <span class="muted" role="status">{ is_running.then(|| t("처리 중…", "Working…")) }</span> },
        html! {
            <button type="button" class="button" disabled={is_running} onclick={props.on_close.reform(|_| ())}>
                { t("취소", "Cancel") }
            </button>
        },
        submit(class, &props.verb, is_ready),
    ];

    let body = vec![
        props.children.clone(),
        confirmation.unwrap_or_default(),
        el(
            "div",
            "same",
            [
                muted(t("터미널에서는", "In a terminal")),
                command(&props.command),
            ],
        ),
        (progress.borrow().failure.as_ref().map(problem)).unwrap_or_default(),
        el("div", "row end", buttons),
    ];
    html! {
        <Dialog title={&props.title} on_close={&props.on_close} is_busy={is_running}>
            { form("stack", on_submit, body) }
        </Dialog>
    }
}

/// The state of a dialog's change.
#[derive(Default)]
struct Progress {
    is_running: bool,
    failure: Option<Problem>,
    /// Whether the dialog has gone, as it does when the user leaves the page by Back.
    is_gone: bool,
}

/// Makes a change, and emits `ends` if it succeeds. Nothing can stop it, since a request that was
/// sent takes effect anyway, and a change of several requests would stay half done.
fn start(
    run: &Action,
    progress: &Rc<RefCell<Progress>>,
    redraw: UseForceUpdateHandle,
    ends: [Callback<()>; 2],
) {
    progress.replace(Progress {
        is_running: true,
        ..Progress::default()
    });
    notify(None);
    redraw.force_update();

    let running = run.0();
    let progress = Rc::clone(progress);
    wasm_bindgen_futures::spawn_local(async move {
        let outcome = running.await;
        // A failed change may have taken effect in part.
        reload_all();
        let is_gone = progress.borrow().is_gone;
        match outcome {
            Err(failure) if !is_gone => {
                progress.replace(Progress {
                    failure: Some(failure),
                    ..Progress::default()
                });
                redraw.force_update();
            }
            outcome => {
                notify(outcome.transpose());
                if !is_gone {
                    ends.iter().for_each(|end| end.emit(()));
                }
            }
        }
    });
}

/// The properties of the console's dialog component: its title, contents and close callback.
#[derive(PartialEq, Properties)]
pub(crate) struct DialogProps {
    pub title: AttrValue,
    pub on_close: Callback<()>,
    /// Whether it refuses to close.
    #[prop_or_default]
    pub is_busy: bool,
    #[prop_or_default]
    pub children: Html,
}

/// Renders a modal dialog that stays open while this component is mounted. On closing, the keyboard
/// focus returns to the element that had it before.
#[component]
pub(crate) fn Dialog(props: &DialogProps) -> Html {
    let node = use_node_ref();
    use_effect_with(node.clone(), |node| {
        let opener = document()
            .active_element()
            .and_then(|element| element.dyn_into::<HtmlElement>().ok());
        let dialog = node.cast::<HtmlDialogElement>();
        if let Some(dialog) = &dialog {
            _ = dialog.show_modal();
        }
        move || {
            dialog.iter().for_each(HtmlDialogElement::close);
            if let Some(opener) = &opener {
                _ = opener.focus();
            }
        }
    });

    // A browser closes a dialog at the second Escape, whatever the page has said to the first.
    let is_busy = props.is_busy;
    let on_close = props.on_close.clone();
    let onclose = move |event: Event| {
        if is_busy {
            _ = event
                .target_unchecked_into::<HtmlDialogElement>()
                .show_modal();
        } else {
            on_close.emit(());
        }
    };
    let oncancel = move |event: Event| {
        if is_busy {
            event.prevent_default();
        }
    };

    // The button comes last, so that the first field gets the focus.
    html! {
        <dialog ref={node} aria-label={&props.title} {onclose} {oncancel}>
            { el("h2", "", [text(&props.title)]) }
            { props.children.clone() }
            <button type="button" class="close" aria-label={t("닫기", "Close")} disabled={is_busy}
                onclick={props.on_close.reform(|_| ())}>
                { icon("M3 3l10 10M13 3l-10 10") }
            </button>
        </dialog>
    }
}
