-- Transactions that compete for the same rows, at SERIALIZABLE on both sides. Each is retried until it commits.
CREATE TABLE t (id int PRIMARY KEY, n int);
INSERT INTO t SELECT generate_series(1, 10000), 0;
ALTER ROLE app SET default_transaction_isolation = 'serializable';
-- clients: 16
-- pgbench: -M prepared -t 500 --max-tries=10000

-- rate: read and write one of 10
\set i random(1, 10)
BEGIN;
SELECT n FROM t WHERE id = :i;
UPDATE t SET n = n + 1 WHERE id = :i;
COMMIT;

-- rate: read and write one of 100
\set i random(1, 100)
BEGIN;
SELECT n FROM t WHERE id = :i;
UPDATE t SET n = n + 1 WHERE id = :i;
COMMIT;

-- rate: read and write one of 10000
\set i random(1, 10000)
BEGIN;
SELECT n FROM t WHERE id = :i;
UPDATE t SET n = n + 1 WHERE id = :i;
COMMIT;
