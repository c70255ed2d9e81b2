-- The results are those of PostgreSQL 18 with the GNU C library 2.36, in a database with the locale en_US.utf8.

CREATE TABLE tag (name text PRIMARY KEY, doc jsonb UNIQUE, docs jsonb[]);
INSERT INTO tag SELECT name, jsonb_build_object('k', name), ARRAY[to_jsonb(name)] FROM unnest('{van Dyke,Vance,VAN,van-dyke,van_dyke,vanDyke,Véga,_v,v$,V 2,v10}'::text[]) name;
CREATE INDEX ON tag ((doc -> 'k') DESC);
CREATE INDEX ON tag USING gin (doc);
SELECT name FROM tag ORDER BY name;
-- = _v, v$, v10, V 2, VAN, Vance, van-dyke, van_dyke, van Dyke, vanDyke, Véga
SELECT name FROM tag ORDER BY name || '' DESC LIMIT 4;
-- = Véga, vanDyke, van Dyke, van_dyke
SELECT name FROM tag WHERE name BETWEEN 'vanc' AND 'van_dyke' ORDER BY name;
-- = Vance, van-dyke, van_dyke
SELECT name FROM tag WHERE name LIKE 'van-%' OR name LIKE '\_%' ORDER BY name;
-- = _v, van-dyke
SELECT name FROM tag WHERE name LIKE 'van %';
-- = van Dyke
SELECT name FROM tag ORDER BY doc;
-- = _v, v$, v10, V 2, VAN, Vance, van-dyke, van_dyke, van Dyke, vanDyke, Véga
SELECT name FROM tag ORDER BY doc -> 'k' DESC LIMIT 3;
-- = Véga, vanDyke, van Dyke
SELECT name FROM tag ORDER BY docs LIMIT 3;
-- = _v, v$, v10
SELECT name FROM tag ORDER BY ROW(doc, 1) DESC LIMIT 3;
-- = Véga, vanDyke, van Dyke
SELECT name FROM tag WHERE doc > '{"k": "vanDyke"}' OR doc -> 'k' < '"V 2"' ORDER BY name;
-- = _v, v$, v10, Véga
SELECT name FROM tag WHERE doc -> 'k' >= '"vand"' AND doc -> 'k' < '"Vb"' ORDER BY name;
-- = van-dyke, van_dyke, van Dyke, vanDyke
SELECT name FROM tag WHERE doc IN ('{"k": "VAN"}', '{"k": "van"}') OR doc @> '{"k": "v10"}' ORDER BY name;
-- = v10, VAN
SELECT greatest('"a"'::jsonb, '"B"'), '{"a": 1}'::jsonb < '{"B": 1}', jsonb_cmp('"a"', '"B"') < 0;
-- = "B"|t|t
SELECT jsonb_agg(DISTINCT doc -> 'k') -> 0, count(DISTINCT doc) FROM tag;
-- = "_v"|11
SELECT json_object('a': 1 RETURNING jsonb), json_query(doc, '$.k'), doc['k'], jsonb_array_length(json_array(doc)) FROM tag WHERE name = 'VAN';
-- = {"a": 1}|"VAN"|"VAN"|1
SELECT attcollation FROM pg_attribute WHERE attrelid = 'tag'::regclass AND attname = 'doc';
-- = 0
SELECT pg_get_indexdef('tag_doc_key'::regclass);
-- = CREATE UNIQUE INDEX tag_doc_key ON public.tag USING btree (doc)
INSERT INTO tag VALUES ('new', '{"k": "VAN"}') ON CONFLICT (doc) DO UPDATE SET docs = NULL RETURNING name;
-- = VAN
CREATE TABLE mention (doc jsonb REFERENCES tag (doc), PRIMARY KEY (doc)) PARTITION BY RANGE (doc);
CREATE TABLE early PARTITION OF mention FOR VALUES FROM (MINVALUE) TO ('{"k": "vand"}');
CREATE TABLE late PARTITION OF mention DEFAULT;
INSERT INTO mention SELECT doc FROM tag;
SELECT doc ->> 'k' FROM early ORDER BY doc;
-- = _v, v$, v10, V 2, VAN, Vance
SELECT count(*) FROM mention JOIN tag USING (doc);
-- = 11
CREATE COLLATION polish (locale = 'pl_PL.utf8');
SELECT name FROM unnest('{ab,a c,a-d,ąa,A b}'::text[]) name ORDER BY name COLLATE polish;
-- = A b, a c, ab, a-d, ąa
CREATE TABLE named (name text COLLATE "en_US.utf8" PRIMARY KEY);
INSERT INTO named VALUES ('a c'), ('ab');
SELECT name FROM named ORDER BY name;
-- = ab, a c
SELECT collname FROM pg_attribute JOIN pg_collation c ON c.oid = attcollation WHERE attrelid = 'named'::regclass;
-- = en_US.utf8
