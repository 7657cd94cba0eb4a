//! The decision whether a principal may do something, as Apache Kafka's StandardAuthorizer makes
//! it (KIP-801). Without `authorizer.class.name` everything is allowed.
//!
//! `broker/gate` decides which permissions a request needs.

use core::net::IpAddr;
use std::fmt;

use ottla_auth::subnet;
use ottla_protocol::ErrorCode;

use crate::config::BrokerConfig;
pub(crate) use crate::config::authorizer::Authorizer;
pub use crate::config::authorizer::KEYS;
use crate::metadata::acls::{Acl, LITERAL, OPERATIONS, PREFIXED, RESOURCE_TYPES, WILDCARD, named};
use crate::metadata::{FeaturesImage, MetadataImage};
use crate::request::RequestContext;

const ALL: i8 = 2;
const ALLOW: i8 = 3;
const EVERY_USER: &str = "User:*";

/// Returns the bit set of operations with these codes: READ 3, WRITE 4, CREATE 5, DELETE 6, ALTER
/// 7, DESCRIBE 8, CLUSTER_ACTION 9, DESCRIBE_CONFIGS 10, ALTER_CONFIGS 11, IDEMPOTENT_WRITE 12.
const fn operation_bits(operations: &[u8]) -> i32 {
    let mut bits = 0;
    let mut at = 0;
    while at < operations.len() {
        bits |= 1 << operations[at];
        at += 1;
    }
    bits
}

/// The bit set of the operations that apply to a topic.
pub const TOPIC_OPERATIONS: i32 = operation_bits(&[3, 4, 5, 6, 7, 8, 10, 11]);
/// The bit set of the operations that apply to the cluster.
pub const CLUSTER_OPERATIONS: i32 = operation_bits(&[5, 7, 8, 9, 10, 11, 12]);
/// The bit set of the operations that apply to a group.
pub const GROUP_OPERATIONS: i32 = operation_bits(&[3, 6, 8, 10, 11]);

/// Tells whether a request's client may perform `operation` on `resource`.
pub fn authorize(
    config: &BrokerConfig,
    image: &MetadataImage,
    context: &RequestContext,
    operation: Operation,
    resource: Resource<'_>,
) -> bool {
    Access {
        config,
        image,
        context,
    }
    .allows(operation, resource)
}

/// An operation that an ACL allows or denies, with Kafka's code as its discriminant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Read = 3,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
    CreateTokens,
    DescribeTokens,
    TwoPhaseCommit,
}

impl Operation {
    /// Returns Kafka's name of the operation, such as `CLUSTER_ACTION`.
    pub fn name(self) -> &'static str {
        named(&OPERATIONS, self as i8)
    }
}

/// Something that ACLs guard, with its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Group(&'a str),
    Cluster,
    TransactionalId(&'a str),
    DelegationToken(&'a str),
    /// A principal, as the owner of delegation tokens.
    User(&'a str),
}

impl<'a> Resource<'a> {
    /// Returns the error code for a client that lacks permission on this resource.
    pub fn error(self) -> ErrorCode {
        match self {
            Self::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            Self::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Self::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Self::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            Self::DelegationToken(_) | Self::User(_) => {
                ErrorCode::DelegationTokenAuthorizationFailed
            }
        }
    }

    /// Returns the resource's type, as its code in Kafka's ACL protocol, and its name.
    fn type_and_name(self) -> (i8, &'a str) {
        match self {
            Self::Topic(name) => (2, name),
            Self::Group(name) => (3, name),
            Self::Cluster => (4, "kafka-cluster"),
            Self::TransactionalId(name) => (5, name),
            Self::DelegationToken(name) => (6, name),
            Self::User(name) => (7, name),
        }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource_type, name) = self.type_and_name();
        write!(f, "{} {name:.249}", named(&RESOURCE_TYPES, resource_type))
    }
}

/// The context for checking one client's permissions against the ACLs.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    pub config: &'a BrokerConfig,
    pub image: &'a MetadataImage,
    pub context: &'a RequestContext,
}

impl Access<'_> {
    /// Tells whether the client is exempt from ACLs, because it is a super user or no authorizer is
    /// configured.
    pub fn is_unlimited(self) -> bool {
        let authorizer = self.config.authorizer.as_ref();
        authorizer.is_none_or(|authorizer| {
            authorizer
                .super_users
                .iter()
                .any(|user| self.context.principal == *user)
        })
    }

    /// Tells whether the client may perform `operation` on `resource`. Unless the client is exempt
    /// from ACLs, one must allow it and none deny it. For a resource without ACLs,
    /// `allow.everyone.if.no.acl.found` decides.
    pub fn allows(self, operation: Operation, resource: Resource<'_>) -> bool {
        self.is_unlimited() || self.is_granted(operation as i8, resource)
    }

    /// Removes the operations that the client may not perform on `resource` from a response's bit
    /// set of authorised operations (KIP-430).
    pub fn narrow(self, operations: &mut i32, resource: Resource<'_>) {
        // `i32::MIN` means that the client has not asked for them.
        if *operations == i32::MIN || self.is_unlimited() {
            return;
        }
        let is_visible = self.allows(Operation::Describe, resource);
        for code in Operation::Read as i8..=Operation::TwoPhaseCommit as i8 {
            if *operations & (1 << code) != 0 && !(is_visible && self.is_granted(code, resource)) {
                *operations &= !(1 << code);
            }
        }
    }

    /// Tells whether the ACLs let the client write to any topic name at all, whether or not such a
    /// topic exists. That is enough to authorise an idempotent producer (KIP-679).
    pub(crate) fn may_write_some_topic(self) -> bool {
        // Kafka tries this name first, which finds `allow.everyone.if.no.acl.found`.
        let any = Resource::Topic("hardcode");
        let (topic, _) = any.type_and_name();
        let is_about = |acl: &&Acl| {
            acl.resource_type == topic && self.matches_acl(acl, Operation::Write as i8)
        };
        let is_overruled = |allowed: &Acl| {
            let mut over = self
                .image
                .acl_index
                .of(topic, &allowed.resource_name)
                .filter(is_about);
            // The denial of one name leaves the other names of a prefix.
            over.any(|acl| {
                acl.permission_type != ALLOW
                    && (allowed.pattern_type == LITERAL
                        || acl.pattern_type == PREFIXED
                        || acl.resource_name == WILDCARD)
            })
        };

        self.allows(Operation::Write, any)
            || self
                .image
                .acls
                .values()
                .filter(is_about)
                .any(|acl| acl.permission_type == ALLOW && !is_overruled(acl))
    }

    /// Returns whether an ACL allows the operation and none denies it. A resource without ACLs
    /// follows `allow.everyone.if.no.acl.found`.
    fn is_granted(self, operation: i8, resource: Resource<'_>) -> bool {
        let (resource_type, name) = resource.type_and_name();
        let mut is_guarded = false;
        let mut is_allowed = false;
        for pattern in self.image.acl_index.patterns_of(resource_type, name) {
            is_guarded = true;
            let own = [&*self.context.principal, EVERY_USER]
                .into_iter()
                .filter_map(|principal| pattern.get(principal));
            for acl in own
                .flat_map(|acls| acls.values())
                .filter(|acl| self.matches_acl(acl, operation))
            {
                if acl.permission_type != ALLOW {
                    return false;
                }
                is_allowed = true;
            }
        }

        // A node that has read no metadata yet cannot know that a resource has no ACL.
        let is_open = |authorizer: &Authorizer| {
            authorizer.allows_everyone && self.image.features != FeaturesImage::default()
        };
        is_allowed || (!is_guarded && self.config.authorizer.as_ref().is_some_and(is_open))
    }

    /// Tells whether an ACL applies to this client and to the ACL operation with the code
    /// `operation`.
    fn matches_acl(self, acl: &Acl, operation: i8) -> bool {
        use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let implying: &[Operation] = match operation {
            _ if acl.permission_type != ALLOW => &[],
            code if code == Describe as i8 => &[Read, Write, Delete, Alter],
            code if code == DescribeConfigs as i8 => &[AlterConfigs],
            _ => &[],
        };
        (acl.principal == self.context.principal || acl.principal == EVERY_USER)
            && ([ALL, operation].contains(&acl.operation)
                || implying
                    .iter()
                    .any(|operation| *operation as i8 == acl.operation))
            && (acl.host == WILDCARD
                || host_matches(&acl.host, self.context.host.trim_start_matches('/')))
    }
}

/// Tells whether an ACL's `host` is the client's `address`, or a subnet that contains it. Addresses
/// are parsed for the comparison, since an IPv6 address has many spellings.
fn host_matches(host: &str, address: &str) -> bool {
    host == address
        || address
            .parse::<IpAddr>()
            .is_ok_and(|ip| subnet::contains(host, ip).unwrap_or(host.parse() == Ok(ip)))
}
