# A rollback to a savepoint undoes the upgrade of a table lock, and keeps the lock of the statements before the savepoint.

setup { CREATE TABLE item (id int PRIMARY KEY, n int); }
teardown { DROP TABLE item; }

session one
setup { BEGIN; }
step read	{ SELECT count(*) FROM item; }
step write	{ INSERT INTO item VALUES (1, 1); }
step weak	{ LOCK TABLE item IN ROW EXCLUSIVE MODE; }
step save	{ SAVEPOINT s; }
step share	{ LOCK TABLE item IN SHARE MODE; }
step alter	{ ALTER TABLE item ADD a int DEFAULT 1; }
step caught	{ DO 'BEGIN ALTER TABLE item ADD a int; RAISE division_by_zero; EXCEPTION WHEN division_by_zero THEN NULL; END'; }
step back	{ ROLLBACK TO s; }
step commit	{ COMMIT; }

session two
step rewrite	{ ALTER TABLE item ALTER n TYPE bigint; }
step index	{ CREATE INDEX ON item (n); }
step lock	{ DO 'BEGIN LOCK TABLE item; END'; }
step insert	{ INSERT INTO item VALUES (2, 2); }

permutation write save rewrite alter back commit read
permutation write save alter rewrite back commit read
permutation write rewrite caught commit read
permutation weak save alter index back commit
permutation read save alter lock back commit
permutation write share save alter index back commit read

# Nothing more is kept.
permutation write save share insert back commit read
permutation read save alter index back commit
permutation save alter rewrite back commit
