//! The bars around the page: its name, the pictures, the settings, and the panes of a phone.

use web_sys::HtmlSelectElement;
use yew::prelude::*;

use super::{App, Msg, Pane};
use crate::components::parts::{button, choice, element, icon, region, sign_button, words};
use crate::components::wire::legend;
use crate::i18n::{Lang, Text, shared, t};
use crate::infra::address::{OWN_LESSON, Settings, Tab, Theme};
use crate::lessons;
use crate::setups::Setup;

/// Returns the translation key of the tab's label.
pub fn tab_name(tab: Tab) -> Text {
    match tab {
        Tab::Cluster => shared::CLUSTER,
        Tab::SpaceTime => shared::SPACE_TIME,
        Tab::Groups => shared::GROUPS,
        Tab::Streams => t("Streams", "Streams"),
        Tab::Wire => t("Wire", "Wire"),
        Tab::Connect => t("Connect", "Connect"),
        Tab::Sql => t("SQL", "SQL"),
    }
}

impl App {
    /// Renders the page's top bar: the logo, and either the scenario menu or the button that
    /// toggles the sidebar.
    pub(super) fn header(&self) -> Html {
        let name = element(
            "h1",
            "name",
            vec![
                icon("", "M1 3h14M1 8h9M1 13h12"),
                icon("mast", "M13 0v8"),
                "Ottla".into(),
            ],
        );
        let other = if self.pane == Pane::Steps {
            Pane::Stage
        } else {
            Pane::Steps
        };
        let lessons = if self.settings.is_presented {
            self.scenario_menu()
        } else {
            button(
                "next sheet",
                self.text(self.sidebar_title()),
                self.click(Msg::Pane(other)),
            )
        };
        element("header", "top", vec![name, lessons])
    }

    /// Renders presentation mode's drop-down list for choosing a playground scenario or a lesson.
    fn scenario_menu(&self) -> Html {
        let Settings {
            lang,
            lesson,
            setup,
            ..
        } = self.settings;
        let option = |value: String, text: &str, selected: bool| html! { <option {value} {selected}>{ text }</option> };
        let mut options: Vec<Html> = Setup::ALL
            .iter()
            .map(|own| {
                option(
                    own.tag().into(),
                    lang.text(own.name()),
                    (0, *own) == (lesson, setup),
                )
            })
            .collect();

        let own = (lesson == OWN_LESSON)
            .then(|| option(lesson.to_string(), lang.text(shared::OWN_LESSON), true));
        options.extend(self.course.lessons().map(|entry| {
            let title = format!(
                "{}. {}",
                lessons::label(entry.number),
                entry.title.text(lang == Lang::Ko)
            );
            option(entry.number.to_string(), &title, entry.number == lesson)
        }));
        options.extend(own);

        let onchange = self.calls.on_message.reform(|event: Event| {
            let value = event.target_unchecked_into::<HtmlSelectElement>().value();
            Setup::from_tag(&value).map_or(Msg::Lesson(value.parse().unwrap_or(0)), Msg::Setup)
        });
        // A new element for each lesson: one that the visitor has used ignores `selected`.
        html! { <select key={lesson} class="choose" aria-label={lang.text(shared::LESSONS)} {onchange}>{ for options }</select> }
    }

    /// Renders the "More" or "Close" button of presentation mode, which shows or hides the timeline
    /// and the tabs. It appears beside the lesson's goals.
    pub(super) fn remote(&self) -> Html {
        let (name, pane) = if self.pane == Pane::More {
            (shared::CLOSE, Pane::Stage)
        } else {
            (shared::MORE, Pane::More)
        };
        element(
            "div",
            "remote",
            vec![button("next", self.text(name), self.click(Msg::Pane(pane)))],
        )
    }

    /// Renders the tab bar. The Connect and SQL tabs are hidden when the page shows a real cluster.
    pub(super) fn tabs(&self) -> Html {
        let tab = |(tab, _): &(Tab, _)| {
            choice(
                "",
                *tab == self.settings.tab,
                vec![self.text(tab_name(*tab)).into()],
                self.click(Msg::Tab(*tab)),
            )
        };

        // The parts of a real cluster are in its console.
        let is_shown = |(tab, _): &&(Tab, _)| {
            !self.settings.is_attached || !matches!(tab, Tab::Connect | Tab::Sql)
        };
        let shown = Tab::BAR.iter().filter(is_shown);
        region(
            "nav",
            "panes",
            self.text(t("화면", "Panes")),
            shown.map(tab).collect(),
        )
    }

    /// Renders the bar that switches between panes on a phone.
    pub(super) fn dock(&self) -> Html {
        let panes = [
            (Pane::Steps, self.sidebar_title()),
            (Pane::Stage, tab_name(self.home_tab())),
            (Pane::Terminal, shared::TERMINAL),
            (Pane::More, shared::MORE),
        ];
        let pane = |(pane, name): &(Pane, Text)| {
            choice(
                "",
                *pane == self.pane,
                vec![self.text(*name).into()],
                self.click(Msg::Pane(*pane)),
            )
        };
        region("nav", "dock", "Ottla", panes.iter().map(pane).collect())
    }

    /// Renders the header's links, the legend, and the switches for presentation, language and
    /// theme.
    pub(super) fn utilities(&self) -> Html {
        let settings = self.settings;
        let Settings {
            lang,
            is_attached,
            is_presented,
            ..
        } = settings;
        let set = |changed: Settings| self.click(Msg::Settings(changed));
        let language = |own: Lang, name: &str| {
            choice(
                "language",
                own == lang,
                vec![name.into()],
                set(Settings {
                    lang: own,
                    ..settings
                }),
            )
        };

        let (theme, theme_name) = if settings.theme == Theme::Dark {
            (Theme::Light, t("밝게", "Light"))
        } else {
            (Theme::Dark, t("어둡게", "Dark"))
        };
        let shows_all = html! { <input type="checkbox" checked={self.room.shows_all} onclick={self.click(Msg::ShowAll)} /> };
        let details = html! { <input type="checkbox" checked={self.shows_replication_details()} onclick={self.click(Msg::ShowDetails)} /> };
        let legend = vec![
            legend(lang),
            element(
                "label",
                "",
                vec![
                    shows_all,
                    lang.pick(
                        "하트비트와 내부 토픽도 보기",
                        "Show heartbeats and internal topics",
                    )
                    .into(),
                ],
            ),
            element(
                "label",
                "details",
                vec![
                    details,
                    lang.pick("LEO, HW, epoch 보기", "Show LEO, HW and epochs")
                        .into(),
                ],
            ),
        ];

        let editor = (!is_attached).then(|| {
            button(
                "open-editor",
                lang.pick("편집기", "Editor"),
                self.python_sample_opener(),
            )
        });
        let other = Settings {
            is_attached: !is_attached,
            ..settings
        }
        .query();
        element(
            "div",
            "util",
            vec![
                element(
                    "div",
                    "links",
                    vec![
                        html! { <a class="other-cluster" href={other}>{ lang.text(if is_attached { t("플레이그라운드", "Playground") } else { t("이 서버 보기", "This server") }) }</a> },
                        html! { <a class="console" href={self.console_address()}>{ lang.pick("콘솔", "Console") }</a> },
                        editor.unwrap_or_default(),
                        element(
                            "details",
                            "menu",
                            vec![
                                words("summary", "", lang.pick("범례", "Legend")),
                                element("div", "", legend),
                            ],
                        ),
                        self.copy_button("copy", t("링크 복사", "Copy link"), false),
                    ],
                ),
                button(
                    "present",
                    lang.text(if is_presented {
                        t("발표 끝", "Exit")
                    } else {
                        t("발표 화면", "Present")
                    }),
                    set(Settings {
                        is_presented: !is_presented,
                        ..settings
                    }),
                ),
                language(Lang::Ko, "한국어"),
                language(Lang::En, "EN"),
                sign_button(
                    "theme",
                    lang.text(theme_name),
                    "M8 2a6 6 0 0 0 0 12A6 6 0 0 0 8 2v12M9.5 3v10M11 3v10M12.5 5v6",
                    set(Settings { theme, ..settings }),
                ),
            ],
        )
    }

    /// Renders a button that copies a link to this session. With `reruns`, the link plays the
    /// session again from its start.
    pub(super) fn copy_button(&self, class: &'static str, name: Text, reruns: bool) -> Html {
        let has_copied = self.has_copied && self.settings.reruns == reruns;
        button(
            class,
            self.text(if has_copied {
                t("복사했습니다", "Copied")
            } else {
                name
            }),
            self.click(Msg::CopyLink { reruns }),
        )
    }
}
