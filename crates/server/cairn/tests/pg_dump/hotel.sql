-- Definitions that need PostgreSQL 18, combined with inheritance, partitions and the modules.
SET client_min_messages = warning;
CREATE EXTENSION IF NOT EXISTS btree_gist;
CREATE EXTENSION fuzzystrmatch;
CREATE EXTENSION intarray;
CREATE EXTENSION pgstattuple;
CREATE EXTENSION tablefunc;

CREATE TABLE rates (room int, valid daterange, price int, PRIMARY KEY (room, valid WITHOUT OVERLAPS));
CREATE TABLE offers (room int, valid datemultirange, UNIQUE (room, valid WITHOUT OVERLAPS)) PARTITION BY LIST (room);
CREATE TABLE other_offers PARTITION OF offers DEFAULT;
CREATE TABLE guests (id int PRIMARY KEY, name text, wishes int[], card oid);
CREATE INDEX ON guests (soundex(name));
CREATE INDEX ON guests USING gist (wishes gist__intbig_ops);
CREATE TABLE stays (
    guest int REFERENCES guests NOT ENFORCED,
    room int,
    nights daterange,
    beds int CHECK (beds < 3) NOT ENFORCED,
    length int GENERATED ALWAYS AS (upper(nights) - lower(nights)) VIRTUAL,
    tax int GENERATED ALWAYS AS (2) VIRTUAL,
    towels int GENERATED ALWAYS AS (2 * beds) STORED,
    CONSTRAINT has_room NOT NULL room NO INHERIT,
    FOREIGN KEY (room, PERIOD nights) REFERENCES rates
);
CREATE TABLE free_stays (tax int GENERATED ALWAYS AS (0) VIRTUAL, reason text) INHERITS (stays);
CREATE TABLE plans (wall lseg, axis line, way path, floor polygon);
CREATE INDEX ON plans USING gist (floor);
CREATE VIEW beds_by_guest AS
    SELECT * FROM crosstab('SELECT guest, room, beds FROM public.stays ORDER BY 1') AS beds (guest int, beds int);

INSERT INTO rates VALUES (1, '[2030-01-01,2030-02-01)', 80), (1, '[2030-02-01,)', 90);
INSERT INTO offers VALUES (1, '{[2030-01-01,2030-01-03)}');
INSERT INTO guests VALUES (1, 'Meyer', '{3,5}', lo_from_bytea(4712, 'gold')), (2, NULL, '{}', lo_create(4713));
INSERT INTO stays VALUES (9, 1, '[2030-01-30,2030-02-03)', 4);
INSERT INTO free_stays VALUES (1, NULL, '[2030-03-01,2030-03-02)', 1);
INSERT INTO plans VALUES ('(0,0),(0.1,1e-9)', '{1,-1,0}', '[(0,0),(1,1)]', '((0,0),(4,0),(0,3))');
ALTER TABLE guests ADD CONSTRAINT has_name NOT NULL name NOT VALID;
GRANT SELECT, MAINTAIN ON rates TO PUBLIC;
GRANT ALL ON guests TO PUBLIC;
