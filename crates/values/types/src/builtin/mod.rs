//! The built-in rows of `pg_proc`, `pg_operator`, `pg_cast` and `pg_aggregate`, read from the tables in `data/`.
//!
//! The tables have every object of PostgreSQL 15 and of the built-in extensions, so that names resolve as they do
//! there. They describe the objects; the code is in the crate `functions`.

pub mod aggregates;
pub mod casts;
pub mod extensions;
pub mod operators;
pub mod procs;
mod signature;
pub mod text_search;
