-- An update may drop a member, and creates members also in a DO block.
DROP FUNCTION obsolete();
DO $do$ BEGIN
    CREATE OR REPLACE FUNCTION items() RETURNS bigint LANGUAGE sql AS $$ SELECT count(*) FROM @extschema@.stock $$;
END $do$;
