# The unique keys that a large DELETE has freed make their claimants wait, and no other keys do.

setup
{
  CREATE TABLE item (id int PRIMARY KEY, code int UNIQUE, n int);
  INSERT INTO item SELECT g, g * 7 % 3001, 1 FROM generate_series(1, 3000) g;
}

teardown { DROP TABLE item; }

session large
setup { BEGIN; SAVEPOINT s; }
step delete	{ DELETE FROM item WHERE id > 1; }
step undo	{ ROLLBACK TO s; }
step commit	{ COMMIT; }

session other
step same	{ INSERT INTO item VALUES (0, 2994, 2); }
step if_missing	{ INSERT INTO item VALUES (0, 2994, 2) ON CONFLICT DO NOTHING; }
step upsert	{ INSERT INTO item VALUES (0, 2994, 2) ON CONFLICT (code) DO UPDATE SET n = 5; }
step kept	{ INSERT INTO item VALUES (0, 7, 2) ON CONFLICT DO NOTHING; }
step count	{ SELECT count(*), sum(n) FROM item; }

permutation delete same commit count
permutation delete if_missing commit count
permutation delete upsert commit count
permutation delete upsert undo commit count
permutation delete kept commit count
