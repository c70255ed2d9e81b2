-- Queries that read a whole table.
CREATE TABLE accounts (aid int PRIMARY KEY, bid int, abalance int, filler char(84));
INSERT INTO accounts SELECT i, (i - 1) / 100000 + 1, 0, '' FROM generate_series(1, 1000000 / :shrink) i;
VACUUM ANALYZE accounts;
-- This keeps the load's checkpoints and compactions out of the measurements.
SELECT pg_sleep(10.0 / :shrink);

-- time: scan-count
SELECT count(*) FROM accounts;
-- time: scan-filter-aggregate
SELECT count(*), sum(bid), min(aid), max(aid) FROM accounts WHERE aid % 7 = 3;
-- time: scan-group
SELECT bid, count(*), avg(aid) FROM accounts GROUP BY bid ORDER BY bid;
-- time: scan-join
SELECT count(*) FROM accounts a JOIN accounts b ON b.aid = a.aid + a.bid;
-- time: scan-top-10
SELECT aid FROM accounts ORDER BY aid % 1000 DESC, aid LIMIT 10;
-- time: scan-min-max
SELECT min(aid), max(aid) FROM accounts;

-- setup:
UPDATE accounts SET filler = 'changed' WHERE aid % 1000 = 0;
-- once: scan-after-writes
SELECT count(*), sum(bid), min(aid), max(aid) FROM accounts WHERE aid % 7 = 3;
