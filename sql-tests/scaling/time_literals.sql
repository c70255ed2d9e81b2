-- Indexes and checks with constants whose text can depend on settings.
CREATE TABLE price (item int, amount int, valid_to timestamptz, since timestamp);
INSERT INTO price SELECT n, n, 'infinity', date '2020-01-01' + n FROM generate_series(1, {rows}) n;
CREATE INDEX ON price (item) WHERE valid_to = 'infinity';
CREATE INDEX ON price (amount) WHERE valid_to > '2020-01-01';
CREATE INDEX ON price ((since + interval '30 days'));
CREATE TABLE reading (at timestamptz);
CREATE TABLE recent_reading (CHECK (at >= '2020-01-01')) INHERITS (reading);
INSERT INTO recent_reading SELECT since FROM price;
CREATE TYPE currency AS (code text, digits int);
CREATE TABLE offer (item int, amount int, origin regclass, unit currency);
INSERT INTO offer SELECT n, n, 'price', '(EUR,2)' FROM generate_series(1, {rows}) n;
CREATE INDEX ON offer (item) WHERE origin = 'price'::regclass;
CREATE INDEX ON offer (amount) WHERE unit = '(EUR,2)'::currency;
-- measured
SELECT * FROM offer WHERE item = 7 AND origin = 'price'::regclass;
SELECT * FROM offer WHERE amount = 7 AND unit = '(EUR,2)'::currency;
SELECT * FROM reading WHERE at < '2019-01-01';
SELECT * FROM price WHERE item = 7 AND valid_to = 'infinity';
UPDATE price SET valid_to = now() WHERE amount = 7 AND valid_to >= '2021-01-01';
SELECT * FROM price WHERE since + interval '30 days' < '2020-02-05';
