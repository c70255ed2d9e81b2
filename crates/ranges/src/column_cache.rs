//! The decoded columns of spans that plan fragments have read.

#[derive(Default)]
pub struct ColumnCache {}
