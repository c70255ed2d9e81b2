-- Statements that write or copy a whole table.
CREATE TABLE accounts (aid int PRIMARY KEY, bid int, abalance int, filler char(84));
INSERT INTO accounts SELECT i, (i - 1) / 100000 + 1, 0, '' FROM generate_series(1, 1000000 / :shrink) i;
VACUUM ANALYZE accounts;
-- This keeps the load's checkpoints and compactions out of the measurements.
SELECT pg_sleep(10.0 / :shrink);

-- once: create-index
CREATE INDEX by_branch ON accounts (bid, aid);
-- setup:
DROP INDEX by_branch;
-- once: create-table-as
CREATE TABLE copied AS SELECT * FROM accounts;
-- once: update-many
UPDATE copied SET abalance = abalance + 1 WHERE aid % 4 = 0;
-- once: delete-many
DELETE FROM copied WHERE aid % 2 = 0;
-- once: copy-out
\copy accounts TO '/dev/null'
