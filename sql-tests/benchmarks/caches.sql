-- Each cache and read-ahead against its absence, while all others stay on. A case starts with empty caches.
CREATE TABLE t (id int PRIMARY KEY, r int, n int, a int, b int, pad text);
INSERT INTO t SELECT i, i % 50, i % 1000, i, i % 7, repeat(md5(i::text), 3) FROM generate_series(1, 600000 / :shrink) i;
CREATE TABLE queue (id int PRIMARY KEY);
INSERT INTO queue SELECT generate_series(1, 20000);
DELETE FROM queue WHERE id < 19990;
ANALYZE t, queue;
-- restart:
-- This loads the catalog and the statistics.
EXPLAIN SELECT * FROM t JOIN queue USING (id);
-- clients: 4

-- case: span-cache
-- off: --without-cache=span-cache
-- pgbench: -M prepared -t 2500
-- rate:
\set i random(1, 60000 / :shrink)
SELECT sum(n) FROM t WHERE id BETWEEN :i AND :i + 99;

-- case: row-cache
-- flags: --cache=32MiB
-- off: --without-cache=row-cache
-- pgbench: -M prepared -t 7500
-- rate:
\set i random(1, 4000 / :shrink) * 150
SELECT n FROM t WHERE id = :i;

-- case: block-cache
-- flags: --cache=128MiB
-- off: --without-cache=block-cache
-- pgbench: -M prepared -t 6000
-- rate:
\set i random(1, 600000 / :shrink)
SELECT n FROM t WHERE id = :i;

-- case: empty-spans
-- off: --without-cache=empty-spans
-- pgbench: -M prepared -t 400
-- rate:
SELECT id FROM queue ORDER BY id LIMIT 1;

-- case: column-cache
-- off: --without-cache=column-cache
-- time:
SELECT r, count(*), sum(n) FROM t GROUP BY r;

-- case: column-patches
-- off: --without-cache=column-patches
-- time:
\timing off
UPDATE t SET n = n + 1 WHERE id IN (SELECT i * 199 FROM generate_series(1, 3000) i);
\timing on
SELECT r, count(*), sum(n) FROM t GROUP BY r;

-- case: neighbour-columns
-- off: --without-cache=neighbour-columns
-- once:
SELECT r, count(*), sum(n) FROM t GROUP BY r;
SELECT sum(a) FROM t;
SELECT max(b) FROM t;

-- case: neighbour-leaves
-- off: --without-cache=neighbour-leaves
-- once:
PREPARE point AS SELECT n FROM t WHERE id = $1;
SELECT format('EXECUTE point(%s)', abs(hashint4(i) % (600000 / :shrink))) FROM generate_series(1, 50000 / :shrink) i \gexec

-- case: scan-ahead
-- off: --without-cache=scan-ahead
-- once:
UPDATE t SET n = 0 WHERE (a + b) % 10 = 3;

-- case: scan-tasks
-- off: --without-cache=scan-tasks
-- time:
SELECT count(*) FROM t WHERE pad LIKE '%abc%';

-- case: disk-prefetch
-- flags: --cache=16MiB
-- off: --without-cache=disk-prefetch
-- clients: 32
-- pgbench: -M prepared -t 500
-- rate:
-- Now and then a client drops the files of the nodes from the page cache.
\if random(1, 500) = 1
\shell find :data -name '*.sst' -exec dd if={} iflag=nocache count=0 status=none ';' &
\endif
\set i random(1, 600000 / :shrink)
SELECT n FROM t WHERE id = :i;

-- case: ranges-ahead
-- nodes: 3
-- gateway: 2
-- off: --without-cache=ranges-ahead
CREATE TABLE parts (id int PRIMARY KEY, n int);
SELECT format('ALTER TABLE parts SPLIT AT VALUES (%s)', key) FROM generate_series(1250, 19999, 1250) key \gexec
INSERT INTO parts SELECT i, i FROM generate_series(1, 20000) i;
ANALYZE parts;
-- leader: 1
-- clients: 1
-- pgbench: -M prepared -t 100
-- rate:
SELECT sum(n) FROM parts;
