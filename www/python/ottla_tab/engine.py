"""Lines to and from the playground's engine. `web/playground/src/python/interpreters.rs` lists them."""

import asyncio
import base64
from collections.abc import Callable

import _ottla_worker as worker
from pyodide.ffi import run_sync

WEB_LOOP = asyncio.get_event_loop()
# By the first word of an event.
handlers: dict[str, Callable[..., object]] = {}
# These tell the engine of changes before a wait, a printed line and the exit.
reporters: list[Callable[[], None]] = []


def send(name: str, *words: int | str | bytes) -> None:
    worker.send(" ".join([name, *map(encode, words)]))


def report() -> None:
    for reporter in reporters:
        reporter()


def wait(until_us: int) -> None:
    """Lets the world go on until it has news, or until that time."""
    report()
    send("wait", until_us)
    for line in suspend(worker.receive).split("\n"):
        name, *words = line.split(" ")
        handlers[name](*words)


def suspend(promise: Callable[[], object]) -> str:
    """Only Pyodide's loop settles a promise, and the program may be running its own."""
    own = asyncio.events._get_running_loop()
    asyncio.events._set_running_loop(WEB_LOOP)
    try:
        return str(run_sync(promise()))
    finally:
        asyncio.events._set_running_loop(own)


def encode(word: int | str | bytes) -> str:
    if isinstance(word, int):
        return str(int(word))
    data = word.encode(errors="replace") if isinstance(word, str) else word
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def decode(word: str) -> bytes:
    return base64.urlsafe_b64decode(word + "==")
