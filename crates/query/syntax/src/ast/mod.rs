//! Syntax trees: PostgreSQL's grammar as types.
//!
//! They record what was written, not what it means: names are not resolved (identifiers are folded to lower case
//! unless quoted), types are names, and syntax that PostgreSQL defines as a function call (`EXTRACT`, `AT TIME
//! ZONE`, `OVERLAY`, …) already is one. Everything an error may point at carries `at`, a byte offset into the
//! statement's source.

mod alter_table;
mod column;
mod ddl;
mod dml;
mod expression;
mod index;
mod job;
mod json;
mod name;
mod object;
mod output_name;
mod partition;
mod publication;
mod query;
mod role;
mod routine;
mod setting;
mod statement;
mod statistics;
mod subscription;
mod table;
mod text_search;
mod trigger;
mod user_type;
mod utility;

pub use alter_table::*;
pub use column::*;
pub use ddl::*;
pub use dml::*;
pub use expression::*;
pub use index::*;
pub use job::*;
pub use json::*;
pub use name::*;
pub use object::*;
pub use output_name::*;
pub use partition::*;
pub use publication::*;
pub use query::*;
pub use role::*;
pub use routine::*;
pub use setting::*;
pub use statement::*;
pub use statistics::*;
pub use subscription::*;
pub use table::*;
pub use text_search::*;
pub use trigger::*;
pub use user_type::*;
pub use utility::*;
