-- An update that fails after its first change.
CREATE TABLE half ();
COMMIT;
