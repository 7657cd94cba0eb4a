//! The suites in `tests/system`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::phase::{self, Given};
use crate::repository::{root, target};
use crate::shell::{Outcome, command, run};
use crate::{bench, dist, released, suites, system, tools};

/// DuckDB's extensions are on PyPI only for an earlier version than the other tests have.
const READERS: &str = "duckdb==1.5.5 duckdb-extension-avro==1.5.5 duckdb-extension-httpfs==1.5.5 \
    duckdb-extension-iceberg==1.5.5 duckdb-extension-tpch==1.5.5 chdb==4.6.0";
const TOFU: &str = "opentofu=1.11.5 terraform-provider-aws=6.46.0";

pub fn gate(given: &Given) -> Outcome {
    run(
        unittest("env", "clusters scaling parts part_logins open_ports")?,
        given.limit,
    )
}

pub fn access(given: &Given) -> Outcome {
    run(unittest("env", "access")?, given.limit)?;
    if !system::succeeds("unshare --mount --net losetup --find") {
        phase::skip("access", "the ways to start need root and a loop device");
        return Ok(());
    }
    run(unittest("unshare --mount --net", "starts")?, given.limit)
}

pub fn copies(given: &Given) -> Outcome {
    run(
        unittest(
            "env",
            "tables databases polls copies mariadb_copies truncates",
        )?,
        given.limit,
    )
}

pub fn capture(given: &Given) -> Outcome {
    run(
        unittest(
            "env",
            "capture capture_source capture_security capture_migrations capture_generated current_rows",
        )?,
        given.limit,
    )
}

pub fn views(given: &Given) -> Outcome {
    run(unittest("env", "views erasure")?, given.limit)
}

pub fn pipelines(given: &Given) -> Outcome {
    run(unittest("env", "applying webhooks")?, given.limit)
}

/// TPC-H on two servers, and then further generated views.
pub fn views_deep(given: &Given) -> Outcome {
    readers()?;
    let mut test = unittest("env OTTLA_TEST_PATIENCE=300", "views_deep")?;
    test.env("OTTLA_ENGINES", tools::folder());
    run(test, given.limit)?;

    let first = u64::from(given.seed as u32);
    suites::suites(&["sql::scripts::views"])
        .env("OTTLA_SQL_SEEDS", format!("{first}..{}", first + 250))
        .run(given)
}

/// Slots that expire, ten minutes of migrations, after which DuckDB reads the lake, and the
/// triggers that release 0.1.1 has left in a database.
pub fn capture_deep(given: &Given) -> Outcome {
    capture_expiry(given)?;
    readers()?;
    let launcher = format!("env OTTLA_TEST_SEED={} OTTLA_TEST_SECONDS=600", given.seed);
    let mut test = unittest(&launcher, "capture_generated current_rows capture_upgrade")?;
    test.env("OTTLA_ENGINES", tools::folder());
    test.env(
        "OTTLA_RELEASED",
        released::binary(released::RELEASE_0_1_1, tools::INSTALL_MAX)?,
    );
    run(test, given.limit)
}

/// Only PostgreSQL 18 lets idle slots expire, and Debian's is older.
fn capture_expiry(given: &Given) -> Outcome {
    if !system::succeeds("command -v micromamba && unshare --user true") {
        phase::skip(
            "capture",
            "PostgreSQL 18 needs micromamba and user namespaces",
        );
        return Ok(());
    }

    let mut path = tools::from_conda("postgresql-18", "postgresql=18")?
        .join("bin")
        .into_os_string();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap_or_default());
    // PostgreSQL refuses to run as root, and no other user may be able to read `.tools`.
    let mut test = unittest("unshare --map-user=1000 --map-group=1000", "capture_expiry")?;
    test.env("PATH", path);
    run(test, given.limit)
}

pub fn values(given: &Given) -> Outcome {
    run(
        unittest("env", "values lakes imports running")?,
        given.limit,
    )
}

pub fn testing(given: &Given) -> Outcome {
    tools::npm()?;
    let mut test = unittest("env", "testing everyday packages")?;
    // The symbols are half of an unoptimised binary, and would be compressed four times.
    let stripped = target().join("ottla-stripped");
    let packages = target().join("packages-tested");
    run(
        command(["strip".into(), "-o".into(), stripped.clone(), binary()?]),
        given.limit,
    )?;
    dist::pack(&stripped, &tools::host()?, &packages)?;
    test.env("OTTLA_PACKAGES", packages)
        .env("OTTLA_TOOLS", tools::folder());
    run(test, given.limit)
}

pub fn testing_deep(given: &Given) -> Outcome {
    run(unittest("env", "testing_deep")?, given.limit)?;
    run(
        beside_kafka("unittest --verbose everyday_deep", &binary()?)?,
        given.limit,
    )?;
    if !system::succeeds("unshare --net true") {
        phase::skip("testing", "the image's root directory needs root");
        return Ok(());
    }
    run(unittest("unshare --net", "containers")?, given.limit)
}

pub fn migration(given: &Given) -> Outcome {
    run(unittest("env", "migrate")?, given.limit)
}

pub fn migration_deep(given: &Given) -> Outcome {
    run(
        beside_kafka("unittest --verbose migrate_deep", &binary()?)?,
        given.limit,
    )
}

pub fn engines(given: &Given) -> Outcome {
    super::lake::spark()?;
    readers()?;
    let mut test = unittest(&format!("env OTTLA_TEST_SEED={}", given.seed), "values")?;
    test.env("OTTLA_ENGINES", tools::folder());
    run(test, given.limit)
}

pub fn generated(given: &Given) -> Outcome {
    [("tables", 600), ("copies", 60)]
        .into_iter()
        .try_for_each(|(module, seconds)| {
            run(
                unittest(
                    &format!(
                        "env OTTLA_TEST_SEED={} OTTLA_TEST_SECONDS={seconds}",
                        given.seed
                    ),
                    module,
                )?,
                given.limit,
            )
        })
}

pub fn jars(given: &Given) -> Outcome {
    super::plugins::java_plugins()?;
    let mut test = unittest("env", "jars")?;
    test.env("OTTLA_TOOLS", tools::folder());
    run(test, given.limit)
}

pub fn upgrades(given: &Given) -> Outcome {
    tools::kafka()?;
    let mut test = unittest("env", "levels upgrades")?;
    test.env("OTTLA_TOOLS", tools::folder());
    test.env(
        "OTTLA_RELEASED",
        released::binary(released::OLDEST_RELEASE, given.limit)?,
    );
    run(test, given.limit)
}

/// `cargo xtask soak --minutes N`
pub fn soak(minutes: u32) -> Outcome {
    /// The time for the cluster's start and for the comparisons.
    const MARGIN: Duration = Duration::from_mins(30);
    system::require(&[system::POSTGRES])?;
    tools::python_packages("plots", &["matplotlib==3.11.2"])?;

    let results = target().join("soak");
    _ = fs::remove_dir_all(&results);
    let mut soak = python_with(&bench::optimised()?, "env", &format!("soak {minutes}"))?;
    soak.arg(&results).env(
        "OTTLA_RELEASED",
        released::binary(released::LAST_RELEASE, tools::INSTALL_MAX)?,
    );

    let outcome = run(soak, Duration::from_mins(minutes.into()) + MARGIN);
    let mut plot = command([tools::folder().join("plots/bin/python")]);
    plot.arg("tests/system/soak_plot.py")
        .arg(results.join("resources.csv"));
    outcome.and(run(plot, MARGIN))
}

pub fn ec2(given: &Given) -> Outcome {
    if !system::succeeds("command -v micromamba && unshare --mount --net losetup --find") {
        phase::skip("ec2", "it needs root, a loop device and micromamba");
        return Ok(());
    }

    let mut test = unittest("unshare --mount --net", "ec2")?;
    test.env("OTTLA_TOFU", tools::from_conda("tofu", TOFU)?);
    test.env(
        "OTTLA_RELEASED",
        released::binary(released::OLDEST_RELEASE, given.limit)?,
    )
    .env("OTTLA_RELEASE", released::OLDEST_RELEASE);
    run(test, given.limit)
}

pub fn tiers(given: &Given) -> Outcome {
    run(
        unittest(
            "env",
            "tiers buckets damage folders recovery health journal outages",
        )?,
        given.limit,
    )
}

pub fn outages_deep(given: &Given) -> Outcome {
    let test = beside_kafka("unittest --verbose outages_deep", &binary()?)?;
    run(test, given.limit)
}

pub fn tiers_deep(given: &Given) -> Outcome {
    if !system::succeeds("command -v micromamba") {
        phase::skip("tiered", "it needs micromamba");
        return Ok(());
    }
    run(
        with_stores(unittest(
            &format!("env OTTLA_TEST_SEED={}", given.seed),
            "tiers.S3 tiers_deep",
        )?)?,
        given.limit,
    )
}

pub fn beside_kafka(module: &str, binary: &Path) -> Outcome<Command> {
    tools::kafka()?;
    let mut bench = python_with(binary, "env", module)?;
    bench.env("OTTLA_KAFKA", tools::folder().join("kafka-4.4.0/*"));
    Ok(bench)
}

/// Adds SeaweedFS, and Apache Kafka with `LocalTieredStorage`.
pub fn with_stores(mut test: Command) -> Outcome<Command> {
    tools::kafka()?;
    tools::jars("tiered", "tests/fixtures/peers/tiered.xml")?;
    test.env(
        "OTTLA_KAFKA",
        format!("{0}/kafka-4.4.0/*:{0}/tiered/*", tools::folder().display()),
    );
    test.env(
        "OTTLA_WEED",
        tools::from_conda("seaweedfs", "seaweedfs=4.18")?.join("bin/weed"),
    );
    Ok(test)
}

pub fn tutorial(given: &Given) -> Outcome {
    run(
        python(
            "env",
            "manual README.md README.ko.md docs/tutorial.md docs/tutorial.ko.md",
        )?,
        given.limit,
    )
}

pub fn manual(given: &Given) -> Outcome {
    run(python("env", "manual")?, given.limit)
}

pub fn unittest(launcher: &str, modules: &str) -> Outcome<Command> {
    python(launcher, &format!("unittest --verbose {modules}"))
}

fn python(launcher: &str, module_and_arguments: &str) -> Outcome<Command> {
    python_with(&binary()?, launcher, module_and_arguments)
}

pub fn python_with(binary: &Path, launcher: &str, module_and_arguments: &str) -> Outcome<Command> {
    let mut test = command(launcher.split(' '));
    test.arg(tools::python()?.join("python"))
        .args(["-B", "-m"])
        .args(module_and_arguments.split(' '));
    test.env(
        "PYTHONPATH",
        format!(
            "{0}/tests/system:{0}/bench/system:{0}/server/packages/python",
            root().display()
        ),
    );
    test.env("OTTLA_BIN", binary);
    Ok(test)
}

/// Installs the other programs that read the lake. Their DuckDB also generates TPC-H.
pub fn readers() -> Outcome {
    tools::python_packages("lake-readers", &Vec::from_iter(READERS.split(' ')))
}

fn binary() -> Outcome<PathBuf> {
    match std::env::var_os("OTTLA_BIN") {
        Some(named) => Ok(named.into()),
        None => suites::build_server().map(|()| target().join("debug/ottla")),
    }
}
