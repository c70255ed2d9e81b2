//! Literal lifting: turns literals into parameters, so that statements that differ only in them share a plan.
//!
//! A literal is lifted only where its value cannot affect types, column names, the matching of expressions between
//! clauses, or the choice of an index. Its conversion to the target type stays outside the plan, in [`Lifted::value`].
//! A value that fails to convert is therefore planned the ordinary way and raises the ordinary error.
//!
//! The binder counts the copies of each literal. A plan serves other values of a literal only if all its copies are lifted.

use catalog::{ColumnId, StoredExpr, Table};
use functions::Expr;
use syntax::ast::{self, ExprKind};
use types::{Datum, EvalContext, SqlType};

use super::scope::Clause;
use super::stage::any_column;
use super::{Binder, literal};
use crate::plan::expression::is_row_free;

/// Longer IN lists stay constant, because the optimiser sorts them for binary search.
pub(super) const IN_LIST_MAX: usize = 32;

/// A literal that became a parameter. One literal may be listed more than once, with different slots.
#[derive(Clone, Debug)]
pub struct Lifted {
    /// The byte offset of the literal's token in the source. The sign of a number is not part of the token.
    pub at: ast::At,
    pub slot: usize,
    /// The type of the slot.
    pub ty: SqlType,
    /// The plan also has this literal as a constant, so it serves no other value of it.
    pub has_constant_copy: bool,
    kind: Kind,
    /// The type of the literal before `conversion`.
    source: SqlType,
    /// Converts parameter 0 from `source` to `ty`.
    conversion: Expr,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Number { negative: bool },
    Text,
}

impl Lifted {
    /// The slot's value for another literal of the same kind (number or string) at this position. `text` is the digits
    /// of a number or the contents of a string. Returns `None` if the plan does not apply to that literal.
    pub fn value(&self, text: &str, ctx: &EvalContext<'_>) -> Option<Datum> {
        let value = match self.kind {
            Kind::Number { negative } => {
                let number = if negative { literal::number(&format!("-{text}")) } else { literal::number(text) };
                match number {
                    Expr::Const { value, ty } if ty == self.source => value,
                    _ => return None,
                }
            }
            Kind::Text if literal::is_read_verbatim(self.source) => Datum::text(text),
            Kind::Text => Datum::parse(text, self.source, ctx).ok()?,
        };
        match &self.conversion {
            Expr::Param { .. } => Some(value),
            conversion => conversion.eval(&[], &ctx.with_params(&[value])).ok(),
        }
    }
}

impl Binder<'_> {
    /// Records that the plan has `added` more copies of `written`, if that is a literal.
    pub(super) fn count_copies(&mut self, written: &ast::Expr, added: usize) {
        if self.environment.lifts_literals
            && let Some((at, _)) = literal_token(written, self.environment.source)
        {
            *self.literals.constant_copies.entry(at).or_default() += added.cast_signed();
        }
    }

    /// Marks the lifted literals of which some copy has stayed a constant.
    pub(super) fn mark_constant_copies(&mut self) {
        for lifted in &mut self.literals.lifted {
            lifted.has_constant_copy = self.literals.constant_copies.get(&lifted.at).is_some_and(|copies| *copies > 0);
        }
    }

    /// Lifts a literal that is compared or combined with an expression over columns. `bound` is the operator's call.
    pub(super) fn lift_operands(&mut self, bound: &mut Expr, symbol: &str, left: &ast::Expr, right: &ast::Expr) {
        let is_liftable = match symbol {
            "=" | "<>" | "<" | "<=" | ">" | ">=" => true,
            "+" | "-" | "*" | "/" | "%" | "||" => self.level().clause == Clause::Update,
            _ => false,
        };
        if let (true, Expr::Call { args, .. }) = (is_liftable, bound)
            && let [a, b] = &mut args[..]
        {
            self.lift_beside(a, left, b);
            self.lift_beside(b, right, a);
        }
    }

    /// Lifts `bound` if `written` is a literal and `other`, the other operand, refers to columns.
    pub(super) fn lift_beside(&mut self, bound: &mut Expr, written: &ast::Expr, other: &Expr) {
        if self.may_lift() && !is_row_free(other) && !self.needs_constant(other) {
            self.lift(bound, written);
        }
    }

    /// Lifts `bound` if `written` is a literal. `bound` must already have its final type.
    pub(super) fn lift(&mut self, bound: &mut Expr, written: &ast::Expr) {
        if !self.may_lift() {
            return;
        }
        if let Expr::CheckDomain { arg, .. } = bound {
            return self.lift(arg, written);
        }
        let Some((at, kind)) = literal_token(written, self.environment.source) else { return };
        let mut conversion = bound.clone();
        let Some(source) = parameterize(&mut conversion) else { return };
        if matches!(kind, Kind::Number { .. }) && literal::is_read_verbatim(source) {
            return;
        }
        let (slot, ty) = (self.new_slot(), bound.ty());
        self.literals.lifted.push(Lifted { at, slot, ty, has_constant_copy: false, kind, source, conversion });
        *self.literals.constant_copies.entry(at).or_default() -= 1;
        *bound = Expr::Param { index: slot, ty };
    }

    /// Select lists, GROUP BY and ORDER BY are matched with each other by structure, including their subqueries.
    fn may_lift(&self) -> bool {
        use Clause::{FromQuery, JoinCondition, SingleRow, Update, Values, Where};
        let allows = |clause| matches!(clause, Where | JoinCondition | FromQuery | Update | Values | SingleRow);
        self.environment.lifts_literals && self.scopes.levels.iter().all(|level| allows(level.clause))
    }

    /// Whether the optimiser may need the constant beside `operand`, to match an index or a partition key.
    fn needs_constant(&self, operand: &Expr) -> bool {
        let Some(level) = self.scopes.levels.last() else { return false };
        any_column(operand, &mut |index| {
            let mut columns = level.scope.relations.iter().flat_map(|relation| &relation.columns);
            let origin = columns.find(|column| column.id == index).and_then(|column| column.origin);
            let base = origin.and_then(|(oid, attnum)| {
                let (table, _) =
                    self.findings.tables.own().iter().find(|(table, _)| table.oid == oid && table.query().is_none())?;
                Some((table, table.columns.iter().find(|column| column.attnum == attnum)?.id))
            });
            match base {
                Some((table, column)) => columns_matched_by_value(table).contains(&column),
                None => self.findings.tables.own().iter().any(|(table, _)| !columns_matched_by_value(table).is_empty()),
            }
        })
    }
}

/// The columns that occur beside a constant in an index predicate or in a partition key.
fn columns_matched_by_value(table: &Table) -> Vec<ColumnId> {
    let has_constant = |stored: &&StoredExpr| {
        stored.to_expr().is_ok_and(|expr| expr.any(&mut |node| matches!(node, Expr::Const { .. })))
    };
    let predicates = table.indexes.iter().filter_map(|index| index.predicate.as_ref());
    let is_condition = |stored: &&StoredExpr| stored.ty() == SqlType::BOOL;
    let keys = table.indexes.iter().flat_map(|index| &index.expressions).filter(is_condition);
    let mut columns: Vec<ColumnId> =
        predicates.chain(keys).filter(has_constant).flat_map(StoredExpr::columns).collect();
    if let Some(scheme) = table.partition_scheme() {
        columns.extend(scheme.expressions.iter().filter(has_constant).flat_map(StoredExpr::columns));
    }
    columns
}

/// The token of a literal, which may have casts around it.
fn literal_token(written: &ast::Expr, source: &str) -> Option<(ast::At, Kind)> {
    match &written.kind {
        ExprKind::Text(_) => Some((written.at, Kind::Text)),
        // The parser folds signs into a number, whose position is then that of the first sign.
        ExprKind::Number(digits) if source.get(written.at as usize..)?.starts_with(digits.as_str()) => {
            let negative = digits.starts_with('-');
            Some((written.at + u32::from(negative), Kind::Number { negative }))
        }
        ExprKind::Cast(arg, _) => literal_token(arg, source),
        _ => None,
    }
}

/// Replaces the constant below a chain of casts by parameter 0, and returns its type.
fn parameterize(expr: &mut Expr) -> Option<SqlType> {
    if literal::names_objects(expr.ty()) {
        return None;
    }
    match expr {
        Expr::Cast { arg, .. } => parameterize(arg),
        Expr::Const { ty, .. } => {
            let ty = *ty;
            *expr = Expr::Param { index: 0, ty };
            Some(ty)
        }
        _ => None,
    }
}
