//! Kafka's ACLs in znodes, and the other znodes that meant something to Kafka 2.

use ottla_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};

use super::harness::{Server, Session};
use crate::config::BrokerConfig;
use crate::config::authorizer::Authorizer;
use crate::config::zookeeper::CHROOT_MARK;
use crate::zookeeper::kafka_tree::{self, Change};
use crate::zookeeper::operations::Draft;
use crate::zookeeper::request::op;
use crate::zookeeper::tree::Tree;

const SALARIES: &str = "/kafka-acl/Topic/salaries";
const DENY: &str = r#"{"principal":"User:*","permissionType":"Deny","operation":"All","host":"*"}"#;
const ALLOW: &str = r#"{"principal":"User:kim","permissionType":"Allow","operation":"DescribeConfigs","host":"10.0.0.1"}"#;

fn acls(entries: &[&str]) -> String {
    format!(r#"{{"version":1,"acls":[{}]}}"#, entries.join(","))
}

/// With the parents that Kafka's tool creates first.
fn start() -> (Server, Session) {
    let mut server = Server::start_as(BrokerConfig {
        ottla_zookeeper_listeners: vec!["127.0.0.1:2181".to_owned()],
        authorizer: Some(Authorizer {
            super_users: vec!["User:ANONYMOUS".into()],
            allows_everyone: false,
        }),
        ..BrokerConfig::default()
    });
    let session = server.session();
    let extended = [
        "/kafka-acl-extended",
        "/kafka-acl-extended/prefixed",
        "/kafka-acl-extended/prefixed/Group",
    ];
    for path in ["/kafka-acl", "/kafka-acl/Topic", "/kafka-acl/Cluster"]
        .into_iter()
        .chain(extended)
    {
        server.write(session, path, "").unwrap();
    }
    (server, session)
}

/// Resource type, pattern type, name, principal, operation and permission type of all entries.
fn in_force(server: &Server) -> Vec<String> {
    let entries = server.node.published.image.acls.values().map(|acl| {
        let name = &acl.resource_name;
        let principal = &acl.principal;
        let operation = acl.operation;
        let permission = acl.permission_type;
        format!(
            "{} {} {name} {principal} {operation} {permission}",
            acl.resource_type, acl.pattern_type
        )
    });
    let mut entries: Vec<String> = entries.collect();
    entries.sort();
    entries
}

#[test]
fn entries_are_added_replaced_and_removed_by_their_znode() {
    let (mut server, session) = start();
    server.write(session, SALARIES, &acls(&[DENY])).unwrap();
    server
        .write(
            session,
            "/kafka-acl-extended/prefixed/Group/app-",
            &acls(&[DENY]),
        )
        .unwrap();
    assert_eq!(
        in_force(&server),
        ["2 3 salaries User:* 2 2", "3 4 app- User:* 2 2"]
    );

    server
        .delete(session, "/kafka-acl-extended/prefixed/Group/app-")
        .unwrap();

    server
        .set(session, SALARIES, acls(&[ALLOW, DENY]).as_bytes(), 0)
        .unwrap();
    assert_eq!(
        server.get(session, SALARIES).unwrap(),
        acls(&[DENY, ALLOW]).as_bytes()
    );
    assert_eq!(
        server.set(session, SALARIES, acls(&[]).as_bytes(), 0),
        Err(-103)
    );

    server
        .set(session, SALARIES, acls(&[ALLOW]).as_bytes(), 1)
        .unwrap();
    assert_eq!(in_force(&server), ["2 3 salaries User:kim 10 3"]);
    server.delete(session, SALARIES).unwrap();
    assert_eq!(
        (
            in_force(&server).len(),
            server.exists(session, SALARIES, false)
        ),
        (0, false)
    );
}

#[test]
fn entries_of_the_admin_api_show_as_znodes_also_below_a_chroot() {
    let (mut server, session) = start();
    server.write(session, CHROOT_MARK, "/kafka").unwrap();
    let creation = |(name, resource_pattern_type): (&'static str, i8)| AclCreation {
        resource_type: 5,
        resource_name: name.into(),
        resource_pattern_type,
        principal: "User:*".into(),
        host: "*".into(),
        operation: 2,
        permission_type: 2,
    };
    let creations = [("*", 3), ("tx", 3), ("t", 4), ("a/b", 3), ("..", 3)]
        .map(creation)
        .into();
    server
        .ask_broker(3, &CreateAclsRequest { creations })
        .unwrap();
    assert_eq!(
        server.children(session, "/kafka/kafka-acl/TransactionalId"),
        ["*", "tx"]
    );

    for path in [
        "/kafka/kafka-acl/TransactionalId/*",
        "/kafka/kafka-acl-extended/prefixed/TransactionalId/t",
    ] {
        assert_eq!(server.get(session, path).unwrap(), acls(&[DENY]).as_bytes());
    }

    server
        .delete(session, "/kafka/kafka-acl/TransactionalId/tx")
        .unwrap();
    assert_eq!(
        in_force(&server).len(),
        4,
        "the wildcard and the prefix stay"
    );

    let mut server = server.restart();
    let session = server.session();
    assert_eq!(
        server.children(session, "/kafka-acl/TransactionalId"),
        ["*"]
    );
    assert!(server.exists(session, "/kafka-acl/Topic", false));
    assert!(!server.exists(session, kafka_tree::UNAPPLIED, false));
}

#[test]
fn an_entry_that_would_not_hold_is_refused() {
    let (mut server, session) = start();
    let valid = acls(&[DENY]);
    for (path, data, code) in [
        (SALARIES, "nothing".to_owned(), -8),
        (SALARIES, valid.replace(":1,", ":2,"), -8),
        (SALARIES, acls(&[ALLOW, &DENY.replace("User:*", "kim")]), -8),
        (SALARIES, acls(&[ALLOW, &DENY.replace("All", "Any")]), -8),
        ("/kafka-acl/Cluster/other", valid.clone(), -8),
        ("/kafka-acl/topic", String::new(), -102),
        ("/kafka-acl/Group", valid.clone(), -102),
        ("/kafka-acl-extended/literal", String::new(), -102),
    ] {
        assert_eq!(
            server.write(session, path, &data),
            Err(code),
            "{path} {data}"
        );
    }

    let mut create = |op, mode, (scheme, id)| {
        server.ask(session, op, |frame| {
            if op == op::MULTI {
                frame.int(op::CREATE).boolean(false).int(-1);
            }
            frame.string(SALARIES).buffer(Some(valid.as_bytes()));
            frame.int(1).int(31).string(scheme).string(id).int(mode);
            if op == op::MULTI {
                frame.int(-1).boolean(true).int(-1);
            }
        })
    };

    let everybody = ("world", "anyone");
    assert_eq!(create(op::CREATE, 1, everybody), Err(-8), "ephemeral");
    assert_eq!(create(op::CREATE, 2, everybody), Err(-8), "sequential");
    assert_eq!(create(op::CREATE, 0, ("ip", "10.0.0.1")), Err(-114));
    assert_eq!(create(op::MULTI, 0, everybody), Err(-6));
    assert_eq!(
        (
            in_force(&server).len(),
            server.exists(session, SALARIES, false)
        ),
        (0, false)
    );
}

#[test]
fn limits_of_addresses_hold() {
    let (mut server, session) = start();
    let limit = r#"{"version":1,"config":{"connection_creation_rate":"5"}}"#;
    server.write(session, "/config/ips", "").unwrap();
    for path in ["/config/ips/10.0.0.1", "/config/ips/<default>"] {
        server.write(session, path, limit).unwrap();
        assert_eq!(server.get(session, path).unwrap(), limit.as_bytes());
    }

    assert_eq!(
        server.write(session, "/config/ips/no-address", limit),
        Err(-8)
    );
    server
        .set(
            session,
            "/config/ips/<default>",
            br#"{"version":1,"config":{}}"#,
            -1,
        )
        .unwrap();
    assert_eq!(server.node.published.image.client_quotas.entities.size(), 1);
}

#[test]
fn znodes_of_brokers_are_refused_and_those_of_applications_are_not() {
    let (mut server, session) = start();
    for parent in ["/delegation_token", "/delegation_token/tokens"] {
        server.write(session, parent, "").unwrap();
    }
    for path in [
        "/delegation_token/tokens/id",
        "/feature",
        "/isr_change_notification/isr_change_1",
        "/latest_producer_id_block",
        "/log_dir_event_notification/log_dir_event_1",
        "/zookeeper/kafka_mirror",
    ] {
        assert_eq!(server.write(session, path, "{}"), Err(-102), "{path}");
    }

    let encoded = r#"{"version":1,"config":{"listener.name.a.ssl.key.password":"salt:a,encryptedPassword:b"}}"#;
    assert_eq!(server.write(session, "/config/brokers/1", encoded), Err(-8));
    let moving = r#"{"version":2,"partitions":{"0":[1]},"adding_replicas":{"0":[1]}}"#;
    assert_eq!(server.write(session, "/brokers/topics/t", moving), Err(-8));
    for path in [
        "/config/application",
        "/admin/mine",
        "/features",
        "/kafka-acl-changes",
    ] {
        server.write(session, path, "{}").unwrap();
    }
}

#[test]
fn entries_that_an_earlier_release_has_stored_are_set_aside() {
    let (mut server, session) = start();
    server
        .write(session, "/kafka-acl/Topic/other", &acls(&[ALLOW]))
        .unwrap();
    let stored = [
        SALARIES,
        "/kafka-acl/Topic/other",
        "/config/ips/10.0.0.1",
        "/delegation_token/tokens/id",
    ];
    let mut draft = Draft::new(&Tree::default(), 1, 0);
    for path in stored.into_iter().chain(["/feature/of-an-application"]) {
        draft.mirror(Change::Put {
            path: path.to_owned(),
            data: path.into(),
        });
    }

    let data =
        |draft: &Draft, path: &str| draft.tree().get(path).and_then(|znode| znode.data.clone());
    // The second round must not take the mirrored znode for a stored one.
    for _ in 0..2 {
        for change in
            kafka_tree::everything(draft.tree(), &server.node.published, Default::default())
        {
            draft.mirror(change);
        }

        assert!(draft.tree().children("/kafka-acl/Topic").eq(["other"]));
        assert_eq!(
            data(&draft, "/kafka-acl/Topic/other").unwrap(),
            acls(&[ALLOW])
        );
        assert_eq!(draft.tree().children("/config/ips").count(), 0);

        for path in stored {
            assert_eq!(
                data(&draft, &format!("{}{path}", kafka_tree::UNAPPLIED)).unwrap(),
                path
            );
        }
        assert!(data(&draft, "/feature/of-an-application").is_some());
    }
}
