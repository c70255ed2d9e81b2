//! JSON_TABLE. A set-returning function yields the items of the row paths, and each column is a query function over one of them.

use std::collections::BTreeSet;

use catalog::sql_json::form_of;
use functions::Expr;
use functions::sql_json::TABLE_ROWS;
use sqlstate::SqlResult;
use syntax::ast::{self, At, ExprKind, JsonClauses, JsonColumn};
use types::{Datum, EvalContext, Jsonb, SqlType};

use super::json_query::PathOperands;
use super::{Binder, literal};
use crate::plan::{Callee, SetCall, deeper};

/// PostgreSQL's limit for a function in FROM.
const COLUMNS_MAX: usize = 1664;

/// The paths and columns that have been found so far. The columns of a path come before those of its nested paths.
#[derive(Default)]
struct Layout<'s> {
    /// The parent's number and the path, for each path in turn.
    paths: Vec<Expr>,
    /// Each column with the position of its path's item.
    columns: Vec<(usize, &'s JsonColumn)>,
    names: BTreeSet<&'s str>,
}

impl Binder<'_> {
    /// The call, and the name and value of each column over the columns of that call.
    pub(super) fn json_table(
        &mut self,
        call: &ast::Call,
        clauses: &JsonClauses,
        at: At,
    ) -> SqlResult<(SetCall, Vec<(String, Expr)>)> {
        if !matches!(call.args[1].kind, ExprKind::Text(_)) {
            let message = "only string constants are supported in JSON_TABLE path specification";
            return Err(self.error_at(call.args[1].at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let form = form_of(clauses);
        self.check_behaviors(form, at)?;
        let PathOperands { document, path, variables, .. } = self.path_operands(call, clauses)?;
        let mut layout = Layout::default();
        layout.names.extend(clauses.path_name.as_ref().map(ast::Name::as_str));
        self.lay_out(-1, path, &clauses.columns, &mut layout)?;
        if layout.columns.len() > COLUMNS_MAX {
            return Err(self.error_at(
                at,
                sqlstate::TOO_MANY_COLUMNS,
                format!("functions in FROM can return at most {COLUMNS_MAX} columns"),
            ));
        }

        let count = layout.paths.len() / 2;
        let (mut types, mut passed) = ([SqlType::JSONB, SqlType::INT4].repeat(count), Vec::new());
        for pair in variables.chunks_exact(2) {
            passed.extend([pair[0].clone(), Expr::Column { index: types.len(), ty: pair[1].ty() }]);
            types.push(pair[1].ty());
        }
        let mut columns = Vec::new();
        for (index, column) in layout.columns {
            match column {
                JsonColumn::Ordinality(name) => {
                    columns.push((name.text.clone(), Expr::Column { index: index + 1, ty: SqlType::INT4 }))
                }
                JsonColumn::Value { name, path, clauses } => {
                    let path = path.as_ref().map_or_else(|| member_path(name.as_str()), |path| self.json_path(path))?;
                    let operands = PathOperands {
                        document: Expr::Column { index, ty: SqlType::JSONB },
                        path,
                        variables: passed.clone(),
                        column: Some(name.as_str()),
                    };
                    let value = self.path_function(operands, clauses, name.at)?;
                    columns.push((name.text.clone(), null_without_item(value, index)));
                }
                JsonColumn::Nested { .. } => {}
            }
        }
        let args = [form.constant(), document, literal::integer(count as i32)]
            .into_iter()
            .chain(layout.paths)
            .chain(variables);
        Ok((SetCall { function: Callee::Builtin(TABLE_ROWS), args: args.collect(), columns: types }, columns))
    }

    fn lay_out<'s>(
        &mut self,
        parent: i32,
        path: Expr,
        columns: &'s [JsonColumn],
        layout: &mut Layout<'s>,
    ) -> SqlResult<()> {
        let (position, mut has_ordinality) = (layout.paths.len(), false);
        layout.paths.extend([literal::integer(parent), path]);
        layout.columns.extend(columns.iter().map(|column| (position, column)));
        for column in columns {
            let name = match column {
                JsonColumn::Ordinality(name) if std::mem::replace(&mut has_ordinality, true) => {
                    return Err(self.error_at(
                        name.at,
                        sqlstate::SYNTAX_ERROR,
                        "only one FOR ORDINALITY column is allowed",
                    ));
                }
                JsonColumn::Ordinality(name) | JsonColumn::Value { name, .. } => Some(name),
                JsonColumn::Nested { path, name, columns } => {
                    let path = self.json_path(path)?;
                    deeper(|| self.lay_out((position / 2) as i32, path, columns, layout))?;
                    name.as_ref()
                }
            };
            if let Some(name) = name
                && !layout.names.insert(name.as_str())
            {
                return Err(self.error_at(
                    name.at,
                    sqlstate::DUPLICATE_ALIAS,
                    format!("duplicate JSON_TABLE column or path name: {name}"),
                ));
            }
        }
        Ok(())
    }
}

/// The columns of a nested path that has no item in a row are NULL, as in an outer join, even if their domain forbids that.
fn null_without_item(value: Expr, index: usize) -> Expr {
    if index == 0 || !matches!(&value, Expr::CheckDomain { domain, .. } if domain.not_null) {
        return value;
    }
    let has_item = Expr::IsNull { arg: Box::new(Expr::Column { index, ty: SqlType::JSONB }), negated: true };
    Expr::Case { ty: value.ty(), whens: vec![(has_item, value)], otherwise: None }
}

/// `$."name"`
fn member_path(name: &str) -> SqlResult<Expr> {
    let (text, ty) = (format!("$.{}", Jsonb::String(name.into())), SqlType::JSONPATH);
    Ok(Expr::Const { value: Datum::parse(&text, ty, &EvalContext::detached())?, ty })
}
