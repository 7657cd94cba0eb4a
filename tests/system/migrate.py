"""`ottla migrate` and the mirror between two clusters of Ottla. The oracle is what a consumer reads."""

import json
import random
import re
import signal
import subprocess
import unittest
from collections.abc import Callable

import ottla
import requests
from harness import OTTLA, PATIENCE_S, folder, has, lacks, until
from migrate_harness import AUTHORIZER, Client, Migration
from pipelines import seeds

DAY_MS = 86_400_000
CLEANS = {
    "log.cleaner.backoff.ms": 50,
    "log.retention.check.interval.ms": 200,
    "log.initial.task.delay.ms": 0,
}
COMPACT = ["cleanup.policy=compact", "segment.ms=50", "min.cleanable.dirty.ratio=0"]
DENY = "--deny-principal User:intern --operation Read --topic hr. --resource-pattern-type prefixed"
EARLIEST = "get-offsets --topic t --time earliest"
ALLOW = "--allow-principal User:intern --operation Read --topic"


def register(url: str | None, subject: str, field: str) -> int:
    schema = json.dumps({"type": "record", "name": "R", "fields": [{"name": field, "type": "int"}]})
    return int(requests.post(f"{url}/subjects/{subject}/versions", json={"schema": schema}).json()["id"])


def ends(side: Client) -> list[int]:
    return [int(line.split(":")[-1]) for line in side.tool("get-offsets --topic t").split()]


def bytes_out(cluster: ottla.Cluster, topic: str) -> float:
    metrics = requests.get(cluster.console.replace("/console/", "/metrics")).text
    return sum(map(float, re.findall(rf'brokertopicmetrics_bytesout\w*{{topic="{topic}"}} (.*)', metrics)))


def shows(url: str, word: str) -> None:
    until(f"{url} has {word}", lambda: word in requests.get(url).text)


class TwoClusters(unittest.TestCase):
    def start(self, *parts: str, is_secure: bool = False) -> list[Client]:
        """Only OLD keeps records for ever by default."""
        self.place = self.enterContext(folder())
        users = {name: name for name in ("admin", "reader", "intern") if is_secure}
        overrides = {**CLEANS, **({**AUTHORIZER, "super.users": "User:admin"} if is_secure else {})}
        self.clusters = [
            self.enterContext(ottla.start(parts=parts, users=users, overrides={**overrides, **own}))
            for own in ({"log.retention.ms": -1}, {})
        ]
        return [Client(self.place, it.bootstrap, "admin" if is_secure else "") for it in self.clusters]


class Migrate(TwoClusters):
    def write_transactions(self, side: Client, draw: random.Random) -> None:
        codecs = draw.sample(["none", "gzip", "snappy", "lz4", "zstd"], 2)
        producers = [side.producer(transactional_id=it, compression_type=it) for it in codecs]
        for producer in producers:
            producer.init_transactions(PATIENCE_S)
            producer.list_topics("t", PATIENCE_S)
            producer.begin_transaction()
        for producer in draw.choices(producers, k=12):
            for _ in range(draw.choice([1, 1, 3, 40])):
                value = draw.choice([None, b"", draw.randbytes(9) * draw.choice([1, 9, 5000])])
                headers, at_ms = [("h", None), ("h", b"\xff")], draw.randrange(1, 20_000 * DAY_MS)
                producer.produce("t", value, draw.randbytes(4), headers=headers, timestamp=at_ms)
            producer.flush(PATIENCE_S)
            if draw.random() < 0.6:
                draw.choice([producer.commit_transaction, producer.abort_transaction])(PATIENCE_S)
                producer.begin_transaction()
        for producer in producers:
            producer.commit_transaction(PATIENCE_S)

    def test_records_and_positions_survive_kills_and_three_switches(self) -> None:
        for draw in seeds(1):
            old, new = source, target = self.start()
            old.create("t", partitions=3)
            for options in [], ["--back"], []:
                migration = Migration(old, new, *options)
                self.write_transactions(source, draw)
                for group in "ab":
                    source.commit(group, "t", *(draw.randint(0, end) for end in ends(source)))
                for _ in range(2):
                    with migration.running():
                        self.write_transactions(source, draw)
                source.commit("c", "t", *ends(source))
                migration.complete()
                for group in "-abc":
                    self.assertTrue(source.contents("t", group) == target.contents("t", group), group)
                source, target = target, source
            self.doCleanups()

    def test_records_that_their_topic_would_now_refuse_arrive_unchanged(self) -> None:
        old, new = self.start()
        old.create("stamped-heartbeats", "message.timestamp.type=LogAppendTime")
        old.send("stamped-heartbeats", "ab")
        old.create("odd", "max.message.bytes=5000000")
        old.send("odd", ["x" * 2_000_000], timestamp=DAY_MS)
        old.configure("odd", "max.message.bytes=900", "message.timestamp.before.max.ms=9", COMPACT[0])
        old.send("emptied", "ab")
        old.commit("g", "emptied", 1)
        old.delete_records("emptied", 2)
        old.tool("share-groups --group s --topic emptied --reset-offsets --to-latest --execute")
        Migration(old, new).complete()
        for topic in "stamped-heartbeats", "odd":
            self.assertTrue(old.contents(topic) == new.contents(topic), topic)
        has(new.tool("configs --describe --entity-type topics"), "=LogAppendTime", "=900", "retention.ms=-1")
        has(new.tool("share-groups --group s --describe --offsets"), "emptied")
        self.assertEqual(new.committed_topics("g"), {"emptied"})

    def test_verify_finds_each_difference_and_a_reader_is_enough(self) -> None:
        old, new = self.start(is_secure=True)
        old.send("hr.pay", "abc")
        old.commit("g", "hr.pay", 1)
        reads = "--allow-principal User:reader --operation DescribeConfigs --operation"
        for acl in DENY, f"{ALLOW} *", f"{reads} Read --topic *", f"{reads} Describe --cluster --group *":
            old.tool(f"acls --add {acl}")
        old.tool("configs --alter --user intern --add-config consumer_byte_rate=7000")
        old.tool("configs --alter --group s --add-config share.auto.offset.reset=earliest")
        migration = Migration(Client(self.place, old.bootstrap, "reader"), new)
        has(migration.run("--check"), "Passwords", "store themselves", "no conflict")
        migration.complete()
        has(
            new.tool("configs --describe --user intern") + new.tool("configs --describe --group s"),
            "7000",
            "earliest",
        )
        changes: dict[str, Callable[[], object]] = {
            "lacks the records of hr.pay-0 from offset 3": lambda: old.send("hr.pay", "d"),
            "has segment.ms=9999 in NEW": lambda: new.configure("hr.pay", "segment.ms=9999"),
            "lacks the ACL Deny": lambda: new.tool(f"acls --remove --force {DENY}"),
            "still has the ACL Allow": lambda: old.tool(f"acls --remove --force {ALLOW} *"),
            "another next record": lambda: new.commit("g", "hr.pay", 0),
        }
        for words, change in changes.items():
            change()
            migration.fails_with(words)
        migration.complete()
        new.delete_records("hr.pay", 1)
        migration.fails_with("lacks the record at offset 0")

    def test_a_missed_tombstone_is_found_and_a_deleted_copy_is_made_again(self) -> None:
        old, new = self.start()
        old.create("t", *COMPACT, "delete.retention.ms=1")

        def is_compacted_away(letters: str) -> bool:
            old.send("t", "z", key="other")
            return not set(letters) & set(old.text("t"))

        old.send("t", "a", key="k")
        (migration := Migration(old, new)).complete()
        old.send("t", "bc", key="k")
        until("the key is compacted", lambda: is_compacted_away("ab"))
        migration.complete()
        old.send("t", [None], key="k")
        until("its tombstone is gone", lambda: is_compacted_away("c~"))
        with migration.running():
            migration.fails_with("OLD has deleted the record")
            new.tool("topics --delete --topic t")
            migration.wait_for()
        self.assertEqual(set(new.text("t")), {"z"})

    def test_an_emptied_copy_continues_only_if_no_record_can_be_skipped(self) -> None:
        old, new = self.start()
        for topic in "t", "purged":
            old.send(topic, "ab")
        with (migration := Migration(old, new)).running():
            until("both are copied", lambda: new.text("t") + new.text("purged") == "abab")
        old.send("t", "cd")
        new.send("t", "x")
        new.delete_records("t", 3)
        for side, topic in (old, "t"), (old, "purged"), (new, "purged"):
            side.delete_records(topic, 2)
        has(refusal := migration.run(code=1), "lacks the record at offset 2 of t-0")
        lacks(refusal, "purged")
        new.tool("topics --delete --topic t")
        old.send("purged", "c")
        migration.complete()
        self.assertEqual([new.text("t"), new.text("purged")], ["cd", "c"])

    def test_conflicts_are_refused_before_anything_is_written(self) -> None:
        old, new = self.start(is_secure=True)
        has(Migration(old, old).run(code=1), "the same cluster")
        has(Migration(old, new).run("--back", code=1), "none has passed")
        old.send("t", "a")
        old.tool(f"acls --add {DENY}")
        plain = Client(self.place, self.enterContext(ottla.start()).bootstrap)
        plain.send("t", "b")
        old.create("a.b")
        plain.create("a_b")
        refusal = Migration(old, plain).run(code=1)
        has(refusal, "not copied from OLD", "authorizer.class.name", "a.b cannot be created")
        self.assertEqual(plain.tool("topics --list --exclude-internal").split(), ["a_b", "t"])

        (migration := Migration(old, new)).complete()
        has(Migration(new, old).run(code=1), "Add --back")
        old.send("t", "b")
        has(migration.run("--back", code=1), "has grown in OLD")
        old.tool("topics --delete --topic t")
        old.create("t")
        old.send("t", "xyz")
        has(migration.run(code=1), "not copied from OLD")

    def test_a_run_that_was_left_on_harms_neither_new_nor_the_way_back(self) -> None:
        old, new = self.start()
        old.send("t", "ab")
        old.commit("g", "t", 1)
        forward = self.place.start(*(migration := Migration(old, new)).command)
        migration.wait_for()
        new.send("t", "cd")
        new.commit("g", "t", 3)
        old.delete_records("t", 1)
        old.send("later", "e")
        Migration(old, new, "--topics", "later").wait_for()
        new.send("own", "f")
        with (back := Migration(new, old, "--back")).running():
            back.fails_with("OLD lacks the record at offset 0 of t-0")
            new.delete_records("t", 1)
            back.wait_for()
        self.assertEqual(forward.wait(PATIENCE_S), 1)
        self.assertEqual(
            [new.text("t"), old.text("t"), old.text("t", "g"), old.text("own")], ["bcd", "bcd", "d", "f"]
        )

    def test_cleaning_up_old_after_the_switch_leaves_new_whole(self) -> None:
        old, new = self.start(is_secure=True)
        for topic in "t", "quiet":
            old.send(topic, "abc")
        old.commit("g", "quiet", 1)
        old.tool(f"acls --add {ALLOW} t")
        (migration := Migration(old, new)).complete()
        new.send("t", "d")
        new.tool(f"acls --remove --force {ALLOW} t")
        old.tool("topics --delete --topic t")
        old.delete_records("quiet", 3)
        old.configure("quiet", "retention.ms=1")
        old.send("later", "e")
        with migration.running():
            Migration(old, new, "--topics", "later").wait_for()
        self.assertEqual([new.text("t"), new.text("quiet"), new.text("quiet", "g")], ["abcd", "abc", "bc"])
        lacks(new.tool("acls --list"), "ALLOW")

    def test_deletions_after_a_rehearsal_are_found_and_copied(self) -> None:
        old, new = self.start()
        old.send("t", "ab")
        old.commit("g", "t", 2)
        with (migration := Migration(old, new)).running():
            migration.wait_for()
            old.delete_records("t", 1)
            migration.fails_with("OLD has deleted the records")
            old.tool("consumer-groups --delete --group g")
            old.send("t", "c")
            migration.wait_for()
            until("the group begins anew", lambda: new.text("t", "g") == "bc")

    def test_the_last_verification_reads_only_what_came_since_the_one_before(self) -> None:
        old, new = self.start()
        old.send("t", ["x" * 100_000] * 40)
        with (migration := Migration(old, new)).running():
            until("it is copied", lambda: new.partitions("t") and ends(new) == [40])
        old.send("t", "a")
        has(migration.run("--verify", code=1), "equal so far, in 40 records", "from offset 40 on")
        with migration.running():
            until("the rest is copied", lambda: ends(new) == [41])

        def bytes_read(*options: str) -> float:
            before = bytes_out(self.clusters[0], "t")
            has(migration.run("--verify", *options), "41 records", "You may switch")
            return bytes_out(self.clusters[0], "t") - before

        self.assertLess(bytes_read(), 1_100_000)
        self.assertGreater(bytes_read("--full"), 4_000_000)

    def test_a_verification_goes_on_after_retention_has_overtaken_it(self) -> None:
        old, new = self.start()
        old.create("t", "segment.bytes=1048576")
        for at_ms, count in (DAY_MS, 8), (0, 2):
            old.send("t", ["x" * 900_000] * count, timestamp=at_ms)
        with (migration := Migration(old, new, "--without", "quotas")).running():
            until("it is copied", lambda: new.partitions("t") and ends(new) == [10])
            old.tool("configs --alter --client ottla-migrate --add-config consumer_byte_rate=300000")
        before = bytes_out(self.clusters[0], "t")
        verifying = self.place.start(*migration.command, "--verify")
        until("it reads", lambda: bytes_out(self.clusters[0], "t") > before)
        verifying.send_signal(signal.SIGSTOP)
        for side in old, new:
            side.configure("t", f"retention.ms={DAY_MS}")
        until("both have deleted", lambda: all(":8" in it.tool(EARLIEST) for it in (old, new)))
        old.tool("configs --alter --client ottla-migrate --delete-config consumer_byte_rate")
        verifying.send_signal(signal.SIGCONT)
        self.assertEqual(verifying.wait(PATIENCE_S), 0, self.place.log())

    def test_a_topic_that_cannot_be_copied_is_named_and_stops_no_other(self) -> None:
        old, new = self.start(is_secure=True)
        old.tool("acls --add --allow-principal User:reader --operation All --topic * --group * --cluster")
        for topic in "t", "remade", "unreadable", "undescribed":
            old.send(topic, "a")
        denials = [
            f"--deny-principal User:reader --operation {operation} --topic {topic}"
            for operation, topic in (("Read", "unreadable"), ("DescribeConfigs", "undescribed"))
        ]
        with (migration := Migration(Client(self.place, old.bootstrap, "reader"), new)).running():
            until("it is copied", lambda: new.text("remade") == "a")
            old.tool("topics --delete --topic remade")
            old.create("remade")
            for denial in denials:
                old.tool(f"acls --add {denial}")
            until("they are named", lambda: "Not copied: remade, undescribed, unreadable" in self.place.log())
            old.send("t", "b")
            until("the other goes on", lambda: new.text("t") == "ab")
            has(migration.run("--verify", code=1), "remade-0", "unreadable-0", "undescribed")
            for denial in denials:
                old.tool(f"acls --remove --force {denial}")
            new.tool("topics --delete --topic remade")
            migration.wait_for()

    def test_schemas_keep_their_ids_by_topic_and_by_rest(self) -> None:
        for is_hidden in False, True:
            old, new = self.start("registry")
            ours, theirs = (cluster.registry for cluster in self.clusters)
            if is_hidden:
                old = Client(
                    self.place, old.bootstrap, "", f"schema.registry.url={ours}", "kafkastore.topic=-"
                )
            register(ours, "주문%2Fa", "cents")
            register(ours, "gone", "past")
            register(ours, ":.context:s", "inner")
            requests.delete(f"{ours}/subjects/gone").raise_for_status()
            requests.put(f"{ours}/config/주문%2Fa", json={"compatibility": "FULL"}).raise_for_status()
            register(theirs, "trial", "cups")
            has(Migration(old, new).run(code=1), "has the id 1")
            for query in "", "?permanent=true":
                requests.delete(f"{theirs}/subjects/trial{query}").raise_for_status()
            Migration(old, new).complete()
            for path, word in {"1": "cents", "2": "past", "1?subject=:.context:": "inner"}.items():
                shows(f"{theirs}/schemas/ids/{path}", word)
            shows(f"{theirs}/config/주문%2Fa", "FULL")
            lacks(requests.get(f"{theirs}/subjects").text, "gone")
            self.assertEqual(register(theirs, "later", "fresh"), 3)
            requests.put(f"{theirs}/config/later", json={"compatibility": "NONE"}).raise_for_status()
            Migration(old, new, "--back").complete()
            shows(f"{ours}/schemas/ids/3", "fresh")
            self.assertEqual(register(ours, "later", "next"), 4)


class Mirror(TwoClusters):
    def mirror(self, sides: list[Client], *lines: str) -> subprocess.Popen[bytes]:
        own = ["clusters=old,new", "offset.storage.partitions=1", "status.storage.partitions=1"]
        own += ["replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy"]
        own += ["sync.topic.acls.interval.seconds=1", "emit.heartbeats.enabled=false"]
        for alias, side in zip(["old", "new"], sides, strict=True):
            own += [f"{alias}.{line}" for line in (self.place.path / side.file).read_text().splitlines()]
        (self.place.path / "mm2.properties").write_text("\n".join([*own, *lines]))
        return self.place.start(OTTLA, "connect-mirror-maker", "mm2.properties")

    def exits(self, process: subprocess.Popen[bytes], words: str) -> None:
        self.assertEqual(process.wait(PATIENCE_S), 1)
        has(self.place.log().splitlines()[-1], words)

    def test_it_never_copies_in_a_circle(self) -> None:
        old, new = sides = self.start()
        old.send("t", "ab")
        there = self.mirror(sides, "old->new.enabled=true")
        until("it is copied", lambda: new.text("t") == "ab")
        there.terminate()
        there.wait(PATIENCE_S)
        self.exits(self.mirror(sides, "old->new.enabled=true", "new->old.enabled=true"), "a second time")
        # Java and earlier releases leave only their offsets.
        new.tool("topics --delete --topic mm2-ottla-origins.internal")
        self.exits(self.mirror(sides, "new->old.enabled=true"), "a second time")
        self.assertEqual([old.text("t"), new.text("t")], ["ab", "ab"])

    def test_transforms_hide_no_circle_unless_they_drop_the_copies(self) -> None:
        old, new = sides = self.start()
        kafka = "org.apache.kafka.connect.transforms"

        def both_ways(topic: str, *lines: str) -> subprocess.Popen[bytes]:
            own = ["enabled=true", "refresh.topics.interval.seconds=1", f"topics={topic}", *lines]
            old.send(topic, "a")
            return self.mirror(
                sides, *(f"{flow}.{line}" for flow in ("old->new", "new->old") for line in own)
            )

        mark = [f"transforms.m.type={kafka}.InsertHeader", "transforms.m.header=copy"]
        mark += ["transforms.m.value.literal=yes", "header.converter=SimpleHeaderConverter"]
        strip = [f"transforms.s.type={kafka}.RegexRouter", "transforms.s.regex=(old|new)[.](.*)"]
        strip += ["transforms.s.replacement=$2", "transforms=s"]
        strip += ["replication.policy.class=org.apache.kafka.connect.mirror.DefaultReplicationPolicy"]
        for topic, lines in {"marked": [*mark, "transforms=m"], "stripped": strip}.items():
            self.exits(both_ways(topic, *lines), "a second time")
            self.assertEqual(old.text(topic), "a")
        drop = [f"transforms.d.type={kafka}.Filter", "transforms.d.predicate=p", "predicates=p"]
        drop += [f"predicates.p.type={kafka}.predicates.HasHeaderKey", "predicates.p.name=copy"]
        both_ways("shared", *mark, *drop, "transforms=d,m")
        until("it is copied", lambda: new.text("shared") == "a")
        new.send("shared", "b")
        until("only the new record comes back", lambda: old.text("shared") == "ab")

    def test_it_exits_for_another_schema_and_for_a_failed_task(self) -> None:
        old, new = sides = self.start("registry")
        for cluster, field in zip(self.clusters, ["cents", "cups"], strict=True):
            register(cluster.registry, field, field)
        old.send("t", ["x" * 5000])
        self.exits(self.mirror(sides, "old->new.enabled=true"), "a schema of its own with the id 1")
        small = "producer.override.max.request.size=1000"
        self.exits(self.mirror(sides, "old->new.enabled=true", "topics=t", small), "max.request.size")
        self.assertEqual(new.text("t"), "")

    def test_it_never_widens_a_permission(self) -> None:
        old, new = sides = self.start(is_secure=True)
        old.create("hr.pay")
        for side, acl in (old, DENY), (old, f"{ALLOW} * --topic other"), (new, f"{ALLOW} own"):
            side.tool(f"acls --add {acl}")
        self.mirror(sides, "old->new.enabled=true")
        until("the Allow is copied", lambda: "ALLOW" in new.tool("acls --list --topic hr.pay"))
        lacks(new.tool("acls --list --topic other --resource-pattern-type match"), "ALLOW")
        old.tool(f"acls --remove --force {ALLOW} *")
        until("it is revoked", lambda: "ALLOW" not in new.tool("acls --list --topic hr.pay"))
        has(new.tool("acls --list"), "DENY", "name=own")
        lacks(self.place.log(), "are not copied")
