-- Shapes, cubes and label paths. The grid grows outward, so each search has the same matches.
CREATE EXTENSION cube;
CREATE EXTENSION ltree;
CREATE EXTENSION intarray;
CREATE TABLE site (id int PRIMARY KEY, at point, area box, place cube, path ltree, tags int[]);
INSERT INTO site
SELECT n, point(x, y), box(point(x, y), point(x + 0.5, y + 0.5)), cube(ARRAY[x, y, x + y]), text2ltree(n / 10 || '.n' || n), ARRAY[n / 3]
FROM generate_series(0, {rows} - 1) n, LATERAL (SELECT n % sqrt({rows})::int AS x, n / sqrt({rows})::int AS y) grid;
CREATE INDEX ON site USING spgist (at);
CREATE INDEX ON site USING gist (area, place, path, tags);
ALTER TABLE site ADD EXCLUDE USING gist (area WITH &&) WHERE (id % 8 = 0);

-- measured
SELECT id FROM site WHERE at <@ box '(14,14),(17,17)';
SELECT id FROM site WHERE circle '<(9,20),2>' @> at;
SELECT id FROM site WHERE area && '(7,7),(9,9)';
SELECT id FROM site WHERE area @> point '(20.2,3.2)';
SELECT id FROM site WHERE cube_enlarge('(10,10,20)', 2, 3) @> place;
SELECT b.id FROM site a JOIN site b ON b.at <@ a.area WHERE a.id = 5;
-- requests: 20
SELECT id FROM site ORDER BY at <-> point '(11.3,20.1)' LIMIT 5;
-- requests: 20
SELECT id FROM site ORDER BY place <-> (SELECT place FROM site WHERE id = 9) LIMIT 5;
INSERT INTO site (id, area) VALUES (-8, '(5.6,5.6),(5.9,5.9)');
SELECT id FROM site WHERE path <@ '42';
SELECT id FROM site WHERE path @> '42.n421.leaf';
SELECT id FROM site WHERE path ~ '42.*{1}';
SELECT id FROM site WHERE path ~ '*.N421@';
SELECT id FROM site WHERE path @ '42 & !n421';
SELECT id FROM site WHERE tags @@ '7 | 8 & !9';
SELECT id FROM site WHERE tags && '{7,8}';
