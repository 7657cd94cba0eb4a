//! Kafka's ACLs as znodes: one for each resource, with all its entries (KIP-11, KIP-290).

use std::collections::BTreeSet;

use ottla_base::tree::IntoTree as _;
use ottla_protocol::Str;
use ottla_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use serde_json::{Value, json};

use super::Change;
use crate::controller::ControllerRequest;
use crate::metadata::MetadataImage;
use crate::metadata::acls::{
    Acl, LITERAL, OPERATIONS, PERMISSION_TYPES, PREFIXED, RESOURCE_TYPES, named,
};
use crate::zookeeper::path;

pub(crate) const LITERAL_ROOT: &str = "/kafka-acl";
pub(crate) const EXTENDED_ROOT: &str = "/kafka-acl-extended";
const STORES: [(i8, &str); 2] = [
    (LITERAL, LITERAL_ROOT),
    (PREFIXED, "/kafka-acl-extended/prefixed"),
];
/// Kafka's tables begin with UNKNOWN and ANY, which no entry may have.
const FIRST_CONCRETE: i8 = 2;

/// A Kafka ACL resource pattern, whose entries are all stored in one znode.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Resource {
    resource_type: i8,
    pattern_type: i8,
    name: Str,
}

/// A Kafka ACL entry, without its resource: the principal, host, operation and permission type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    principal: Str,
    permission_type: i8,
    operation: i8,
    host: Str,
}

/// Returns the changes to the znodes of all resources whose ACLs differ between two metadata
/// images.
pub(crate) fn changes(before: &MetadataImage, after: &MetadataImage) -> Vec<Change> {
    let changed = [(before, after), (after, before)]
        .into_iter()
        .flat_map(|(one, other)| {
            one.acls
                .iter()
                .filter(|(id, acl)| other.acls.get(*id) != Some(*acl))
                .map(|(_, acl)| Resource::of(acl))
        });
    let changed: BTreeSet<Resource> = changed.into_set();
    changed
        .iter()
        .filter_map(|resource| resource.change(after))
        .collect()
}

/// Tells whether `path` is a znode that only groups Kafka's ACL znodes and holds no data, such as
/// `/kafka-acl` or `/kafka-acl/Topic`.
pub(crate) fn is_parent(path: &str) -> bool {
    path == EXTENDED_ROOT
        || STORES.iter().any(|(_, root)| path == *root)
        || types_of(path).is_some()
}

/// Returns the resource type and the pattern type of a path such as `/kafka-acl/Topic`.
fn types_of(path: &str) -> Option<(i8, i8)> {
    let (root, name) = path.rsplit_once('/')?;
    let (pattern_type, _) = STORES.iter().find(|(_, known)| *known == root)?;
    let resource_type = enum_code(&RESOURCE_TYPES, name)?;
    (pascal_case(&RESOURCE_TYPES, resource_type) == name).then_some((resource_type, *pattern_type))
}

impl Resource {
    /// Parses the path of an ACL znode; `None` for any other path.
    pub(crate) fn at(path: &str) -> Option<Self> {
        let (parent, name) = path.rsplit_once('/')?;
        let (resource_type, pattern_type) = types_of(parent)?;
        Some(Self {
            resource_type,
            pattern_type,
            name: name.into(),
        })
    }

    /// Returns the controller requests that replace this resource's ACLs with those in the JSON
    /// `data`; `None` if it is malformed. New entries come first, so that the resource is never
    /// without its ACLs in between.
    pub(crate) fn replace(
        &self,
        image: &MetadataImage,
        data: &[u8],
    ) -> Option<Vec<ControllerRequest>> {
        let current = self.entries(image);
        let wanted = parse(data)?;
        let creations: Vec<_> = wanted
            .difference(&current)
            .map(|entry| self.creation(entry))
            .collect();
        let filters: Vec<_> = current
            .difference(&wanted)
            .map(|entry| self.filter(entry))
            .collect();
        let mut requests = Vec::new();
        if !creations.is_empty() {
            requests.push(ControllerRequest::CreateAcls(CreateAclsRequest {
                creations,
            }));
        }

        if !filters.is_empty() {
            requests.push(ControllerRequest::DeleteAcls(DeleteAclsRequest { filters }));
        }
        Some(requests)
    }

    /// Returns the resource pattern to which a Kafka ACL applies.
    fn of(acl: &Acl) -> Self {
        Self {
            resource_type: acl.resource_type,
            pattern_type: acl.pattern_type,
            name: acl.resource_name.clone(),
        }
    }

    /// Returns the path of the resource's znode, or `None` for a name that no znode can have.
    fn path(&self) -> Option<String> {
        let (_, root) = STORES
            .iter()
            .find(|(pattern_type, _)| *pattern_type == self.pattern_type)?;
        let path = format!(
            "{root}/{}/{}",
            pascal_case(&RESOURCE_TYPES, self.resource_type),
            self.name
        );
        (!self.name.contains('/') && path::validate(&path).is_ok()).then_some(path)
    }

    /// Returns the ACL entries defined on exactly this resource pattern. ACLs that apply through
    /// another prefix or wildcard pattern are left out.
    fn entries(&self, image: &MetadataImage) -> BTreeSet<Entry> {
        let matching = image.acl_index.of(self.resource_type, &self.name);
        let own = matching.filter(|acl| Self::of(acl) == *self);
        own.map(|acl| Entry {
            principal: acl.principal.clone(),
            permission_type: acl.permission_type,
            operation: acl.operation,
            host: acl.host.clone(),
        })
        .into_set()
    }

    /// Builds the znode write that mirrors the resource's Kafka ACLs in `image`, or a deletion if
    /// it has no ACLs. Returns `None` if the resource has no znode path.
    fn change(&self, image: &MetadataImage) -> Option<Change> {
        let path = self.path()?;
        let entries: Vec<String> = self.entries(image).iter().map(Entry::json).collect();
        if entries.is_empty() {
            return Some(Change::Remove { path });
        }
        Some(Change::Put {
            path,
            data: format!(r#"{{"version":1,"acls":[{}]}}"#, entries.join(",")).into(),
        })
    }

    /// Builds the CreateAcls item that adds this entry to the resource.
    fn creation(&self, entry: &Entry) -> AclCreation {
        AclCreation {
            resource_type: self.resource_type,
            resource_name: self.name.clone(),
            resource_pattern_type: self.pattern_type,
            principal: entry.principal.clone(),
            host: entry.host.clone(),
            operation: entry.operation,
            permission_type: entry.permission_type,
        }
    }

    /// Builds the DeleteAcls filter that matches exactly this entry of the resource.
    fn filter(&self, entry: &Entry) -> DeleteAclsFilter {
        DeleteAclsFilter {
            resource_type_filter: self.resource_type,
            resource_name_filter: Some(self.name.clone()),
            pattern_type_filter: self.pattern_type,
            principal_filter: Some(entry.principal.clone()),
            host_filter: Some(entry.host.clone()),
            operation: entry.operation,
            permission_type: entry.permission_type,
        }
    }
}

impl Entry {
    /// Parses one entry of an ACL znode's JSON; `None` if it is invalid. Validating here lets a bad
    /// write fail as a whole, whereas the controller would still create its valid entries.
    fn parse(json: &Value) -> Option<Self> {
        Some(Self {
            principal: json["principal"]
                .as_str()
                .filter(|principal| principal.contains(':'))?
                .into(),
            permission_type: enum_code(&PERMISSION_TYPES, json["permissionType"].as_str()?)?,
            operation: enum_code(&OPERATIONS, json["operation"].as_str()?)?,
            host: json["host"].as_str()?.into(),
        })
    }

    /// Formats the ACL entry as the JSON object that Kafka stored in ZooKeeper.
    fn json(&self) -> String {
        format!(
            r#"{{"principal":{},"permissionType":"{}","operation":"{}","host":{}}}"#,
            json!(self.principal),
            pascal_case(&PERMISSION_TYPES, self.permission_type),
            pascal_case(&OPERATIONS, self.operation),
            json!(self.host)
        )
    }
}

/// Parses the entries of a resource's znode. Empty data has none; malformed data gives `None`.
fn parse(data: &[u8]) -> Option<BTreeSet<Entry>> {
    if data.is_empty() {
        return Some(BTreeSet::new());
    }
    let json = serde_json::from_slice::<Value>(data).ok()?;
    match (json.get("version")?, json.get("acls")?) {
        (version, Value::Array(entries)) if version == 1 => {
            entries.iter().map(Entry::parse).collect()
        }
        _ => None,
    }
}

/// Looks up an ACL enum's code in `names`, and returns its name in PascalCase: `ClusterAction` for
/// `CLUSTER_ACTION`.
fn pascal_case(names: &[&'static str], number: i8) -> String {
    let words = named(names, number)
        .split('_')
        .filter_map(|word| word.split_at_checked(1));
    words
        .flat_map(|(first, rest)| [first.to_owned(), rest.to_ascii_lowercase()])
        .collect()
}

/// Returns the code of an ACL enum's PascalCase name, which is its index in `names`. Case is
/// ignored.
fn enum_code(names: &[&'static str], name: &str) -> Option<i8> {
    let end = i8::try_from(names.len()).ok()?;
    (FIRST_CONCRETE..end).find(|number| pascal_case(names, *number).eq_ignore_ascii_case(name))
}
