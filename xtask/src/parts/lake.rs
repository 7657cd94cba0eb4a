//! The suites of the lake.

use crate::phase::Given;
use crate::shell::Outcome;
use crate::suites::suites;
use crate::tools;

const FAULTS: &str = "faults::";
const FAULT_SECONDS: &str = "300";

pub fn gate(given: &Given) -> Outcome {
    tools::python()?;
    suites(&["lake::lake"])
        .without(&[FAULTS, "on_s3"])
        .run(given)
}

pub fn spark() -> Outcome {
    // The Hadoop client of Spark 4.1 calls what Java 24 has removed.
    tools::from_conda("java-21", "openjdk=21")?;
    tools::python_packages("lake-pyspark", &["pyspark==4.1.4"])?;
    tools::jars("lake-spark", "tests/fixtures/peers/lake-spark.xml").map(drop)
}

/// Apache Kafka and S3, Spark and Iceberg's own catalog, and five minutes of faults.
pub fn deep(given: &Given) -> Outcome {
    tools::python()?;
    tools::kafka()?;
    spark()?;
    tools::jars(
        "iceberg-catalog",
        "tests/fixtures/peers/iceberg-catalog.xml",
    )?;
    suites(&["lake::lake", "lake::engines"]).run_live(given)?;

    let faults = suites(&["lake::lake"])
        .only(&[FAULTS])
        .option("--show-output");
    faults
        .env("OTTLA_LAKE_SECONDS", FAULT_SECONDS)
        .env("OTTLA_JEPSEN_SEED", given.seed)
        .run(given)
}
