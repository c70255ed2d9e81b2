-- Operators other than the comparisons of a column's own type, and other spellings of an index's definition.
CREATE EXTENSION pg_trgm;
CREATE TABLE route (net cidr PRIMARY KEY, id int UNIQUE, gateway inet, source regclass, name text, note text, doc jsonb);
INSERT INTO route SELECT set_masklen(inet '10.0.0.0' + n * 256, 24), n, inet '10.0.0.0' + n, n, md5(n::text), chr(20000 + n) || 'xy', jsonb_build_object('down', n < 4) FROM generate_series(1, {rows}) n;
CREATE INDEX ON route USING gist (gateway inet_ops);
CREATE INDEX ON route (source);
CREATE INDEX ON route (name text_pattern_ops);
CREATE INDEX ON route USING gin (note gin_trgm_ops);
CREATE INDEX ON route (id) WHERE (doc ->> 'down')::boolean;
-- measured
SELECT id FROM route WHERE net = '10.0.5.0/24';
SELECT id FROM route WHERE net << '10.0.4.0/22';
SELECT id FROM route WHERE net >>= '10.0.5.7';
SELECT id FROM route WHERE gateway && '10.0.0.8/30';
SELECT b.id FROM route a JOIN route b ON a.gateway << b.net WHERE a.id = 700;
SELECT id FROM route WHERE source = 7::regclass;
SELECT id FROM route WHERE name ~>=~ 'abc' AND name ~<~ 'abd';
SELECT id FROM route WHERE starts_with(name, (SELECT name FROM route WHERE id = 7));
SELECT id FROM route WHERE name ~ (SELECT '^' || name FROM route WHERE id = 7);
SELECT id FROM route WHERE note ~* '(\u4e21|\u4e22)XY';
SELECT id FROM route WHERE (doc ->> 'down')::boolean = true;
