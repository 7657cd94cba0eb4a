"""The command `python` in the playground, with an unchanged kafka-python."""

import atexit
import code
import contextlib
import gc
import io
import os
import runpy
import sys
import threading
import traceback
import warnings
from collections.abc import Callable
from typing import NoReturn

from . import clients, engine, event_loop, files, sockets, terminal, threads

sys.dont_write_bytecode = True
threads.install()
sockets.install()
clients.install()
# Nearly every tutorial passes a function as `value_serializer`, which works.
warnings.filterwarnings("ignore", ".*serializer", DeprecationWarning)


def begin(is_piped: str, *words: str) -> None:
    directory, *sys.argv = (engine.decode(word).decode() for word in words)
    terminal.stdin.is_piped = is_piped == "true"
    os.makedirs(directory, exist_ok=True)
    os.chdir(directory)


def run() -> None:
    names = vars(sys.modules["__main__"])
    match sys.argv:
        case ["-V" | "--version"]:
            print("Python", sys.version.split()[0])
        case ["-c", _, *_]:
            exec(sys.argv.pop(1), names)
        case ["-m", module, *_]:
            del sys.argv[0]
            runpy.run_module(module, run_name="__main__", alter_sys=True)
        case [] | ["-", *_] if terminal.stdin.is_piped:
            exec(compile(sys.stdin.read(), "<stdin>", "exec"), names)
        case []:
            code.interact(f"Python {sys.version.split()[0]}", local=names, exitmsg="")
        case [option, *_] if option.startswith("-"):
            sys.exit(f"python {option}: the playground has only FILE, -c, -m, -u and -V")
        case [path, *_]:
            names["__file__"], sys.path[0] = path, os.path.dirname(path)
            # The samples lie above the directory in which the editor makes new files.
            sys.path.insert(1, os.getcwd())
            with open(path, "rb") as file:
                program = compile(file.read(), path, "exec")
            exec(program, names)


def exit_code_of(act: Callable[[], None]) -> int:
    try:
        act()
    except SystemExit as end:
        if isinstance(end.code, int | None):
            return end.code or 0
        print(end.code, file=sys.stderr)
        return 1
    except BaseException as error:
        if isinstance(error, ModuleNotFoundError):
            error.__notes__ = ["The playground has Python's standard library and kafka-python only."]
            if error.name == "confluent_kafka":
                error.__notes__ += ["`pip install confluent-kafka` shows the same lines in kafka-python."]
        told = traceback.TracebackException.from_exception(error)
        told.stack[:] = [frame for frame in told.stack if not frame.filename.startswith(__path__[0])]
        terminal.finish_lines()
        told.print(file=sys.stderr)
        return 130 if isinstance(error, KeyboardInterrupt) else 1
    return 0


def shut_down() -> None:
    vars(threading)["_shutdown"]()
    atexit._run_exitfuncs()
    for file in gc.get_objects() if files.written else []:
        if type(file) in (io.TextIOWrapper, io.BufferedWriter):
            with contextlib.suppress(ValueError):
                file.flush()


def end(status: int) -> NoReturn:
    terminal.finish_lines()
    engine.report()
    files.warn()
    engine.send("exit", status & 255)
    while True:
        engine.wait(threads.NEVER)


def main() -> None:
    terminal.install()
    engine.handlers.update(begin=begin, file=files.receive)
    engine.wait(0)
    files.copy_kafkas()
    files.watch()
    event_loop.install()
    vars(os).update(_exit=end, abort=lambda: end(134))
    status = exit_code_of(run)
    end(exit_code_of(shut_down) or status)
