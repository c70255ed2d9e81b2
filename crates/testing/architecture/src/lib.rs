//! Reads the structure of the workspace from its manifests and sources, without compiling it. The tests of this crate hold that
//! structure against the rules of `docs/internals/architecture.md`.
//!
//! * [`Member`]: one crate, with its layer and its dependencies.
//! * [`Imports`]: which file of a crate names items of which other file, and the [`Cycle`]s among them.
//! * [`method_counts`]: how large the types of a crate are.

mod imports;
mod methods;
mod modules;
mod workspace;

pub use imports::{Cycle, Imports};
pub use methods::method_counts;
pub use workspace::{Member, members, rust_files, workspace_root};
