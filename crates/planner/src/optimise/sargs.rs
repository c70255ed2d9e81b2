//! Search arguments: conditions that compare a column with something that is the same for the whole scan.

use expr::{Datum, Expr, FunctionId, Quantifier, SqlType, operators};

use crate::plan::expression::{boolean, is_row_free, is_volatile};
use crate::plan::failure::keeps_value;
use crate::plan::{Conversion, JoinKind, KeyBound, KeyMatch, Node, Plan, Scan, like_prefix};
use catalog::{ColumnId, IndexDescriptor, IndexState, TableDescriptor};

/// One condition on one column.
#[derive(Clone, Debug)]
pub struct Sarg {
    pub column: ColumnId,
    pub kind: SargKind,
    /// The position of the condition that it comes from.
    pub condition: usize,
    /// It is equivalent to the condition, so the rows of its range need no filter.
    pub exact: bool,
}

#[derive(Clone, Debug)]
pub enum SargKind {
    Match(KeyMatch),
    Bound(KeyBound),
}

impl Sarg {
    /// The value that the column must equal, if that is what it says.
    pub fn value(&self) -> Option<&Expr> {
        match &self.kind {
            SargKind::Match(KeyMatch::Value(value)) => Some(value),
            _ => None,
        }
    }
}

/// The columns of a scan, which conditions refer to by position.
#[derive(Clone, Copy)]
pub struct Columns<'t> {
    pub table: &'t TableDescriptor,
    pub ids: &'t [ColumnId],
}

impl<'t> Columns<'t> {
    pub fn of(scan: &'t Scan) -> Columns<'t> {
        Columns { table: &scan.table, ids: &scan.columns }
    }

    /// All search arguments among `conditions`, which are numbered from `first`.
    pub fn sargs<'e>(self, conditions: impl IntoIterator<Item = &'e Expr>, first: usize) -> Vec<Sarg> {
        let mut out = Vec::new();
        for (number, condition) in conditions.into_iter().enumerate() {
            self.search(condition, &mut |column, kind, exact| {
                out.push(Sarg { column, kind, condition: first + number, exact });
            });
        }
        out
    }

    fn search(self, condition: &Expr, found: &mut dyn FnMut(ColumnId, SargKind, bool)) -> Option<()> {
        let is_equality = |function| operators::by_function(function).is_some_and(|operator| operator.name == "=");
        let (column, kind) = match condition {
            Expr::Call { function, args, .. } => {
                let [left, right] = &args[..] else { return None };
                return match is_free(right) {
                    true => self.comparison(*function, left, right, found),
                    false if is_free(left) => self.comparison(operators::commutator(*function)?, right, left, found),
                    false => None,
                };
            }
            Expr::InList { left, list, equals, negated: false } if is_equality(*equals) && list.iter().all(is_free) => {
                let column = self.matched(left, list.first()?.ty())?;
                (column, SargKind::Match(KeyMatch::OneOf(list.clone())))
            }
            Expr::AnyAll { left, array, operator, quantifier: Quantifier::Any }
                if is_equality(*operator) && is_free(array) =>
            {
                let column = self.matched(left, array.ty().element()?)?;
                (column, SargKind::Match(KeyMatch::AnyOf((**array).clone())))
            }
            Expr::IsNull { arg, negated } => {
                let column = self.table.column(self.plain(arg)?).filter(|column| !column.not_null)?;
                (column.id, if *negated { SargKind::Bound(KeyBound::NotNull) } else { SargKind::Match(KeyMatch::Null) })
            }
            Expr::IsBool { arg, value: Some(value), negated: false } => (self.plain(arg)?, is(*value)),
            Expr::Not(arg) => (self.plain(arg)?, is(false)),
            other => (self.plain(other)?, is(true)),
        };
        found(column, kind, true);
        Some(())
    }

    fn comparison(
        self,
        function: FunctionId,
        operand: &Expr,
        value: &Expr,
        found: &mut dyn FnMut(ColumnId, SargKind, bool),
    ) -> Option<()> {
        let (column, conversion) = self.compared(operand, value.ty())?;
        let exact = conversion != Conversion::Widened;
        let lower = |inclusive| SargKind::Bound(KeyBound::Lower { value: value.clone(), inclusive });
        let upper = |inclusive| SargKind::Bound(KeyBound::Upper { value: value.clone(), inclusive });
        match operators::by_function(function)?.name {
            "=" if exact => found(column, SargKind::Match(KeyMatch::Value(value.clone())), true),
            "=" => {
                found(column, lower(true), false);
                found(column, upper(true), false);
            }
            name @ (">" | ">=") => found(column, lower(name == ">="), exact),
            name @ ("<" | "<=") => found(column, upper(name == "<="), exact),
            "~~" if value.ty().base() == SqlType::TEXT && may_have_prefix(value) => {
                found(column, SargKind::Bound(KeyBound::Like(value.clone())), false);
            }
            _ => {}
        }
        Some(())
    }

    /// The column that `operand` is, if a value of type `value` equals at most one of its keys.
    pub fn matched(self, operand: &Expr, value: SqlType) -> Option<ColumnId> {
        let (column, conversion) = self.compared(operand, value)?;
        (conversion != Conversion::Widened).then_some(column)
    }

    /// The column that `operand` is, if the order of its keys serves a comparison with a value of type `value`.
    fn compared(self, operand: &Expr, value: SqlType) -> Option<(ColumnId, Conversion)> {
        let column = match operand {
            // The cast is the conversion that the comparison of the two types makes itself.
            Expr::Cast { arg, ty, .. } if *ty == value.base() && is_later_datetime(arg.ty().base(), *ty) => {
                self.plain(arg)?
            }
            other => self.plain(other)?,
        };
        Some((column, Conversion::between(self.table.column(column)?.ty, value)?))
    }

    fn plain(self, expr: &Expr) -> Option<ColumnId> {
        plain_column(expr).map(|index| self.ids[index])
    }
}

/// The input column that an expression is, perhaps as a value of a wider type.
pub fn plain_column(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Column { index, .. } => Some(*index),
        Expr::Cast { arg, .. } if keeps_value(expr) => plain_column(arg),
        _ => None,
    }
}

/// Is a value of type `from` converted to `to` when the two are compared?
pub fn is_later_datetime(from: SqlType, to: SqlType) -> bool {
    matches!(
        (from, to),
        (SqlType::DATE, SqlType::TIMESTAMP | SqlType::TIMESTAMPTZ) | (SqlType::TIMESTAMP, SqlType::TIMESTAMPTZ)
    )
}

fn is(value: bool) -> SargKind {
    SargKind::Match(KeyMatch::Value(boolean(value)))
}

fn is_free(expr: &Expr) -> bool {
    is_row_free(expr) && !is_volatile(expr)
}

fn may_have_prefix(pattern: &Expr) -> bool {
    match pattern {
        Expr::Const { value: Datum::Text(pattern), .. } => !like_prefix(pattern).is_empty(),
        _ => true,
    }
}

/// The search arguments of a scan's filter.
pub fn of_scan(scan: &Scan) -> Vec<Sarg> {
    Columns::of(scan).sargs(scan.filter.iter().flat_map(conditions_of), 0)
}

/// Does the filter give a value to each column of a unique index, so that at most one row passes?
pub fn is_single_row(scan: &Scan) -> bool {
    let sargs = of_scan(scan);
    usable(scan).any(|index| index.unique && index.columns.iter().all(|part| value_of(&sargs, part.column).is_some()))
}

/// Is there an index whose first column must equal a value of this kind?
pub fn finds_by(scan: &Scan, value: &dyn Fn(&Expr) -> bool) -> bool {
    let sargs = of_scan(scan);
    usable(scan).any(|index| index.columns.first().and_then(|part| value_of(&sargs, part.column)).is_some_and(value))
}

/// Does this output column come, unchanged, from an index column of a table that conditions on it are pushed down to?
pub fn is_indexed(plan: &Plan, column: usize) -> bool {
    match &plan.node {
        Node::Scan(scan) => {
            usable(scan).flat_map(|index| &index.columns).any(|part| part.column == scan.columns[column])
        }
        Node::Filter { input, .. } | Node::Sort { input, limit: None, .. } | Node::InitPlan { body: input, .. } => {
            is_indexed(input, column)
        }
        Node::Project { input, exprs } => plain_column(&exprs[column]).is_some_and(|column| is_indexed(input, column)),
        Node::Apply(apply) => column < apply.outer.width() && is_indexed(&apply.outer, column),
        Node::Join(join) => match column.checked_sub(join.left.width()) {
            None => join.kind != JoinKind::Full && is_indexed(&join.left, column),
            Some(column) => join.kind != JoinKind::Full && is_indexed(&join.right, column),
        },
        _ => false,
    }
}

pub fn conditions_of(filter: &Expr) -> &[Expr] {
    match filter {
        Expr::And(list) => list,
        single => std::slice::from_ref(single),
    }
}

/// The indexes that a scan may read.
pub fn usable(scan: &Scan) -> impl Iterator<Item = &IndexDescriptor> {
    scan.table.indexes.iter().filter(|index| index.state == IndexState::Public && index.is_plain() && !index.deferrable)
}

fn value_of(sargs: &[Sarg], column: ColumnId) -> Option<&Expr> {
    sargs.iter().filter(|sarg| sarg.column == column).find_map(Sarg::value)
}
