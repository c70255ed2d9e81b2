//! How a statement ends: normally, or with a jump.

use std::ops::ControlFlow::{self, Break, Continue};

use syntax::plpgsql::ScopeId;
use syntax::plpgsql::ast::Loop;

use super::value::Value;

/// How a statement ended.
pub(super) enum Flow {
    Next,
    Exit(ScopeId),
    Continue(ScopeId),
    Return(Option<Value>),
}

impl Flow {
    /// What it means for a loop whose body has ended this way.
    #[inline]
    pub fn in_loop(self, the_loop: &Loop) -> ControlFlow<Flow> {
        match self {
            Flow::Next => Continue(()),
            Flow::Continue(label) if label == the_loop.label => Continue(()),
            Flow::Exit(label) if label == the_loop.label => Break(Flow::Next),
            flow => Break(flow),
        }
    }
}
