# A subquery with FOR UPDATE locks only the rows with the constant that its join key must equal.

setup
{
  CREATE TABLE stock (item int PRIMARY KEY, n int);
  INSERT INTO stock VALUES (1, 10), (2, 20), (3, 30);
}

teardown { DROP TABLE stock; }

session one
setup { BEGIN; }
step others	{ SELECT item FROM stock WHERE item <> 2 ORDER BY item FOR UPDATE NOWAIT; }
step same	{ SELECT item FROM stock WHERE item = 2 FOR UPDATE NOWAIT; }
step end1	{ ROLLBACK; }

session two
setup { BEGIN; SET LOCAL app.item = 2; }
step semi	{ SELECT n FROM stock WHERE item = 2 AND item IN (SELECT item FROM stock FOR UPDATE NOWAIT); }
step outer	{ SELECT l.n FROM stock s LEFT JOIN (SELECT * FROM stock FOR UPDATE NOWAIT) l USING (item) WHERE s.item = 2; }
step cast	{ SELECT n FROM stock WHERE item = current_setting('app.item')::int AND item IN (SELECT item FROM stock FOR UPDATE NOWAIT); }
step scalar	{ SELECT n FROM stock WHERE item = (SELECT min(item) + 1 FROM stock) AND item IN (SELECT item FROM stock FOR UPDATE NOWAIT); }
step random	{ SELECT n FROM stock WHERE item = 2 AND item IN (SELECT item FROM stock WHERE n > random() FOR UPDATE NOWAIT); }
step write	{ UPDATE stock SET n = 21 WHERE item = 2 AND item IN (SELECT item FROM stock FOR UPDATE NOWAIT) RETURNING n; }
step first	{ SELECT n FROM stock WHERE item = 2 AND item IN (SELECT item FROM stock ORDER BY item LIMIT 1 FOR UPDATE); }
step end2	{ ROLLBACK; }

permutation others semi outer cast scalar random write end1 end2
permutation semi others same end1 end2

# The constant does not move below a limit.
permutation first same others end1 end2
