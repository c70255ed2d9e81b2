# A row that DO NOTHING skips keeps no lock. A key that changes to an equal value waits for new children, and cascades to them.

setup
{
  CREATE TABLE parent (id numeric PRIMARY KEY, code numeric UNIQUE);
  CREATE TABLE child (id numeric REFERENCES parent ON UPDATE CASCADE, code numeric REFERENCES parent (code) ON UPDATE CASCADE);
  CREATE TABLE booking (id int PRIMARY KEY, during int4range, EXCLUDE USING gist (during WITH &&));
  INSERT INTO parent VALUES (1.0, 10.0);
  INSERT INTO booking VALUES (1, '[1,5)');
}
teardown { DROP TABLE child, parent, booking; }

session one
setup { BEGIN; }
step skip	{ INSERT INTO parent VALUES (2, 10) ON CONFLICT DO NOTHING; }
step skip_one	{ INSERT INTO parent VALUES (2, 10), (2, 30) ON CONFLICT DO NOTHING; }
step overlap	{ INSERT INTO booking VALUES (2, '[2,3)') ON CONFLICT DO NOTHING; }
step by_id	{ INSERT INTO child VALUES (1.0, NULL); }
step by_code	{ INSERT INTO child VALUES (NULL, 10.0); }
step commit	{ COMMIT; }

session two
step insert	{ INSERT INTO parent VALUES (2, 20); }
step book	{ INSERT INTO booking VALUES (2, '[6,7)'); }
step new_id	{ UPDATE parent SET id = 1.00 WHERE id = 1; }
step new_code	{ UPDATE parent SET code = 10.00 WHERE id = 1; }
step children	{ SELECT * FROM child; }

permutation skip insert commit
permutation skip_one insert commit
permutation overlap book commit
permutation by_id new_id commit children
permutation by_code new_code commit children
