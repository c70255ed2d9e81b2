-- wal2json.out is what `psql -XAtq` prints for this script with PostgreSQL 15 and wal2json 2.5.
CREATE DOMAIN amount AS numeric(6, 2);
CREATE TYPE "Mood" AS ENUM ('calm');
CREATE TABLE t (id int PRIMARY KEY, note varchar(9) NOT NULL DEFAULT 'x', f float, b bytea, ok bool, a amount, m "Mood", l int[]);
CREATE TABLE "a.b c" (n int, c "char");
ALTER TABLE "a.b c" REPLICA IDENTITY FULL;
CREATE PUBLICATION everything FOR ALL TABLES;
-- Transaction ids, times, LSNs and the OIDs of user types differ between servers.
CREATE FUNCTION peek(VARIADIC options text[]) RETURNS SETOF text LANGUAGE sql AS $$
    SELECT regexp_replace(data, '("(?:xid|timestamp|lsn|nextlsn)": ?)(?:\d+|"[^"]*")|\d{5,}', '\1#', 'g')
    FROM pg_logical_slot_peek_changes('s', NULL, NULL, VARIADIC options)
$$;
SELECT slot_name FROM pg_create_logical_replication_slot('s', 'wal2json');
SELECT FROM pg_logical_emit_message(false, 'now', 'a');
BEGIN;
INSERT INTO t VALUES (1, E'"\\\n/é', 'NaN', '\x00ff', true, 1.5, 'calm', '{1,2}');
INSERT INTO "a.b c" VALUES (1, NULL);
SELECT FROM pg_logical_emit_message(true, 'later', 'b'::bytea);
COMMIT;
BEGIN;
DELETE FROM "a.b c";
UPDATE t SET id = 2, f = 1e30, ok = NULL;
COMMIT;
SELECT peek('format-version', '1');
SELECT peek('pretty-print', '1', 'include-pk', '1', 'add-tables', '*.a\.b\ c');
SELECT peek('write-in-chunks', '1', 'include-typmod', '0', 'include-schemas', '0', 'filter-msg-prefixes', 'later');
SELECT peek('format-version', version, 'include-xids', '1', 'include-timestamp', '1', 'include-origin', '1', 'include-lsn', '1',
    'include-type-oids', '1', 'include-domain-data-type', '1', 'include-column-positions', '1', 'include-not-null', '1',
    'include-default', '1', 'include-pk', '1')
FROM unnest('{1,2}'::text[]) version;
TRUNCATE t;
SELECT peek('format-version', '2', 'include-typmod', '0');
SELECT peek('format-version', '2', 'include-transaction', '0', 'include-types', '0', 'actions', 'update, delete',
    'filter-tables', 'public.t', 'add-msg-prefixes', 'now');
SELECT pg_drop_replication_slot('s');
