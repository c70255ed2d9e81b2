-- Subqueries and orders that must reach the partitions or the inheritance children of a table.
CREATE TABLE setting (name text PRIMARY KEY, value int);
INSERT INTO setting VALUES ('day', 0), ('id', 77);
CREATE TABLE sale (id int, day int, code text) PARTITION BY LIST (day);
CREATE TABLE sale_today PARTITION OF sale FOR VALUES IN (0);
CREATE TABLE sale_earlier PARTITION OF sale DEFAULT;
INSERT INTO sale SELECT n, n / 10, 'C' || n FROM generate_series(1, {rows}) n;
CREATE INDEX ON sale_today (id);
CREATE INDEX ON sale_earlier (id);
CREATE INDEX ON sale (lower(code));
CREATE TABLE log (id int PRIMARY KEY);
CREATE TABLE old_log (PRIMARY KEY (id)) INHERITS (log);
INSERT INTO old_log SELECT generate_series(1, {rows});
PREPARE sorted (text) AS SELECT * FROM sale ORDER BY CASE WHEN $1 = 'day' THEN day END, CASE WHEN $1 = 'id' THEN id END LIMIT 5;
-- measured
SELECT count(*) FROM sale WHERE day = (SELECT value FROM setting WHERE name = 'day');
DELETE FROM sale WHERE id = (SELECT value FROM setting WHERE name = 'id');
SELECT * FROM log WHERE id = (SELECT value FROM setting WHERE name = 'id');
DELETE FROM log WHERE id = ANY (ARRAY(SELECT id FROM log ORDER BY id LIMIT 5));
SELECT * FROM sale ORDER BY lower(code) DESC LIMIT 5;
SELECT max(lower(code)) FROM sale;
EXECUTE sorted ('id');
