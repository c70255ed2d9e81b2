//! The SEARCH and CYCLE clauses of a recursive CTE.
//!
//! Each clause adds columns to the CTE. The recursive term passes on their values from the working table, and a
//! projection above it extends them by the new row, as PostgreSQL's `rewriteSearchAndCycle` does.

use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ExprKind, QueryBody, TableRef};
use types::{Datum, SqlType};

use super::columns::ColumnIds;
use super::phase::new_field;
use super::row::{anonymous_row, field_of};
use super::scope::{Clause, Scope};
use super::{Binder, literal};
use crate::plan::expression::substitute;
use crate::plan::{Field, Plan};

/// The bound clauses of one CTE.
pub(super) struct Traversal {
    search: Option<Search>,
    cycle: Option<Cycle>,
    /// The added columns: the sequence column, then the cycle mark and the path.
    pub fields: Vec<Field>,
}

struct Search {
    breadth_first: bool,
    /// Positions among the CTE's own columns.
    keys: Vec<Expr>,
}

struct Cycle {
    keys: Vec<Expr>,
    mark: Expr,
    default: Expr,
    at: ast::At,
}

impl Binder<'_> {
    /// Checks the clauses against `own`, the columns of the non-recursive term.
    pub(super) fn traversal(&mut self, cte: &ast::Cte, own: &[Field]) -> SqlResult<Traversal> {
        let search = match &cte.search {
            Some(search) => Some(Search {
                breadth_first: search.breadth_first,
                keys: self.traversal_keys("search", &search.columns, own, search.at)?,
            }),
            None => None,
        };
        let cycle = cte.cycle.as_ref().map(|cycle| self.cycle(cycle, own)).transpose()?;
        let names = self.added_names(cte, own)?;
        let mut traversal = Traversal { search, cycle, fields: Vec::new() };
        let values = names.into_iter().zip(traversal.initial_values());
        traversal.fields = values.map(|(name, value)| new_field(name.as_str(), value.ty())).collect();
        Ok(traversal)
    }

    fn cycle(&mut self, cycle: &ast::Cycle, own: &[Field]) -> SqlResult<Cycle> {
        let keys = self.traversal_keys("cycle", &cycle.columns, own, cycle.at)?;
        let written = [cycle.mark_value.clone(), cycle.mark_default.clone()];
        let ((mut values, ty), _) =
            self.in_level(Scope::default(), Clause::SelectList, |binder| binder.unified(&written, "CYCLE"))?;
        self.require_equality(ty, cycle.at)?;
        Ok(Cycle { keys, default: values.remove(1), mark: values.remove(0), at: cycle.at })
    }

    fn traversal_keys(&self, clause: &str, names: &[ast::Name], own: &[Field], at: ast::At) -> SqlResult<Vec<Expr>> {
        let key = |(position, name): (usize, &ast::Name)| {
            if names[..position].contains(name) {
                let message = format!("{clause} column \"{name}\" specified more than once");
                return Err(self.error_at(at, sqlstate::DUPLICATE_COLUMN, message));
            }
            let index = own.iter().position(|field| field.name == name.text).ok_or_else(|| {
                let message = format!("{clause} column \"{name}\" not in WITH query column list");
                self.error_at(at, sqlstate::SYNTAX_ERROR, message)
            })?;
            Ok(Expr::Column { index, ty: own[index].ty })
        };
        names.iter().enumerate().map(key).collect()
    }

    /// The names of the added columns, which must differ from each other and from the CTE's own.
    fn added_names<'c>(&self, cte: &'c ast::Cte, own: &[Field]) -> SqlResult<Vec<&'c ast::Name>> {
        let mut added = Vec::new();
        added.extend(cte.search.iter().map(|search| ("search sequence", &search.sequence_column, search.at)));
        for cycle in cte.cycle.iter() {
            added.extend([("cycle mark", &cycle.mark_column, cycle.at), ("cycle path", &cycle.path_column, cycle.at)]);
        }
        for (position, (kind, name, at)) in added.iter().enumerate() {
            if own.iter().any(|field| field.name == name.text) {
                let message = format!("{kind} column name \"{name}\" already used in WITH query column list");
                return Err(self.error_at(*at, sqlstate::SYNTAX_ERROR, message));
            }
            if let Some((other, _, at)) = added[..position].iter().find(|(_, other, _)| other == name) {
                let message = format!("{other} column name and {kind} column name are the same");
                return Err(self.error_at(*at, sqlstate::SYNTAX_ERROR, message));
            }
        }
        Ok(added.into_iter().map(|(_, name, _)| name).collect())
    }

    /// Computes the added columns for the rows of the recursive term, which ends with their previous values. A row that
    /// follows a cycle is dropped.
    pub(super) fn extend_traversal(&mut self, traversal: &Traversal, mut step: Plan) -> SqlResult<Plan> {
        let mut exprs = step.row_exprs();
        let mut previous = exprs.split_off(exprs.len() - traversal.fields.len()).into_iter();
        if let Some(search) = &traversal.search
            && let Some(sequence) = previous.next()
        {
            let keys = over_row(search.keys.clone(), &exprs);
            exprs.push(if search.breadth_first {
                let depth = self.binary("+", field_of(&sequence, 0, SqlType::INT8), literal::integer(1), 0)?;
                depth_and_keys(depth, &keys)
            } else {
                self.catalog_function("array_cat", vec![sequence, path_of(&keys)], 0)?
            });
        }
        if let (Some(cycle), Some(mark), Some(path)) = (&traversal.cycle, previous.next(), previous.next()) {
            let keys = over_row(cycle.keys.clone(), &exprs);
            step = step.filtered([self.binary("<>", mark, cycle.mark.clone(), cycle.at)?]);
            let seen = self.any_array("=", anonymous_row(keys.clone()), path.clone(), false, cycle.at)?;
            let (whens, otherwise) = (vec![(seen, cycle.mark.clone())], Some(Box::new(cycle.default.clone())));
            exprs.push(Expr::Case { whens, otherwise, ty: cycle.mark.ty() });
            exprs.push(self.catalog_function("array_cat", vec![path, path_of(&keys)], cycle.at)?);
        }
        Ok(self.ids.project(step, exprs))
    }
}

impl Traversal {
    fn initial_values(&self) -> Vec<Expr> {
        let sequence = self.search.iter().map(|search| match search.breadth_first {
            true => depth_and_keys(Expr::Const { value: Datum::Int8(0), ty: SqlType::INT8 }, &search.keys),
            false => path_of(&search.keys),
        });
        sequence.chain(self.cycle.iter().flat_map(|cycle| [cycle.default.clone(), path_of(&cycle.keys)])).collect()
    }

    /// Adds the columns to the non-recursive term.
    pub fn start(&self, base: Plan, ids: &ColumnIds) -> Plan {
        let own = base.row_exprs();
        let added = over_row(self.initial_values(), &own);
        let fields = [base.result_fields(), &self.fields[..]].concat();
        ids.project_as(base, [own, added].concat(), fields)
    }

    /// The recursive term of the CTE `name`, with the added columns of the working table appended to its select list.
    pub fn passing_on(&self, name: &ast::Name, term: &ast::Query) -> SqlResult<ast::Query> {
        let mut term = term.clone();
        let QueryBody::Select(select) = &mut term.body else {
            return Err(term_is_no_select("right"));
        };
        let Some(alias) = select.from.iter().find_map(|item| alias_of(name, item)).cloned() else {
            let message = format!(
                "with a SEARCH or CYCLE clause, the recursive reference to WITH query \"{name}\" must be at the top level of its right-hand SELECT"
            );
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        };
        select.targets.extend(self.fields.iter().map(|field| {
            let names = vec![alias.clone(), ast::Name::new(&field.name, alias.at)];
            ast::Target { expr: ast::Expr::new(ExprKind::Column(names), alias.at), alias: None }
        }));
        Ok(term)
    }
}

pub(super) fn term_is_no_select(side: &str) -> SqlError {
    let message = format!("with a SEARCH or CYCLE clause, the {side} side of the UNION must be a SELECT");
    SqlError::new(sqlstate::SYNTAX_ERROR, message)
}

/// The name under which a FROM item, or a part of a join, reads the CTE `cte`.
fn alias_of<'t>(cte: &ast::Name, item: &'t TableRef) -> Option<&'t ast::Name> {
    match item {
        TableRef::Relation { name, alias, .. } if name.schema.is_none() && name.name == *cte => {
            Some(alias.as_ref().map_or(&name.name, |alias| &alias.name))
        }
        TableRef::Join(join) => alias_of(cte, &join.left).or_else(|| alias_of(cte, &join.right)),
        _ => None,
    }
}

/// `ARRAY[ROW(keys)]`
fn path_of(keys: &[Expr]) -> Expr {
    let row = anonymous_row(keys.to_vec());
    Expr::Array { ty: SqlType::RECORD_ARRAY.with_typmod(row.ty().typmod), elements: vec![row] }
}

fn depth_and_keys(depth: Expr, keys: &[Expr]) -> Expr {
    anonymous_row([&[depth], keys].concat())
}

/// Replaces positions by the columns of `row`.
fn over_row(mut exprs: Vec<Expr>, row: &[Expr]) -> Vec<Expr> {
    exprs.iter_mut().for_each(|expr| substitute(expr, row));
    exprs
}
