"""Reads a JSON list of statements, and prints the list of the rows for each.

They go to the PostgreSQL whose URL is the argument, or else to DuckDB.
"""

import json
import sys
from typing import Any

import duckdb
import psycopg


def main() -> None:
    connection: Any
    if sys.argv[1:]:
        connection = psycopg.connect(sys.argv[1], autocommit=True, options="-c jit=off -c timezone=UTC")
    else:
        connection = duckdb.connect(config={"threads": 1, "integer_division": True})
    answers: list[object] = []
    for statement in json.load(sys.stdin):
        try:
            result = connection.execute(statement)
            answers.append(result.fetchall() if result.description else [])
        except (duckdb.Error, psycopg.Error) as error:
            answers.append(str(error))
    json.dump(answers, sys.stdout, default=float)


if __name__ == "__main__":
    main()
