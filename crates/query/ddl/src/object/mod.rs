//! Statements that apply to objects of every kind: DROP, RENAME, SET SCHEMA, OWNER TO and COMMENT.

pub mod comment;
pub mod drop;
pub mod extension_member;
pub mod owner;
pub mod rename;
pub mod set_schema;
