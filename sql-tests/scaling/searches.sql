-- Searches of inverted indexes and range indexes, and the checks of exclusion constraints.
CREATE EXTENSION btree_gist;
CREATE TABLE item (id int PRIMARY KEY, doc jsonb, room int, during int4range);
INSERT INTO item SELECT i, jsonb_build_object('kind', i % 2, 'serial', i), i % 2, int4range(i * 10, i * 10 + 15) FROM generate_series(1, {rows}) i;
CREATE INDEX ON item USING gin (doc jsonb_path_ops);
ALTER TABLE item ADD EXCLUDE USING gist (room WITH =, during WITH &&) DEFERRABLE;
-- measured
SELECT id FROM item WHERE doc @> '{"kind": 1, "serial": 7}';
SELECT id FROM item WHERE doc @> '{"kind": 1}' ORDER BY id DESC LIMIT 20;
SELECT count(*) FROM item WHERE doc @> '{"kind": 1}' AND id BETWEEN 100 AND 200;
SELECT id FROM item WHERE doc @? '$.serial ? (@ == 7 || @ == 8)';
SELECT id FROM item WHERE doc @@ '$.kind == 1 && $.serial == 7';
SELECT id FROM item WHERE room = 1 AND during @> 5013;
SELECT id FROM item WHERE room IN (0, 1) AND int4range(5000, 5100) && during;
SELECT id FROM item WHERE during <@ int4range(5000, 5100);
SELECT b.id FROM item a JOIN item b ON b.room = 0 AND b.during && a.during WHERE a.id < 4;
INSERT INTO item SELECT -i, NULL, i % 2, int4range(i * 10 + 15, i * 10 + 18) FROM generate_series(1, 200) i;
INSERT INTO item SELECT -i, NULL, i + 1, int4range(1, 2) FROM generate_series(1, 200) i;
