"""The terminal's files are copied in at the start, and the program's changes are copied back."""

import contextlib
import os
import sys
from pathlib import Path
from typing import Any

from . import engine

KAFKA = Path("/opt/kafka")

# The files that the shell finds by the names of these copies.
originals: dict[Path, Path] = {}
# The files that the program has opened for writing, with the bytes that the engine was last told.
written: dict[Path, bytes | None] = {}


def receive(path: str, text: str) -> None:
    file = Path(engine.decode(path).decode())
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(engine.decode(text))
    except OSError as error:
        # One file that has a directory's name must not keep every program from starting.
        engine.send("err", f"python: {file} is left out: {error.strerror}")


def copy_kafkas() -> None:
    """Where a terminal begins, the shell also reaches the files of Kafka's directory."""
    if Path.cwd() not in (KAFKA / "bin", Path("/")):
        return
    for folder in (KAFKA, KAFKA / "config"):
        for file in list(folder.rglob("*")):
            copy = file.relative_to(folder).absolute()
            if file.is_file() and not file.is_relative_to(KAFKA / "bin") and not copy.exists():
                with contextlib.suppress(OSError):
                    copy.parent.mkdir(parents=True, exist_ok=True)
                    copy.write_bytes(file.read_bytes())
                    originals[copy] = file


def audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in ("os.rename", "os.remove", "sqlite3.connect") or (
        event == "open" and arguments[2] & (os.O_WRONLY | os.O_RDWR)
    ):
        named = arguments[: 2 if event == "os.rename" else 1]
        paths = [Path(os.path.abspath(os.fsdecode(it))) for it in named if not isinstance(it, int)]
        inner = [it.relative_to(paths[0]) for it in paths[0].rglob("*")] if event == "os.rename" else []
        for path in [*paths, *(folder / it for folder in paths for it in inner)]:
            written.setdefault(path)


def report() -> None:
    for path, before in list(written.items()):
        if path.is_dir():
            del written[path]
        elif not path.is_file():
            del written[path]
            engine.send("remove", str(originals.get(path, path)))
        elif (now := path.read_bytes()) != before and is_text(now):
            kept = len(before) if before and before.endswith(b"\n") and now.startswith(before) else 0
            written[path] = now
            engine.send("write", str(originals.get(path, path)), now[kept:], kept > 0)


def is_text(content: bytes) -> bool:
    return content.decode(errors="replace").encode() == content


def warn() -> None:
    for path in written:
        if not is_text(path.read_bytes()):
            engine.send("err", f"python: {path} is not saved: the playground keeps only text in UTF-8")


def watch() -> None:
    sys.addaudithook(audit)
    engine.reporters.append(report)
