//! The left of the page of a real cluster: its groups and topics, and the way to the console.

use std::rc::Rc;

use web_sys::HtmlInputElement;
use yew::prelude::*;

use super::parts::{choice, element, emits, words};
use crate::i18n::{Lang, Text, shared, t};
use crate::overview::{groups, thousands, topics};
use crate::playground::View;

/// Rows of a list; the filter finds the others.
const ROWS_MAX: usize = 8;

/// The properties of the component that gives an overview of the cluster's topics and groups.
#[derive(Debug, Properties, PartialEq)]
pub(crate) struct OverviewProps {
    pub lang: Lang,
    pub view: Rc<View>,
    /// The console's address.
    pub console: String,
    pub on_group: Callback<String>,
    pub on_topic: Callback<String>,
}

/// Renders searchable lists of a real cluster's groups and topics, ranked by lag.
#[component]
pub(crate) fn Overview(props: &OverviewProps) -> Html {
    let lang = props.lang;
    let filter = use_state(String::new);
    let wanted = filter.trim().to_ascii_lowercase();
    let list = |title: Text, mut lags: Vec<(&str, i64)>, on_choose: &Callback<String>| {
        lags.retain(|(name, _)| name.to_ascii_lowercase().contains(&wanted));
        let title = format!("{} {}", lang.text(title), lags.len());
        let mut rows = vec![element(
            "h2",
            "",
            vec![title.into(), words("span", "", lang.text(shared::LAG))],
        )];
        rows.extend(lags.iter().take(ROWS_MAX).map(|(name, lag)| {
            let parts = vec![
                words("span", "", name),
                words(if *lag > 0 { "b" } else { "i" }, "", &thousands(*lag)),
            ];
            choice("", false, parts, emits(on_choose, (*name).to_owned()))
        }));

        let more = lags.len().saturating_sub(ROWS_MAX);
        if more > 0 {
            rows.push(words(
                "p",
                "",
                &lang.fill(t("외 {0}개", "and {0} more"), &[&more]),
            ));
        }
        element("div", "ranking", rows)
    };

    let oninput = {
        let filter = filter.setter();
        move |event: InputEvent| {
            filter.set(event.target_unchecked_into::<HtmlInputElement>().value());
        }
    };
    let name = lang.pick("토픽·그룹 찾기", "Find a topic or group");
    let parts = vec![
        html! { <input type="search" aria-label={name} placeholder={name} {oninput} /> },
        list(shared::GROUPS, groups(&props.view), &props.on_group),
        list(t("토픽", "Topics"), topics(&props.view), &props.on_topic),
        words("p", "", lang.pick("레코드 검색, 랙의 원인, 오프셋 재설정, Connect와 SQL은 콘솔에 있습니다.", "The console finds records, tells why a group lags, resets offsets, and has Connect and SQL.")),
        html! { <a class="next go" href={props.console.clone()}>{ lang.pick("콘솔 열기", "Open the console") }</a> },
    ];
    element("div", "overview", parts)
}
