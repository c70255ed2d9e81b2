//! The FROM clause: tables, views, CTEs and subqueries. Joins are in `join.rs`, functions in `from_function.rs`.

use catalog::{
    ColumnDescriptor, ColumnId, PartitionScheme, PolicyCommand, Privileges, Referent, RelationKind, SystemColumn,
    Table, TableDescriptor, TableUse,
};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::DEPTH_MAX;
use syntax::ast::{self, TableRef};
use types::casts::CastContext;
use types::{Datum, SqlType};

use super::join::cross_join;
use super::lookup::{QualifiedName, dotted};
use super::scope::{Clause, Column, Level, Relation, Scope};
use super::{Binder, literal};
use crate::plan::{Append, Field, JoinKind, KeyRanges, Node, Partitioning, Plan, SampleMethod, Scan, TableSample};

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
        let target_width = scope.width;
        let is_of_target = |expr: &Expr| matches!(expr, Expr::Column { index, .. } if *index < target_width);
        for written in items {
            let mut item = self.table_ref(written, &scope)?;
            if item.bindings.iter().any(|(_, expr)| is_of_target(expr)) {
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

    /// Only tables of different schemas, both without an alias, may share a name.
    pub(super) fn refuse_same_names(&self, left: &Scope, right: &Scope) -> SqlResult<()> {
        let collide = |a: &Relation, b: &Relation| {
            self.stored.is_none()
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
                let (plan, bindings) = self.beside(beside, |binder| binder.in_clause(Clause::FromQuery, bind))?;
                let scope = self.named_scope(&plan, alias.as_ref(), *at)?;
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
        let fields = columns.map(|column| Field { name: column.name.clone(), ty: column.ty, origin: None });
        Some(Plan::new(Node::WorkingTable { id }, fields.collect()))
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
        let mention = self.needs.mention(&table, self.role, privileges);
        let mut plan = match table.kind {
            RelationKind::View { .. } => self.view(&table, is_locked)?,
            _ if only => without_partitions(self.rows_of(&table, name.at())?),
            _ => self.rows_of(&table, name.at())?,
        };
        if let Some(sample) = sample {
            if !table.stores_rows() && !table.is_table() {
                return Err(self.cannot_sample(name));
            }
            plan = plan.sample(self.sample(sample)?);
        }
        let scope = Scope::of(self.relation_names(&table, &plan.fields, name, alias)?, plan.width());
        let plan = self.visible_rows(&table, plan, self.role, commands)?;
        Ok(Item { plan, scope: scope.needing_select(mention), bindings: Vec::new() })
    }

    /// Reads a relation: its [`TableDescriptor::row_columns`], then the system columns that the statement needs. Its own
    /// privileges and policies are left to the caller.
    pub(super) fn rows_of(&mut self, table: &Table, at: ast::At) -> SqlResult<Plan> {
        match &table.kind {
            RelationKind::View { .. } => self.view(table, false),
            RelationKind::Partitioned(scheme) => self.partitioned(table, scheme, at),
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
                Ok(scan(self.catalog(), table, &self.system_columns))
            }
        }
    }

    /// The rows of all partitions, in the column order of the partitioned table.
    fn partitioned(&mut self, table: &Table, scheme: &PartitionScheme, at: ast::At) -> SqlResult<Plan> {
        self.uses(table, TableUse::Read);
        let (columns, fields) = scanned_columns(table, &self.system_columns);
        let partitions: Vec<_> = scheme.partitions.iter().filter_map(|it| self.catalog().table(it.table)).collect();
        let mut inputs = Vec::with_capacity(partitions.len());
        for partition in &partitions {
            let input = self.rows_of(partition, at)?;
            // Only the hidden row id can be missing, in a partition that has a primary key of its own.
            let is_row_id = |field: &Field| field.origin.is_some_and(|(_, attnum)| attnum == 0);
            let column = |field: &Field| {
                let is_same = |own: &Field| own.name == field.name && is_row_id(own) == is_row_id(field);
                let index = input.fields.iter().position(is_same);
                index.map_or(Expr::Const { value: Datum::Null, ty: field.ty }, |index| Expr::Column {
                    index,
                    ty: field.ty,
                })
            };
            let exprs = fields.iter().map(column).collect();
            inputs.push(Plan::new(Node::Project { input: Box::new(input), exprs }, fields.clone()));
        }
        let partitions = partitions.iter().map(|partition| partition.oid).collect();
        let key_limits = self.catalog().partition_limits(table, scheme);
        let partitioning =
            Partitioning { table: table.clone(), columns, partitions, ranges: KeyRanges::All, key_limits };
        Ok(Plan::new(
            Node::Append(Append { inputs, partitioning: Some(Box::new(partitioning)), order: Vec::new() }),
            fields,
        ))
    }

    fn cannot_sample(&self, name: &ast::ObjectName) -> SqlError {
        let message = "TABLESAMPLE clause can only be applied to tables and materialized views";
        self.error_at(name.at(), sqlstate::FEATURE_NOT_SUPPORTED, message)
    }

    fn sample(&mut self, written: &ast::TableSample) -> SqlResult<TableSample> {
        let QualifiedName { name: method_name, .. } = self.qualified_name(&written.method, written.at)?;
        let method = match method_name {
            "bernoulli" => SampleMethod::Bernoulli,
            "system" => SampleMethod::System,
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

    /// The names by which a query refers to a catalog relation and its columns, which are `fields`.
    pub(super) fn relation_names(
        &self,
        table: &Table,
        fields: &[Field],
        name: &ast::ObjectName,
        alias: Option<&ast::Alias>,
    ) -> SqlResult<Relation> {
        let mut columns = columns_of(fields);
        let width = table.visible_columns().count();
        columns.iter_mut().skip(width).for_each(|column| column.hidden = true);
        match (self.referent(name.at()), alias) {
            // A stored query sees the columns that existed when it was created, under the names that they had.
            (Some(Referent::Relation(stored)), _) => {
                for (column, descriptor) in columns.iter_mut().zip(table.visible_columns()) {
                    let position = stored.columns.iter().position(|(id, _)| *id == descriptor.id);
                    column.hidden = position.is_none();
                    if let Some(position) = position {
                        let renamed = alias.and_then(|alias| alias.columns.get(position));
                        column.name.clone_from(renamed.map_or(&stored.columns[position].1, |name| &name.text));
                    }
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
        let name = alias.map_or(&name.name, |alias| &alias.name);
        Ok(Relation { schema, table: Some(table.oid), witness, ..Relation::derived(name.as_str(), columns) })
    }

    /// The names of a subquery's columns under its alias.
    pub(super) fn named_scope(&self, plan: &Plan, alias: Option<&ast::Alias>, at: ast::At) -> SqlResult<Scope> {
        let mut columns = columns_of(&plan.fields);
        columns.iter_mut().for_each(|column| column.domain = self.output_domain(plan, column.index));
        let Some(alias) = alias else {
            return Err(self
                .error_at(at, sqlstate::SYNTAX_ERROR, "subquery in FROM must have an alias")
                .with_hint("For example, FROM (SELECT ...) [AS] foo."));
        };
        self.rename_columns(&mut columns, alias)?;
        Ok(Scope::of(Relation::derived(alias.name.as_str(), columns), plan.width()))
    }

    pub(super) fn rename_columns(&self, columns: &mut [Column], alias: &ast::Alias) -> SqlResult<()> {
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
        Ok(())
    }

    /// The scope of a table's row, for definitions and RETURNING.
    pub(super) fn table_scope(table: &TableDescriptor, alias: Option<&str>) -> Scope {
        let columns: Vec<Column> = table
            .row_columns()
            .enumerate()
            .map(|(index, column)| Column {
                hidden: column.hidden,
                ..Column::of_field(index, &stored_field(table, column))
            })
            .collect();
        let width = columns.len();
        Scope::of(
            Relation { table: Some(table.oid), ..Relation::derived(alias.unwrap_or(&table.name), columns) },
            width,
        )
    }

    /// The names of the table that an INSERT writes to. Without an alias it may be qualified by its schema.
    pub(super) fn insert_scope(&self, table: &TableDescriptor, alias: Option<&ast::Name>) -> Scope {
        let mut scope = Binder::table_scope(table, alias.map(ast::Name::as_str));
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
        self.levels.push(Level { scope, clause, ..Level::default() });
        let result = bind(self);
        let level = self.levels.pop().expect("it was pushed above");
        Ok((result?, level))
    }
}

/// Applies ONLY. It leaves nothing of a partitioned table, which stores no rows itself.
pub(super) fn without_partitions(rows: Plan) -> Plan {
    match &rows.node {
        Node::Append(Append { partitioning: Some(_), .. }) => rows.filter(literal::boolean(false)),
        _ => rows,
    }
}

/// The columns that a scan of a table produces: [`TableDescriptor::row_columns`], then the system columns.
pub(super) fn scanned_columns(table: &Table, system_columns: &[SystemColumn]) -> (Vec<ColumnId>, Vec<Field>) {
    let own = table.row_columns().map(|column| (column.id, stored_field(table, column)));
    let system = system_columns.iter().filter(|_| table.has_system_columns());
    own.chain(system.map(|column| (column.id(), system_field(table, *column)))).unzip()
}

/// A full scan of a table.
fn scan(catalog: &catalog::Catalog, table: &Table, system_columns: &[SystemColumn]) -> Plan {
    let (columns, fields) = scanned_columns(table, system_columns);
    let node = match &table.kind {
        RelationKind::Sequence(_) | RelationKind::Virtual => {
            Node::VirtualScan { table: table.clone(), columns, equal: Vec::new(), filter: None }
        }
        _ => {
            let limits = table.indexes.iter().map(|index| (index.id, catalog.index_limits(table, index)));
            let key_limits = limits.filter(|(_, limits)| !limits.is_empty()).collect();
            Node::Scan(Scan { key_limits, ..Scan::new(table.clone(), columns) })
        }
    };
    Plan::new(node, fields)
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

pub(super) fn columns_of(fields: &[Field]) -> Vec<Column> {
    fields.iter().enumerate().map(|(index, field)| Column::of_field(index, field)).collect()
}
