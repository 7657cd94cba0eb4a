//! [`Course`]: the list of lessons, as `lessons/index.json` has it.

use serde_json::Value;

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
        let entry = |json: &Value| {
            Some(Entry {
                number: json["number"].as_u64()?.try_into().ok()?,
                title: title(json)?,
            })
        };
        let chapter = |json: &Value| {
            let lessons = json["lessons"]
                .as_array()?
                .iter()
                .map(entry)
                .collect::<Option<_>>()?;
            Some(Chapter {
                title: title(json)?,
                lessons,
            })
        };

        let chapters = serde_json::from_str::<Value>(text).ok()?["chapters"]
            .as_array()?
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

fn title(json: &Value) -> Option<Phrase> {
    Some(Phrase::new(json["ko"].as_str()?, json["en"].as_str()?))
}
