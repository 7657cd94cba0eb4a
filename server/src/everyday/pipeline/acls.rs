//! `acls.csv`

use std::collections::BTreeSet;
use std::fmt::Debug;

use ottla_kafka::ErrorCode;
use ottla_kafka::admin::{Acl, AclFilter, Operation, PatternType, Permission, ResourceType};

use super::Step;
use super::folder::{Folder, Settings, Texts, table};
use super::services::{Connection, Progress, START_MAX, until};
use crate::everyday::{Result, message};
use crate::parts::PARTS;

const FILE: &str = "acls.csv";
const COLUMNS: [&str; 7] = [
    "principal",
    "permission",
    "operation",
    "resource_type",
    "resource_name",
    "pattern_type",
    "host",
];

pub(super) fn read(folder: &Folder) -> Result<Vec<Acl>> {
    let mut acls = BTreeSet::new();
    for file in folder.files(FILE) {
        for row in file.rows(&COLUMNS)? {
            acls.insert(parse(&row)?);
        }
    }
    Ok(acls.into_iter().collect())
}

fn parse(row: &Settings) -> Result<Acl> {
    use {Operation as Op, ResourceType as Kind};
    let operations = [
        Op::All,
        Op::Read,
        Op::Write,
        Op::Create,
        Op::Delete,
        Op::Alter,
        Op::Describe,
        Op::ClusterAction,
        Op::DescribeConfigs,
        Op::AlterConfigs,
        Op::IdempotentWrite,
        Op::CreateTokens,
        Op::DescribeTokens,
        Op::TwoPhaseCommit,
    ];
    let kinds = [
        Kind::Topic,
        Kind::Group,
        Kind::Cluster,
        Kind::TransactionalId,
        Kind::DelegationToken,
        Kind::User,
    ];

    let principal = row.require("principal")?;
    if !principal.contains(':') {
        return Err(row.blame("principal", format!("is User:{principal} meant?")));
    }
    let kind = choose(row, "resource_type", &kinds)?;
    let name = row.require("resource_name")?;
    if kind == Kind::Cluster && name != "kafka-cluster" {
        return Err(row.blame("resource_name", "the cluster's is kafka-cluster"));
    }

    let mut acl = Acl::allow(
        principal,
        choose(row, "operation", &operations)?,
        kind,
        name,
    );
    acl.permission = choose(row, "permission", &[Permission::Allow, Permission::Deny])?;
    if row.get("pattern_type").is_some() {
        acl.pattern_type = choose(
            row,
            "pattern_type",
            &[PatternType::Literal, PatternType::Prefixed],
        )?;
    }
    acl.host = row.get("host").unwrap_or("*").to_owned();
    Ok(acl)
}

/// Finds a cell among `choices`. Kafka's tools print them in capitals, with underscores.
fn choose<T: Copy + Debug>(row: &Settings, column: &str, choices: &[T]) -> Result<T> {
    let cell = row.require(column)?.replace('_', "");
    let found = choices
        .iter()
        .find(|choice| format!("{choice:?}").eq_ignore_ascii_case(&cell));
    found
        .copied()
        .ok_or_else(|| row.blame(column, format!("it is one of {choices:?}")))
}

pub(super) fn plan<'a>(wanted: &[Acl], connection: &'a Connection) -> Result<Vec<Step<'a>>> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let existing = fetch(connection)?.ok_or(format!("{FILE}: the cluster has no authorizer"))?;

    let mut missing = Vec::from_iter(wanted.iter().filter(|acl| !existing.contains(acl)).cloned());
    if missing.is_empty() {
        return Ok(Vec::new());
    }
    // One request adds them all, since a resource's first ACL may lock everybody else out.
    missing.sort_by_key(row);
    let lines = missing
        .iter()
        .map(|acl| format!("\n    {}", row(acl).join(" ")));
    let summary = format!("Add these ACLs:{}", String::from_iter(lines));
    let add = move || {
        connection.with_admin(async |admin| admin.create_acls(&missing).await.map_err(message))?;
        until(START_MAX, || {
            let known = fetch(connection)?.unwrap_or_default();
            Ok(if missing.iter().all(|acl| known.contains(acl)) {
                Progress::Done(())
            } else {
                Progress::Waiting("the brokers do not know the ACLs yet".to_owned())
            })
        })
    };
    Ok(vec![Step::new(summary, add)])
}

pub(super) fn export(connection: &Connection, texts: &mut Texts) -> Result<()> {
    let acls = fetch(connection)?.unwrap_or_default();
    let rows = Vec::from_iter(
        acls.iter()
            .filter(|acl| !is_of_service(&acl.principal))
            .map(row),
    );
    if !rows.is_empty() {
        texts.insert(FILE.to_owned(), table(COLUMNS, rows));
    }
    Ok(())
}

/// Returns all ACLs, or `None` if the cluster has no authorizer.
fn fetch(connection: &Connection) -> Result<Option<BTreeSet<Acl>>> {
    connection.with_admin(
        async |admin| match admin.describe_acls(&AclFilter::default()).await {
            Ok(acls) => Ok(Some(acls.into_iter().collect())),
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
            Err(error) => Err(format!("the ACLs cannot be listed: {error}")),
        },
    )
}

fn row(acl: &Acl) -> [String; 7] {
    [
        acl.principal.clone(),
        format!("{:?}", acl.permission),
        format!("{:?}", acl.operation),
        format!("{:?}", acl.resource_type),
        acl.resource_name.clone(),
        format!("{:?}", acl.pattern_type),
        acl.host.clone(),
    ]
}

/// Tells whether `ottla up` has made this user for one of its services.
fn is_of_service(principal: &str) -> bool {
    let parts = principal
        .strip_prefix("User:ottla-")
        .and_then(|rest| rest.rsplit_once('-'));
    parts.is_some_and(|(service, node)| {
        PARTS.iter().any(|it| it.name == service) && node.parse::<u32>().is_ok()
    })
}
