-- Forms that query builders write.
CREATE TABLE offer (id int PRIMARY KEY, name varchar(20) UNIQUE, price numeric(9, 2) UNIQUE, at timestamp UNIQUE);
INSERT INTO offer SELECT g, 'n' || g, g, timestamp '2020-01-01' + g * interval '1 hour' FROM generate_series(1, {rows}) g;
CREATE TABLE tag (k int, v int);
-- Runs in a batch would each hash a smaller table again.
INSERT INTO tag SELECT g, g FROM generate_series(1, 2500) g;
-- measured
SELECT * FROM offer WHERE name::varchar(255) = 'n7';
SELECT * FROM offer WHERE price::numeric(38, 2) = 7;
SELECT * FROM offer WHERE at::timestamp(6) = '2020-01-02';
SELECT * FROM offer WHERE NOT (id <> ALL ('{1,2}'));
SELECT * FROM offer ORDER BY (SELECT NULL), id LIMIT 5;
SELECT * FROM offer ORDER BY (SELECT 1) OFFSET 5 LIMIT 5;
SELECT (SELECT sum(v) FROM generate_series(o, o + 1) g LEFT JOIN tag ON k = g) FROM generate_series(1, (SELECT max(id) / 10 FROM offer)) o;
