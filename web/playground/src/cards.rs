//! The pictures of Kafka's inside, as [`Card`]s that `www/parts.css` lays out.

mod code;
mod micro_batches;
mod page_cache;
mod producer;
mod znodes;

use crate::observations::Focus;
use crate::parts::{Card, Phrase};
use crate::{Playground, View};

/// The most offsets in one row.
const OFFSETS_MAX: i64 = 16;

/// Draws the picture that the lesson's goals choose, or else the code of a Streams example.
pub(crate) fn draw_current(playground: &Playground, view: &View) -> Vec<Card> {
    let Playground {
        world, progress, ..
    } = playground;

    let Some((observations, focus)) = progress.as_ref().and_then(|progress| {
        Some((
            &progress.observations,
            progress.observations.focus.as_ref()?,
        ))
    }) else {
        return code::draw(world, view);
    };

    match focus {
        Focus::Hub(_) => Vec::new(),
        Focus::Producer(topic) => producer::draw(world, view, topic, observations),
        Focus::PageCache(topic) => page_cache::draw(world, topic, observations),
        Focus::Znodes => znodes::draw(observations),
        Focus::MicroBatches { topic, file } => micro_batches::draw(view, topic, file, observations),
    }
}

/// Draws the sentence that says where a picture is a model.
fn model(korean: &str, english: &str) -> Card {
    Card::new(
        "model",
        Phrase::new("모형", "Model"),
        Phrase::new(korean, english),
    )
}

/// Draws a line of text in a box.
fn remark(korean: impl Into<String>, english: impl Into<String>) -> Card {
    Card::new("remark", "", Phrase::new(korean, english))
}

/// Draws a name and its value in a monospaced line.
fn entry(class: &str, name: impl Into<Phrase>, value: impl Into<Phrase>) -> Card {
    Card::new(&format!("entry-line {class}"), name, value)
}

/// Draws one cell of a row of offsets.
fn offset(class: &str, offset: i64) -> Card {
    Card::new(class, offset.to_string(), "")
}
