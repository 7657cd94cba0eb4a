//! The engine's side of `www/class.js`, which replays a class's links for a teacher.

use wasm_bindgen::JsValue;

use super::Engine;
use crate::playground::{Verdict, check};

impl Engine {
    /// Replays the link in the first line of `request`. Any further lines are its lesson's file.
    /// Each goal, and the end, is reported as `checked OUTCOME REACHED GOALS LINES`.
    pub(super) fn check_link(&self, request: &str) {
        let (link, lesson) = request
            .split_once('\n')
            .map_or((request, None), |(link, file)| (link, Some(file)));
        let report = |Verdict {
                          outcome,
                          reached,
                          goals,
                          lines,
                          ..
                      }| {
            let text = format!("checked {outcome:?} {reached} {goals} {lines}");
            _ = self.scope.post_message(&JsValue::from_str(&text));
        };
        report(check(link, lesson, self.parts.clone(), report));
    }
}
