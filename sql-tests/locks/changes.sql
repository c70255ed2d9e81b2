-- Each line is a schema change.
ALTER TABLE invoice ADD note text
ALTER TABLE invoice ALTER n TYPE bigint
ALTER TABLE invoice ALTER account TYPE bigint
ALTER TABLE invoice ALTER n SET NOT NULL
ALTER TABLE invoice ALTER n SET STATISTICS 5, SET (fillfactor = 70), CLUSTER ON invoice_n
ALTER TABLE invoice ADD FOREIGN KEY (n) REFERENCES account
ALTER TABLE invoice DROP CONSTRAINT invoice_account_fkey
ALTER TABLE invoice VALIDATE CONSTRAINT positive
ALTER TABLE invoice RENAME n TO total
CREATE INDEX ON invoice (account)
REINDEX TABLE invoice
DROP INDEX invoice_n
DROP TRIGGER pass ON invoice
CREATE TABLE payment (invoice int REFERENCES invoice)
TRUNCATE line
DROP TABLE line
LOCK invoice IN SHARE MODE
LOCK invoice
ALTER TYPE size ADD ATTRIBUTE height int

-- One partition.
CREATE INDEX ON event_old (account)
REINDEX TABLE event_old
ALTER TABLE event_old ADD CHECK (n > 0)
ALTER INDEX event_n ATTACH PARTITION event_old_n
LOCK event_old
TRUNCATE log_1_1
TRUNCATE log_other
DROP TABLE log_1_1

-- A partitioned table.
ALTER TABLE event ADD note text
ALTER TABLE event RENAME TO happening
ALTER TABLE event ENABLE ROW LEVEL SECURITY
ALTER TABLE ONLY event ALTER n SET DEFAULT 1
CREATE INDEX ON ONLY event (account)
CREATE TRIGGER pass AFTER INSERT ON event EXECUTE FUNCTION pass()
CREATE TABLE event_later PARTITION OF event FOR VALUES FROM (30) TO (40)
ALTER TABLE event ATTACH PARTITION event_next FOR VALUES FROM (20) TO (30)
ALTER TABLE event DETACH PARTITION event_old
ALTER TABLE log ATTACH PARTITION log_2 FOR VALUES IN (2)

-- These change nothing.
CREATE TABLE IF NOT EXISTS line (invoice int REFERENCES invoice)
CREATE TABLE IF NOT EXISTS event_new PARTITION OF event FOR VALUES FROM (10) TO (20)
CREATE INDEX IF NOT EXISTS invoice_n ON invoice (n)
ALTER TABLE invoice ADD IF NOT EXISTS account int REFERENCES account
ALTER TABLE event ADD IF NOT EXISTS n int
ALTER TABLE event DROP IF EXISTS missing
ALTER TABLE IF EXISTS missing ADD FOREIGN KEY (n) REFERENCES account
DROP TRIGGER IF EXISTS missing ON invoice
DROP POLICY IF EXISTS missing ON invoice
