# The locks and writes of a cursor survive a later savepoint's rollback, and its functions wait for rows.

setup
{
  CREATE TABLE job (id int PRIMARY KEY, n int);
  INSERT INTO job VALUES (1, 0), (2, 0);
  CREATE FUNCTION bump(x int) RETURNS int LANGUAGE sql AS 'UPDATE job SET n = n + 1 WHERE id + 0 = x RETURNING n';
}

teardown { DROP FUNCTION bump; DROP TABLE job; }

session one
setup { BEGIN; }
step locks	{ DECLARE c CURSOR FOR SELECT id FROM job ORDER BY id FOR UPDATE; }
step bumps	{ DECLARE c CURSOR FOR SELECT bump(i) FROM generate_series(1, 2) i; }
step undo	{ SAVEPOINT s; INSERT INTO job VALUES (3, 0); ROLLBACK TO s; }
step fetch	{ FETCH ALL c; }
step c		{ COMMIT; }

session two
step hold	{ BEGIN; UPDATE job SET n = 10 WHERE id = 2; }
step cb		{ COMMIT; }
step free	{ SELECT * FROM job ORDER BY id FOR UPDATE SKIP LOCKED; }

permutation locks undo fetch free c
permutation bumps undo fetch c free
permutation bumps hold fetch cb c free
