//! Expressions as the catalog stores them: bound, with columns named by id and all other objects by OID.

use std::sync::Arc;

use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use types::{CastMethod, Datum, FunctionId, Oid, SqlType};

use super::{ColumnId, ObjectId};

/// `nextval(regclass)` in `pg_proc`.
const NEXTVAL: FunctionId = FunctionId(1574);

/// Marks the columns of NEW in a trigger's condition. Those of OLD have their plain ids.
const NEW_ROW: u32 = 0x2000_0000;

/// A default, check, generation expression, index key or predicate, trigger condition or partition bound.
#[derive(Clone, Debug)]
pub struct StoredExpr {
    /// Its `Expr::Column` indexes are column ids. `None` if it is not [converted](crate::upgrade), or could not be.
    tree: Option<Arc<Expr>>,
    /// The SQL text of an expression without a tree.
    text: Option<Arc<str>>,
}

/// A column reference in a stored expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ColumnReference {
    pub column: ColumnId,
    /// It refers to NEW in a trigger's condition.
    pub is_new: bool,
}

impl ColumnReference {
    pub fn from_index(index: usize) -> ColumnReference {
        let id = index as u32;
        // System columns have negative ids.
        let is_new = id as i32 > 0 && id & NEW_ROW != 0;
        ColumnReference { column: ColumnId(if is_new { id ^ NEW_ROW } else { id }), is_new }
    }

    pub fn index(self) -> usize {
        (self.column.0 | if self.is_new { NEW_ROW } else { 0 }) as usize
    }
}

impl StoredExpr {
    /// `nextval` for an identity column, which needs no privilege on the sequence. No default stores it, and SQL cannot call it,
    /// because its parameter is declared as `internal`.
    pub const IDENTITY_NEXTVAL: FunctionId = FunctionId(9932);

    /// The next value of a sequence that names the bucket of a home. Its parameters are the sequence, the home, the count of
    /// buckets, and whether the column is an identity column. No default stores it, and SQL cannot call it.
    pub const NEXTVAL_IN_BUCKET: FunctionId = FunctionId(9935);

    /// True for both forms of `nextval`.
    pub fn is_nextval(function: FunctionId) -> bool {
        function == NEXTVAL || function == StoredExpr::IDENTITY_NEXTVAL
    }

    /// Stores an expression without column references, such as a default.
    pub fn new(mut expr: Expr) -> StoredExpr {
        expr.clear_defaults();
        StoredExpr { tree: Some(Arc::new(expr)), text: None }
    }

    pub fn constant(value: Datum, ty: SqlType) -> StoredExpr {
        StoredExpr::new(Expr::Const { value, ty })
    }

    /// The default of a serial or identity column of type `ty`.
    pub fn next_value(sequence: Oid, ty: SqlType) -> StoredExpr {
        let name = Expr::Const { value: Datum::Oid(sequence.0), ty: SqlType::REGCLASS };
        let call = Expr::Call { function: NEXTVAL, args: vec![name], ty: SqlType::INT8 };
        StoredExpr::new(match ty {
            SqlType::INT8 => call,
            ty => Expr::Cast { arg: Box::new(call), method: CastMethod::Function, ty, explicit: false },
        })
    }

    /// Stores a domain's condition, in which VALUE is column 0.
    pub fn of_value(expr: Expr) -> StoredExpr {
        StoredExpr::new(expr)
    }

    /// An expression that has yet to be [converted](crate::upgrade).
    pub fn from_text(text: &str) -> StoredExpr {
        StoredExpr { tree: None, text: Some(text.into()) }
    }

    /// The inverse of [`StoredExpr::new`] and [`StoredExpr::of_value`].
    pub fn to_expr(&self) -> SqlResult<Expr> {
        self.tree().cloned().ok_or_else(|| {
            let text = self.text().unwrap_or_default();
            SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, format!("stored expression cannot be bound: {text}"))
                .with_hint("Drop the default or constraint and create it again.")
        })
    }

    /// Like [`StoredExpr::to_expr`], for the default of an identity column.
    pub fn to_identity_expr(&self) -> SqlResult<Expr> {
        let mut expr = self.to_expr()?;
        expr.walk_mut(&mut |node| {
            if let Expr::Call { function, .. } = node
                && *function == NEXTVAL
            {
                *function = StoredExpr::IDENTITY_NEXTVAL;
            }
        });
        Ok(expr)
    }

    /// The expression over any row layout. `position` gives the index of a column in it.
    pub fn over(&self, mut position: impl FnMut(ColumnId) -> Option<usize>) -> SqlResult<Expr> {
        self.resolve(|reference| position(reference.column))
    }

    pub(super) fn resolve(&self, mut position: impl FnMut(ColumnReference) -> Option<usize>) -> SqlResult<Expr> {
        let mut expr = self.to_expr()?;
        let mut is_complete = true;
        map_columns(&mut expr, &mut |index| {
            let found = position(ColumnReference::from_index(index));
            is_complete &= found.is_some();
            found.unwrap_or_default()
        });
        if !is_complete {
            return Err(SqlError::new(
                sqlstate::INTERNAL_ERROR,
                "stored expression refers to a column that is not available",
            ));
        }
        Ok(expr)
    }

    /// The same expression over the columns of another table, for LIKE and for partitions.
    pub fn with_columns(&self, mut map: impl FnMut(ColumnId) -> ColumnId) -> StoredExpr {
        let Some(mut expr) = self.tree().cloned() else { return self.clone() };
        map_columns(&mut expr, &mut |index| {
            let reference = ColumnReference::from_index(index);
            ColumnReference { column: map(reference.column), ..reference }.index()
        });
        StoredExpr::new(expr)
    }

    /// The type of its value.
    pub fn ty(&self) -> SqlType {
        self.tree().map_or(SqlType::UNKNOWN, Expr::ty)
    }

    /// The value of a [`StoredExpr::constant`].
    pub fn value(&self) -> Option<&Datum> {
        match self.tree()? {
            Expr::Const { value, .. } => Some(value),
            _ => None,
        }
    }

    /// The columns that it reads, in the order of their first use.
    pub fn columns(&self) -> Vec<ColumnId> {
        let mut columns = Vec::new();
        self.visit(|expr| {
            if let Expr::Column { index, .. } = expr {
                let column = ColumnReference::from_index(*index).column;
                if !columns.contains(&column) {
                    columns.push(column);
                }
            }
        });
        columns
    }

    /// The relations that its `regclass` constants name, such as the sequence of a `nextval` call.
    pub fn relations(&self) -> Vec<Oid> {
        let mut relations = Vec::new();
        self.visit(|expr| relations.extend(relation_constant(expr)));
        relations
    }

    /// The user objects that it depends on, apart from the columns of its own table. Sorted.
    pub fn objects(&self) -> Vec<ObjectId> {
        let mut objects = Vec::new();
        self.visit(|expr| ObjectId::used_by(expr, &mut objects));
        objects.sort_unstable();
        objects.dedup();
        objects
    }

    /// The types of the operands that it uses as a whole, apart from constants.
    pub fn operand_types(&self) -> Vec<SqlType> {
        let mut types = Vec::new();
        self.visit(|expr| {
            if !matches!(expr, Expr::Field { .. }) {
                types.extend(expr.children().into_iter().filter(|it| !matches!(it, Expr::Const { .. })).map(Expr::ty));
            }
        });
        types
    }

    fn visit(&self, mut visitor: impl FnMut(&Expr)) {
        if let Some(tree) = self.tree() {
            tree.walk(&mut visitor);
        }
    }

    pub(crate) fn tree(&self) -> Option<&Expr> {
        self.tree.as_deref()
    }

    /// The text of an expression that is not bound.
    pub fn text(&self) -> Option<&str> {
        self.text.as_deref()
    }
}

impl PartialEq for StoredExpr {
    fn eq(&self, other: &StoredExpr) -> bool {
        match (&self.tree, &other.tree) {
            (Some(own), Some(other)) => Arc::ptr_eq(own, other) || own.encode() == other.encode(),
            (None, None) => self.text == other.text,
            _ => false,
        }
    }
}

impl ObjectId {
    /// Appends the user objects that one node of an expression refers to. It does not descend into the operands.
    pub fn used_by(expr: &Expr, out: &mut Vec<ObjectId>) {
        out.extend(relation_constant(expr).and_then(ObjectId::of_relation));
        // The type of a column is a dependency of that column.
        if !matches!(expr, Expr::Column { .. }) {
            out.extend(ObjectId::of_type(expr.ty().oid));
        }
        out.extend(match expr {
            Expr::Const { value: Datum::Oid(oid), ty: SqlType::REGCONFIG | SqlType::REGDICTIONARY } => {
                ObjectId::of_text_search(Oid(*oid))
            }
            Expr::Routine { routine, .. } => Some(ObjectId::Routine(routine.oid)),
            Expr::CheckDomain { domain, .. } => Some(ObjectId::Type(domain.oid)),
            Expr::Collate { ty, .. } => ObjectId::of_collation(ty.collation.oid()),
            other => other.builtin_function().and_then(|function| ObjectId::of_function(Oid(function.0))),
        });
    }
}

fn relation_constant(expr: &Expr) -> Option<Oid> {
    match expr {
        Expr::Const { value: Datum::Oid(oid), ty: SqlType::REGCLASS } => Some(Oid(*oid)),
        _ => None,
    }
}

pub(super) fn map_columns(expr: &mut Expr, map: &mut dyn FnMut(usize) -> usize) {
    expr.walk_mut(&mut |node| {
        if let Expr::Column { index, .. } = node {
            *index = map(*index);
        }
    });
}
