"""`tpch.py SCALE FOLDER` writes TPC-H's tables and queries, where DuckDB has their extension."""

import sys
from pathlib import Path

import duckdb

scale, folder = sys.argv[1:]
database = duckdb.connect(config={"autoinstall_known_extensions": False})
database.load_extension(str(next(Path(sys.prefix).rglob("tpch.duckdb_extension"))))
database.sql(f"CALL dbgen(sf = {float(scale)})")
for (table,) in database.sql("SHOW TABLES").fetchall():
    database.table(table).write_parquet(f"{folder}/{table}.parquet")
for number, text in database.sql("FROM tpch_queries()").fetchall():
    Path(folder, f"{number}.sql").write_text(text.strip().removesuffix(";"))
