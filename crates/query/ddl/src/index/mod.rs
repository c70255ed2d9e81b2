//! CREATE INDEX, REINDEX and the steps of their CONCURRENTLY forms. ALTER INDEX is a form of ALTER TABLE, in `table::alter`.

pub mod create;
pub mod online;
pub mod reindex;
