-- Cascades, and inserts under row triggers.
CREATE TABLE team (org int, id int, PRIMARY KEY (org, id));
CREATE TABLE member (org int, id int, team int, PRIMARY KEY (org, id));
INSERT INTO team SELECT i % 5, i FROM generate_series(1, {rows} / 2) i;
INSERT INTO member SELECT i / 2 % 5, i, i / 2 FROM generate_series(2, {rows}) i;
CREATE INDEX ON member (team);
ALTER TABLE member ADD FOREIGN KEY (org, team) REFERENCES team ON DELETE CASCADE;
CREATE TABLE login (id serial PRIMARY KEY, name text UNIQUE);
CREATE TABLE history (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), name text);
CREATE TABLE account (id int PRIMARY KEY, name text);
CREATE FUNCTION lowered() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.name := lower(NEW.name); RETURN NEW; END $$;
CREATE FUNCTION noted() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO history (name) VALUES (NEW.name); RETURN NULL; END $$;
CREATE TRIGGER lowered BEFORE INSERT ON login FOR EACH ROW EXECUTE FUNCTION lowered();
CREATE TRIGGER noted AFTER INSERT ON account FOR EACH ROW EXECUTE FUNCTION noted();
-- measured
DELETE FROM team WHERE org = 1 AND id = 6;
DELETE FROM team WHERE org = 1 AND id < 400;
INSERT INTO login (name) SELECT md5(i::text) FROM generate_series(1, 200) i RETURNING id;
INSERT INTO account SELECT i, 'x' FROM generate_series(1, 200) i;
