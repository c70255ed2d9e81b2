//! COPY: its options, its text, CSV and binary formats, and the loading of its data into a table.
//!
//! ```text
//! FROM:  Source ─ lines ─ fields ─ rows ─ batches, or single lines ─► Load ─► the write pipeline
//! TO:    the rows of a query ─► Writer ─► Piece
//! ```
//!
//! The caller checks privileges, plans the [`insert`] or the [`select`] that stands for the statement, and connects the client
//! or the file. This crate knows of it only through [`Source`] and [`Session`].

mod batches;
mod binary;
mod columns;
mod csv;
mod defaults;
mod fields;
mod lines;
mod load;
mod options;
mod rejects;
mod rows;
mod search;
mod session;
mod single_lines;
mod statements;
mod text;
mod writer;

pub use self::columns::{Column, copied_columns};
pub use self::load::Load;
pub use self::options::Options;
pub use self::session::{ParseScope, Progress, Session, Source};
pub use self::statements::{insert, select};
pub use self::writer::{Piece, Writer};
