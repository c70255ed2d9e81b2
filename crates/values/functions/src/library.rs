//! The code of an extension that is large enough to be a crate of its own.
//!
//! Its signatures are in the tables of `types`, so every build resolves its names and reads its stored expressions. A node
//! [links](link) the code when it starts. Without that, the functions answer 0A000.

use std::fmt::Debug;
use std::sync::OnceLock;

use sqlstate::SqlResult;
use types::procs::{self, FunctionEntry};
use types::{Datum, EvalContext, FunctionId, SqlType};

use crate::native::ScalarFn;
pub use crate::native::{Rows, SetFn};
use crate::scalar::Native;

/// Each field finds the code of one overload.
pub struct Library {
    pub extension: &'static str,
    pub scalar: fn(&FunctionEntry) -> Option<ScalarFn>,
    pub set: fn(&FunctionEntry) -> Option<SetFn>,
    /// It also receives the type of the first argument.
    pub aggregate: fn(&FunctionEntry, SqlType) -> Option<Box<dyn AggregateState>>,
}

/// The state of a library's aggregate over one group.
pub trait AggregateState: Debug + Send + Sync {
    /// Receives every row, including those with NULLs.
    fn add(&mut self, args: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<()>;
    fn finish(self: Box<Self>) -> SqlResult<Datum>;
    /// An estimate of the heap memory.
    fn bytes(&self) -> usize;
    fn duplicate(&self) -> Box<dyn AggregateState>;
}

impl Clone for Box<dyn AggregateState> {
    fn clone(&self) -> Box<dyn AggregateState> {
        self.duplicate()
    }
}

static LINKED: OnceLock<&'static Library> = OnceLock::new();

/// A process has at most one library. Linking it again has no effect.
pub fn link(library: &'static Library) {
    assert_eq!(LINKED.get_or_init(|| library).extension, library.extension, "another library is linked");
}

pub fn is_linked(extension: &str) -> bool {
    LINKED.get().is_some_and(|library| library.extension == extension)
}

pub(crate) fn of(function: &FunctionEntry) -> Option<&'static Library> {
    LINKED.get().copied().filter(|library| function.extension == Some(library.extension))
}

pub(crate) fn native(function: FunctionId) -> Option<&'static Native> {
    /// Indexed by OID.
    static NATIVE: OnceLock<Vec<Option<Native>>> = OnceLock::new();
    let library = of(procs::by_id(function)?)?;
    let find_all = || {
        let mut by_id = Vec::new();
        for entry in procs::all().iter().filter(|entry| of(entry).is_some()) {
            let native =
                (library.scalar)(entry).map(|run| Native { run, strict: entry.strict, is_constant_time: false });
            by_id.resize(by_id.len().max(entry.id.0 as usize + 1), None);
            by_id[entry.id.0 as usize] = native;
        }
        by_id
    };
    NATIVE.get_or_init(find_all)[function.0 as usize].as_ref()
}
