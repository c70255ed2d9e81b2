-- The rate of a job queue should not fall as its dead versions grow. Run it with `--seconds 40`.
CREATE TABLE job (id bigserial PRIMARY KEY, payload text);

-- rate: queue-at-first
INSERT INTO job (payload) VALUES ('work');
DELETE FROM job WHERE id = (SELECT id FROM job ORDER BY id FOR UPDATE SKIP LOCKED LIMIT 1) RETURNING payload;
-- rate: queue-later
INSERT INTO job (payload) VALUES ('work');
DELETE FROM job WHERE id = (SELECT id FROM job ORDER BY id FOR UPDATE SKIP LOCKED LIMIT 1) RETURNING payload;
-- rate: queue-at-last
INSERT INTO job (payload) VALUES ('work');
DELETE FROM job WHERE id = (SELECT id FROM job ORDER BY id FOR UPDATE SKIP LOCKED LIMIT 1) RETURNING payload;
