# A schema change in a routine that cannot restart includes the rows of the writer that it has waited for.

setup
{
  CREATE TABLE item (id int PRIMARY KEY, n int);
  INSERT INTO item VALUES (1, 1), (2, 2);
}
teardown { DROP TABLE item; }

session one
step index	{ DO 'BEGIN PERFORM FROM item; CREATE UNIQUE INDEX ON item (n); COMMIT; END'; }
step locked	{ DO 'BEGIN PERFORM FROM item; LOCK item; CREATE INDEX ON item (n); COMMIT; END'; }
step rewrite	{ DO 'BEGIN COMMIT; PERFORM FROM item; ALTER TABLE item ALTER n TYPE bigint; END'; }
step read	{ SELECT * FROM item WHERE n = 3; }

session two
step write	{ BEGIN; UPDATE item SET n = 3 WHERE id = 2; }
step commit	{ COMMIT; }

permutation write index commit read
permutation write locked commit read
permutation write rewrite commit read
