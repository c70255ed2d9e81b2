-- Indexes and checks with constants whose text can depend on settings.
CREATE TABLE price (item int, amount int, valid_to timestamptz, since timestamp);
INSERT INTO price SELECT n, n, 'infinity', date '2020-01-01' + n FROM generate_series(1, {rows}) n;
CREATE INDEX ON price (item) WHERE valid_to = 'infinity';
CREATE INDEX ON price (amount) WHERE valid_to > '2020-01-01';
CREATE INDEX ON price ((since + interval '30 days'));
CREATE TABLE reading (at timestamptz);
CREATE TABLE recent_reading (CHECK (at >= '2020-01-01')) INHERITS (reading);
INSERT INTO recent_reading SELECT since FROM price;
-- measured
SELECT * FROM reading WHERE at < '2019-01-01';
SELECT * FROM price WHERE item = 7 AND valid_to = 'infinity';
UPDATE price SET valid_to = now() WHERE amount = 7 AND valid_to >= '2021-01-01';
SELECT * FROM price WHERE since + interval '30 days' < '2020-02-05';
