-- A job queue leaves dead versions at its head, and a counter leaves them on one row.
CREATE TABLE job (id bigserial PRIMARY KEY, payload text);
CREATE TABLE counter (id int PRIMARY KEY, n bigint);
INSERT INTO counter VALUES (1, 0);

-- rate: queue
INSERT INTO job (payload) VALUES ('work');
DELETE FROM job WHERE id = (SELECT id FROM job ORDER BY id FOR UPDATE SKIP LOCKED LIMIT 1) RETURNING payload;
-- rate: hot-row
UPDATE counter SET n = n + 1 WHERE id = 1;
