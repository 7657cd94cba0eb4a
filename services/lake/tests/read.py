"""Reads tables through a catalog by PyIceberg, and prints them as one object of JSON.

The arguments are the catalog's properties as JSON, and tables: `NAME`, or `NAME?FILTER`.
"""

import json
import sys

from pyiceberg.catalog import load_catalog
from pyiceberg.io import FileIO


def plain(value: object) -> str:
    return value.decode(errors="backslashreplace") if isinstance(value, bytes) else str(value)


def opens(files: FileIO, url: str) -> bool:
    try:
        with files.new_input(url).open() as file:
            return bool(file.read(1))
    except OSError as error:
        # A team's catalog may keep its metadata to itself.
        if "ACCESS_DENIED" in str(error) or isinstance(error, FileNotFoundError):
            return False
        raise


def main() -> None:
    catalog = load_catalog("lake", **json.loads(sys.argv[1]))
    tables = {asked: catalog.load_table(asked.partition("?")[0]) for asked in sys.argv[2:]}
    names = [".".join(name) for space in catalog.list_namespaces() for name in catalog.list_tables(space)]
    found: dict[str, object] = {"names": names}
    for asked, table in tables.items():
        rows = table.scan(row_filter=asked.partition("?")[2] or "true").to_arrow().to_pylist()
        rows.sort(key=lambda row: (row["_kafka"]["partition"], row["_kafka"]["offset"]))
        opened = [name for name, other in tables.items() if opens(table.io, other.metadata_location)]
        found[asked] = {"rows": rows, "opens": opened}
    json.dump(found, sys.stdout, default=plain)


if __name__ == "__main__":
    main()
