"""`engines.py ENGINE LAKE TABLE FILE` copies a table to a Parquet file, in that engine's environment."""

import os
import sys
from pathlib import Path

engine, lake, table, file = sys.argv[1:]
if engine == "duckdb":
    import duckdb

    database = duckdb.connect(config={"autoinstall_known_extensions": False})
    for name in ("avro", "httpfs", "iceberg"):
        database.load_extension(
            str(next(Path(sys.prefix).rglob(f"{name}.duckdb_extension")))
        )
    database.sql(
        f"ATTACH 'ottla' AS lake (TYPE iceberg, ENDPOINT '{lake}/iceberg', AUTHORIZATION_TYPE 'none')"
    )
    database.sql(
        f"COPY lake.{table if '.' in table else f'kafka.{table}'} TO '{file}' (FORMAT parquet)"
    )
elif engine == "clickhouse":
    from chdb.session import Session

    os.environ.update(
        AWS_ACCESS_KEY_ID="none", AWS_SECRET_ACCESS_KEY="none", AWS_REGION="us-east-1"
    )
    catalog = f"DataLakeCatalog('{lake}/iceberg') SETTINGS catalog_type='rest', warehouse='ottla'"
    catalog += f", storage_endpoint='{lake}/lake'"
    session = Session()
    session.query(
        f"SET allow_experimental_database_iceberg=1; CREATE DATABASE lake ENGINE={catalog}"
    )
    Path(file).write_bytes(
        session.query(f"SELECT id FROM lake.`kafka.{table}`", "Parquet").bytes()
    )
else:
    from pyspark.sql import SparkSession

    java = Path(sys.prefix).with_name("java-21") / "env/lib/jvm"
    os.environ.update(
        SPARK_LOCAL_IP="127.0.0.1", PYSPARK_PYTHON=sys.executable, JAVA_HOME=str(java)
    )
    settings = {
        "spark.ui.enabled": "false",
        "spark.driver.extraClassPath": f"{Path(sys.prefix).parent}/lake-spark/*",
        "spark.sql.parquet.outputTimestampType": "TIMESTAMP_MICROS",
        "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.catalog.lake.type": "rest",
        "spark.sql.catalog.lake.uri": f"{lake}/iceberg",
    }
    SparkSession.builder.master("local[1]").config(map=settings).getOrCreate().table(
        f"lake.kafka.{table}"
    ).write.parquet(file)
