-- The extension autoinc. The arguments of its trigger are pairs of a column and a sequence, whose next value replaces NULL or 0.
-- The function has no search path of its own, because the caller's resolves the names of the sequences.

CREATE FUNCTION autoinc() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
  number integer;
BEGIN
  IF TG_LEVEL <> 'ROW' OR TG_WHEN <> 'BEFORE' OR TG_OP = 'DELETE' OR TG_NARGS = 0 OR TG_NARGS % 2 = 1 THEN
    RAISE internal_error
      USING MESSAGE = 'autoinc: must be fired before an insert or update, for each row, and with pairs of arguments';
  END IF;
  FOR i IN 0 .. TG_NARGS - 1 BY 2 LOOP
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = TG_RELID AND attname = TG_ARGV[i] AND atttypid = 'integer'::regtype) THEN
      RAISE triggered_action_exception
        USING MESSAGE = pg_catalog.format('"%s" has no attribute "%s" of type integer', TG_TABLE_NAME, TG_ARGV[i]);
    END IF;
    EXECUTE pg_catalog.format('SELECT ($1).%I', TG_ARGV[i]) INTO number USING NEW;
    CONTINUE WHEN number <> 0;
    number := coalesce(nullif(pg_catalog.nextval(TG_ARGV[i + 1]), 0), pg_catalog.nextval(TG_ARGV[i + 1]));
    NEW := pg_catalog.jsonb_populate_record(NEW, pg_catalog.jsonb_build_object(TG_ARGV[i], number));
  END LOOP;
  RETURN NEW;
END $$;
