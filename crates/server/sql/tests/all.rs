//! All integration tests of this crate in one binary: each would link everything below it once more.
//! An architecture test fails if a file is not declared here.

mod backup;
mod builtins_page;
mod check_table;
mod concurrent_writes;
mod copies;
mod copy;
mod ddl;
mod ddl_beside_writers;
mod explain;
mod large_catalog;
mod large_statements;
mod load_control;
mod loads;
mod monitoring;
mod nested;
mod newer_catalog;
mod newer_relations;
mod notifications;
mod pair;
mod plans;
mod privileges;
mod psql;
mod read_committed;
mod repeatable_read_ddl;
mod sessions;
mod sharded;
mod shared_snapshots;
mod signals;
mod slt;
mod support;
mod system_time;
mod templates;
mod timestamps;
mod ttl;
mod ways;
