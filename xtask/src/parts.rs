//! The phases of the parts: for each a short one that every run has, and a deep one.

pub mod connectors;
pub mod console;
pub mod lag;
pub mod lake;
pub mod operations;
pub mod plugins;
pub mod registry;
pub mod sql;
pub mod sql_server;
pub mod worker;

use crate::phase::{Given, Phase};
use crate::shell::Outcome;
use crate::system::*;

const OF_CONSOLE: &str =
    "run the last `node` above with OTTLA_TEST_ONLY=NAME; its pictures are in .tools/screenshots";

const OF_OPERATIONS: &str = "run the last `python` above in tests/system, with OTTLA_BIN and `-k NAME`; OTTLA_TEST_KEEP=1 prints the logs";

const OF_COPIES: &[Need] = &[LOCALES, MARIADB, PGBOUNCER, POSTGRES, PYTHON];

const OF_MYSQL: &[Need] = &[LOCALES, MICROMAMBA, PGBOUNCER, POSTGRES, PYTHON];

pub const GATE: &[Phase] = &[
    Phase {
        advice: OF_CONSOLE,
        ..phase(
            "console",
            150,
            "the console in Chromium",
            &[CHROMIUM, NODE, WASM],
            console::gate,
        )
    },
    phase(
        "registry",
        90,
        "the schema registry",
        &[PYTHON],
        registry::gate,
    ),
    phase(
        "lag",
        90,
        "lag, and the console's server",
        &[CURL],
        lag::gate,
    ),
    phase("worker", 90, "Connect's workers", &[PROCPS], worker::gate),
    phase(
        "plugins",
        90,
        "Connect's converters, transforms and plugin hosts",
        &[PROCPS, PYTHON],
        plugins::gate,
    ),
    phase(
        "connectors",
        90,
        "the connectors in the box",
        &[MARIADB, POSTGRES, PYTHON],
        connectors::gate,
    ),
    phase(
        "mysql",
        90,
        "the JDBC connectors on Oracle's MySQL",
        OF_MYSQL,
        connectors::mysql,
    ),
    phase("sql", 90, "SQL's language", &[POSTGRES, PYTHON], sql::gate),
    phase(
        "sql-server",
        90,
        "SQL's server and tools",
        &[CURL, NODE, POSTGRES, PSQL, PYTHON],
        sql_server::gate,
    ),
    phase(
        "lake",
        90,
        "topics as Iceberg tables",
        &[PYTHON],
        lake::gate,
    ),
    in_python(
        "operations",
        150,
        "an operator's steps, and all parts behind logins",
        &[CURL, PROCPS, PYTHON],
        operations::gate,
    ),
    in_python(
        "access",
        180,
        "the ports and files that each start opens, and what callers may do",
        &[CURL, IP, PYTHON, STATIC_SHELLS, UTIL_LINUX],
        operations::access,
    ),
    in_python(
        "tiered",
        300,
        "tiered storage, damage, stalled disks, recovery and the journal",
        &[PYTHON],
        operations::tiers,
    ),
    in_python(
        "testing",
        240,
        "ottla test, the command line and the packages",
        &[CURL, DPKG, IP, KCAT, NODE, PYTHON, SHELLS, UTIL_LINUX],
        operations::testing,
    ),
    in_python(
        "migration",
        240,
        "ottla migrate, and the guards of the mirror",
        &[PYTHON],
        operations::migration,
    ),
    in_python(
        "copies",
        400,
        "copies by Connect equal their sources",
        OF_COPIES,
        operations::copies,
    ),
    in_python(
        "capture",
        240,
        "ottla capture keeps a database exact",
        &[OPENSSL, POSTGRES, PYTHON],
        operations::capture,
    ),
    in_python(
        "views",
        120,
        "materialized views over captured tables, their copies, and the erasure of rows",
        &[MARIADB, POSTGRES, PYTHON],
        operations::views,
    ),
    in_python(
        "pipelines",
        180,
        "ottla export and apply, webhooks, and the HTTP sink",
        &[POSTGRES, PROCPS, PYTHON],
        operations::pipelines,
    ),
    in_python(
        "values",
        120,
        "a value is the same in SQL and in the lake, and in a running query",
        OF_COPIES,
        operations::values,
    ),
    phase(
        "manual",
        120,
        "the examples of the READMEs and the tutorials",
        &[CURL, IP, KCAT, PYTHON, SQLITE, UTIL_LINUX],
        operations::tutorial,
    ),
];

pub const DEEP: &[Phase] = &[
    Phase {
        advice: OF_CONSOLE,
        ..phase(
            "console",
            900,
            "every view of the console, its marks, and with Apache Kafka",
            &[CHROMIUM, JAVA, NODE, WASM],
            console::deep,
        )
    },
    phase(
        "registry",
        600,
        "the schema registry, with peers and under faults",
        &[GO, JAVA, NODE, PYTHON],
        registry::deep,
    ),
    phase(
        "lag",
        600,
        "lag beside Apache Kafka, against Burrow, and with dead consumers",
        &[BURROW, CURL, JAVA],
        lag::deep,
    ),
    phase(
        "worker",
        600,
        "Connect's workers, with peers and under faults",
        &[JAVA, PROCPS],
        worker::deep,
    ),
    phase(
        "plugins",
        600,
        "Connect's converters, transforms and plugin hosts, with peers and under faults",
        &[JAVA, MARIADB, PROCPS, PYTHON],
        plugins::deep,
    ),
    phase(
        "connectors",
        600,
        "the connectors in the box, with peers and under faults",
        &[JAVA, MARIADB, POSTGRES, PYTHON],
        connectors::deep,
    ),
    in_python(
        "mysql",
        900,
        "random tables through Connect into Oracle's MySQL",
        OF_MYSQL,
        connectors::mysql_deep,
    ),
    phase(
        "sql",
        600,
        "SQL's language, with peers and under faults",
        &[POSTGRES, PYTHON],
        sql::deep,
    ),
    phase(
        "sql-server",
        600,
        "SQL's server and tools, with peers and under faults",
        &[CURL, JAVA, NODE, POSTGRES, PSQL, PYTHON],
        sql_server::deep,
    ),
    phase(
        "lake",
        900,
        "topics as Iceberg tables, with Spark and under faults",
        &[JAVA, PYTHON],
        lake::deep,
    ),
    in_python(
        "copies",
        900,
        "random tables, objects, mirrors and logs through Connect",
        OF_COPIES,
        operations::generated,
    ),
    in_python(
        "capture",
        1200,
        "random migrations and kills under ottla capture",
        &[POSTGRES, PYTHON],
        operations::capture_deep,
    ),
    in_python(
        "views",
        900,
        "TPC-H and generated queries as materialized views",
        &[PYTHON],
        operations::views_deep,
    ),
    in_python(
        "tiered",
        900,
        "tiered storage on SeaweedFS under faults, and beside Apache Kafka",
        &[JAVA, PYTHON],
        operations::tiers_deep,
    ),
    in_python(
        "testing",
        900,
        "many test clusters, JUnit, Go, and Testcontainers' start commands",
        &[GO, IP, JAVA, PYTHON, STATIC_SHELLS],
        operations::testing_deep,
    ),
    in_python(
        "migration",
        900,
        "Apache Kafka moves to Ottla and back in three ways",
        &[JAVA, PYTHON],
        operations::migration_deep,
    ),
    in_python(
        "values",
        600,
        "current rows in DuckDB, Spark and ClickHouse",
        OF_COPIES,
        operations::engines,
    ),
    in_python(
        "jars",
        300,
        "a JAR's calls under Java's worker and ours",
        &[JAVA, MARIADB, PYTHON],
        operations::jars,
    ),
    in_python(
        "upgrades",
        900,
        "clusters and parts of the last release",
        &[POSTGRES, PYTHON],
        operations::upgrades,
    ),
    in_python(
        "ec2",
        900,
        "Terraform against a mock, and the user data",
        &[CURL, IP, NFTABLES, PYTHON],
        operations::ec2,
    ),
    phase(
        "manual",
        600,
        "the examples of every page",
        &[
            CURL, IP, JQ, KCAT, POSTGRES, PROCPS, PSQL, PYTHON, SQLITE, UTIL_LINUX,
        ],
        operations::manual,
    ),
];

const fn in_python(
    name: &'static str,
    budget_s: u64,
    about: &'static str,
    needs: &'static [Need],
    run: fn(&Given) -> Outcome,
) -> Phase {
    Phase {
        advice: OF_OPERATIONS,
        ..phase(name, budget_s, about, needs, run)
    }
}

const fn phase(
    name: &'static str,
    budget_s: u64,
    about: &'static str,
    needs: &'static [Need],
    run: fn(&Given) -> Outcome,
) -> Phase {
    let advice = "run the last `cargo test` above with the name of the test that failed; OTTLA_TEST_KEEP=1 keeps the data";
    Phase {
        name,
        budget_s,
        about,
        advice,
        needs,
        run,
    }
}
