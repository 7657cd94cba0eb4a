"""Prints a topic every two seconds, in Spark's Structured Streaming.

    pip install pyspark==4.1.4
    spark-submit --packages org.apache.spark:spark-sql-kafka-0-10_2.13:4.1.4 spark.py

It takes the place of `KafkaUtils.createStream(ssc, "localhost:2181", …).print()`.
"""

import argparse

from pyspark.sql import SparkSession


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--bootstrap-server", default="localhost:9092")
    parser.add_argument("--topic", default="mytest")
    parser.add_argument("--once", action="store_true", help="end after the records that are there")
    arguments = parser.parse_args()

    spark = SparkSession.builder.appName("kafkaex").getOrCreate()
    spark.sparkContext.setLogLevel("ERROR")
    records = (
        spark.readStream.format("kafka")
        .option("kafka.bootstrap.servers", arguments.bootstrap_server)
        .option("kafka.isolation.level", "read_committed")
        .option("subscribe", arguments.topic)
        .option("startingOffsets", "earliest")
        .load()
        .selectExpr("CAST(key AS STRING)", "CAST(value AS STRING)")
    )
    trigger = {"availableNow": True} if arguments.once else {"processingTime": "2 seconds"}
    printing = records.writeStream.format("console").option("truncate", False).trigger(**trigger)
    printing.start().awaitTermination()


if __name__ == "__main__":
    main()
