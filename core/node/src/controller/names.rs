//! Names of topics.

use std::cell::OnceCell;

use ottla_base::tree::BTreeMap;
use ottla_protocol::{ErrorCode, Str};

use crate::metadata::MetadataImage;
use crate::request::ApiError;

/// Longest name of a topic, in bytes: a directory's name has to hold it with more around it.
const NAME_MAX: usize = 249;

/// Checks that `name` is a legal topic name.
pub fn validate(name: &str) -> Result<(), ApiError> {
    let is_legal =
        |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '_' | '-');
    let reason = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." | ".." => format!("'{name}' is not allowed"),
        _ if name.chars().count() > NAME_MAX => {
            format!("the length of '{name}' is longer than the max allowed length {NAME_MAX}")
        }
        _ if !name.chars().all(is_legal) => format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        ),
        _ => return Ok(()),
    };
    Err(ApiError::new(
        ErrorCode::InvalidTopicException,
        format!("Topic name is invalid: {reason}"),
    ))
}

/// An index of the existing topics, for refusing new names that differ from one only in `.` versus
/// `_`. Unlike repeated calls of [`check_collision`], it reads the topics once.
#[derive(Debug)]
pub(super) struct CollisionIndex<'a> {
    image: &'a MetadataImage,
    by_metric_name: OnceCell<BTreeMap<String, Vec<&'a Str>>>,
}

impl<'a> CollisionIndex<'a> {
    /// Creates a lazily built index of the topics in `image`, for detecting name collisions. Names
    /// such as `a.b` and `a_b` collide, because they give the same metric name.
    pub(crate) fn new(image: &'a MetadataImage) -> Self {
        Self {
            image,
            by_metric_name: OnceCell::new(),
        }
    }

    /// Refuses a name that differs from an existing topic's only in `.` versus `_`.
    pub(crate) fn check(&self, name: &str) -> Result<(), ApiError> {
        if !has_collision_chars(name) {
            return Ok(());
        }

        let topics = self.by_metric_name.get_or_init(|| {
            let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for topic in self
                .image
                .topics
                .by_name
                .keys()
                .filter(|topic| has_collision_chars(topic))
            {
                topics
                    .entry(topic.replace('.', "_"))
                    .or_default()
                    .push(topic);
            }
            topics
        });

        match topics
            .get(&name.replace('.', "_"))
            .into_iter()
            .flatten()
            .find(|other| other.as_str() != name)
        {
            None => Ok(()),
            Some(other) => Err(ApiError::new(
                ErrorCode::InvalidTopicException,
                format!("Topic '{name}' collides with existing topic: {other}"),
            )),
        }
    }
}

/// Tells whether a topic name contains `.` or `_`, which metric names do not distinguish.
fn has_collision_chars(name: &str) -> bool {
    name.contains(['.', '_'])
}
