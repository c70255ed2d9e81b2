-- The extension lo. Its trigger removes a large object when the column that its argument names stops referring to it.

CREATE DOMAIN lo AS pg_catalog.oid;

CREATE FUNCTION lo_oid(lo) RETURNS pg_catalog.oid IMMUTABLE STRICT PARALLEL SAFE RETURN $1::pg_catalog.oid;

CREATE FUNCTION lo_manage() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  former oid;
  present oid;
BEGIN
  IF TG_LEVEL <> 'ROW' OR TG_NARGS = 0 THEN
    RAISE internal_error USING MESSAGE = 'lo_manage: must be fired for each row, and with the name of a column';
  END IF;
  EXECUTE format('SELECT ($1).%1$I, ($2).%1$I', TG_ARGV[0]) INTO former, present USING OLD, NEW;
  IF former IS DISTINCT FROM present THEN
    PERFORM lo_unlink(former);
  END IF;
  IF TG_OP = 'DELETE' THEN
    RETURN OLD;
  END IF;
  RETURN NEW;
END $$;
