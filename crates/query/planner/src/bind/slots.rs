//! Allocation of parameter slots.
//!
//! `$n` occupies slot `n - 1`, or a routine's variables occupy the first slots. The binder's own slots follow: they hold
//! correlated columns, lifted literals and the values of `Expr::Let`.
//!
//! An undeclared parameter can appear after its slot has been allocated for something else. It is then *displaced* to a
//! temporary number, and the binder's own slots make room for it once the statement is bound.

use functions::Expr;

use crate::plan::{Node, Plan, deeper};

/// The temporary slot of `$1`.
const FIRST_DISPLACED: usize = 1 << 40;

pub(super) struct Slots {
    /// Slots below this belong to the caller.
    reserved: usize,
    next: usize,
    /// The number of parameters after `reserved` that are displaced.
    displaced: usize,
    /// The slots that all `Let` expressions share. Most need only the first.
    shared_lets: Vec<usize>,
}

impl Slots {
    pub fn new(reserved: usize) -> Slots {
        Slots { reserved, next: reserved, displaced: 0, shared_lets: Vec::new() }
    }

    /// The slot of the parameter with this index.
    pub fn for_parameter(&mut self, index: usize) -> usize {
        if index >= self.reserved && self.next == self.reserved {
            (self.reserved, self.next) = (index + 1, index + 1);
        }
        if index < self.reserved {
            return index;
        }
        self.displaced = self.displaced.max(index + 1 - self.reserved);
        FIRST_DISPLACED + index
    }

    /// The inverse of [`Slots::for_parameter`].
    pub fn parameter_in(&self, slot: usize) -> Option<usize> {
        if slot < self.reserved { Some(slot) } else { slot.checked_sub(FIRST_DISPLACED) }
    }

    pub fn allocate(&mut self) -> usize {
        self.next += 1;
        self.next - 1
    }

    /// Continues after the `count` slots that another binder has used.
    pub fn skip_to(&mut self, count: usize) {
        self.next = self.next.max(count);
    }

    /// The slot of a `Let` whose body may also refer to the values of `enclosing` others.
    pub fn for_let(&mut self, enclosing: usize) -> usize {
        while self.shared_lets.len() <= enclosing {
            let slot = self.allocate();
            self.shared_lets.push(slot);
        }
        self.shared_lets[enclosing]
    }

    /// Gives slots of this statement to the `Let` expressions of a stored expression. `visible` has the stored slots of the
    /// enclosing ones.
    pub fn adopt_lets(&mut self, stored: &mut Expr, visible: &mut Vec<usize>) {
        match stored {
            Expr::Param { index, .. } => {
                if let Some(position) = visible.iter().position(|slot| slot == index) {
                    *index = self.for_let(position);
                }
            }
            Expr::Let { slot, value, body, .. } => {
                self.adopt_lets(value, visible);
                let enclosing = visible.len();
                let position = visible.iter().position(|outer| outer == slot).unwrap_or(enclosing);
                if position == enclosing {
                    visible.push(*slot);
                }
                self.adopt_lets(body, visible);
                visible.truncate(enclosing);
                *slot = self.for_let(position);
            }
            _ => stored.for_each_child_mut(&mut |part| self.adopt_lets(part, visible)),
        }
    }

    /// The number of slots that belong to the caller in the end.
    pub fn of_caller(&self) -> usize {
        self.reserved + self.displaced
    }

    /// The final number of a slot.
    pub fn settled(&self, slot: usize) -> usize {
        self.parameter_in(slot).unwrap_or(slot + self.displaced)
    }

    pub fn settle_expr(&self, expr: &mut Expr) {
        expr.walk_mut(&mut |node| {
            if let Expr::Param { index: slot, .. } | Expr::Let { slot, .. } = node {
                *slot = self.settled(*slot);
            }
        });
    }

    pub fn settle_plan(&self, plan: &mut Plan) {
        if self.displaced == 0 {
            return;
        }
        plan.node.exprs_mut(&mut |expr| self.settle_expr(expr));
        if let Node::Apply(apply) = &mut plan.node {
            apply.bindings.iter_mut().for_each(|(slot, _)| *slot = self.settled(*slot));
        }
        plan.node.inputs_mut().into_iter().for_each(|input| deeper(|| self.settle_plan(input)));
    }

    pub fn count(&self) -> usize {
        self.next
    }
}
