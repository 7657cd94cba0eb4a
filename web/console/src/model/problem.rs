//! Why something could not be shown or done.

use std::fmt;

use ottla_protocol::{ErrorCode, Str};

use super::access::OPERATIONS;
use super::command::Command;
use super::server::{Part, server};
use super::words::t;

pub(crate) type Outcome<T> = Result<T, Problem>;

/// An error that the console shows to the user.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Problem {
    /// A broker or the server does not answer; the text is a sentence.
    Unreachable(String),
    /// A Kafka error code, with the broker's message.
    Kafka(ErrorCode, String),
    Denied(Acl),
    /// The status and the message of a refusal.
    Http(u16, String),
    PartOff(Part),
    /// Invalid input or an invalid response, with a message for the user.
    Invalid(String),
}

/// An operation on a resource that a request needs permission for, named as `kafka-acls.sh` names
/// it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Acl {
    operation: &'static str,
    resource: Resource,
}

/// The resource on which a permission is missing: a topic, a group or the cluster.
#[derive(Clone, Debug, PartialEq)]
enum Resource {
    Topic(String),
    Group(String),
    Cluster,
}

/// Converts a Kafka error code to a result. For an authorisation failure, `needs` supplies the
/// missing ACL, since Kafka's response does not name it.
pub(crate) fn check(code: i16, message: Option<&Str>, needs: impl FnOnce() -> Acl) -> Outcome<()> {
    match ErrorCode::of(code) {
        ErrorCode::None => Ok(()),
        error if error.name().ends_with("AUTHORIZATION_FAILED") => Err(Problem::Denied(needs())),
        error => Err(Problem::from_kafka_error(error, message)),
    }
}

impl Problem {
    pub(crate) fn from_kafka_error(error: ErrorCode, message: Option<&Str>) -> Self {
        let message = message
            .map(Str::as_str)
            .filter(|message| !message.is_empty());
        Self::Kafka(error, message.unwrap_or(error.message()).to_owned())
    }

    /// Converts an HTTP error response to the console's error type. A 403 whose message names a
    /// missing ACL, in the wording of Ottla's servers, becomes `Denied`.
    pub(crate) fn from_http_error(status: u16, message: &str) -> Self {
        let acl = message
            .strip_prefix(ottla_auth::NEEDS_PERMISSION)
            .and_then(|rest| Acl::parse(rest.split(ottla_auth::GRANTED_BY).next()?));
        match acl {
            Some(acl) if status == 403 => Self::Denied(acl),
            _ => Self::Http(status, message.to_owned()),
        }
    }

    /// Whether the problem is transient, so that a retry may succeed.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::PartOff(_) => true,
            Self::Kafka(error, _) => error.is_retriable(),
            Self::Denied(_) | Self::Http(..) | Self::Invalid(_) => false,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::Unreachable(sentence) | Self::Invalid(sentence) => sentence.clone(),
            Self::Kafka(error, message) => format!("{message} ({error})"),
            Self::Denied(acl) => acl.to_string(),
            Self::Http(401, _) => t!(
                "로그인이 만료되었습니다. 페이지를 새로 고쳐 다시 로그인하세요.",
                "The login has ended. Reload the page to log in again."
            ),
            Self::Http(status, message) => format!("{message} (HTTP {status})"),
            Self::PartOff(part) => {
                let name = part.name();
                t!("{name}가 실행 중이 아닙니다.", "{name} is not running.")
            }
        })
    }
}

impl Acl {
    /// Describes the permission to perform `operation` on the topic `name`.
    pub(crate) fn topic(operation: &'static str, name: impl AsRef<str>) -> Self {
        Self {
            operation,
            resource: Resource::Topic(name.as_ref().to_owned()),
        }
    }

    /// Describes the permission to perform `operation` on the consumer group `id`.
    pub(crate) fn group(operation: &'static str, id: impl AsRef<str>) -> Self {
        Self {
            operation,
            resource: Resource::Group(id.as_ref().to_owned()),
        }
    }

    /// Describes the permission for `operation` on the cluster resource.
    pub(crate) fn cluster(operation: &'static str) -> Self {
        Self {
            operation,
            resource: Resource::Cluster,
        }
    }

    /// Parses a permission from text such as `Read on the topic orders`.
    fn parse(words: &str) -> Option<Self> {
        let (operation, resource) = words.split_once(" on the ")?;
        let operation = OPERATIONS.into_iter().find(|known| *known == operation)?;
        match resource.split_once(' ') {
            Some(("topic", name)) => Some(Self::topic(operation, name)),
            Some(("group", id)) => Some(Self::group(operation, id)),
            _ => (resource == "cluster").then(|| Self::cluster(operation)),
        }
    }

    /// Returns the `kafka-acls.sh` command with which an administrator grants this permission to
    /// the current user.
    pub(crate) fn grant_command(&self) -> Command {
        let command = Command::tool("kafka-acls.sh")
            .flag("--add")
            .option("--allow-principal", principal());
        let command = command.option("--operation", self.operation);
        match &self.resource {
            Resource::Topic(name) => command.option("--topic", name),
            Resource::Group(id) => command.option("--group", id),
            Resource::Cluster => command.flag("--cluster"),
        }
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let resource = match &self.resource {
            Resource::Topic(name) => t!("토픽 {name}", "the topic {name}"),
            Resource::Group(id) => t!("그룹 {id}", "the group {id}"),
            Resource::Cluster => t!("클러스터", "the cluster"),
        };
        let user = principal();
        let operation = self.operation;
        f.write_str(&t!(
            "{user}에게 {resource}의 {operation} 권한(ACL)이 없습니다.",
            "{user} lacks the ACL {operation} on {resource}."
        ))
    }
}

/// Returns the current user's principal, or `User:ANONYMOUS` without a login.
fn principal() -> String {
    server()
        .user
        .clone()
        .unwrap_or_else(|| "User:ANONYMOUS".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_servers_sentence_on_a_permission_is_a_denial() {
        let refused =
            |words| Problem::from_http_error(403, &format!("this needs the permission {words}"));
        assert_eq!(
            refused("Alter on the cluster. An administrator grants it by: ottla user grant kim"),
            Problem::Denied(Acl::cluster("Alter"))
        );
        assert_eq!(
            refused("Read on the group a on the b"),
            Problem::Denied(Acl::group("Read", "a on the b"))
        );
        assert!(matches!(
            refused("Fly on the cluster"),
            Problem::Http(403, _)
        ));
    }

    #[test]
    fn a_denial_names_the_acl_and_the_command_that_grants_it() {
        let read = || Acl::topic("Read", "orders");
        let denied = check(ErrorCode::TopicAuthorizationFailed.code(), None, read).unwrap_err();
        assert_eq!(
            denied.to_string(),
            "User:ANONYMOUS lacks the ACL Read on the topic orders."
        );

        let grant = read().grant_command().to_string();
        assert!(
            grant.ends_with(
                "--add --allow-principal User:ANONYMOUS --operation Read --topic orders"
            )
        );

        let exists = check(
            ErrorCode::TopicAlreadyExists.code(),
            Some(&"It is there.".into()),
            read,
        );
        assert_eq!(
            exists.unwrap_err().to_string(),
            "It is there. (TOPIC_ALREADY_EXISTS)"
        );
        assert_eq!(check(0, None, read), Ok(()));
    }
}
