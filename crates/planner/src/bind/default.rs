//! Entry points for expressions in text form, which callers are moving away from.

use catalog::{Catalog, ColumnDescriptor, SearchPath, SqlResult, Table};
use expr::casts::CastContext;
use expr::{Expr, SqlType};

use super::{Binder, Definition, Environment, bind_definition, bind_type};

pub fn resolve_type(name: &syntax::ast::TypeName, source: &str) -> SqlResult<SqlType> {
    let path = SearchPath::empty(expr::Oid(0));
    bind_type(name, Environment::new(&Catalog::default(), &path, source))
}

pub fn bind_column_default(catalog: &Catalog, path: &SearchPath, column: &ColumnDescriptor) -> SqlResult<Option<Expr>> {
    super::column_default(catalog, path, column).map(Some)
}

pub fn bind_over_row(
    catalog: &Catalog,
    path: &SearchPath,
    table: &Table,
    text: &str,
    ty: Option<SqlType>,
) -> SqlResult<Expr> {
    let environment = Environment::new(catalog, path, text);
    let expr = bind_definition(&syntax::parse_expression(text)?, Definition::Transform(table), environment);
    let expr = expr.map_err(|error| error.at(None))?;
    match ty {
        Some(ty) => Binder::new(environment).coerce(expr, ty, CastContext::Assignment, 0),
        None => Ok(expr),
    }
}
