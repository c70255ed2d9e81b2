//! All integration tests of this crate in one binary: each would link everything below it once more.
//! The architecture test checks that no file is missing here.

mod damaged_log;
mod encryption;
mod engines;
mod ingest;
mod kill;
mod long_keys;
mod names;
mod space;
