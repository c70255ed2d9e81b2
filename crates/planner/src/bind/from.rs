//! FROM: tables, views, CTEs, subqueries and functions. Joins are in `join.rs`.

use expr::{Expr, SqlType};

use super::row::field_of;
use super::scope::{Clause, Column, Level, Relation, Scope};
use super::stage::{Applied, apply_subqueries};
use super::subquery::PendingSubquery;
use super::{Binder, marks};
use crate::plan::{Apply, ApplyKind, Field, JoinKind, KeyRanges, Node, Plan, Scan, SetCall};
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{RelationKind, SystemColumn, Table, TableUse};
use syntax::DEPTH_MAX;
use syntax::ast::{self, Statement, TableRef};

/// An item of FROM: its rows, its names, and what it needs of the items to its left (LATERAL).
pub(super) struct Item {
    pub plan: Plan,
    pub scope: Scope,
    pub bindings: Vec<(usize, Expr)>,
}

impl Binder<'_> {
    /// Binds FROM and makes its names the level's scope. `target`: the table of an UPDATE or DELETE, which comes first.
    pub(super) fn from(&mut self, target: Option<Item>, items: &[TableRef]) -> SqlResult<Plan> {
        // Each item costs time in proportion to those before it.
        if items.len() > DEPTH_MAX as usize {
            return Err(SqlError::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                format!("too many entries in FROM (maximum {DEPTH_MAX})"),
            ));
        }
        let target_width = target.as_ref().map_or(0, |target| target.scope.width);
        let mut together = target;
        for item in items {
            let left = together.as_ref().map(|item| item.scope.clone()).unwrap_or_default();
            let right = self.table_ref(item, &left)?;
            if right
                .bindings
                .iter()
                .any(|(_, expr)| matches!(expr, Expr::Column { index, .. } if *index < target_width))
            {
                let message =
                    format!("invalid reference to FROM-clause entry for table \"{}\"", left.relations[0].name);
                return Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, message));
            }
            together = Some(match together {
                None => right,
                Some(left) => {
                    self.refuse_same_names(&left.scope, &right.scope)?;
                    self.joined(left, right, JoinKind::Inner, None)?
                }
            });
        }
        let Some(item) = together else {
            return Ok(Plan::one_row());
        };
        self.level().scope = item.scope;
        Ok(item.plan)
    }

    /// Only tables of different schemas, both without an alias, may share a name.
    pub(super) fn refuse_same_names(&self, left: &Scope, right: &Scope) -> SqlResult<()> {
        let collide = |a: &Relation, b: &Relation| {
            a.name == b.name && (a.schema.is_none() || b.schema.is_none() || a.schema == b.schema)
        };
        match right.relations.iter().find(|b| left.relations.iter().any(|a| collide(a, b))) {
            Some(Relation { name, .. }) => {
                Err(SqlError::new(sqlstate::DUPLICATE_ALIAS, format!("table name \"{name}\" specified more than once")))
            }
            None => Ok(()),
        }
    }

    /// `left`: what LATERAL items may refer to.
    pub(super) fn table_ref(&mut self, item: &TableRef, left: &Scope) -> SqlResult<Item> {
        match item {
            TableRef::Relation { name, alias, sampled, .. } => {
                if let Some(at) = sampled {
                    return Err(self.error_at(at.at, sqlstate::FEATURE_NOT_SUPPORTED, "TABLESAMPLE is not supported"));
                }
                self.relation(name, alias.as_ref())
            }
            TableRef::Query { query, lateral, alias, at } => {
                let beside = if *lateral { left.clone() } else { Scope::default() };
                let (plan, bindings) =
                    self.beside(beside, |binder| binder.in_clause(Clause::FromQuery, |binder| binder.query(query)))?;
                let scope = self.named_scope(&plan, alias.as_ref(), *at)?;
                Ok(Item { plan, scope, bindings })
            }
            TableRef::Functions(functions) => self.functions(functions, left),
            TableRef::Join(join) => self.join(join, left),
        }
    }

    /// Binds with `scope` as the level's names; gives what was referred to of them.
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

    fn relation(&mut self, name: &ast::ObjectName, alias: Option<&ast::Alias>) -> SqlResult<Item> {
        if name.schema.is_none()
            && let Some(plan) = self.cte(&name.name)?.or_else(|| self.supplied_relation(&name.name))
        {
            let alias_or_name = alias.cloned().unwrap_or(ast::Alias { name: name.name.clone(), columns: Vec::new() });
            let mut scope = self.named_scope(&plan, Some(&alias_or_name), name.at())?;
            for columns in [&mut scope.visible, &mut scope.relations[0].columns] {
                let added = columns.iter_mut().rev().take(self.unexpanded_columns(&name.name));
                added.for_each(|column| column.unexpanded = true);
            }
            return Ok(Item { plan, scope, bindings: Vec::new() });
        }
        self.catalog_relation(name, alias)
    }

    /// The rows of a [`super::NamedRelation`].
    fn supplied_relation(&self, name: &ast::Name) -> Option<Plan> {
        let mut relations = self.environment.relations.iter().enumerate();
        let (id, relation) = relations.find(|(_, relation)| relation.name == name.text)?;
        let columns = relation.table.visible_columns();
        let fields = columns.map(|column| Field { name: column.name.clone(), ty: column.ty, origin: None });
        Some(Plan::new(Node::WorkingTable { id }, fields.collect()))
    }

    /// A table or view, whatever CTEs are in scope.
    pub(super) fn catalog_relation(&mut self, name: &ast::ObjectName, alias: Option<&ast::Alias>) -> SqlResult<Item> {
        let table = self.resolve_table(name)?;
        let plan = match &table.kind {
            RelationKind::View { definition, .. } => self.view(&table, definition)?,
            RelationKind::Table { .. } | RelationKind::Sequence(_) | RelationKind::Virtual => {
                self.uses(&table, TableUse::Read);
                scan(&table, &self.system_columns)
            }
        };
        let schema = self.catalog().schema_by_oid(table.schema).map(|schema| schema.name.clone());
        let mut columns = Vec::with_capacity(plan.width());
        for (index, field) in plan.fields.iter().enumerate() {
            let hidden = field.origin.is_some_and(|(oid, attnum)| oid == table.oid && attnum <= 0);
            columns.push(Column { hidden, ..Column::of_field(index, field) });
        }
        let key = table.primary().and_then(|primary| primary.columns.first());
        let witness = key.and_then(|key| row_columns(&table).position(|column| column.id == key.column));
        let mut relation =
            Relation { schema, table: Some(table.oid), witness, ..Relation::derived(&table.name, columns) };
        if let Some(alias) = alias {
            relation.name.clone_from(&alias.name.text);
            relation.schema = None;
            self.rename_columns(&mut relation.columns, alias)?;
        }
        let scope = Scope::of(relation, plan.width());
        Ok(Item { plan, scope, bindings: Vec::new() })
    }

    pub(super) fn resolve_table(&self, name: &ast::ObjectName) -> SqlResult<Table> {
        let schema = name.schema.as_ref().map(ast::Name::as_str);
        if let Some(database) = &name.database {
            let parts: Vec<ast::Name> =
                [database].into_iter().chain(&name.schema).chain([&name.name]).cloned().collect();
            self.check_database(database, &parts, name.at())?;
        }
        match self.catalog().resolve_relation(self.environment.path, schema, name.name.as_str()) {
            Some(table) => Ok(table.clone()),
            None => {
                let written = schema.map_or_else(|| name.name.text.clone(), |schema| format!("{schema}.{}", name.name));
                Err(self.error_at(
                    name.at(),
                    sqlstate::UNDEFINED_TABLE,
                    format!("relation \"{written}\" does not exist"),
                ))
            }
        }
    }

    /// Refuses a name, made of `parts`, that is qualified by another database than the current one.
    pub(super) fn check_database(&self, database: &ast::Name, parts: &[ast::Name], at: ast::At) -> SqlResult<()> {
        if self.catalog().database_by_oid(self.environment.path.database).is_some_and(|own| own.name == database.text) {
            return Ok(());
        }
        let name = parts.iter().map(ast::Name::as_str).collect::<Vec<_>>().join(".");
        Err(self.error_at(
            at,
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cross-database references are not implemented: {name}"),
        ))
    }

    /// A view is its query, bound where nothing around it can be seen.
    fn view(&mut self, table: &Table, definition: &str) -> SqlResult<Plan> {
        if self.views.contains(&table.oid) || self.views.len() > 100 {
            return Err(SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                format!("infinite recursion detected in rules for relation \"{}\"", table.name),
            ));
        }
        let statements = syntax::parse(definition)?;
        let [syntax::ParsedStatement { statement: Statement::Query(query), .. }] = &statements[..] else {
            return Err(SqlError::new(
                sqlstate::INTERNAL_ERROR,
                format!("the definition of view \"{}\" is not a query", table.name),
            ));
        };
        self.uses(table, TableUse::Read);
        self.views.push(table.oid);
        let levels = std::mem::take(&mut self.levels);
        let ctes = std::mem::take(&mut self.ctes);
        let inner = super::Environment::new(self.catalog(), self.environment.path, "");
        let environment = std::mem::replace(&mut self.environment, inner);
        let plan = self.query(query);
        self.environment = environment;
        self.levels = levels;
        self.ctes = ctes;
        self.views.pop();
        let mut plan = plan.map_err(|mut error| {
            // It points into the view's text, which the client did not send.
            error.0.position = None;
            error
        })?;
        for (field, column) in plan.fields.iter_mut().zip(table.visible_columns()) {
            field.name.clone_from(&column.name);
            field.origin = Some((table.oid, column.attnum));
        }
        Ok(plan)
    }

    /// The names of a subquery's columns under its alias.
    fn named_scope(&self, plan: &Plan, alias: Option<&ast::Alias>, at: ast::At) -> SqlResult<Scope> {
        let mut columns = columns_of(&plan.fields);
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

    fn functions(&mut self, functions: &ast::FunctionsRef, left: &Scope) -> SqlResult<Item> {
        let ((bound, mut subqueries), mut bindings) = self.beside(left.clone(), |binder| {
            let outside = std::mem::take(&mut binder.level().pending.subqueries);
            let bound = binder.in_clause(Clause::FromFunction, |binder| binder.calls_in_from(functions));
            let subqueries = std::mem::replace(&mut binder.level().pending.subqueries, outside);
            Ok((bound?, subqueries))
        })?;
        // Arguments are over the row of the items to the left, which an Apply hands in as parameters.
        let single = bound.len() == 1;
        let mut calls = Vec::with_capacity(bound.len());
        let mut fields = Vec::new();
        for (mut call, out_names) in bound {
            for arg in &mut call.args {
                self.outer_arguments(arg, left.width, &mut bindings);
            }
            // A result without a name of its own is called after the alias, or else after the function.
            let names = match (&functions.alias, out_names.is_empty()) {
                (_, false) => out_names,
                (Some(alias), true) if single => vec![alias.name.text.clone()],
                (_, true) => vec![expr::functions::by_id(call.function).map_or("", |entry| entry.name).to_owned()],
            };
            fields.extend(names.into_iter().zip(&call.columns).map(|(name, ty)| Field { name, ty: *ty, origin: None }));
            calls.push(call);
        }
        if functions.ordinality {
            fields.push(Field { name: "ordinality".to_owned(), ty: SqlType::INT8, origin: None });
        }
        for expr in subqueries.iter_mut().flat_map(PendingSubquery::outer_exprs) {
            self.outer_arguments(expr, left.width, &mut bindings);
        }
        let plan = self.function_scan(calls, functions.ordinality, fields, &subqueries);
        let has_records = plan.fields.iter().any(|field| field.ty.record_columns().is_some());
        let plan = if has_records { with_records_expanded(plan) } else { plan };
        let name = functions.calls.first().and_then(|function| function.call.name.last().cloned());
        let alias = functions.alias.clone().or_else(|| name.map(|name| ast::Alias { name, columns: Vec::new() }));
        let mut scope = self.named_scope(&plan, alias.as_ref(), functions.at)?;
        scope.relations[0].is_scalar = plan.width() == 1 && !has_records;
        Ok(Item { plan, scope, bindings })
    }

    fn calls_in_from(&mut self, functions: &ast::FunctionsRef) -> SqlResult<Vec<(SetCall, Vec<String>)>> {
        let mut out = Vec::with_capacity(functions.calls.len());
        for function in &functions.calls {
            if !function.columns.is_empty() {
                return Err(self.error_at(
                    function.at,
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "a column definition list is not supported",
                ));
            }
            let several_arrays = function.call.args.len() > 1
                && !function.call.variadic
                && function.call.name.last().is_some_and(|name| name.text == "unnest");
            if !several_arrays {
                out.push(self.call_in_from(&function.call, function.at)?);
                continue;
            }
            // unnest(a, b) is ROWS FROM (unnest(a), unnest(b)).
            for array in &function.call.args {
                let call = ast::Call { args: vec![array.clone()], ..function.call.clone() };
                out.push(self.call_in_from(&call, function.at)?);
            }
        }
        Ok(out)
    }

    /// Subqueries in the arguments are computed once, beside the scan, and handed in as parameters.
    fn function_scan(
        &mut self,
        mut calls: Vec<SetCall>,
        ordinality: bool,
        fields: Vec<Field>,
        subqueries: &[PendingSubquery],
    ) -> Plan {
        if subqueries.is_empty() {
            return Plan::new(Node::FunctionScan { calls, ordinality }, fields);
        }
        let args = calls.iter_mut().flat_map(|call| &mut call.args);
        let outer = apply_subqueries(Plan::one_row(), args, subqueries, &mut Applied::default());
        let width = outer.width();
        let mut bindings = Vec::new();
        for arg in calls.iter_mut().flat_map(|call| &mut call.args) {
            self.outer_arguments(arg, width, &mut bindings);
        }
        let mut together = outer.fields.clone();
        together.extend(fields.iter().cloned());
        let columns =
            fields.iter().enumerate().map(|(at, field)| Expr::Column { index: width + at, ty: field.ty }).collect();
        let inner = Box::new(Plan::new(Node::FunctionScan { calls, ordinality }, fields));
        let kind = ApplyKind::Lateral { left_join: false, condition: None };
        let apply = Apply { outer: Box::new(outer), inner, bindings, kind, guard: None };
        Plan::new(Node::Apply(apply), together).project(columns)
    }

    /// Turns columns of the items to the left into parameter slots; marks stay.
    fn outer_arguments(&mut self, arg: &mut Expr, width: usize, bindings: &mut Vec<(usize, Expr)>) {
        super::stage::substitute_typed(arg, &mut |index, ty| {
            if index >= marks::FIRST {
                return None;
            }
            debug_assert!(index < width, "it refers to the items to its left");
            let known = bindings
                .iter()
                .find(|(_, bound)| matches!(bound, Expr::Column { index: known, .. } if *known == index));
            let slot = match known {
                Some((slot, _)) => *slot,
                None => {
                    let slot = self.new_slot();
                    bindings.push((slot, Expr::Column { index, ty }));
                    slot
                }
            };
            Some(Expr::Param { index: slot, ty })
        });
    }

    /// A scope of its own over a table's row: for defaults, checks, RETURNING.
    pub(super) fn table_scope(table: &Table, alias: Option<&str>) -> Scope {
        let columns: Vec<Column> = row_columns(table)
            .enumerate()
            .map(|(index, column)| Column {
                name: column.name.clone(),
                ty: column.ty,
                index,
                origin: Some((table.oid, column.attnum)),
                hidden: column.hidden,
                unexpanded: false,
                computed: None,
            })
            .collect();
        let width = columns.len();
        Scope::of(
            Relation { table: Some(table.oid), ..Relation::derived(alias.unwrap_or(&table.name), columns) },
            width,
        )
    }

    /// The names of the table that an INSERT writes to. Without an alias it may be qualified by its schema.
    pub(super) fn insert_scope(&self, table: &Table, alias: Option<&ast::Name>) -> Scope {
        let mut scope = Binder::table_scope(table, alias.map(ast::Name::as_str));
        if alias.is_none() {
            scope.relations[0].schema = self.catalog().schema_by_oid(table.schema).map(|schema| schema.name.clone());
        }
        scope
    }

    /// Runs `bind` in a level of its own with these names.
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

/// A function in FROM that returns rows, such as `unnest` of an array of them, has a column for each of their fields.
fn with_records_expanded(plan: Plan) -> Plan {
    let (mut exprs, mut fields) = (Vec::new(), Vec::new());
    for (column, field) in plan.columns().into_iter().zip(&plan.fields) {
        let Some(parts) = field.ty.record_columns() else {
            exprs.push(column);
            fields.push(field.clone());
            continue;
        };
        for (index, (name, ty)) in parts.iter().enumerate() {
            exprs.push(field_of(&column, index, *ty));
            fields.push(Field { name: name.to_string(), ty: *ty, origin: None });
        }
    }
    Plan::new(Node::Project { input: Box::new(plan), exprs }, fields)
}

/// A table's row as plans have it: its live columns in their order, the hidden row id last.
pub(super) fn row_columns(table: &Table) -> impl Iterator<Item = &catalog::ColumnDescriptor> {
    let shown = table.columns.iter().filter(|column| !column.dropped && !column.hidden);
    shown.chain(table.columns.iter().filter(|column| !column.dropped && column.hidden))
}

/// All of a table, then its system columns.
fn scan(table: &Table, system_columns: &[SystemColumn]) -> Plan {
    let mut columns: Vec<_> = row_columns(table).map(|column| column.id).collect();
    let fields = row_columns(table).map(|column| Field {
        name: column.name.clone(),
        ty: column.ty,
        origin: Some((table.oid, column.attnum)),
    });
    let mut fields: Vec<Field> = fields.collect();
    if table.has_system_columns() {
        columns.extend(system_columns.iter().map(|column| column.id()));
        fields.extend(system_columns.iter().map(|column| system_field(table, *column)));
    }
    let node = match &table.kind {
        RelationKind::Sequence(_) | RelationKind::Virtual => {
            Node::VirtualScan { table: table.clone(), columns, equal: Vec::new(), filter: None }
        }
        _ => Node::Scan(Scan {
            table: table.clone(),
            index: table.primary().map_or(keyspace::IndexId::PRIMARY, |index| index.id),
            columns,
            ranges: KeyRanges::All,
            filter: None,
            reverse: false,
            ordered: false,
            limit_hint: None,
            lock: None,
        }),
    };
    Plan::new(node, fields)
}

pub(super) fn system_field(table: &Table, column: SystemColumn) -> Field {
    Field { name: column.name().to_owned(), ty: column.ty(), origin: Some((table.oid, column.attnum())) }
}

pub(super) fn columns_of(fields: &[Field]) -> Vec<Column> {
    fields.iter().enumerate().map(|(index, field)| Column::of_field(index, field)).collect()
}
