-- What a web application sends: unprepared statements, secondary indexes, joins, foreign keys and generated ids.
CREATE TABLE author (id bigserial PRIMARY KEY, email text NOT NULL UNIQUE, active boolean NOT NULL);
CREATE TABLE post (
    id bigserial PRIMARY KEY, author_id bigint NOT NULL REFERENCES author, state text NOT NULL, created timestamptz NOT NULL, body text NOT NULL
);
CREATE INDEX ON post (author_id, created);
CREATE INDEX ON post (state);
INSERT INTO author (email, active) SELECT 'a' || i || '@example.org', i % 10 > 0 FROM generate_series(1, 10000 / :shrink) i;
INSERT INTO post (author_id, state, created, body)
SELECT 1 + i * 7919::bigint % (10000 / :shrink), CASE WHEN i % (20000 / :shrink) = 0 THEN 'flagged' ELSE 'live' END,
    timestamptz '2025-01-01' + i * interval '1 minute', repeat(md5(i::text), 6)
FROM generate_series(1, 200000 / :shrink) i;
ANALYZE author, post;

-- pgbench: -M extended
-- rate: orm-page
\set a random(1, 10000 / :shrink)
SELECT p.id, p.created, p.body, a.email FROM post p JOIN author a ON a.id = p.author_id
WHERE p.author_id = :a AND p.state = 'live' ORDER BY p.created DESC LIMIT 10;
-- rate: orm-rare-value
SELECT p.id, a.email FROM author a JOIN post p ON p.author_id = a.id WHERE a.active AND p.state = 'flagged';
-- rate: orm-insert
\set a random(1, 10000 / :shrink)
INSERT INTO post (author_id, state, created, body) VALUES (:a, 'live', now(), 'hello') RETURNING id;
