//! One line for each engine, by which it reads a table.

use serde_json::{Value as Json, json};

use crate::catalog::TableName;

const SPARK_PACKAGES: &str =
    "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0,org.apache.iceberg:iceberg-aws-bundle:1.12.0";

/// Neither a checked URL nor a topic's name has a letter that needs escaping.
pub(super) fn lines(catalog: &str, has_logins: bool, table: &TableName) -> Json {
    let TableName { namespace, name, .. } = table;
    let (of_duckdb, of_python, of_spark) = match has_logins {
        true => (
            "CLIENT_ID 'USER', CLIENT_SECRET 'PASSWORD'",
            r#", credential="USER:PASSWORD""#,
            " --conf spark.sql.catalog.lake.credential=USER:PASSWORD",
        ),
        false => ("AUTHORIZATION_TYPE 'none'", "", ""),
    };
    json!({
        "duckdb": format!(
            "ATTACH 'ottla' AS lake (TYPE iceberg, ENDPOINT '{catalog}', {of_duckdb}); \
             SELECT * FROM lake.{namespace}.\"{name}\" LIMIT 10;"
        ),
        "pyiceberg": format!(
            "from pyiceberg.catalog import load_catalog; \
             print(load_catalog(\"lake\", uri=\"{catalog}\"{of_python}).load_table(\"{table}\")\
             .scan(limit=10).to_arrow())"
        ),
        "spark": format!(
            "spark-sql --packages {SPARK_PACKAGES} \
             --conf spark.sql.catalog.lake=org.apache.iceberg.spark.SparkCatalog \
             --conf spark.sql.catalog.lake.type=rest --conf 'spark.sql.catalog.lake.uri={catalog}'{of_spark} \
             -e 'SELECT * FROM lake.{namespace}.`{name}` LIMIT 10'"
        ),
    })
}
