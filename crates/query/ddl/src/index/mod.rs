//! CREATE INDEX and REINDEX. ALTER INDEX is a form of ALTER TABLE, in `table::alter`.

pub mod create;
pub mod reindex;
