//! Search arguments: conditions that compare a key part with a value that is constant during a scan.

use catalog::{ColumnId, IndexColumn, KeyLimits, StoredExpr, SystemColumn, TableDescriptor};
use functions::{Expr, Quantifier};
use types::range_keys::RangeRelation;
use types::{Collation, Datum, FunctionId, KeyFidelity, SqlType, operators};

use super::datetimes::without_range_test;
use super::simplify::simplify_expr;
use crate::plan::expression::{boolean, constant, is_row_free, is_volatile, remove_own_domain_casts};
use crate::plan::failure::{keeps_value, sort_alike};
use crate::plan::{Conversion, KeyBound, KeyMatch};

/// One condition on a column, or on a key expression of an index.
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

/// Recognises the columns of a table, and optionally the expressions of one key, in logical expressions.
pub struct Keys<'t> {
    table: &'t TableDescriptor,
    columns: &'t [ColumnId],
    ids: &'t [usize],
    /// `None` for an expression that reads a column which the query does not.
    expressions: Vec<Option<Expr>>,
    /// The boolean key expressions whose negation has a form of its own, as `a >= b` is that of `a < b`.
    negations: Vec<(ColumnId, Expr)>,
    limits: Option<&'t KeyLimits>,
    /// The parts that are stored as [`types::range_keys`].
    range_parts: Vec<ColumnId>,
    /// Those that are stored as [`types::spatial_keys`], and have no search arguments.
    spatial_parts: Vec<ColumnId>,
    /// The parts that stand for `value COLLATE collation`, and not for the value itself.
    collated_parts: Vec<(ColumnId, Collation)>,
}

impl<'t> Keys<'t> {
    /// `ids` has the plan's id for each of `columns`.
    pub fn new(table: &'t TableDescriptor, columns: &'t [ColumnId], ids: &'t [usize]) -> Keys<'t> {
        Keys {
            table,
            columns,
            ids,
            expressions: Vec::new(),
            negations: Vec::new(),
            limits: None,
            range_parts: Vec::new(),
            spatial_parts: Vec::new(),
            collated_parts: Vec::new(),
        }
    }

    pub fn with_limits(self, limits: Option<&'t KeyLimits>) -> Keys<'t> {
        Keys { limits, ..self }
    }

    pub fn with_range_parts(self, range_parts: Vec<ColumnId>) -> Keys<'t> {
        Keys { range_parts, ..self }
    }

    pub fn with_spatial_parts(self, spatial_parts: Vec<ColumnId>) -> Keys<'t> {
        Keys { spatial_parts, ..self }
    }

    /// Recognises the text parts of an ordered index that it gives another collation. Equal values must have equal keys, and
    /// the entries must not have the part a second time.
    pub fn with_collations(mut self, key: &[IndexColumn]) -> Keys<'t> {
        let table = self.table;
        let primary = table.primary().map_or(&[][..], |primary| &primary.columns[..]);
        for part in key {
            if let Some(collation) = part.collation.map(Collation::from_oid)
                && let Some(ty) = self.type_of(part.column)
                && matches!(ty.base(), SqlType::TEXT | SqlType::VARCHAR)
                && !sort_alike(collation, ty.collation)
                && ty.collation.is_deterministic()
                // Entries repeat a part of the primary key only after a nondeterministic collation.
                && let has_no_copy = ty.collation.is_linguistic_default() && collation.is_deterministic()
                && let suffix = if has_no_copy { &[][..] } else { primary }
                && key.iter().chain(suffix).filter(|other| other.column == part.column).count() == 1
            {
                self.collated_parts.push((part.column, collation));
            }
        }
        self
    }

    /// Whether the keys of a part preserve its values with at least the fidelity `needed`.
    pub fn preserves(&self, part: ColumnId, needed: KeyFidelity) -> bool {
        self.limits.is_none_or(|limits| limits.fidelity(part) >= needed)
            && (needed < KeyFidelity::Order || !self.range_parts.contains(&part))
            && !self.spatial_parts.contains(&part)
    }

    pub fn with_expressions(self, expressions: &[StoredExpr]) -> Keys<'t> {
        let expressions: Vec<Option<Expr>> = expressions.iter().map(|stored| self.bind(stored)).collect();
        let negation = |(position, key): (usize, &Option<Expr>)| {
            let mut negated = Expr::Not(Box::new(key.as_ref().filter(|key| key.ty() == SqlType::BOOL)?.clone()));
            simplify_expr(&mut negated);
            (!matches!(negated, Expr::Not(_))).then(|| (ColumnId::of_expression(position), negated))
        };
        let negations = expressions.iter().enumerate().filter_map(negation).collect();
        Keys { expressions, negations, ..self }
    }

    /// A stored expression in the form that it would have in this query.
    pub fn bind(&self, stored: &StoredExpr) -> Option<Expr> {
        let mut expr =
            stored.over(|column| Some(self.ids[self.columns.iter().position(|own| *own == column)?])).ok()?;
        let column = |id: usize| self.table.column(self.columns[self.ids.iter().position(|own| *own == id)?]);
        remove_own_domain_casts(&mut expr, &|value: &Expr| match value {
            Expr::Column { index, .. } => Some(column(*index)?.declared_type()),
            _ => None,
        });
        simplify_expr(&mut expr);
        Some(expr)
    }

    /// The key expression or the column that `expr` is, perhaps as a value of a wider type.
    pub fn key_part(&self, expr: &Expr) -> Option<ColumnId> {
        if let Some(part) = self.uncollated_part(expr) {
            return self.collation_of(part).is_none().then_some(part);
        }
        let (Expr::Collate { arg, ty } | Expr::Cast { arg, ty, method: types::CastMethod::Relabel, .. }) =
            without_widening(expr)
        else {
            return None;
        };
        let part = self.uncollated_part(arg).filter(|_| (arg.ty().oid, arg.ty().typmod) == (ty.oid, ty.typmod))?;
        sort_alike(self.collation_of(part)?, ty.collation).then_some(part)
    }

    /// Like [`Keys::key_part`], for a condition that does not depend on the order of `expr`. Under the collation of a database, a
    /// part with any other deterministic collation serves it too.
    fn unordered_part(&self, expr: &Expr) -> Option<ColumnId> {
        self.key_part(expr).or_else(|| {
            let is_eligible = !self.collated_parts.is_empty() && expr.ty().collation.is_linguistic_default();
            let part = is_eligible.then(|| self.uncollated_part(expr))??;
            self.collation_of(part)?.is_deterministic().then_some(part)
        })
    }

    fn collation_of(&self, part: ColumnId) -> Option<Collation> {
        self.collated_parts.iter().find(|(own, _)| *own == part).map(|(_, collation)| *collation)
    }

    fn uncollated_part(&self, expr: &Expr) -> Option<ColumnId> {
        let is_same = |key: &Option<Expr>| key.as_ref().is_some_and(|key| key.same_as(expr));
        match (self.expressions.iter().position(is_same), expr) {
            (Some(position), _) => Some(ColumnId::of_expression(position)),
            (None, Expr::Column { index, .. }) => Some(self.columns[self.ids.iter().position(|id| id == index)?]),
            (None, Expr::Cast { arg, .. } | Expr::Collate { arg, .. }) if keeps_key(expr) => self.uncollated_part(arg),
            (None, _) => None,
        }
    }

    pub fn type_of(&self, part: ColumnId) -> Option<SqlType> {
        let ty = match part.expression_position() {
            _ if part == SystemColumn::Ctid.id() => Some(SqlType::TID),
            Some(position) => self.expressions[position].as_ref().map(Expr::ty),
            None => self.table.column(part).map(|column| column.ty),
        }?;
        Some(self.collation_of(part).map_or(ty, |collation| ty.with_collation(collation)))
    }

    /// Whether the key is reliable, and orders each part as the part's own collation does.
    pub fn is_searchable(&self, key: &[IndexColumn]) -> bool {
        if self.limits.is_some_and(|limits| limits.is_unreliable) {
            return false;
        }
        key.iter().all(|part| match (part.collation, self.type_of(part.column)) {
            (Some(collation), Some(ty)) => sort_alike(Collation::from_oid(collation), ty.collation),
            _ => true,
        })
    }

    pub fn is_declared_not_null(&self, part: ColumnId) -> bool {
        self.table.is_never_null(part)
    }

    /// All search arguments among `conditions`, which are numbered from `first`.
    pub fn sargs<'e>(&self, conditions: impl IntoIterator<Item = &'e Expr>, first: usize) -> Vec<Sarg> {
        let mut out = Vec::new();
        for (number, condition) in conditions.into_iter().enumerate() {
            self.search(condition, &mut |column, kind, exact| {
                let needed = match kind {
                    SargKind::Match(_) | SargKind::Bound(KeyBound::Range { .. }) => KeyFidelity::Equality,
                    SargKind::Bound(_) => KeyFidelity::Order,
                };
                // The operator must see each cube, because it refuses those that have no consistent order.
                let orders_cubes = needed == KeyFidelity::Order && self.type_of(column) == Some(SqlType::CUBE);
                if self.preserves(column, needed) && !orders_cubes {
                    out.push(Sarg { column, kind, condition: first + number, exact });
                }
            });
        }
        out
    }

    fn search(&self, condition: &Expr, found: &mut dyn FnMut(ColumnId, SargKind, bool)) -> Option<()> {
        let is_equality = |function| operators::conventional(function).is_some_and(|operator| operator.name == "=");
        // A whole comparison can be a key expression.
        if matches!(condition, Expr::Call { .. } | Expr::IsNull { .. })
            && let Some(part) = self.key_part(condition)
        {
            found(part, is(true), true);
        }
        if let Some((part, _)) = self.negations.iter().find(|(_, negated)| negated.same_as(condition)) {
            found(*part, is(false), true);
        }
        let (column, kind) = match condition {
            Expr::Call { function, args, .. } => {
                let [left, right] = &args[..] else { return None };
                return match is_scan_constant(right) {
                    true => self.comparison(*function, left, right, found),
                    false if is_scan_constant(left) => {
                        self.comparison(operators::commutator(*function)?, right, left, found)
                    }
                    false => None,
                };
            }
            Expr::InList { left, list, equals, negated: false }
                if is_equality(*equals) && list.iter().all(is_scan_constant) =>
            {
                let column = self.matched(left, list.first()?.ty())?;
                (column, SargKind::Match(KeyMatch::OneOf(list.clone())))
            }
            Expr::AnyAll { left, array, operator, quantifier: Quantifier::Any }
                if is_equality(*operator) && is_scan_constant(array) =>
            {
                let column = self.matched(left, array.ty().element()?)?;
                (column, SargKind::Match(KeyMatch::AnyOf((**array).clone())))
            }
            // IS NULL of a row value tests its fields.
            Expr::IsNull { arg, negated } if !arg.ty().is_row() => {
                let column =
                    self.unordered_part(arg).filter(|column| !(*negated && self.is_declared_not_null(*column)))?;
                (column, if *negated { SargKind::Bound(KeyBound::NotNull) } else { SargKind::Match(KeyMatch::Null) })
            }
            Expr::IsBool { arg, value: Some(value), negated: false } => (self.key_part(arg)?, is(*value)),
            Expr::Not(arg) => (self.key_part(arg)?, is(false)),
            other => (self.key_part(other)?, is(true)),
        };
        found(column, kind, true);
        Some(())
    }

    fn comparison(
        &self,
        function: FunctionId,
        operand: &Expr,
        value: &Expr,
        found: &mut dyn FnMut(ColumnId, SargKind, bool),
    ) -> Option<()> {
        if !self.range_parts.is_empty()
            && let Some(relation) = RangeRelation::of(function)
        {
            let column = self.key_part(operand).filter(|column| self.range_parts.contains(column))?;
            found(column, SargKind::Bound(KeyBound::Range { relation, value: value.clone() }), false);
            return Some(());
        }
        let symbol = operators::conventional(function)?.name;
        let (column, conversion) = self.compared(operand, value.ty(), matches!(symbol, "<" | "<=" | ">" | ">="))?;
        let collation = self.type_of(column)?.collation;
        let exact = conversion != Conversion::Widened;
        let lower = |inclusive| SargKind::Bound(KeyBound::Lower { value: value.clone(), inclusive });
        let upper = |inclusive| SargKind::Bound(KeyBound::Upper { value: value.clone(), inclusive });
        let is_network = value.ty().base() == SqlType::INET;
        let is_text = value.ty().base() == SqlType::TEXT;
        let is_bytewise = is_text && sort_alike(collation, Collation::C);
        match symbol {
            "=" if exact => found(column, SargKind::Match(KeyMatch::Value(value.clone())), true),
            "=" => {
                found(column, lower(true), false);
                found(column, upper(true), false);
            }
            _ if !sort_alike(collation, value.ty().collation) && !value.ty().collation.is_default() => {}
            name @ (">" | ">=") => found(column, lower(name == ">="), exact),
            name @ ("<" | "<=") => found(column, upper(name == "<="), exact),
            name @ ("~>~" | "~>=~") if is_bytewise => found(column, lower(name == "~>=~"), exact),
            name @ ("~<~" | "~<=~") if is_bytewise => found(column, upper(name == "~<=~"), exact),
            name @ (">>" | ">>=" | "&&") if is_network => {
                let bound = KeyBound::Supernets { value: value.clone(), with_subnets: name == "&&" };
                found(column, SargKind::Bound(bound), false);
            }
            "<<" | "<<=" if is_network => {
                let first = inet_call("network", vec![value.clone()])?;
                let whole_mask = constant(Datum::Int4(-1), SqlType::INT4);
                let last = inet_call("set_masklen", vec![inet_call("broadcast", vec![value.clone()])?, whole_mask])?;
                found(column, SargKind::Bound(KeyBound::Lower { value: first, inclusive: true }), false);
                found(column, SargKind::Bound(KeyBound::Upper { value: last, inclusive: true }), false);
            }
            name @ ("~~" | "~" | "^@") if is_bytewise || is_text && collation.is_linguistic_default() => {
                let bound = match name {
                    "~~" => KeyBound::Like(value.clone()),
                    "~" => KeyBound::Regex(value.clone()),
                    _ => KeyBound::StartsWith(value.clone()),
                };
                // A letter stands for the prefix of a pattern that is not known yet.
                let prefix = match value {
                    Expr::Const { value: Datum::Text(pattern), .. } => bound.prefix(pattern),
                    _ => "a".to_owned(),
                };
                if !prefix.is_empty() && (is_bytewise || !collation.sort_key_prefix(&prefix).is_empty()) {
                    found(column, SargKind::Bound(bound), false);
                }
            }
            _ => {}
        }
        Some(())
    }

    /// The column that `operand` is, if a value of type `value` equals at most one of its keys.
    pub fn matched(&self, operand: &Expr, value: SqlType) -> Option<ColumnId> {
        let (column, conversion) = self.compared(operand, value, false)?;
        (conversion != Conversion::Widened && self.preserves(column, KeyFidelity::Equality)).then_some(column)
    }

    /// The column that `operand` is, if the order of its keys serves a comparison with a value of type `value`.
    fn compared(&self, operand: &Expr, value: SqlType, uses_collation: bool) -> Option<(ColumnId, Conversion)> {
        let column = match without_range_test(operand) {
            // The cast is the conversion that the comparison of the two types makes itself.
            Expr::Cast { arg, ty, .. } if *ty == value.base() && is_later_datetime(arg.ty().base(), *ty) => {
                self.key_part(arg)?
            }
            other if uses_collation => self.key_part(other)?,
            other => self.unordered_part(other)?,
        };
        Some((column, Conversion::between(self.type_of(column)?, value)?))
    }
}

/// Like [`keeps_value`], but includes the casts of types that use the operators of another, which change only the text form.
fn keeps_key(expr: &Expr) -> bool {
    let borrows_operators =
        |from: SqlType, to| (from, to) == (SqlType::CIDR, SqlType::INET) || from.is_reg() && to == SqlType::OID;
    keeps_value(expr) || matches!(expr, Expr::Cast { arg, ty, .. } if borrows_operators(arg.ty().base(), ty.base()))
}

/// Strips casts that change neither the value nor its order.
pub fn without_widening(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast { arg, .. } | Expr::Collate { arg, .. } if keeps_key(expr) => without_widening(arg),
        other => other,
    }
}

/// The column that an expression is, perhaps as a value of a wider type.
pub fn plain_column(expr: &Expr) -> Option<usize> {
    if let Expr::Column { index, .. } = without_widening(expr) { Some(*index) } else { None }
}

/// Whether a value of type `from` is converted to `to` when the two are compared.
pub fn is_later_datetime(from: SqlType, to: SqlType) -> bool {
    matches!(
        (from, to),
        (SqlType::DATE, SqlType::TIMESTAMP | SqlType::TIMESTAMPTZ) | (SqlType::TIMESTAMP, SqlType::TIMESTAMPTZ)
    )
}

/// A call of a function of an `inet`, whose result is taken as one.
fn inet_call(name: &str, args: Vec<Expr>) -> Option<Expr> {
    let entry = functions::by_name(name).iter().find(|entry| entry.args.first() == Some(&SqlType::INET.oid))?;
    Some(Expr::Call { function: entry.id, args, ty: SqlType::INET })
}

fn is(value: bool) -> SargKind {
    SargKind::Match(KeyMatch::Value(boolean(value)))
}

/// Whether one evaluation serves for all rows of a scan.
pub fn is_scan_constant(expr: &Expr) -> bool {
    is_row_free(expr) && !is_volatile(expr)
}

/// The terms of a simplified condition.
pub fn conditions_of(filter: &Expr) -> &[Expr] {
    match filter {
        Expr::And(list) => list,
        single => std::slice::from_ref(single),
    }
}
