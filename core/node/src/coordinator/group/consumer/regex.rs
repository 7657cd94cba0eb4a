//! Subscriptions by regular expression, which the coordinator matches against all topics.

use std::sync::Arc;

use ottla_base::tree::IntoTree as _;
use ottla_pattern::Re2Pattern;
use ottla_protocol::records::group::ConsumerGroupRegularExpressionValue;
use ottla_protocol::{ErrorCode, Str};

use crate::authorizer::{Access, Operation, Resource};
use crate::coordinator::group::modern::{Change, Draft};
use crate::request::{ApiError, RequestContext};

impl Draft {
    /// Matches a subscription's `regex` against all topics, if it is new or its stored matches may
    /// be outdated. Returns whether the matching topics changed.
    pub(super) fn resolve_regex(
        &mut self,
        context: &RequestContext,
        regex: &Str,
    ) -> Result<bool, ApiError> {
        let old = self.group.regexes.get(regex).cloned();
        let is_fresh = |old: &ConsumerGroupRegularExpressionValue| {
            old.version >= self.cluster.names_offset
                && self.now.wall.saturating_sub(old.timestamp)
                    <= self.setting("regex.refresh.interval.ms").into()
        };
        if regex.is_empty() || old.as_deref().is_some_and(is_fresh) {
            return Ok(false);
        }

        let pattern = Re2Pattern::new(regex).map_err(|reason| {
            let sentence = format!(
                "SubscribedTopicRegex `{regex}` is not a valid regular expression: {reason}."
            );
            ApiError::new(ErrorCode::InvalidRegularExpression, sentence)
        })?;
        let topics = self.matching_topics(context, &pattern);
        let has_changed =
            old.unwrap_or_default().topics.iter().into_set() != topics.iter().into_set();

        let version = self.cluster.published.offset;
        let timestamp = self.now.wall;
        let matches = ConsumerGroupRegularExpressionValue {
            topics,
            version,
            timestamp,
        };
        self.write(Change::Regex(regex.clone(), Some(Arc::new(matches))));
        Ok(has_changed)
    }

    /// Returns the topics that match a subscription's `pattern` and that the requesting client may
    /// describe. The ACLs are checked here, because the request does not name these topics.
    fn matching_topics(&self, context: &RequestContext, pattern: &Re2Pattern) -> Vec<Str> {
        let access = Access {
            config: &self.cluster.broker,
            image: self.image(),
            context,
        };
        let is_visible = |name: &str| access.allows(Operation::Describe, Resource::Topic(name));
        let names = self.image().topics.by_name.keys();
        names
            .filter(|name| pattern.matches(name) && is_visible(name))
            .cloned()
            .collect()
    }
}
