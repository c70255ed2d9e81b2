CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TYPE size AS (width int);

-- A table with a parent and a child.
CREATE TABLE account (id int PRIMARY KEY, n int);
CREATE TABLE invoice (id int PRIMARY KEY, account int REFERENCES account, n int CONSTRAINT positive CHECK (n > 0));
CREATE TABLE line (id int PRIMARY KEY, invoice int REFERENCES invoice ON DELETE CASCADE, n int, s size);
CREATE INDEX invoice_n ON invoice (n);
CREATE TRIGGER pass BEFORE UPDATE ON account FOR EACH ROW EXECUTE FUNCTION pass();
CREATE TRIGGER pass BEFORE UPDATE ON invoice FOR EACH ROW EXECUTE FUNCTION pass();
INSERT INTO account VALUES (1, 1), (2, 1);
INSERT INTO invoice VALUES (1, 1, 1), (2, 1, 1);
INSERT INTO line VALUES (1, 1, 1);

-- A partitioned table with a parent and a child.
CREATE TABLE event (day int PRIMARY KEY, account int REFERENCES account, n int) PARTITION BY RANGE (day);
CREATE TABLE event_old PARTITION OF event FOR VALUES FROM (0) TO (10);
CREATE TABLE event_new PARTITION OF event FOR VALUES FROM (10) TO (20);
CREATE TABLE event_next (LIKE event INCLUDING ALL);
CREATE TABLE tag (day int REFERENCES event);
CREATE INDEX event_n ON ONLY event (n);
CREATE INDEX event_old_n ON event_old (n);
INSERT INTO event VALUES (1, 1, 1), (11, 1, 1), (12, 1, 1);

-- Two levels of partitions, and a default partition.
CREATE TABLE log (day int, kind int) PARTITION BY LIST (day);
CREATE TABLE log_1 PARTITION OF log FOR VALUES IN (1) PARTITION BY LIST (kind);
CREATE TABLE log_1_1 PARTITION OF log_1 FOR VALUES IN (1);
CREATE TABLE log_1_2 PARTITION OF log_1 FOR VALUES IN (2);
CREATE TABLE log_other PARTITION OF log DEFAULT;
CREATE TABLE log_2 (LIKE log);
