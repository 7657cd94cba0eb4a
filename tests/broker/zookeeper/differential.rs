//! Every operation, valid and not, to Apache ZooKeeper and to Ottla: the same codes, bodies, events
//! and Stat fields, but for ids and times. Apache's gets Kafka's znodes first.

use ottla_node::zookeeper::jute::Writer;
use ottla_tests::peer::Kind;

use crate::zookeeper::client::Client;
use crate::zookeeper::peer::ZooKeeper;
use crate::zookeeper::script::{describe, request};

/// A line is one request; a server that has ended the connection gets a new session.
const SCRIPT: &str = "\
exists /
children2 /
get /zookeeper
children /zookeeper
acl /
acl /zookeeper/config
set /zookeeper/config x -1
exists /a watch
create /a one open 0
create /a one open 0
create2 /b none open 0
create2 /c empty open 0
get /b
get /c
create /a/b/c x open 0
create a x open 0
create  x open 0
create /x/ x open 0
create //x x open 0
create /./x x open 0
create /x/.. x open 0
create /\u{1} x open 0
create /\u{7f} x open 0
create /\u{e000} x open 0
create /주문 값 open 0
create / x open 0
create /a/n- x open 2
create2 /a/n- x open 2
create /a/ x open 2
create /a/e x open 1
create2 /a/e- x open 3
create /a/e/x x open 0
create /mode x open 7
create /mode x open -1
create /mode x open 5
create /acl x nobody 0
create /acl x world:me:31 0
create /acl x nothing:me:31 0
create /acl x digest:me:31 0
create /acl x ip:999.0.0.1:31 0
create /acl x ip:10.0.0.0/33:31 0
create /acl x auth::31 0
create /acl x world:anyone:31,world:anyone:31,ip:10.0.0.0/8:1 0
acl /acl
container /container x open 4
container /container/x x open 0
ttl /ttl x open 5 10000
ttl /ttl- x open 6 10000
ttl /ttl0 x open 5 0
ttl /ttl1 x open 5 -5
ttl /ttl2 x open 0 5
exists /container
exists /ttl
exists /nowhere
exists nowhere
exists  
get /nowhere
get /a/
children /nowhere
children2 /a
count /
count /a
count /nowhere
ephemerals /
ephemerals /a/e-
ephemerals /b
set /a two 5
set /a two 0
set /a none -1
set /nowhere x -1
set a x -1
get /a
get /a watch
set /a three -1
set /a four -1
children /a watch
get /a/e watch
exists /a/e watch
delete /a/e 7
delete /a/e 0
delete /a/e 0
delete /a -1
delete / -1
delete /zookeeper -1
delete /zookeeper/quota -1
delete nowhere -1
exists /a
check /a 3
check /a 7
check /nowhere -1
sync /a
sync /nowhere
sync x
setacl /b world:anyone:1 5
setacl /b world:anyone:1 0
set /b x -1
delete /b -1
create /b/x x open 0
setacl /b world:anyone:31 -1
acl /b
setacl /nowhere world:anyone:31 -1
setacl /c nobody -1
whoami
auth 0 digest me:secret
auth 0 digest me:secret
whoami
create /mine x auth::31 0
acl /mine
create /seen x digest:me:x:31,world:anyone:1 0
acl /seen
set /seen x -1
setacl /seen world:anyone:1 -1
multi create /m x open 0; set /m y 0; check /m 1; delete /m 1; create2 /m z open 2
multi create /m x open 0; set /m y 5; check /m 1
multi create /m x open 0; create /m x open 0; delete /m -1; set /nowhere x -1
multi check /a 0
multi setacl /a world:anyone:31 -1
reads get /a; children /a; get /nowhere; children /nowhere
reads get /a; set /a x -1
addwatch /w 0
addwatch /w 1
addwatch /w 2
addwatch w 1
create /w x open 0
create /w/x x open 0
create /w/x/y x open 0
set /w/x x -1
delete /w/x/y -1
checkwatches /w 1
checkwatches /w 2
checkwatches /w 3
checkwatches /w 9
removewatches /w 5
removewatches /w 4
removewatches /w 3
get /c watch
checkwatches /c 2
removewatches /c 1
removewatches /c 2
removewatches /c 2
set /c x -1
create /q 123 open 0
create /q/a 45 open 0
create /zookeeper/quota/q none open 0
create /zookeeper/quota/q/zookeeper_limits count=1,bytes=-1 open 0
create /zookeeper/quota/q/zookeeper_stats count=0,bytes=0 open 0
get /zookeeper/quota/q/zookeeper_stats watch
create /q/a/b 1234567 open 0
set /q none -1
get /zookeeper/quota/q/zookeeper_stats
delete /q/a/b -1
exists /zookeeper/quota/q/zookeeper_stats
raw 16 ff ff ff ff 00 00 00 01 31 ff ff ff ff ff ff ff ff ff ff ff ff
ping
raw 1
raw 1 00 00 00 01
raw 3 00 00 00 ff 00
raw 4 7f ff ff ff 00
raw 8 ff ff ff ff 00
raw 14 00
raw 105 00
raw 99
auth 0 digest me:secret
raw 1 00 00 00 05 2f 6e 75 6c 6c ff ff ff ff 00 00 00 01 00 00 00 1f 00 00 00 04 61 75 74 68 ff ff ff ff 00 00 00 00
raw 1 00 00 00 05 2f 6e 75 6c 6c ff ff ff ff 00 00 00 01 00 00 00 1f ff ff ff ff 00 00 00 01 78 00 00 00 00
raw 1 00 00 00 05 2f 6e 75 6c 6c ff ff ff ff 00 00 00 01 00 00 00 1f 00 00 00 05 6f 74 68 65 72 ff ff ff ff 00 00 00 00
raw 1 00 00 00 05 2f 6e 75 6c 6c ff ff ff ff 00 00 00 01 00 00 00 1f 00 00 00 05 77 6f 72 6c 64 ff ff ff ff 00 00 00 00
raw 1 00 00 00 05 2f 6e 75 6c 6c ff ff ff ff 00 00 00 01 00 00 00 1f 00 00 00 06 64 69 67 65 73 74 ff ff ff ff 00 00 00 00
raw 1 00 00 00 05 2f 6e 75 6c 6c ff ff ff ff 00 00 00 01 00 00 00 1f 00 00 00 02 69 70 ff ff ff ff 00 00 00 00
raw 1 00 00 00 05 2f 6e 75 6c 6c ff ff ff ff 00 00 00 02 00 00 00 1f 00 00 00 04 61 75 74 68 ff ff ff ff 00 00 00 1f 00 00 00 04 61 75 74 68 ff ff ff ff 00 00 00 00
raw 1 00 00 00 05 2f 6e 75 6c 6c ff ff ff ff ff ff ff ff 00 00 00 00
acl /null
raw 1 ff ff ff ff ff ff ff ff 00 00 00 01 00 00 00 1f 00 00 00 05 77 6f 72 6c 64 00 00 00 06 61 6e 79 6f 6e 65 00 00 00 00
raw 2 ff ff ff ff ff ff ff ff
raw 3 ff ff ff ff 00
raw 4 ff ff ff ff 00
raw 5 ff ff ff ff ff ff ff ff ff ff ff ff
raw 6 ff ff ff ff
raw 7 ff ff ff ff ff ff ff ff ff ff ff ff
raw 9 ff ff ff ff
raw 18 ff ff ff ff 00 00 00 03
raw 101 00 00 00 00 00 00 00 00 ff ff ff ff 00 00 00 00 00 00 00 00
raw 103 ff ff ff ff
auth 0 nothing x
exists /a/e-0000000004
whoami
";

#[test]
#[ignore = "needs Java and Python"]
fn both_answer_the_same() {
    let servers = [Kind::Kafka, Kind::Ottla].map(ZooKeeper::start);
    let mut clients = servers.each_ref().map(|server| Client::new(server.address));
    let [apache, ottla] = &mut clients;
    for (path, data) in ottla.tree() {
        let mut body = Writer::default();
        body.string(&path).buffer(data.as_deref());
        body.vector([31].into_iter(), |body, perms| {
            _ = body.int(perms).string("world").string("anyone");
        });
        let created = apache.ask(1, std::mem::take(body.int(0)));
        assert_eq!(created.map(|created| created.error), Some(0), "{path}");
    }

    let mut differences = Vec::new();
    for line in SCRIPT.lines() {
        let (op, _) = request(line);
        let mut said = Vec::new();
        for (client, server) in clients.iter_mut().zip(&servers) {
            let answer = client.ask(op, request(line).1);
            said.push(describe(op, answer.as_ref()));
            // A refusal may be followed by the end of the connection.
            let is_over = answer.is_none_or(|answer| {
                answer.error != 0 && client.ask(11, Default::default()).is_none()
            });
            if is_over {
                said.last_mut().expect("just pushed").push_str(" and over");
                *client = Client::new(server.address);
            }
        }

        if said[0] != said[1] {
            differences.push(format!("{line}\n    {}\n    {}", said[0], said[1]));
        }
    }

    assert!(
        differences.is_empty(),
        "Apache ZooKeeper, then Ottla:\n{}",
        differences.join("\n")
    );
}
