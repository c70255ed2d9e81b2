-- User-defined types, routines, triggers, partitions, collations and the extensions.
CREATE EXTENSION btree_gist;
CREATE EXTENSION citext;
CREATE EXTENSION hstore;
CREATE EXTENSION pg_trgm;
CREATE EXTENSION pgcrypto;
CREATE EXTENSION unaccent;

CREATE COLLATION any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE COLLATION by_number (provider = icu, locale = 'en-u-kn');
CREATE TYPE flag AS ENUM ('red', 'blue');
ALTER TYPE flag ADD VALUE 'white' BEFORE 'blue';
CREATE TYPE fix AS (north float8, east float8);
CREATE TYPE depths AS RANGE (subtype = float8);
CREATE DOMAIN tonnes AS numeric(9, 1) DEFAULT 0 NOT NULL CHECK (VALUE >= 0);

CREATE FUNCTION heavier(a numeric, b numeric) RETURNS numeric LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE
    RETURN greatest(a, b);
CREATE AGGREGATE heaviest(numeric) (sfunc = heavier, stype = numeric, initcond = '0');
CREATE OPERATOR >>> (leftarg = numeric, rightarg = numeric, function = heavier);
CREATE FUNCTION flag_number(flag) RETURNS int LANGUAGE sql IMMUTABLE AS $$ SELECT length($1::text) $$;
CREATE CAST (flag AS int) WITH FUNCTION flag_number(flag) AS ASSIGNMENT;

CREATE TABLE ships (
    id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    name text COLLATE any_case NOT NULL UNIQUE,
    pier text COLLATE by_number,
    master text COLLATE "sv-x-icu",
    mail citext,
    colours flag[] DEFAULT '{red}',
    seen fix,
    draught depths,
    load tonnes,
    ballast numeric GENERATED ALWAYS AS (load / 10) STORED,
    papers hstore,
    manifest jsonb,
    notes text,
    words tsvector GENERATED ALWAYS AS (to_tsvector('english', notes)) STORED,
    radio inet,
    signals bit(4),
    toll money,
    stay interval hour to minute
);
ALTER TABLE ships ALTER notes SET STORAGE external, ALTER notes SET STATISTICS 50;
CREATE STATISTICS ship_costs (ndistinct, mcv) ON toll, stay, (length(notes) + 1) FROM ships;
ALTER STATISTICS ship_costs SET STATISTICS 20;
COMMENT ON STATISTICS ship_costs IS 'Longer stays cost more';
CREATE INDEX ON ships USING gin (manifest jsonb_path_ops);
CREATE INDEX ON ships USING gin (notes gin_trgm_ops);
CREATE INDEX ON ships USING gin (words);
CREATE INDEX ON ships USING hash (radio);
CREATE INDEX ON ships (lower(notes) text_pattern_ops) WHERE load > 100;
CREATE INDEX ON ships (master COLLATE "de-x-icu" DESC);

CREATE TABLE berths (
    number int,
    ship int REFERENCES ships ON DELETE CASCADE,
    during tstzrange,
    EXCLUDE USING gist (number WITH =, during WITH &&) DEFERRABLE
);

CREATE TABLE calls (ship int REFERENCES ships, day date, port text, PRIMARY KEY (ship, day)) PARTITION BY RANGE (day);
CREATE TABLE calls_early PARTITION OF calls FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
CREATE TABLE calls_late PARTITION OF calls DEFAULT PARTITION BY HASH (ship);
CREATE TABLE calls_late_0 PARTITION OF calls_late FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE calls_late_1 PARTITION OF calls_late FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE INDEX ON calls (port);
CREATE TABLE fees (
    ship int,
    day date,
    kind text,
    FOREIGN KEY (ship, day) REFERENCES calls ON DELETE SET NULL (day)
) PARTITION BY LIST (kind);
CREATE TABLE fees_pilot PARTITION OF fees FOR VALUES IN ('pilot', NULL);
CREATE UNLOGGED TABLE log (entry text);

CREATE VIEW laden WITH (security_barrier) AS SELECT id, name, load FROM ships WHERE load > 10 WITH LOCAL CHECK OPTION;
CREATE MATERIALIZED VIEW traffic AS SELECT port, count(*) AS calls FROM calls GROUP BY port;
CREATE UNIQUE INDEX ON traffic (port);

CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = public AS $$
BEGIN
    INSERT INTO log VALUES (TG_NAME || ' ' || TG_ARGV[0]);
    RETURN NULL;
END $$;
CREATE TRIGGER loaded AFTER UPDATE OF load ON ships FOR EACH ROW WHEN (old.load < new.load) EXECUTE FUNCTION note('up');
CREATE TRIGGER left_port AFTER DELETE ON ships REFERENCING OLD TABLE AS gone EXECUTE FUNCTION note('gone');
CREATE CONSTRAINT TRIGGER moored AFTER INSERT ON berths DEFERRABLE FOR EACH ROW EXECUTE FUNCTION note('moored');
CREATE TRIGGER called AFTER INSERT ON calls FOR EACH ROW EXECUTE FUNCTION note('called');
CREATE TRIGGER renamed INSTEAD OF DELETE ON laden FOR EACH ROW EXECUTE FUNCTION note('kept');
ALTER TABLE ships DISABLE TRIGGER left_port;
CREATE PROCEDURE unload(ship int, INOUT rest numeric DEFAULT NULL) LANGUAGE plpgsql AS $$
BEGIN
    UPDATE ships SET load = load / 2 WHERE id = ship RETURNING load INTO rest;
END $$;
CREATE FUNCTION ports(VARIADIC ids int[]) RETURNS TABLE (port text) LANGUAGE sql STABLE ROWS 5
    AS $$ SELECT port FROM public.calls WHERE ship = ANY (ids) $$;

CREATE TEXT SEARCH DICTIONARY small_words (TEMPLATE = simple, StopWords = swedish, Accept = false);
CREATE TEXT SEARCH DICTIONARY letters (TEMPLATE = unaccent, Rules = 'unaccent');
CREATE TEXT SEARCH CONFIGURATION logbook (COPY = english);
ALTER TEXT SEARCH CONFIGURATION logbook ALTER MAPPING FOR word WITH small_words, unaccent, swedish_stem;
CREATE INDEX ON ships USING gin (to_tsvector('logbook', master));
CREATE FUNCTION announce() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN NOTIFY schema_changed; END $$;
CREATE EVENT TRIGGER watch ON ddl_command_end WHEN tag IN ('CREATE TABLE', 'COMMENT') EXECUTE FUNCTION announce();
ALTER EVENT TRIGGER watch ENABLE ALWAYS;

COMMENT ON EVENT TRIGGER watch IS 'for the schema cache';
COMMENT ON TEXT SEARCH DICTIONARY letters IS 'without accents';
COMMENT ON COLLATION by_number IS 'pier 2 before pier 10';
COMMENT ON TYPE flag IS 'as flown';
COMMENT ON DOMAIN tonnes IS 'metric';
COMMENT ON FUNCTION ports IS 'visited';
COMMENT ON TRIGGER loaded ON ships IS 'for customs';

INSERT INTO ships (name, pier, master, mail, seen, draught, load, papers, manifest, notes, radio, signals, toll, stay) VALUES
    ('Aurora', 'pier 10', 'Öberg', 'Aurora@Sea', '(59.5,18)', '[3.5,7)', 120.5, 'crew=>12', '{"tea": 4}', 'Sailing north',
        '10.0.0.1/8', '1010', 12.5, '36:15'),
    ('Boreas', 'pier 2', 'Zorn', NULL, NULL, 'empty', DEFAULT, '', '[]', NULL, '::1', NULL, NULL, NULL);
INSERT INTO berths VALUES (1, 1, '[2021-01-01 00:00+00,2021-01-03 00:00+00)');
INSERT INTO calls VALUES (1, '2019-05-05', 'Visby'), (1, '2021-01-01', 'Kiel'), (2, '2021-01-01', 'Kiel');
INSERT INTO fees VALUES (1, '2021-01-01', 'pilot');
REFRESH MATERIALIZED VIEW traffic;

SET client_min_messages = warning;
CREATE TABLE marks (name text NOT NULL, height int DEFAULT 3 CHECK (height > 0), CONSTRAINT low CHECK (height < 9) NO INHERIT);
CREATE TABLE lamps (name text, colour text);
CREATE TABLE lighthouses (keeper text, height int DEFAULT 30) INHERITS (marks, lamps);
INSERT INTO marks VALUES ('buoy');
INSERT INTO lighthouses (name, colour, keeper) VALUES ('Kullen', 'white', 'Lind');

SELECT lo_from_bytea(4711, 'chart of the sound');
GRANT SELECT ON LARGE OBJECT 4711 TO PUBLIC;
COMMENT ON LARGE OBJECT 4711 IS 'soundings in metres';
INSERT INTO lamps VALUES ('morse', repeat('red white ', 1000));

CREATE EXTENSION earthdistance CASCADE;
CREATE EXTENSION ltree;
CREATE TYPE undecided;
CREATE TABLE anchorages (at point DEFAULT '(0,0)', swing circle, charts box[], waters ltree, depth cube, EXCLUDE USING gist (swing WITH &&));
CREATE INDEX ON anchorages USING spgist (at kd_point_ops);
CREATE INDEX ON anchorages USING gist (waters, depth);
INSERT INTO anchorages VALUES ('(12.4,56.3)', '<(1,2),3>', '{(1,1),(0,0);(3,3),(2,2)}', 'baltic.sound', '(4),(9)');
