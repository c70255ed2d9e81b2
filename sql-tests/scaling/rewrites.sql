-- Statements that read few rows only once views, subqueries and windows have been rewritten.
CREATE TABLE account (id int PRIMARY KEY, name text);
CREATE TABLE event (id int PRIMARY KEY, account bigint, amount int);
CREATE INDEX ON event (account, id);
CREATE TABLE region (id int PRIMARY KEY, name text);
INSERT INTO account SELECT g, 'A' || g FROM generate_series(1, {rows} / 4) g;
INSERT INTO event SELECT g, g / 4, g FROM generate_series(1, {rows}) g;
INSERT INTO region SELECT g, 'r' || g FROM generate_series(1, 20) g;
CREATE FUNCTION is_of(e event, who bigint) RETURNS boolean LANGUAGE sql STABLE AS 'SELECT e.account = who';
CREATE FUNCTION handle(text) RETURNS text LANGUAGE sql AS 'SELECT lower($1)';
CREATE INDEX ON account (handle(name));
-- measured
SELECT id FROM event e WHERE is_of(e, 7);
SELECT id FROM account WHERE handle(name) = 'a7';
SELECT count(*), (SELECT min(id) FROM region) FROM event WHERE current_setting('application_name') = 'nothing of the kind';
SELECT * FROM (SELECT id, row_number() OVER (ORDER BY id) AS n FROM event) e WHERE n BETWEEN 11 AND 20;
SELECT * FROM (SELECT id, rank() OVER (ORDER BY account) AS n FROM event) e WHERE n <= 5;
SELECT * FROM account a LEFT JOIN (SELECT DISTINCT ON (account) * FROM event ORDER BY account, id DESC) e ON e.account = a.id WHERE a.id = 7;
SELECT * FROM account a JOIN (SELECT account, sum(amount) FROM event GROUP BY account) e ON e.account = a.id WHERE a.id IN (7, 8);
SELECT * FROM account a JOIN (SELECT account, sum(amount) OVER (PARTITION BY account) FROM event) e ON e.account = a.id WHERE a.id = 7;
SELECT r.name FROM region r LEFT JOIN (SELECT amount, count(*) FROM event GROUP BY amount) e ON e.amount = r.id;
SELECT * FROM region r LEFT JOIN (SELECT e.id, coalesce(a.name, '') FROM event e JOIN account a ON a.id = e.account) v ON v.id = r.id WHERE r.name = 'r7';
SELECT DISTINCT id, amount FROM event ORDER BY id LIMIT 10;
WITH large AS (SELECT * FROM event WHERE amount > 5) SELECT * FROM account a WHERE id = 7 AND EXISTS (SELECT FROM large WHERE account = a.id);
SELECT count(*) FROM event WHERE EXISTS (SELECT FROM region WHERE name = 'none');
WITH e AS NOT MATERIALIZED (SELECT * FROM event) SELECT * FROM e a, e b WHERE a.id = 7 AND b.id = a.account;
SELECT account, amount, count(*) FROM event GROUP BY account, ROLLUP (amount) HAVING account = 7;
