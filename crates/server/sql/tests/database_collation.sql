-- Each statement is followed by its rows or its SQLSTATE in PostgreSQL 18, in a database with the ICU locale en-US.
CREATE TABLE person (name text PRIMARY KEY, id int, nick varchar(20), code char(6), raw text COLLATE "C", label name, tags text[], doc jsonb);
INSERT INTO person SELECT n, id, n, n, n, n, ARRAY[n], jsonb_build_object('k', n) FROM unnest('{Zoe,adam,Émile,bea}'::text[]) WITH ORDINALITY u (n, id);
CREATE INDEX ON person (nick DESC);
CREATE INDEX ON person (code);
CREATE INDEX person_key ON person ((doc ->> 'k'));
CREATE UNIQUE INDEX person_pattern ON person (nick varchar_pattern_ops);
CREATE INDEX person_raw ON person (raw COLLATE "default");

-- Columns
SELECT name FROM person ORDER BY name;
-- = adam, bea, Émile, Zoe
SELECT nick FROM person ORDER BY nick DESC LIMIT 3;
-- = Zoe, Émile, bea
SELECT id FROM person ORDER BY code;
-- = 2, 4, 3, 1
SELECT id FROM person ORDER BY tags;
-- = 2, 4, 3, 1
SELECT id FROM person p ORDER BY p;
-- = 2, 4, 3, 1
SELECT name FROM person WHERE name BETWEEN 'B' AND 'f' ORDER BY id;
-- = Émile, bea
SELECT name FROM person WHERE (name, id) > ('bea', 0) ORDER BY name, id;
-- = bea, Émile, Zoe
SELECT min(name), max(nick), min(tags), string_agg(DISTINCT name, ' ' ORDER BY name), percentile_disc(0.5) WITHIN GROUP (ORDER BY name) FROM person;
-- = adam|Zoe|{adam}|adam bea Émile Zoe|bea
SELECT name, rank() OVER (ORDER BY name), max(doc ->> 'k') OVER (ORDER BY id) FROM person ORDER BY id;
-- = Zoe|4|Zoe, adam|1|Zoe, Émile|3|Zoe, bea|2|Zoe
SELECT DISTINCT ON (name) name FROM person ORDER BY name, id;
-- = adam, bea, Émile, Zoe
SELECT a.name, count(*) FROM person a JOIN person b ON b.nick < a.name GROUP BY a.name ORDER BY 1;
-- = bea|1, Émile|2, Zoe|3
SELECT name FROM person WHERE name LIKE 'Ém%' OR name LIKE 'B%' OR name ^@ 'ad' ORDER BY name;
-- = adam, Émile
SELECT nick FROM person WHERE nick LIKE 'Z%' AND nick ~<~ 'a';
-- = Zoe

-- Text that comes from no column
SELECT 'a' < 'B', 'a'::char(2) < 'B', ARRAY['a'] < ARRAY['B'], greatest('a', 'B'), least('a', 'B'), 'a' < ALL ('{B,c}'::text[]);
-- = t|t|t|B|a|t
SELECT name FROM person ORDER BY doc ->> 'k';
-- = adam, bea, Émile, Zoe
SELECT id FROM person WHERE doc ->> 'k' > 'c' ORDER BY format('%s', doc -> 'k');
-- = 3, 1
SELECT * FROM unnest('{B,a,c}'::text[]) ORDER BY 1;
-- = a, B, c
SELECT jsonb_object_keys('{"B": 1, "a": 2}') ORDER BY 1;
-- = a, B
SELECT jsonb_each('{"B": 1, "a": 2}') ORDER BY 1;
-- = (a,2), (B,1)
VALUES ('B'), ('a') ORDER BY 1;
-- = a, B
SELECT 'B' UNION SELECT name FROM person EXCEPT SELECT 'bea' ORDER BY 1;
-- = adam, B, Émile, Zoe
SELECT r FROM (VALUES (ROW('B'::text)), (ROW(chr(97)))) v (r) ORDER BY r;
-- = (a), (B)
SELECT (ARRAY[ROW(name), ROW('x'::text)])[2] FROM person WHERE id = 1;
-- = (x)
WITH RECURSIVE r (w) AS (SELECT 'a' UNION SELECT name FROM r, person WHERE id < 3) SELECT * FROM r ORDER BY w;
-- = a, adam, Zoe
PREPARE precedes (text, text) AS SELECT $1 < $2;
EXECUTE precedes ('a', 'B');
-- = t
SELECT upper('straße'), lower('ΟΔΟΣ'), 'ÉMILE' ILIKE 'ém%';
-- = STRASSE|οδος|t

-- Text that keeps the order of its bytes
SELECT raw FROM person ORDER BY raw;
-- = Zoe, adam, bea, Émile
SELECT label FROM person ORDER BY label::text;
-- = Zoe, adam, bea, Émile
SELECT name FROM person ORDER BY name COLLATE "C";
-- = Zoe, adam, bea, Émile
SELECT name FROM person ORDER BY name USING ~<~;
-- = Zoe, adam, bea, Émile
SELECT count(*) FILTER (WHERE a.name < b.raw AND a.id = 1), count(*) FILTER (WHERE a.name = b.raw) FROM person a, person b;
-- = 3|4
SELECT id FROM person WHERE raw < 'b' ORDER BY id;
-- = 1, 2
SELECT id FROM person WHERE raw COLLATE "default" < 'b' ORDER BY id;
-- = 2
SELECT 'a'::name < 'B', 'a' < 'B' COLLATE "C", 'a' < 'B' COLLATE "default", 'ä' < 'z' COLLATE "sv-x-icu";
-- = f|f|t|f
CREATE TABLE "Zoo" (keeper text COLLATE "C" REFERENCES person);
SELECT relname FROM pg_class WHERE relname IN ('Zoo', 'person') ORDER BY relname || '';
-- = Zoo, person
INSERT INTO "Zoo" VALUES ('adam');
DELETE FROM person WHERE name = 'adam';
-- = 23503

-- Types and routines
CREATE TYPE pair AS (word text, number int);
CREATE DOMAIN early AS text CHECK (VALUE < 'C');
CREATE TYPE span AS RANGE (subtype = text);
SELECT '(a,1)'::pair < '(B,1)'::pair, ('(a,1)'::pair).word < 'B', 'b'::early, span('a', 'C') @> 'B'::text;
-- = t|t|b|t
CREATE FUNCTION precedes(a text, b text) RETURNS boolean LANGUAGE plpgsql AS 'DECLARE c text := a; BEGIN RETURN c < b; END';
CREATE FUNCTION first_of(a text, b text) RETURNS text LANGUAGE sql IMMUTABLE STRICT AS 'SELECT least(a, b)';
CREATE AGGREGATE first_word (text) (sfunc = first_of, stype = text);
SELECT precedes('a', 'B'), precedes('a', 'B' COLLATE "C"), first_of('a', 'B'), first_word(doc ->> 'k') FROM person;
-- = t|f|a|adam
CREATE FUNCTION pairs() RETURNS SETOF pair LANGUAGE sql STABLE AS 'SELECT name, id FROM person';
SELECT word FROM pairs() p WHERE word > 'B' ORDER BY p;
-- = bea, Émile, Zoe

-- Stored expressions
CREATE TABLE note (id int, doc jsonb CHECK (doc ->> 0 < 'Y'), is_early boolean GENERATED ALWAYS AS (doc ->> 0 < 'C') STORED);
CREATE UNIQUE INDEX note_early ON note ((doc ->> 0)) WHERE doc ->> 0 < 'C';
INSERT INTO note VALUES (1, '["b"]'), (2, '["b"]'), (3, '["d"]'), (4, '["d"]') ON CONFLICT ((doc ->> 0)) WHERE doc ->> 0 < 'C' DO NOTHING RETURNING id, is_early;
-- = 1|t, 3|f, 4|f
CREATE VIEW late AS SELECT doc ->> 'k' AS word FROM person WHERE doc ->> 'k' > 'C';
SELECT * FROM late ORDER BY word;
-- = Émile, Zoe
CREATE TABLE entry (word text) PARTITION BY RANGE (word);
CREATE TABLE entry_low PARTITION OF entry FOR VALUES FROM ('a') TO ('M');
CREATE TABLE entry_high PARTITION OF entry DEFAULT;
CREATE TABLE bytes (word text) PARTITION BY RANGE (word COLLATE "C");
CREATE TABLE bytes_low PARTITION OF bytes FOR VALUES FROM ('M') TO ('b');
CREATE TABLE bytes_high PARTITION OF bytes DEFAULT;
INSERT INTO entry SELECT name FROM person;
INSERT INTO bytes SELECT name FROM person;
SELECT tableoid::regclass, word FROM entry WHERE word > 'B' ORDER BY word;
-- = entry_low|bea, entry_low|Émile, entry_high|Zoe
SELECT tableoid::regclass, word FROM bytes WHERE word > 'B' OR word = 'adam' ORDER BY word;
-- = bytes_low|adam, bytes_high|bea, bytes_high|Émile, bytes_low|Zoe

-- The catalogs show the default collation.
CREATE TABLE copied AS SELECT name, name || id AS computed FROM person;
SELECT attname, attcollation FROM pg_attribute WHERE attrelid IN ('copied'::regclass, 'late'::regclass) AND attnum > 0 ORDER BY 1;
-- = computed|100, name|100, word|100
SELECT indcollation, pg_get_indexdef(indexrelid) FROM pg_index WHERE indexrelid::regclass::text IN ('person_pattern', 'person_raw', 'note_early') ORDER BY indexrelid;
-- = 100|CREATE UNIQUE INDEX person_pattern ON public.person USING btree (nick varchar_pattern_ops), 100|CREATE INDEX person_raw ON public.person USING btree (raw COLLATE "default"), 100|CREATE UNIQUE INDEX note_early ON public.note USING btree (((doc ->> 0))) WHERE ((doc ->> 0) < 'C'::text)
SELECT rngcollation FROM pg_range WHERE rngtypid = 'span'::regtype;
-- = 100
SELECT column_name, collation_name FROM information_schema.columns WHERE table_name = 'person' AND column_name IN ('name', 'raw') ORDER BY 1;
-- = name|, raw|C
SELECT COLLATION FOR (name), COLLATION FOR (id::text), COLLATION FOR (label) FROM person WHERE id = 1;
-- = "default"|"default"|"C"
CREATE TABLE tagged AS SELECT '{a,b}'::text[] AS tags FROM generate_series(1, 3);
ANALYZE tagged;
SELECT most_common_elems::text FROM pg_stats WHERE tablename = 'tagged';
-- = {a,b}
