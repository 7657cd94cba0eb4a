//! Subscriptions by regular expression, which the coordinator matches against all topics.

use std::sync::Arc;

use ottla_base::tree::IntoTree as _;
use ottla_protocol::records::group::ConsumerGroupRegularExpressionValue;
use ottla_protocol::{ErrorCode, Str};
use regex_lite::{Regex, RegexBuilder};

use crate::authorizer::{Access, Operation, Resource};
use crate::coordinator::group::modern::{Change, Draft};
use crate::request::{ApiError, RequestContext};

/// Matching takes time in proportion to the compiled size, and holds up the shard meanwhile.
const COMPILED_BYTES_MAX: usize = 1 << 20;

impl Draft {
    /// Matches `regex` if it is new or its matches may be outdated. Returns whether they changed.
    pub(super) fn resolve_regex(&mut self, context: &RequestContext, regex: &Str) -> Result<bool, ApiError> {
        let old = self.group.regexes.get(regex).cloned();
        let is_fresh = |old: &ConsumerGroupRegularExpressionValue| {
            old.version >= self.cluster.names_offset
                && self.now.wall.saturating_sub(old.timestamp)
                    <= self.setting("regex.refresh.interval.ms").into()
        };
        if regex.is_empty() || old.as_deref().is_some_and(is_fresh) {
            return Ok(false);
        }
        let topics = self.matching_topics(
            context,
            &topic_regex(regex).map_err(|reason| {
                let sentence =
                    format!("SubscribedTopicRegex `{regex}` is not a valid regular expression: {reason}.");
                ApiError::new(ErrorCode::InvalidRegularExpression, sentence)
            })?,
        );
        let has_changed = old.unwrap_or_default().topics.iter().into_set() != topics.iter().into_set();
        let (version, timestamp) = (self.cluster.published.offset, self.now.wall);
        let matches = ConsumerGroupRegularExpressionValue { topics, version, timestamp };
        self.write(Change::Regex(regex.clone(), Some(Arc::new(matches))));
        Ok(has_changed)
    }

    /// The only place where a member comes to topics that its request did not name.
    fn matching_topics(&self, context: &RequestContext, regex: &Regex) -> Vec<Str> {
        let access = Access { config: &self.cluster.broker, image: self.image(), context };
        let is_visible = |name: &str| access.allows(Operation::Describe, Resource::Topic(name));
        let names = self.image().topics.by_name.keys();
        names.filter(|name| regex.is_match(name) && is_visible(name)).cloned().collect()
    }
}

/// An expression in RE2's syntax that has to match a whole name.
pub fn topic_regex(text: &str) -> Result<Regex, String> {
    let build =
        |text: &str| RegexBuilder::new(text).size_limit(COMPILED_BYTES_MAX).build().map_err(in_re2_words);
    let text = without_quotes(text);
    // Alone first: the brackets around it would make `a)(b` valid.
    build(&text)?;
    build(&format!("^(?:{text})$"))
}

/// The most common faults are named as Apache Kafka names them.
fn in_re2_words(error: regex_lite::Error) -> String {
    let words = [
        ("open group without closing", "missing closing )"),
        ("closing ')' without", "unexpected )"),
        ("unclosed character class", "missing closing ]"),
        ("repetition operator must be applied", "missing argument to repetition operator"),
    ];
    let said = error.to_string();
    words.iter().find(|(ours, _)| said.contains(ours)).map_or(said, |(_, theirs)| (*theirs).to_owned())
}

/// Spells out `\Q…\E`, which Java's `Pattern.quote` writes and the library does not know.
fn without_quotes(mut rest: &str) -> String {
    let mut plain = String::new();
    while let Some((before, after)) = rest.split_once('\\') {
        plain.push_str(before);
        let mut letters = after.chars();
        let escaped = letters.next();
        rest = letters.as_str();
        if escaped == Some('Q') {
            let (quoted, after) = rest.split_once("\\E").unwrap_or((rest, ""));
            plain.push_str(&regex_lite::escape(quoted));
            rest = after;
        } else {
            plain.extend(['\\'].into_iter().chain(escaped));
        }
    }
    plain + rest
}

#[cfg(test)]
mod tests {
    use super::topic_regex;

    #[test]
    fn whole_names_match_and_quotes_are_literal() {
        let regex = topic_regex(r"a|\Qb.c\E-\d+").unwrap();
        assert_eq!(
            ["a", "b.c-12", "ab", "bxc-1"].map(|name| regex.is_match(name)),
            [true, true, false, false]
        );
        for invalid in ["[", "a)(b", "\\", "((a{1000}){1000}){1000}"] {
            assert!(topic_regex(invalid).is_err(), "{invalid}");
        }
    }
}
