-- The extension pgstattuple. The size of a relation is that of its live rows, so it includes no dead rows and no free space.
--
-- EXECUTE is the only privilege that a caller needs. The SECURITY DEFINER functions run no query on the relation, and all their calls
-- match exactly, so no other role's code runs in them. A relation's name is resolved as the caller.

CREATE FUNCTION pgstattuple(reloid regclass, OUT table_len bigint, OUT tuple_count bigint, OUT tuple_len bigint, OUT tuple_percent float8,
  OUT dead_tuple_count bigint, OUT dead_tuple_len bigint, OUT dead_tuple_percent float8, OUT free_space bigint, OUT free_percent float8)
STRICT SECURITY DEFINER BEGIN ATOMIC
  SELECT bytes, tuples, bytes, CASE WHEN bytes > 0 THEN 100 ELSE 0 END, 0, 0, 0, 0, 0
  FROM pgstattuple_count(reloid) AS tuples, pg_relation_size(reloid) AS bytes;
END;

CREATE FUNCTION pgstattuple(relname text, OUT table_len bigint, OUT tuple_count bigint, OUT tuple_len bigint, OUT tuple_percent float8,
  OUT dead_tuple_count bigint, OUT dead_tuple_len bigint, OUT dead_tuple_percent float8, OUT free_space bigint, OUT free_percent float8)
STRICT BEGIN ATOMIC
  SELECT * FROM pgstattuple(relname::regclass);
END;

CREATE FUNCTION pgstattuple_approx(reloid regclass, OUT table_len bigint, OUT scanned_percent float8, OUT approx_tuple_count bigint,
  OUT approx_tuple_len bigint, OUT approx_tuple_percent float8, OUT dead_tuple_count bigint, OUT dead_tuple_len bigint,
  OUT dead_tuple_percent float8, OUT approx_free_space bigint, OUT approx_free_percent float8)
STRICT SECURITY DEFINER BEGIN ATOMIC
  SELECT s.table_len, s.tuple_percent, s.tuple_count, s.tuple_len, s.tuple_percent, s.dead_tuple_count, s.dead_tuple_len,
    s.dead_tuple_percent, s.free_space, s.free_percent
  FROM pgstattuple(reloid) s;
END;

CREATE FUNCTION pg_relpages(relname regclass) RETURNS bigint STRICT RETURN (pg_relation_size(relname) + 8191) / 8192;
CREATE FUNCTION pg_relpages(relname text) RETURNS bigint STRICT RETURN (pg_relation_size(relname::regclass) + 8191) / 8192;

-- Monitoring views mention this function, so it has to exist.
CREATE FUNCTION pgstatindex(relname regclass, OUT version integer, OUT tree_level integer, OUT index_size bigint, OUT root_block_no bigint,
  OUT internal_pages bigint, OUT leaf_pages bigint, OUT empty_pages bigint, OUT deleted_pages bigint, OUT avg_leaf_density float8,
  OUT leaf_fragmentation float8)
LANGUAGE plpgsql STRICT AS $$
BEGIN
  RAISE feature_not_supported USING MESSAGE = 'pgstatindex is not supported, because indexes have no pages';
END $$;

REVOKE EXECUTE ON FUNCTION pgstattuple(regclass), pgstattuple(text), pgstattuple_approx(regclass), pg_relpages(regclass), pg_relpages(text),
  pgstatindex(regclass) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pgstattuple(regclass), pgstattuple(text), pgstattuple_approx(regclass), pg_relpages(regclass), pg_relpages(text),
  pgstatindex(regclass) TO pg_stat_scan_tables;
