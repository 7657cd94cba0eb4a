"""Random tables under random changes: after capture and sink, the copies equal their source."""

import itertools
import random
import signal

from pipelines import COPY, Database, MariaDb, Pipelines, Postgres, seeds

LARGE = "(SELECT string_agg(md5(g || '{n}'), '') FROM generate_series(1, 300) g)"
VECTOR = "(SELECT array_agg(sin(g + {n})::real) FROM generate_series(1, 1500) g)"
# Each type with its values, of which the first can be a default.
TYPES = {
    "boolean": ["true", "false"],
    "smallint": ["7", "-32768"],
    "int": ["-1", "{n}"],
    "bigint": ["9223372036854775807", "{n}"],
    "real": ["0.5", "{n}.25", "'NaN'"],
    "float8": ["0.1", "123456789.125 + {n}", "'-Infinity'", "5e-324"],
    "numeric(12,2)": ["12.50", "-{n}.01"],
    "numeric": ["1", "{n}.000000000000000000001"],
    "money": ["3::numeric", "(-{n}.56)::numeric"],
    "text": ["'기본'", "'0{n}'", "''", r"E'it''s \\ \"😀\"\n'", LARGE],
    "char(4)": ["'a'", "'NULL'"],
    "bytea": [r"'\x00ff'", f"convert_to({LARGE}, 'UTF8')"],
    "uuid": ["gen_random_uuid()"],
    "jsonb": ["'[]'", "'null'", f"jsonb_build_object('a', {LARGE})"],
    "date": ["current_date", "'0044-03-15 BC'", "'infinity'"],
    "time": ["'24:00'", "'01:02:03.000004'"],
    "timestamp": ["now()", "'1969-12-31 23:59:59.999999'", "'-infinity'"],
    "timestamptz": ["now()", "'1900-01-01 00:00Z'"],
    "bit(10)": ["B'0100000011'"],
    "inet": ["'10.0.0.0/8'"],
    "text[]": ["ARRAY['a,b', NULL, 'NULL']", f"ARRAY[{LARGE}]"],
    "real[]": ["ARRAY[1.5]", VECTOR],
}
WIDER = {"int": "text", "real": "float8", "date": "timestamp", "smallint": "bigint"}
KEYS = {"int": "{n}", "text": "'키{n}'", "uuid": "md5('{n}')::uuid", "date": "date '1969-12-20' + {n}"}
# Every table has these, so that no seed is without them. Both instants are 01:30 in New York.
COMMON = {
    "body": ("text", [LARGE, "'짧다'", "NULL"]),
    "vector": ("real[] NOT NULL", [VECTOR]),
    "at": ("timestamptz DEFAULT now()", ["'2024-11-03 05:30:00.5Z'", "'2024-11-03 06:30:00.5Z'", "NULL"]),
    "amount": ("numeric(12,2)", ["{n}.05", "NULL"]),
    "code": ("int", ["{n}"]),
}
LOCALES = ["de_DE", "ko_KR"]
ZONES = ["UTC", "Asia/Seoul", "America/St_Johns"]


class Table:
    def __init__(self, name: str, draw: random.Random) -> None:
        self.name, self.draw, self.numbers, self.ids = name, draw, itertools.count(1), list[int]()
        self.key, self.columns = draw.choice(list(KEYS)), dict(COMMON)
        for index, kind in enumerate(draw.sample(list(TYPES), 8)):
            rule = draw.choice(["", " NOT NULL", f" DEFAULT {TYPES[kind][0]}"])
            self.columns[f'"열 {index}"'] = (kind + rule, TYPES[kind] + ["NULL"] * (rule != " NOT NULL"))

    def create(self) -> str:
        columns = "".join(f"{name} {kind}, " for name, (kind, _) in self.columns.items())
        generated = "twice numeric GENERATED ALWAYS AS (amount * 2) STORED"
        text = f"CREATE TABLE {self.name} (id int, k {self.key}, {columns}{generated}, PRIMARY KEY (k, id))"
        if self.draw.random() < 0.5:
            return text
        part = "; CREATE TABLE {0}_{1} PARTITION OF {0} FOR VALUES WITH (MODULUS 2, REMAINDER {1})"
        return f"{text} PARTITION BY HASH (id)" + "".join(part.format(self.name, index) for index in (0, 1))

    def value(self, column: str) -> str:
        return self.draw.choice(self.columns[column][1]).format(n=self.draw.randrange(10_000))

    def insert(self) -> str:
        self.ids.append(n := next(self.numbers))
        names, values = ", ".join(self.columns), ", ".join(map(self.value, self.columns))
        return (
            f"INSERT INTO {self.name} (id, k, {names}) VALUES ({n}, {KEYS[self.key].format(n=n)}, {values})"
        )

    def change(self) -> str:
        if (kind := self.draw.random()) < 0.3 or len(self.ids) < 3:
            return self.insert()
        row, column = self.draw.choice(self.ids), self.draw.choice(list(self.columns))
        if kind < 0.8:
            return f"UPDATE {self.name} SET {column} = {self.value(column)} WHERE id % 3 = {row % 3}"
        self.ids.remove(row)
        if kind < 0.9:
            return f"DELETE FROM {self.name} WHERE id = {row}"
        self.ids.append(next(self.numbers))
        return f"UPDATE {self.name} SET id = {self.ids[-1]} WHERE id = {row}"

    def widen(self) -> str:
        narrow = {name: WIDER[kind] for name, (kind, _) in self.columns.items() if kind in WIDER}
        self.columns |= {name: (kind, TYPES[kind][1:2]) for name, kind in narrow.items()}
        return ";".join(f"ALTER TABLE {self.name} ALTER {name} TYPE {kind}" for name, kind in narrow.items())

    def add_column(self) -> str:
        kind = self.draw.choice(["text", "bigint", "timestamp", "date", "boolean", "bytea"])
        self.columns["added"] = (kind, TYPES[kind])
        return f"ALTER TABLE {self.name} ADD added {kind}; {self.insert()}"


class Tables(Pipelines):
    mysql_kind = MariaDb
    seed_count = 2

    def test_the_copies_equal_the_source(self) -> None:
        server, self.mysql = Postgres(self.place, *LOCALES), self.mysql_kind(self.place)
        self.addCleanup(server.stop)
        # Only without a pooler do statements stay prepared.
        self.ports = itertools.cycle([server.pooler(), server.port])
        for draw in seeds(self.seed_count):
            self.source, self.target, self.tables = (
                server.database(),
                server.database(),
                [Table(name, draw) for name in "ab"],
            )
            self.begin(draw)
            self.play(draw)
            self.worker.clear()

    def begin(self, draw: random.Random) -> None:
        locale, name = draw.choice(LOCALES), self.source.name
        for database in (self.source, self.target):
            for setting in (
                f"lc_monetary = '{locale}.UTF-8'",
                f"timezone = '{draw.choice(ZONES)}'",
                "datestyle = German",
            ):
                database.sql(f"ALTER DATABASE {database.name} SET {setting}")
            database.sql(";".join(table.create() for table in self.tables))
        self.source.sql("CREATE TABLE signals (id serial PRIMARY KEY, type text, data text)")
        self.change(draw)
        mode = draw.choice(["initial", "no_data"])
        self.capture(
            self.source,
            {
                "table.include.list": "public.a,public.b",
                "publication.autocreate.mode": draw.choice(["filtered", "all_tables"]),
                "publish.via.partition.root": draw.random() < 0.3,
                "replica.identity.autoset.values": draw.choice(["", "public.b:FULL"]),
                "snapshot.mode": mode,
                "signal.data.collection": "public.signals",
                "incremental.snapshot.chunk.size": 2,
            },
        )
        if mode == "no_data":
            data = '{"data-collections": ["public.[ab]"]}'
            self.source.sql(f"INSERT INTO signals (type, data) VALUES ('execute-snapshot', '{data}')")
        copy = {**COPY, "auto.evolve": True, "db.timezone": draw.choice(ZONES)}
        port = next(self.ports)
        for table in "ab":
            self.worker.put(
                name + table,
                {
                    **Database(port, self.target.name).jdbc("Sink"),
                    **copy,
                    "topics": f"{name}.public.{table}",
                    "table.name.format": table,
                },
            )
        columns = "id int AUTO_INCREMENT PRIMARY KEY, body text, at timestamp(6) NULL, amount decimal(12,2)"
        self.mysql.sql(f"CREATE TABLE shop.{name} ({columns})")
        # No record names these rows.
        self.mysql.sql(
            f"SET sql_mode = NO_AUTO_VALUE_ON_ZERO; INSERT INTO shop.{name} (id) VALUES (-1), (0)"
        )
        self.worker.put(
            name + "m",
            {
                **self.mysql.jdbc("Sink"),
                **copy,
                "topics": f"{name}.public.a",
                "table.name.format": name,
                "pk.fields": "id",
                "fields.whitelist": "body,at,amount",
            },
        )

    def change(self, draw: random.Random) -> None:
        for _ in range(draw.randint(3, 6)):
            self.source.sql(";".join(table.change() for table in self.tables * draw.randint(1, 3)))

    def play(self, draw: random.Random) -> None:
        for step in draw.sample(["kill", "cut", "add", "truncate", "widen"], 5):
            self.change(draw)
            if step == "kill":
                self.worker.stop(signal.SIGKILL)
                self.change(draw)
                self.worker.start()
            elif step == "cut":
                self.source.sql("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots")
            elif step == "add":
                self.source.sql(draw.choice(self.tables).add_column())
            elif step == "truncate":
                self.source.sql("TRUNCATE b")
            else:
                # The same statement before and after, as the sink keeps it prepared.
                self.compare()
                self.source.sql(self.tables[0].insert())
                self.compare()
                self.target.sql(statements := self.tables[0].widen())
                self.source.sql(f"{statements}; {self.tables[0].insert()}")
                self.compare()
        self.source.sql("UPDATE a SET amount = 1")
        self.compare()
        column, value = draw.choice([("amount", "'NaN'"), ("vector", "'{{1},{2}}'")])
        self.source.sql(f"UPDATE a SET {column} = {value}")
        self.worker.shows(self.source.name, "stays FAILED", f"public.a.{column} cannot hold")

    def compare(self) -> None:
        for table in "ab":
            self.becomes(self.source.rows(table), self.target.rows, table)
        query = "SELECT concat_ws(' ', id, md5(body), {}, amount) FROM {} ORDER BY id"
        wanted = [row for (row,) in self.source.sql(query.format("extract(epoch FROM at)", "a"))]
        copied = query.format("unix_timestamp(at)", f"shop.{self.source.name}")
        self.becomes(["-1", "0", *wanted], self.mysql.sql, copied)
