-- Each line reads or writes rows.
SELECT * FROM invoice
SELECT * FROM invoice WHERE id = 1 FOR UPDATE
INSERT INTO invoice VALUES (3, 1, 1)
INSERT INTO invoice VALUES (3, NULL, 1)
INSERT INTO invoice VALUES (1, 1, 1) ON CONFLICT (id) DO UPDATE SET n = 2
UPDATE invoice SET id = id, account = account, n = 2 WHERE id = 1
UPDATE invoice SET account = 2 WHERE id = 1
UPDATE invoice SET id = 3 WHERE id = 2
DELETE FROM invoice WHERE id = 1
DELETE FROM invoice WHERE id = 3
UPDATE account SET n = 2 WHERE id = 1
DELETE FROM account WHERE id = 2
INSERT INTO line VALUES (2, 1, 1)
DELETE FROM line WHERE id = 1
SELECT * FROM event WHERE day = 11 FOR UPDATE
INSERT INTO event VALUES (13, 1, 1)
INSERT INTO event SELECT day + 12, account, n FROM event WHERE day = 1
INSERT INTO event_new VALUES (13, 1, 1)
UPDATE event SET n = 2 WHERE day = 11
UPDATE event SET day = 2 WHERE day = 11
MERGE INTO event USING (VALUES (11)) AS v (day) ON event.day = v.day AND event.day = 11 WHEN MATCHED THEN UPDATE SET n = 2
DELETE FROM event WHERE day = 12
INSERT INTO tag VALUES (11)
INSERT INTO log VALUES (1, 2)
INSERT INTO log VALUES (9, 1)
INSERT INTO log_1_2 VALUES (1, 2)
