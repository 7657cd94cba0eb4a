//! The page's two languages. Each text is written in both where it is used: `t("흐름", "Flow")`.

pub mod particle;
pub mod shared;

use std::fmt::Display;

use self::particle::Particle;
use crate::playground::LessonFault;

/// The page's language. Texts are written in Korean first, and the English says the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lang {
    #[default]
    Ko,
    En,
}

impl Lang {
    pub const ALL: [Lang; 2] = [Lang::Ko, Lang::En];

    /// The value of the `lang` attribute, and of `?lang=`.
    pub fn tag(self) -> &'static str {
        match self {
            Lang::Ko => "ko",
            Lang::En => "en",
        }
    }

    /// Returns the language for a tag such as `en` or `en-GB`, or `None` if it is not supported.
    pub fn from_tag(tag: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|lang| tag == lang.tag() || tag.starts_with(&format!("{}-", lang.tag())))
    }

    pub fn text(self, text: Text) -> &'static str {
        self.pick(text.korean, text.english)
    }

    /// Returns `korean` or `english`, whichever is in this language.
    pub fn pick(self, korean: &'static str, english: &'static str) -> &'static str {
        if self == Lang::Ko { korean } else { english }
    }

    /// Returns a broker's label in this language, such as `broker 1`.
    pub fn broker(self, id: i32) -> String {
        format!("{} {id}", self.pick("브로커", "broker"))
    }

    /// Returns `text` in this language, with `values` in place of `{0}`, `{1}` and so on.
    /// `{0이}`, `{0을}` and `{0은}` append the form of that Korean particle which fits the value. `{0
    /// record}` appends the English noun, in the singular or plural.
    pub fn fill(self, text: Text, values: &[&dyn Display]) -> String {
        let mut parts = self.text(text).split('{');
        let mut sentence = parts.next().unwrap_or_default().to_owned();
        for (place, rest) in parts.filter_map(|part| part.split_once('}')) {
            let value = values[usize::from(place.as_bytes()[0] - b'0')].to_string();
            sentence += &match &place[1..] {
                "이" => particle::with(&value, Particle::Subject),
                "을" => particle::with(&value, Particle::Object),
                "은" => particle::with(&value, Particle::Topic),
                "로" => particle::with(&value, Particle::Toward),
                "" => value,
                noun if value == "1" => value + noun,
                noun => value + noun + "s",
            };
            sentence += rest;
        }
        sentence
    }

    /// Returns a terminal's display name in this language. Ids start at 0, but the number shown
    /// starts at 1.
    pub fn terminal(self, id: u8) -> String {
        format!("{} {}", self.pick("터미널", "Terminal"), u16::from(id) + 1)
    }

    /// Returns a label such as "Stop broker 1" from `verb` and the broker's id, in the language's
    /// word order.
    pub fn about_broker(self, verb: Text, id: i32) -> String {
        match self {
            Lang::Ko => format!("브로커 {id} {}", self.text(verb)),
            Lang::En => format!("{} broker {id}", self.text(verb)),
        }
    }

    /// Explains why a file is not a valid lesson. A JSON syntax error is given in this language.
    /// Other problems stay in English, like the JSON keys that they name.
    pub fn lesson_fault(self, fault: &LessonFault) -> String {
        match (self, fault) {
            (Lang::Ko, LessonFault::NotJson { line, column }) => {
                format!("{line}번째 줄 {column}번째 글자부터 JSON이 아닙니다.")
            }
            _ => fault.to_string(),
        }
    }
}

/// A text in both languages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Text {
    korean: &'static str,
    english: &'static str,
}

pub const fn t(korean: &'static str, english: &'static str) -> Text {
    Text { korean, english }
}
