//! The statistics of ANALYZE in `pg_stats`, `pg_class` and `pg_stat_user_tables`.
