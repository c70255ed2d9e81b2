//! Fits the stored query of a feed to the columns that its table has under one version of the catalog.
//!
//! The query was bound under one version, and also applies to earlier ones if the feed was behind at that time.

use catalog::{Catalog, ColumnDescriptor, ColumnId, Deparser, ObjectId, SearchPath, StoredExpr, Table};
use functions::{Expr, Volatility};
use planner::bind::{Definition, Environment, bind_definition, coerce_definition};
use sqlstate::{SqlError, SqlResult};
use types::casts::CastContext;
use types::{Oid, SqlType};

use super::definition::{FeedTable, corrupt};
use super::row_types::stored_column;
use super::version::TableVersion;
use crate::stream::TextStyle;

/// The select list and the filter, over the columns that the table has.
#[derive(Default)]
pub(super) struct Query {
    pub columns: Vec<(String, StoredExpr)>,
    pub filter: Option<StoredExpr>,
}

struct Adapter<'a> {
    version: TableVersion<'a>,
    table: &'a Table,
    catalog: &'a Catalog,
    /// Today's version of the table, if it may supply the columns that this one lacks.
    latest: Option<TableVersion<'a>>,
    path: SearchPath,
}

impl FeedTable {
    /// Records the names that the columns of its expressions have under `catalog`.
    pub fn record_names(&mut self, catalog: &Catalog) {
        let Some(table) = catalog.table(Oid(self.oid)) else { return };
        let used: Vec<ColumnId> = self.expressions().into_iter().flat_map(|it| StoredExpr::new(it).columns()).collect();
        let columns = table.visible_columns().filter(|column| used.contains(&column.id));
        self.names = columns.map(|column| (column.id.0, column.name.clone())).collect();
    }
}

impl Query {
    /// `now` is the latest catalog. A missing column is left out of the select list. If an expression needs it, the column that
    /// has taken its name since then stands in.
    pub fn new(version: TableVersion<'_>, now: &Catalog) -> SqlResult<Query> {
        Query::fitted(version, None).or_else(|_| Query::fitted(version, version.later(now)))
    }

    /// Without `latest`, it fails if an expression needs a missing column.
    pub fn fitted<'a>(version: TableVersion<'a>, latest: Option<TableVersion<'a>>) -> SqlResult<Query> {
        let (followed, table) = (version.followed, version.table);
        let path = SearchPath::empty(table.database);
        let (adapter, mut columns) = (Adapter { version, table, catalog: version.catalog, latest, path }, Vec::new());
        for column in &followed.columns {
            let expr = match Expr::decode(&column.expr).map_err(corrupt)? {
                Expr::Column { index, .. } => adapter.column(index).map(stored_column),
                expr => Some(adapter.adapt(expr, Definition::Transform(table))?),
            };
            columns.extend(expr.map(|expr| (column.name.clone(), StoredExpr::new(expr))));
        }
        let filter = followed.filter.as_deref().map(Expr::decode).transpose().map_err(corrupt)?;
        let filter = filter.map(|expr| adapter.adapt(expr, Definition::IndexPredicate(table))).transpose()?;
        Ok(Query { columns, filter: filter.map(StoredExpr::new) })
    }
}

impl Adapter<'_> {
    /// The column that the query reads for this id. One that will take over the name counts before it is renamed.
    fn column(&self, id: usize) -> Option<&ColumnDescriptor> {
        self.version.column(id as u32).or_else(|| {
            let successor = self.latest?.column(id as u32)?;
            self.table.visible_columns().find(|column| column.id == successor.id)
        })
    }

    /// An expression over a retyped column is bound again, as a check constraint is. If no operator or function accepts the
    /// new type, the column is cast to its old one.
    fn adapt(&self, mut expr: Expr, usage: Definition<'_>) -> SqlResult<Expr> {
        if !self.version.followed.follow_row_types(&mut expr, self.catalog) {
            return Err(self.misfit("a composite type", "has changed"));
        }
        let is_retyped = expr.any(&mut |node| {
            let Expr::Column { index, ty } = node else { return false };
            let column = self.column(*index);
            column.is_some_and(|column| (column.ty.oid, column.ty.collation) != (ty.oid, ty.collation))
        });
        let renumbered = self.substitute(&expr, |column, ty| Ok(Expr::Column { index: column.id.0 as usize, ty }))?;
        if !is_retyped {
            return Ok(renumbered);
        }
        match self.bind_again(renumbered, usage) {
            Some(bound) => Ok(bound),
            None => self.substitute(&expr, |column, ty| self.cast(stored_column(column), ty)),
        }
    }

    /// Replaces each column by what `read` returns for its present version and the type that the expression expects.
    fn substitute(&self, expr: &Expr, read: impl Fn(&ColumnDescriptor, SqlType) -> SqlResult<Expr>) -> SqlResult<Expr> {
        let (mut expr, mut outcome) = (expr.clone(), Ok(()));
        walk_columns(&mut expr, self.table, &mut |node| {
            let Expr::Column { index, ty } = *node else { return };
            let column = self.column(index);
            match column.map_or_else(|| self.initial_value(index, ty), |column| read(column, ty)) {
                Ok(value) => *node = value,
                Err(error) => outcome = Err(error),
            }
        });
        outcome.map(|()| expr)
    }

    /// The value that the existing rows have received for a column that was added later.
    fn initial_value(&self, id: usize, ty: SqlType) -> SqlResult<Expr> {
        let added = self.latest.and_then(|latest| latest.column(id as u32));
        let added = added.ok_or_else(|| self.misfit("a column", "was dropped"))?;
        self.cast(Expr::Const { value: added.missing_value()?, ty: added.ty }, ty)
    }

    fn cast(&self, value: Expr, to: SqlType) -> SqlResult<Expr> {
        let environment = Environment::new(self.catalog, &self.path, "");
        let cast = match self.lacks(value.ty()) || self.lacks(to) {
            true => None,
            false => coerce_definition(value, to, CastContext::Explicit, environment)?,
        };
        cast.filter(is_evaluable).ok_or_else(|| self.misfit("a column", "has a type that does not fit the query"))
    }

    /// `None` if the text of the expression is not valid for the table.
    fn bind_again(&self, expr: Expr, usage: Definition<'_>) -> Option<Expr> {
        let is_unprintable = expr.any(&mut |node| match node {
            Expr::Column { .. } => false,
            Expr::Field { arg, .. } => self.lacks(arg.ty()),
            other => self.lacks(other.ty()),
        });
        if is_unprintable {
            return None;
        }
        let text = Deparser::new(self.catalog, &self.path).expression(&StoredExpr::new(expr), self.table);
        let written = syntax::parse_expression(&text).ok()?;
        let bound = TextStyle::default().with_context(self.catalog, self.table.database, |ctx| {
            bind_definition(&written, usage, Environment::new(self.catalog, &self.path, &text).read_literals_in(*ctx))
        });
        StoredExpr::of_row(self.table, bound.ok().filter(is_evaluable)?).to_expr().ok()
    }

    /// True for a user-defined type that does not exist under this version.
    fn lacks(&self, ty: SqlType) -> bool {
        let stored = ObjectId::of_type(ty.oid).filter(|object| object.extension().is_none());
        stored.map(ObjectId::descriptor).is_some_and(|(kind, oid)| self.catalog.get(kind, oid).is_none())
    }

    fn misfit(&self, subject: &str, fault: &str) -> SqlError {
        let message = format!("{subject} that the change feed of \"{}\" uses {fault}", self.table.name);
        SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
    }
}

/// Visits the columns of an expression, except those of a whole row of `table`, which are its present ones already.
fn walk_columns(expr: &mut Expr, table: &Table, visit: &mut dyn FnMut(&mut Expr)) {
    if matches!(expr, Expr::Column { .. }) {
        visit(expr);
    } else if !is_whole_row(expr, table) {
        expr.for_each_child_mut(&mut |child| walk_columns(child, table, visit));
    }
}

fn is_whole_row(expr: &Expr, table: &Table) -> bool {
    let Expr::Row { fields, ty } = expr else { return false };
    let ids =
        fields.iter().map(|field| if let Expr::Column { index, .. } = field { Some(*index as u32) } else { None });
    table.row_type() == Some(ty.oid) && ids.eq(table.visible_columns().map(|column| Some(column.id.0)))
}

/// A new type may select a stable operator, such as that of `timestamptz` and `date`. A feed has fixed settings, under which
/// its result does not vary.
fn is_evaluable(expr: &Expr) -> bool {
    !expr.names_routine() && expr.volatility() != Volatility::Volatile
}
