-- Bulk statements over indexes whose order is not that of the table.
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE child (id int PRIMARY KEY, parent int, code text, n int);
INSERT INTO parent SELECT generate_series(0, 100000 / :shrink - 1);
INSERT INTO child SELECT i, i * 7919::bigint % (100000 / :shrink), md5(i::text) FROM generate_series(1, 1000000 / :shrink) i;
ANALYZE parent, child;

-- once: scattered-index
CREATE INDEX ON child (parent);
-- once: scattered-foreign-key
ALTER TABLE child ADD FOREIGN KEY (parent) REFERENCES parent;
-- once: scattered-update-join
UPDATE child c SET n = 1 FROM parent p WHERE p.id = c.parent AND p.id % 2 = 0;
-- once: scattered-delete
DELETE FROM child WHERE id % 4 = 0;
-- once: scattered-unique-index
CREATE UNIQUE INDEX ON child (code);
-- once: scattered-unique-delete
DELETE FROM child WHERE id % 4 = 1;
