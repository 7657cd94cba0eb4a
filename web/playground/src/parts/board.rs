//! [`Board`]: the picture of a part as nested cards with their words.
//!
//! The page draws any board by one function and a style sheet. So the first load has none of the
//! code and none of the sentences of these pictures.

use serde::{Deserialize, Serialize};

/// The content of the page's Connect and SQL tabs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Boards {
    pub connect: Board,
    pub sql: Board,
}

/// The content of the Connect or SQL tab: a caption, a suggested action and nested cards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Board {
    /// The caption, and the numbers behind it.
    pub sentence: Phrase,
    pub numbers: Phrase,
    /// The next thing to try: a button with its class and name, and the line that it types.
    pub action: Option<(Card, String)>,
    pub cards: Vec<Card>,
}

/// A box drawn in the page's Connect or SQL tab. It has a title, a note beside the title, and
/// nested cards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    /// Classes of `www/parts.css`.
    pub class: String,
    pub title: Phrase,
    pub note: Phrase,
    pub cards: Vec<Card>,
}

/// A display text in Korean and English.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Phrase {
    /// Empty if it is the same as the English.
    korean: String,
    english: String,
}

impl Phrase {
    /// Creates a user interface text from its Korean and English versions.
    pub fn new(korean: impl Into<String>, english: impl Into<String>) -> Self {
        Self {
            korean: korean.into(),
            english: english.into(),
        }
    }

    /// Returns the Korean text if `is_korean` is set and there is one, and otherwise the English
    /// text.
    pub fn text(&self, is_korean: bool) -> &str {
        if is_korean && !self.korean.is_empty() {
            &self.korean
        } else {
            &self.english
        }
    }
}

impl<T: Into<String>> From<T> for Phrase {
    fn from(name: T) -> Self {
        Self::new("", name)
    }
}

impl Card {
    /// Creates a card without children. `class` holds its CSS classes.
    pub fn new(class: &str, title: impl Into<Phrase>, note: impl Into<Phrase>) -> Self {
        Self {
            class: class.to_owned(),
            title: title.into(),
            note: note.into(),
            cards: Vec::new(),
        }
    }

    /// Creates a card without text that only lays out its child `cards`.
    pub fn group(class: &str, cards: impl IntoIterator<Item = Card>) -> Self {
        Self::new(class, "", "").with(cards)
    }

    /// Appends child cards.
    #[must_use]
    pub fn with(mut self, cards: impl IntoIterator<Item = Card>) -> Self {
        self.cards.extend(cards);
        self
    }
}

impl Boards {
    /// Returns the placeholder tabs shown while neither Connect nor SQL runs.
    pub(super) fn placeholder() -> Self {
        let connect = Board::placeholder(
            Phrase::new(
                "실행 중인 Connect 워커가 없습니다.",
                "No Connect worker runs.",
            ),
            Phrase::new(
                "Connect는 코드 없이 설정만으로 파일과 토픽 사이에서 레코드를 옮깁니다. 터미널에서 help connect를 입력해 보세요.",
                "Connect moves records between files and topics, by configuration alone. Type help connect in a terminal.",
            ),
            Phrase::new("워커 켜기", "Start a worker"),
            "connect-distributed.sh -daemon config/connect-distributed.properties",
        );

        let sql = Board::placeholder(
            Phrase::new("아직 실행한 쿼리가 없습니다.", "No query has run yet."),
            Phrase::new(
                "SQL로 토픽을 한 번 조회하거나, 레코드가 올 때마다 결과를 갱신합니다. 터미널에서 help sql을 입력해 보세요.",
                "SQL asks a topic once, or keeps an answer up to date as records come. Type help sql in a terminal.",
            ),
            Phrase::new("ksql 열기", "Open ksql"),
            "ksql",
        );
        Self { connect, sql }
    }
}

impl Board {
    /// Builds the content of a playground panel that has nothing to show yet: a sentence, the
    /// explanation `why`, and a button that runs the command `line`.
    fn placeholder(sentence: Phrase, why: Phrase, button: Phrase, line: &str) -> Self {
        let action = Some((Card::new("go", button, ""), line.to_owned()));
        Self {
            sentence,
            numbers: Phrase::default(),
            action,
            cards: vec![Card::new("explanation", "", why)],
        }
    }
}
