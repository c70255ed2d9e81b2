-- The extension insert_username. Its trigger stores the current role's name in the column that its argument names.

CREATE FUNCTION insert_username() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF TG_LEVEL <> 'ROW' OR TG_WHEN <> 'BEFORE' OR TG_OP = 'DELETE' OR TG_NARGS <> 1 THEN
    RAISE internal_error
      USING MESSAGE = 'insert_username: must be fired before an insert or update, for each row, and with a single argument';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = TG_RELID AND attname = TG_ARGV[0] AND atttypid = 'text'::regtype) THEN
    RAISE triggered_action_exception USING MESSAGE = format('"%s" has no attribute "%s" of type text', TG_TABLE_NAME, TG_ARGV[0]);
  END IF;
  RETURN jsonb_populate_record(NEW, jsonb_build_object(TG_ARGV[0], current_user));
END $$;
