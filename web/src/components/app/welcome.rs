//! The first screen's additions: a line on what Ottla is, and the comparison of `acks`.

use yew::prelude::*;

use super::{App, Msg};
use crate::caption::Caption;
use crate::components::parts::{button, element};
use crate::i18n::Text;
use crate::setups::{self, Setup};

const ACKS_LESSON: u8 = 9;

impl App {
    pub(super) fn about(&self) -> Html {
        element("p", "about", vec![self.text(Text::About).into(), self.get_link()])
    }

    /// Nothing, unless the build was given the address of a repository.
    pub(super) fn get_link(&self) -> Html {
        let address = option_env!("OTTLA_REPOSITORY").filter(|address| !address.is_empty());
        address.map(|href| html! { <a {href}>{ self.text(Text::GetIt) }</a> }).unwrap_or_default()
    }

    pub(super) fn acks_button(&self, name: Text) -> Html {
        button("next acks", self.text(name), self.click(Msg::Setup(Setup::Acks)))
    }

    /// The caption and the buttons of the comparison, until the visitor changes its world.
    pub(super) fn acks(&self) -> Option<(Caption, Vec<Html>)> {
        let is_own = self.kept.as_ref()?.at_us == self.begun_us;
        (is_own && (self.settings.lesson, self.settings.setup) == (0, Setup::Acks)).then_some(())?;
        let (sentence, numbers) = setups::acks_story(&self.view);
        let mut actions = Vec::new();
        if sentence == Text::AcksEnd {
            let lesson = button("next go", self.text(Text::AcksLesson), self.click(Msg::Lesson(ACKS_LESSON)));
            actions = vec![self.acks_button(Text::PlayAgain), lesson];
        }
        Some((Caption { sentence: self.text(sentence).into(), numbers: self.text(numbers).into() }, actions))
    }
}
