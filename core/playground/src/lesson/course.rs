//! [`Course`]: the list of lessons, as `lessons/index.json` has it.

use ottla_base::json::Json;

use crate::parts::Phrase;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Course {
    pub chapters: Vec<Chapter>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chapter {
    pub title: Phrase,
    pub lessons: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub number: u8,
    pub title: Phrase,
}

impl Course {
    /// Parses an index in which each lesson has its titles. `www/course.js` checks a teacher's
    /// index, and brings it into this form.
    pub fn parse(text: &str) -> Option<Self> {
        let entry = |json: &Json| match json.get("number")? {
            Json::Word(number) => Some(Entry {
                number: number.parse().ok()?,
                title: title(json)?,
            }),
            _ => None,
        };
        let chapter = |json: &Json| {
            let lessons = list(json, "lessons")?
                .iter()
                .map(entry)
                .collect::<Option<_>>()?;
            Some(Chapter {
                title: title(json)?,
                lessons,
            })
        };

        let chapters = list(&Json::parse(text)?, "chapters")?
            .iter()
            .map(chapter)
            .collect::<Option<_>>()?;
        Some(Self { chapters })
    }

    /// Iterates over all lessons, in the order in which they are taught.
    pub fn lessons(&self) -> impl Iterator<Item = &Entry> {
        self.chapters.iter().flat_map(|chapter| &chapter.lessons)
    }

    /// Returns the lesson that follows lesson `number`.
    pub fn after(&self, number: u8) -> Option<&Entry> {
        self.lessons()
            .skip_while(|entry| entry.number != number)
            .nth(1)
    }
}

fn title(json: &Json) -> Option<Phrase> {
    Some(Phrase::new(json.text("ko")?, json.text("en")?))
}

fn list<'a>(json: &'a Json, name: &str) -> Option<&'a [Json]> {
    if let Json::List(items) = json.get(name)? {
        Some(items)
    } else {
        None
    }
}
