//! `ottla user`

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};

use clap::{Args, Parser, Subcommand};
use ottla_auth::scram::{ITERATIONS, Scram};
use ottla_kafka::admin::{Acl, AclFilter, Operation, PatternType, Permission, ResourceType};
use ottla_kafka::protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_kafka::protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use ottla_kafka::{Admin, Destination, ErrorCode, Str};
use ottla_service::command::Command;
use ottla_service::login::read_password;
use ottla_service::terminal::{escape, or_dash, pluralize, table};
use serde_json::{Value, json};

use super::cluster::ClusterOptions;
use super::{Confirmation, Output, Result, message, missing, say};

const PRINCIPAL_PREFIX: &str = "User:";
const MECHANISMS: [Scram; 2] = [Scram::Sha256, Scram::Sha512];

pub(crate) const USER: Command = Command {
    name: "user",
    help: "\
Usage: ottla user add NAME
       ottla user list [--output json]
       ottla user grant NAME PERMISSION... [--prefix]
       ottla user revoke NAME PERMISSION... [--prefix]
       ottla user delete NAME [--yes]

`add` creates a login for SCRAM-SHA-256 and SCRAM-SHA-512, or changes its
password, which it asks for or reads from standard input. `delete` also removes
what the user was granted.

  ottla user add kim
  ottla user grant kim --read orders --group billing --write invoices

PERMISSION is one of these:
  --read TOPIC            Reading the topic. A consumer also needs its --group.
  --group GROUP           Joining the consumer group, and committing its offsets.
  --write TOPIC           Writing to the topic, and creating it.
  --delete TOPIC          Deleting the topic, its records, schemas or lake table.
  --alter TOPIC           Adding partitions, and changing its schemas' rules.
  --transactional-id ID   Transactions under this id.
  --cluster OPERATION     describe: metrics and connectors' states. create: any
                          topic. alter: users, permissions and connectors.

  --prefix                Means all names that begin with the given ones.
  -y, --yes               Deletes without asking on a terminal.
  -b HOST:PORT            A broker. The default is OTTLA_CONFIG's, or localhost.
  --command-config FILE   Client properties, for TLS and an administrator's login.",
    run: |arguments| super::run(&USER, arguments, run),
};

#[derive(Parser)]
#[command(arg_required_else_help = false, disable_help_subcommand = true)]
struct Options {
    #[command(flatten)]
    cluster: ClusterOptions,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    Add {
        #[arg(value_parser = user_name)]
        name: String,
    },
    List(Output),
    Grant(Grant),
    Revoke(Grant),
    Delete {
        #[arg(value_parser = user_name)]
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Args)]
struct Grant {
    #[arg(value_parser = user_name)]
    name: String,
    #[command(flatten)]
    resources: Resources,
    #[arg(long)]
    prefix: bool,
}

#[derive(Args)]
#[group(required = true, multiple = true)]
struct Resources {
    #[arg(long, value_name = "TOPIC", value_parser = literal)]
    read: Vec<String>,
    #[arg(long, value_name = "GROUP", value_parser = literal)]
    group: Vec<String>,
    #[arg(long, value_name = "TOPIC", value_parser = literal)]
    write: Vec<String>,
    #[arg(long, value_name = "TOPIC", value_parser = literal)]
    delete: Vec<String>,
    #[arg(long, value_name = "TOPIC", value_parser = literal)]
    alter: Vec<String>,
    #[arg(long, value_name = "ID", value_parser = literal)]
    transactional_id: Vec<String>,
    #[arg(long, value_name = "OPERATION", value_parser = cluster_operation)]
    cluster: Vec<Operation>,
}

/// One user's credentials and permissions in the cluster.
#[derive(Default)]
struct User {
    mechanisms: Vec<Scram>,
    acls: Vec<Acl>,
}

fn run(Options { cluster, action }: Options) -> Result<()> {
    cluster.read()?.with_admin(async |admin| match action {
        Action::Add { name } => add(admin, &name).await,
        Action::List(output) => list(admin, &output).await,
        Action::Grant(grant) => {
            let acls = grant.acls();
            admin.create_acls(&acls).await.map_err(acl_error)?;
            say(&format!("{} may now {}.", grant.name, permissions(&acls)));
            Ok(())
        }
        Action::Revoke(grant) => revoke(admin, &grant).await,
        Action::Delete { name, confirmation } => delete(admin, &name, &confirmation).await,
    })
}

async fn add(admin: &mut Admin, name: &str) -> Result<()> {
    let exists = logins(admin).await?.contains_key(name);
    let password = read_new_password(name)?;
    // Kafka refuses a request that names a user twice.
    for mechanism in MECHANISMS {
        let salt = ottla_process::nonce().map_err(message)?.into_bytes();
        let iterations = *ITERATIONS.start();
        let credential = ScramCredentialUpsertion {
            name: name.into(),
            mechanism: mechanism as i8,
            iterations,
            salted_password: mechanism
                .salted(password.as_bytes(), &salt, iterations)
                .into(),
            salt: salt.into(),
        };
        alter(
            admin,
            AlterUserScramCredentialsRequest {
                upsertions: vec![credential],
                deletions: Vec::new(),
            },
        )
        .await?;
    }

    say(&if exists {
        format!("Changed the password of {name}.")
    } else {
        format!("Added the user {name}.")
    });
    Ok(())
}

async fn list(admin: &mut Admin, output: &Output) -> Result<()> {
    let mut objects = Vec::new();
    let mut rows = Vec::new();
    for (name, User { mechanisms, acls }) in users(admin).await? {
        let mechanisms: Vec<_> = mechanisms
            .iter()
            .map(|mechanism| mechanism_name(*mechanism))
            .collect();
        if output.is_json() {
            let acls = Value::from_iter(acls.iter().map(acl_json));
            objects.push(json!({"user": name, "mechanisms": mechanisms, "acls": acls}));
        } else {
            let cell = |text: String| or_dash(Some(text).filter(|text| !text.is_empty()));
            rows.push([name, cell(mechanisms.join(",")), cell(permissions(&acls))]);
        }
    }

    output.print(&objects.into(), || {
        if rows.is_empty() {
            "There are no users: `ottla user add NAME` makes one.".to_owned()
        } else {
            table(["USER", "LOGIN", "MAY"], rows)
        }
    });
    Ok(())
}

async fn revoke(admin: &Admin, grant: &Grant) -> Result<()> {
    let mut removed = Vec::new();
    for acl in grant.acls() {
        // The user is to lose the permission from every host.
        let mut filter = AclFilter::from(acl);
        filter.host = None;
        removed.extend(admin.delete_acls(&filter).await.map_err(acl_error)?);
    }

    if removed.is_empty() {
        return Err(format!(
            "{} was granted none of that: see ottla user list",
            grant.name
        ));
    }

    say(&format!(
        "Revoked from {}: {}.",
        grant.name,
        permissions(&removed)
    ));
    Ok(())
}

async fn delete(admin: &mut Admin, name: &str, confirmation: &Confirmation) -> Result<()> {
    let mut users = users(admin).await?;
    let Some(User {
        mechanisms,
        mut acls,
    }) = users.remove(name)
    else {
        return Err(missing("user", name, &Vec::from_iter(users.into_keys())));
    };

    // A denial stays, since the user may still log in by a certificate or another mechanism.
    acls.retain(|acl| acl.permission == Permission::Allow);
    let what = format!("the user {name} and {}", pluralize(acls.len(), "ACL"));
    confirmation.ask(&what)?;

    for mechanism in mechanisms {
        let deletions = vec![ScramCredentialDeletion {
            name: name.into(),
            mechanism: mechanism as i8,
        }];
        alter(
            admin,
            AlterUserScramCredentialsRequest {
                deletions,
                upsertions: Vec::new(),
            },
        )
        .await?;
    }

    for acl in acls {
        admin.delete_acls(&acl.into()).await.map_err(acl_error)?;
    }
    say(&format!("Deleted {what}."));
    Ok(())
}

impl Grant {
    /// Returns the ACLs of the permissions. Read and Write imply Describe.
    fn acls(&self) -> Vec<Acl> {
        let Resources {
            read,
            group,
            write,
            delete,
            alter,
            transactional_id,
            cluster,
        } = &self.resources;
        let wanted = [
            (read, ResourceType::Topic, Operation::Read),
            (group, ResourceType::Group, Operation::Read),
            (write, ResourceType::Topic, Operation::Write),
            (write, ResourceType::Topic, Operation::Create),
            (delete, ResourceType::Topic, Operation::Delete),
            (alter, ResourceType::Topic, Operation::Alter),
            (
                transactional_id,
                ResourceType::TransactionalId,
                Operation::Write,
            ),
        ];

        let principal = format!("{PRINCIPAL_PREFIX}{}", self.name);
        let mut acls = Vec::new();
        for (names, kind, operation) in wanted {
            for name in names {
                let acl = Acl::allow(&principal, operation, kind, name);
                acls.push(if self.prefix { acl.prefixed() } else { acl });
            }
        }
        for operation in cluster {
            let kind = ResourceType::Cluster;
            acls.push(Acl::allow(&principal, *operation, kind, "kafka-cluster"));
        }
        acls
    }
}

/// Lists the users that have a SCRAM login or an ACL.
async fn users(admin: &mut Admin) -> Result<BTreeMap<String, User>> {
    let mut users = logins(admin).await?;
    let acls = match admin.describe_acls(&AclFilter::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        described => described.map_err(message)?,
    };
    for acl in acls {
        if let Some(name) = acl.principal.strip_prefix(PRINCIPAL_PREFIX) {
            users.entry(name.to_owned()).or_default().acls.push(acl);
        }
    }
    Ok(users)
}

/// Lists the users that have a SCRAM login.
async fn logins(admin: &mut Admin) -> Result<BTreeMap<String, User>> {
    // Null also means all, but Apache Kafka then sends no response if it refuses.
    let request = DescribeUserScramCredentialsRequest {
        users: Some(Vec::new()),
    };
    let response = admin
        .call(&Destination::Any, (0, 0), request)
        .await
        .map_err(message)?;
    check(response.error_code, response.error_message.as_ref())?;

    let mut users = BTreeMap::new();
    for result in response.results {
        let is_stored = |mechanism: &Scram| {
            result
                .credential_infos
                .iter()
                .any(|info| info.mechanism == *mechanism as i8)
        };
        let mechanisms = MECHANISMS.into_iter().filter(is_stored).collect();
        users.insert(
            result.user.to_string(),
            User {
                mechanisms,
                acls: Vec::new(),
            },
        );
    }
    Ok(users)
}

async fn alter(admin: &mut Admin, request: AlterUserScramCredentialsRequest) -> Result<()> {
    let response = admin
        .call(&Destination::Any, (0, 0), request)
        .await
        .map_err(message)?;
    response
        .results
        .iter()
        .try_for_each(|result| check(result.error_code, result.error_message.as_ref()))
}

fn check(code: i16, explanation: Option<&Str>) -> Result<()> {
    match ErrorCode::of(code) {
        ErrorCode::None => Ok(()),
        ErrorCode::ClusterAuthorizationFailed => Err(
            "this login may not manage users: give an administrator's with --command-config"
                .to_owned(),
        ),
        code => Err(explanation
            .map_or(code.message(), |explanation| explanation)
            .to_owned()),
    }
}

fn acl_error(error: ottla_kafka::Error) -> String {
    match error.code() {
        Some(ErrorCode::SecurityDisabled) => {
            "the cluster has no authorizer, so everybody may do everything. `ottla certs certs >> server.properties` secures a node for `ottla up server.properties`"
                .to_owned()
        }
        _ => error.to_string(),
    }
}

/// Describes ACLs in words, as in "read topic orders, write topic logs-*".
fn permissions(acls: &[Acl]) -> String {
    let describe = |acl: &Acl| {
        let denial = if acl.permission == Permission::Deny {
            "not "
        } else {
            ""
        };
        let action = format!(
            "{} {}",
            constant(acl.operation),
            constant(acl.resource_type)
        )
        .to_lowercase();
        let rest = if acl.pattern_type == PatternType::Prefixed {
            "*"
        } else {
            ""
        };

        let host = if acl.host == "*" {
            String::new()
        } else {
            format!(" from {}", acl.host)
        };
        format!("{denial}{action} {}{rest}{host}", acl.resource_name)
    };
    Vec::from_iter(acls.iter().map(describe)).join(", ")
}

/// Formats an ACL with the fields of `kafka-acls --list --output json`.
fn acl_json(acl: &Acl) -> Value {
    json!({
        "resource_type": constant(acl.resource_type), "name": acl.resource_name, "pattern_type": constant(acl.pattern_type),
        "host": acl.host, "operation": constant(acl.operation), "permission_type": constant(acl.permission),
    })
}

/// Spells a variant as Kafka does, such as `TRANSACTIONAL_ID`.
fn constant(variant: impl std::fmt::Debug) -> String {
    let mut name = String::new();
    for letter in format!("{variant:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

fn mechanism_name(mechanism: Scram) -> &'static str {
    match mechanism {
        Scram::Sha256 => "SCRAM-SHA-256",
        Scram::Sha512 => "SCRAM-SHA-512",
    }
}

/// Accepts a name that stands for itself. In an ACL, `*` would stand for all.
fn literal(name: &str) -> Result<String> {
    if name.is_empty() {
        Err("a name cannot be empty".to_owned())
    } else if name.ends_with('*') {
        Err("a name is no pattern here: use --prefix, or ottla kafka-acls for all names".to_owned())
    } else {
        Ok(name.to_owned())
    }
}

fn cluster_operation(name: &str) -> Result<Operation> {
    [Operation::Describe, Operation::Create, Operation::Alter]
        .into_iter()
        .find(|operation| constant(operation).eq_ignore_ascii_case(name))
        .ok_or_else(|| "it is describe, create or alter".to_owned())
}

fn user_name(name: &str) -> Result<String> {
    literal(name.strip_prefix(PRINCIPAL_PREFIX).unwrap_or(name))
}

/// Reads a new password. On a terminal it is typed twice.
fn read_new_password(name: &str) -> Result<String> {
    let password = read_password(&format!("Password for {}: ", escape(name)))?;
    if io::stdin().is_terminal() && read_password("Again: ")? != password {
        return Err("the passwords differ, so nothing was changed".to_owned());
    }
    Ok(password)
}
