"""SQLAlchemy against the stream `reflected`, at the port that is the argument."""

import datetime
import sys

import sqlalchemy as sa

engine = sa.create_engine(f"postgresql+psycopg://any@127.0.0.1:{sys.argv[1]}/ottla")
inspector = sa.inspect(engine)
assert "reflected" in inspector.get_table_names()
assert not inspector.has_table("missing") and not inspector.get_view_names()

table = sa.Table("reflected", sa.MetaData(), autoload_with=engine)
types = [str(table.c[name].type) for name in ["l", "m", "s", "ts", "a"]]
assert types == ["BIGINT", "NUMERIC(22, 2)", "TEXT", "TIMESTAMP", "ARRAY"], types

with engine.connect().execution_options(stream_results=True, postgresql_readonly=True) as connection:
    query = sa.select(table.c.a, (table.c.ts - datetime.datetime(2024, 2, 28)).label("age"))
    row = connection.execute(query.where(table.c.i.in_([1, 5]), table.c.s.ilike("%S")).limit(3)).one()
    assert (row.a, row.age) == ([1, 2], datetime.timedelta(1, 3723.45)), row
