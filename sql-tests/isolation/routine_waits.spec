# A routine that cannot be repeated waits for a row and continues, and each of its effects happens once.

setup
{
  CREATE TABLE account (id int PRIMARY KEY, n int);
  CREATE TABLE audit (what text);
  CREATE SEQUENCE ticket;
  INSERT INTO account VALUES (1, 0), (2, 0);
  CREATE FUNCTION note(what text) RETURNS int LANGUAGE plpgsql AS $$ BEGIN INSERT INTO audit VALUES (what); RETURN 1; END $$;
  CREATE FUNCTION credit(which int) RETURNS int LANGUAGE plpgsql AS $$
  BEGIN
    PERFORM setval('ticket', nextval('ticket') + 10), note('before');
    UPDATE account SET n = n + (SELECT note('within')) WHERE id = which;
    RETURN currval('ticket');
  END $$;
  CREATE FUNCTION rewind(n int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN setval('ticket', n); END $$;
  CREATE FUNCTION settle() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN UPDATE account SET n = n + 1; RETURN NULL; END $$;
  CREATE CONSTRAINT TRIGGER settle AFTER INSERT ON audit INITIALLY DEFERRED FOR EACH ROW WHEN (NEW.what = 'deferred')
    EXECUTE FUNCTION settle();
  CREATE PROCEDURE after_commit(command text) LANGUAGE plpgsql AS $$
  BEGIN
    PERFORM note('first');
    COMMIT;
    PERFORM note('second');
    EXECUTE command;
    COMMIT;
  END $$;
}

teardown { DROP TABLE account, audit; DROP SEQUENCE ticket; DROP ROUTINE note, credit, rewind, settle, after_commit; }

session holder
step hold	{ BEGIN; UPDATE account SET n = n + 100 WHERE id = 2; }
step commit	{ COMMIT; }

session routine
step update	{ CALL after_commit('UPDATE account SET n = n + 1'); }
step join	{ CALL after_commit('UPDATE account a SET n = n + g FROM generate_series(1, 2) g WHERE g = a.id'); }
step upsert	{ CALL after_commit('INSERT INTO account VALUES (2, 0) ON CONFLICT (id) DO UPDATE SET n = account.n + 1'); }
step lock	{ CALL after_commit('DO $$ DECLARE m int; BEGIN SELECT n INTO m FROM account WHERE id = 2 FOR UPDATE; PERFORM note(m::text); END $$'); }
step into	{ DO $$ DECLARE m int; BEGIN COMMIT; SELECT n INTO m FROM account WHERE id = 2 FOR UPDATE; PERFORM note(m::text); END $$; }
step deferred	{ CALL after_commit('SELECT note(''deferred'')'); }
step handler	{ DO $$ BEGIN COMMIT; BEGIN UPDATE account SET n = n + 1; PERFORM 1 / 0; EXCEPTION WHEN division_by_zero OR serialization_failure THEN PERFORM note(SQLSTATE); END; END $$; }
step function	{ INSERT INTO audit SELECT credit(g) FROM generate_series(1, 2) g; }
step condition	{ UPDATE account SET n = n + 1 WHERE rewind(id) > 0; }
step result	{ SELECT (SELECT array_agg(n ORDER BY id) FROM account) AS n, string_agg(what, ' ' ORDER BY what) AS audit FROM audit; }

permutation hold update commit result
permutation hold join commit result
permutation hold upsert commit result
permutation hold lock commit result
permutation hold into commit result
permutation hold deferred commit result
permutation hold handler commit result
permutation hold function commit result
permutation hold condition commit result
