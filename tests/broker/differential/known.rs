//! Known differences in Ottla's answers, with reasons. An unlisted difference fails the test, and
//! so does an unused entry.

/// A difference that is known.
#[derive(Debug)]
pub struct Known {
    /// The family of scenarios, as its test names it.
    pub family: &'static str,
    pub scenario: &'static str,
    /// Each must differ.
    pub labels: &'static [&'static str],
    /// Parts of the paths that differ; each must be met.
    pub paths: &'static [&'static str],
    pub why: &'static str,
}

const FOLLOWS: &str = "two of three replicas have to be in sync, unless the user says otherwise";

pub const KNOWN: &[Known] = &[
    Known {
        family: "removed-versions",
        scenario: "hostile",
        labels: &["a value that is longer than its message"],
        paths: &["ErrorCode"],
        why: "Apache Kafka falls over it; here it is CORRUPT_MESSAGE",
    },
    Known {
        family: "removed-versions",
        scenario: "backwards",
        labels: &["plain", "inside", "read back"],
        paths: &["ErrorCode", "BaseOffset", "Partition", "Records"],
        why: "Apache Kafka numbers such messages anew; here they are CORRUPT_MESSAGE",
    },
    Known {
        family: "elsewhere",
        scenario: "administration",
        labels: &["create with 3 replicas"],
        paths: &["min.insync.replicas"],
        why: FOLLOWS,
    },
    Known {
        family: "elsewhere",
        scenario: "administration by the controller",
        labels: &["create with 3 replicas"],
        paths: &["min.insync.replicas"],
        why: FOLLOWS,
    },
];
