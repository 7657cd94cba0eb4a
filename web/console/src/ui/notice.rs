//! The outcome of the last change, which outlasts its dialog and its page.

use std::cell::RefCell;

use yew::prelude::*;

use super::hooks::use_language;
use super::layout::{el, small_button};
use super::text::{problem, text};
use crate::model::problem::Outcome;
use crate::model::words::t;

thread_local! {
    static SHOWN: RefCell<Option<UseStateSetter<Option<Outcome<String>>>>> = RefCell::default();
}

/// Shows a server's message or a failure above the page, or with `None` removes the last one.
pub(crate) fn notify(outcome: Option<Outcome<String>>) {
    if let Some(shown) = SHOWN.with_borrow(Clone::clone) {
        shown.set(outcome);
    }
}

/// Renders the notice, until the user dismisses it or begins another change.
#[component]
pub(crate) fn Notice() -> Html {
    use_language();
    let outcome = use_state(|| None::<Outcome<String>>);
    SHOWN.set(Some(outcome.setter()));

    let notice = outcome.as_ref().map(|outcome| {
        let sentence = match outcome {
            Ok(message) => el("p", "", [text(message)]),
            Err(failure) => problem(failure),
        };
        let dismiss = small_button(t("확인", "Dismiss"), Callback::from(|()| notify(None)));
        el("div", "row", [sentence, dismiss])
    });
    html! { <div class="notice" role="status">{ notice }</div> }
}
