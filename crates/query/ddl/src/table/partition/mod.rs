//! Declarative partitioning. A partition is an ordinary table; its partitioned table holds the key and all bounds.

pub mod attach;
pub mod bound;
pub mod scheme;
