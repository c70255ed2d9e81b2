//! All integration tests of this crate in one binary: each would link everything below it once more.
//! The architecture test checks that no file is missing here.

mod properties;
mod runs;
mod scripts;
mod undo;
