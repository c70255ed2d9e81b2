//! All integration tests of this crate in one binary: each would link everything below it once more.
//! The test `architecture` checks that every file is listed here.

mod bind;
mod join_enumeration;
mod plans;
mod statistics;
mod upgrade;
