//! The page put together, around the picture that the visitor has chosen.

use std::rc::Rc;

use yew::prelude::*;

use super::header::tab_name;
use super::{App, Msg, Pane, REDUCED_MOTION};
use crate::caption::told;
use crate::components::board::{board, inside};
use crate::components::cluster::AnnotatedCluster;
use crate::components::inspector::inspector;
use crate::components::lag::JudgedLag;
use crate::components::parts::{element, may_emit, region, words};
use crate::components::scenes::scene;
use crate::components::sketch::{self, sketch};
use crate::components::streams::Streams;
use crate::components::wire::wires;
use crate::components::{ClusterProps, Frames, LagProps, SpaceTime, WireProps};
use crate::i18n::t;
use crate::infra::address::{Tab, media};
use crate::infra::document::close_menus;
use crate::layout::Layout;
use crate::playground::Event;
use crate::setups::Setup;
use crate::wire::Clock;

/// With more frames in flight, transitions are switched off.
const EASED_MAX: usize = 100;
/// The usual height of the cards above a picture, which then is not enlarged.
const CARDS_HEIGHT: f64 = 260.0;

impl App {
    /// Renders the whole playground page, including its header, diagram, terminals and sidebar.
    pub(super) fn page(&self) -> Html {
        let lang = self.settings.lang;
        let tab = self.settings.tab;
        let event = told(&self.timeline.moments, self.begun_us, self.now_us);
        let alert = self.no_lesson.as_ref().map(|reason| {
            format!(
                "{}: {reason}",
                lang.pick("이 레슨을 읽지 못했습니다", "This lesson could not be read")
            )
        });
        let alert = alert.or_else(|| {
            self.is_link_refused.then(|| {
                lang.fill(
                    t(
                        "링크가 잘렸거나 더 새로운 버전에서 만든 것이어서 처음부터 시작합니다.",
                        "The link is truncated or from a newer version, so the page starts afresh.",
                    ),
                    &[],
                )
            })
        });
        let alert = alert.map(|text| html! { <p class="otherwise" role="alert">{ text }</p> });
        let is_drawn = !self.view.brokers.is_empty();
        let stage = vec![
            scene(lang, &self.state, &self.calls.on_message),
            alert.unwrap_or_default(),
            if tab == self.home_tab() || tab == Tab::Streams {
                sketch(&self.annotations.sketch)
            } else {
                Html::default()
            },
            self.inside_cards(),
            if is_drawn {
                self.picture(event)
            } else {
                Html::default()
            },
        ];

        // The picture of frames has the details of a frame itself.
        let detail = if tab != Tab::Wire && self.selected.is_some() {
            self.detail.as_ref()
        } else {
            None
        };
        let side = detail.map(|detail| {
            inspector(
                lang,
                detail,
                self.click(Msg::Select(None)),
                &self.calls.on_command,
            )
        });
        let main = element(
            "div",
            "main",
            vec![
                html! { <div class="room" ref={self.room_place.clone()} /> },
                self.caption(event),
                region("section", "stage", lang.text(tab_name(tab)), stage),
                side.unwrap_or_default(),
                self.transport(),
                self.terminals(),
            ],
        );

        let parts = [
            self.header(),
            self.tabs(),
            self.utilities(),
            main,
            self.editor().unwrap_or_default(),
            self.file_notice().unwrap_or_default(),
            self.sidebar(),
            self.goal_line().unwrap_or_default(),
            self.remote(),
            words(
                "p",
                "shortcuts",
                lang.pick(
                    "Space 재생 · → 다음 이벤트 · L 레슨",
                    "Space play · → next event · L lessons",
                ),
            ),
            self.dock(),
            self.question().unwrap_or_default(),
        ];

        let is_free = self.settings.lesson == 0 && !self.settings.is_attached;
        let types_own =
            is_free && (self.settings.setup == Setup::Nothing || self.has_typed_command());
        let is_first = self.is_first_screen() && !types_own;
        let states = [
            ("app", true),
            (
                "eased",
                self.is_playing && self.speed() <= 4.0 && self.flights.len() <= EASED_MAX,
            ),
            ("paused", !self.is_playing),
            ("runs", is_drawn),
            ("awaited", self.is_awaited),
            ("attached", self.settings.is_attached),
            ("plain", !self.shows_replication_details()),
            ("first", is_first),
            ("welcome", is_first && !self.has_acted() && !self.has_paused),
            ("types-own", types_own),
            ("edits", self.editing.is_open()),
            ("learns", self.settings.lesson != 0),
            ("no-replicas", self.guide.hides_replicas),
            ("no-controller", self.guide.hides_controller),
        ];

        // On a phone a question brings its picture into sight.
        let pane = if self.quiz.open.is_some() {
            Pane::Stage
        } else {
            self.pane
        };
        let class: Classes = states
            .iter()
            .filter(|(_, holds)| *holds)
            .map(|(name, _)| *name)
            .collect();
        let ondrop = may_emit(&self.calls.on_message, |event: DragEvent| {
            event.prevent_default();
            event.data_transfer()?.files()?.get(0).map(Msg::File)
        });
        html! {
            <main {class} data-pane={pane.name()} data-tab={tab.tag()} {ondrop}
                ondragover={|event: DragEvent| event.prevent_default()}
                onclick={|event: MouseEvent| close_menus(event.target_dyn_into())}>{ for parts }</main>
        }
    }

    /// Renders the picture of Kafka's inside that a lesson or a Streams example has, on its tab.
    fn inside_cards(&self) -> Html {
        if self.shows_cards() {
            inside(self.settings.lang, &self.annotations.cards)
        } else {
            Html::default()
        }
    }

    fn shows_cards(&self) -> bool {
        let is_of_lesson = self.settings.lesson != 0 && self.settings.tab == self.home_tab();
        !self.annotations.cards.is_empty() && (is_of_lesson || self.settings.tab == Tab::Streams)
    }

    /// Renders the playground's selected tab, such as the cluster diagram or the sequence diagram.
    fn picture(&self, event: Option<&Event>) -> Html {
        let lang = self.settings.lang;
        let view = self.view.clone();
        let now_us = self.now_us;
        let on_select = self.calls.on_select.clone();
        let on_type = self.calls.on_command.clone();
        let selected = self.selected.clone();
        let history = self.history.clone();
        let annotations = self.annotations.clone();
        let mut room = self.room.clone();
        room.height -= annotations.sketch.height as f64 * sketch::ZOOM;
        if self.shows_cards() {
            room.height -= CARDS_HEIGHT;
        }

        match self.settings.tab {
            Tab::Cluster => {
                let spare = if room.shows_all {
                    &[][..]
                } else {
                    &annotations.spare
                };
                let layout = Rc::new(Layout::without_brokers(&view, &room, spare));
                let clock = Clock {
                    now_us,
                    is_playing: self.is_playing,
                    speed: self.speed(),
                    is_still: media(REDUCED_MOTION),
                };

                let cluster = ClusterProps {
                    lang,
                    view: view.clone(),
                    layout: layout.clone(),
                    hues: self.hues.clone(),
                    event: event.cloned(),
                    about: self.question_records(),
                    is_awaited: self.is_awaited,
                    selected,
                    on_select: on_select.clone(),
                    on_fold: self.calls.on_fold.clone(),
                    on_type,
                    on_run: self.calls.on_run.clone(),
                };

                let flights = self.flights.clone();
                let edges = self.edges.clone();
                let shows_all = room.shows_all || self.is_stepping;
                let wire = WireProps {
                    lang,
                    view,
                    layout,
                    flights,
                    edges,
                    clock,
                    shows_all,
                    on_select,
                };
                let wire = (!wire.layout.is_stacked).then(|| wires(&wire, &annotations.cuts));
                let cluster = html! { <AnnotatedCluster {cluster} {annotations} /> };
                element("div", "picture", vec![cluster, wire.unwrap_or_default()])
            }
            Tab::SpaceTime => {
                html! { <SpaceTime {lang} {view} {history} {now_us} {selected} {on_select} /> }
            }
            Tab::Groups => {
                // A new element opens on the first group.
                let key = self.front.group.clone().unwrap_or_default();
                let lag = LagProps {
                    lang,
                    view,
                    pasts: self.group_pasts.clone(),
                    now_us,
                    on_select,
                    on_type,
                };
                html! { <JudgedLag {key} {lag} annotations={self.annotations.clone()} /> }
            }
            Tab::Streams => {
                html! { <Streams {lang} {view} {room} hues={self.hues.clone()} {on_select} /> }
            }
            Tab::Connect | Tab::Sql => self
                .board()
                .map(|content| board(lang, content))
                .unwrap_or_default(),
            Tab::Wire => {
                html! { <Frames {lang} {history} detail={self.detail.clone()} {on_select} /> }
            }
        }
    }
}
