"""The JDBC connectors copy exactly from and to MariaDB. `mysql_copies` repeats this on MySQL."""

import subprocess

from harness import lacks
from pipelines import PLAIN_JSON, MariaDb, send
from polls import INSERT, MODES, Polling

UPSERT = {"insert.mode": "upsert", "pk.mode": "record_value", "pk.fields": "id"}


class Copies(Polling):
    mysql_kind = MariaDb
    mysql: MariaDb

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.mysql = cls.mysql_kind(cls.place)

    def test_no_two_keys_are_merged(self) -> None:
        send(self.node, "keys", ['{"id":"a","v":1}', '{"id":"a ","v":2}', '{"id":"a","v":3}'])
        config = {**self.mysql.jdbc("Sink"), **PLAIN_JSON, **UPSERT, "auto.create": True}
        self.worker.put("keys", {**config, "topics": "keys"})
        self.becomes([{"kafka_offset": 3}], self.worker.offsets, "keys")
        self.mysql.sql("ALTER TABLE shop.keys ADD UNIQUE (v)")
        send(self.node, "keys", ['{"id":"b","v":2}'])
        self.worker.shows("keys", "FAILED", "unique values")
        self.assertEqual(self.mysql.sql("SELECT v, id FROM shop.keys ORDER BY id"), ["3\ta", "2\ta "])

    def test_a_polled_copy_has_the_same_instants_and_local_times(self) -> None:
        # The last two are both 01:30 in New York.
        seconds = [1700000000, 1720000000, 1730611800, 1730615400]
        rows = ", ".join(f"({it}, FROM_UNIXTIME({it}.5), '2024-03-10 02:30')" for it in seconds)
        self.mysql.sql(f"""USE shop; SET time_zone = '+00:00';
            CREATE TABLE times (id int PRIMARY KEY, at timestamp(3) NOT NULL, local datetime);
            CREATE TABLE copied LIKE times; INSERT INTO times VALUES {rows};
            INSERT INTO times VALUES (0, '2000-01-01', NULL);
            INSERT INTO copied SELECT * FROM times LIMIT 1""")
        polled = {"mode": "timestamp", "timestamp.column.name": "at", "query": "SELECT * FROM times WHERE id"}
        self.worker.put("from", {**self.mysql.jdbc("Source"), **polled, "topic.prefix": "copied"})
        self.worker.put("to", {**self.mysql.jdbc("Sink"), **UPSERT, "topics": "copied"})

        query = "SELECT id, UNIX_TIMESTAMP(at), local FROM shop.{} ORDER BY id"
        self.becomes(self.mysql.sql(query.format("times")), self.mysql.sql, query.format("copied"))
        lacks(self.worker.status("from") + self.worker.status("to"), "warnings")

    def test_years_and_bits_are_copied_and_a_decimal_keeps_its_scale(self) -> None:
        self.mysql.sql("""USE shop;
            CREATE TABLE films (id int PRIMARY KEY, made year, flags bit(8), price decimal(9,1));
            CREATE TABLE to_films (id int PRIMARY KEY, made year, flags bit(8), price decimal(5,2));
            INSERT INTO films VALUES (1, 2006, 129, 100000.5);
            INSERT INTO to_films VALUES (2, 1999, 1, 1.25)""")
        polled = {"mode": "bulk", "table.whitelist": "films", "topic.prefix": "to_"}
        self.worker.put("films", {**self.mysql.jdbc("Source"), **polled})
        sink = {**self.mysql.jdbc("Sink"), **UPSERT, "topics": "to_films", "auto.evolve": True}
        self.worker.put("to_films", sink)

        query = "SELECT made, flags + 0, price FROM shop.to_films ORDER BY id"
        self.becomes(["2006\t129\t100000.50", "1999\t1\t1.25"], self.mysql.sql, query)

    def test_a_table_is_read_up_to_its_first_uncommitted_row(self) -> None:
        mysql = self.mysql
        mysql.sql(f"""USE shop; CREATE TABLE a (id serial, at datetime(6) NOT NULL DEFAULT now(6),
                stamp timestamp(6) NOT NULL DEFAULT now(6)); {INSERT}
            CREATE USER poller@localhost; GRANT SELECT ON a TO poller@localhost""")
        with subprocess.Popen([*mysql.client(), "shop"], stdin=subprocess.PIPE, text=True) as session:
            print(f"BEGIN; {INSERT}", file=session.stdin, flush=True)
            dirty = "SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; SELECT count(*) FROM shop.a"
            self.becomes(["2"], mysql.sql, dirty)
            mysql.sql(f"USE shop; {INSERT}")
            names = [self.poll(mysql, mode) for mode in MODES]
            by_instant = {"table.whitelist": "a", "timestamp.column.name": "stamp"}
            names += [self.poll(mysql, mode, by_instant) for mode in MODES[1:]]
            for name in names:
                self.worker.shows(name, "wait for a transaction")
                self.becomes([1], self.ids, f"{name}a")
            session.communicate("COMMIT;")
        for name in names:
            self.becomes([1, 2, 3], self.ids, f"{name}a")

        late = "INSERT INTO shop.a VALUES (0, '2020-01-01', '2020-01-01')"
        mysql.sql(f"SET sql_mode = NO_AUTO_VALUE_ON_ZERO; {late}")
        for name in names:
            self.becomes([1, 2, 3, 0], self.ids, f"{name}a")
