//! All integration tests of this crate in one binary: each would link everything below it once more.
//! The architecture test checks that no file is missing here.

mod basics;
mod fast_paths;
mod faults;
mod hot_path;
mod large;
mod nested;
mod orphaned_locks;
mod parent_checks;
mod shared_requests;
mod span_sets;
mod stories;
