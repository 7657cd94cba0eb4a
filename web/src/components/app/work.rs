//! Opens a lesson, a scenario or a link with the visitor's work on it, and keeps that work.

use std::time::Duration;

use yew::platform::spawn_local;
use yew::platform::time::sleep;
use yew::prelude::*;

use super::{App, Msg, Pane, REDUCED_MOTION};
use crate::i18n::shared;
use crate::infra::address::{self, OWN_LESSON, Settings, Tab, media};
use crate::infra::frame::now_ms;
use crate::infra::work::{self, NoAnswer, Work};
use crate::lessons::lesson_start_us;
use crate::playground::{Guide, Input, Recorded};
use crate::setups::Setup;

/// The least time between two saves of a world that runs by itself, in real ms.
const SAVE_MS: f64 = 1_000.0;
/// The pause after a save is so many times as long as the save, which grows with the work.
const SAVE_PAUSES: f64 = 20.0;
/// Firefox opens no address of more than a MiB.
const LINK_MAX: usize = 1_000_000;

#[derive(Debug, Default)]
pub(super) struct Saving {
    /// Counts the worlds that were opened, since saved work may be found too late.
    serial: u32,
    pub is_due: bool,
    took_ms: f64,
    has_failed: bool,
}

impl App {
    /// Opens a lesson, or the scenario if `lesson` is 0, as a new step of the browser's history.
    /// `file` is the text of a visitor's own lesson.
    pub(super) fn open(
        &mut self,
        ctx: &Context<Self>,
        lesson: u8,
        setup: Setup,
        file: Option<String>,
    ) {
        let mut settings = Settings {
            lesson,
            setup,
            reruns: false,
            ..self.settings
        };
        let home = Tab::home(lesson, setup);
        let is_special = |tab| matches!(tab, Tab::Streams | Tab::Connect | Tab::Sql);
        if is_special(settings.tab) || is_special(home) {
            settings.tab = home;
        }

        if (lesson, setup, &file) != (self.settings.lesson, self.settings.setup, &self.own_lesson) {
            address::push();
        }
        address::bring(&address::fragment("", file.as_deref()), false);
        self.open_address(ctx, settings);
        if lesson == 0 {
            self.pane = Pane::Stage;
        }
    }

    /// Opens what these settings and the fragment of the address name.
    pub(super) fn open_address(&mut self, ctx: &Context<Self>, mut settings: Settings) {
        self.save();
        let (link, file) = address::brought();
        if file.is_some() {
            settings.lesson = OWN_LESSON;
        }
        settings.apply(settings.lang.text(shared::TITLE));
        self.settings = settings;
        self.pane = match (settings.lesson, settings.tab) {
            (0, tab) if tab == self.home_tab() => Pane::Stage,
            (0, _) => Pane::More,
            _ => Pane::Steps,
        };

        self.is_playing |= !media(REDUCED_MOTION);
        self.work
            .replace(Work::new(link.is_none() && file.is_none()));
        self.own_lesson = file;
        self.lesson = None;
        self.no_lesson = None;
        self.guide = Guide::default();
        self.resumes = false;
        self.saving.serial += 1;
        let is_foreign = link.is_some() && !address::is_own_link();
        self.recording = link.map(|link| (link, None));
        if is_foreign || settings.is_attached {
            return self.begin(ctx);
        }

        let serial = self.saving.serial;
        let found = Work::read(self.subject(settings.lesson));
        ctx.link()
            .send_future(async move { Msg::Found(serial, found.await) });
    }

    /// Begins the world that was opened, from the visitor's saved `work` on it if there is any.
    pub(super) fn resume(
        &mut self,
        ctx: &Context<Self>,
        serial: u32,
        work: Result<Option<Work>, NoAnswer>,
    ) {
        if serial != self.saving.serial {
            return;
        }
        let is_unread = work.is_err();
        if let Ok(Some(mut work)) = work {
            let branches = work.branches.take();
            self.recording = branches.map(|branches| (branches.to_text(), work.rewound_us));
            self.resumes = true;
            self.work.replace(work);
            self.drop_link();
        }
        self.begin(ctx);
        if is_unread {
            self.notify(
                "브라우저가 저장된 작업을 아직 읽지 못했습니다. 페이지를 다시 열면 다시 읽습니다.",
                "The browser has not read your saved work in time. Reload the page to get it back.",
            );
        }
    }

    /// Deletes the work on the open lesson or scenario, and begins it anew.
    pub(super) fn start_over(&mut self, ctx: &Context<Self>) {
        // In a classmate's link it must not delete the visitor's own work.
        if let Some(subject) = self
            .work
            .replace(Work::new(self.own_lesson.is_none()))
            .subject
        {
            work::forget(&subject);
        }
        self.drop_link();
        self.recording = None;
        self.resumes = false;
        self.lesson = None;
        self.is_playing |= !media(REDUCED_MOTION);
        self.begin(ctx);
    }

    /// Names what is saved as the work on `lesson`: its number, and its file or the scenario.
    fn subject(&self, lesson: u8) -> String {
        let Settings { setup, seed, .. } = self.settings;
        match lesson {
            0 => format!("0 {} {seed}", setup.tag()),
            _ => format!(
                "{lesson} {}",
                self.own_lesson.as_deref().unwrap_or_default()
            ),
        }
    }

    /// Takes a link out of the address, where it would win over the saved work at a reload.
    fn drop_link(&mut self) {
        self.settings.reruns = false;
        self.settings.apply(self.text(shared::TITLE));
        address::bring(&address::fragment("", self.own_lesson.as_deref()), false);
    }

    /// Keeps the input that the engine is about to apply behind so many others.
    pub(super) fn keep_input(&mut self, after: usize, next: Recorded) {
        let is_of_visitor = !matches!(next.input, Input::Python { .. });
        let mut work = self.work.borrow_mut();
        let Some(branches) = &mut work.branches else {
            return;
        };
        let at_us = next.at_us;
        branches.current.inputs.truncate(after);
        branches.current.inputs.push(next);
        branches.current.at_us = at_us;
        // A lesson whose file did not load has the world of the scenario.
        let is_lesson = lesson_start_us(&branches.current) > 0;
        work.rewound_us = None;
        if !is_of_visitor || self.settings.is_attached {
            return;
        }

        let lesson = if is_lesson { self.settings.lesson } else { 0 };
        work.subject.get_or_insert_with(|| self.subject(lesson));
        drop(work);
        self.own_from_us = self.own_from_us.min(at_us);
        if address::brought().0.is_some() {
            self.drop_link();
        }
        self.save();
    }

    /// Notes how far the world has run, and has that saved before long.
    pub(super) fn keep_time(&mut self, now_us: u64) {
        let mut work = self.work.borrow_mut();
        let Some(branches) = &mut work.branches else {
            return;
        };
        let ends_us = branches.current.at_us.max(now_us);
        branches.current.at_us = ends_us;
        if self.tempo.is_none() {
            work.rewound_us = (now_us < ends_us && !self.is_playing).then_some(now_us);
        }

        let is_saved = work.subject.is_some();
        drop(work);
        if is_saved && now_us != self.now_us && !std::mem::replace(&mut self.saving.is_due, true) {
            self.save_in(SAVE_MS.max(SAVE_PAUSES * self.saving.took_ms));
        }
    }

    fn save_in(&self, ms: f64) {
        let on_message = self.calls.on_message.clone();
        spawn_local(async move {
            sleep(Duration::from_millis(ms as u64)).await;
            on_message.emit(Msg::Save);
        });
    }

    /// Saves the work now, if there is any.
    pub(super) fn save(&mut self) {
        let began_ms = now_ms();
        if let Some(written) = self.work.borrow_mut().write() {
            let on_message = self.calls.on_message.clone();
            spawn_local(async move { on_message.emit(Msg::Saved(written.await)) });
        }
        self.saving.took_ms = now_ms() - began_ms;
    }

    /// Tells the visitor when saving begins to fail. Returns whether it has.
    pub(super) fn note_save(&mut self, is_stored: bool) -> bool {
        let had_failed = std::mem::replace(&mut self.saving.has_failed, !is_stored);
        let is_news = !is_stored && !had_failed;
        if is_news {
            self.notify(
                "브라우저가 이 클러스터를 저장하지 못했습니다. 닫기 전에 링크 복사로 남겨 둡니다.",
                "The browser refuses to save this cluster. Keep it with Copy link before you leave.",
            );
        }
        is_news
    }

    /// Copies a link with these inputs, unless no browser would open it.
    pub(super) fn copy_link(&mut self, recording: &str) {
        let fragment = address::fragment(recording, self.own_lesson.as_deref());
        if fragment.len() > LINK_MAX {
            return self.notify(
                "입력이 너무 많아 링크에 담을 수 없습니다. 복사하지 않았습니다.",
                "This cluster has had too much input for a link. Nothing was copied.",
            );
        }

        address::bring(&fragment, self.work.borrow().subject.is_some());
        self.warn_of_shared_files();
        let on_message = self.calls.on_message.clone();
        spawn_local(async move { on_message.emit(Msg::Copied(address::copy().await)) });
    }

    pub(super) fn note_copy(&mut self, has_copied: bool) {
        self.has_copied = has_copied;
        if !has_copied && self.editing.notice.is_none() {
            self.notify(
                "브라우저가 복사를 막았습니다. 주소창에서 링크를 복사합니다.",
                "The browser refuses to copy. Copy the link from the address bar.",
            );
        }
    }

    fn notify(&mut self, korean: &'static str, english: &'static str) {
        self.editing.notice = Some(self.settings.lang.pick(korean, english).to_owned());
    }
}
