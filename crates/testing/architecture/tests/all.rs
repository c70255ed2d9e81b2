//! Checks the rules of docs/internals/architecture.md.

mod crates;
mod files;
mod imports;
mod manual;
mod ratchet;
