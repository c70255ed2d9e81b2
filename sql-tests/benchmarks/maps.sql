-- Spatial searches against PostGIS, on random points and on polygons of 33 vertices that cover a tenth of the area.
\c - root
CREATE EXTENSION postgis;
\c - app
CREATE TABLE places (id int PRIMARY KEY, name text, at geometry(Point, 4326));
CREATE TABLE zones (id int PRIMARY KEY, area geometry(Polygon, 4326));
INSERT INTO places SELECT i, 'place ' || i, ST_Point(hashint4(i) / 4294967296.0 * 10 + 10, hashint4(-i) / 4294967296.0 * 10 + 50, 4326)
FROM generate_series(1, 1000000 / :shrink) i;
INSERT INTO zones SELECT i, ST_Buffer(ST_Point(5.05 + i % 100 / 10.0, 45.05 + i / 100 / 10.0, 4326), 0.018)
FROM generate_series(0, 10000 / :shrink - 1) i;

-- once: index on geometry
CREATE INDEX ON places USING gist (at);
-- once: index on geography
CREATE INDEX ON places USING gist ((at::geography));
-- setup:
CREATE INDEX ON zones USING gist (area);
ANALYZE places, zones;

-- clients: 1
-- rate: window of 100 points
\set x random(600000, 1400000) / 100000.0
\set y random(4600000, 5400000) / 100000.0
SELECT id, name FROM places WHERE at && ST_Expand(ST_Point(:x, :y, 4326), 0.05);
-- rate: radius of 100 points
\set x random(600000, 1400000) / 100000.0
\set y random(4600000, 5400000) / 100000.0
SELECT id, name FROM places WHERE ST_DWithin(at::geography, ST_Point(:x, :y, 4326)::geography, 5000);
-- rate: ten nearest
\set x random(600000, 1400000) / 100000.0
\set y random(4600000, 5400000) / 100000.0
SELECT id, name FROM places ORDER BY at <-> ST_Point(:x, :y, 4326) LIMIT 10;
-- rate: ten nearest on the globe
\set x random(600000, 1400000) / 100000.0
\set y random(4600000, 5400000) / 100000.0
SELECT id, name FROM places ORDER BY at::geography <-> ST_Point(:x, :y, 4326)::geography LIMIT 10;
-- time: join by containment
SELECT count(*), count(DISTINCT zones.id) FROM zones JOIN places ON ST_Contains(area, at);
