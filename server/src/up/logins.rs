//! The parts' users and ACLs on a secured node. Passwords are drawn at each start, and never
//! stored.

use std::process::ExitCode;
use std::time::Duration;

use ottla_broker::security::listeners;
use ottla_client::Target;
use ottla_kafka::admin::{Acl, Operation, ResourceType};
use ottla_kafka::{Admin, Config};
use ottla_link::credentials::jaas_file;
use ottla_link::link::{Dialer, is_refused_login};
use ottla_link::links::wait;
use ottla_node::config::BrokerConfig;
use ottla_node::security::jaas::{self, Module};
use ottla_node::security::{Keys, Mechanism};
use ottla_process::nonce;
use tokio::time::{sleep, timeout};

use super::{PlannedPart, built_in, plan};
use crate::parts::{CONNECT, LAKE, REGISTRY, SQL};
use crate::serve::GivenSettings;
use crate::tools;

const SUPER_USERS: &str = "super.users";
const USER_INFO: &str = "basic.auth.user.info";
/// The longest wait for the brokers to learn a new password. One of them may be stalled.
const PROPAGATION_MAX: Duration = Duration::from_secs(3);
const LOGIN_BACKOFF: Duration = Duration::from_millis(50);

/// The SASL credentials generated for one service of `ottla up`.
#[derive(Clone)]
pub(super) struct Login {
    /// The user name. It includes the node's id, since each node generates its own passwords.
    user: String,
    password: String,
    mechanism: Mechanism,
}

/// Generates the SASL credentials with which the embedded services in `wanted`, such as Connect,
/// log in to `listener`. Services with their own login are skipped. Call it before the node starts,
/// since it may add PLAIN users and super users to this node alone.
pub(super) fn generate_logins(
    node: &BrokerConfig,
    listener: &str,
    wanted: &mut [PlannedPart],
    given: &mut GivenSettings,
) -> Result<(), String> {
    let keys = Keys::of_node(&node.settings).of_listener(listener);
    let enabled = keys
        .list("sasl.enabled.mechanisms")
        .into_iter()
        .filter_map(|name| Mechanism::parse(name).ok());
    // SCRAM is preferred, since all brokers know its users.
    let mechanism = enabled
        .filter(|mechanism| *mechanism != Mechanism::OAuthBearer)
        .min_by_key(|mechanism| *mechanism == Mechanism::Plain);
    if !node.security_protocol(listener).has_sasl() {
        return Ok(());
    }
    let Some(mechanism) = mechanism else {
        return Ok(());
    };

    for wanted in wanted
        .iter_mut()
        .filter(|wanted| !wanted.sets_security_protocol())
    {
        let password = nonce().map_err(|error| format!("no randomness: {error}"))?;
        wanted.login = Some(Login {
            user: format!("ottla-{}-{}", wanted.part.name, node.node_id),
            password,
            mechanism,
        });
    }

    let logins = || wanted.iter().filter_map(|wanted| wanted.login.as_ref());
    if mechanism == Mechanism::Plain {
        listeners::add_plain_users(
            logins()
                .map(|login| (login.user.clone(), login.password.clone()))
                .collect(),
        );
    }

    if allows_everyone(node) {
        let users: String = logins()
            .map(|login| format!(";User:{}", login.user))
            .collect();
        given.settings.push(built_in(
            SUPER_USERS,
            &(node
                .settings
                .text(SUPER_USERS)
                .unwrap_or_default()
                .to_owned()
                + &users),
        ));
    }
    Ok(())
}

/// Tells whether `allow.everyone.if.no.acl.found` is true. In that case, adding one user's ACL on
/// all topics would lock the other users out of them.
fn allows_everyone(node: &BrokerConfig) -> bool {
    node.settings
        .text("allow.everyone.if.no.acl.found")
        .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Gives a service, such as Connect, access to the cluster by creating its generated user and its
/// ACLs. The admin requests use the node's inter-broker login.
pub(super) fn register(node: &BrokerConfig, wanted: &PlannedPart) -> Result<(), String> {
    let Some(Login {
        user,
        password,
        mechanism,
    }) = &wanted.login
    else {
        return Ok(());
    };

    let dialer = listeners::to_brokers(node, &Keys::of_node(&node.settings))?;
    let broker = plan::address(node, &node.inter_broker_listener_name).unwrap_or_default();
    let failed =
        |cause: String| format!("{cause}; the login between brokers needs Alter on the cluster");
    if node.authorizer.is_some() && !allows_everyone(node) {
        let admin = Admin::new(&Config::new(&broker).with_dialer(dialer.clone()))
            .map_err(|error| error.to_string())?;
        let created = wait(admin.create_acls(&acls(wanted, &format!("User:{user}"))));
        created.map_err(|error| failed(format!("its ACLs cannot be added: {error}")))?;
    }

    if *mechanism == Mechanism::Plain {
        return Ok(());
    }

    let options = format!(
        "--bootstrap-server {broker} --alter --user {user} --add-config {}=[password={password}]",
        mechanism.name()
    );
    let options: Vec<String> = options.split(' ').map(str::to_owned).collect();
    if tools::run_with_dialer("kafka-configs", &options, Some(dialer)) != ExitCode::SUCCESS {
        return Err(failed(format!("its user {user} cannot be added")));
    }

    // A lasting failure is the service's to report.
    _ = wait(async { timeout(PROPAGATION_MAX, await_password(wanted)).await });
    Ok(())
}

/// Waits until each reachable broker accepts a service's new password. Brokers apply it a moment
/// after the controller has responded, and a service exits if its login is refused.
async fn await_password(wanted: &PlannedPart) -> Option<()> {
    let dialer = Dialer::of_program(&wanted.keys.below(&wanted.client_key(""))).ok()?;
    let config =
        Config::new(wanted.keys.get(wanted.part.bootstrap_key)?).with_dialer(dialer.clone());
    let cluster = loop {
        match Admin::new(&config).ok()?.describe_cluster().await {
            Ok(cluster) => break cluster,
            Err(_) => sleep(LOGIN_BACKOFF).await,
        }
    };

    for broker in cluster.brokers {
        let target = Target {
            host: broker.host.into(),
            port: broker.port.try_into().ok()?,
        };
        while dialer
            .open(&target)
            .await
            .is_err_and(|error| is_refused_login(&error))
        {
            sleep(LOGIN_BACKOFF).await;
        }
    }
    Some(())
}

/// Returns the ACLs that a service needs. Connect and SQL get access to all topics, since they act
/// for their callers. They check each caller's own permissions first.
fn acls(PlannedPart { part, keys, .. }: &PlannedPart, principal: &str) -> Vec<Acl> {
    use Operation::{All, Create, Describe, DescribeConfigs, Read, Write};
    use ResourceType::{Cluster, Group, Topic, TransactionalId};
    let allow = |operation, kind, name: &str| Acl::allow(principal, operation, kind, name);
    let of_state = |key, default| {
        let topic = keys.get(key).unwrap_or(default);
        let of_topic =
            [Create, Read, Write, DescribeConfigs].map(|operation| allow(operation, Topic, topic));
        of_topic
            .into_iter()
            .chain([allow(Write, TransactionalId, &format!("ottla-{topic}"))])
    };

    // For the ACLs with a host, which a part applies itself.
    let mut acls = vec![allow(Describe, Cluster, "kafka-cluster")];
    match **part {
        REGISTRY => acls.extend(of_state("kafkastore.topic", "_schemas")),
        CONNECT => acls.extend([Topic, Group, TransactionalId].map(|kind| allow(All, kind, "*"))),
        SQL => {
            let own = [
                (Group, "_ottla-sql-"),
                (TransactionalId, "_ottla-sql-"),
                (TransactionalId, "ottla-_ottla-sql-"),
            ];
            acls.extend(own.map(|(kind, prefix)| allow(All, kind, prefix).prefixed()));
            acls.push(allow(All, Topic, "*"));
        }
        LAKE => {
            acls.extend(of_state("storage.topic", "_ottla_lake"));
            acls.extend([
                allow(Read, Topic, "*"),
                allow(DescribeConfigs, Topic, "*"),
                allow(All, Group, keys.get("group.id").unwrap_or("ottla-lake")).prefixed(),
            ]);
        }
        _ => {}
    }
    acls
}

impl Login {
    /// Returns the `sasl.mechanism` and `sasl.jaas.config` properties for this login.
    pub(super) fn client_keys(&self) -> [(&'static str, String); 2] {
        let Self {
            user,
            password,
            mechanism,
        } = self;
        let module = if *mechanism == Mechanism::Plain {
            "plain.PlainLoginModule"
        } else {
            "scram.ScramLoginModule"
        };
        let jaas = format!(
            r#"org.apache.kafka.common.security.{module} required username="{user}" password="{password}";"#
        );
        [
            ("sasl.mechanism", mechanism.name().to_owned()),
            ("sasl.jaas.config", jaas),
        ]
    }

    /// Returns the settings with which a Schema Registry client logs in as this user.
    pub(super) fn registry_keys(&self) -> Vec<(&'static str, String)> {
        vec![(USER_INFO, format!("{}:{}", self.user, self.password))]
    }
}

/// Derives the settings for logging in to the schema registry with the same credentials as the
/// Kafka client configured by `client`. Returns `None` without SASL. It also does for invalid SASL
/// settings, which the service that uses them will reject itself.
pub(super) fn registry_login_settings(client: &Keys) -> Option<Vec<(&'static str, String)>> {
    client
        .get("security.protocol")
        .filter(|protocol| protocol.to_ascii_uppercase().starts_with("SASL"))?;
    let mechanism = Mechanism::parse(client.get("sasl.mechanism")?).ok()?;
    let client = client.within(mechanism.name());
    // The part resolves the placeholders of config providers, so the line is passed on unread.
    if let Some(line) = client.get(jaas::KEY)
        && mechanism != Mechanism::OAuthBearer
    {
        return Some(vec![
            ("basic.auth.credentials.source", "SASL_INHERIT".into()),
            (jaas::KEY, line.into()),
        ]);
    }

    let file = jaas_file().unwrap_or_default();
    let module = Module::find(&client, file.section("KafkaClient"), mechanism)
        .ok()?
        .unwrap_or_default();
    if mechanism != Mechanism::OAuthBearer {
        return Some(vec![(
            USER_INFO,
            format!(
                "{}:{}",
                module.option("username")?,
                module.option("password")?
            ),
        )]);
    }

    let url = client.get("sasl.oauthbearer.token.endpoint.url")?;
    let given = |(name, key, option)| {
        Some((
            name,
            client
                .get(&format!("sasl.oauthbearer.{key}"))
                .or(module.option(option))?
                .to_owned(),
        ))
    };
    let credentials = [
        (
            "bearer.auth.client.id",
            "client.credentials.client.id",
            "clientId",
        ),
        (
            "bearer.auth.client.secret",
            "client.credentials.client.secret",
            "clientSecret",
        ),
        ("bearer.auth.scope", "scope", "scope"),
    ];

    let source = [
        ("bearer.auth.credentials.source", "OAUTHBEARER".into()),
        ("bearer.auth.issuer.endpoint.url", url.into()),
    ];
    Some(
        source
            .into_iter()
            .chain(credentials.into_iter().filter_map(given))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_by_oauth_gets_its_tokens_for_the_registry_from_the_same_provider() {
        let mut client = Keys::default();
        client.read(
            "file",
            "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:token\n\
             sasl.jaas.config=a.OAuthBearerLoginModule required clientId=sql clientSecret=secret;",
        );

        let values = Vec::from_iter(
            registry_login_settings(&client)
                .unwrap()
                .into_iter()
                .map(|(_, value)| value),
        );
        assert_eq!(values, ["OAUTHBEARER", "file:token", "sql", "secret"]);
        client.set("security.protocol", "SSL", "file");
        assert_eq!(registry_login_settings(&client), None);
    }
}
