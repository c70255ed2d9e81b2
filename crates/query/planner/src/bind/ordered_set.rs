//! Ordered-set and hypothetical-set aggregates: `f(direct arguments) WITHIN GROUP (ORDER BY …)`.

use functions::{Aggregate, Expr, Function, SortKey};
use sqlstate::SqlResult;
use syntax::ast;
use types::casts::CastContext;
use types::{AggregateKind, Datum, SqlType, aggregates};

use super::aggregate::guard_subqueries;
use super::lookup::QualifiedName;
use super::ordering::converted_citext;
use super::row::anonymous_row;
use super::scope::Clause;
use super::{Binder, literal};

/// `pg_aggregate.aggkind` of an ordered-set and of a hypothetical-set aggregate.
const ORDERED: char = 'o';
const HYPOTHETICAL: char = 'h';

/// Whether the function is an aggregate that needs WITHIN GROUP.
pub(super) fn is_ordered_set(function: &Function) -> bool {
    matches!(aggregate_kind(function), Some(ORDERED | HYPOTHETICAL))
}

fn aggregate_kind(function: &Function) -> Option<char> {
    aggregates::by_kind(AggregateKind(function.id().0)).map(|entry| entry.kind)
}

impl Binder<'_> {
    pub(super) fn ordered_set(
        &mut self,
        call: &ast::Call,
        name: QualifiedName<'_>,
        overloads: &[Function],
        at: ast::At,
    ) -> SqlResult<Expr> {
        // A stored query was checked when it was defined.
        if call.distinct && !self.is_stored() {
            return Err(self.error_at(at, sqlstate::SYNTAX_ERROR, "cannot use DISTINCT with WITHIN GROUP"));
        }
        if let Some(at) = call.replaced_order.filter(|_| !self.is_stored()) {
            let message = "cannot use multiple ORDER BY clauses with WITHIN GROUP";
            return Err(self.error_at(at, sqlstate::SYNTAX_ERROR, message));
        }
        let known_slots = self.known_slots();
        let (direct, mut keys) = self.in_clause(Clause::AggregateArguments, |binder| {
            Ok((binder.exprs(&call.args)?, binder.sort_keys(&call.order_by)?))
        })?;
        let sorts_citext_as_text = keys.iter().zip(&call.order_by).any(|(key, item)| {
            matches!(item.direction, ast::Direction::Using(..)) && converted_citext(&key.expr).is_some()
        });
        let filter = self.aggregate_filter(call)?;
        guard_subqueries(keys.iter_mut().map(|key| &mut key.expr), filter.as_ref());
        let args: Vec<Expr> = direct.iter().chain(keys.iter().map(|key| &key.expr)).cloned().collect();
        let found = self.resolve_call(call, name, overloads, &args, at)?;
        if !is_ordered_set(&found.function) {
            let message = format!("{} is not an ordered-set aggregate, so it cannot have WITHIN GROUP", name.name);
            return Err(self.error_at(at, sqlstate::WRONG_OBJECT_TYPE, message));
        }
        self.record_function(&found.function, at);
        let is_hypothetical = aggregate_kind(&found.function) == Some(HYPOTHETICAL);
        let sorted = if is_hypothetical { direct.len() } else { 1 };
        if keys.len() != sorted {
            let message = format!("function {}({}) does not exist", name.name, self.type_list(&args));
            return Err(self.error_at(at, sqlstate::UNDEFINED_FUNCTION, message));
        }
        self.level().pending.direct_arguments.extend(direct.iter().cloned());
        if is_hypothetical {
            return self.hypothetical(found.function.name(), direct, keys, filter, at);
        }
        let call = self.function_call(found, args, at)?;
        keys[0].expr = call.args[direct.len()].clone();
        let aggregate = Aggregate { filter, order_by: keys, ..self.plain_aggregate(call, at)? };
        let result = self.add_aggregate(aggregate, &known_slots, at)?;
        if !sorts_citext_as_text {
            return Ok(result);
        }
        // The result is one of the sorted values, or an array of them.
        let ty = result.ty().element().and(SqlType::CITEXT.array()).unwrap_or(SqlType::CITEXT);
        self.coerce(result, ty, CastContext::Assignment, at)
    }

    /// Computes the rank of a hypothetical row by counting the rows that sort before it.
    fn hypothetical(
        &mut self,
        name: &str,
        row: Vec<Expr>,
        keys: Vec<SortKey>,
        filter: Option<Expr>,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let counted = anonymous_row(keys.iter().map(|key| key.expr.clone()).collect());
        // Only cume_dist counts the hypothetical row's peers.
        let mut before = literal::boolean(name == "cume_dist");
        for (key, value) in keys.iter().zip(row).rev() {
            let (pair, _) = self.unify(vec![(key.expr.clone(), at), (value, at)], "WITHIN GROUP")?;
            let is_tie = self.distinct_pair(pair[0].clone(), pair[1].clone(), true, at)?;
            before = Expr::Or(vec![self.sorts_before(key, &pair[0], &pair[1], at)?, Expr::And(vec![is_tie, before])]);
        }
        let count = |binder: &mut Self, filter: Option<Expr>, distinct: bool| {
            let call = binder.builtin_call("count", vec![counted.clone()], at)?;
            let aggregate = Aggregate { filter, distinct, ..binder.plain_aggregate(call, at)? };
            binder.add_aggregate(aggregate, &binder.known_slots(), at)
        };
        let before = Expr::And(filter.iter().cloned().chain([before]).collect());
        let before = count(self, Some(before), name == "dense_rank")?;
        let one = Expr::Const { value: Datum::Int8(1), ty: SqlType::INT8 };
        let (dividend, divisor) = match name {
            "percent_rank" => {
                let args = vec![count(self, filter, false)?, one];
                (before, Expr::Extreme { args, greatest: true, ty: SqlType::INT8 })
            }
            "cume_dist" => {
                let all = count(self, filter, false)?;
                (self.binary("+", before, one.clone(), at)?, self.binary("+", all, one, at)?)
            }
            _ => return self.binary("+", before, one, at),
        };
        let dividend = self.coerce(dividend, SqlType::FLOAT8, CastContext::Implicit, at)?;
        self.binary("/", dividend, divisor, at)
    }

    /// True if `a` sorts before `b` in the order of `key`; otherwise false or NULL.
    fn sorts_before(&mut self, key: &SortKey, a: &Expr, b: &Expr, at: ast::At) -> SqlResult<Expr> {
        let by_value = self.binary(if key.descending { ">" } else { "<" }, a.clone(), b.clone(), at)?;
        let by_null = vec![
            self.is_null_value(a.clone(), !key.nulls_first, at)?,
            self.is_null_value(b.clone(), key.nulls_first, at)?,
        ];
        Ok(Expr::Or(vec![by_value, Expr::And(by_null)]))
    }
}
