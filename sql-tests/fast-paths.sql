-- A case for each fast path, which crates/server/node/tests/fast_paths.rs runs under `eager`, with the path and without it.
--
-- Each line is a message, and $1 is 7. A case runs many times, so it must leave its results unchanged. It connects to node 2,
-- which leads all ranges but one, unless it names another. Nodes 3 and 4 are in the same region, and node 1 is far.
-- The node `alone` is a cluster of its own, without tables.

CREATE TABLE item (id int PRIMARY KEY, a int, b int)
INSERT INTO item SELECT g, g % 2, g FROM generate_series(1, 20) g
CREATE INDEX ON item (a)
CREATE TABLE coded (id int PRIMARY KEY, code int UNIQUE)
CREATE TABLE price (id int PRIMARY KEY, cents int) WITH (locality = 'global')
INSERT INTO price VALUES (1, 100)
CREATE TABLE booking (during int4range, EXCLUDE USING gist (during WITH &&))
CREATE TABLE parted (k int) PARTITION BY LIST (k)
CREATE TABLE parted_1 PARTITION OF parted FOR VALUES IN (1)
CREATE TABLE parted_2 PARTITION OF parted FOR VALUES IN (2)
INSERT INTO parted VALUES (1), (2)
CREATE TABLE essay (id int PRIMARY KEY, n int, body text)
INSERT INTO essay VALUES (1, 0, repeat('x', 9000))
CREATE TABLE watched (id int PRIMARY KEY)
CREATE FUNCTION kept() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$
CREATE TRIGGER kept BEFORE INSERT ON watched FOR EACH ROW EXECUTE FUNCTION kept()
CREATE FUNCTION twice(n int) RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN 2 * n; END $$
CREATE FUNCTION pair() RETURNS int[] LANGUAGE plpgsql AS $$ DECLARE a int[] := '{1}'; BEGIN a[2] := 2; RETURN a; END $$
CREATE SEQUENCE ticket
CREATE EXTENSION vector
CREATE TABLE place (id int PRIMARY KEY, v vector(2))
INSERT INTO place SELECT g, ARRAY[g, g] FROM generate_series(1, 20) g
CREATE INDEX ON place USING hnsw (v vector_l2_ops)
CREATE TABLE account (id int PRIMARY KEY, n int)
INSERT INTO account VALUES (1, 0), (2, 0), (3, 0)
CREATE TABLE history (n int)
CREATE TABLE shop (id int PRIMARY KEY)
CREATE TABLE shelf (id int PRIMARY KEY, shop int NOT NULL REFERENCES shop, n int)
ALTER TABLE shop SET TENANTS
INSERT INTO shop VALUES (1), (2)
INSERT INTO shelf VALUES (7, 1, 70), (8, 2, 80)
ANALYZE
CREATE DATABASE branch TEMPLATE cairn
ALTER TABLE account SPLIT AT VALUES (1), (2), (3), (4)
SELECT pg_sleep(5)
-- The balancer would spread the leaders, so these calls precede each case.
-- leaders: SELECT format('CALL cairn.move_leader(%s, %s)', range_id, 2 + (start_key LIKE '%\\x81\\x03')::int) FROM cairn.ranges

-- case: statement cache
SELECT sum(b) FROM item

-- case: literal lifting
SELECT b FROM item WHERE id = 2
SELECT b FROM item WHERE id = 3

-- case: plan cache
SELECT sum(b) FROM item

-- case: compiled statement
SELECT b FROM item WHERE id = $1

-- case: early pruning
BEGIN; CREATE TABLE parted_3 PARTITION OF parted FOR VALUES IN (3); SELECT k FROM parted WHERE k = 1; ROLLBACK

-- case: simple expression
SELECT twice(b) FROM item ORDER BY id

-- case: in-place assignment
SELECT pair()

-- case: announced change
-- node: 3
SELECT b FROM item WHERE id = 2

-- case: undated read
-- node: 3
SELECT b FROM item WHERE id = 2

-- case: filter push-down
SET cairn.fast_paths = on
SELECT id FROM item WHERE b = 7 LIMIT 1
SELECT id FROM item WHERE b = 7 FOR UPDATE

-- case: fragment
SELECT sum(b) FROM item

-- case: parallel scan
SELECT sum(b) FROM item

-- case: pipeline
SELECT count(*) FROM item x JOIN item y ON x.b = y.b

-- case: replica scan
-- node: 3
SELECT count(*) FROM item x JOIN item y ON x.b = y.b

-- case: specialised expression
SELECT count(*) FROM generate_series(1, 5) g WHERE g IN (2, 4, 6)
SELECT sum(g + abs($1::int))::int FROM generate_series(1, 5) g

-- case: subquery memo
SELECT sum((SELECT u.b FROM item u WHERE u.id > item.a ORDER BY u.id LIMIT 1)) FROM item

-- case: call memo
SELECT twice(a) FROM item ORDER BY id

-- case: reused subquery
WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 5) SELECT sum(n) FROM r

-- case: local call
SELECT b FROM item WHERE id = 2
SELECT id FROM item ORDER BY id LIMIT 3
UPDATE item SET b = b WHERE id = 2

-- case: shared request
-- node: 3
SELECT sum((SELECT u.b FROM item u WHERE u.id > item.b ORDER BY u.id LIMIT 1)) FROM item

-- case: base scan
-- database: branch
SELECT sum(b) FROM item

-- case: offset skip
SELECT id FROM item ORDER BY id LIMIT 1 OFFSET 3

-- case: sample skip
SELECT count(*) FROM item TABLESAMPLE SYSTEM (100)

-- case: emptied span
BEGIN; DELETE FROM item WHERE id < 3; SELECT min(id) FROM item; SELECT min(id) FROM item; ROLLBACK

-- case: catalog key hint
SELECT count(*) FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid WHERE c.relname = 'item' AND a.attnum > 0

-- case: unread value
UPDATE essay SET n = 1
SELECT n, md5(body) FROM essay

-- case: forwarded statement
-- node: 3
UPDATE item SET b = 2 WHERE id = 2 RETURNING b

-- case: validated commit
-- node: 1
SELECT sum(b) FROM item

-- case: global read
-- node: 1
SELECT cents FROM price WHERE id = 1

-- case: begin with lock
-- node: 3
BEGIN
UPDATE item SET b = 2 WHERE id = 2 RETURNING b
COMMIT

-- case: direct write
BEGIN; INSERT INTO coded SELECT g, g FROM generate_series(1, 5) g; DELETE FROM coded WHERE id > 3; CREATE INDEX ON coded (code, id); TABLE coded; ROLLBACK

-- case: parallel load
BEGIN; INSERT INTO coded SELECT g, g FROM generate_series(1, 5) g; TABLE coded; ROLLBACK

-- case: check at commit
SET cairn.fast_paths = on
INSERT INTO coded VALUES (1, 1)
DELETE FROM coded RETURNING *

-- case: postponed claim
SET cairn.fast_paths = on
BEGIN; INSERT INTO watched SELECT generate_series(1, 7); TABLE watched; ROLLBACK

-- case: implicit lock
INSERT INTO coded VALUES (1, 1), (2, NULL)
DELETE FROM coded

-- case: batched counter
BEGIN; SET LOCAL app.new = 0; INSERT INTO item SELECT g FROM generate_series(19, 23) g WHERE set_config('app.new', (current_setting('app.new')::int + 1)::text, true) <> '0' ON CONFLICT (id) DO UPDATE SET a = 0 WHERE set_config('app.new', (current_setting('app.new')::int - 1)::text, true) <> '-1'; SHOW app.new; ROLLBACK

-- case: adjacent ranges
BEGIN; INSERT INTO booking VALUES ('[1,3)'), ('[3,4)'), ('[2,5)') ON CONFLICT DO NOTHING; SELECT * FROM booking ORDER BY 1; ROLLBACK

-- case: buffer tail
BEGIN; INSERT INTO coded SELECT g, -g FROM generate_series(1, 9) g; TABLE coded; ROLLBACK

-- case: buffer backlog
BEGIN; INSERT INTO coded SELECT g, -g FROM generate_series(9, 1, -1) g; TABLE coded; ROLLBACK

-- case: one-phase commit
UPDATE account SET n = 1 WHERE id = 1
SELECT n FROM account WHERE id = 1

-- case: one-phase commit
-- node: alone
SET cairn.fast_paths = on
CREATE TABLE halves (id int PRIMARY KEY)
ALTER TABLE halves SPLIT AT VALUES (2)
INSERT INTO halves VALUES (1), (2)
TABLE halves
DROP TABLE halves

-- case: parallel commit
SET cairn.fast_paths = on
UPDATE account SET n = 3
SELECT n FROM account

-- case: deferred resolution
SET cairn.fast_paths = on
UPDATE account SET n = 4
SELECT n FROM account

-- case: sorted run
INSERT INTO coded SELECT g, g FROM generate_series(1, 9) g
DELETE FROM coded RETURNING *

-- case: write ahead
CREATE TABLE ahead AS SELECT generate_series(1, 9) AS n
SELECT sum(n) FROM ahead
DROP TABLE ahead

-- case: branch
CREATE DATABASE empty TEMPLATE cairn
DROP DATABASE empty

-- case: membership batch
SELECT count(*) FROM generate_series(1, 50) g WHERE g NOT IN (SELECT b FROM item)

-- case: CTE index
WITH c AS MATERIALIZED (SELECT id, b FROM item) SELECT sum((SELECT b FROM c WHERE c.id = item.b LIMIT 1)) FROM item

-- case: prepared key
SELECT y.a FROM item x JOIN item y ON y.id = x.b WHERE x.id = 3

-- case: parallel sort
SELECT g FROM generate_series(1, 300) g ORDER BY g % 7, g

-- case: score bound
SET enable_seqscan = off
SELECT id FROM place WHERE v <-> '[1,1]' < 2 ORDER BY v <-> '[1,1]' LIMIT 10

-- case: grouped view build
CREATE MATERIALIZED VIEW total WITH (refresh = 'incremental') AS SELECT a, sum(b) FROM item GROUP BY a
SELECT * FROM total ORDER BY a
DROP MATERIALIZED VIEW total

-- case: untouched column
UPDATE item SET b = b WHERE id = 2 RETURNING *

-- case: row id slice
SET cairn.fast_paths = on
BEGIN; UPDATE account SET n = 5 WHERE id = 1; INSERT INTO history VALUES (1); COMMIT
DELETE FROM history RETURNING n

-- case: tenant guess
BEGIN; SELECT id FROM shop WHERE id = 1; SELECT n FROM shelf WHERE id = 7; SELECT n FROM shelf WHERE id = 8; COMMIT
