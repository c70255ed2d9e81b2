# A foreign key with a PERIOD holds against concurrent changes of the parent rows that cover it.

setup
{
  CREATE TABLE rate (room int4range, valid int4range, PRIMARY KEY (room, valid WITHOUT OVERLAPS));
  CREATE TABLE stay (room int4range, nights int4range, FOREIGN KEY (room, PERIOD nights) REFERENCES rate);
  INSERT INTO rate VALUES ('[1,2)', '[1,5)'), ('[1,2)', '[5,9)');
}
teardown { DROP TABLE stay, rate; }

session guest
setup		{ BEGIN; }
step book	{ INSERT INTO stay VALUES ('[1,2)', '[3,8)'); }
step c1		{ COMMIT; }

session owner
setup		{ BEGIN; }
step shorten	{ UPDATE rate SET valid = '[5,6)' WHERE valid = '[5,9)'; }
step c2		{ COMMIT; }

permutation book shorten c1 c2
permutation shorten book c2 c1
