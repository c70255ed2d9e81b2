//! The tests of the executor's self-contained parts. The SQL scripts test the rest.
//!
//! The library has no unit tests, so that it is compiled only once. A test of a private module includes that module's file.

mod batches;
mod bounds;
mod folds;
mod row_buffers;
mod row_formats;
mod shards;
mod spans;
mod vectors;
