-- Both kinds of `off`. The step `setting` fails, because it shows the difference between the sides.
CREATE TABLE counter AS SELECT 1 AS id, 0 AS n;

-- case: two clusters
-- off: --without-cache=span-cache
-- restart:
-- time: flag
UPDATE counter SET n = n + 1 RETURNING n;

-- case: one cluster
-- nodes: 3
-- gateway: 2
-- off: DateStyle=SQL, DMY
-- leader: 1
-- clients: 1
-- pgbench: -M prepared -t 50
-- rate: writes
UPDATE counter SET n = n + 1;
-- time: setting
SHOW DateStyle;
