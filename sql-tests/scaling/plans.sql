-- Pages and small joins, for which an order, a limit or an outer row must reach an index.
CREATE TABLE reader (id int PRIMARY KEY, email text NOT NULL UNIQUE, name text, wishes int[]);
CREATE TABLE loan (id int PRIMARY KEY, reader_id int NOT NULL, guarantor_id int, day int NOT NULL, fee int);
CREATE TABLE visit (branch int, id int, loan_id int NOT NULL, PRIMARY KEY (branch, id));
INSERT INTO reader SELECT n, 'r' || n, 'n' || n % 97, ARRAY[n, n + 7] FROM generate_series(1, {rows} / 2) n;
INSERT INTO loan SELECT n, (n + 1) / 2, n / 3, n / 2, n % 7 FROM generate_series(1, {rows}) n;
INSERT INTO visit SELECT n % 3, n, n * 2 FROM generate_series(1, {rows} / 2) n;
CREATE INDEX ON loan (reader_id, day);
CREATE INDEX ON loan (guarantor_id);
CREATE INDEX ON loan (day);
CREATE INDEX ON visit (loan_id);
CREATE VIEW guarded WITH (security_barrier) AS SELECT * FROM loan WHERE reader_id IN (SELECT id FROM reader WHERE name <> 'n1');
CREATE TABLE seat (id int PRIMARY KEY, hall int, tier int);
INSERT INTO seat SELECT n, n / 6, n % 3 FROM generate_series(1, {rows}) n;
CREATE INDEX ON seat (hall, tier DESC);
-- measured
SELECT d, count(l.id) FROM generate_series(10, 40, 10) d LEFT JOIN loan l ON l.day >= d AND l.day < d + 5 GROUP BY d;
SELECT l.fee FROM reader r JOIN loan l ON l.reader_id = r.id OR l.guarantor_id = r.id WHERE r.id < 5;
SELECT l.fee FROM reader r JOIN loan l ON l.id = ANY (r.wishes) WHERE r.id < 5;
SELECT u.id FROM reader r JOIN (SELECT id, day FROM loan UNION ALL SELECT id, loan_id FROM visit) u ON u.day = r.id WHERE r.email = 'r8';
SELECT u.id FROM reader r JOIN (SELECT id, day FROM loan UNION SELECT id, loan_id FROM visit) u ON u.day = r.id WHERE r.email = 'r8';
SELECT v.id FROM reader r LEFT JOIN (loan l JOIN visit v ON v.loan_id = l.id) ON l.reader_id = r.id WHERE r.email = 'r8';
SELECT v.id FROM loan l LEFT JOIN visit v ON v.loan_id = l.id JOIN reader r ON r.id = l.reader_id WHERE r.email = 'r8';
SELECT l.fee FROM reader r LEFT JOIN (SELECT DISTINCT ON (reader_id) * FROM loan ORDER BY reader_id, day DESC) l ON l.reader_id = r.id WHERE r.email = 'r8';
SELECT l.sum FROM reader r JOIN (SELECT reader_id, sum(fee) FROM loan GROUP BY 1) l ON l.reader_id = r.id WHERE r.email = 'r8';
SELECT l.rank FROM reader r JOIN (SELECT reader_id, rank() OVER (PARTITION BY reader_id ORDER BY fee) FROM loan) l ON l.reader_id = r.id WHERE r.email = 'r8';
SELECT g.fee FROM reader r JOIN guarded g ON g.reader_id = r.id WHERE r.email = 'r8';
SELECT fee FROM loan WHERE reader_id IN (SELECT loan_id FROM visit WHERE branch = 1 AND id < 20);
SELECT * FROM loan ORDER BY day DESC, fee LIMIT 10;
SELECT id, lag(fee) OVER (ORDER BY day DESC) FROM loan ORDER BY day DESC LIMIT 10;
SELECT DISTINCT r.id, r.name FROM reader r JOIN loan l ON l.reader_id = r.id WHERE l.fee > 1 ORDER BY r.id DESC LIMIT 10;
SELECT r.name, count(l.id) FROM reader r LEFT JOIN loan l ON l.reader_id = r.id GROUP BY r.id ORDER BY r.id LIMIT 10;
SELECT * FROM (SELECT id, day FROM loan UNION ALL SELECT id, loan_id FROM visit) u ORDER BY day DESC LIMIT 10;
SELECT max(day) FROM (SELECT day FROM loan UNION ALL SELECT loan_id FROM visit) u;
SELECT id FROM reader r WHERE EXISTS (SELECT FROM loan l JOIN visit v ON v.loan_id = l.id WHERE l.reader_id = r.id) ORDER BY email LIMIT 10;
SELECT id FROM loan l WHERE NOT EXISTS (SELECT FROM visit v WHERE v.loan_id = l.id) ORDER BY day LIMIT 10;
SELECT r.name, v.id FROM loan l LEFT JOIN visit v ON v.loan_id = l.id JOIN reader r ON r.id = l.reader_id ORDER BY l.day LIMIT 10;
SELECT EXISTS (SELECT FROM reader r JOIN loan l ON l.reader_id = r.id WHERE l.fee > 1);
SELECT * FROM visit WHERE id = 77;
SELECT tier, hall, count(*) FROM seat GROUP BY tier, hall LIMIT 10;
-- A lookup join is asked for whole groups.
-- requests: 2
SELECT r.id, sum(l.reader_id) FROM reader r JOIN loan l ON l.reader_id = r.id GROUP BY r.id ORDER BY r.id LIMIT 8;
-- A hashed subquery passes whole batches on to the join above it.
-- requests: 9
SELECT l.id, r.name FROM loan l JOIN reader r ON r.id = l.reader_id
WHERE l.id % 40 = 0 OR l.id IN (SELECT loan_id FROM visit WHERE loan_id < 5) ORDER BY l.id LIMIT 20;
