//! Declarative partitioning. A partition is an ordinary table; its partitioned table holds the key and all bounds.

pub mod attach;
mod bound;
pub mod scheme;
