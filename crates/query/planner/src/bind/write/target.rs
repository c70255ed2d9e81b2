//! The relation that a statement writes to.

use catalog::{Catalog, ColumnDescriptor, PolicyCommand, Privileges, RelationKind, Table, TableUse, TriggerEvent};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast;

use super::view::{UpdatableView, computed_scope, has_instead_of_trigger};
use crate::bind::Binder;
use crate::bind::columns::ColumnIds;
use crate::bind::from::{Item, without_partitions};
use crate::bind::privileges::{Mention, role_within};
use crate::bind::scope::Scope;
use crate::plan::write::Operation;
use crate::plan::{Field, Modify, Node, Plan};

pub(super) struct Target {
    /// The table, or the view with an INSTEAD OF trigger, that receives the rows.
    pub table: Table,
    /// The automatically updatable views between the statement and `table`, outermost first.
    pub views: Vec<UpdatableView>,
    pub event: TriggerEvent,
    /// One for each of `views`, and the last for `table`.
    pub mentions: Vec<Mention>,
    /// The relation's name as it is written, which in a stored statement may be a former one.
    pub name: ast::ObjectName,
    /// The position of the relation's name.
    pub at: ast::At,
    /// The ids of the existing table row, once the statement has one.
    pub old_row: Vec<usize>,
    /// At version 18, the columns of a partition that have the identity of its partitioned table. They replace those of `table`.
    pub inherited_identities: Vec<ColumnDescriptor>,
}

/// How UPDATE, DELETE or MERGE names its target.
#[derive(Clone, Copy)]
pub(super) struct WrittenTarget<'s> {
    pub name: &'s ast::ObjectName,
    pub alias: Option<&'s ast::Name>,
    pub only: bool,
}

/// A column that a statement assigns to.
#[derive(Clone, Copy)]
pub(super) struct TargetColumn<'t> {
    /// The position in the table row.
    pub position: usize,
    pub descriptor: &'t ColumnDescriptor,
}

impl Target {
    /// The relation that the statement names.
    pub fn relation(&self) -> &Table {
        self.views.first().map_or(&self.table, |outermost| &outermost.view)
    }

    /// The table's column behind the visible column `ordinal` of the named relation.
    pub fn column(&self, ordinal: usize, event: TriggerEvent) -> SqlResult<TargetColumn<'_>> {
        let mut position = ordinal;
        for view in &self.views {
            position = view.base_columns[position].ok_or_else(|| view.read_only_column(position, event))?;
        }
        let descriptor = self.table.visible_columns().nth(position).expect("a view shows columns of its relation");
        Ok(self.table_column(position, descriptor))
    }

    fn table_column<'t>(&'t self, position: usize, own: &'t ColumnDescriptor) -> TargetColumn<'t> {
        let descriptor = self.inherited_identities.iter().find(|it| it.id == own.id).unwrap_or(own);
        TargetColumn { position, descriptor }
    }

    /// The column whose default applies to a position in the table row. A view's default overrides those below it.
    /// A partition without one uses the identity of its partitioned table.
    pub fn default_source<'t>(&'t self, catalog: &'t Catalog, column: TargetColumn<'t>) -> &'t ColumnDescriptor {
        let of_view = |(depth, view): (usize, &'t UpdatableView)| {
            let base = |ordinal| self.views[depth..].iter().try_fold(ordinal, |at, view| view.base_columns[at]);
            let mut columns = view.view.visible_columns().enumerate();
            columns.find(|(ordinal, it)| it.default.is_some() && base(*ordinal) == Some(column.position))
        };
        let own = self.views.iter().enumerate().find_map(of_view).map_or(column.descriptor, |(_, it)| it);
        if self.table.partition_of.is_none() || !own.not_null || own.default.is_some() {
            return own;
        }
        let mut above = catalog.ancestors(&self.table).into_iter().filter_map(|table| table.column_named(&own.name));
        above.find(|it| it.identity.is_some()).unwrap_or(own)
    }

    pub fn columns(&self) -> impl Iterator<Item = TargetColumn<'_>> {
        self.table.visible_columns().enumerate().map(move |(position, own)| self.table_column(position, own))
    }

    /// The fields of a table row.
    pub fn row_fields(&self) -> Vec<Field> {
        self.table.row_columns().map(field_of).collect()
    }

    /// A plan that reads table rows from the working table `id`.
    pub fn working_table(&self, id: usize, ids: &ColumnIds) -> Plan {
        ids.define(Node::WorkingTable { id }, self.row_fields())
    }
}

pub(super) fn field_of(column: &ColumnDescriptor) -> Field {
    Field { name: column.name.clone(), ty: column.ty, origin: None }
}

/// How error messages name a kind of write.
pub(super) fn verb(event: TriggerEvent) -> &'static str {
    match event {
        TriggerEvent::Insert => "insert into",
        TriggerEvent::Update => "update",
        TriggerEvent::Delete => "delete from",
        TriggerEvent::Truncate => "truncate",
    }
}

impl Binder<'_> {
    pub(super) fn write_target(&mut self, name: &ast::ObjectName, event: TriggerEvent) -> SqlResult<Target> {
        let named = self.named_target(name, event)?;
        self.writable_target(named)
    }

    /// The relation that the statement names, whatever its kind.
    pub(super) fn named_target(&mut self, name: &ast::ObjectName, event: TriggerEvent) -> SqlResult<Target> {
        let table = self.resolve_table(name)?;
        let mentions = vec![self.findings.needs.mention(&table, self.expansion.role, Privileges::NONE)];
        Ok(Target {
            table,
            views: Vec::new(),
            event,
            mentions,
            name: name.clone(),
            at: name.at(),
            old_row: Vec::new(),
            inherited_identities: Vec::new(),
        })
    }

    /// Follows automatically updatable views to the relation that receives the rows.
    pub(super) fn writable_target(&mut self, mut target: Target) -> SqlResult<Target> {
        let event = target.event;
        loop {
            self.check_writable(&target.table)?;
            self.uses(&target.table, TableUse::Write);
            let is_view = matches!(target.table.kind, RelationKind::View { .. });
            if !is_view || !self.environment.expands_target_views || has_instead_of_trigger(&target.table, event) {
                if self.is_version_18() {
                    let (catalog, table) = (self.catalog(), &target.table);
                    let columns = table.visible_columns().filter_map(|it| catalog.with_inherited_identity(table, it));
                    target.inherited_identities = columns.collect();
                }
                return Ok(target);
            }
            let (view, base) = self.updatable_view(&target.table, event, &target.views)?;
            target.mentions.push(self.findings.needs.mention(&base, role_within(&view.view), Privileges::NONE));
            target.views.push(view);
            target.table = base;
        }
    }

    /// The existing rows of the target under the names that the statement uses. The table row comes first. `command`
    /// selects the policies that hide rows. Those for SELECT are added once the statement is known to read the target.
    pub(super) fn target_rows(
        &mut self,
        target: &mut Target,
        written: WrittenTarget<'_>,
        command: Option<PolicyCommand>,
    ) -> SqlResult<Item> {
        let WrittenTarget { name, alias, only } = written;
        let only = if target.views.is_empty() { only } else { self.selects_only(target)? };
        if !only {
            target.table = self.catalog().hierarchy(&target.table);
        }
        let rows = self.rows_of(&target.table, target.at)?;
        target.old_row = rows.row_ids();
        let rows = if only { without_partitions(rows) } else { rows };
        let rows = self.visible_rows(&target.table, rows, self.role_at_table(target), command.as_slice())?;
        if target.views.is_empty() {
            let alias = alias.map(|name| ast::Alias { name: name.clone(), columns: Vec::new() });
            let scope = Scope::of(self.relation_names(&target.table, &rows, name, alias.as_ref())?);
            return Ok(Item { plan: rows, scope: scope.needing_select(target.mentions[0]), bindings: Vec::new() });
        }
        let (plan, columns) = self.through_views(target, 0, rows, &|_| true)?;
        let scope = self.target_scope(target, alias, &columns);
        Ok(Item { plan, scope, bindings: Vec::new() })
    }

    /// The names that the statement uses in ON CONFLICT for the table row with which `rows` begins.
    pub(super) fn new_row_scope(&mut self, target: &Target, alias: Option<&ast::Name>, rows: Plan) -> SqlResult<Scope> {
        let width = rows.ids.len();
        let (plan, columns) = self.through_views(target, 0, rows, &|_| false)?;
        if plan.outputs().len() > width {
            return Err(SqlError::not_supported("ON CONFLICT on a view with a subquery as a column"));
        }
        Ok(self.target_scope(target, alias, &columns))
    }

    /// The names of the relation that the statement names, whose columns have the values `columns`.
    pub(super) fn target_scope(&self, target: &Target, alias: Option<&ast::Name>, columns: &[Expr]) -> Scope {
        let mut scope = self.insert_scope(target.relation(), alias);
        if let Some(catalog::Referent::Relation(stored)) = self.referent(target.at) {
            let relation = &mut scope.relations[0];
            crate::bind::from::restore_names(&mut relation.columns, target.relation(), stored, &[]);
            relation.name.clone_from(&alias.unwrap_or(&target.name.name).text);
            if let (Some(schema), Some(written)) = (&mut relation.schema, &target.name.schema) {
                schema.clone_from(&written.text);
            }
        }
        computed_scope(scope.needing_select(target.mentions[0]), columns)
    }

    /// The node that writes to `target`, without RETURNING. The expressions of `operation` refer to positions.
    pub(super) fn modify(
        &mut self,
        target: &Target,
        mut input: Plan,
        operation: Operation,
        has_returning: bool,
    ) -> SqlResult<Modify> {
        let view_checks = if target.event == TriggerEvent::Delete { Vec::new() } else { self.view_checks(target)? };
        let conflict_checks = self.conflict_checks(target, &operation)?;
        self.require_write_privileges(target, &operation);
        self.apply_select_policies(target, &mut input, &operation)?;
        let mut policy_checks = self.write_policy_checks(target, &operation, has_returning)?;
        policy_checks.extend(conflict_checks);
        let node = Modify { view_checks, policy_checks, ..Modify::new(target.table.clone(), input, operation) };
        self.use_affected_tables(&node);
        Ok(node)
    }

    fn check_writable(&self, table: &Table) -> SqlResult<()> {
        table.check_supported()?;
        let name = &table.name;
        let message = match &table.kind {
            RelationKind::Virtual => return Err(self.refused_catalog_write(table)),
            RelationKind::Sequence(_) => format!("cannot change sequence \"{name}\""),
            RelationKind::MaterializedView { .. } => format!("cannot change materialized view \"{name}\""),
            RelationKind::Composite => format!("\"{name}\" is a composite type"),
            RelationKind::Table { .. }
            | RelationKind::Partitioned(_)
            | RelationKind::Hierarchy { .. }
            | RelationKind::View { .. } => return Ok(()),
        };
        Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message))
    }
}
