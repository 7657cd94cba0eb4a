//! ACLs with a host. A broker sees the part's address, so the part applies them to the caller's.
//!
//! They only ever remove permissions from those that the broker has reported.

use std::io;
use std::net::IpAddr;

use ottla_auth::subnet;
use ottla_client::Target;
use ottla_link::link::Dialer;
use ottla_process::warn_once;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::DescribeAclsRequest;
use ottla_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};

use super::requests::call;
use super::{Caller, Operation, ResourceKind};

// Kafka's codes of filters, patterns, operations and permissions.
const ANY: i8 = 1;
const MATCH: i8 = 2;
const PREFIXED: i8 = 4;
const ALL: i8 = 2;
const DESCRIBE_CONFIGS: i8 = 10;
const ALTER_CONFIGS: i8 = 11;
const ALLOW: i8 = 3;
const WILDCARD: &str = "*";

/// The ACLs in a broker's DescribeAcls response.
pub(super) struct Acls(Vec<DescribeAclsResource>);

impl Acls {
    /// Fetches ACLs from the broker `target`: at least those that apply to `resources`, or all for
    /// `None`. DescribeAcls can filter by only one name, so other resources' ACLs may be included.
    pub(super) async fn describe(
        dialer: &Dialer,
        target: &Target,
        resources: Option<(ResourceKind, &[&str])>,
    ) -> io::Result<Self> {
        let name = if let Some((_, [name])) = resources {
            Some((*name).into())
        } else {
            None
        };
        let request = DescribeAclsRequest {
            resource_type_filter: resources.map_or(ANY, |(kind, _)| kind as i8),
            pattern_type_filter: if name.is_some() { MATCH } else { ANY },
            resource_name_filter: name,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let response = call(dialer, target, &request, 1).await?;

        match ErrorCode::of(response.error_code) {
            ErrorCode::None | ErrorCode::SecurityDisabled => {}
            ErrorCode::ClusterAuthorizationFailed => warn_once(
                "ACLs with a host are applied to this server's address, not to its callers': \
                 grant its own user Describe on the cluster",
            ),
            error => {
                return Err(io::Error::other(format!(
                    "the ACLs cannot be listed: {}",
                    error.name()
                )));
            }
        }
        Ok(Self(response.resources))
    }

    /// Removes from the bit set `operations` whatever host-specific ACLs deny the caller on the
    /// resource `name`. An operation remains only if it is allowed from all of the caller's
    /// addresses.
    pub(super) fn narrow(&self, caller: &Caller, name: &str, operations: i32) -> i32 {
        let covering = self
            .0
            .iter()
            .filter(|resource| match resource.pattern_type {
                PREFIXED => name.starts_with(&*resource.resource_name),
                _ => [WILDCARD, name].contains(&&*resource.resource_name),
            });
        let acls: Vec<_> = covering.flat_map(|resource| &resource.acls).collect();
        caller.addresses.iter().fold(operations, |left, at| {
            left & !denied_operations(&acls, caller.name(), *at, operations)
        })
    }

    /// Tells whether these host-specific ACLs deny any operation to `caller` because of the IP
    /// address that it connects from.
    pub(super) fn restrict_by_host(&self, caller: &Caller) -> bool {
        self.0.iter().any(|resource| {
            let acls: Vec<_> = resource.acls.iter().collect();
            caller
                .addresses
                .iter()
                .any(|address| denied_operations(&acls, caller.name(), *address, 0) != 0)
        })
    }
}

/// Returns the bit set of operations that host-specific ACLs deny to `user` at `address`. `verdict`
/// is the bit set that the broker has authorised, and serves to recognise super users, who are
/// denied nothing. If `user` is unknown, every user's ACLs apply. If `address` is unknown, every
/// host's Deny ACLs apply.
fn denied_operations(
    acls: &[&AclDescription],
    user: Option<&str>,
    address: Option<IpAddr>,
    verdict: i32,
) -> i32 {
    let mut denied = 0;
    let mut allowed_here = 0;
    let mut allowed_elsewhere = 0;
    let mut allowed = 0;
    for acl in acls {
        let is_own = acl
            .principal
            .strip_prefix("User:")
            .is_some_and(|name| name == WILDCARD || Some(name) == user);
        if !is_own && user.is_some() {
            continue;
        }

        let is_here = address.is_some_and(|at| {
            subnet::contains(&acl.host, at).unwrap_or(
                acl.host
                    .parse()
                    .is_ok_and(|ip: IpAddr| ip.to_canonical() == at),
            )
        });
        match (acl.permission_type == ALLOW, &*acl.host == WILDCARD) {
            (false, false) if is_here || address.is_none() => denied |= operation_bits(acl),
            (true, false) if !is_here => allowed_elsewhere |= operation_bits(acl),
            (true, _) if is_own => allowed_here |= operation_bits(acl),
            (true, _) => allowed |= operation_bits(acl),
            (false, _) => {}
        }
    }

    // Only a super user has an operation on a guarded resource that no ACL gives it.
    let is_super_user = verdict & !(allowed | allowed_here | allowed_elsewhere) != 0;
    if is_super_user {
        0
    } else {
        denied | allowed_elsewhere & !allowed_here
    }
}

/// Returns the operations that an ACL covers, as a bit mask indexed by operation code. Implied
/// operations are included: allowing Read also allows Describe, for example.
fn operation_bits(acl: &AclDescription) -> i32 {
    use Operation::{Alter, Delete, Describe, Read, Write};
    let implied = match acl.operation {
        ALL => -1,
        _ if acl.permission_type != ALLOW => 0,
        ALTER_CONFIGS => 1 << DESCRIBE_CONFIGS,
        code if [Read, Write, Delete, Alter]
            .iter()
            .any(|operation| *operation as i8 == code) =>
        {
            1 << Describe as i8
        }
        _ => 0,
    };
    implied | 1_i32.unbounded_shl(acl.operation.unsigned_abs().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: i32 = 1 << Operation::Read as i8;

    /// Each ACL is about Read, as `+USER@HOST` or `-USER@HOST`.
    fn reads(acls: &str, user: Option<&str>, address: &str, verdict: i32) -> bool {
        let acls = acls.split(' ').map(|acl| {
            let (user, host) = acl[1..].split_once('@').unwrap();
            let principal = format!("User:{user}").into();
            let permission_type = 2 + i8::from(acl.starts_with('+'));
            AclDescription {
                principal,
                host: host.into(),
                operation: Operation::Read as i8,
                permission_type,
            }
        });
        denied_operations(
            &Vec::from_iter(&Vec::from_iter(acls)),
            user,
            address.parse().ok(),
            verdict,
        ) & READ
            == 0
    }

    #[test]
    fn an_acl_with_a_host_binds_the_callers_address() {
        for (acls, user, address, is_allowed) in [
            ("+ann@* -ann@10.0.0.2", Some("ann"), "10.0.0.2", false),
            ("+ann@* -ann@10.0.0.2", Some("ann"), "10.0.0.3", true),
            ("+ann@* -ann@10.0.0.2", Some("ann"), "unknown", false),
            ("+ann@* -bob@10.0.0.2", Some("ann"), "10.0.0.2", true),
            ("+ann@* -*@0:0:0:0:0:0:0:1", Some("ann"), "::1", false),
            ("+ann@10.0.0.1 +bob@*", Some("ann"), "10.0.0.2", false),
            ("+ann@10.0.0.1 +ann@10.0.0.2", Some("ann"), "10.0.0.2", true),
            ("+ann@10.0.0.1 +bob@*", None, "10.0.0.2", false),
            ("+ann@* -ann@10.0.0.0/8", Some("ann"), "10.0.0.2", false),
            ("+ann@10.0.0.0/8", Some("ann"), "10.0.0.2", true),
            ("+ann@* -bob@*", None, "unknown", true),
        ] {
            assert_eq!(
                reads(acls, user, address, READ),
                is_allowed,
                "{acls} for {user:?} at {address}"
            );
        }

        assert!(reads(
            "+*@10.0.0.1",
            Some("admin"),
            "10.0.0.2",
            READ | 1 << Operation::Write as i8
        ));
    }
}
