# The keys that a large transaction has inserted make later inserters wait, and no other keys do.

setup
{
  CREATE TABLE item (id int PRIMARY KEY, code int UNIQUE, n int);
  INSERT INTO item SELECT -g FROM generate_series(1, 1100) g;
}

teardown { DROP TABLE item; }

session large
setup { BEGIN; SET deadlock_timeout = '10s'; }
step update	{ UPDATE item SET n = 1; }
step one	{ INSERT INTO item VALUES (2000, 2000, 1); }
step load	{ INSERT INTO item SELECT g, g, 1 FROM generate_series(2, 2200, 2) g; }
step row	{ UPDATE item SET n = 1 WHERE id = -1; }
step attempt	{ SAVEPOINT s; UPDATE item SET code = -5 WHERE id = 2000; ROLLBACK TO s; }
step commit	{ COMMIT; }
step rollback	{ ROLLBACK; }

session other
setup { SET deadlock_timeout = '10ms'; }
step begin	{ BEGIN; }
step same	{ INSERT INTO item VALUES (2000, NULL, 2); }
step same_code	{ UPDATE item SET code = 2000 WHERE id = -1; }
step if_missing	{ INSERT INTO item VALUES (2000, 2000, 2) ON CONFLICT DO NOTHING; }
step upsert	{ INSERT INTO item VALUES (2000, 2000, 2) ON CONFLICT (id) DO UPDATE SET n = item.n + 10; }
step between	{ INSERT INTO item SELECT g, g, 2 FROM generate_series(1, 2200, 2) g; }
step overlap	{ INSERT INTO item SELECT g, NULL, 2 FROM generate_series(2000, 3100) g; }
step lock	{ UPDATE item SET n = 2 WHERE id = -1; }
step undo	{ ROLLBACK; }
step count	{ SELECT count(*), sum(n) FROM item; }

permutation update one if_missing commit count
permutation load if_missing commit count
permutation load same commit count
permutation load same rollback count
permutation load same_code commit count
permutation load between upsert commit count
permutation load overlap commit count
permutation begin same load undo commit count
permutation load begin lock row same undo commit count
permutation load if_missing attempt commit count
