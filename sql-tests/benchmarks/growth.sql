-- Cairn against itself with ten times the data. The ratio should be 1 for a transaction, and 10 for a query.
-- off: search_path=larger
CREATE SCHEMA larger;
CREATE FUNCTION public.row_count() RETURNS int IMMUTABLE RETURN 500000 / :shrink;
CREATE FUNCTION larger.row_count() RETURNS int IMMUTABLE RETURN 10 * (500000 / :shrink);
CREATE TABLE public.t (id int PRIMARY KEY, k bigint, n int, payload text);
CREATE TABLE larger.t (LIKE t INCLUDING ALL);
INSERT INTO public.t SELECT i, i * 7919::bigint % public.row_count(), 0, repeat(md5(i::text), 2) FROM generate_series(1, public.row_count()) i;
INSERT INTO larger.t SELECT i, i * 7919::bigint % larger.row_count(), 0, repeat(md5(i::text), 2) FROM generate_series(1, larger.row_count()) i;
ANALYZE public.t, larger.t;
-- Both sizes exceed it, so that both spill.
\c - root
ALTER ROLE app SET statement_memory = '16MB';

-- time: growth-scan
SELECT count(*) - (row_count() + 4) / 7, sum(k) > 0 FROM t WHERE id % 7 = 3;
-- time: growth-sort
SELECT count(*) - row_count() FROM (SELECT payload FROM t ORDER BY payload OFFSET 1) sorted;
-- time: growth-join
SELECT count(a.payload) - row_count(), count(b.payload) - row_count() FROM t a JOIN t b ON a.k = b.k + 1;
-- time: growth-group
SELECT count(*) - row_count() FROM (SELECT payload, sum(k) FROM t GROUP BY payload) groups;

-- rate: growth-read
\set r random(0, 999999999)
SELECT n FROM t WHERE id = 1 + :r % row_count();
-- rate: growth-update
\set r random(0, 999999999)
UPDATE t SET n = n + 1 WHERE id = 1 + :r % row_count();
