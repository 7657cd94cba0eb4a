"""A SQL server beside a broker, as PostgreSQL's clients reach it."""

import signal
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any

import psycopg
import requests
from harness import OTTLA, PATIENCE_S, Node, address, until

# The tasks of a killed server move soon.
SHORT_SESSIONS = tuple(
    f"group.streams.{setting}"
    for setting in (
        "min.session.timeout.ms=5000",
        "session.timeout.ms=6000",
        "min.heartbeat.interval.ms=500",
        "heartbeat.interval.ms=500",
        "initial.rebalance.delay.ms=0",
    )
)

type Rows = Iterable[tuple[Any, ...]]


class SqlServer:
    def __init__(self, node: Node) -> None:
        self.node, self.url, self.listener = node, f"http://{address()}", address()
        lines = [f"bootstrap.servers={node.broker}", f"listeners={self.url}"]
        lines += [f"ottla.sql.postgres.listener={self.listener}", "ottla.sql.postgres.dialect=postgres"]
        self.options = [f"--override={line}" for line in lines]

    def start(self) -> "SqlServer":
        self.process = self.node.place.start(OTTLA, "ksql-server-start", *self.options)
        until("SQL is ready", lambda: requests.get(f"{self.url}/info", timeout=PATIENCE_S).ok)
        return self

    def stop(self, how: int = signal.SIGTERM) -> "SqlServer":
        self.process.send_signal(how)
        self.process.wait(PATIENCE_S)
        return self

    def sql(self, statement: str) -> list[Any]:
        with psycopg.connect(f"postgres://ottla@{self.listener}/ottla", autocommit=True) as session:
            cursor = session.execute(statement)
            return [] if cursor.description is None else list(cursor)

    def ksql(self, statements: str, code: int = 0) -> str:
        return self.node.place.run(OTTLA, "ksql", self.url, "--execute", statements, code=code)


def becomes(found: Callable[[], Rows], wanted: Rows) -> None:
    """Waits until `found` gives the `wanted` rows, in any order."""
    counted, difference = Counter(wanted), ""

    def is_equal() -> bool:
        nonlocal difference
        try:
            rows = Counter(found())
        except psycopg.Error as error:
            difference = str(error)
            return False
        difference = f"surplus {list(rows - counted)[:9]}\nmissing {list(counted - rows)[:9]}"
        return rows == counted

    try:
        until("the rows are right", is_equal)
    except AssertionError as error:
        error.add_note(difference)
        raise
