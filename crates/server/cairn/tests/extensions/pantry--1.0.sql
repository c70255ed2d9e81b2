-- An extension with a table whose added rows belong in a dump.
\echo Use "CREATE EXTENSION pantry" to load this file. \quit
CREATE TABLE stock (id serial PRIMARY KEY, name citext, unit unit, is_standard bool DEFAULT false);
INSERT INTO stock (name, unit, is_standard) VALUES ('salt', 'kg', true);
SELECT pg_extension_config_dump('stock', 'WHERE NOT is_standard'), pg_extension_config_dump('stock_id_seq', '');
GRANT SELECT ON stock TO PUBLIC;
CREATE FUNCTION obsolete() RETURNS int RETURN 1;
SET work_mem = '7MB';
