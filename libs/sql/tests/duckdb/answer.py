"""Reads a JSON list of statements, and prints the list of DuckDB's rows for each."""

import json
import sys

import duckdb


def main() -> None:
    connection = duckdb.connect(config={"threads": 1})
    answers: list[object] = []
    for statement in json.load(sys.stdin):
        try:
            answers.append(connection.execute(statement).fetchall())
        except duckdb.Error as error:
            answers.append(str(error))
    json.dump(answers, sys.stdout, default=float)


if __name__ == "__main__":
    main()
