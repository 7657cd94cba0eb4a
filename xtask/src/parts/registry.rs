//! The suites of the schema registry, and of the rules that it judges schemas by.

use crate::phase::Given;
use crate::shell::Outcome;
use crate::suites::suites;
use crate::tools;

const SUITES: [&str; 3] = ["registry::registry", "registry::clients", "schema_rules"];
const SIMULATED_SEEDS: u64 = 40;

const GO: [&str; 5] = [
    "github.com/twmb/franz-go v1.22.3",
    "github.com/twmb/franz-go/pkg/sr v1.9.0",
    "github.com/hamba/avro/v2 v2.31.0",
    "github.com/bufbuild/protocompile v0.14.1",
    "google.golang.org/protobuf v1.36.12",
];

/// Confluent's pairs of schemas are left to the deep phase: the repository may not hold them.
pub fn gate(given: &Given) -> Outcome {
    tools::python()?;
    suites(&SUITES).without(&["confluent::"]).run(given)
}

pub fn deep(given: &Given) -> Outcome {
    tools::kafka()?;
    tools::jars("avro-1.12.1", "tests/fixtures/peers/avro.xml")?;
    tools::python()?;
    tools::npm_packages(
        "registry-node",
        &["@confluentinc/schemaregistry@1.10.1", "kafkajs@2.2.4"],
    )?;
    tools::in_go("services/registry/tests/clients/orders.go", &GO)?;
    suites(&SUITES).run_live(given)?;

    let seeds = format!("{}..{}", given.seed, given.seed + SIMULATED_SEEDS);
    suites(&["registry::simulated"])
        .env("OTTLA_REGISTRY_SEEDS", seeds)
        .run(given)
}
