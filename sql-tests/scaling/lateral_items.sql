-- A lateral item runs for the rows that the rest of the query keeps, and its result can be the key of another table.
CREATE TABLE team (id int PRIMARY KEY, name text UNIQUE, rivals int[]);
CREATE TABLE member (id int PRIMARY KEY, team_id int, score int);
CREATE INDEX ON member (team_id);
CREATE INDEX ON member (score);
INSERT INTO team SELECT n, 'team ' || n, ARRAY[n + 1, n + 2] FROM generate_series(1, {rows}) n;
INSERT INTO member SELECT n, n / 2, n * 7 % {rows} FROM generate_series(1, {rows}) n;
-- measured
SELECT * FROM member m LEFT JOIN LATERAL (SELECT id FROM member WHERE score > m.score ORDER BY score LIMIT 1) next ON true
WHERE m.team_id IN (SELECT id FROM team WHERE name = 'team 7');
SELECT * FROM member m CROSS JOIN generate_series(1, m.score % 3) WHERE EXISTS (SELECT FROM team WHERE id = m.team_id AND name = 'team 7');
SELECT * FROM member m CROSS JOIN LATERAL (SELECT random() + m.score) drawn JOIN team t ON t.id = m.team_id WHERE t.name = 'team 7';
SELECT * FROM team t CROSS JOIN generate_series(1, t.id % 3) JOIN member m ON m.team_id = t.id WHERE m.score = 70;
SELECT * FROM team t, member m, unnest(t.rivals) rival WHERE t.name = 'team 7' AND m.team_id = rival;
SELECT * FROM member m, team t, generate_series(t.id, t.id + 1) n WHERE t.name = 'team 7' AND m.id = n;
SELECT * FROM team t CROSS JOIN generate_series(t.id, t.id + 1) n JOIN member m ON m.id = n AND m.score > t.id WHERE t.name = 'team 7';
