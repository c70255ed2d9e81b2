# A cycle that only the order of a lock queue causes aborts no transaction: the later request goes first.

setup
{
  CREATE TABLE stock (id int PRIMARY KEY, n int);
  CREATE TABLE ledger (id int);
  INSERT INTO stock VALUES (1, 0);
}

teardown { DROP TABLE stock, ledger; }

session holder
setup { BEGIN; SET deadlock_timeout = '10ms'; }
step h_write	{ INSERT INTO ledger VALUES (1); }
step h_row	{ UPDATE stock SET n = n + 1; }
step h_table	{ LOCK stock IN SHARE MODE; }
step h_advisory	{ SELECT pg_advisory_xact_lock(4711); }
step h_commit	{ COMMIT; }

session first
setup { BEGIN; }
step f_lock	{ LOCK ledger IN SHARE MODE; }
step f_commit	{ COMMIT; }

session second
setup { BEGIN; }
step s_row	{ UPDATE stock SET n = n + 10; }
step s_advisory	{ SELECT pg_advisory_xact_lock(4711); }
step s_write	{ INSERT INTO ledger VALUES (2); }
step s_commit	{ COMMIT; }

permutation h_write s_row f_lock s_write h_row s_commit h_commit f_commit
permutation h_write s_row f_lock s_write h_table s_commit h_commit f_commit
permutation h_write s_advisory f_lock s_write h_advisory s_commit h_commit f_commit
