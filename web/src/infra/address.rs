//! The address, and the settings that are remembered. `docs/reference/playground.md` lists its
//! parameters; behind them stands `#RECORDING~LESSON`.

use wasm_bindgen::prelude::{Closure, JsCast as _};
use web_sys::{UrlSearchParams, Window};

use crate::i18n::Lang;
use crate::lessons;
use crate::playground::{from_base64url, to_base64url};
use crate::setups::Setup;

/// The number of a lesson that comes from a visitor's file or from a link.
pub const OWN_LESSON: u8 = u8::MAX;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Theme {
    #[default]
    Light,
    Dark,
}

impl Theme {
    /// Returns the theme's name in the URL.
    pub fn tag(self) -> &'static str {
        match self {
            Theme::Light => "light",
            Theme::Dark => "dark",
        }
    }

    /// Parses the short name of the light or the dark theme. Returns `None` for any other text.
    fn from_tag(tag: &str) -> Option<Self> {
        [Theme::Light, Theme::Dark]
            .into_iter()
            .find(|theme| theme.tag() == tag)
    }
}

/// A tab of the playground; each shows the same cluster in a different way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tab {
    #[default]
    Cluster,
    SpaceTime,
    Groups,
    Wire,
    Streams,
    Connect,
    Sql,
}

impl Tab {
    /// The tabs, with their names in the URL.
    pub(crate) const BAR: [(Tab, &str); 7] = [
        (Tab::Cluster, "cluster"),
        (Tab::SpaceTime, "spacetime"),
        (Tab::Groups, "groups"),
        (Tab::Streams, "streams"),
        (Tab::Connect, "connect"),
        (Tab::Sql, "sql"),
        (Tab::Wire, "wire"),
    ];

    /// Returns the playground tab to open first for lesson number `lesson`. Outside a lesson,
    /// `lesson` is 0 and the tab depends on the preset scenario `setup`.
    pub fn home(lesson: u8, setup: Setup) -> Self {
        match lesson {
            19 => Self::Connect,
            20 | 25 => Self::Sql,
            _ if lessons::is_about_streams(lesson) || (lesson, setup) == (0, Setup::Streams) => {
                Self::Streams
            }
            _ => Self::Cluster,
        }
    }

    /// Returns the tab's name in the URL.
    pub fn tag(self) -> &'static str {
        Self::BAR
            .iter()
            .find(|(tab, _)| *tab == self)
            .map_or("", |(_, tag)| tag)
    }
}

/// The page's settings, which its URL holds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Settings {
    pub lang: Lang,
    pub theme: Theme,
    pub seed: u64,
    /// The world that is there without a lesson.
    pub setup: Setup,
    /// The lesson that is open, by number; 0 is none.
    pub lesson: u8,
    pub tab: Tab,
    /// The cluster is the one of the server that the page came from.
    pub is_attached: bool,
    /// Presentation mode: large enough to read from the back of a room.
    pub is_presented: bool,
    /// The link's recording is played from the beginning of its lesson.
    pub reruns: bool,
}

impl Settings {
    /// Reads the settings from the URL. Language and theme fall back to the last saved choice, and
    /// then to the browser's preferences.
    pub fn read() -> Self {
        let asked = |name: &str| parameters().get(name).or_else(|| load_value(name));
        let lang = asked("lang").and_then(|tag| Lang::from_tag(&tag));
        let lang = lang
            .or_else(|| Lang::from_tag(&window().navigator().language()?))
            .unwrap_or(Lang::En);
        let theme = asked("theme")
            .and_then(|tag| Theme::from_tag(&tag))
            .unwrap_or_else(|| {
                if media("(prefers-color-scheme: dark)") {
                    Theme::Dark
                } else {
                    Theme::Light
                }
            });

        let seed = parameters()
            .get("seed")
            .and_then(|seed| seed.parse().ok())
            .unwrap_or(1);
        let setup = parameters()
            .get("start")
            .and_then(|tag| Setup::from_tag(&tag))
            .unwrap_or_default();
        let lesson = parameters()
            .get("lesson")
            .and_then(|lesson| lesson.parse().ok())
            .unwrap_or(0);

        let tab = parameters().get("tab").unwrap_or_default();
        let tab = Tab::BAR
            .iter()
            .find(|(_, tag)| *tag == tab)
            .map(|(tab, _)| *tab)
            .unwrap_or(Tab::home(lesson, setup));
        let is_attached = parameters().has("attach");
        let is_presented = parameters().has("present");
        let lesson = if is_attached { 0 } else { lesson };
        Self {
            lang,
            theme,
            seed,
            setup,
            lesson,
            tab,
            is_attached,
            is_presented,
            reruns: parameters().has("replay"),
        }
    }

    /// Applies the page's settings, such as language and theme, and sets the document's `title`.
    /// The URL and the browser's storage are updated so that the settings survive a reload.
    pub fn apply(&self, title: &str) {
        let document = window().document();
        if let Some(root) = document
            .as_ref()
            .and_then(|document| document.document_element())
        {
            let _ = root.set_attribute("lang", self.lang.tag());
            let _ = root.set_attribute("data-theme", self.theme.tag());
            let _ = root.toggle_attribute_with_force("data-present", self.is_presented);
        }

        if let Some(document) = document {
            document.set_title(title);
        }
        save_value("lang", self.lang.tag());
        save_value("theme", self.theme.tag());
        if let Ok(history) = window().history() {
            // A page opened from a file may not change its address; nothing depends on it.
            let address = self.query() + &window().location().hash().unwrap_or_default();
            let state = history.state().unwrap_or_default();
            let _ = history.replace_state_with_url(&state, "", Some(&address));
        }
    }

    /// Encodes the settings as a URL query string, including the `?`.
    pub fn query(&self) -> String {
        let lesson = if (1..OWN_LESSON).contains(&self.lesson) {
            format!("&lesson={}", self.lesson)
        } else {
            String::new()
        };
        let start = match self.setup {
            setup if setup == Setup::default() => String::new(),
            setup => format!("&start={}", setup.tag()),
        };
        let tab = if self.tab == Tab::home(self.lesson, self.setup) {
            String::new()
        } else {
            format!("&tab={}", self.tab.tag())
        };

        let attach = if self.is_attached { "&attach" } else { "" };
        let replay = if self.reruns { "&replay" } else { "" };
        let present = if self.is_presented { "&present" } else { "" };
        format!(
            "?lang={}&theme={}&seed={}{start}{lesson}{tab}{attach}{present}{replay}",
            self.lang.tag(),
            self.theme.tag(),
            self.seed
        )
    }
}

/// Returns the session recording and the lesson file that a shared link carries in its URL
/// fragment. Either may be missing.
pub fn brought() -> (Option<String>, Option<String>) {
    let hash = window().location().hash().unwrap_or_default();
    let hash = hash.trim_start_matches('#');
    let (recording, lesson) = hash.split_once('~').unwrap_or((hash, ""));
    let lesson = from_base64url(lesson).and_then(|bytes| String::from_utf8(bytes).ok());
    (
        Some(recording.to_owned()).filter(|text| !text.is_empty()),
        lesson.filter(|text| !text.is_empty()),
    )
}

/// Returns the fragment of an address with this recording, and the file of a visitor's lesson.
pub(crate) fn fragment(recording: &str, lesson: Option<&str>) -> String {
    let lesson = lesson.map(|text| format!("~{}", to_base64url(text.as_bytes())));
    format!("#{recording}{}", lesson.unwrap_or_default())
}

/// Puts a [`fragment`] into the page's address. With `is_own` a reload opens the saved work
/// instead, which goes further, and is no stranger's.
pub(crate) fn bring(fragment: &str, is_own: bool) {
    if let Ok(history) = window().history() {
        // Nothing depends on the URL, so a refusal is ignored.
        let _ = history.replace_state_with_url(&is_own.into(), "", Some(fragment));
    }
}

/// Tells whether this tab has made the link in its address from the visitor's work.
pub(crate) fn is_own_link() -> bool {
    let state = window().history().and_then(|history| history.state());
    state.is_ok_and(|state| state.is_truthy())
}

/// Adds an entry to the browser's history, so that Back returns to the present address.
pub(crate) fn push() {
    if let Ok(history) = window().history() {
        let _ = history.push_state(&false.into(), "");
    }
}

/// Calls `heard` at each of these events of the window, for as long as the page lives.
pub(crate) fn listen(events: &[&str], heard: impl FnMut() + 'static) {
    let listener = Closure::<dyn FnMut()>::new(heard).into_js_value();
    for event in events {
        _ = window().add_event_listener_with_callback(event, listener.unchecked_ref());
    }
}

/// Returns the state of the offline copy, which `www/boot.js` keeps on the root element.
pub(crate) fn offline_state() -> Option<String> {
    let root = window().document()?.document_element()?;
    root.get_attribute("data-offline")
}

/// Copies the page's URL to the clipboard. Returns `false` if the browser refuses.
pub async fn copy() -> bool {
    let address = window().location().href().unwrap_or_default();
    super::files::call_script("copyText", &address.into())
        .await
        .is_ok_and(|has_copied| has_copied.is_truthy())
}

pub fn window() -> Window {
    web_sys::window().expect("the page runs in a window")
}

/// Tells whether a CSS media query currently matches.
pub fn media(query: &str) -> bool {
    window()
        .match_media(query)
        .ok()
        .flatten()
        .is_some_and(|list| list.matches())
}

/// Returns the query parameters of the page's URL.
fn parameters() -> UrlSearchParams {
    let search = window().location().search().unwrap_or_default();
    UrlSearchParams::new_with_str(&search).expect("any text can be read as parameters")
}

/// Loads from the browser's storage the numbers of the lessons that the user has solved.
fn solved() -> Vec<u8> {
    let numbers = load_value("solved").unwrap_or_default();
    numbers
        .split(',')
        .filter_map(|number| number.parse().ok())
        .collect()
}

/// Adds the lessons that other tabs have solved to `known`, and saves them all if it has others.
pub(crate) fn merge_solved(known: &mut Vec<u8>) {
    let stored = solved();
    let is_new = |lesson: &u8| !stored.contains(lesson);
    let all = Vec::from_iter(stored.iter().copied().chain(known.drain(..).filter(is_new)));
    if all != stored {
        save_value("solved", &join_lessons(&all));
    }
    *known = all;
}

/// Joins lesson numbers with commas.
fn join_lessons(solved: &[u8]) -> String {
    solved
        .iter()
        .map(u8::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

/// Formats the numbers of the lessons that the user has solved as the JSON of a progress file, such
/// as `{"solved":[1,2]}`.
pub fn progress(solved: &[u8]) -> String {
    format!("{{\"solved\":[{}]}}", join_lessons(solved))
}

/// Parses the numbers of the solved lessons from a progress file such as `{"solved":[1,2]}`.
/// Returns `None` for any other text.
pub fn read_progress(file: &str) -> Option<Vec<u8>> {
    let text: String = file.split_whitespace().collect();
    let numbers = text.strip_prefix("{\"solved\":[")?.strip_suffix("]}")?;
    Some(
        numbers
            .split(',')
            .filter_map(|number| number.parse().ok())
            .collect(),
    )
}

/// Reads the value saved in local storage under `ottla.NAME`. Returns `None` also where storage is
/// refused, as in some private windows.
fn load_value(name: &str) -> Option<String> {
    window()
        .local_storage()
        .ok()
        .flatten()?
        .get_item(&format!("ottla.{name}"))
        .ok()
        .flatten()
}

/// Saves a value in local storage under `ottla.NAME`, ignoring failure.
fn save_value(name: &str, value: &str) {
    if let Ok(Some(storage)) = window().local_storage() {
        let _ = storage.set_item(&format!("ottla.{name}"), value);
    }
}
