# A schema change that was rolled back to a savepoint no longer depends on the rows that it has read.

setup
{
  CREATE TABLE item (id int PRIMARY KEY, n int);
  CREATE TABLE note (n int);
  INSERT INTO item VALUES (1, 1), (2, 1);
}
teardown { DROP TABLE item, note; }

session one
setup { BEGIN; INSERT INTO note VALUES (1); SAVEPOINT s; }
step rewrite	{ ALTER TABLE item ALTER n TYPE bigint; }
step index	{ CREATE INDEX ON item (n); }
step check	{ ALTER TABLE item ADD CHECK (n < 2); }
step caught	{ DO 'BEGIN CREATE UNIQUE INDEX ON item (n); EXCEPTION WHEN unique_violation THEN NULL; END'; }
step back	{ ROLLBACK TO s; }
step commit	{ COMMIT; }

session two
step write	{ UPDATE item SET n = 2 WHERE id = 2; }
step read	{ SELECT count(*) FROM note; }

permutation rewrite back write read commit read
permutation index write back read commit read
permutation check back write read commit read
permutation caught write read commit read
