//! All integration tests of this crate in one binary: each would link everything below it once more.
//! `house` sees to it that no file is forgotten here.
#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "a test is its own host")]

mod clearing;
mod cluster;
#[path = "../../ranges/tests/cluster/host.rs"]
#[expect(dead_code, reason = "these tests do not crash nodes")]
mod host;
mod processes;
