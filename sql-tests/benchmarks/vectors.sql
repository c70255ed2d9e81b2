-- The ten nearest rows by cosine distance, against pgvector. Compare two rates only together with their recall.
\c - root
CREATE EXTENSION vector;
\c - app

-- Each vector mixes two of 2,000 topics with noise. As in embeddings, a few directions have most of the variance.
CREATE FUNCTION noise(seed int, dimension int) RETURNS float8 IMMUTABLE RETURN hashint4(seed * 384 + dimension) / 2147483648::float8;
CREATE FUNCTION embedding(id int) RETURNS vector IMMUTABLE RETURN (
    SELECT array_agg((noise(id % 2000, d) + 0.5 * noise(abs(hashint4(id) % 2000), d) + 0.6 * noise(-id, d)) / sqrt(d + 10) ORDER BY d)::vector
    FROM generate_series(0, 383) d
);
CREATE TABLE passage (id int PRIMARY KEY, document int, embedding vector(384));
INSERT INTO passage SELECT i, i % 1000, embedding(i) FROM generate_series(1, 100000 / :shrink) i;
CREATE TABLE document (id int PRIMARY KEY, owner int);
INSERT INTO document SELECT i, i FROM generate_series(0, 999) i;
CREATE TABLE question (id int PRIMARY KEY, target vector(384));
INSERT INTO question SELECT i, embedding(1000000 + i) FROM generate_series(1, 100) i;
VACUUM ANALYZE passage, document, question;

-- Adding zero keeps the index out of the exact search.
CREATE VIEW recall AS SELECT round(count(*) / 1000.0, 3) FROM question, LATERAL (
    (SELECT id FROM passage ORDER BY embedding <=> target LIMIT 10) INTERSECT (SELECT id FROM passage ORDER BY (embedding <=> target) + 0 LIMIT 10)
) found;

-- clients: 1
-- rate: exact search
\set q random(1, 100)
SELECT id FROM passage ORDER BY embedding <=> (SELECT target FROM question WHERE id = :q) LIMIT 10;

-- once: build
-- pgvector builds much faster if its graph fits into memory.
SET maintenance_work_mem = '1GB';
CREATE INDEX ON passage USING hnsw (embedding vector_cosine_ops);

-- setup:
\c - root
ALTER ROLE app SET hnsw.ef_search = 120;
-- rate: search, ef_search 120
\set q random(1, 100)
SELECT id FROM passage ORDER BY embedding <=> (SELECT target FROM question WHERE id = :q) LIMIT 10;
-- show: recall
TABLE recall;

-- setup:
\c - root
ALTER ROLE app SET hnsw.ef_search = 40;
-- rate: search, ef_search 40
\set q random(1, 100)
SELECT id FROM passage ORDER BY embedding <=> (SELECT target FROM question WHERE id = :q) LIMIT 10;
-- show: recall
TABLE recall;

-- A selective condition should not make a search slower than the exact one. The planner cannot estimate the sum.
-- rate: filter of 0.1%
\set q random(1, 100)
SELECT id FROM passage WHERE document = 7 ORDER BY embedding <=> (SELECT target FROM question WHERE id = :q) LIMIT 10;
-- rate: join of 1%
\set q random(1, 100)
SELECT p.id FROM passage p JOIN document d ON d.id = document WHERE d.owner < 10
ORDER BY embedding <=> (SELECT target FROM question WHERE id = :q) LIMIT 10;
-- rate: misestimated join
\set q random(1, 100)
SELECT p.id FROM passage p JOIN document d ON d.id = document WHERE d.owner + d.id < 1
ORDER BY embedding <=> (SELECT target FROM question WHERE id = :q) LIMIT 10;

-- once: replace a tenth
DELETE FROM passage WHERE id <= 10000 / :shrink;
INSERT INTO passage SELECT i, i % 1000, embedding(i) FROM generate_series(200001, 200000 + 10000 / :shrink) i;
VACUUM passage;
-- rate: search after replacing
\set q random(1, 100)
SELECT id FROM passage ORDER BY embedding <=> (SELECT target FROM question WHERE id = :q) LIMIT 10;
-- show: recall
TABLE recall;
