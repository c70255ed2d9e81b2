# A statement on a parent locks its children and their rows, and keeps their own columns.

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
step purge	{ DELETE FROM item WHERE price = 10; }
step mark	{ UPDATE item SET price = 11 WHERE price = 10; }
step c1		{ COMMIT; }

session two
step raise	{ UPDATE item SET price = price * 2; }
step index	{ CREATE INDEX CONCURRENTLY ON book (price); }
step find	{ SELECT pages FROM book WHERE price = 10; }
step show	{ SELECT * FROM book; }

permutation revise raise c1 show
permutation lock raise c1 show
permutation purge index c1 find
permutation mark index c1 find
