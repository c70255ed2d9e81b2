-- Each line runs on PostGIS and on Cairn, and must give the same rows, or the same SQLSTATE and message.

-- Bad input
SELECT 'POINT(1)'::geometry
SELECT 'POINT(1 2) x'::geometry
SELECT ''::geometry
SELECT 'POINT Z (1 2)'::geometry
SELECT 'LINESTRING(1 2)'::geometry
SELECT 'LINESTRING(1 2, 1 2 3)'::geometry
SELECT 'POLYGON((0 0,1 0,1 1,0 1))'::geometry
SELECT 'POLYGON((0 0,1 0,0 0))'::geometry
SELECT '0101000000000000000000F03F00000000000000'::geometry
SELECT '0101000000000000000000F03F000000000000004'::geometry
SELECT '0101000000000000000000F03F00000000000000XX'::geometry
SELECT '0201000000000000000000F03F0000000000000040'::geometry
SELECT '0163000000000000000000F03F0000000000000040'::geometry
SELECT '010400000001000000010200000000000000'::geometry
SELECT st_geomfromwkb('\x01020000000100000000000000000000000000000000000000')
SELECT st_geomfromwkb('\x')
SELECT st_geomfromgeojson('{"type":"Point"}')
SELECT st_geomfromgeojson('{"type":"Feature"}')
SELECT st_geomfromgeojson('{"type":"Point","coordinates":[1]}')
SELECT st_geomfromgeojson('{"type":"LineString","coordinates":[1,2]}')
SELECT 'x'::box2d
SELECT 'SRID=3857;POINT(1 2)'::geography
SELECT st_asewkt('POINT(190 100)'::geography), st_asewkt('POINT(-540 200)'::geography), st_asewkt('POINT(-180 -90.00000000001)'::geography)
SELECT st_intersects('SRID=4326;POINT(1 2)'::geometry, 'POINT(1 2)')
SELECT st_contains('SRID=4326;POINT(1 2)'::geometry, 'POINT(1 2)')
SELECT st_dwithin('SRID=4326;POINT(1 2)'::geometry, 'POINT(1 2)', 1)
SELECT st_union('SRID=4326;POINT(1 2)'::geometry, 'POINT(1 2)')
SELECT st_distance('SRID=4269;POINT(1 2)'::geography, 'POINT(1 2)')
SELECT st_distance('LINESTRING(0 0,180 0,10 10)'::geography, 'POINT(1 2)')
SELECT st_transform('POINT(1 2)'::geometry, 3857)
SELECT st_transform('SRID=4326;POINT(1 92)'::geometry, 3857)
SELECT st_astext(st_transform(st_makeenvelope(-180, -90, 180, 90, 4326), 3857), 1)
SELECT st_tileenvelope(1, 2, 1)
SELECT st_buffer('POINT(1 2)'::geometry, 1, 'foo=1')
SELECT st_makepolygon('LINESTRING(0 0,1 0,1 1,0 1)')

-- Literals, casts and defaults
SELECT st_astext(' srid=4326 ; point ( 1 2 ) '::geometry), st_area('POLYGON((0 0,1 0,1 1,0 0))'), st_distance('POINT(0 0)', 'POINT(3 4)')
SELECT ARRAY['POINT(1 2)'::geometry, 'POINT EMPTY'], '{POINT(1 2):POINT(3 4)}'::geometry[]
SELECT 'BOX(3 4,1 2)'::box2d, 'BOX3D(1 2,3 4)'::box3d, 'SPHEROID["WGS 84",6378137,298.257223563]'::spheroid
SELECT st_astext('{"type":"Point","coordinates":[1,2,3]}'::geometry), st_srid(st_geomfromgeojson('{"type":"Point","coordinates":[1,2]}'::jsonb))
SELECT st_astext(st_buffer('POINT(1 2)', 1, 2)), st_astext(st_makepolygon('LINESTRING(0 0,1 0,1 1,0 0)')), st_astext('((0,0),(1,0),(1,1))'::polygon::geometry)
SELECT st_isvalidreason('POLYGON((0 0,1 1,1 0,0 1,0 0))'), st_isvalidreason('LINESTRING(1 1,1 1)'), (st_isvaliddetail('POLYGON((0 0,1 1,1 0,0 1,0 0))')).*
SELECT (st_dump('MULTIPOINT(1 2,3 4)')).*, jsonb_build_object('at', 'SRID=4326;POINT(1 2)'::geometry)
SELECT st_asmvt(t), st_union(x), st_extent(x), st_collect(x) FROM (SELECT NULL::geometry AS x WHERE false) t
SELECT st_asewkt(st_intersection('LINESTRING Z (0 0 0,4 0 8)'::geometry, 'POLYGON((1 -1,3 -1,3 1,1 1,1 -1))'))
SELECT postgis_lib_version() ~ '^3\.6\.', postgis_version(), auth_name, proj4text ~ 'longlat', srtext ~ '^GEOGCS' FROM spatial_ref_sys WHERE srid = 4326

-- Modifiers
CREATE TABLE places (id int PRIMARY KEY, at geometry(Point, 4326), z geometry("pointz"), area geometry('MultiPolygon', 3857), way geography(linestringm), many geometry(Point, 4326)[], free geography)
SELECT attname, atttypmod, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'places'::regclass AND attnum > 0 ORDER BY attnum
SELECT udt_name, data_type FROM information_schema.columns WHERE table_name = 'places' ORDER BY ordinal_position
INSERT INTO places (id, at, area) VALUES (1, 'POINT(1 2)', 'POLYGON((0 0,1 0,1 1,0 0))') RETURNING st_asewkt(at), st_asewkt(area)
INSERT INTO places (id, free) VALUES (2, st_point(1, 2)) RETURNING st_asewkt(free)
UPDATE places SET at = 'SRID=3857;POINT(1 2)'
UPDATE places SET at = 'LINESTRING(1 2,3 4)'
UPDATE places SET at = st_makepoint(1, 2, id)
UPDATE places SET z = at WHERE id = 1
UPDATE places SET many = ARRAY[area] WHERE id = 1
SELECT 'POINT(1 2)'::geometry(foo)
SELECT 'POINT(1 2)'::geography(point, 3857)
CREATE VIEW flat AS SELECT st_transform(at, 3857)::geometry(Point, 3857) AS at FROM places
SELECT addgeometrycolumn('places', 'added', 4326, 'POLYGON', 3), addgeometrycolumn('public', 'places', 'checked', 3857, 'POINT', 2, false)
SELECT addgeometrycolumn('places', 'other', 12, 'POLYGON', 2)
SELECT f_table_schema, f_table_name, f_geometry_column, coord_dimension, srid, type FROM geometry_columns ORDER BY 2, 3
SELECT f_table_schema, f_table_name, f_geography_column, coord_dimension, srid, type FROM geography_columns ORDER BY 2, 3
SELECT find_srid('public', 'places', 'area'), find_srid('', 'places', 'checked'), st_findextent('places', 'area')
SELECT find_srid('public', 'x', 'y')
SELECT updategeometrysrid('places', 'area', 25832), dropgeometrycolumn('places', 'added')
SELECT st_srid(area) FROM places WHERE id = 1
ANALYZE places
SELECT st_expand(st_estimatedextent('public', 'places', 'area'), 0.1) ~ area, NOT st_estimatedextent('places', 'area') && st_point(2, 2) FROM places WHERE id = 1

-- Indexes and constraints
CREATE INDEX by_place ON places USING gist (at); CREATE INDEX by_height ON places USING gist (z gist_geometry_ops_nd); CREATE INDEX by_globe ON places USING spgist ((at::geography)); CREATE UNIQUE INDEX by_value ON places (at)
SELECT pg_get_indexdef(indexrelid) FROM pg_index WHERE indrelid = 'places'::regclass ORDER BY indexrelid
INSERT INTO places (id, at) VALUES (3, 'POINT(1 2)')
CREATE TABLE plots (area geometry, size float8 GENERATED ALWAYS AS (st_area(area)) STORED CHECK (st_isvalid(area)), EXCLUDE USING gist (area WITH &&))
INSERT INTO plots VALUES (st_makeenvelope(0, 0, 2, 2)), (st_makeenvelope(3, 3, 4, 4)), ('POINT EMPTY'), ('POINT EMPTY') RETURNING size
INSERT INTO plots VALUES (st_makeenvelope(1, 1, 2, 2))
INSERT INTO plots VALUES (st_makeenvelope(0, 0, 2, 2))
SELECT st_astext(area), count(*) FROM plots GROUP BY area ORDER BY area
SELECT count(*) FROM plots a JOIN plots b USING (area)
DO $$ DECLARE part geometry_dump; BEGIN FOR part IN SELECT * FROM st_dump('MULTIPOINT(1 2)') LOOP RAISE '%', st_astext(part.geom); END LOOP; END $$
DROP EXTENSION postgis
CREATE SCHEMA other; ALTER EXTENSION postgis SET SCHEMA other
DROP EXTENSION postgis CASCADE; CREATE SCHEMA maps; CREATE EXTENSION postgis SCHEMA maps
CREATE TABLE spots (at maps.geometry(Point, 4326)); SELECT maps.find_srid('public', 'spots', 'at'), format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'spots'::regclass AND attnum = 1
