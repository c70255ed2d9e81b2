//! LIMIT and OFFSET, which are evaluated before the first row is read.

use functions::{Expr, SortKey};
use types::SqlType;
use types::casts::CastContext;

use super::Binder;
use super::scope::{Clause, Scope};
use super::select::Around;
use super::subquery::PendingSubquery;
use super::upfront::Upfront;
use crate::plan::{Node, Plan};
use sqlstate::{SqlError, SqlResult};
use syntax::ast;

impl Binder<'_> {
    /// If `of_select` is set, the innermost level is the limited SELECT, whose columns the counts must not use.
    pub(super) fn limited(
        &mut self,
        plan: Plan,
        around: &Around<'_>,
        keys: &[SortKey],
        of_select: bool,
    ) -> SqlResult<Plan> {
        let own = of_select.then(|| self.scopes.levels.len() - 1);
        let (mut limit, of_limit) = self.row_count(around.limit, Clause::Limit, own)?;
        let (mut offset, of_offset) = self.row_count(around.offset, Clause::Offset, own)?;
        if limit.is_none() && offset.is_none() {
            return Ok(plan);
        }
        if let (Some(offset), Some(written)) = (&mut offset, around.offset) {
            self.lift_offset(offset, written, own.unwrap_or(self.scopes.levels.len()));
        }
        if around.with_ties && keys.is_empty() {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "WITH TIES cannot be specified without ORDER BY clause"));
        }
        let with_ties = around.with_ties.then(|| keys.to_vec());
        let mut upfront = Upfront::default();
        for (count, subqueries) in [(&mut limit, &of_limit), (&mut offset, &of_offset)] {
            count.iter_mut().for_each(|count| self.compute_upfront(count, subqueries, &mut upfront));
        }
        Ok(upfront.around(Plan::passing(Node::Limit { input: Box::new(plan), limit, offset, with_ties, exact: None })))
    }

    /// Binds a count, and returns it with its subqueries.
    fn row_count(
        &mut self,
        written: Option<&ast::Expr>,
        clause: Clause,
        own: Option<usize>,
    ) -> SqlResult<(Option<Expr>, Vec<PendingSubquery>)> {
        let Some(written) = written else { return Ok((None, Vec::new())) };
        let outside = own.map(|own| {
            self.scopes.levels[own].clause = clause;
            std::mem::take(&mut self.scopes.levels[own].bindings)
        });
        let (bound, level) = self.in_level(Scope::default(), clause, |binder| binder.expr(written))?;
        if let (Some(own), Some(outside)) = (own, outside) {
            let asked_for = std::mem::replace(&mut self.scopes.levels[own].bindings, outside);
            if !asked_for.is_empty() {
                let message = format!("argument of {} must not contain variables", clause.name());
                return Err(self.error_at(written.at, sqlstate::INVALID_COLUMN_REFERENCE, message));
            }
        }
        match self.try_coerce(bound, SqlType::INT8, CastContext::Assignment, written.at)? {
            Ok(count) => Ok((Some(count), level.pending.subqueries)),
            Err(other) => {
                let ty = self.type_text(other.ty());
                let message = format!("argument of {} must be type bigint, not type {ty}", clause.name());
                Err(self.error_at(written.at, sqlstate::DATATYPE_MISMATCH, message))
            }
        }
    }
}
