# A schema change in a routine that cannot restart includes the rows of the writer that it has waited for.
# The checks that a deferred trigger queues follow a schema change that it has waited for.

setup
{
  CREATE TABLE item (id int PRIMARY KEY, n int);
  INSERT INTO item VALUES (1, 1), (2, 2);
  CREATE TABLE request (n int);
  CREATE FUNCTION add_item() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO item VALUES (3, NEW.n); RETURN NULL; END';
  CREATE CONSTRAINT TRIGGER add AFTER INSERT ON request INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION add_item();
}
teardown { DROP TABLE item, request; DROP FUNCTION add_item; }

session one
step index	{ DO 'BEGIN PERFORM FROM item; CREATE UNIQUE INDEX ON item (n); COMMIT; END'; }
step locked	{ DO 'BEGIN PERFORM FROM item; LOCK item; CREATE INDEX ON item (n); COMMIT; END'; }
step rewrite	{ DO 'BEGIN COMMIT; PERFORM FROM item; ALTER TABLE item ALTER n TYPE bigint; END'; }
step request	{ INSERT INTO request VALUES (1); }
step read	{ SELECT * FROM item WHERE n = 3; }

session two
step write	{ BEGIN; UPDATE item SET n = 3 WHERE id = 2; }
step unique	{ BEGIN; ALTER TABLE item ADD UNIQUE (n) INITIALLY DEFERRED; }
step commit	{ COMMIT; }

permutation write index commit read
permutation write locked commit read
permutation write rewrite commit read
permutation unique request commit
