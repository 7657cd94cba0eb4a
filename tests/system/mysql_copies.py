"""The tests of copies that use MariaDB, on Oracle's MySQL."""

import mariadb_copies
import tables
from pipelines import MySql


class Copies(mariadb_copies.Copies):
    mysql_kind = MySql


class Tables(tables.Tables):
    mysql_kind = MySql
    seed_count = 1
