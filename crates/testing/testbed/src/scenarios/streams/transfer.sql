-- A pgbench script: a transfer, and sometimes a swap of two primary keys or of two unique values, or a shift of all of those.
\set from random(1, 50)
\set to random(1, 50)
\set amount random(1, 100)
\set kind random(1, 20)
BEGIN;
UPDATE accounts SET balance = balance - :amount WHERE id = :from;
UPDATE accounts SET balance = balance + :amount WHERE id = :to;
INSERT INTO transfers (amount) VALUES (:amount);
\if :kind <= 4
UPDATE accounts SET id = -id WHERE id IN (:from, :to);
UPDATE accounts SET id = :from + :to + id WHERE id IN (-:from, -:to);
\elif :kind <= 8
UPDATE accounts SET place = -place WHERE place IN (:from, :to);
UPDATE accounts SET place = :from + :to + place WHERE place IN (-:from, -:to);
\elif :kind = 9
UPDATE accounts SET place = -place;
UPDATE accounts SET place = 1 + (-place) % 50;
\endif
COMMIT;
