# A change of a key holds nothing while it waits for a child's transaction. DO NOTHING locks nothing, but respects the snapshot.

setup
{
  CREATE TABLE parent (id int PRIMARY KEY, code int UNIQUE, n int);
  CREATE TABLE child (parent int REFERENCES parent ON UPDATE CASCADE);
  INSERT INTO parent VALUES (1, 10, 0);
}

teardown { DROP TABLE child, parent; }

session one
setup { BEGIN; }
step child	{ INSERT INTO child VALUES (1); }
step update	{ UPDATE parent SET n = n + 1; }
step insert	{ INSERT INTO parent VALUES (3, 30, 0); }
step c1		{ COMMIT; }

session two
step begin	{ BEGIN; SELECT n FROM parent; }
step new_id	{ UPDATE parent SET id = 2, n = n + 10; }
step new_code	{ UPDATE parent SET code = 20, n = n + 10; }
step by_id	{ INSERT INTO parent VALUES (1, 11, 0) ON CONFLICT DO NOTHING; }
step by_code	{ INSERT INTO parent VALUES (2, 10, 0) ON CONFLICT DO NOTHING; }
step race	{ INSERT INTO parent VALUES (3, 30, 0) ON CONFLICT DO NOTHING; }
step c2		{ COMMIT; }
step result	{ SELECT * FROM parent LEFT JOIN child ON true; }

permutation begin child new_id update c1 c2 result
permutation begin child new_code update c1 c2 result
permutation begin child new_code c1 c2 result
permutation begin update c1 by_id c2
permutation begin update c1 by_code c2
permutation begin by_id update c1 c2
permutation begin insert race c1 update c2
