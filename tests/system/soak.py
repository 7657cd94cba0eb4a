"""`cargo xtask soak`: the whole product under load and faults, from an upgrade on.

`soak.py MINUTES FOLDER` leaves its logs and samples in the folder. `OTTLA_RELEASED` is the earlier binary.
"""

import contextlib
import itertools
import os
import random
import re
import shutil
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

from harness import PATIENCE_S, folder
from pipelines import Postgres
from soak_churn import Churn
from soak_cluster import AFTER_UPGRADE, Cluster, FullNode, report
from soak_flows import Events, Flow, Orders, Payments, Profiles
from soak_resources import Resources

# In a shorter run the logs have not yet reached their retention.
GROWTH_MINUTES_MIN = 30
# A step that has not succeeded for this long has stopped putting load on the cluster.
IDLE_MINUTES_MAX = 10
# A panic, or a part's exit that the soak has not caused.
CRASH = re.compile(r"panicked|The part \w+ has ended \((?!signal: 9 )")


class Soak:
    def __init__(self, cluster: Cluster, minutes: int, resources: Resources) -> None:
        self.cluster = cluster
        self.minutes = minutes
        self.resources = resources
        self.random = random.Random(int(os.environ.get("OTTLA_TEST_SEED", "0")))
        self.began = time.monotonic()
        self.is_over = threading.Event()
        self.threads = list[threading.Thread]()
        self.flows = list[Flow]()
        self.successes = Counter[str]()
        self.failures = Counter[str]()
        self.problems = list[str]()

    def run(self, server: Postgres) -> None:
        events = Events(self.cluster)
        for flow in (events, Profiles(self.cluster), Payments(self.cluster, server)):
            self.add_flow(flow, may_fail=flow is events)
        self.repeat(events.consume, 2)
        self.repeat(self.sample, 10)
        self.upgrade()
        self.cluster.stop_rolling_permanent_topics()
        self.add_flow(Orders(self.cluster, server))
        for step, pause_s in Churn(self.cluster).pauses_s().items():
            self.repeat(step, pause_s, may_fail=True)
        self.disturb(self.cluster.nodes, self.minutes / 4)
        self.say("a node joins")
        self.cluster.add_node()
        self.disturb(self.cluster.nodes, self.minutes / 2)

        spared, *others = self.cluster.nodes
        spared_since = self.minute()
        spared_processes = spared.processes()
        self.say(f"node {spared.id} is spared from now on")
        self.disturb(others, self.minutes)
        self.stop_load()
        if spared.processes() != spared_processes:
            self.problems.append("a process of the spared node has exited")
        if self.minutes >= GROWTH_MINUTES_MIN:
            self.problems += self.resources.growth(spared, spared_since, self.minutes)
        else:
            self.say(f"growth is not judged in less than {GROWTH_MINUTES_MIN} minutes")
        self.compare_ends()
        self.cluster.await_replicas()
        self.problems += self.crashes()

        events.delete_first_record()
        noticed = next(events.differences(), None)
        assert noticed, "the comparison has overlooked a deleted record"
        self.say(f"with a record deleted on purpose, the comparison fails as it should: {noticed}")

    def add_flow(self, flow: Flow, may_fail: bool = False) -> None:
        self.flows.append(flow)
        self.repeat(flow.write, 1, may_fail)

    def repeat(self, step: Callable[[int], None], pause_s: float, may_fail: bool = False) -> None:
        """Calls a step with rising numbers on a thread of its own, until the load stops."""
        name = step.__qualname__

        def loop() -> None:
            success_minutes = [self.minute()]
            for number in itertools.takewhile(lambda _: not self.is_over.wait(pause_s), itertools.count()):
                try:
                    step(number)
                    self.successes[name] += 1
                    success_minutes.append(self.minute())
                except Exception as error:
                    self.failures[name] += 1
                    self.say(f"{name} has failed: {error!r:.300}")
            if self.failures[name] > (self.successes[name] if may_fail else 0):
                self.problems.append(f"{name} has failed {self.failures[name]} times")
            for start, end in itertools.pairwise([*success_minutes, self.minute()]):
                if end - start > IDLE_MINUTES_MAX:
                    self.problems.append(f"{name} has not succeeded from minute {start:.0f} to {end:.0f}")

        self.threads.append(threading.Thread(target=loop, name=name, daemon=True))
        self.threads[-1].start()

    def sample(self, _: int) -> None:
        for node in self.cluster.nodes:
            self.resources.sample(self.minute(), node)

    def upgrade(self) -> None:
        for change, settings in (("is upgraded", ""), ("gets short expiries", AFTER_UPGRADE)):
            for node in self.cluster.nodes:
                time.sleep(min(self.minutes / 2, 20))
                self.say(f"node {node.id} {change}")
                self.cluster.upgrade(node, settings)

    def disturb(self, nodes: list[FullNode], until_minute: float) -> None:
        """Disturbs one node at a time, which the cluster promises to survive."""
        while self.minute() < until_minute:
            node = self.random.choice(nodes)
            with node.outage():
                self.random.choice([self.kill_node, self.stall_node, self.kill_part])(node)
            time.sleep(self.random.uniform(20, 60))

    def kill_node(self, node: FullNode) -> None:
        seconds = self.random.choice([1, 15, 70])
        self.say(f"node {node.id} is killed for {seconds} s")
        node.signal_all(signal.SIGKILL)
        node.process.wait()
        time.sleep(seconds)
        node.start()

    def stall_node(self, node: FullNode) -> None:
        seconds = self.random.choice([3, 15, 70])
        self.say(f"node {node.id} is stalled for {seconds} s")
        node.signal_all(signal.SIGSTOP)
        time.sleep(seconds)
        node.signal_all(signal.SIGCONT)

    def kill_part(self, node: FullNode) -> None:
        processes = node.processes()
        part = self.random.choice(sorted(processes.keys() - {"node"}))
        self.say(f"{part} of node {node.id} is killed")
        os.kill(processes[part], signal.SIGKILL)

    def stop_load(self) -> None:
        self.is_over.set()
        for thread in self.threads:
            thread.join(2 * PATIENCE_S)
            if thread.is_alive():
                self.problems.append(f"{thread.name} hangs")
            self.say(
                f"{thread.name}: {self.successes[thread.name]} steps, {self.failures[thread.name]} failed"
            )

    def crashes(self) -> Iterator[str]:
        for log in self.cluster.place.path.glob("*.log"):
            yield from (f"{log.name}: {line}" for line in log.read_text().splitlines() if CRASH.search(line))

    def compare_ends(self) -> None:
        end = time.monotonic() + PATIENCE_S
        for flow in self.flows:
            while (differences := list(flow.differences())) and time.monotonic() < end:
                time.sleep(5)
            self.problems += differences
            self.say(f"{type(flow).__name__}: {'; '.join(differences) or 'every end equals its source'}")

    def minute(self) -> float:
        return (time.monotonic() - self.began) / 60

    def say(self, text: str) -> None:
        report(f"minute {self.minute():5.1f}: {text}")


def main(minutes: int, results: Path) -> int:
    with folder() as place, contextlib.ExitStack() as cleanup:
        # PostgreSQL's user may be unable to enter the folder of the results.
        cleanup.callback(shutil.copytree, place.path, results, dirs_exist_ok=True)
        server = Postgres(place)
        cleanup.callback(server.stop)
        cluster = Cluster(place, os.environ["OTTLA_RELEASED"])
        cleanup.callback(cluster.kill)
        soak = Soak(cluster, minutes, Resources(place.path / "resources.csv"))
        cleanup.callback(soak.is_over.set)
        soak.say(f"the cluster runs in {place.path}, which is copied to {results} at the end")
        soak.run(server)
    print("\n".join(f"FAILED: {problem}" for problem in soak.problems) or "The soak has passed.")
    return 1 if soak.problems else 0


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]), Path(sys.argv[2])))
