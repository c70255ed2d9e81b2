-- Many spans, lookups and subqueries share their requests.
CREATE TABLE parent (id int PRIMARY KEY, picks int[]);
CREATE TABLE child (id int PRIMARY KEY, parent_id int, kind int, n int);
CREATE TABLE doc (tenant int, id int, PRIMARY KEY (tenant, id));
INSERT INTO parent SELECT i, ARRAY[i, i + 1] FROM generate_series(0, 199) i;
INSERT INTO child SELECT i, i / 4, i % 20, i % 7 FROM generate_series(1, {rows}) i;
INSERT INTO doc SELECT i % 3, i FROM generate_series(1, {rows}) i;
CREATE INDEX ON child (parent_id);
CREATE INDEX ON child (kind);
-- measured
-- requests: 2
SELECT * FROM child WHERE parent_id IN (1, 3, 5, 7, 9, 11, 13, 15, 17, 19, 21, 23, 25, 27, 29);
-- requests: 3
SELECT * FROM parent p JOIN child c ON c.parent_id = ANY (p.picks) WHERE p.id < 15;
SELECT (SELECT sum(n) FROM child WHERE parent_id = p.id), ARRAY(SELECT n FROM child WHERE parent_id = p.id)
FROM parent p ORDER BY id LIMIT 20;
-- requests: 3
SELECT * FROM parent p, LATERAL (SELECT n FROM child WHERE parent_id = p.id ORDER BY id DESC LIMIT 2) c;
-- requests: 5
SELECT ARRAY(SELECT ARRAY(SELECT n FROM child WHERE parent_id = c.id + c.n)::text FROM child c WHERE parent_id = p.id)
FROM parent p WHERE id < 20;
WITH chosen AS MATERIALIZED (SELECT id FROM parent WHERE id < 3)
SELECT ARRAY(SELECT n FROM child WHERE parent_id = p.id EXCEPT SELECT id FROM chosen) FROM parent p WHERE id < 16;
SELECT id FROM parent p WHERE id < 15 AND EXISTS (SELECT FROM child WHERE kind = p.id AND n > 1);
SELECT * FROM doc WHERE id = 500;
-- requests: 3
SELECT * FROM child ORDER BY parent_id LIMIT 5 OFFSET 100;
