//! The names of subjects, and the contexts in them: `:.context:subject`.

/// The context of every subject that names none.
pub(crate) const DEFAULT_CONTEXT: &str = ".";
/// The scope whose settings apply in every context that has none of its own.
pub(crate) const GLOBAL_SCOPE: &str = ":.__GLOBAL:";
/// A subject prefix that begins with this applies to all contexts.
pub(crate) const ANY_CONTEXT: &str = ":*:";
/// Longer names are refused, so that a key stays small.
const SUBJECT_BYTES_MAX: usize = 4_096;

/// Splits a subject into its context and its name within that context.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    match subject
        .strip_prefix(':')
        .filter(|rest| rest.starts_with('.'))
    {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

/// Returns the name of a subject's context.
pub fn context_of(subject: &str) -> &str {
    split(subject).0
}

/// Builds the qualified name `:context:name` under which a subject is stored, or just `name` in the
/// default context. With an empty `name`, the result stands for the context itself.
pub(crate) fn join(context: &str, name: &str) -> String {
    if context == DEFAULT_CONTEXT {
        name.to_owned()
    } else {
        format!(":{context}:{name}")
    }
}

/// Returns the canonical name under which a subject is stored. The prefix of the default schema
/// context is dropped, so `:.:orders` becomes `orders`.
pub(crate) fn normalized(subject: &str) -> String {
    let (context, name) = split(subject);
    join(context, name)
}

/// Prefixes `subject` with the schema registry context `context`, unless it already has a context
/// prefix. A reference or alias thus resolves in the context of the subject that declares it.
pub(crate) fn qualify(context: &str, subject: &str) -> String {
    if subject.starts_with(":.") || subject.starts_with(ANY_CONTEXT) {
        normalized(subject)
    } else {
        join(context, subject)
    }
}

/// Returns whether the settings of `scope` apply to the subject: the scope is the subject itself,
/// its context or the whole registry.
pub(crate) fn is_in_scope(subject: &str, scope: &str) -> bool {
    let (context, name) = split(scope);
    subject == scope || scope == GLOBAL_SCOPE || name.is_empty() && context_of(subject) == context
}

/// Tells whether `subject` matches `prefix`, the `subjectPrefix` filter of a listing. Both must be
/// in the same schema context, unless `prefix` begins with the wildcard for all contexts.
pub(crate) fn has_prefix(subject: &str, prefix: &str) -> bool {
    let (context, name) = split(subject);
    match prefix.strip_prefix(ANY_CONTEXT) {
        Some(prefix) => name.starts_with(prefix),
        None => context == context_of(prefix) && name.starts_with(split(prefix).1),
    }
}

/// Tells whether `scope` is a valid subject or context name under which to store a compatibility or
/// mode setting.
pub(crate) fn is_valid_scope(scope: &str) -> bool {
    scope.len() <= SUBJECT_BYTES_MAX
        && !scope.contains(char::is_control)
        && !scope.starts_with(ANY_CONTEXT)
        && !matches!(split(scope).1, "__GLOBAL" | "__EMPTY")
}

/// Whether schemas may be stored under this name.
pub(crate) fn is_valid(subject: &str) -> bool {
    is_valid_scope(subject) && !split(subject).1.is_empty() && !subject.starts_with(GLOBAL_SCOPE)
}

/// Returns the topic whose ACLs apply to a schema subject, such as `orders` for `orders-value` or
/// `orders-key`.
pub(crate) fn topic_of(subject: &str) -> &str {
    let name = split(subject).1;
    let topic = name
        .strip_suffix("-value")
        .or_else(|| name.strip_suffix("-key"));
    topic.filter(|topic| !topic.is_empty()).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_begin_with_its_context() {
        assert_eq!(split(":.dev:a:b"), (".dev", "a:b"));
        assert_eq!(split(":.dev"), (".dev", ""));
        assert_eq!(split(":a"), (".", ":a"));
        assert_eq!(normalized(":.:orders"), "orders");
        assert_eq!(qualify(".dev", "orders"), ":.dev:orders");
        assert_eq!(qualify(".dev", ":.:orders"), "orders");
    }

    #[test]
    fn a_subject_has_the_topic_of_its_name() {
        let topics = [
            "a-key",
            ":.dev:a-value",
            "a-key-value",
            "-key",
            "com.shop.Order",
        ]
        .map(topic_of);
        assert_eq!(topics, ["a", "a", "a-key", "-key", "com.shop.Order"]);
    }
}
