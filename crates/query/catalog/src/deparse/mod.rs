//! Stored expressions, queries and object names as SQL text, in the spelling of PostgreSQL's `ruleutils.c`.

mod constant;
mod expression;
mod names;
mod partition;
mod query;
mod relation;
mod routine;
mod sharing;
mod sql_json;
mod statistics;

use std::sync::LazyLock;

use functions::Expr;
use types::{Oid, Settings};

use self::expression::{Columns, ExprWriter};
pub use self::relation::action_keywords;
use crate::descriptor::{ColumnDescriptor, StoredExpr, TableDescriptor};
use crate::snapshot::{Catalog, CatalogDefinitions, SearchPath};

/// Prints with the current names of objects, qualified where the search path would not find them.
#[derive(Clone, Copy)]
pub struct Deparser<'a> {
    pub catalog: &'a Catalog,
    pub path: &'a SearchPath,
    /// Only the necessary parentheses are printed.
    pub pretty: bool,
    settings: &'a Settings,
    /// The routine whose body is printed.
    body_of: Option<Oid>,
}

impl<'a> Deparser<'a> {
    pub fn new(catalog: &'a Catalog, path: &'a SearchPath) -> Deparser<'a> {
        static DEFAULT: LazyLock<Settings> = LazyLock::new(Settings::default);
        Deparser { catalog, path, pretty: false, settings: &DEFAULT, body_of: None }
    }

    pub fn pretty(self, pretty: bool) -> Deparser<'a> {
        Deparser { pretty, ..self }
    }

    /// Prints constants under a session's time zone and date style.
    pub fn with_settings(self, settings: &'a Settings) -> Deparser<'a> {
        Deparser { settings, ..self }
    }

    /// An expression over the columns of a table (`pg_get_expr`).
    pub fn expression(self, expr: &StoredExpr, table: &TableDescriptor) -> String {
        self.print(expr, Columns::Table(table))
    }

    /// An expression without columns, or a domain's condition.
    pub fn value_expression(self, expr: &StoredExpr) -> String {
        self.print(expr, Columns::Value)
    }

    /// The default of a column, domain or parameter, without the final check that makes it a value of a domain.
    pub fn default_expression(self, expr: &StoredExpr) -> String {
        match expr.tree() {
            Some(Expr::CheckDomain { arg, .. }) => ExprWriter::print(self, Columns::Value, arg),
            _ => self.value_expression(expr),
        }
    }

    /// The expression of a generated column. Its conversion to the column's domain is left out, because a written cast would
    /// truncate the values that the column refuses.
    pub fn generation_expression(self, column: &ColumnDescriptor, table: &TableDescriptor) -> Option<String> {
        let expr = column.generated.as_ref()?;
        Some(match expr.tree() {
            Some(Expr::CheckDomain { arg, .. }) if column.domain.is_some() => {
                ExprWriter::print(self, Columns::Table(table), arg)
            }
            _ => self.expression(expr, table),
        })
    }

    /// A trigger's WHEN condition.
    pub fn trigger_condition(self, expr: &StoredExpr, table: &TableDescriptor) -> String {
        self.print(expr, Columns::Trigger(table))
    }

    /// A key expression of an index or partition key, in parentheses unless it is a function call.
    pub fn key_expression(self, expr: &StoredExpr, table: &TableDescriptor) -> String {
        let text = self.expression(expr, table);
        if expr.tree().is_some_and(expression::looks_like_function) { text } else { format!("({text})") }
    }

    fn print(self, expr: &StoredExpr, columns: Columns<'_>) -> String {
        match expr.tree() {
            Some(tree) => ExprWriter::print(self, columns, tree),
            None => expr.text().unwrap_or_default().to_owned(),
        }
    }

    fn definitions(self) -> CatalogDefinitions<'a> {
        self.catalog.definitions(self.path)
    }
}
