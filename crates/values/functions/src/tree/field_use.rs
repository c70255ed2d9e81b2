//! How an operation depends on the fields of the row values among its operands and its result.
//!
//! That decides whether a stored result stays right when a composite type gains or loses an attribute. The match is
//! exhaustive, and a function that is not classified may depend on anything.

use types::{FunctionId, procs};

use super::Expr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldUse {
    /// It passes rows on, counts them, or addresses single fields.
    Opaque,
    /// It reads every field, but one that is NULL in all rows makes no difference.
    Values,
    /// The mere existence of a field may change the result.
    Any,
}

impl Expr {
    /// The use that the operation at the top of the expression makes of rows, including those within arrays.
    pub fn field_use(&self) -> FieldUse {
        let is_null = |it: &Expr| matches!(it, Expr::Const { value, .. } if value.is_null());
        match self {
            Expr::IsNull { arg, .. } if !arg.ty().is_row() => FieldUse::Opaque,
            Expr::IsNull { negated: false, .. } | Expr::Extreme { .. } => FieldUse::Values,
            Expr::IsDistinct { .. } if self.children().into_iter().any(is_null) => FieldUse::Opaque,
            Expr::Call { function, .. }
            | Expr::IsDistinct { equals: function, .. }
            | Expr::NullIf { equals: function, .. }
            | Expr::InList { equals: function, .. }
            | Expr::AnyAll { operator: function, .. } => of_function(*function, &self.children()),
            Expr::Cast { arg, ty, .. } if arg.ty().oid == ty.oid => FieldUse::Opaque,
            // The fields of an anonymous row can be read without a mention of their types.
            Expr::Row { ty, .. } if ty.user_id().is_none() => FieldUse::Any,
            Expr::IsNull { negated: true, .. } | Expr::Cast { .. } => FieldUse::Any,
            // As in PostgreSQL, a user's function is trusted to be as immutable as it is declared.
            Expr::Routine { .. }
            | Expr::Const { .. }
            | Expr::Column { .. }
            | Expr::Param { .. }
            | Expr::Collate { .. }
            | Expr::CheckDomain { .. }
            | Expr::And(_)
            | Expr::Or(_)
            | Expr::Not(_)
            | Expr::IsBool { .. }
            | Expr::Case { .. }
            | Expr::Let { .. }
            | Expr::Coalesce { .. }
            | Expr::Array { .. }
            | Expr::Row { .. }
            | Expr::Field { .. }
            | Expr::Subscript { .. }
            | Expr::Slice { .. }
            | Expr::SetElement { .. }
            | Expr::SetSlice { .. }
            | Expr::SetField { .. } => FieldUse::Opaque,
        }
    }
}

/// A signature cannot tell `cardinality` from `hash_array`, so the harmless functions are named.
fn of_function(function: FunctionId, operands: &[&Expr]) -> FieldUse {
    let has_one_type = operands.iter().all(|it| it.ty().oid == operands[0].ty().oid);
    match procs::by_id(function).map_or("", |entry| entry.name) {
        "num_nulls" | "num_nonnulls" | "cardinality" | "array_length" | "array_lower" | "array_upper"
        | "array_ndims" | "array_append" | "array_prepend" | "array_cat" => FieldUse::Opaque,
        "array_remove" | "array_replace" => FieldUse::Values,
        "record_eq" | "record_ne" | "array_eq" | "array_ne" if has_one_type => FieldUse::Values,
        _ => FieldUse::Any,
    }
}
