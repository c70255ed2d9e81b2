-- A call of set_config neither takes a statement's joins away, nor its batches of writes if it runs only once or counts an upsert's rows.
CREATE TABLE parent (id int PRIMARY KEY, name text);
CREATE TABLE visit (id int PRIMARY KEY, name text, at timestamptz);
CREATE TABLE child (id int PRIMARY KEY, parent_id int REFERENCES parent, n int UNIQUE);
INSERT INTO parent SELECT i, i FROM generate_series(1, {rows}) i;
INSERT INTO visit SELECT i, i * 2, '2020-01-01' FROM generate_series(1, 500) i;
CREATE TABLE note (id int PRIMARY KEY, tenant text CHECK (tenant = current_setting('app.tenant', true)));
INSERT INTO note SELECT generate_series(1, 500);
-- measured
SELECT set_config('app.name', name, true) FROM parent p
WHERE id < 500 AND NOT EXISTS (SELECT FROM visit v WHERE v.name = p.name AND v.at < now());
WITH s AS (SELECT set_config('app.name', 'x', true))
SELECT (SELECT count(*) FROM visit v WHERE v.name = p.name AND v.at < now()) FROM s, parent p WHERE id < 500;
WITH added AS (INSERT INTO child SELECT id, id, id FROM visit RETURNING id)
SELECT set_config('app.count', count(*)::text, true) FROM added;
UPDATE visit SET name = s.name FROM (SELECT set_config('app.name', 'x', true) AS name) s;
WITH written AS (
  INSERT INTO visit SELECT i, 'y', now() FROM generate_series(251, 750) i
  WHERE set_config('app.new', (coalesce(nullif(current_setting('app.new', true), '')::int, 0) + 1)::text, true) <> '0'
  ON CONFLICT (id) DO UPDATE SET name = excluded.name
  WHERE set_config('app.new', (current_setting('app.new')::int - 1)::text, true) <> '-1' RETURNING 1)
SELECT count(*), current_setting('app.new') FROM written;
-- The statement of PostgREST, on a table whose constraint reads another setting.
WITH written AS (
  INSERT INTO note SELECT body.* FROM (SELECT json_agg(json_build_object('id', i)) AS data FROM generate_series(251, 750) i) payload,
    LATERAL (SELECT * FROM json_to_recordset(payload.data) AS _ (id int, tenant text)) body
  WHERE set_config('pgrst.inserted', (coalesce(nullif(current_setting('pgrst.inserted', true), '')::int, 0) + 1)::text, true) <> '0'
  ON CONFLICT (id) DO UPDATE SET tenant = excluded.tenant
  WHERE set_config('pgrst.inserted', (coalesce(nullif(current_setting('pgrst.inserted', true), '')::int, 0) - 1)::text, true) <> '-1'
  RETURNING note.*)
SELECT count(t), json_agg(t), nullif(current_setting('pgrst.inserted', true), '')::int FROM (SELECT * FROM written) t;
