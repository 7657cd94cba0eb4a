//! Access control entries (KIP-801).

use std::ops::Bound;

use ottla_base::tree::RedBlackTreeMapSync;
use ottla_protocol::records::metadata::AccessControlEntryRecord;
use ottla_protocol::{Str, Uuid};

/// Kafka's names of resource types, indexed by code. An unknown code gets the first name.
pub const RESOURCE_TYPES: [&str; 8] = [
    "UNKNOWN",
    "ANY",
    "TOPIC",
    "GROUP",
    "CLUSTER",
    "TRANSACTIONAL_ID",
    "DELEGATION_TOKEN",
    "USER",
];
/// Kafka's names of pattern types, indexed by code.
pub const PATTERN_TYPES: [&str; 5] = ["UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED"];
/// Kafka's names of operations, indexed by code.
pub const OPERATIONS: [&str; 16] = [
    "UNKNOWN",
    "ANY",
    "ALL",
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
];
/// Kafka's names of permission types, indexed by code.
pub const PERMISSION_TYPES: [&str; 4] = ["UNKNOWN", "ANY", "DENY", "ALLOW"];

/// The pattern type of an entry for one name.
pub const LITERAL: i8 = 3;
/// The pattern type of an entry for all names that begin alike.
pub const PREFIXED: i8 = 4;
/// Every resource of a type, or every host.
pub const WILDCARD: &str = "*";

/// Returns the name of an ACL field's numeric code, such as an operation. `names` is indexed by
/// code, and its first entry stands for any unknown code.
pub fn named(names: &[&'static str], number: i8) -> &'static str {
    let at = usize::try_from(number).ok().and_then(|at| names.get(at));
    at.or(names.first()).copied().unwrap_or_default()
}

/// One access control entry. Its resource type, pattern type, operation and permission are stored
/// as Kafka's numeric codes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// `ResourceType`.
    pub resource_type: i8,
    /// Name or prefix.
    pub resource_name: Str,
    /// `PatternType`: 3 literal, 4 prefixed.
    pub pattern_type: i8,
    /// `User:…`.
    pub principal: Str,
    /// An address, a subnet, or `*`.
    pub host: Str,
    /// `AclOperation`.
    pub operation: i8,
    /// 2 deny, 3 allow.
    pub permission_type: i8,
}

impl Acl {
    /// Copies an entry from its record.
    pub fn from_record(record: &AccessControlEntryRecord) -> Self {
        Self {
            resource_type: record.resource_type,
            resource_name: record.resource_name.detached(),
            pattern_type: record.pattern_type,
            principal: record.principal.detached(),
            host: record.host.detached(),
            operation: record.operation,
            permission_type: record.permission_type,
        }
    }

    /// Builds the metadata record that stores this ACL under `id`.
    pub fn to_record(&self, id: Uuid) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id,
            resource_type: self.resource_type,
            resource_name: self.resource_name.clone(),
            pattern_type: self.pattern_type,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation,
            permission_type: self.permission_type,
        }
    }
}

/// All entries by id.
pub type AclsImage = RedBlackTreeMapSync<Uuid, Acl>;

/// The entries of one resource pattern, by principal.
pub(crate) type PatternAcls = RedBlackTreeMapSync<Str, AclsImage>;

/// The ACLs by resource type, pattern type, name and principal, so that an authorization check
/// reads only those that can apply.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AclIndex(RedBlackTreeMapSync<(i8, i8), RedBlackTreeMapSync<Str, PatternAcls>>);

impl AclIndex {
    /// Returns the ACLs that apply to a resource: by its name, by the wildcard, or by a prefix.
    pub(crate) fn of<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Acl> {
        self.patterns_of(resource_type, name)
            .flat_map(PatternAcls::values)
            .flat_map(AclsImage::values)
    }

    /// Returns the ACLs that apply to a resource, grouped by pattern. No group is empty.
    pub(crate) fn patterns_of<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
    ) -> impl Iterator<Item = &'a PatternAcls> {
        let [literal, prefixed] =
            [LITERAL, PREFIXED].map(|pattern| self.0.get(&(resource_type, pattern)));
        let mut bound = Bound::Included(name);
        let prefixes = std::iter::from_fn(move || {
            loop {
                let (prefix, acls) = prefixed?
                    .range::<str, _>((Bound::Unbounded, bound))
                    .next_back()?;
                if name.starts_with(&**prefix) {
                    bound = Bound::Excluded(prefix);
                    return Some(acls);
                }

                // No prefix of the name sorts between this entry and what the two have in common.
                let common = name
                    .chars()
                    .zip(prefix.chars())
                    .take_while(|(one, other)| one == other);
                bound =
                    Bound::Included(name.get(..common.map(|(letter, _)| letter.len_utf8()).sum())?);
            }
        });
        let exact = [name, WILDCARD]
            .into_iter()
            .filter_map(move |name| literal?.get(name));
        exact.chain(prefixes)
    }

    pub(super) fn insert(&mut self, id: Uuid, acl: &Acl) {
        self.change(acl, |acls| acls.insert_mut(id, acl.clone()));
    }

    pub(super) fn remove(&mut self, id: Uuid, acl: &Acl) {
        self.change(acl, |acls| _ = acls.remove_mut(&id));
    }

    /// Applies `change` to the ACLs that have the same resource pattern and principal as `acl`.
    /// Maps left empty are removed, so that two indexes of the same ACLs compare equal.
    fn change(&mut self, acl: &Acl, change: impl FnOnce(&mut AclsImage)) {
        let kind = (acl.resource_type, acl.pattern_type);
        let mut names = self.0.get(&kind).cloned().unwrap_or_default();
        let mut principals = names.get(&acl.resource_name).cloned().unwrap_or_default();
        let mut acls = principals.get(&acl.principal).cloned().unwrap_or_default();
        change(&mut acls);
        if acls.is_empty() {
            principals.remove_mut(&acl.principal);
        } else {
            principals.insert_mut(acl.principal.clone(), acls);
        }
        if principals.is_empty() {
            names.remove_mut(&acl.resource_name);
        } else {
            names.insert_mut(acl.resource_name.clone(), principals);
        }

        if names.is_empty() {
            self.0.remove_mut(&kind);
        } else {
            self.0.insert_mut(kind, names);
        }
    }
}
