# The deletion of a parent waits for the writers of its children. It follows a child that gets another primary key, and
# does not fail for one that is deleted.

setup
{
  CREATE TABLE parent (id int PRIMARY KEY);
  CREATE TABLE owned (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE);
  CREATE TABLE kept (id int PRIMARY KEY, parent int REFERENCES parent);
  INSERT INTO parent VALUES (1);
  INSERT INTO owned VALUES (1, 1), (2, 1);
  INSERT INTO kept VALUES (1, 1);
}

teardown { DROP TABLE owned, kept, parent; }

session one
setup { BEGIN; }
step move_owned	{ UPDATE owned SET id = 3 WHERE id = 1; }
step move_kept	{ UPDATE kept SET id = 3; }
step drop_kept	{ DELETE FROM kept; }
step c		{ COMMIT; }

session two
step drop	{ DELETE FROM parent; }
step left	{ SELECT count(*) FROM owned; }

permutation move_owned drop_kept drop c left
permutation drop_kept drop c left
permutation move_kept drop c left
