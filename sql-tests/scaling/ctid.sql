-- Rows that a subquery has chosen by their ctid are looked up.
CREATE TABLE log (id int PRIMARY KEY, at int NOT NULL, message text);
INSERT INTO log SELECT i, i, 'entry' FROM generate_series(1, {rows}) i;
CREATE INDEX ON log (at);
-- measured
DELETE FROM log WHERE ctid IN (SELECT ctid FROM log WHERE at < 900 ORDER BY at LIMIT 20);
DELETE FROM log WHERE ctid = ANY (ARRAY(SELECT ctid FROM log ORDER BY at LIMIT 20));
WITH old AS (SELECT ctid FROM log ORDER BY at LIMIT 20 FOR UPDATE) UPDATE log SET message = NULL FROM old WHERE log.ctid = old.ctid;
