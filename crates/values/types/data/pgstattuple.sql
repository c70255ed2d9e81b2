-- The extension pgstattuple. The size of a relation is that of its live rows, so it includes no dead rows and no free space.

CREATE FUNCTION pgstattuple(reloid regclass, OUT table_len bigint, OUT tuple_count bigint, OUT tuple_len bigint, OUT tuple_percent float8,
  OUT dead_tuple_count bigint, OUT dead_tuple_len bigint, OUT dead_tuple_percent float8, OUT free_space bigint, OUT free_percent float8)
LANGUAGE plpgsql STRICT SET search_path = pg_catalog, pg_temp SET row_security = off AS $$
DECLARE
  source text;
BEGIN
  -- Counting the entries of a partial index would run its owner's functions as the caller.
  SELECT coalesce(i.indrelid, c.oid)::regclass::text INTO source
  FROM pg_class c LEFT JOIN pg_index i ON i.indexrelid = c.oid LEFT JOIN pg_am m ON m.oid = c.relam
  WHERE c.oid = reloid AND (c.relkind IN ('r', 'm', 'S') OR c.relkind = 'i' AND m.amname IN ('btree', 'hash', 'gist') AND i.indpred IS NULL);
  IF NOT FOUND THEN
    RAISE feature_not_supported USING MESSAGE = format('cannot get tuple-level statistics for relation "%s"', reloid);
  END IF;
  EXECUTE 'SELECT count(*) FROM ONLY ' || source INTO tuple_count;
  table_len := pg_relation_size(reloid);
  SELECT table_len, 100 * sign(table_len), 0, 0, 0, 0, 0
  INTO tuple_len, tuple_percent, dead_tuple_count, dead_tuple_len, dead_tuple_percent, free_space, free_percent;
END $$;

CREATE FUNCTION pgstattuple(relname text, OUT table_len bigint, OUT tuple_count bigint, OUT tuple_len bigint, OUT tuple_percent float8,
  OUT dead_tuple_count bigint, OUT dead_tuple_len bigint, OUT dead_tuple_percent float8, OUT free_space bigint, OUT free_percent float8)
STRICT BEGIN ATOMIC
  SELECT * FROM pgstattuple(relname::regclass);
END;

CREATE FUNCTION pgstattuple_approx(reloid regclass, OUT table_len bigint, OUT scanned_percent float8, OUT approx_tuple_count bigint,
  OUT approx_tuple_len bigint, OUT approx_tuple_percent float8, OUT dead_tuple_count bigint, OUT dead_tuple_len bigint,
  OUT dead_tuple_percent float8, OUT approx_free_space bigint, OUT approx_free_percent float8)
STRICT BEGIN ATOMIC
  SELECT s.table_len, s.tuple_percent, s.tuple_count, s.tuple_len, s.tuple_percent, s.dead_tuple_count, s.dead_tuple_len,
    s.dead_tuple_percent, s.free_space, s.free_percent
  FROM pgstattuple(reloid) s;
END;

CREATE FUNCTION pg_relpages(relname regclass) RETURNS bigint STRICT RETURN (pg_relation_size(relname) + 8191) / 8192;
CREATE FUNCTION pg_relpages(relname text) RETURNS bigint STRICT RETURN pg_relpages(relname::regclass);

-- Monitoring views mention this function, so it has to exist.
CREATE FUNCTION pgstatindex(relname regclass, OUT version integer, OUT tree_level integer, OUT index_size bigint, OUT root_block_no bigint,
  OUT internal_pages bigint, OUT leaf_pages bigint, OUT empty_pages bigint, OUT deleted_pages bigint, OUT avg_leaf_density float8,
  OUT leaf_fragmentation float8)
LANGUAGE plpgsql STRICT AS $$
BEGIN
  RAISE feature_not_supported USING MESSAGE = 'pgstatindex is not supported, because indexes have no pages';
END $$;
