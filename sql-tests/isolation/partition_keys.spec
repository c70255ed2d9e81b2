# Foreign keys between partitioned tables, while partitions come and go.

setup
{
  CREATE TABLE shelf (id int PRIMARY KEY) PARTITION BY LIST (id);
  CREATE TABLE shelf_7 PARTITION OF shelf FOR VALUES IN (7);
  CREATE TABLE box (shelf int REFERENCES shelf) PARTITION BY LIST (shelf);
  CREATE TABLE box_rest PARTITION OF box DEFAULT;
  CREATE TABLE box_7 (shelf int);
  INSERT INTO shelf VALUES (7);
  INSERT INTO box_7 VALUES (7);
}

teardown { DROP TABLE IF EXISTS box_7, box, shelf_7, shelf; }

session writer
setup { BEGIN; }
step look	{ SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM box_7; }
step remove	{ DELETE FROM shelf_7; }
step refer	{ INSERT INTO box_rest VALUES (7); }
step cw		{ COMMIT; }

session other
setup { BEGIN; }
step attach	{ ALTER TABLE box ATTACH PARTITION box_7 FOR VALUES IN (7); }
step detach	{ ALTER TABLE shelf DETACH PARTITION shelf_7; }
step clear	{ DELETE FROM shelf; }
step co		{ COMMIT; }

permutation remove attach cw co
permutation attach remove co cw
permutation refer detach cw co
# The writer's snapshot still has the parent, so this is a serialization failure.
permutation look clear refer co cw
