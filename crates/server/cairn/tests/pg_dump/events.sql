-- Definitions that use the expressions and statements of PostgreSQL 16 to 18.
CREATE DOMAIN amount AS int CHECK (VALUE >= 0);
CREATE TABLE events (
    id uuid PRIMARY KEY DEFAULT uuidv7(),
    body text CHECK (body IS JSON OBJECT WITH UNIQUE KEYS) DEFAULT JSON_OBJECT('items': JSON_ARRAY(1, '2' FORMAT JSON) RETURNING text),
    total amount GENERATED ALWAYS AS (JSON_VALUE(body FORMAT JSON, '$.total' RETURNING amount DEFAULT 1_000 + 0x10 ON EMPTY)) STORED,
    keep interval DEFAULT 'infinity'
);
CREATE INDEX ON events (JSON_QUERY(body, '$.items[$n]' PASSING 0 AS n WITH WRAPPER)) WHERE JSON_EXISTS(body, '$.items');
INSERT INTO events DEFAULT VALUES;

CREATE VIEW items AS
    SELECT any_value(total), JSON_ARRAYAGG(item ORDER BY position DESC), max(now() AT LOCAL) IS NULL AS never
    FROM (SELECT * FROM events), JSON_TABLE(body, '$.items[*]' COLUMNS (position FOR ORDINALITY, item int PATH '$.integer()'));

CREATE FUNCTION expire() RETURNS text BEGIN ATOMIC
    MERGE INTO events USING (SELECT 1) ON false WHEN NOT MATCHED BY SOURCE THEN UPDATE SET keep = '1 day'
    RETURNING concat_ws(' ', merge_action(), old.keep, new.keep);
END;
