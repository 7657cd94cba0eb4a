"""Types into the prompt of the program that its arguments name, on a terminal of its own."""

import os
import pty
import signal
import sys

PATIENCE_SECONDS = 180


def until(terminal: int, words: bytes) -> None:
    """Reads one byte at a time, so that nothing behind the words is lost."""
    seen = b""
    while not seen.endswith(words):
        byte = os.read(terminal, 1)
        os.write(1, byte)
        seen += byte


def main() -> None:
    child, terminal = pty.fork()
    if child == 0:
        os.execv(sys.argv[1], sys.argv[1:])
    signal.alarm(PATIENCE_SECONDS)
    for prompt, keys, answer in [
        (b"sql> ", b"SELECT n + 1 AS answer\rFROM prompt\t", b"topic`"),
        (b"", b";\r", b"42"),
        (b"sql> ", b"SELECT n FROM `prompted-topic` EMIT CHANGES;\r", b"Waiting"),
        (b"", b"\x03", b"Query terminated"),
        (b"sql> ", b"CREATE SINK CONNECTOR c WITH ('basic.auth.user.info'='a:tulip');\r", b"\n"),
        (b"sql> ", b"exit\r", b""),
    ]:
        until(terminal, prompt)
        os.write(terminal, keys)
        until(terminal, answer)
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))


main()
