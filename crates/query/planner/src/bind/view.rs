//! Stored queries: recording what their names are bound to, and expanding them again.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{
    Choices, ColumnDescriptor, ColumnUse, ObjectId, Reference, Referent, RelationReference, StoredQuery, Table,
    TableDescriptor, TableUse,
};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Statement};
use types::{Oid, SqlType};

use super::privileges::role_within;
use super::row_trace::RowTrace;
use super::scope::Column;
use super::{Binder, Bound, Environment};
use crate::plan::Plan;

/// How deeply views may be nested.
const VIEW_DEPTH_MAX: usize = 100;

/// Collects the bindings of a statement that is about to be stored.
#[derive(Default)]
pub(super) struct Recorder {
    references: Vec<Reference>,
    depends_on: Vec<ObjectId>,
    pub choices: Choices,
    /// Present while the conversions of rows are traced.
    pub rows: Option<RowTrace>,
}

/// Binds the query of a view, or a statement of a routine's SQL-standard body, and records its bindings.
///
/// `environment.source` must be the text of that statement alone. The positions of errors count from its start. The plan
/// ignores row security and must not be run: [`bind_stored_query`] makes one that may.
pub fn bind_view(environment: Environment<'_>) -> SqlResult<(Bound, StoredQuery)> {
    let statement = parse_one(environment.source)?;
    // The parser reads SELECT INTO as CREATE TABLE AS.
    if matches!(statement, Statement::Ddl(_)) {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "views must not contain SELECT INTO"));
    }
    let mut binder = Binder::recording(environment);
    let plan = binder.run(|binder| binder.statement(&statement))?;
    let stored = binder.take_stored_query()?;
    Ok((binder.finish(plan)?, stored))
}

/// Binds a stored query by its recorded bindings, as REFRESH MATERIALIZED VIEW does.
pub fn bind_stored_query(query: &Arc<StoredQuery>, environment: Environment<'_>) -> SqlResult<Bound> {
    let environment = Environment { source: &query.text, ..environment }.with_bindings(query);
    super::bind(&parse_one(&query.text)?, environment).map_err(|error| error.at(None))
}

/// Like [`bind_stored_query`], for a plan that is only examined. As that of [`bind_view`], it must not be run.
pub fn bind_stored_definition(query: &Arc<StoredQuery>, environment: Environment<'_>) -> SqlResult<Bound> {
    let (statement, environment) = (parse_one(&query.text)?, Environment { source: &query.text, ..environment });
    let mut binder = Binder { is_definition: true, ..Binder::new(environment.with_bindings(query)) };
    let plan = binder.run(|binder| binder.statement(&statement)).map_err(|error| error.at(None))?;
    binder.finish(plan)
}

pub(super) fn parse_one(text: &str) -> SqlResult<Statement> {
    match <[_; 1]>::try_from(syntax::parse(text)?) {
        Ok([parsed]) => Ok(parsed.statement),
        Err(_) => Err(SqlError::new(sqlstate::INTERNAL_ERROR, "a stored query is not exactly one statement")),
    }
}

impl<'a> Binder<'a> {
    /// A binder for a text that is about to be stored.
    pub(super) fn recording(environment: Environment<'a>) -> Binder<'a> {
        Binder { recorder: Some(Recorder::default()), is_definition: true, ..Binder::new(environment) }
    }

    /// The statement that has been bound, with the bindings that were recorded.
    pub(super) fn take_stored_query(&mut self) -> SqlResult<StoredQuery> {
        if !self.params.is_empty() {
            let message = format!("there is no parameter ${}", self.params.len());
            return Err(SqlError::new(sqlstate::UNDEFINED_PARAMETER, message));
        }
        let Recorder { mut references, depends_on, mut choices, .. } = self.recorder.take().unwrap_or_default();
        references.sort_by_key(|reference| reference.at);
        for of_token in references.chunk_by_mut(|a, b| a.at == b.at) {
            let [first, others @ ..] = of_token else { continue };
            for other in others.iter_mut().filter(|other| other.target != first.target) {
                if matches!(other.target, Referent::Literal(_)) {
                    other.at = StoredQuery::second_position(other.at);
                }
            }
        }
        choices.operators.sort_unstable();
        choices.operators.dedup();
        Ok(StoredQuery { choices, ..StoredQuery::new(self.environment.source.to_owned(), references, depends_on) })
    }

    /// The rows of a view. `is_locked`: a locking clause applies to it.
    pub(super) fn view(&mut self, view: &Table, is_locked: bool) -> SqlResult<Plan> {
        self.uses(view, TableUse::Read);
        let mut plan = self.in_view(view, |binder, query| binder.query_in_from(query, is_locked))?;
        if view.is_security_barrier() {
            plan = plan.under_barrier();
        }
        for (field, column) in plan.result_node_mut().fields.iter_mut().zip(view.visible_columns()) {
            field.name.clone_from(&column.name);
            field.origin = Some((view.oid, column.attnum));
        }
        Ok(plan)
    }

    /// Runs `bind` on the query of a view.
    pub(super) fn in_view<T>(
        &mut self,
        view: &TableDescriptor,
        bind: impl FnOnce(&mut Self, &ast::Query) -> SqlResult<T>,
    ) -> SqlResult<T> {
        if self.expansion.views.contains(&view.oid) {
            let message = format!("infinite recursion detected in rules for relation \"{}\"", view.name);
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
        }
        if self.expansion.views.len() > VIEW_DEPTH_MAX {
            return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
                .with_hint(format!("A view may have at most {VIEW_DEPTH_MAX} levels of views below it.")));
        }
        let no_query = || SqlError::new(sqlstate::INTERNAL_ERROR, format!("\"{}\" has no query", view.name));
        let stored = view.query().ok_or_else(no_query)?;
        let Statement::Query(query) = parse_one(&stored.text)? else { return Err(no_query()) };
        self.expansion.views.push(view.oid);
        let bound = self.in_stored(stored, role_within(view), |binder| bind(binder, &query));
        self.expansion.views.pop();
        bound
    }

    /// Runs `bind` under the bindings of a stored text, for `role`. Nothing of the enclosing statement is in scope meanwhile.
    pub(super) fn in_stored<T>(
        &mut self,
        stored: &Arc<StoredQuery>,
        role: Option<Oid>,
        bind: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        let inner = Environment::new(self.catalog(), self.environment.path, "")
            .with_cancellation(self.environment.cancellation)
            .with_row_security(self.environment.row_security);
        let inner = Environment { inlines_functions: self.environment.inlines_functions, ..inner };
        let outside = (
            std::mem::replace(&mut self.environment, inner),
            self.expansion.stored.replace(stored.clone()),
            std::mem::replace(&mut self.expansion.role, role),
            self.recorder.take(),
            std::mem::take(&mut self.scopes.levels),
            std::mem::take(&mut self.scopes.ctes),
        );
        let bound = bind(self);
        (
            self.environment,
            self.expansion.stored,
            self.expansion.role,
            self.recorder,
            self.scopes.levels,
            self.scopes.ctes,
        ) = outside;
        // A position would point into the stored text, which the client did not send.
        bound.map_err(|error| error.at(None))
    }

    /// Records what the token at `at` means, if the statement is to be stored.
    pub(super) fn record(&mut self, at: ast::At, object: Option<ObjectId>, referent: impl FnOnce() -> Referent) {
        if let Some(recorder) = &mut self.recorder {
            recorder.references.push(Reference { at, target: referent() });
            recorder.depends_on.extend(object);
        }
    }

    pub(super) fn depend_on(&mut self, objects: impl IntoIterator<Item = ObjectId>) {
        if let Some(recorder) = &mut self.recorder {
            recorder.depends_on.extend(objects);
        }
    }

    /// Records a dependency on the table column behind `column`.
    pub(super) fn depend_on_column(&mut self, column: &Column) {
        let Some((oid, attnum)) = column.origin.filter(|_| self.recorder.is_some()) else { return };
        let table = ObjectId::of_relation(oid).and_then(|_| self.catalog().table(oid));
        let found = table.and_then(|table| table.visible_columns().find(|column| column.attnum == attnum));
        self.depend_on(found.map(|column| ObjectId::Column { table: oid, column: column.id }));
    }

    /// The catalog relation behind a composite type, if a stored query is being recorded or expanded.
    pub(super) fn tracked_composite(&self, ty: SqlType) -> Option<&'a Table> {
        let is_tracked = self.recorder.is_some() || self.expansion.stored.is_some();
        self.catalog().relation_of_type(ty.oid).filter(|table| is_tracked && ObjectId::of_relation(table.oid).is_some())
    }

    /// The current name of the field that `(row).name` selects from a value of type `ty`.
    pub(super) fn attribute_name(&mut self, ty: SqlType, name: &ast::Name) -> String {
        let Some(table) = self.tracked_composite(ty) else { return name.text.clone() };
        let found = match self.referent(name.at) {
            Some(Referent::Field { column, .. }) => table.column(*column),
            _ => table.column_named(name.as_str()),
        };
        let Some(ColumnDescriptor { id: column, name: current, .. }) = found else { return name.text.clone() };
        let object = ObjectId::Column { table: table.oid, column: *column };
        self.record(name.at, Some(object), || Referent::Field { relation: table.oid, column: *column });
        current.clone()
    }

    /// Expands a row value into its fields, for `(row).*` or a function in FROM. A stored query sees the attributes that
    /// existed when it was created, under the names that they had.
    pub(super) fn expand_row(&mut self, row: &Expr, at: ast::At) -> SqlResult<Vec<(String, Expr)>> {
        let fields = self.fields_of(row, at)?;
        let Some(table) = self.tracked_composite(row.ty()) else { return Ok(fields) };
        let key = StoredQuery::expansion_position(at);
        if let Some(Referent::Relation(stored)) = self.referent(key) {
            let kept = table.visible_columns().zip(fields).filter_map(|(column, (_, value))| {
                stored.columns.iter().find(|(id, _)| *id == column.id).map(|(_, name)| (name.clone(), value))
            });
            return Ok(kept.collect());
        }
        self.depend_on(table.visible_columns().map(|column| ObjectId::Column { table: table.oid, column: column.id }));
        self.record_relation(table, key);
        Ok(fields)
    }

    /// For each attribute of `to`, the position of its value in an anonymous row of `width` fields.
    /// The row of a stored query has the attributes that existed when the query was created, and lacks later ones.
    pub(super) fn field_sources(&mut self, width: usize, to: SqlType) -> Vec<Option<usize>> {
        let mut sources: Vec<Option<usize>> = (0..width).map(Some).collect();
        let Some(table) = self.tracked_composite(to) else { return sources };
        self.depend_on(ObjectId::of_relation(table.oid));
        if let Some(recorder) = &mut self.recorder
            && recorder.choices.row_types.iter().all(|known| known.oid != table.oid)
        {
            let mut known = self.expansion.stored.iter().flat_map(|stored| &stored.choices.row_types);
            let mut bound = known.find(|known| known.oid == table.oid).cloned().unwrap_or_else(|| reference_to(table));
            bound.columns.truncate(width);
            recorder.choices.row_types.push(bound);
        }
        let Some(stored) = &self.expansion.stored else { return sources };
        match stored.row_attributes(table, width) {
            Some(then) => sources = table.positions_among(&then),
            None => sources.resize(width.max(table.visible_columns().count()), None),
        }
        sources
    }

    pub(super) fn record_relation(&mut self, table: &TableDescriptor, at: ast::At) {
        self.record(at, ObjectId::of_relation(table.oid), || Referent::Relation(reference_to(table)));
    }

    /// Records a reference to a column of level `depth`.
    pub(super) fn record_column(&mut self, depth: usize, column: &Column, at: ast::At) {
        self.reads_column(column);
        if self.recorder.is_some() {
            let column = self.column_use(depth, column);
            self.record(at, None, || Referent::Column(column));
        }
    }

    /// Records the columns of level `depth` that a star expands to.
    pub(super) fn record_star(&mut self, depth: usize, columns: &[Column], at: ast::At) {
        columns.iter().for_each(|column| self.reads_column(column));
        if self.recorder.is_some() {
            let mut uses: Vec<ColumnUse> = columns.iter().map(|column| self.column_use(depth, column)).collect();
            for (used, column) in uses.iter_mut().zip(columns).filter(|(used, _)| used.qualifier.is_none()) {
                let is_ambiguous = columns.iter().filter(|other| other.name == column.name).count() > 1;
                used.qualifier = column.merged_at.filter(|_| is_ambiguous).map(StoredQuery::join_qualifier);
            }
            self.record(at, None, || Referent::Star(uses));
        }
    }

    /// Records the columns of the FROM item that is named at `at`, if some of them share a name.
    pub(super) fn record_namesakes(&mut self, columns: &[Column], at: ast::At) {
        let (shown, mut names) = (columns.iter().filter(|column| !column.hidden), BTreeSet::new());
        if self.recorder.is_some() && !shown.clone().all(|column| names.insert(&column.name)) {
            self.record(StoredQuery::namesakes_position(at), None, || Referent::Star(shown.map(unqualified).collect()));
        }
    }

    /// Records the columns that the NATURAL join at `at` merges, if the join may need a name when it is printed.
    pub(super) fn record_common_columns(&mut self, columns: &[Column], at: ast::At) {
        if columns.iter().any(|column| column.merged_at.is_some()) {
            let common = || Referent::Star(columns.iter().map(unqualified).collect());
            self.record(StoredQuery::common_columns_position(at), None, common);
        }
    }

    fn column_use(&mut self, depth: usize, column: &Column) -> ColumnUse {
        self.depend_on_column(column);
        let mut relations = self.scopes.levels[depth].scope.relations.iter();
        let is_same = |other: &Column| other.is(column) && other.merged_at == column.merged_at;
        let relation = relations.find(|relation| relation.columns.iter().any(is_same));
        ColumnUse {
            qualifier: relation.filter(|relation| !relation.anonymous).map(|relation| relation.name.clone()),
            name: column.name.clone(),
            relation: relation.and_then(|relation| relation.table),
        }
    }
}

fn reference_to(table: &TableDescriptor) -> RelationReference {
    let columns = table.visible_columns().map(|column| (column.id, column.name.clone())).collect();
    RelationReference { oid: table.oid, columns }
}

fn unqualified(column: &Column) -> ColumnUse {
    ColumnUse { qualifier: None, name: column.name.clone(), relation: None }
}
