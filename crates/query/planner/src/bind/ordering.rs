//! Sort keys, and the operators that `ORDER BY … USING` may name.

use catalog::Referent;
use functions::resolve::OperatorMatch;
use functions::{Expr, Operator, SortKey};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Direction, OrderItem};
use types::operators::{self, OperatorEntry};
use types::{CastMethod, Collation, SqlType};

use super::Binder;
use super::collation::under_collation;
use super::pending::same_value;

impl Binder<'_> {
    /// Sort keys that are plain expressions (in aggregates and windows).
    pub(super) fn sort_keys(&mut self, items: &[OrderItem]) -> SqlResult<Vec<SortKey>> {
        items
            .iter()
            .map(|item| {
                let bound = self.expr(&item.expr)?;
                let bound = self.settle(bound, item.expr.at)?;
                self.sort_key(item, bound)
            })
            .collect()
    }

    pub(super) fn sort_key(&mut self, item: &OrderItem, expr: Expr) -> SqlResult<SortKey> {
        let (expr, descending) = match &item.direction {
            Direction::Default | Direction::Ascending => (expr, false),
            Direction::Descending => (expr, true),
            Direction::Using(operator, at) => self.sorted_using(expr, operator, *at)?,
        };
        self.require_ordering(expr.ty(), item.expr.at)?;
        Ok(SortKey { expr, descending, nulls_first: item.nulls_first.unwrap_or(descending) })
    }

    /// Fails if a `citext` value that `keys` sort as `text` is among the `grouped` ones. PostgreSQL then also groups it as
    /// `text`, because it takes the equality that belongs to the ordering operator.
    pub(super) fn check_grouped_order<'e>(
        &mut self,
        items: &[OrderItem],
        keys: impl Iterator<Item = &'e SortKey>,
        grouped: impl Iterator<Item = &'e Expr> + Clone,
    ) -> SqlResult<()> {
        for (item, key) in items.iter().zip(keys) {
            let Direction::Using(_, at) = &item.direction else { continue };
            let Some(value) = converted_citext(&key.expr) else { continue };
            let subqueries = &self.level().pending.subqueries;
            if grouped.clone().any(|expr| same_value(expr, value, subqueries)) {
                let message = "grouping citext values by an ordering operator of type text is not supported";
                let error = self.error_at(*at, sqlstate::FEATURE_NOT_SUPPORTED, message);
                return Err(error.with_hint("Cast the values to text."));
            }
        }
        Ok(())
    }

    /// The value whose default order is that of the operator, and whether that order is descending.
    fn sorted_using(&mut self, mut expr: Expr, written: &ast::OperatorName, at: ast::At) -> SqlResult<(Expr, bool)> {
        let symbol = written.symbol.as_str();
        let descending = match symbol {
            "<" | "~<~" | "#<#" => false,
            ">" | "~>~" | "#>#" => true,
            "*<" | "*>" => {
                let message = format!("ordering rows by their binary images with {symbol} is not supported");
                return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            _ => return Err(self.not_an_ordering(symbol, at)),
        };
        if let Some(entry) = self.ordering_operator(&expr, written, at)? {
            self.record_operator(&Operator::from(entry), at);
            // Of the types that an operator of another type accepts, only citext has an order of its own.
            if expr.ty().oid == SqlType::CITEXT.oid && entry.extension.is_none() {
                self.record(at, None, || Referent::Operator(entry.oid));
                expr = self.implicit(expr, SqlType::TEXT, at)?;
            }
        }
        // The pattern operators compare bytes, whatever the collation.
        if symbol.starts_with('~') && self.final_collation(expr.ty()).is_linguistic() {
            expr = under_collation(expr, Collation::C);
        }
        Ok((expr, descending))
    }

    /// Finds the operator. It must be built in, because a user's operator belongs to no operator family. The result is `None`
    /// for a stored query that has recorded no operator, and so uses that of the value's own type.
    fn ordering_operator(
        &self,
        value: &Expr,
        written: &ast::OperatorName,
        at: ast::At,
    ) -> SqlResult<Option<&'static OperatorEntry>> {
        if self.is_stored() {
            let Some(Referent::Operator(oid)) = self.referent(at) else { return Ok(None) };
            return Ok(operators::by_oid(*oid));
        }
        let find = |ty: SqlType| self.find_operator(written.into(), Some(ty), ty, at);
        let built_in = |found: OperatorMatch| operators::by_oid(found.operator.oid);
        // Only a user-defined operator can be declared for a domain.
        let is_user_defined = find(self.declared_type(value)).is_ok_and(|found| built_in(found).is_none());
        if is_user_defined {
            return Err(self.not_an_ordering(&written.symbol, at));
        }
        built_in(find(value.ty())?).map(Some).ok_or_else(|| self.not_an_ordering(&written.symbol, at))
    }

    fn not_an_ordering(&self, symbol: &str, at: ast::At) -> SqlError {
        let message = format!("operator {symbol} is not a valid ordering operator");
        let hint = "Ordering operators must be \"<\" or \">\" members of btree operator families.";
        self.error_at(at, sqlstate::WRONG_OBJECT_TYPE, message).with_hint(hint)
    }
}

/// The value of a key that a pattern operator sorts by its bytes, if that key has the same duplicates as the value.
pub(super) fn sorted_by_bytes<'e>(item: &OrderItem, key: &'e Expr) -> Option<&'e Expr> {
    let Direction::Using(operator, _) = &item.direction else { return None };
    let Expr::Cast { arg, method: CastMethod::Relabel, ty, explicit: false } = key else { return None };
    let own = arg.ty();
    let has_same_duplicates = own.collation.is_deterministic() && own.with_collation(Collation::C) == *ty;
    (operator.symbol.starts_with('~') && has_same_duplicates).then_some(&**arg)
}

/// The `citext` value that a sort key converts implicitly to another type.
pub(super) fn converted_citext(key: &Expr) -> Option<&Expr> {
    match key {
        Expr::Cast { ty, .. } if ty.oid == SqlType::CITEXT.oid => None,
        Expr::Cast { arg, explicit: false, .. } if arg.ty().oid == SqlType::CITEXT.oid => Some(arg.as_ref()),
        Expr::Cast { arg, explicit: false, .. } => converted_citext(arg),
        _ => None,
    }
}
