-- ORs over several kinds of index, and conditions whose values reach an index as parameters.
CREATE EXTENSION IF NOT EXISTS pg_trgm;
CREATE TABLE member (id int PRIMARY KEY, phone text, badge text, name text, data jsonb, address inet, active boolean, state text, team int, seen int);
INSERT INTO member SELECT n, CASE WHEN n % 2 = 0 THEN 'p' || n || '.' END, CASE WHEN n % 3 = 0 THEN 'b' || n END, CASE WHEN n < 9 THEN md5(n::text) ELSE 'other' END,
    jsonb_build_object('sku', 's' || n, 'lot', 's' || n + 1), '10.0.0.0'::inet + n, n > 3, CASE WHEN n < 4 THEN 'new' WHEN n < 8 THEN 'busy' ELSE 'done' END, n / 5, n
    FROM generate_series(1, {rows}) n;
CREATE UNIQUE INDEX ON member (phone) WHERE phone IS NOT NULL;
CREATE UNIQUE INDEX ON member (badge) WHERE badge IS NOT NULL;
CREATE INDEX ON member (id) WHERE state = 'new';
CREATE INDEX ON member (seen) WHERE state = 'busy';
CREATE INDEX ON member USING gin (name gin_trgm_ops);
CREATE INDEX ON member ((data ->> 'sku'));
CREATE INDEX ON member (address);
CREATE INDEX ON member (active);
CREATE INDEX ON member (team, seen);
CREATE TABLE reading (sensor int, at int, PRIMARY KEY (sensor, at));
INSERT INTO reading SELECT n % 5, n FROM generate_series(1, {rows}) n;
CREATE INDEX ON reading ((sensor < at));
PREPARE by_phones (text[]) AS SELECT id FROM member WHERE phone = ANY ($1);
PREPARE by_names (text[]) AS SELECT id FROM member WHERE name ILIKE ANY ($1);
PREPARE by_field (text, text) AS SELECT id FROM member WHERE data ->> $1 = $2;
PREPARE first_by_field (text) AS SELECT id FROM member ORDER BY data ->> $1 LIMIT 3;
PREPARE due (text, text) AS SELECT id FROM member WHERE state = $1 OR state = $2 AND seen < 6;
-- measured
SELECT id FROM member WHERE phone = 'p10.' OR badge = 'b9';
SELECT id FROM member WHERE id = 70 OR name LIKE '%c4ca42%';
SELECT id FROM member WHERE state = 'new' OR state = 'busy';
EXECUTE due ('new', 'busy');
EXECUTE by_phones ('{p2., p4.}');
EXECUTE by_names ('{%C4CA42%, %c81e72%}');
EXECUTE by_field ('sku', 's7');
EXECUTE first_by_field ('sku');
SELECT id FROM member WHERE phone SIMILAR TO 'p998%';
SELECT id FROM member WHERE address << '10.0.1.0/29';
SELECT id FROM member WHERE active <> true;
SELECT id FROM member WHERE (id > 3) = false;
SELECT id FROM member WHERE (team, seen) > ({rows} / 10, 0) AND (team, seen) <= ({rows} / 10 + 2, 0);
SELECT b.id FROM member a JOIN member b ON b.id = (SELECT id FROM member WHERE team = a.id AND seen % 5 = 1) WHERE a.id < 4 AND b.seen > 7;
SELECT * FROM (SELECT id FROM member FOR UPDATE) locked WHERE id = 5;
SELECT id FROM member WHERE id = (SELECT max(id) - 5 FROM member) OR team = (SELECT id FROM member WHERE data ->> 'sku' = 's9');
SELECT b.id FROM member a JOIN member b ON b.id <= (SELECT max(id) FROM member WHERE team = a.id) WHERE a.id = 1;
SELECT * FROM reading WHERE (sensor, at) BETWEEN (2, {rows} / 2) AND (2, {rows} / 2 + 20);
SELECT id FROM member WHERE id = 5 AND id IN (SELECT id FROM member FOR UPDATE);
SELECT * FROM reading WHERE (sensor < at) = false;
