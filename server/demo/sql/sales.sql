CREATE STREAM ottla_demo_orders WITH (KAFKA_TOPIC='ottla_demo_orders', KEY_FORMAT='KAFKA', VALUE_FORMAT='AVRO');

-- The lake keeps every record, so each window's totals are written only once it has closed.
CREATE TABLE ottla_demo_sales WITH (KAFKA_TOPIC='ottla_demo_sales') AS
SELECT item, AS_VALUE(item) AS product, FROM_UNIXTIME(WINDOWSTART) AS since, COUNT(*) AS orders, SUM(quantity) AS sold
FROM ottla_demo_orders WINDOW TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 1 SECOND)
GROUP BY item EMIT FINAL;
