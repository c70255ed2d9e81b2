//! Copying an expression is a checkpoint. Rewrites that repeat an operand can be nested, and the tree then grows
//! exponentially.

use super::Expr;

/// What `derive(Clone)` would write.
macro_rules! clone_variants {
    ($expr:expr; $($tuple:ident),*; $($variant:ident { $($field:ident),* })*) => {
        match $expr {
            $(Expr::$tuple(operands) => Expr::$tuple(operands.clone()),)*
            $(Expr::$variant { $($field),* } => Expr::$variant { $($field: Clone::clone($field)),* },)*
        }
    };
}

impl Clone for Expr {
    fn clone(&self) -> Expr {
        interrupt::checkpoint();
        clone_variants! {
            self;
            And, Or, Not;
            Const { value, ty }
            Column { index, ty }
            Param { index, ty }
            Call { function, args, ty }
            Routine { routine, args, ty }
            Cast { arg, method, ty, explicit }
            Collate { arg, ty }
            CheckDomain { arg, domain, each_element }
            IsNull { arg, negated }
            IsBool { arg, value, negated }
            IsDistinct { left, right, equals, negated }
            Case { whens, otherwise, ty }
            Let { slot, value, body, each_element }
            Coalesce { args, ty }
            NullIf { left, right, equals, ty }
            Extreme { args, greatest, ty }
            AnyAll { left, array, operator, quantifier }
            InList { left, list, equals, negated }
            Array { elements, ty }
            Row { fields, ty }
            Field { arg, index, ty }
            Subscript { array, indexes, ty }
            Slice { array, bounds, ty }
            SetElement { container, indexes, value }
            SetSlice { array, bounds, value }
            SetField { row, index, width, value }
        }
    }
}
