//! Errors in the words of Kafka's tools: the class of the exception and its message.

use std::fmt;

use ottla_client::{DeliveryError, Failure};
use ottla_protocol::ErrorCode;

/// The Java package of the exceptions for brokers' error codes.
const ERRORS: &str = "org.apache.kafka.common.errors";

/// The error of a tool, in the form of a Java exception.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The exception's full class name, or empty for a plain message.
    pub class: String,
    /// The error message.
    pub message: String,
}

impl Refusal {
    /// Creates a tool error that is printed as a plain message, without the Java exception class
    /// that Kafka's tools often show.
    pub(crate) fn terse(message: impl Into<String>) -> Self {
        Self {
            class: String::new(),
            message: message.into(),
        }
    }

    /// Wraps a Kafka error in an `ExecutionException`, so that it prints as it does in Kafka's Java
    /// tools. Other errors are unchanged.
    pub(crate) fn executed(self) -> Self {
        if !self.class.starts_with(ERRORS) {
            return self;
        }
        Self {
            class: "java.util.concurrent.ExecutionException".into(),
            message: self.to_string(),
        }
    }

    /// Formats the error as most of Kafka's tools print it: the message, then a line
    /// `ExceptionClass: message` if the error has a Java exception class.
    pub fn complaint(&self) -> String {
        let message = &self.message;
        if self.class.is_empty() {
            format!("{message}\n")
        } else {
            format!("{message}\n{self}\n")
        }
    }

    /// Creates an error from a message and a Java exception's simple class name, such as
    /// `ConfigException`. The class's package is added automatically.
    pub fn new(class: &str, message: impl Into<String>) -> Self {
        let package = match class {
            "IllegalArgumentException"
            | "IllegalStateException"
            | "NumberFormatException"
            | "RuntimeException" => "java.lang",
            "AdminCommandFailedException" | "AdminOperationException" => "org.apache.kafka.tools",
            "ConfigException" => "org.apache.kafka.common.config",
            "OptionArgumentConversionException" | "UnrecognizedOptionException" => "joptsimple",
            "DateTimeParseException" => "java.time.format",
            "NoSuchElementException" => "java.util",
            "IOException" => "java.io",
            "NoSuchFileException" => "java.nio.file",
            "PatternSyntaxException" => "java.util.regex",
            "KafkaException" => "org.apache.kafka.common",
            "JsonMappingException" => "com.fasterxml.jackson.databind",
            _ => ERRORS,
        };
        Self {
            class: format!("{package}.{class}"),
            message: message.into(),
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.class, self.message)
    }
}

/// Returns the error for an API of which the broker and the tool share no version.
fn unsupported(api: &str) -> Refusal {
    Refusal::new(
        "UnsupportedVersionException",
        format!("The broker does not support a version of {api} that this tool can send"),
    )
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Disconnected(reason) => Self::new("DisconnectException", reason),
            Failure::TimedOut => Self::new("TimeoutException", "The request timed out."),
            Failure::UnsupportedVersion { api } => unsupported(api.name()),
            Failure::Malformed(reason) => Self::new("SerializationException", reason),
        }
    }
}

/// Converts a broker's error code into a tool's error, which names the matching Java exception. It
/// uses the broker's message if there is one.
pub fn refusal(error: ErrorCode, message: Option<&str>) -> Refusal {
    Refusal::new(&class(error), message.unwrap_or_else(|| error.message()))
}

/// Converts a producer's delivery error into a tool's error, which names the matching Java
/// exception.
pub fn undelivered(error: &DeliveryError) -> Refusal {
    match error {
        DeliveryError::Refused(error) => refusal(*error, None),
        DeliveryError::TimedOut => {
            Refusal::new("TimeoutException", "the record was not delivered in time")
        }
        DeliveryError::TooLarge { bytes, max } => Refusal::new(
            "RecordTooLargeException",
            format!(
                "The message is {bytes} bytes when serialized which is larger than {max}, which is the value of the max.request.size configuration."
            ),
        ),
        DeliveryError::Network(Failure::Disconnected(reason) | Failure::Malformed(reason)) => {
            Refusal::new("NetworkException", reason)
        }
        DeliveryError::Network(Failure::TimedOut) => {
            Refusal::new("TimeoutException", "the broker did not answer")
        }
        DeliveryError::Network(Failure::UnsupportedVersion { .. }) => {
            Refusal::new("UnsupportedVersionException", "the broker is too old")
        }
    }
}

/// Returns the name of the Java exception class for an error code. For most codes it is the code's
/// name in camel case, followed by `Exception`.
pub fn class(error: ErrorCode) -> String {
    match error {
        ErrorCode::TopicAlreadyExists => return "TopicExistsException".into(),
        ErrorCode::InvalidConfig => return "InvalidConfigurationException".into(),
        ErrorCode::RequestTimedOut => return "TimeoutException".into(),
        ErrorCode::NonEmptyGroup => return "GroupNotEmptyException".into(),
        ErrorCode::DelegationTokenAuthDisabled => return "DelegationTokenDisabledException".into(),
        ErrorCode::DelegationTokenRequestNotAllowed => {
            return "UnsupportedByAuthenticationException".into();
        }
        _ => {}
    }

    let mut name = String::new();
    for word in error
        .name()
        .replace("AUTHORIZATION_FAILED", "AUTHORIZATION")
        .split('_')
    {
        let (head, rest) = word.split_at(word.len().min(1));
        name.push_str(head);
        name.push_str(&rest.to_ascii_lowercase());
    }

    if !name.ends_with("Exception") {
        name.push_str("Exception");
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_are_named_as_in_java() {
        let named = [
            (ErrorCode::TopicAlreadyExists, "TopicExistsException"),
            (ErrorCode::InvalidTopicException, "InvalidTopicException"),
            (
                ErrorCode::UnknownTopicOrPartition,
                "UnknownTopicOrPartitionException",
            ),
            (
                ErrorCode::InvalidReplicationFactor,
                "InvalidReplicationFactorException",
            ),
        ];
        for (error, name) in named {
            assert_eq!(class(error), name);
        }
    }
}
