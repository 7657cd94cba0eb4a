-- The changes that follow the snapshot. Each block is run once the one before has been captured.
INSERT INTO customers (name, email) VALUES ('이영희', 'lee@example.com');
UPDATE customers SET email = 'new@example.com' WHERE id = 1;
UPDATE customers SET name = 'still long' WHERE id = 3;
UPDATE customers SET id = 20 WHERE id = 2;
DELETE FROM customers WHERE id = 1;
BEGIN;
INSERT INTO customers (name) VALUES ('never');
ROLLBACK;
BEGIN;
SELECT add_kinds(11), add_defaults();
DELETE FROM defaults WHERE id = 1;
DELETE FROM required;
COMMIT;
COPY customers (id, name) FROM STDIN;
31	first of a copy
32	second of a copy
\.
UPDATE keyless SET n = 2;
DELETE FROM keyless;
UPDATE indexed SET word = 'uno';
DELETE FROM indexed;
UPDATE "Other"."주문 it's" SET "a ""b""" = NULL;
INSERT INTO parted VALUES (2);
UPDATE shapes SET area = NULL;
TRUNCATE indexed, keyless;
SELECT pg_logical_emit_message(true, 'audit', 'in a transaction');
-- block
ALTER TABLE customers ADD age int DEFAULT 18, ALTER email TYPE text, DROP note;
INSERT INTO customers (id, name, age) VALUES (40, 'after a change', 40);
ALTER TYPE mood ADD VALUE 'angry';
CREATE TABLE later (id int PRIMARY KEY, feeling mood);
INSERT INTO later VALUES (1, 'angry');
