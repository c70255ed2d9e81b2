//! The operators, functions and casts of the geometric types. They round, and apply their tolerance, as PostgreSQL does.

mod boxes;
mod circles;
mod lines;
mod paths;
mod points;
mod polygons;
mod winding;

use crate::native::Module;

pub(super) const MODULE: Module = Module {
    functions: &[
        points::FUNCTIONS,
        lines::FUNCTIONS,
        boxes::FUNCTIONS,
        paths::FUNCTIONS,
        polygons::FUNCTIONS,
        circles::FUNCTIONS,
    ],
    ..Module::EMPTY
};
