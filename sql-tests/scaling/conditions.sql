-- Conditions and orders that reach an index only indirectly.
CREATE TABLE task (id int PRIMARY KEY, owner int NOT NULL, name text NOT NULL, state text NOT NULL, links int[]);
INSERT INTO task SELECT i, i / 4, 'n' || lpad(i::text, 5, '0'), CASE WHEN i <= 5 THEN 'open' ELSE 'done' END, ARRAY[i + 1, i + 2]
    FROM generate_series(1, {rows}) i;
CREATE INDEX ON task (owner);
CREATE UNIQUE INDEX ON task (name);
CREATE INDEX ON task (id) WHERE state = 'open';
PREPARE optional (int, text) AS SELECT * FROM task WHERE ($1 IS NULL OR owner = $1) AND name = coalesce($2, name);
PREPARE related (int) AS SELECT * FROM task t WHERE $1 IS NULL OR EXISTS (SELECT FROM task u WHERE u.owner = t.id AND u.id = $1);
PREPARE sorted (text) AS SELECT * FROM task ORDER BY CASE WHEN $1 = 'id' THEN id END, CASE WHEN $1 = 'name' THEN name END DESC LIMIT 5;
PREPARE in_state (text) AS SELECT * FROM task WHERE state = $1;
PREPARE completions (text) AS SELECT * FROM task WHERE name LIKE $1 ORDER BY name DESC LIMIT 5;
PREPARE of_owners (int[]) AS SELECT * FROM unnest($1) wanted JOIN task ON owner = wanted;
PREPARE listed (int[], text) AS SELECT * FROM task
    WHERE (array_length($1, 1) IS NULL OR owner = ANY ($1)) AND ($2::int IS NULL OR id = $2::int);
PREPARE page (int) AS SELECT * FROM task WHERE owner = coalesce($1, owner) ORDER BY name LIMIT 30;
PREPARE carried (int, text) AS WITH p AS (SELECT $1 AS owner, $2 AS name) SELECT t.* FROM task t, p
    WHERE (p.owner IS NULL OR t.owner = p.owner) AND ((SELECT name FROM p) IS NULL OR t.name = (SELECT name FROM p));
PREPARE polarity (bool) AS SELECT * FROM task WHERE (owner = 5) = $1 OR (id > 3) <> $1;
CREATE VIEW owned WITH (security_barrier) AS SELECT * FROM task t WHERE EXISTS (SELECT FROM task u WHERE u.id = t.owner);
-- measured
EXECUTE of_owners ('{3, 5, 8}');
SELECT * FROM task WHERE (owner = 5) = true;
EXECUTE polarity (true);
EXECUTE optional (7, NULL);
EXECUTE optional (NULL, 'n00007');
EXECUTE related (40);
EXECUTE sorted ('id');
EXECUTE sorted ('name');
EXECUTE in_state ('open');
EXECUTE completions ('n0%');
SELECT * FROM task WHERE name ~ '^n0001[0-4]';
SELECT * FROM task WHERE starts_with(name, 'n0001');
SELECT * FROM task WHERE owner IS NULL;
SELECT * FROM task WHERE id = 5 OR owner = (SELECT id FROM task WHERE name = 'n00009');
SELECT * FROM task WHERE id = 5 OR owner = ANY (ARRAY(SELECT id FROM task WHERE owner = 3));
SELECT u.name FROM task t, unnest(t.links) link, task u WHERE t.id < 10 AND u.id = link;
SELECT id FROM task UNION SELECT owner FROM task ORDER BY 1 LIMIT 10;
SELECT id, unnest(links) FROM task ORDER BY name LIMIT 10;
SELECT * FROM (SELECT id, row_number() OVER (PARTITION BY state ORDER BY id DESC) n FROM task WHERE state = 'done') t WHERE n <= 3;
EXECUTE listed ('{3, 5}', NULL);
EXECUTE listed ('{}', '7');
EXECUTE page (NULL);
-- requests: 20
SELECT * FROM task t WHERE t.id < 9 AND EXISTS (
    SELECT FROM task u WHERE u.owner = t.id AND EXISTS (SELECT FROM task v WHERE v.owner > u.owner AND v.id <> t.id)
        AND EXISTS (SELECT FROM task w WHERE w.owner = u.id AND w.id + t.id < 0));
SELECT max(id) FROM owned;
SELECT max(id) FROM task WHERE owner NOT IN (SELECT links[1] FROM task WHERE id < 5);
SELECT * FROM task t FULL JOIN task u USING (id) FULL JOIN task v USING (id) WHERE id = 7;
EXECUTE carried (7, NULL);
EXECUTE carried (NULL, 'n00007');
SELECT * FROM task WHERE id < coalesce((SELECT id FROM task WHERE name = ''), (SELECT id FROM task WHERE name = 'n00007'));
SELECT * FROM task WHERE id = (SELECT 5 + (random() * 0)::int) OR owner = 3;
SELECT * FROM task WHERE id = (SELECT min(id) FROM task) + (SELECT (random() * 5)::int);
SELECT * FROM task t, task u WHERE t.id = 7 AND u.id = t.owner + (SELECT (random() * 5)::int);
SELECT (SELECT jsonb_populate_record(u, '{"state": "new"}') FROM task u WHERE u.owner = t.id ORDER BY u.id LIMIT 1) FROM task t WHERE t.id < 40;
SELECT * FROM task WHERE id = CASE WHEN EXISTS (SELECT FROM task WHERE name = 'n00007') THEN 7 END;
SELECT * FROM task t LEFT JOIN task u ON u.id IN (SELECT id FROM task WHERE owner = t.id ORDER BY id LIMIT 2) WHERE t.id < 3;
SELECT * FROM task t WHERE EXISTS (
    SELECT FROM task u WHERE u.name = 'n00040' AND u.owner = t.id AND EXISTS (SELECT FROM task v WHERE v.id = u.id + 1 AND v.state = t.state));
