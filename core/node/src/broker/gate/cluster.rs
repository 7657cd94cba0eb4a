//! The rules of requests about the cluster, and about configurations.

use ottla_base::tree::BTreeSet;
use ottla_protocol::messages::*;
use ottla_protocol::{Request, Str};

use super::{Check, Denied, Ruling};
use crate::authorizer::Access;
use crate::authorizer::Operation::{self, Alter, AlterConfigs, ClusterAction, Describe, DescribeConfigs};
use crate::authorizer::Resource::{self, Cluster, Group, Topic};
use crate::metadata::{ConfigResource, ConfigResourceType};
use crate::security::decides_logins;

/// Returns the authorisation check for an API that requires permission for `operation` on the
/// cluster.
pub fn needs<M: Request>(operation: Operation) -> impl FnOnce(&mut Check<'_, M::Response>, &mut M) -> Ruling {
    move |check, _| check.access.need(operation, Cluster).map_err(Denied::spoken)
}

/// Returns the authorisation check for an API that requires permission for `operation` on the
/// cluster. Its error message names the missing permission, as Kafka's does.
pub fn needs_and_says<M: Request>(
    operation: Operation,
) -> impl FnOnce(&mut Check<'_, M::Response>, &mut M) -> Ruling {
    move |check, _| need::<M>(check.access, operation)
}

/// Requires a permission on the cluster, with an error message that names request `M`.
fn need<M: Request>(access: Access<'_>, operation: Operation) -> Ruling {
    access.need(operation, Cluster).map_err(|denied| {
        denied.saying(format!(
            "Request {} needs {} permission.",
            M::SPEC.name.trim_end_matches("Request"),
            operation.name()
        ))
    })
}

/// Allows the request, and limits the reported authorized operations to the principal's.
pub fn describe_cluster(
    check: &mut Check<'_, DescribeClusterResponse>,
    _: &mut DescribeClusterRequest,
) -> Ruling {
    check.amend(|access, answer| access.narrow(&mut answer.cluster_authorized_operations, Cluster));
    Ok(())
}

/// Requires Describe on the cluster. Before version 3 the refusal is an empty list.
pub fn describe_log_dirs(
    check: &mut Check<'_, DescribeLogDirsResponse>,
    _: &mut DescribeLogDirsRequest,
) -> Ruling {
    check.access.need(Describe, Cluster).inspect_err(|_| check.amend(|_, answer| answer.results.clear()))
}

/// Returns the resource whose ACLs guard a configuration.
fn owner(resource_type: i8, name: &str) -> Resource<'_> {
    match resource_type {
        code if code == ConfigResourceType::Topic.code() => Topic(name),
        code if code == ConfigResourceType::Group.code() => Group(name),
        _ => Cluster,
    }
}

/// Requires DescribeConfigs permission for each resource.
pub fn describe_configs(
    check: &mut Check<'_, DescribeConfigsResponse>,
    asked: &mut DescribeConfigsRequest,
) -> Ruling {
    check.part(
        &mut asked.resources,
        |it| &mut it.results,
        |access, it| {
            access.need(DescribeConfigs, owner(it.resource_type, &it.resource_name)).map_err(Denied::spoken)
        },
    );
    Ok(())
}

/// Requires AlterConfigs permission to change a resource's configuration `keys`. Keys that set a
/// listener's users or certificate authorities would let the client log in as anybody. They
/// therefore also need Alter on the cluster, which already allows changing users and ACLs.
fn may_alter<'a>(
    access: Access<'_>,
    resource_type: i8,
    name: &str,
    mut keys: impl Iterator<Item = &'a Str>,
) -> Ruling {
    access.need(AlterConfigs, owner(resource_type, name)).map_err(Denied::spoken)?;
    let is_broker = resource_type == ConfigResourceType::Broker.code();
    let Some(key) = keys.find(|key| is_broker && decides_logins(key)) else { return Ok(()) };
    access.need(Alter, Cluster).map_err(|denied| {
        denied.saying(format!(
            "{key:.249} decides who may log in: changing it also needs Alter on the cluster."
        ))
    })
}

/// Requires permission to alter each resource, including the broker keys that the request removes
/// by omission.
pub fn alter_configs(check: &mut Check<'_, AlterConfigsResponse>, asked: &mut AlterConfigsRequest) -> Ruling {
    check.part(
        &mut asked.resources,
        |it| &mut it.responses,
        |access, it| {
            // This API removes the keys that it does not name.
            let kind = ConfigResourceType::from_code(it.resource_type)
                .filter(|kind| *kind == ConfigResourceType::Broker);
            let stored =
                kind.map(|kind| access.image.configs.of(&ConfigResource::new(kind, &*it.resource_name)));
            let keys = it
                .configs
                .iter()
                .map(|config| &config.name)
                .chain(stored.iter().flat_map(|stored| stored.keys()));
            may_alter(access, it.resource_type, &it.resource_name, keys)
        },
    );
    Ok(())
}

/// Requires permission to alter the named keys of each resource.
pub fn incremental_alter_configs(
    check: &mut Check<'_, IncrementalAlterConfigsResponse>,
    asked: &mut IncrementalAlterConfigsRequest,
) -> Ruling {
    check.part(
        &mut asked.resources,
        |it| &mut it.responses,
        |access, it| {
            may_alter(
                access,
                it.resource_type,
                &it.resource_name,
                it.configs.iter().map(|config| &config.name),
            )
        },
    );
    Ok(())
}

/// Requires Alter permission on the cluster.
pub fn alter_replica_log_dirs(
    check: &mut Check<'_, AlterReplicaLogDirsResponse>,
    asked: &mut AlterReplicaLogDirsRequest,
) -> Ruling {
    check.access.need(Alter, Cluster).inspect_err(|denied| {
        let topics: Vec<_> = asked.dirs.drain(..).flat_map(|directory| directory.topics).collect();
        let results = denied.parts(&topics, check.version);
        check.amend(move |_, answer| answer.results.clone_from(&results));
    })
}

/// Requires Alter permission on the cluster.
pub fn elect_leaders(check: &mut Check<'_, ElectLeadersResponse>, asked: &mut ElectLeadersRequest) -> Ruling {
    need::<ElectLeadersRequest>(check.access, Alter).inspect_err(|denied| {
        let results = denied.parts(asked.topic_partitions.as_deref().unwrap_or_default(), check.version);
        check.amend(move |_, answer| answer.replica_election_results.clone_from(&results));
    })
}

/// Requires Alter permission on the cluster. Brokers also use this API to add an ownership token
/// for the cluster's remote store; such a request requires ClusterAction instead.
pub fn alter_partition_reassignments(
    check: &mut Check<'_, AlterPartitionReassignmentsResponse>,
    asked: &mut AlterPartitionReassignmentsRequest,
) -> Ruling {
    let operation = if crate::metadata::store_tokens::order(asked).is_some() { ClusterAction } else { Alter };
    need::<AlterPartitionReassignmentsRequest>(check.access, operation).inspect_err(|denied| {
        let results = denied.parts(&asked.topics, check.version);
        check.amend(move |_, answer| answer.responses.clone_from(&results));
    })
}

/// Requires Describe permission on the cluster.
pub fn list_partition_reassignments(
    check: &mut Check<'_, ListPartitionReassignmentsResponse>,
    asked: &mut ListPartitionReassignmentsRequest,
) -> Ruling {
    need::<ListPartitionReassignmentsRequest>(check.access, Describe).inspect_err(|denied| {
        let topics = denied.parts(asked.topics.as_deref().unwrap_or_default(), check.version);
        check.amend(move |_, answer| answer.topics.clone_from(&topics));
    })
}

/// Requires DescribeConfigs permission on the cluster.
pub fn describe_client_quotas(
    check: &mut Check<'_, DescribeClientQuotasResponse>,
    _: &mut DescribeClientQuotasRequest,
) -> Ruling {
    let ruling = check.access.need(DescribeConfigs, Cluster).map_err(Denied::silent);
    ruling.inspect_err(|_| check.amend(|_, answer| answer.entries = None))
}

/// Requires AlterConfigs permission on the cluster.
pub fn alter_client_quotas(
    check: &mut Check<'_, AlterClientQuotasResponse>,
    asked: &mut AlterClientQuotasRequest,
) -> Ruling {
    check.access.need(AlterConfigs, Cluster).map_err(Denied::spoken).inspect_err(|denied| {
        let entities: Vec<_> =
            asked.entries.iter().map(|it| denied.parts(&it.entity, check.version)).collect();
        check.amend(move |_, answer| {
            answer.entries.iter_mut().zip(&entities).for_each(|(it, entity)| it.entity.clone_from(entity));
        });
    })
}

/// Requires Describe permission on the cluster.
pub fn describe_user_scram_credentials(
    check: &mut Check<'_, DescribeUserScramCredentialsResponse>,
    asked: &mut DescribeUserScramCredentialsRequest,
) -> Ruling {
    check.access.need(Describe, Cluster).map_err(Denied::silent).inspect_err(|denied| {
        let results = asked.users.iter().flatten().map(|user| denied.whole(user, check.version)).collect();
        check.amend(move |_, answer| answer.results.clone_from(&results));
    })
}

/// Requires Alter permission on the cluster.
pub fn alter_user_scram_credentials(
    check: &mut Check<'_, AlterUserScramCredentialsResponse>,
    asked: &mut AlterUserScramCredentialsRequest,
) -> Ruling {
    need::<AlterUserScramCredentialsRequest>(check.access, Alter).inspect_err(|denied| {
        let deleted = asked.deletions.iter().map(|it| &it.name);
        let users: BTreeSet<_> = deleted.chain(asked.upsertions.iter().map(|it| &it.name)).collect();
        let results = users.into_iter().map(|user| denied.part(user, check.version)).collect();
        check.amend(move |_, answer| answer.results.clone_from(&results));
    })
}
