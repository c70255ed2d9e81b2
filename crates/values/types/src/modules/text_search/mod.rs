//! The types of full-text search, tsvector and tsquery, and the match between them.

pub mod lexeme;
pub mod matching;
pub mod query;
pub mod query_text;
pub mod vector;
