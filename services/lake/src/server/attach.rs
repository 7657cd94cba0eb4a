//! One line for each engine, by which it reads a table.

use serde_json::{Value as Json, json};

use crate::catalog::{RECORDS, TableName};

const SPARK_PACKAGES: &str = "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0,org.apache.iceberg:iceberg-aws-bundle:1.12.0";

/// Builds, for each query engine, a line of code that attaches the catalog and reads the table. The
/// table's name is escaped, since a captured table's name may have any character. The URL and
/// namespace are already validated.
pub(super) fn attach_snippets(catalog: &str, has_logins: bool, table: &TableName) -> Json {
    let TableName {
        namespace, name, ..
    } = table;
    let in_sql = format!("\"{}\"", name.replace('"', "\"\""));
    let in_spark = format!("`{}`", name.replace('`', "``").replace('\'', "'\\''"));
    let in_python = Json::from(table.to_string());
    let quoted = |quote: &str| {
        if namespace == RECORDS {
            namespace.clone()
        } else {
            [quote, namespace, quote].concat()
        }
    };
    let [sql_namespace, spark_namespace] = ["\"", "`"].map(quoted);
    let (of_duckdb, of_python, of_spark) = if has_logins {
        (
            "CLIENT_ID 'USER', CLIENT_SECRET 'PASSWORD'",
            r#", credential="USER:PASSWORD""#,
            " --conf spark.sql.catalog.lake.credential=USER:PASSWORD",
        )
    } else {
        ("AUTHORIZATION_TYPE 'none'", "", "")
    };

    json!({
        "duckdb": format!(
            "ATTACH 'ottla' AS lake (TYPE iceberg, ENDPOINT '{catalog}', {of_duckdb}); \
             SELECT * FROM lake.{sql_namespace}.{in_sql} LIMIT 10;"
        ),
        "pyiceberg": format!(
            "from pyiceberg.catalog import load_catalog; \
             print(load_catalog(\"lake\", uri=\"{catalog}\"{of_python}).load_table({in_python})\
             .scan(limit=10).to_arrow())"
        ),
        "spark": format!(
            "spark-sql --packages {SPARK_PACKAGES} \
             --conf spark.sql.catalog.lake=org.apache.iceberg.spark.SparkCatalog \
             --conf spark.sql.catalog.lake.type=rest --conf 'spark.sql.catalog.lake.uri={catalog}'{of_spark} \
             -e 'SELECT * FROM lake.{spark_namespace}.{in_spark} LIMIT 10'"
        ),
    })
}
