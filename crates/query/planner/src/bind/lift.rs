//! Literal lifting: turns literals into parameters, so that statements that differ only in them share a plan.
//!
//! A literal is lifted only where its value cannot affect types, column names, the matching of expressions between
//! clauses, or the choice of an index. What the optimiser would fold stays outside the plan, in [`Lifted::value`]: the
//! conversion to the target type, and immutable operators and functions. So `id > 3 * 20` becomes `id > $1`. A statement
//! whose value cannot be computed is planned the ordinary way and raises the ordinary error.
//!
//! The binder counts the copies of each literal. A plan serves other values of a literal only if all its copies are lifted.

use catalog::{ColumnId, StoredExpr, Table};
use functions::{Expr, Volatility};
use smallvec::SmallVec;
use syntax::ast::{self, ExprKind};
use types::{Datum, EvalContext, SqlType};

use super::phase::any_column;
use super::scope::Clause;
use super::{Binder, literal};
use crate::plan::expression::is_row_free;

/// Longer IN lists stay constant, because the optimiser sorts them for binary search.
pub(super) const IN_LIST_MAX: usize = 32;

/// Literals that are nested more deeply stay constant.
const DEPTH_MAX: usize = 8;

/// A parameter that is computed from literals. One literal may contribute to several.
#[derive(Clone, Debug)]
pub struct Lifted {
    pub slot: usize,
    pub literals: Vec<LiftedLiteral>,
    /// Computes the value of the slot, with the `literals` as its parameters.
    computation: Expr,
}

#[derive(Clone, Debug)]
pub struct LiftedLiteral {
    /// The byte offset of the literal's token in the source. The sign of a number is not part of the token.
    pub at: ast::At,
    /// The plan also has this literal as a constant, so it serves no other value of it.
    pub has_constant_copy: bool,
    kind: Kind,
    ty: SqlType,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Number { negative: bool },
    Text,
}

impl Lifted {
    /// The slot's value for other literals of the same kinds (number or string) at these positions. Each text is the
    /// digits of a number or the contents of a string. Returns `None` if the plan does not apply to those literals.
    pub fn value<'t>(&self, texts: impl IntoIterator<Item = &'t str>, ctx: &EvalContext<'_>) -> Option<Datum> {
        let mut texts = texts.into_iter();
        let values = self.literals.iter().map(|literal| literal.value(texts.next()?, ctx));
        let mut values: SmallVec<[Datum; 2]> = values.collect::<Option<_>>()?;
        match &self.computation {
            Expr::Param { .. } => values.pop(),
            computation => computation.eval(&[], &ctx.with_params(&values)).ok(),
        }
    }
}

impl LiftedLiteral {
    fn value(&self, text: &str, ctx: &EvalContext<'_>) -> Option<Datum> {
        match self.kind {
            Kind::Number { negative } => {
                let number = if negative { literal::number(&format!("-{text}")) } else { literal::number(text) };
                match number {
                    Expr::Const { value, ty } if ty == self.ty => Some(value),
                    _ => None,
                }
            }
            Kind::Text if literal::is_read_verbatim(self.ty) => Some(Datum::text(text)),
            Kind::Text => Datum::parse(text, self.ty, ctx).ok(),
        }
    }
}

impl Binder<'_> {
    /// Records that the plan has `added` more copies of `written`, and so of each literal that can be lifted from it.
    pub(super) fn count_copies(&mut self, written: &ast::Expr, added: usize) {
        if !self.environment.lifts_literals {
            return;
        }
        let mut pending = vec![written];
        while let Some(part) = pending.pop() {
            match literal_token(part, self.environment.source) {
                Some((at, _)) => *self.literals.constant_copies.entry(at).or_default() += added.cast_signed(),
                None => pending.extend(written_operands(part)),
            }
        }
    }

    /// Marks the lifted literals of which some copy has stayed a constant.
    pub(super) fn mark_constant_copies(&mut self) {
        for lifted in self.literals.lifted.iter_mut().flat_map(|lifted| &mut lifted.literals) {
            lifted.has_constant_copy = self.literals.constant_copies.get(&lifted.at).is_some_and(|copies| *copies > 0);
        }
    }

    /// Lifts a literal that is compared or combined with an expression over columns. `bound` is the operator's call.
    pub(super) fn lift_operands(&mut self, bound: &mut Expr, symbol: &str, left: &ast::Expr, right: &ast::Expr) {
        let is_liftable = match symbol {
            "=" | "<>" | "<" | "<=" | ">" | ">=" | "@>" | "<@" | "&&" | "@@" | "@?" => true,
            _ => is_arithmetic(symbol) && self.level().clause == Clause::Update,
        };
        if let (true, Expr::Call { args, .. }) = (is_liftable, bound)
            && let [a, b] = &mut args[..]
        {
            self.lift_beside(a, left, b);
            self.lift_beside(b, right, a);
        }
    }

    /// Lifts the literals of `bound` if `other`, the other operand, refers to columns.
    pub(super) fn lift_beside(&mut self, bound: &mut Expr, written: &ast::Expr, other: &Expr) {
        if self.may_lift()
            && !is_row_free(other)
            && !self.needs_constant(other)
            && !super::system_values::is_xid_age(other)
        {
            self.lift(bound, written);
        }
    }

    /// Lifts the literals of `bound`, which must already have its final type.
    pub(super) fn lift(&mut self, bound: &mut Expr, written: &ast::Expr) {
        if self.may_lift() {
            self.lift_parts(bound, written, 0);
        }
    }

    /// Lifts the OFFSET of the outermost query, which differs from page to page. A LIMIT has few values.
    pub(super) fn lift_offset(&mut self, bound: &mut Expr, written: &ast::Expr, enclosing_levels: usize) {
        if self.environment.lifts_literals && enclosing_levels == 0 {
            self.lift_parts(bound, written, 0);
        }
    }

    /// Lifts the largest parts that can be computed before the statement runs, as the interval of `now() - 2 * '1 day'`.
    fn lift_parts(&mut self, bound: &mut Expr, written: &ast::Expr, depth: usize) {
        if let Expr::CheckDomain { arg, .. } = bound {
            return self.lift_parts(arg, written, depth);
        }
        let source = self.environment.source;
        let is_literal = literal_token(written, source).is_some();
        // The body of an inlined function does not correspond to the syntax of its call.
        if !is_literal && (self.findings.inlined_calls > 0 || depth == DEPTH_MAX || !is_row_free(bound)) {
            return;
        }
        if is_literal || bound.volatility() == Volatility::Immutable {
            let (mut computation, mut literals) = (bound.clone(), Vec::new());
            if parameterize(&mut computation, written, source, &mut literals, depth).is_some() && !literals.is_empty() {
                literals.iter().for_each(|it| *self.literals.constant_copies.entry(it.at).or_default() -= 1);
                let slot = self.new_slot();
                let computation = self.resolved(computation);
                self.literals.lifted.push(Lifted { slot, literals, computation });
                *bound = Expr::Param { index: slot, ty: bound.ty() };
            }
        } else if matches!(written.kind, ExprKind::Binary(_)) {
            for (operand, written) in operands(bound, written).unwrap_or_default() {
                self.lift_parts(operand, written, depth + 1);
            }
        }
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
                Some((table, column)) => {
                    columns_matched_by_value(table).contains(&column) || self.excludes_by(table, column)
                }
                None => self
                    .findings
                    .tables
                    .own()
                    .iter()
                    .any(|(table, _)| table.had_children || !columns_matched_by_value(table).is_empty()),
            }
        })
    }

    /// Whether a check on the column may exclude a descendant of the table from a scan.
    fn excludes_by(&self, table: &Table, column: ColumnId) -> bool {
        let is_checked = |member: &Table| {
            let mut checked = member.checks.iter().flat_map(|check| &check.columns);
            checked.any(|id| member.column_name(*id) == table.column_name(column))
        };
        table.had_children && self.catalog().with_descendants(table).into_iter().any(is_checked)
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

fn is_arithmetic(symbol: &str) -> bool {
    matches!(symbol, "+" | "-" | "*" | "/" | "%" | "||")
}

/// The parts of an expression from which literals can be lifted.
fn written_operands(written: &ast::Expr) -> Vec<&ast::Expr> {
    match &written.kind {
        ExprKind::Cast(arg, _) => vec![&**arg],
        ExprKind::Binary(binary) => vec![&binary.left, &binary.right],
        ExprKind::Array(items) => items.iter().collect(),
        ExprKind::Call(call) => call.args.iter().collect(),
        _ => Vec::new(),
    }
}

/// Pairs the operands of an operator, a function or an array constructor with their syntax.
fn operands<'b, 'w>(bound: &'b mut Expr, written: &'w ast::Expr) -> Option<Vec<(&'b mut Expr, &'w ast::Expr)>> {
    let corresponds = match (&*bound, &written.kind) {
        (_, ExprKind::Cast(arg, _)) => return operands(bound, arg),
        (Expr::Call { .. }, ExprKind::Binary(binary)) => is_arithmetic(&binary.operator.symbol),
        (Expr::Array { .. }, ExprKind::Array(_)) => true,
        (Expr::Call { function, .. }, ExprKind::Call(call)) => {
            call.arg_names.is_empty() && call.name.last()?.text == functions::by_id(*function)?.name
        }
        _ => false,
    };
    let (Expr::Call { args: bound, .. } | Expr::Array { elements: bound, .. }) = bound else { return None };
    let written = written_operands(written);
    (corresponds && bound.len() == written.len()).then(|| bound.iter_mut().zip(written).collect())
}

/// Replaces the constants of `expr` by parameters, and appends their literals. `None` if it has any other leaf.
fn parameterize(
    expr: &mut Expr,
    written: &ast::Expr,
    source: &str,
    literals: &mut Vec<LiftedLiteral>,
    depth: usize,
) -> Option<()> {
    let ty = expr.ty();
    // The configuration of a text search stays a constant, while its words are lifted.
    if matches!(expr, Expr::Const { ty: SqlType::REGCONFIG, .. }) {
        return Some(());
    }
    if literal::names_objects(ty) || depth > DEPTH_MAX {
        return None;
    }
    match expr {
        Expr::Cast { arg, .. } => parameterize(arg, written, source, literals, depth + 1),
        Expr::Const { .. } => {
            let (at, kind) = literal_token(written, source)?;
            if matches!(kind, Kind::Number { .. }) && literal::is_read_verbatim(ty) {
                return None;
            }
            *expr = Expr::Param { index: literals.len(), ty };
            literals.push(LiftedLiteral { at, has_constant_copy: false, kind, ty });
            Some(())
        }
        _ => {
            let mut operands = operands(expr, written)?.into_iter();
            operands.try_for_each(|(operand, written)| parameterize(operand, written, source, literals, depth + 1))
        }
    }
}
