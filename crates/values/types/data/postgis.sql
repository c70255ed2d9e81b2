-- The objects of the extension postgis that are tables, or that read or change the catalog.

CREATE TYPE geometry_dump AS (path integer[], geom geometry);
CREATE TYPE valid_detail AS (valid boolean, reason varchar, location geometry);

CREATE TABLE spatial_ref_sys (
  srid integer PRIMARY KEY CHECK (srid > 0 AND srid <= 998999),
  auth_name varchar(256),
  auth_srid integer,
  srtext varchar(2048),
  proj4text varchar(2048)
);
INSERT INTO spatial_ref_sys SELECT srid, auth_name, srid, srtext, proj4text FROM _postgis_reference_systems();
SELECT pg_extension_config_dump('spatial_ref_sys', 'WHERE NOT @extschema@._postgis_reference_system_is_built_in(srid)');

-- Transformations do not read the table, so a built-in system must keep its definition. PostGIS goes by a row's authority.
CREATE FUNCTION _postgis_refuse_redefinition() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  RAISE feature_not_supported USING MESSAGE = format('changing the built-in reference system %s is not supported', NEW.srid),
    HINT = 'Pass the PROJ string to ST_Transform.';
END $$;
CREATE TRIGGER keep_built_in_definitions AFTER UPDATE ON spatial_ref_sys FOR EACH ROW
  WHEN (_postgis_reference_system_is_built_in(NEW.srid) AND OLD IS DISTINCT FROM NEW) EXECUTE FUNCTION _postgis_refuse_redefinition();
CREATE TRIGGER keep_built_in_authorities AFTER INSERT ON spatial_ref_sys FOR EACH ROW
  WHEN (_postgis_reference_system_is_built_in(NEW.srid)
    AND (NEW.auth_srid = NEW.srid AND upper(NEW.auth_name) IN ('EPSG', 'ESRI', 'SPATIALREFERENCING.ORG')) IS NOT TRUE)
  EXECUTE FUNCTION _postgis_refuse_redefinition();

-- A column without a modifier may be described by check constraints, as AddGeometryColumn makes them.
CREATE FUNCTION _postgis_constraint_value(relation oid, attribute smallint, pattern text) RETURNS text STABLE STRICT
  RETURN (SELECT max(substring(pg_get_constraintdef(oid) FROM pattern)) FROM pg_constraint
          WHERE conrelid = relation AND contype = 'c' AND attribute = ANY (conkey));

CREATE VIEW geometry_columns AS
  SELECT current_database()::varchar(256) AS f_table_catalog, n.nspname AS f_table_schema, c.relname AS f_table_name,
    a.attname AS f_geometry_column,
    coalesce(postgis_typmod_dims(a.atttypmod), _postgis_constraint_value(c.oid, a.attnum, 'ndims\(.*\) = (\d+)')::integer, 2) AS coord_dimension,
    coalesce(nullif(postgis_typmod_srid(a.atttypmod), 0), _postgis_constraint_value(c.oid, a.attnum, 'srid\(.*\) = (\d+)')::integer, 0) AS srid,
    replace(replace(coalesce(nullif(upper(postgis_typmod_type(a.atttypmod)), 'GEOMETRY'),
      _postgis_constraint_value(c.oid, a.attnum, 'geometrytype\(.*\) = .(\w+)'), 'GEOMETRY'), 'ZM', ''), 'Z', '')::varchar(30) AS type
  FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE a.atttypid = 'geometry'::regtype AND NOT a.attisdropped AND c.relkind IN ('r', 'v', 'm', 'f', 'p')
    AND NOT pg_is_other_temp_schema(n.oid) AND has_table_privilege(c.oid, 'SELECT');

CREATE VIEW geography_columns AS
  SELECT current_database() AS f_table_catalog, n.nspname AS f_table_schema, c.relname AS f_table_name,
    a.attname AS f_geography_column, postgis_typmod_dims(a.atttypmod) AS coord_dimension,
    postgis_typmod_srid(a.atttypmod) AS srid, postgis_typmod_type(a.atttypmod) AS type
  FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE a.atttypid = 'geography'::regtype AND NOT a.attisdropped AND c.relkind IN ('r', 'v', 'm', 'f', 'p')
    AND NOT pg_is_other_temp_schema(n.oid) AND has_table_privilege(c.oid, 'SELECT');

GRANT SELECT ON spatial_ref_sys, geometry_columns, geography_columns TO PUBLIC;

CREATE FUNCTION get_proj4_from_srid(integer) RETURNS text STABLE STRICT
  RETURN (SELECT proj4text FROM spatial_ref_sys WHERE srid = $1);

CREATE FUNCTION find_srid(varchar, varchar, varchar) RETURNS integer LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
  schema_name text := CASE WHEN $1 = '' AND strpos($2, '.') > 0 THEN split_part($2, '.', 1) ELSE $1 END;
  table_name text := CASE WHEN schema_name <> $1 THEN split_part($2, '.', 2) ELSE $2 END;
  result integer;
BEGIN
  SELECT srid INTO result FROM @extschema@.geometry_columns
  WHERE schema_name IN ('', f_table_schema) AND f_table_name = table_name AND f_geometry_column = $3;
  IF NOT FOUND THEN
    RAISE 'find_srid() - could not find the corresponding SRID - is the geometry registered in the GEOMETRY_COLUMNS table?  Is there an uppercase/lowercase mismatch?';
  END IF;
  RETURN result;
END $$;

-- The quoted name of a table. An empty schema stands for the search path.
CREATE FUNCTION _postgis_table(schema_name text, table_name text) RETURNS text IMMUTABLE STRICT
  RETURN CASE WHEN schema_name = '' THEN '' ELSE quote_ident(schema_name) || '.' END || quote_ident(table_name);

-- The same without quotes and always with the schema, for messages.
CREATE FUNCTION _postgis_table_label(quoted text) RETURNS text STABLE STRICT
  RETURN (SELECT nspname || '.' || relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = quoted::regclass);

CREATE FUNCTION st_findextent(text, text, text) RETURNS box2d LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
  result @extschema@.box2d;
BEGIN
  EXECUTE format('SELECT @extschema@.st_extent(%I::@extschema@.geometry) FROM %s', $3, @extschema@._postgis_table($1, $2)) INTO result;
  RETURN result;
END $$;
CREATE FUNCTION st_findextent(text, text) RETURNS box2d STABLE STRICT RETURN st_findextent('', $1, $2);

CREATE FUNCTION st_estimatedextent(text, text, text, boolean) RETURNS box2d LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
  result @extschema@.box2d;
BEGIN
  EXECUTE format('SELECT @extschema@.st_extent(%I::@extschema@.geometry) FROM %s %s', $3, CASE WHEN $4 THEN 'ONLY' END,
    @extschema@._postgis_table($1, $2)) INTO result;
  RETURN result;
END $$;
CREATE FUNCTION st_estimatedextent(text, text, text) RETURNS box2d STABLE STRICT RETURN st_findextent($1, $2, $3);
CREATE FUNCTION st_estimatedextent(text, text) RETURNS box2d STABLE STRICT RETURN st_findextent('', $1, $2);

CREATE FUNCTION addgeometrycolumn(catalog_name varchar, schema_name varchar, table_name varchar, column_name varchar,
  new_srid_in integer, new_type varchar, new_dim integer, use_typmod boolean DEFAULT true) RETURNS text LANGUAGE plpgsql STRICT AS $$
DECLARE
  target text := @extschema@._postgis_table(schema_name, table_name);
  new_srid integer := greatest(new_srid_in, 0);
  kind text := rtrim(upper(new_type), 'M');
  is_measured boolean := kind <> upper(new_type);
BEGIN
  IF kind !~ '^(GEOMETRY|GEOMETRYCOLLECTION|(MULTI)?(POINT|LINESTRING|POLYGON))$' THEN
    RAISE 'Invalid type name "%(%)"', new_type, new_dim;
  ELSIF new_dim NOT BETWEEN 2 AND 4 THEN
    RAISE 'invalid dimension';
  ELSIF is_measured AND new_dim <> 3 THEN
    RAISE 'TypeM needs 3 dimensions';
  ELSIF new_srid > 0 AND NOT EXISTS (SELECT FROM @extschema@.spatial_ref_sys WHERE srid = new_srid) THEN
    RAISE 'AddGeometryColumn() - invalid SRID';
  END IF;
  IF use_typmod THEN
    EXECUTE format('ALTER TABLE %s ADD COLUMN %I @extschema@.geometry(%s, %s)', target, column_name,
      kind || CASE WHEN is_measured THEN 'M' ELSE left('ZM', new_dim - 2) END, new_srid);
  ELSE
    EXECUTE format('ALTER TABLE %1$s ADD COLUMN %2$I @extschema@.geometry, ADD CONSTRAINT %3$I CHECK (@extschema@.st_srid(%2$I) = %4$s), '
      'ADD CONSTRAINT %5$I CHECK (@extschema@.st_ndims(%2$I) = %6$s)',
      target, column_name, 'enforce_srid_' || column_name, new_srid, 'enforce_dims_' || column_name, new_dim);
    IF kind <> 'GEOMETRY' THEN
      EXECUTE format('ALTER TABLE %1$s ADD CONSTRAINT %2$I CHECK (@extschema@.geometrytype(%3$I) = %4$L OR %3$I IS NULL)',
        target, 'enforce_geotype_' || column_name, column_name, upper(new_type));
    END IF;
  END IF;
  RETURN format('%s.%s SRID:%s TYPE:%s DIMS:%s ', @extschema@._postgis_table_label(target), column_name, new_srid, new_type, new_dim);
END $$;
CREATE FUNCTION addgeometrycolumn(schema_name varchar, table_name varchar, column_name varchar, new_srid integer, new_type varchar,
  new_dim integer, use_typmod boolean DEFAULT true) RETURNS text STRICT
  RETURN addgeometrycolumn('', $1, $2, $3, $4, $5, $6, $7);
CREATE FUNCTION addgeometrycolumn(table_name varchar, column_name varchar, new_srid integer, new_type varchar, new_dim integer,
  use_typmod boolean DEFAULT true) RETURNS text STRICT
  RETURN addgeometrycolumn('', '', $1, $2, $3, $4, $5, $6);

CREATE FUNCTION dropgeometrycolumn(catalog_name varchar, schema_name varchar, table_name varchar, column_name varchar)
  RETURNS text LANGUAGE plpgsql STRICT AS $$
DECLARE
  target text := @extschema@._postgis_table(schema_name, table_name);
BEGIN
  IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass(target) AND attname = column_name
                 AND atttypid = '@extschema@.geometry'::regtype) THEN
    RAISE 'column not found in geometry_columns table';
  END IF;
  EXECUTE format('ALTER TABLE %s DROP COLUMN %I', target, column_name);
  RETURN format('%s.%s effectively removed.', @extschema@._postgis_table_label(target), column_name);
END $$;
CREATE FUNCTION dropgeometrycolumn(schema_name varchar, table_name varchar, column_name varchar) RETURNS text STRICT
  RETURN dropgeometrycolumn('', $1, $2, $3);
CREATE FUNCTION dropgeometrycolumn(table_name varchar, column_name varchar) RETURNS text STRICT
  RETURN dropgeometrycolumn('', '', $1, $2);

CREATE FUNCTION dropgeometrytable(catalog_name varchar, schema_name varchar, table_name varchar) RETURNS text LANGUAGE plpgsql STRICT AS $$
DECLARE
  real_schema text := coalesce(nullif(schema_name, ''), current_schema());
BEGIN
  EXECUTE format('DROP TABLE IF EXISTS %I.%I', real_schema, table_name);
  RETURN format('%s.%s dropped.', real_schema, table_name);
END $$;
CREATE FUNCTION dropgeometrytable(schema_name varchar, table_name varchar) RETURNS text STRICT RETURN dropgeometrytable('', $1, $2);
CREATE FUNCTION dropgeometrytable(table_name varchar) RETURNS text STRICT RETURN dropgeometrytable('', '', $1);

CREATE FUNCTION updategeometrysrid(catalogn_name varchar, schema_name varchar, table_name varchar, column_name varchar, new_srid_in integer)
  RETURNS text LANGUAGE plpgsql STRICT AS $$
DECLARE
  target text := @extschema@._postgis_table(schema_name, table_name);
  new_srid integer := greatest(new_srid_in, 0);
  kind text := (SELECT @extschema@.postgis_typmod_type(atttypmod) FROM pg_attribute
                WHERE attrelid = to_regclass(target) AND attname = column_name AND atttypid = '@extschema@.geometry'::regtype);
BEGIN
  IF kind IS NULL THEN
    RAISE 'column not found in geometry_columns table';
  ELSIF new_srid > 0 AND NOT EXISTS (SELECT FROM @extschema@.spatial_ref_sys WHERE srid = new_srid) THEN
    RAISE 'invalid SRID: % not found in spatial_ref_sys', new_srid;
  END IF;
  EXECUTE format('ALTER TABLE %1$s DROP CONSTRAINT IF EXISTS %5$I, ALTER COLUMN %2$I TYPE @extschema@.geometry(%3$s, %4$s) '
    'USING @extschema@.st_setsrid(%2$I, %4$s)', target, column_name, kind, new_srid, 'enforce_srid_' || column_name);
  RETURN format('%s.%s SRID changed to %s', @extschema@._postgis_table_label(target), column_name, new_srid);
END $$;
CREATE FUNCTION updategeometrysrid(varchar, varchar, varchar, integer) RETURNS text STRICT RETURN updategeometrysrid('', $1, $2, $3, $4);
CREATE FUNCTION updategeometrysrid(varchar, varchar, integer) RETURNS text STRICT RETURN updategeometrysrid('', '', $1, $2, $3);
