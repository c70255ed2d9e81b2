//! INSERT, UPDATE, DELETE and MERGE. Each becomes a [`Modify`](crate::plan::Modify) node over a query.

mod assign;
mod conflict;
mod generated_keys;
mod insert;
mod load;
mod merge;
mod returning;
mod security;
mod system_catalog;
mod target;
mod update;
mod uses;
mod versions;
mod view;

pub use load::load_rows;
pub use system_catalog::CatalogColumn;
pub use view::{ViewUpdatability, view_updatability};
