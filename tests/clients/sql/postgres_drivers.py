"""psycopg and asyncpg against the stream `of_python`, at the port that is the argument."""

import asyncio
import datetime
import decimal
import sys
import threading

import asyncpg
import psycopg

PORT = int(sys.argv[1])
COLUMNS = ["b", "i", "l", "f", "m", "s", "y", "d", "t", "ts"]
ROW = (
    True,
    1,
    9007199254740993,
    1.5,
    decimal.Decimal("-12345678901234567890.05"),
    "김's",
    b"\xff\x00",
    datetime.date(1969, 12, 31),
    datetime.time(23, 59),
    datetime.datetime(2024, 2, 29, 1, 2, 3, 450000),
)


def by_psycopg() -> None:
    with psycopg.connect(host="127.0.0.1", port=PORT, prepare_threshold=1) as connection:
        for binary, mark in [(False, "%t"), (True, "%b"), (True, "%b"), (True, "%b")]:
            query = "SELECT * FROM of_python WHERE " + " AND ".join(f"{name} = {mark}" for name in COLUMNS)
            rows = connection.execute(query, ROW, binary=binary).fetchall()
            assert rows == [(*ROW, [1, 2])], rows
        assert connection.execute("SELECT i FROM of_python WHERE s = %s", ["' OR ''='"]).fetchall() == []
        try:
            connection.execute("SELECT nothing FROM of_python")
            raise AssertionError("an unknown column was taken")
        except psycopg.ProgrammingError:
            connection.rollback()
        assert connection.execute("INSERT INTO of_python (i, s) VALUES (%s, %s)", [4, None]).rowcount == 1
        connection.commit()

        # A cancellation that comes before the query has no effect, so it is repeated.
        ended = threading.Event()

        def cancel() -> None:
            while not ended.wait(0.2):
                connection.cancel()

        canceller = threading.Thread(target=cancel)
        canceller.start()
        try:
            connection.execute("SELECT * FROM of_python EMIT CHANGES")
            raise AssertionError("a push query has ended")
        except psycopg.errors.QueryCanceled:
            pass
        finally:
            ended.set()
            canceller.join()
        assert connection.execute("SELECT COUNT(*) FROM of_python").fetchone() == (4,)


async def by_asyncpg() -> None:
    """It declares no types, and sends each parameter in the one that the server has inferred."""
    connection = await asyncpg.connect(host="127.0.0.1", port=PORT, user="any")
    conditions = " AND ".join(f"{name} = ${number + 1}" for number, name in enumerate(COLUMNS))
    rows = await connection.fetch(f"SELECT * FROM of_python WHERE {conditions} LIMIT $11", *ROW, 5)
    assert [tuple(row) for row in rows] == [(*ROW, "[1,2]")], rows
    await connection.close()


by_psycopg()
asyncio.run(by_asyncpg())
