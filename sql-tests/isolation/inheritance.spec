# A statement on a parent locks the rows of its children, and keeps their own columns.

setup
{
  CREATE TABLE item (id int PRIMARY KEY, price int);
  CREATE TABLE book (pages int) INHERITS (item);
  INSERT INTO item VALUES (1, 1);
  INSERT INTO book VALUES (1, 10, 100);
}
teardown { DROP TABLE item CASCADE; }

session one
setup		{ BEGIN; }
step revise	{ UPDATE book SET price = price + 1, pages = pages + 1; }
step lock	{ SELECT price FROM item WHERE price = 10 FOR UPDATE; }
step c1		{ COMMIT; }

session two
step raise	{ UPDATE item SET price = price * 2; }
step show	{ SELECT * FROM book; }

permutation revise raise c1 show
permutation lock raise c1 show
