# A referential action that updates a row conflicts with new references to that row only if it changes a key.

setup
{
  CREATE TABLE team (id int PRIMARY KEY);
  CREATE TABLE member (id int PRIMARY KEY, team int REFERENCES team ON UPDATE CASCADE ON DELETE SET NULL, name text);
  CREATE TABLE post (member int REFERENCES member ON UPDATE CASCADE);
  CREATE FUNCTION renumber() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.id := 9; RETURN NEW; END';
  CREATE TRIGGER renumber BEFORE UPDATE ON member FOR EACH ROW WHEN (NEW.team = 9) EXECUTE FUNCTION renumber();
  INSERT INTO team VALUES (1);
  INSERT INTO member VALUES (1, 1, 'Ann');
}
teardown { DROP TABLE post, member, team; DROP FUNCTION renumber; }

session one
setup { BEGIN; }
step post	{ INSERT INTO post VALUES (1); }
step rename	{ UPDATE member SET name = 'Bea'; }
step commit	{ COMMIT; }

session two
step cascade	{ UPDATE team SET id = 2; }
step set_null	{ DELETE FROM team; }
step new_key	{ UPDATE team SET id = 9; }
step rows	{ SELECT * FROM member, post; }

permutation post cascade commit rows
permutation post set_null commit rows
permutation post new_key commit rows
permutation post rename cascade commit rows
