//! The rules of requests about the cluster, and about configurations.

use ottla_base::tree::IntoTree as _;
use ottla_protocol::messages::*;
use ottla_protocol::{Request, Str};

use super::{Denied, PermissionResult, RuleContext};
use crate::authorizer::Access;
use crate::authorizer::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Describe, DescribeConfigs,
};
use crate::authorizer::Resource::{self, Cluster, Group, Topic};
use crate::metadata::{ConfigResource, ConfigResourceType};
use crate::security::affects_authentication;

/// Returns the authorisation check for an API that requires permission for `operation` on the
/// cluster.
pub(crate) fn needs<M: Request>(
    operation: Operation,
) -> impl FnOnce(&mut RuleContext<'_, M::Response>, &mut M) -> PermissionResult {
    move |check, _| {
        check
            .access
            .require(operation, Cluster)
            .map_err(Denied::spoken)
    }
}

/// Returns an authorisation check that requires `operation` on the cluster. On denial, the
/// response's error message names the missing permission, as Kafka's does.
pub(crate) fn needs_and_says<M: Request>(
    operation: Operation,
) -> impl FnOnce(&mut RuleContext<'_, M::Response>, &mut M) -> PermissionResult {
    move |check, _| require_on_cluster::<M>(check.access, operation)
}

/// Requires a permission on the cluster, with an error message that names request `M`.
fn require_on_cluster<M: Request>(access: Access<'_>, operation: Operation) -> PermissionResult {
    access.require(operation, Cluster).map_err(|denied| {
        denied.saying(format!(
            "Request {} needs {} permission.",
            M::SPEC.name.trim_end_matches("Request"),
            operation.name()
        ))
    })
}

/// Allows DescribeCluster for every principal. The response's `cluster_authorized_operations` is
/// reduced to the operations that the principal may perform.
pub(crate) fn describe_cluster(
    check: &mut RuleContext<'_, DescribeClusterResponse>,
    _: &mut DescribeClusterRequest,
) -> PermissionResult {
    check.amend(|access, answer| access.narrow(&mut answer.cluster_authorized_operations, Cluster));
    Ok(())
}

/// Authorises a DescribeLogDirs request, which requires Describe permission on the cluster. Before
/// version 3, a denied client just gets an empty list of directories.
pub(crate) fn describe_log_dirs(
    check: &mut RuleContext<'_, DescribeLogDirsResponse>,
    _: &mut DescribeLogDirsRequest,
) -> PermissionResult {
    check
        .access
        .require(Describe, Cluster)
        .inspect_err(|_| check.amend(|_, answer| answer.results.clear()))
}

/// Returns the resource whose ACLs guard a configuration.
fn acl_resource(resource_type: i8, name: &str) -> Resource<'_> {
    match resource_type {
        code if code == ConfigResourceType::Topic.code() => Topic(name),
        code if code == ConfigResourceType::Group.code() => Group(name),
        _ => Cluster,
    }
}

/// Requires DescribeConfigs permission for each resource.
pub(crate) fn describe_configs(
    check: &mut RuleContext<'_, DescribeConfigsResponse>,
    asked: &mut DescribeConfigsRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.resources,
        |response| &mut response.results,
        |access, resource| {
            access
                .require(
                    DescribeConfigs,
                    acl_resource(resource.resource_type, &resource.resource_name),
                )
                .map_err(Denied::spoken)
        },
    );
    Ok(())
}

/// Checks that the client may change these `keys` of a resource, which requires AlterConfigs. Keys
/// that set a listener's users or certificate authorities would allow logging in as anybody. They
/// also require Alter on the cluster, the permission for managing users and ACLs.
fn require_alter_configs<'a>(
    access: Access<'_>,
    resource_type: i8,
    name: &str,
    mut keys: impl Iterator<Item = &'a Str>,
) -> PermissionResult {
    access
        .require(AlterConfigs, acl_resource(resource_type, name))
        .map_err(Denied::spoken)?;
    let is_broker = resource_type == ConfigResourceType::Broker.code();
    let Some(key) = keys.find(|key| is_broker && affects_authentication(key)) else {
        return Ok(());
    };

    access.require(Alter, Cluster).map_err(|denied| {
        denied.saying(format!(
            "{key:.249} decides who may log in: changing it also needs Alter on the cluster."
        ))
    })
}

/// Authorises an AlterConfigs request, resource by resource. This API removes the keys that it
/// omits, so for a broker the caller must also be allowed to alter the keys that are currently set.
pub(crate) fn alter_configs(
    check: &mut RuleContext<'_, AlterConfigsResponse>,
    asked: &mut AlterConfigsRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.resources,
        |response| &mut response.responses,
        |access, resource| {
            // This API removes the keys that it does not name.
            let kind = ConfigResourceType::from_code(resource.resource_type)
                .filter(|kind| *kind == ConfigResourceType::Broker);
            let stored = kind.map(|kind| {
                access
                    .image
                    .configs
                    .of(&ConfigResource::new(kind, &*resource.resource_name))
            });
            let keys = resource
                .configs
                .iter()
                .map(|config| &config.name)
                .chain(stored.iter().flat_map(|stored| stored.keys()));
            require_alter_configs(
                access,
                resource.resource_type,
                &resource.resource_name,
                keys,
            )
        },
    );
    Ok(())
}

/// Requires permission to alter the named keys of each resource.
pub(crate) fn incremental_alter_configs(
    check: &mut RuleContext<'_, IncrementalAlterConfigsResponse>,
    asked: &mut IncrementalAlterConfigsRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.resources,
        |response| &mut response.responses,
        |access, resource| {
            require_alter_configs(
                access,
                resource.resource_type,
                &resource.resource_name,
                resource.configs.iter().map(|config| &config.name),
            )
        },
    );
    Ok(())
}

/// Authorises an AlterReplicaLogDirs request, which needs Alter permission on the cluster.
pub(crate) fn alter_replica_log_dirs(
    check: &mut RuleContext<'_, AlterReplicaLogDirsResponse>,
    asked: &mut AlterReplicaLogDirsRequest,
) -> PermissionResult {
    check.access.require(Alter, Cluster).inspect_err(|denied| {
        let topics: Vec<_> = asked
            .dirs
            .drain(..)
            .flat_map(|directory| directory.topics)
            .collect();
        let results = denied.parts(&topics, check.version);
        check.amend(move |_, answer| answer.results.clone_from(&results));
    })
}

/// Authorises an ElectLeaders request, which requires Alter permission on the cluster.
pub(crate) fn elect_leaders(
    check: &mut RuleContext<'_, ElectLeadersResponse>,
    asked: &mut ElectLeadersRequest,
) -> PermissionResult {
    require_on_cluster::<ElectLeadersRequest>(check.access, Alter).inspect_err(|denied| {
        let results = denied.parts(
            asked.topic_partitions.as_deref().unwrap_or_default(),
            check.version,
        );
        check.amend(move |_, answer| answer.replica_election_results.clone_from(&results));
    })
}

/// Authorises an AlterPartitionReassignments request, which requires Alter permission on the
/// cluster. Brokers also use this API to add a token that marks the remote store as this cluster's.
/// Such a request requires ClusterAction instead.
pub(crate) fn alter_partition_reassignments(
    check: &mut RuleContext<'_, AlterPartitionReassignmentsResponse>,
    asked: &mut AlterPartitionReassignmentsRequest,
) -> PermissionResult {
    let operation = if crate::metadata::store_tokens::decode_request(asked).is_some() {
        ClusterAction
    } else {
        Alter
    };
    require_on_cluster::<AlterPartitionReassignmentsRequest>(check.access, operation).inspect_err(
        |denied| {
            let results = denied.parts(&asked.topics, check.version);
            check.amend(move |_, answer| answer.responses.clone_from(&results));
        },
    )
}

/// Authorises a ListPartitionReassignments request, which needs Describe permission on the cluster.
pub(crate) fn list_partition_reassignments(
    check: &mut RuleContext<'_, ListPartitionReassignmentsResponse>,
    asked: &mut ListPartitionReassignmentsRequest,
) -> PermissionResult {
    require_on_cluster::<ListPartitionReassignmentsRequest>(check.access, Describe).inspect_err(
        |denied| {
            let topics = denied.parts(asked.topics.as_deref().unwrap_or_default(), check.version);
            check.amend(move |_, answer| answer.topics.clone_from(&topics));
        },
    )
}

/// Authorises a DescribeClientQuotas request, which needs DescribeConfigs permission on the
/// cluster.
pub(crate) fn describe_client_quotas(
    check: &mut RuleContext<'_, DescribeClientQuotasResponse>,
    _: &mut DescribeClientQuotasRequest,
) -> PermissionResult {
    let ruling = check
        .access
        .require(DescribeConfigs, Cluster)
        .map_err(Denied::silent);
    ruling.inspect_err(|_| check.amend(|_, answer| answer.entries = None))
}

/// Authorises an AlterClientQuotas request, which needs AlterConfigs permission on the cluster.
pub(crate) fn alter_client_quotas(
    check: &mut RuleContext<'_, AlterClientQuotasResponse>,
    asked: &mut AlterClientQuotasRequest,
) -> PermissionResult {
    check
        .access
        .require(AlterConfigs, Cluster)
        .map_err(Denied::spoken)
        .inspect_err(|denied| {
            let entities: Vec<_> = asked
                .entries
                .iter()
                .map(|entry| denied.parts(&entry.entity, check.version))
                .collect();
            check.amend(move |_, answer| {
                answer
                    .entries
                    .iter_mut()
                    .zip(&entities)
                    .for_each(|(entry, entity)| entry.entity.clone_from(entity));
            });
        })
}

/// Authorises a DescribeUserScramCredentials request, which requires Describe permission on the
/// cluster.
pub(crate) fn describe_user_scram_credentials(
    check: &mut RuleContext<'_, DescribeUserScramCredentialsResponse>,
    asked: &mut DescribeUserScramCredentialsRequest,
) -> PermissionResult {
    check
        .access
        .require(Describe, Cluster)
        .map_err(Denied::silent)
        .inspect_err(|denied| {
            let results = asked
                .users
                .iter()
                .flatten()
                .map(|user| denied.whole(user, check.version))
                .collect();
            check.amend(move |_, answer| answer.results.clone_from(&results));
        })
}

/// Authorises an AlterUserScramCredentials request, which needs Alter permission on the cluster.
pub(crate) fn alter_user_scram_credentials(
    check: &mut RuleContext<'_, AlterUserScramCredentialsResponse>,
    asked: &mut AlterUserScramCredentialsRequest,
) -> PermissionResult {
    require_on_cluster::<AlterUserScramCredentialsRequest>(check.access, Alter).inspect_err(
        |denied| {
            let deleted = asked.deletions.iter().map(|deletion| &deletion.name);
            let users = deleted
                .chain(asked.upsertions.iter().map(|upsertion| &upsertion.name))
                .into_set();
            let results = users
                .into_iter()
                .map(|user| denied.part(user, check.version))
                .collect();
            check.amend(move |_, answer| answer.results.clone_from(&results));
        },
    )
}
