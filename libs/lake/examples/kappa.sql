-- Kappa: one query, over the topic replayed from its beginning.
--
--     ottla sql --output csv --file kappa.sql
SELECT city, COUNT(*) AS n FROM orders WHERE city IS NOT NULL GROUP BY city ORDER BY city;
