//! The parts of the page that differ when it shows a real cluster.

use std::rc::Rc;

use yew::prelude::*;

use super::{App, Msg, Pane};
use crate::caption::Caption;
use crate::components::overview::Overview;
use crate::i18n::{Text, shared, t};
use crate::infra::address::Tab;
use crate::infra::document;
use crate::playground::Event;
use crate::{overview, quorum};

impl App {
    /// Returns the title of the left column: the lessons, or for a real cluster the overview.
    pub(super) fn sidebar_title(&self) -> Text {
        if self.settings.is_attached {
            t("개요", "Overview")
        } else {
            shared::LESSONS
        }
    }

    /// Returns the web console's relative URL, with the current language and theme.
    pub(super) fn console_address(&self) -> String {
        format!(
            "console/?lang={}&theme={}",
            self.settings.lang.tag(),
            self.settings.theme.tag()
        )
    }

    /// Renders the sidebar for a real cluster, which lists its groups and topics by lag.
    pub(super) fn overview(&self) -> Html {
        let on_choose = |tab| {
            self.calls
                .on_message
                .reform(move |name| Msg::Front(tab, name))
        };
        html! {
            <Overview lang={self.settings.lang} view={self.view.clone()} console={self.console_address()}
                on_group={on_choose(Tab::Groups)} on_topic={on_choose(Tab::Cluster)} />
        }
    }

    /// Returns the diagram's default caption for a real cluster: an overview of consumer lag, since
    /// the clients themselves cannot be shown. Returns `None` for a simulation, or while there is a
    /// fault to describe instead.
    pub(super) fn real_cluster_caption(&self, event: Option<&Event>) -> Option<Caption> {
        let is_calm = event.is_none_or(|event| matches!(event, Event::Rebalanced { .. }))
            && quorum::lost(&self.view).is_none();
        (self.settings.is_attached && !self.is_awaited && is_calm)
            .then(|| overview::caption(self.settings.lang, &self.view))
    }

    /// Switches to `tab`, and moves the named item to the top: a consumer group on the groups tab,
    /// or otherwise a topic in the cluster diagram.
    pub(super) fn bring_to_front(&mut self, ctx: &Context<Self>, tab: Tab, name: String) {
        let (front, pane) = match tab {
            Tab::Groups => (&mut self.front.group, Pane::More),
            _ => (&mut self.front.topic, Pane::Stage),
        };
        *front = Some(name);
        self.pane = pane;
        self.front.arrange(Rc::make_mut(&mut self.view));
        self.afterwards = Some(|| document::reveal(".stage > :last-child"));
        ctx.link().send_message(Msg::Tab(tab));
    }
}
