//! The FROM clause: tables, views, CTEs and subqueries. Joins are in `join.rs`, functions in `from_function.rs`.

use catalog::{
    ColumnDescriptor, PolicyCommand, Privileges, Referent, RelationKind, SystemColumn, Table, TableDescriptor, TableUse,
};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::DEPTH_MAX;
use syntax::ast::{self, TableRef};
use types::SqlType;
use types::casts::CastContext;

use super::join::cross_join;
use super::lookup::{PG_CATALOG, QualifiedName, dotted};
use super::phase::any_column;
use super::scope::{Clause, Column, Level, Relation, Scope};
use super::{Binder, literal};
use crate::optimise::logical::ColumnSet;
use crate::plan::{Field, JoinKind, Node, Plan, SampleMethod, Scan, TableSample};

/// An item of FROM: its rows, its names, and the columns of preceding items that it refers to laterally.
pub(super) struct Item {
    pub plan: Plan,
    pub scope: Scope,
    pub bindings: Vec<(usize, Expr)>,
}

impl Binder<'_> {
    /// Binds FROM and makes its names the scope of the level. `target` is the table of an UPDATE or DELETE, which comes
    /// first.
    pub(super) fn from(&mut self, target: Option<Item>, items: &[TableRef]) -> SqlResult<Plan> {
        // Looking up a name costs time in proportion to the number of items.
        if items.len() > DEPTH_MAX as usize {
            return Err(SqlError::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                format!("too many entries in FROM (maximum {DEPTH_MAX})"),
            ));
        }
        let (mut plans, mut scope) = target.map(|target| (vec![target.plan], target.scope)).unwrap_or_default();
        let of_target = plans.first().map(Plan::output_set).unwrap_or_default();
        for written in items {
            let mut item = self.table_ref(written, &scope)?;
            if item.bindings.iter().any(|(_, expr)| self.reads_any(expr, &of_target)) {
                let message =
                    format!("invalid reference to FROM-clause entry for table \"{}\"", scope.relations[0].name);
                return Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, message));
            }
            self.refuse_same_names(&scope, &item.scope)?;
            scope = scope.joined(std::mem::take(&mut item.scope));
            if item.bindings.is_empty() {
                plans.push(item.plan);
            } else {
                plans = vec![self.join_plans(cross_join(plans), item, JoinKind::Inner, None)?];
            }
        }
        self.level().scope = scope;
        Ok(cross_join(plans))
    }

    /// Whether `expr` refers to a FROM item that has `columns`.
    pub(super) fn reads_any(&self, expr: &Expr, columns: &ColumnSet) -> bool {
        any_column(expr, &mut |id| columns.contains(self.late.sibling_of(id)))
    }

    /// Only tables of different schemas, both without an alias, may share a name.
    pub(super) fn refuse_same_names(&self, left: &Scope, right: &Scope) -> SqlResult<()> {
        let collide = |a: &Relation, b: &Relation| {
            self.expansion.stored.is_none()
                && a.name == b.name
                && (a.schema.is_none() || b.schema.is_none() || a.schema == b.schema)
        };
        match right.relations.iter().find(|b| left.relations.iter().any(|a| collide(a, b))) {
            Some(Relation { name, .. }) => {
                Err(SqlError::new(sqlstate::DUPLICATE_ALIAS, format!("table name \"{name}\" specified more than once")))
            }
            None => Ok(()),
        }
    }

    /// `left` is the scope that lateral references can see.
    pub(super) fn table_ref(&mut self, item: &TableRef, left: &Scope) -> SqlResult<Item> {
        (self.environment.cancellation)()?;
        match item {
            TableRef::Relation { name, alias, sampled, only } => match self.named_query(name, alias.as_ref())? {
                Some(_) if sampled.is_some() => Err(self.cannot_sample(name)),
                Some(item) => Ok(item),
                None => self.catalog_relation(name, alias.as_ref(), *only, sampled.as_deref()),
            },
            TableRef::Query { query, lateral, alias, at } => {
                let beside = if *lateral { left.clone() } else { Scope::default() };
                let is_locked = alias.as_ref().is_some_and(|alias| self.level().locked.includes(&alias.name));
                let bind = |binder: &mut Self| binder.query_in_from(query, is_locked);
                let ((scope, plan), bindings) = self.beside(beside, |binder| {
                    let plan = binder.in_clause(Clause::FromQuery, bind)?;
                    Ok((binder.named_scope(&plan, alias.as_ref(), *at)?, plan))
                })?;
                Ok(Item { plan, scope, bindings })
            }
            TableRef::Functions(functions) => self.functions(functions, left),
            TableRef::Join(join) => self.join(join, left),
        }
    }

    /// Runs `bind` with `scope` as the scope of the level. Also returns the columns of it that subqueries refer to.
    pub(super) fn beside<T>(
        &mut self,
        scope: Scope,
        bind: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<(T, Vec<(usize, Expr)>)> {
        let level = self.level();
        let outside = (std::mem::replace(&mut level.scope, scope), std::mem::take(&mut level.bindings));
        let result = bind(self);
        let level = self.level();
        level.scope = outside.0;
        let bindings = std::mem::replace(&mut level.bindings, outside.1);
        Ok((result?, bindings))
    }

    /// The CTE or the supplied relation of that name, if there is one.
    fn named_query(&mut self, name: &ast::ObjectName, alias: Option<&ast::Alias>) -> SqlResult<Option<Item>> {
        if name.schema.is_none()
            && let Some(plan) = self.cte(&name.name)?.or_else(|| self.supplied_relation(&name.name))
        {
            let alias_or_name = alias.cloned().unwrap_or(ast::Alias { name: name.name.clone(), columns: Vec::new() });
            let mut scope = self.named_scope(&plan, Some(&alias_or_name), name.at())?;
            for columns in [&mut scope.visible, &mut scope.relations[0].columns] {
                let added = columns.iter_mut().rev().take(self.unexpanded_columns(&name.name));
                added.for_each(|column| column.unexpanded = true);
            }
            return Ok(Some(Item { plan, scope, bindings: Vec::new() }));
        }
        Ok(None)
    }

    /// The rows of a [`super::NamedRelation`].
    fn supplied_relation(&self, name: &ast::Name) -> Option<Plan> {
        let mut relations = self.environment.relations.iter().enumerate();
        let (id, relation) = relations.find(|(_, relation)| relation.name == name.text)?;
        let columns = relation.table.visible_columns();
        let origin = |attnum: i16| Some((relation.table.oid, attnum));
        let fields =
            columns.map(|it| Field { name: it.name.clone(), ty: self.stored_type(it.ty), origin: origin(it.attnum) });
        Some(self.ids.define(Node::WorkingTable { id }, fields.collect()))
    }

    fn catalog_relation(
        &mut self,
        name: &ast::ObjectName,
        alias: Option<&ast::Alias>,
        only: bool,
        sample: Option<&ast::TableSample>,
    ) -> SqlResult<Item> {
        let table = self.resolve_table(name)?;
        let is_locked = self.level().locked.includes(alias.map_or(&name.name, |alias| &alias.name));
        let (privileges, commands): (_, &[_]) = match is_locked {
            true => (Privileges::SELECT | Privileges::UPDATE, &[PolicyCommand::Update, PolicyCommand::Select]),
            false => (Privileges::SELECT, &[PolicyCommand::Select]),
        };
        let mention = self.findings.needs.mention(&table, self.expansion.role, privileges);
        let table = if only { table } else { self.catalog().hierarchy(&table) };
        let mut plan = match table.kind {
            RelationKind::View { .. } => self.view(&table, is_locked)?,
            _ if only => without_partitions(self.rows_of(&table, name.at())?),
            _ => self.rows_of(&table, name.at())?,
        };
        if let Some(sample) = sample {
            if !table.stores_rows() && !table.is_table() {
                return Err(self.cannot_sample(name));
            }
            plan = Plan::passing(Node::Sample { input: Box::new(plan), sample: Box::new(self.sample(sample)?) });
        }
        let scope = Scope::of(self.relation_names(&table, &plan, name, alias)?);
        let plan = self.visible_rows(&table, plan, self.expansion.role, commands)?;
        Ok(Item { plan, scope: scope.needing_select(mention), bindings: Vec::new() })
    }

    /// Reads the [`TableDescriptor::row_columns`] of a relation. Its own privileges and policies are left to the caller.
    pub(super) fn rows_of(&mut self, table: &Table, at: ast::At) -> SqlResult<Plan> {
        match &table.kind {
            RelationKind::View { .. } => self.view(table, false),
            RelationKind::Composite => {
                Err(self.error_at(at, sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is a composite type", table.name)))
            }
            RelationKind::MaterializedView { populated: false, .. } if !self.is_definition => {
                let message = format!("materialized view \"{}\" has not been populated", table.name);
                Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_hint("Use the REFRESH MATERIALIZED VIEW command."))
            }
            _ => {
                self.uses(table, TableUse::Read);
                Ok(self.scan(table))
            }
        }
    }

    /// A full scan. The optimiser replaces that of a partitioned table by scans of the partitions that may have wanted rows.
    pub(super) fn scan(&self, table: &Table) -> Plan {
        let columns = table.row_columns().map(|column| column.id).collect();
        let node = match &table.kind {
            RelationKind::Sequence(_) | RelationKind::Virtual => {
                let schemas = self.catalog().schema_count(self.environment.path.database);
                Node::VirtualScan { table: table.clone(), columns, keys: Vec::new(), filter: None, schemas }
            }
            _ => Node::Scan(Scan::with_key_limits(self.catalog(), table, columns)),
        };
        self.ids.define(node, stored_fields(table).into_iter().map(|field| self.with_stored_type(field)).collect())
    }

    fn cannot_sample(&self, name: &ast::ObjectName) -> SqlError {
        let message = "TABLESAMPLE clause can only be applied to tables and materialized views";
        self.error_at(name.at(), sqlstate::FEATURE_NOT_SUPPORTED, message)
    }

    fn sample(&mut self, written: &ast::TableSample) -> SqlResult<TableSample> {
        let QualifiedName { schema, name: method_name } = self.qualified_name(&written.method, written.at)?;
        // A stored query was checked when it was defined.
        let is_built_in = matches!(schema, None | PG_CATALOG) || self.expansion.stored.is_some();
        let method = match method_name {
            "bernoulli" if is_built_in => SampleMethod::Bernoulli,
            "system" if is_built_in => SampleMethod::System,
            _ => {
                let message = format!("tablesample method {} does not exist", dotted(&written.method));
                return Err(self.error_at(written.at, sqlstate::UNDEFINED_OBJECT, message));
            }
        };
        let [percent] = &written.args[..] else {
            let message = format!("tablesample method {method_name} requires 1 argument, not {}", written.args.len());
            return Err(self.error_at(written.at, sqlstate::INVALID_TABLESAMPLE_ARGUMENT, message));
        };
        let mut argument = |written: &ast::Expr, ty| {
            let (value, level) =
                self.in_level(Scope::default(), Clause::FromFunction, |binder| binder.expr(written))?;
            if !level.pending.is_empty() {
                let message = "a subquery in the arguments of TABLESAMPLE is not supported";
                return Err(self.error_at(written.at, sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            self.coerce(value, ty, CastContext::Assignment, written.at)
        };
        let percent = argument(percent, SqlType::FLOAT4)?;
        let seed = written.seed.as_ref().map(|seed| argument(seed, SqlType::FLOAT8)).transpose()?;
        Ok(TableSample { method, percent, seed })
    }

    /// The names by which a query refers to a catalog relation and its columns, which `rows` returns.
    pub(super) fn relation_names(
        &mut self,
        table: &Table,
        rows: &Plan,
        name: &ast::ObjectName,
        alias: Option<&ast::Alias>,
    ) -> SqlResult<Relation> {
        let mut columns = columns_of(rows);
        let width = table.visible_columns().count();
        columns.iter_mut().skip(width).for_each(|column| column.hidden = true);
        match (self.referent(name.at()), alias) {
            (Some(Referent::Relation(stored)), _) => {
                restore_names(&mut columns, table, stored, alias.map_or(&[][..], |alias| &alias.columns[..]));
                if let Some(alias) = alias {
                    self.record_namesakes(&columns, alias.name.at);
                }
            }
            (_, Some(alias)) => self.rename_columns(&mut columns, alias)?,
            (_, None) => {}
        }
        let schema = match &name.schema {
            _ if alias.is_some() => None,
            Some(written) => Some(written.text.clone()),
            None => Some(self.catalog().schema_name(table.schema).to_owned()),
        };
        let key = table.primary().filter(|_| table.stores_rows()).and_then(|primary| primary.columns.first());
        let witness = key.and_then(|key| table.row_columns().position(|column| column.id == key.column));
        // IS NULL of a row value tests its fields.
        let witness = witness.map(|position| &columns[position]).filter(|column| !column.ty.is_row());
        let (witness, scan) = (witness.map(|column| column.id), scan_sibling(table, rows));
        let name = alias.map_or(&name.name, |alias| &alias.name);
        Ok(Relation { schema, table: Some(table.oid), witness, scan, ..Relation::derived(name.as_str(), columns) })
    }

    /// The names of a subquery's columns under its alias.
    pub(super) fn named_scope(&mut self, plan: &Plan, alias: Option<&ast::Alias>, at: ast::At) -> SqlResult<Scope> {
        let mut columns = columns_of(plan);
        columns.iter_mut().for_each(|column| column.domain = self.output_domain(plan, column.id));
        let Some(alias) = alias else {
            return Err(self
                .error_at(at, sqlstate::SYNTAX_ERROR, "subquery in FROM must have an alias")
                .with_hint("For example, FROM (SELECT ...) [AS] foo."));
        };
        self.rename_columns(&mut columns, alias)?;
        Ok(Scope::of(Relation::derived(alias.name.as_str(), columns)))
    }

    pub(super) fn rename_columns(&mut self, columns: &mut [Column], alias: &ast::Alias) -> SqlResult<()> {
        let shown = columns.iter().filter(|column| !column.hidden).count();
        if alias.columns.len() > shown {
            let message = format!(
                "table \"{}\" has {shown} columns available but {} columns specified",
                alias.name,
                alias.columns.len()
            );
            return Err(self.error_at(alias.name.at, sqlstate::INVALID_COLUMN_REFERENCE, message));
        }
        for (column, name) in columns.iter_mut().filter(|column| !column.hidden).zip(&alias.columns) {
            column.name.clone_from(&name.text);
        }
        self.record_namesakes(columns, alias.name.at);
        Ok(())
    }

    /// The names of a table's row, with new ids. This is for definitions and writes.
    pub(super) fn table_scope(&self, table: &TableDescriptor, alias: Option<&str>) -> Scope {
        let columns = table.row_columns().map(|column| Column {
            hidden: column.hidden,
            ..Column::of_field(self.ids.allocate(), &self.with_stored_type(stored_field(table, column)))
        });
        Scope::of(Relation {
            table: Some(table.oid),
            ..Relation::derived(alias.unwrap_or(&table.name), columns.collect())
        })
    }

    /// The names of the table that an INSERT writes to. Without an alias it may be qualified by its schema.
    pub(super) fn insert_scope(&self, table: &TableDescriptor, alias: Option<&ast::Name>) -> Scope {
        let mut scope = self.table_scope(table, alias.map(ast::Name::as_str));
        if alias.is_none() {
            scope.relations[0].schema = self.catalog().schema_by_oid(table.schema).map(|schema| schema.name.clone());
        }
        scope
    }

    /// Runs `bind` in a new query level.
    pub(super) fn in_level<T>(
        &mut self,
        scope: Scope,
        clause: Clause,
        bind: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<(T, Level)> {
        self.scopes.levels.push(Level { scope, clause, ..Level::default() });
        let result = bind(self);
        let level = self.scopes.levels.pop().expect("it was pushed above");
        Ok((result?, level))
    }
}

/// Lets a stored query see the columns that existed when it was created, under their aliases or the names that they had.
pub(super) fn restore_names(
    columns: &mut [Column],
    table: &TableDescriptor,
    stored: &catalog::RelationReference,
    aliases: &[ast::Name],
) {
    for (column, descriptor) in columns.iter_mut().zip(table.visible_columns()) {
        let position = stored.columns.iter().position(|(id, _)| *id == descriptor.id);
        column.hidden = position.is_none();
        if let Some(position) = position {
            column.name.clone_from(aliases.get(position).map_or(&stored.columns[position].1, |name| &name.text));
        }
    }
}

/// Applies ONLY. It leaves nothing of a partitioned table, which stores no rows itself.
pub(super) fn without_partitions(rows: Plan) -> Plan {
    match &rows.node {
        Node::Scan(scan) if scan.table.partition_scheme().is_some() => rows.filtered([literal::boolean(false)]),
        _ => rows,
    }
}

/// The fields of a table row.
pub(super) fn stored_fields(table: &TableDescriptor) -> Vec<Field> {
    table.row_columns().map(|column| stored_field(table, column)).collect()
}

fn stored_field(table: &TableDescriptor, column: &ColumnDescriptor) -> Field {
    Field { name: column.name.clone(), ty: column.ty, origin: Some((table.oid, column.attnum)) }
}

pub(super) fn system_field(table: &TableDescriptor, column: SystemColumn) -> Field {
    Field { name: column.name().to_owned(), ty: column.ty(), origin: Some((table.oid, column.attnum())) }
}

pub(super) fn columns_of(plan: &Plan) -> Vec<Column> {
    plan.outputs().into_iter().map(|column| Column::of_field(column.id, column.field)).collect()
}

/// The [`Relation::scan`] of rows that begin with a row of `table`. Rows that are about to be written have none.
pub(super) fn scan_sibling(table: &TableDescriptor, rows: &Plan) -> Option<usize> {
    let is_stored = table.has_system_columns() && !matches!(rows.node, Node::WorkingTable { .. });
    rows.outputs().first().map(|column| column.id).filter(|_| is_stored)
}
