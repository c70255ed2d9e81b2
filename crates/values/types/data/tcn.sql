-- The extension tcn. Its trigger sends the table, the operation and the primary key of each changed row as a notification.

CREATE FUNCTION triggered_change_notification() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  payload text := format('"%s",%s', replace(TG_TABLE_NAME, '"', '""'), left(TG_OP, 1));
  part text;
  printed text;
BEGIN
  IF TG_LEVEL <> 'ROW' OR TG_WHEN <> 'AFTER' OR TG_NARGS > 1 THEN
    RAISE trigger_protocol_violated
      USING MESSAGE = 'triggered_change_notification: must be fired after the change, for each row, and with at most one argument';
  END IF;
  FOR part IN
    SELECT attname FROM pg_constraint, unnest(conkey) WITH ORDINALITY AS k (number, ordinal), pg_attribute
    WHERE conrelid = TG_RELID AND contype = 'p' AND attrelid = TG_RELID AND attnum = number ORDER BY ordinal
  LOOP
    EXECUTE format('SELECT concat(($1).%I)', part) INTO printed USING CASE TG_OP WHEN 'INSERT' THEN NEW ELSE OLD END;
    payload := format('%s,"%s"=''%s''', payload, replace(part, '"', '""'), replace(printed, '''', ''''''));
  END LOOP;
  IF NOT FOUND THEN
    RAISE trigger_protocol_violated USING MESSAGE = 'triggered_change_notification: must be called on a table with a primary key';
  END IF;
  PERFORM pg_notify(coalesce(TG_ARGV[0], 'tcn'), payload);
  RETURN NULL;
END $$;
