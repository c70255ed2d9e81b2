-- Statements over ten times the rows that fit into their memory, which is PostgreSQL's `work_mem` on both sides.
CREATE TABLE wide AS
SELECT i AS id, i * 7919::bigint % (3200000 / :shrink) AS k, rpad('', 200, md5(i::text)) AS payload FROM generate_series(1, 3200000 / :shrink) i;
ANALYZE wide;
-- This fills the caches, which are not part of a statement's memory.
SELECT max(payload), max(k) FROM wide;
\if :cairn
\c - root
ALTER ROLE app SET statement_memory = '64MB';
\endif

-- In each pause, the allocator returns what the last statement has freed.
-- setup:
SELECT pg_sleep(3.0 / :shrink);
-- once: spill-sort
SELECT count(*) FROM (SELECT payload FROM wide ORDER BY payload OFFSET 1) sorted;
-- setup:
SELECT pg_sleep(3.0 / :shrink);
-- once: spill-join
SELECT count(a.payload), count(b.payload) FROM wide a JOIN wide b ON a.k = b.k + 1;
-- setup:
SELECT pg_sleep(3.0 / :shrink);
-- once: spill-group
SELECT count(*), sum(total) FROM (SELECT sum(k) AS total FROM wide GROUP BY payload) groups;
-- setup:
SELECT pg_sleep(3.0 / :shrink);
-- once: spill-distinct
SELECT count(DISTINCT payload), percentile_disc(0.5) WITHIN GROUP (ORDER BY k) FROM wide;
-- setup:
SELECT pg_sleep(3.0 / :shrink);
-- once: spill-array-agg
SELECT sum(cardinality(list)) FROM (SELECT array_agg(payload) list FROM wide GROUP BY k % 1000) g;
