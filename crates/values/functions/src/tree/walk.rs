//! Traversal of expressions. Code outside this crate needs no exhaustive match to visit or rewrite a tree.

use super::Expr;

/// The body of both visitors. `$mutability` is empty or `mut`.
macro_rules! visit_children {
    ($expr:expr, $visit:ident $(, $mutability:tt)?) => {
        match $expr {
            Expr::Const { .. } | Expr::Column { .. } | Expr::Param { .. } => {}
            Expr::Call { args, .. }
            | Expr::Routine { args, .. }
            | Expr::And(args)
            | Expr::Or(args)
            | Expr::Coalesce { args, .. }
            | Expr::Extreme { args, .. }
            | Expr::Array { elements: args, .. }
            | Expr::Row { fields: args, .. } => args.into_iter().for_each($visit),
            Expr::Cast { arg, .. }
            | Expr::Collate { arg, .. }
            | Expr::CheckDomain { arg, .. }
            | Expr::Not(arg)
            | Expr::IsNull { arg, .. }
            | Expr::IsBool { arg, .. }
            | Expr::Field { arg, .. } => $visit(arg),
            Expr::IsDistinct { left, right, .. }
            | Expr::NullIf { left, right, .. }
            | Expr::AnyAll { left, array: right, .. }
            | Expr::Let { value: left, body: right, .. }
            | Expr::SetField { row: left, value: right, .. } => {
                $visit(left);
                $visit(right);
            }
            Expr::Case { whens, otherwise, .. } => {
                whens.into_iter().flat_map(|(when, then)| [when, then]).for_each(&mut *$visit);
                if let Some(otherwise) = otherwise {
                    $visit(otherwise);
                }
            }
            Expr::InList { left, list, .. } | Expr::Subscript { array: left, indexes: list, .. } => {
                $visit(left);
                list.into_iter().for_each($visit);
            }
            Expr::Slice { array, bounds, .. } => {
                $visit(array);
                bounds.into_iter().flat_map(|(lower, upper)| [lower, upper]).flatten().for_each($visit);
            }
            Expr::SetElement { container, indexes, value } => {
                $visit(container);
                indexes.into_iter().chain([&$($mutability)? **value]).for_each($visit);
            }
            Expr::SetSlice { array, bounds, value } => {
                $visit(array);
                let bounds = bounds.into_iter().flat_map(|(lower, upper)| [lower, upper]).flatten();
                bounds.chain([&$($mutability)? **value]).for_each($visit);
            }
        }
    };
}

impl Expr {
    /// Visits the direct operands in evaluation order. The constraints of a domain are not operands.
    pub fn for_each_child<'e>(&'e self, visit: &mut dyn FnMut(&'e Expr)) {
        interrupt::checkpoint();
        visit_children!(self, visit)
    }

    pub fn for_each_child_mut<'e>(&'e mut self, visit: &mut dyn FnMut(&'e mut Expr)) {
        interrupt::checkpoint();
        visit_children!(self, visit, mut)
    }

    pub fn children(&self) -> Vec<&Expr> {
        let mut children = Vec::new();
        self.for_each_child(&mut |child| children.push(child));
        children
    }

    /// Visits every node, parents first.
    pub fn walk<'e>(&'e self, visit: &mut dyn FnMut(&'e Expr)) {
        visit(self);
        self.for_each_child(&mut |child| child.walk(visit));
    }

    /// Visits every node, children first, so that a node that `visit` replaces is not visited again.
    pub fn walk_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        self.for_each_child_mut(&mut |child| child.walk_mut(visit));
        visit(self);
    }

    /// Whether `predicate` holds for any node.
    pub fn any(&self, predicate: &mut dyn FnMut(&Expr) -> bool) -> bool {
        let mut found = predicate(self);
        self.for_each_child(&mut |child| found = found || child.any(predicate));
        found
    }
}
