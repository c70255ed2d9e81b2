-- One benchmark for each fast path: the work that it is best at, with the path and without it.

-- clients: 1
CREATE TABLE t (id int PRIMARY KEY, a int, b int);
INSERT INTO t SELECT i, i % 100, i FROM generate_series(1, 50000) i;
ANALYZE t;

-- case: statement cache
-- off: cairn.disabled_fast_paths=statement cache
-- pgbench: -M simple -t 2000
-- rate:
SELECT id, a, b, a + b, a - b, a * b, coalesce(a, b), greatest(a, b) FROM t WHERE id IS NULL;

-- case: literal lifting
-- off: cairn.disabled_fast_paths=literal lifting
-- pgbench: -M simple -t 500
-- rate:
\set id random(1, 50000)
SELECT x.a, y.b, z.b FROM t x JOIN t y ON y.id = x.b JOIN t z ON z.id = y.b WHERE x.id = :id;

-- case: plan cache
-- off: cairn.disabled_fast_paths=plan cache
-- pgbench: -M prepared -t 500
-- rate:
\set id random(1, 50000)
SELECT x.a, y.b, z.b FROM t x JOIN t y ON y.id = x.b JOIN t z ON z.id = y.b WHERE x.id = :id;

-- case: compiled statement
-- off: cairn.disabled_fast_paths=compiled statement
-- time:
DO $$ BEGIN FOR i IN 1..30000 LOOP PERFORM b FROM t WHERE id = i; END LOOP; END $$;

-- case: early pruning
-- off: cairn.disabled_fast_paths=early pruning
CREATE TABLE p (k int PRIMARY KEY) PARTITION BY LIST (k);
SELECT format('CREATE TABLE p%s PARTITION OF p FOR VALUES IN (%1$s)', i) FROM generate_series(1, 200) i \gexec
-- time:
DO $$ BEGIN FOR i IN 1..300 LOOP EXECUTE 'SELECT k FROM p WHERE k = $1' USING i; END LOOP; END $$;

-- case: simple expression
-- off: cairn.disabled_fast_paths=simple expression
-- time:
DO $$ DECLARE n int := 0; BEGIN FOR i IN 1..50000 LOOP n := n + i % 7; END LOOP; END $$;

-- case: in-place assignment
-- off: cairn.disabled_fast_paths=in-place assignment
-- time:
DO $$ DECLARE a int[]; BEGIN FOR i IN 1..3000 LOOP a[i] := i; END LOOP; END $$;

-- case: announced change
-- off: cairn.disabled_fast_paths=announced change
-- nodes: 2
-- gateway: 2
-- pgbench: -M prepared -t 1000
-- rate:
\set id random(1, 50000)
SELECT b FROM t WHERE id = :id;

-- case: undated read
-- off: cairn.disabled_fast_paths=undated read
-- nodes: 2
-- gateway: 2
-- pgbench: -M prepared -t 1000
-- rate:
\set id random(1, 50000)
SELECT b FROM t WHERE id = :id;

-- case: filter push-down
-- off: cairn.disabled_fast_paths=filter push-down
-- nodes: 2
-- gateway: 2
-- time:
\timing off
BEGIN;
UPDATE t SET a = a WHERE id = 1;
\timing on
SELECT id FROM t WHERE b = 40000 FOR UPDATE;
\timing off
ROLLBACK;

-- case: fragment
-- off: cairn.disabled_fast_paths=fragment
-- nodes: 2
-- gateway: 2
-- time:
SELECT sum(b) FROM t;

-- case: parallel scan
-- off: cairn.disabled_fast_paths=parallel scan
INSERT INTO t SELECT i, i % 100, i FROM generate_series(50001, 400000) i;
ANALYZE t;
-- time:
SELECT count(*) FROM t WHERE b::text LIKE '%77%';

-- case: pipeline
-- off: cairn.disabled_fast_paths=pipeline
-- time:
SELECT x.a, count(*) FROM t x JOIN t y ON y.b = x.b GROUP BY x.a;

-- case: replica scan
-- off: cairn.disabled_fast_paths=replica scan
-- nodes: 3
-- gateway: 2
-- leader: 1
INSERT INTO t SELECT i, i % 100, i FROM generate_series(50001, 400000) i;
ANALYZE t;
-- time:
SELECT count(*) FROM t x JOIN t y ON y.b = x.b;

-- case: specialised expression, list
-- off: cairn.disabled_fast_paths=specialised expression
-- time:
PREPARE search(int[]) AS SELECT count(*) FROM generate_series(1, 20000) g WHERE g = ANY ($1);
EXECUTE search(array_fill(7, '{500}'));

-- case: subquery memo
-- off: cairn.disabled_fast_paths=subquery memo
-- time:
SELECT sum((SELECT u.b FROM t u WHERE u.id > t.a ORDER BY u.id LIMIT 1)) FROM t WHERE id <= 20000;

-- case: call memo
-- off: cairn.disabled_fast_paths=call memo
CREATE FUNCTION b_of(n int) RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN (SELECT b FROM t WHERE id = n); END $$;
-- time:
SELECT sum(b_of(a)) FROM t WHERE id <= 20000;

-- case: catalog key hint
-- off: cairn.disabled_fast_paths=catalog key hint
SELECT format('CREATE TABLE c%s (a int, b int, c int)', i) FROM generate_series(1, 100) i \gexec
-- pgbench: -M prepared -t 50
-- rate:
SELECT a.attname FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid WHERE c.relname = 'c7';

-- case: reused subquery
-- off: cairn.disabled_fast_paths=reused subquery
-- time:
SELECT sum((SELECT u.b FROM t u WHERE u.id > t.b ORDER BY u.id LIMIT 1)) FROM t WHERE id <= 20000;

-- case: local call
-- off: cairn.disabled_fast_paths=local call
-- time:
DO $$ BEGIN FOR i IN 1..30000 LOOP PERFORM b FROM t WHERE id = i; END LOOP; END $$;

-- case: shared request
-- off: cairn.disabled_fast_paths=shared request
-- nodes: 2
-- gateway: 2
-- time:
SELECT sum((SELECT u.b FROM t u WHERE u.id > t.b ORDER BY u.id LIMIT 1)) FROM t WHERE id <= 1000;

-- case: base scan
-- off: cairn.disabled_fast_paths=base scan
-- role: root
CREATE DATABASE copy TEMPLATE bench;
-- time:
\c copy
SELECT count(*) FROM t WHERE a = 7;
SELECT count(*) FROM t WHERE a = 7;
SELECT count(*) FROM t WHERE a = 7;

-- case: tenant guess
-- off: cairn.disabled_fast_paths=tenant guess
-- nodes: 2
-- gateway: 2
-- role: root
CREATE TABLE tenant (id int PRIMARY KEY);
CREATE TABLE item (id int PRIMARY KEY, tenant int NOT NULL REFERENCES tenant, n int);
INSERT INTO tenant SELECT generate_series(0, 9);
INSERT INTO item SELECT i, i / 1000, i FROM generate_series(0, 9999) i;
CALL cairn.set_tenant_table('tenant');
-- time:
DO $$ BEGIN FOR i IN 0..2999 LOOP PERFORM n FROM item WHERE id = i; END LOOP; END $$;

-- case: offset skip
-- off: cairn.disabled_fast_paths=offset skip
CREATE INDEX ON t (b);
-- time:
SELECT a FROM t ORDER BY b LIMIT 1 OFFSET 5000;

-- case: sample skip
-- off: cairn.disabled_fast_paths=sample skip
-- time:
SELECT count(*) FROM t TABLESAMPLE SYSTEM (1) REPEATABLE (1);

-- case: emptied span
-- off: cairn.disabled_fast_paths=emptied span
-- time:
\timing off
BEGIN;
\timing on
DO $$ BEGIN FOR i IN 1..1000 LOOP DELETE FROM t WHERE id = (SELECT min(id) FROM t); END LOOP; END $$;
\timing off
ROLLBACK;

-- case: unread value
-- off: cairn.disabled_fast_paths=unread value
CREATE TABLE essay (id int PRIMARY KEY, n int, body text);
INSERT INTO essay SELECT i, 0, repeat(md5(i::text), 3000) FROM generate_series(1, 200) i;
-- time:
\timing off
BEGIN;
\timing on
UPDATE essay SET n = n + 1;
\timing off
ROLLBACK;

-- case: forwarded statement
-- off: cairn.disabled_fast_paths=forwarded statement
-- nodes: 2
-- gateway: 2
-- delay: 1
-- pgbench: -M prepared -t 40
-- rate:
\set id random(1, 50000)
UPDATE t SET b = b + 1 WHERE id = :id;

-- case: validated commit
-- off: cairn.disabled_fast_paths=validated commit
-- nodes: 2
-- gateway: 2
-- delay: 5
-- role: root
-- flags: --locality=region=r{node}
ALTER SYSTEM SET cairn.primary_region = 'r1';
SELECT pg_sleep(5);
-- pgbench: -M prepared -t 10
-- rate:
\set id random(1, 50000)
UPDATE t SET a = (SELECT z.a FROM t y JOIN t z ON z.id = y.b WHERE y.id = t.b) WHERE id = :id;

-- case: global read
-- off: cairn.disabled_fast_paths=global read
-- nodes: 2
-- gateway: 2
-- delay: 5
-- role: root
-- flags: --locality=region=r{node}
ALTER SYSTEM SET cairn.primary_region = 'r1';
ALTER TABLE t SET (locality = 'global');
SELECT pg_sleep(5);
-- pgbench: -M prepared -t 20
-- rate:
\set id random(1, 50000)
SELECT b FROM t WHERE id = :id;

-- case: begin with lock
-- off: cairn.disabled_fast_paths=begin with lock
-- nodes: 2
-- gateway: 2
-- delay: 1
-- pgbench: -M prepared -t 40
-- rate:
\set id random(1, 50000)
BEGIN;
UPDATE t SET b = b + 1 WHERE id = :id;
COMMIT;

-- case: row id slice
-- off: cairn.disabled_fast_paths=row id slice
-- nodes: 3
CREATE TABLE history (n int);
ALTER TABLE t SPLIT AT VALUES (0), (25000), (50001);
-- A table gets slices after three seconds of demand.
DO $$ BEGIN FOR i IN 1..300 LOOP UPDATE t SET b = i WHERE id = i; INSERT INTO history VALUES (i); COMMIT; PERFORM pg_sleep(0.015); END LOOP; END $$;
-- clients: 8
-- pgbench: -M prepared -t 250
-- rate:
\set id random(1, 20000)
BEGIN;
UPDATE t SET b = b + 1 WHERE id = :id;
INSERT INTO history VALUES (:id);
COMMIT;

-- case: direct write, INSERT
-- off: cairn.disabled_fast_paths=direct write
CREATE TABLE w (LIKE t INCLUDING ALL);
-- time:
\timing off
BEGIN;
\timing on
INSERT INTO w SELECT i, i, i FROM generate_series(1, 100000) i;
\timing off
ROLLBACK;

-- case: direct write, DELETE
-- off: cairn.disabled_fast_paths=direct write
-- time:
\timing off
BEGIN;
\timing on
DELETE FROM t;
\timing off
ROLLBACK;

-- case: direct write, CREATE INDEX
-- off: cairn.disabled_fast_paths=direct write
-- time:
\timing off
BEGIN;
\timing on
CREATE INDEX ON t (b);
\timing off
ROLLBACK;

-- case: parallel load
-- off: cairn.disabled_fast_paths=parallel load
CREATE TABLE w (id int PRIMARY KEY, at timestamptz, document jsonb);
-- time:
\timing off
BEGIN;
\timing on
\copy w FROM PROGRAM 'seq -f ''%.0f;2020-03-04 05:06:07+01;{"a": [1.5, 2.5, 3.5], "b": {"c": "text"}}'' 200000' (DELIMITER ';')
\timing off
ROLLBACK;

-- case: check at commit
-- off: cairn.disabled_fast_paths=check at commit
-- nodes: 2
-- gateway: 2
-- delay: 1
CREATE TABLE w (id uuid PRIMARY KEY, code uuid UNIQUE);
-- pgbench: -M prepared -t 40
-- rate:
INSERT INTO w VALUES (md5(random()::text)::uuid, gen_random_uuid());

-- case: postponed claim
-- off: cairn.disabled_fast_paths=postponed claim
-- nodes: 2
-- gateway: 2
CREATE TABLE w (LIKE t INCLUDING ALL);
CREATE FUNCTION kept() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$;
CREATE TRIGGER kept BEFORE INSERT ON w FOR EACH ROW EXECUTE FUNCTION kept();
-- time:
\timing off
BEGIN;
\timing on
INSERT INTO w SELECT generate_series(1, 1000);
\timing off
ROLLBACK;

-- case: implicit lock, INSERT
-- off: cairn.disabled_fast_paths=implicit lock
CREATE TABLE w (LIKE t INCLUDING ALL);
-- time:
\timing off
BEGIN;
\timing on
INSERT INTO w SELECT i, i, i FROM generate_series(1, 100000) i;
\timing off
ROLLBACK;

-- case: implicit lock, DELETE
-- off: cairn.disabled_fast_paths=implicit lock
CREATE UNIQUE INDEX ON t (b);
-- time:
\timing off
BEGIN;
\timing on
DELETE FROM t;
\timing off
ROLLBACK;

-- case: batched counter
-- off: cairn.disabled_fast_paths=batched counter
-- nodes: 2
-- gateway: 2
-- time:
\timing off
BEGIN;
SET LOCAL app.new = 0;
\timing on
INSERT INTO t SELECT g FROM generate_series(49501, 50500) g
WHERE set_config('app.new', (current_setting('app.new')::int + 1)::text, true) <> '0'
ON CONFLICT (id) DO UPDATE SET a = 0 WHERE set_config('app.new', (current_setting('app.new')::int - 1)::text, true) <> '-1';
\timing off
ROLLBACK;

-- case: adjacent ranges
-- off: cairn.disabled_fast_paths=adjacent ranges
CREATE TABLE booking (during int4range, EXCLUDE USING gist (during WITH &&));
INSERT INTO booking SELECT int4range(i, i + 1) FROM generate_series(1, 2000) i;
-- time:
\timing off
BEGIN;
\timing on
DO $$ BEGIN FOR i IN 1..100 LOOP INSERT INTO booking VALUES (int4range(-i, 1 - i)); END LOOP; END $$;
\timing off
ROLLBACK;

-- case: buffer tail
-- off: cairn.disabled_fast_paths=buffer tail
-- time:
\timing off
CREATE TABLE w (LIKE t INCLUDING ALL);
\timing on
INSERT INTO w SELECT i, i, i FROM generate_series(1, 200000) i;
\timing off
DROP TABLE w;

-- case: buffer backlog
-- off: cairn.disabled_fast_paths=buffer backlog
-- time:
\timing off
CREATE TABLE w (LIKE t INCLUDING ALL); CREATE INDEX ON w (a);
\timing on
INSERT INTO w SELECT i, hashint4(i), i FROM generate_series(1, 200000) i;
\timing off
DROP TABLE w;

-- case: one-phase commit
-- off: cairn.disabled_fast_paths=one-phase commit
-- pgbench: -M prepared -t 200
-- rate:
\set id random(1, 50000)
UPDATE t SET b = b + 1 WHERE id = :id;

-- case: parallel commit
-- off: cairn.disabled_fast_paths=parallel commit
-- nodes: 3
-- gateway: 1
-- delay: 1
ALTER TABLE t SPLIT AT VALUES (25001);
-- leader: 1
\c - root
SELECT format('CALL cairn.move_leader(%s, 2)', max(range_id)) FROM cairn.ranges WHERE table_name = 't' \gexec
-- pgbench: -M prepared -t 30
-- rate:
\set id random(1, 25000)
UPDATE t SET b = b + 1 WHERE id IN (:id, :id + 25000);

-- case: deferred resolution
-- off: cairn.disabled_fast_paths=deferred resolution
-- nodes: 3
-- gateway: 1
ALTER TABLE t SPLIT AT VALUES (25001);
-- leader: 1
\c - root
SELECT format('CALL cairn.move_leader(%s, 2)', max(range_id)) FROM cairn.ranges WHERE table_name = 't' \gexec
-- clients: 8
-- pgbench: -M prepared -t 100
-- rate:
\set id random(1, 25000)
UPDATE t SET b = b + 1 WHERE id IN (:id, :id + 25000);

-- case: sorted run
-- off: cairn.disabled_fast_paths=sorted run
-- time:
\timing off
CREATE TABLE w (LIKE t INCLUDING ALL);
\timing on
INSERT INTO w SELECT i, i, i FROM generate_series(1, 100000) i;
\timing off
DROP TABLE w;

-- case: branch
-- off: cairn.disabled_fast_paths=branch
-- role: root
INSERT INTO t SELECT i, i % 100, i FROM generate_series(50001, 400000) i;
ANALYZE t;
-- time:
CREATE DATABASE copy TEMPLATE bench;
\timing off
DROP DATABASE copy;

-- case: write ahead
-- off: cairn.disabled_fast_paths=write ahead
-- time:
CREATE TABLE w AS SELECT i, repeat(md5(i::text), 4) FROM generate_series(1, 1000000) i;
CREATE INDEX ON w (i);
SELECT count(*) FROM w WHERE i % 7 = 0;
\timing off
DROP TABLE w;

-- case: specialised expression, parameter
-- off: cairn.disabled_fast_paths=specialised expression
-- time:
PREPARE search(text) AS SELECT count(*) FROM generate_series(1, 50000) g WHERE g > length(md5(repeat($1, 20)));
EXECUTE search('word');

-- case: membership batch
-- off: cairn.disabled_fast_paths=membership batch
-- time:
SELECT count(*) FROM generate_series(1, 300000) g WHERE g NOT IN (SELECT b FROM t WHERE id < 400);

-- case: CTE index
-- off: cairn.disabled_fast_paths=CTE index
-- time:
WITH c AS MATERIALIZED (SELECT id, b FROM t WHERE id <= 1500)
SELECT sum((SELECT b FROM c WHERE c.id = t.b LIMIT 1)) FROM t WHERE id <= 1500;

-- case: prepared key
-- off: cairn.disabled_fast_paths=prepared key
-- time:
DO $$ BEGIN FOR i IN 1..300 LOOP PERFORM count(y.a) FROM t x JOIN t y ON y.id = x.b WHERE x.id BETWEEN i AND i + 200; END LOOP; END $$;

-- case: parallel sort
-- off: cairn.disabled_fast_paths=parallel sort
-- time:
SELECT 'common prefix ' || hashint4(g) FROM generate_series(1, 500000) g ORDER BY 1 OFFSET 499999;

-- case: score bound
-- off: cairn.disabled_fast_paths=score bound
-- role: root
CREATE EXTENSION vector;
CREATE TABLE item (id int PRIMARY KEY, v vector(3));
INSERT INTO item SELECT i, ARRAY[i % 17, i % 19, i % 23] FROM generate_series(1, 5000) i;
CREATE INDEX ON item USING hnsw (v vector_l2_ops);
ANALYZE item;
-- pgbench: -M prepared -t 30
-- rate:
SELECT id FROM item WHERE v <-> '[1,1,1]' < 0.5 ORDER BY v <-> '[1,1,1]' LIMIT 10;

-- case: grouped view build
-- off: cairn.disabled_fast_paths=grouped view build
-- time:
CREATE MATERIALIZED VIEW total WITH (refresh = 'incremental') AS SELECT a, sum(b) FROM t GROUP BY a;
\timing off
DROP MATERIALIZED VIEW total;

-- case: untouched column
-- off: cairn.disabled_fast_paths=untouched column
SELECT format('CREATE TABLE wide (id int PRIMARY KEY, n int, %s)', string_agg(format('c%s varchar(20) DEFAULT ''word''', i), ', '))
FROM generate_series(1, 30) i \gexec
SELECT format('CREATE INDEX ON wide (c%s)', i) FROM generate_series(1, 10) i \gexec
INSERT INTO wide SELECT generate_series(1, 10000), 0;
-- time:
\timing off
BEGIN;
\timing on
UPDATE wide SET n = n + 1;
\timing off
ROLLBACK;
