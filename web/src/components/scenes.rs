//! Loading and error screens, shown instead of the drawing or over the last one.

use yew::prelude::*;

use super::app::{Msg, State};
use super::parts::{button, element, emits, words};
use crate::i18n::{Lang, shared, t};
use crate::infra::address::window;
use crate::pace;

/// Renders the loading or error screen for the engine's state, or nothing while it runs.
pub fn scene(lang: Lang, state: &State, on_message: &Callback<Msg>) -> Html {
    let (title, why, detail, way_out) = match state {
        State::Running => return html! {},
        State::Loading { received, total } => return loading(lang, *received, *total),
        State::Failed { now_us, reason, .. } => {
            let why = format!("{} {} s", lang.pick("내부 검사(assertion)가 실패했습니다. 같은 seed와 입력으로 재현됩니다. 중단 시각:", "An internal assertion failed. The same seed and input reproduce it. It stopped at"), pace::clock(*now_us));
            (
                t("엔진이 중단되었습니다", "The engine crashed"),
                why,
                Some(reason.clone()),
                shared::RESTART,
            )
        }
        State::Outdated => (
            t(
                "엔진과 페이지의 버전이 다릅니다",
                "The engine and the page are of different versions",
            ),
            lang.pick(
                "브라우저 캐시에 이전 파일이 남아 있습니다. 새로 고치면 됩니다.",
                "The browser has cached an old file. Reload the page.",
            )
            .to_owned(),
            None,
            shared::RELOAD,
        ),
        State::LoadFailed(reason) => (
            t("엔진을 받지 못했습니다", "The engine failed to load"),
            lang.pick(
                "연결을 확인하고 새로 고치세요.",
                "Check the connection and reload the page.",
            )
            .to_owned(),
            Some(reason.clone()),
            shared::RELOAD,
        ),
    };

    let on_restart = on_message.clone();
    let onclick = Callback::from(move |_: MouseEvent| {
        if way_out == shared::RESTART {
            on_restart.emit(Msg::Restart);
        } else {
            // If the browser refuses to reload, the visitor can still do so.
            drop(window().location().reload());
        }
    });
    let mut parts = vec![words("h2", "", lang.text(title)), words("p", "", &why)];
    parts.extend(detail.map(|detail| words("pre", "", &detail)));

    if let State::Failed { recording, .. } = state {
        parts.push(button(
            "next",
            lang.pick("바로 전으로 되감기", "Rewind to just before"),
            emits(on_message, Msg::Rewind(recording.clone())),
        ));
        parts.push(
            html! { <a class="next" href={format!("#{recording}")}>{ lang.pick("이 상황의 링크", "Link to this") }</a> },
        );
    }
    parts.push(button("next", lang.text(way_out), onclick));
    html! { <div class="scene" role="alert">{ element("div", "broken", parts) }</div> }
}

/// Renders the progress bar for downloading the simulation engine, with sizes in bytes. If
/// `received` is 0, as when a compressed download cannot be measured, only the `total` is shown.
fn loading(lang: Lang, received: u64, total: Option<u64>) -> Html {
    let megabytes = |bytes: u64| format!("{}.{}", bytes / 1_000_000, bytes / 100_000 % 10);
    let amount = match total {
        Some(total) if received > 0 => {
            format!(" · {} / {} MB", megabytes(received), megabytes(total))
        }
        Some(total) => format!(" · {} MB", megabytes(total)),
        None => String::new(),
    };
    let name = lang.pick("엔진 다운로드 중", "Downloading the engine");
    let (value, max) = match total {
        Some(total) if received > 0 => (Some(received.to_string()), Some(total.to_string())),
        _ => (None, None),
    };
    let progress = html! { <progress aria-label={name} {value} {max} /> };
    element(
        "div",
        "scene loading",
        vec![words("p", "", &format!("{name}{amount}")), progress],
    )
}
