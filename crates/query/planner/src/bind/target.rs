//! Select lists and RETURNING: their expressions and column names, and the references to them in ORDER BY and GROUP BY.

use functions::Expr;
use types::Oid;

use super::Binder;
use super::pending::same_value;
use super::placeholder::Placeholder;
use super::scope::Clause;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ExprKind, column_name};

/// PostgreSQL's limit (MaxTupleAttributeNumber).
const COLUMNS_MAX: usize = 1664;

#[derive(Clone, Debug)]
pub(super) struct BoundTarget {
    pub name: String,
    pub expr: Expr,
    pub origin: Option<(Oid, i16)>,
    /// The position of its first character.
    pub at: ast::At,
}

impl Binder<'_> {
    pub(super) fn targets(&mut self, targets: &[ast::Target]) -> SqlResult<Vec<BoundTarget>> {
        let mut out = Vec::with_capacity(targets.len());
        for target in targets {
            let at = target.expr.at;
            match &target.expr.kind {
                ExprKind::Star(qualifier) => {
                    let columns = self.star(qualifier, at)?;
                    out.extend(columns.into_iter().map(|(name, expr, origin)| BoundTarget { name, expr, origin, at }));
                }
                ExprKind::FieldStar(arg) => {
                    for (name, expr) in self.all_fields(arg, at)? {
                        out.push(BoundTarget { name, expr, origin: None, at });
                    }
                }
                kind => {
                    let expr = self.expr(&target.expr)?;
                    let name = match &target.alias {
                        Some(alias) => alias.text.clone(),
                        None => self.output_name(kind, &expr),
                    };
                    let origin = self.origin_of(&expr);
                    out.push(BoundTarget { name, expr, origin, at: target.expr.start() });
                }
            }
        }
        if out.len() > COLUMNS_MAX {
            let message = format!("target lists can have at most {COLUMNS_MAX} entries");
            return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, message));
        }
        Ok(out)
    }

    /// The name of a column without an alias. That of a subquery may come from a `*`, so it is taken from the plan.
    fn output_name(&mut self, written: &ExprKind, bound: &Expr) -> String {
        if let (ExprKind::Subquery(_), Expr::Column { index, .. }) = (written, bound)
            && let Some(Placeholder::Subquery(number)) = Placeholder::of(*index)
        {
            return self.level().pending.subqueries[number].inner.result_fields()[0].name.clone();
        }
        column_name(written).unwrap_or_else(|| "?column?".to_owned())
    }

    /// The table column that an expression of the current level is, if it is one.
    pub(super) fn origin_of(&self, expr: &Expr) -> Option<(Oid, i16)> {
        let Expr::Column { index, .. } = expr else { return None };
        self.scopes.levels.last()?.scope.column_by_id(*index)?.origin
    }

    /// Binds an item of ORDER BY, DISTINCT ON or GROUP BY, and finds the select list entry that it refers to or
    /// repeats. An entry of unknown type becomes text.
    pub(super) fn clause_item(
        &mut self,
        written: &ast::Expr,
        targets: &mut [BoundTarget],
        clause: Clause,
    ) -> SqlResult<(Expr, Option<usize>)> {
        let position = match self.target_reference(written, targets, clause)? {
            Some(position) => position,
            None => {
                let bound = self.in_clause(clause, |binder| binder.expr(written))?;
                let subqueries = &self.level().pending.subqueries;
                match targets.iter().position(|target| same_value(&bound, &target.expr, subqueries)) {
                    Some(position) => position,
                    None => return Ok((self.settle(bound, written.at)?, None)),
                }
            }
        };
        let target = &mut targets[position];
        target.expr = self.settle(target.expr.clone(), target.at)?;
        Ok((target.expr.clone(), Some(position)))
    }

    /// The select list entry that an ordinal or an unqualified name refers to. In GROUP BY, a column of FROM takes
    /// precedence.
    pub(super) fn target_reference(
        &mut self,
        written: &ast::Expr,
        targets: &[BoundTarget],
        clause: Clause,
    ) -> SqlResult<Option<usize>> {
        let prefers_input = clause == Clause::GroupBy;
        let clause = clause.name();
        match &written.kind {
            ExprKind::Number(digits) if let Ok(number) = digits.parse::<i32>() => match usize::try_from(number) {
                Ok(number) if (1..=targets.len()).contains(&number) => Ok(Some(number - 1)),
                _ => Err(self.error_at(
                    written.at,
                    sqlstate::INVALID_COLUMN_REFERENCE,
                    format!("{clause} position {number} is not in select list"),
                )),
            },
            ExprKind::Number(_) | ExprKind::Text(_) | ExprKind::Bool(_) | ExprKind::Null => {
                Err(self.error_at(written.at, sqlstate::SYNTAX_ERROR, format!("non-integer constant in {clause}")))
            }
            ExprKind::Column(names) => {
                let [name] = &names[..] else { return Ok(None) };
                if prefers_input
                    && self.level().scope.visible.iter().any(|column| !column.hidden && column.name == name.text)
                {
                    return Ok(None);
                }
                let mut named = targets.iter().enumerate().filter(|(_, target)| target.name == name.text);
                let Some((position, first)) = named.next() else { return Ok(None) };
                let equal_values = &self.findings.equal_values;
                let others: Vec<_> =
                    named.filter(|(_, other)| !equal_values.matches(&other.expr, &first.expr)).collect();
                let subqueries = &self.level().pending.subqueries;
                if others.iter().any(|(_, other)| !same_value(&other.expr, &first.expr, subqueries)) {
                    return Err(self.error_at(
                        written.at,
                        sqlstate::AMBIGUOUS_COLUMN,
                        format!("{clause} \"{name}\" is ambiguous"),
                    ));
                }
                Ok(Some(position))
            }
            _ => Ok(None),
        }
    }
}
