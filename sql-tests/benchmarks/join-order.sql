-- Joins of many tables about films, in the manner of the Join Order Benchmark. Low ids are popular in all tables that refer to
-- them, which correlates the joins. The first run of a query includes its planning.
\set films (100000 / :shrink)
CREATE FUNCTION skewed(seed int, salt int, count int) RETURNS int IMMUTABLE
RETURN 1 + floor(count * ((hashint4(seed * 16 + salt) / 4294967296::float8 + 0.5) ^ 2));

CREATE TABLE kind (id int PRIMARY KEY, name text);
CREATE TABLE role (id int PRIMARY KEY, name text);
CREATE TABLE keyword (id int PRIMARY KEY, word text);
CREATE TABLE company (id int PRIMARY KEY, name text, country text);
CREATE TABLE person (id int PRIMARY KEY, name text, born int);
CREATE TABLE film (id int PRIMARY KEY, title text, kind_id int, year int);
CREATE TABLE casting (id int PRIMARY KEY, film_id int, person_id int, role_id int, note text);
CREATE TABLE film_keyword (id int PRIMARY KEY, film_id int, keyword_id int);
CREATE TABLE film_company (id int PRIMARY KEY, film_id int, company_id int);
CREATE TABLE rating (id int PRIMARY KEY, film_id int, score int);
CREATE TABLE sequel (id int PRIMARY KEY, film_id int, next_id int);

INSERT INTO kind SELECT i, 'kind ' || i FROM generate_series(1, 7) i;
INSERT INTO role SELECT i, 'role ' || i FROM generate_series(1, 12) i;
INSERT INTO keyword SELECT i, 'word ' || i FROM generate_series(1, 1000) i;
INSERT INTO company SELECT i, md5(i::text), 'country ' || skewed(i, 0, 40) FROM generate_series(1, 2000) i;
INSERT INTO person SELECT i, md5(i::text), 2000 - skewed(i, 1, 90) FROM generate_series(1, :films) i;
INSERT INTO film SELECT i, md5((-i)::text), skewed(i, 2, 7), 2020 - skewed(i, 3, 110) FROM generate_series(1, :films) i;
INSERT INTO casting SELECT i, skewed(i, 4, :films), skewed(i, 5, :films), skewed(i, 6, 12), CASE i % 20 WHEN 0 THEN 'voice' WHEN 1 THEN 'uncredited' END
FROM generate_series(1, 8 * :films) i;
INSERT INTO film_keyword SELECT i, skewed(i, 7, :films), skewed(i, 8, 1000) FROM generate_series(1, 2 * :films) i;
INSERT INTO film_company SELECT i, skewed(i, 9, :films), skewed(i, 10, 2000) FROM generate_series(1, :films) i;
INSERT INTO rating SELECT i, skewed(i, 11, :films), 101 - skewed(i, 12, 100) FROM generate_series(1, :films) i;
INSERT INTO sequel SELECT i, skewed(i, 13, :films), skewed(i, 14, :films) FROM generate_series(1, :films / 10) i;
SELECT format('CREATE INDEX ON %I (%I)', table_name, column_name) FROM information_schema.columns
WHERE table_schema = 'public' AND column_name LIKE '%\_id' \gexec
VACUUM ANALYZE;

-- time: 3 tables, a rare keyword
SELECT count(*), min(title) FROM film f, film_keyword fk, keyword k WHERE fk.film_id = f.id AND k.id = fk.keyword_id AND word = 'word 900';

-- time: 3 tables, a common keyword
SELECT count(*), min(title) FROM film f, film_keyword fk, keyword k WHERE fk.film_id = f.id AND k.id = fk.keyword_id AND word = 'word 1';

-- time: 5 tables, a page
SELECT f.*, k.name, c.id, p.name, r.name FROM film f JOIN kind k ON k.id = f.kind_id JOIN casting c ON c.film_id = f.id
LEFT JOIN person p ON p.id = c.person_id LEFT JOIN role r ON r.id = c.role_id
WHERE year > 2000 AND k.name = 'kind 1' ORDER BY f.id DESC, c.id LIMIT 20;

-- time: 5 tables, patterns
SELECT count(*), min(title), min(p.name) FROM film f, casting c, person p, film_company fc, company co
WHERE c.film_id = f.id AND p.id = c.person_id AND fc.film_id = f.id AND co.id = fc.company_id
    AND p.name LIKE '%ab%c%' AND co.name LIKE 'f%' AND note = 'voice';

-- time: 8 tables, a star
SELECT count(*), min(title), max(score) FROM film f, kind, film_keyword fk, keyword k, film_company fc, company co, rating r, casting c
WHERE kind.id = f.kind_id AND fk.film_id = f.id AND k.id = fk.keyword_id AND fc.film_id = f.id AND co.id = fc.company_id
    AND r.film_id = f.id AND c.film_id = f.id AND c.film_id = fk.film_id AND fc.film_id = r.film_id
    AND kind.name IN ('kind 2', 'kind 3') AND word IN ('word 20', 'word 300', 'word 700') AND country = 'country 9' AND score < 40
    AND note = 'uncredited';

-- time: 9 tables, a cycle
SELECT count(*), min(f.title), min(next.title) FROM film f, sequel s, film next, casting c, casting again, person p, role r, rating, kind
WHERE s.film_id = f.id AND next.id = s.next_id AND c.film_id = f.id AND again.film_id = next.id AND again.person_id = c.person_id
    AND p.id = c.person_id AND r.id = c.role_id AND rating.film_id = next.id AND kind.id = f.kind_id
    AND r.name = 'role 1' AND born > 1960 AND score > 80 AND kind.name <> 'kind 1';

-- time: 12 tables, two stars
SELECT count(*), min(f.title), min(next.title)
FROM film f, kind, film_keyword fk, keyword k, film_company fc, company co, sequel s, film next, rating, casting c, person p, role r
WHERE kind.id = f.kind_id AND fk.film_id = f.id AND k.id = fk.keyword_id AND fc.film_id = f.id AND co.id = fc.company_id
    AND s.film_id = f.id AND next.id = s.next_id AND rating.film_id = next.id AND c.film_id = next.id AND p.id = c.person_id AND r.id = c.role_id
    AND kind.name = 'kind 1' AND word LIKE 'word 5_' AND country = 'country 1' AND next.year BETWEEN 1990 AND 2005 AND score < 60
    AND p.name LIKE 'a%' AND r.name IN ('role 2', 'role 3');

-- time: 64 tables, a chain
SELECT 'SELECT count(*) FROM sequel s0 ' || string_agg(format('JOIN sequel s%s ON s%1$s.id = s%s.next_id', i, i - 1), ' ' ORDER BY i)
FROM generate_series(1, 63) i \gexec
