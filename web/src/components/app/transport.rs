//! The clock and its keys, around the timeline.

use web_sys::HtmlInputElement;
use yew::prelude::*;

use super::{App, Msg};
use crate::components::parts::{button, element, px, region, sign_button, words};
use crate::components::timeline::Timeline;
use crate::i18n::t;
use crate::pace;

impl App {
    /// Renders the simulation's playback controls: play or pause, the clock, the timeline, stepping
    /// and speed.
    pub(super) fn transport(&self) -> Html {
        let lang = self.settings.lang;
        let (name, sign) = if self.is_playing {
            (t("일시 정지", "Pause"), "M4 3h3v10H4zM9 3h3v10H9z")
        } else {
            (t("재생", "Play"), "M5 3l8 5-8 5z")
        };
        let mut clock = vec![words(
            "span",
            "",
            &format!("{} s", pace::clock(self.now_us)),
        )];
        if !self.is_playing {
            clock.push(words("small", "", lang.pick("일시 정지", "paused")));
        }

        let branch = |at: usize| {
            button(
                "next branch",
                &format!("{} {}", lang.pick("분기", "branch"), at + 1),
                self.click(Msg::Switch(at)),
            )
        };
        let oninput = self.calls.on_message.reform(|event: InputEvent| {
            Msg::Speed(
                event
                    .target_unchecked_into::<HtmlInputElement>()
                    .value_as_number()
                    / 10.0,
            )
        });
        let slider = html! {
            <input type="range" aria-label={lang.pick("속도", "Speed")} min="-20" max="20" step="1"
                value={px(self.exponent * 10.0)} aria-valuetext={pace::label(self.exponent)} {oninput} />
        };

        let mut parts = vec![
            sign_button(
                "next play",
                lang.text(name),
                sign,
                self.click(Msg::Playing(!self.is_playing)),
            ),
            element("span", "clock", clock),
            html! { <Timeline {lang} now_us={self.now_us} timeline={self.timeline.clone()} on_seek={self.calls.on_seek.clone()} /> },
            element(
                "span",
                "branches",
                (0..self.timeline.others.len()).map(branch).collect(),
            ),
            sign_button(
                "one-step",
                lang.pick("한 단계", "One step"),
                "M2 8h9M8 4.5L11.5 8 8 11.5M14 3v10",
                self.click(Msg::Step),
            ),
            button(
                "moment-next",
                &format!("{} →", lang.pick("다음 이벤트", "Next event")),
                self.click(Msg::NextMoment),
            ),
            element(
                "label",
                "speed",
                vec![slider, words("span", "", &pace::times(self.speed()))],
            ),
        ];

        let otherwise = self
            .timeline
            .is_otherwise
            .then(|| words("p", "otherwise", lang.pick("이 링크는 다른 버전의 Ottla에서 만들었습니다. 입력은 같지만 결과가 다를 수 있습니다.", "This link was made by another build of Ottla: the input is the same, the outcome may differ.")));
        parts.push(otherwise.unwrap_or_default());
        region("section", "transport", lang.pick("시계", "Clock"), parts)
    }
}
