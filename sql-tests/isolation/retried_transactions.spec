# A transaction that the server retries finds the session as its first attempt did: the position of a held cursor, the prepared
# statements and currval. The conflict comes after the statement that has changed them, in a deferred trigger or a later statement.

setup
{
  CREATE TABLE parent (id int PRIMARY KEY, n int);
  CREATE TABLE child (fetched int, counter bigint);
  CREATE SEQUENCE counter;
  INSERT INTO parent VALUES (1, 0);
  CREATE FUNCTION work() RETURNS bool LANGUAGE plpgsql AS $$
  DECLARE numbers refcursor := 'numbers'; fetched int;
  BEGIN
    FETCH numbers INTO fetched;
    INSERT INTO child VALUES (fetched, currval('counter'));
    EXECUTE 'PREPARE made AS SELECT 1';
    RETURN nextval('counter') > 0;
  END $$;
  CREATE FUNCTION count_child() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN UPDATE parent SET n = n + 1; RETURN NULL; END';
  CREATE CONSTRAINT TRIGGER counted AFTER INSERT ON child INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION count_child();
}
teardown { DROP TABLE child, parent; DROP SEQUENCE counter; DROP FUNCTION work, count_child; }

session one
step declare	{ DECLARE numbers CURSOR WITH HOLD FOR SELECT generate_series(1, 9) AS i; SELECT nextval('counter'); }
step deferred	{ SELECT work(); }
step script	{ SELECT work(); UPDATE parent SET n = n + 1; }
step read	{ SELECT * FROM child; FETCH numbers; }
teardown { CLOSE ALL; DEALLOCATE ALL; }

session two
step update	{ BEGIN; UPDATE parent SET n = 5; }
step commit	{ COMMIT; }

permutation declare update script commit read
permutation declare update deferred commit read
