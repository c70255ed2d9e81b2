//! Row-level security.
//!
//! The policies for existing rows become filters below a `Barrier`, so that no function of the statement sees a hidden
//! row. Those for new rows become queries that the write pipeline runs over them.

use std::sync::Arc;

use catalog::{ColumnUse, PolicyCommand, PolicyDescriptor, Principal, Referent, StoredQuery, Table};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast;
use types::Oid;

use super::from::stored_fields;
use super::phase::{Applied, apply_filter_subqueries};
use super::scope::{Clause, Scope};
use super::subquery::PendingSubquery;
use super::{Binder, Environment, literal};
use crate::plan::write::{CheckedRow, PolicyCheck, RowQuery};
use crate::plan::{Node, Plan};

/// Binds a USING or WITH CHECK condition, whose text is `environment.source`, and records its bindings.
pub fn bind_policy(table: &Table, environment: Environment<'_>) -> SqlResult<StoredQuery> {
    let written = syntax::parse_expression(environment.source)?;
    let mut binder = Binder::recording(environment);
    binder.run(|binder| {
        binder.record_relation(table, StoredQuery::POLICY_TABLE_POSITION);
        let name = ColumnUse { qualifier: Some(table.name.clone()), name: String::new(), relation: Some(table.oid) };
        binder.record(StoredQuery::POLICY_TABLE_NAME_POSITION, None, || Referent::Column(name));
        let rows = binder.rows_of(table, 0)?;
        binder.policy_condition(table, &rows, &written, &mut Vec::new())
    })?;
    binder.take_stored_query()
}

/// Which condition of a policy applies.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Using,
    WithCheck,
}

/// A test that a row must pass: one restrictive policy, or any of the permissive ones.
struct Test<'t> {
    /// `None` for the permissive policies.
    name: Option<&'t str>,
    /// The conditions with the OIDs of their policies.
    any_of: Vec<(Oid, &'t Arc<StoredQuery>)>,
}

impl Test<'_> {
    fn is_same(&self, other: &Test<'_>) -> bool {
        let address = |(_, condition): &(Oid, &Arc<StoredQuery>)| Arc::as_ptr(condition);
        self.any_of.iter().map(address).eq(other.any_of.iter().map(address))
    }
}

/// The tests of the policies for all of `parts`. A policy FOR ALL is tested once.
fn tests<'t>(principal: &Principal<'t>, table: &'t Table, parts: &[(PolicyCommand, Part)]) -> Vec<Test<'t>> {
    let mut tests: Vec<Test<'t>> = Vec::new();
    let versions = principal.restricting_versions(table);
    let each = parts.iter().flat_map(|part| versions.into_iter().flatten().map(move |version| (part, version)));
    for ((command, part), version) in each {
        let condition = |policy: &'t PolicyDescriptor| match part {
            Part::Using => Some((policy.oid, policy.using.as_ref()?)),
            Part::WithCheck => Some((policy.oid, policy.with_check.as_ref().or(policy.using.as_ref())?)),
        };
        let (permissive, restrictive): (Vec<_>, Vec<_>) =
            principal.policies(version, *command).into_iter().partition(|policy| policy.permissive);
        let permissive = Test { name: None, any_of: permissive.into_iter().filter_map(condition).collect() };
        let restrictive = restrictive
            .into_iter()
            .filter_map(|policy| Some(Test { name: Some(&policy.name), any_of: vec![condition(policy)?] }));
        for test in [permissive].into_iter().chain(restrictive) {
            if !tests.iter().any(|known| known.is_same(&test)) {
                tests.push(test);
            }
        }
    }
    tests
}

/// Sets [`Scan::has_policies`](crate::plan::Scan::has_policies) for the table whose rows the plan returns.
fn mark_policies(rows: &mut Plan) {
    match &mut rows.node {
        Node::Scan(scan) => scan.has_policies = true,
        node => node.inputs_mut().into_iter().take(1).for_each(mark_policies),
    }
}

impl<'a> Binder<'a> {
    /// The role with its privileges, if the table's policies restrict it. `None` as `role` is the current role.
    pub(super) fn restricted(&self, table: &Table, role: Option<Oid>) -> SqlResult<Option<Principal<'a>>> {
        let path = self.environment.path;
        let applies = self.catalog().has_row_security(table) && !self.is_definition;
        let Some(current) = path.role.filter(|_| applies) else { return Ok(None) };
        let principal = self.catalog().principal(path.database, role.unwrap_or(current));
        if !principal.is_subject_to_policies(table) {
            return Ok(None);
        }
        if self.environment.row_security {
            return Ok(Some(principal));
        }
        let message = format!("query would be affected by row-level security policy for table \"{}\"", table.name);
        let error = SqlError::permission_denied(message);
        let hint = "To disable the policy for the table's owner, use ALTER TABLE NO FORCE ROW LEVEL SECURITY.";
        Err(if principal.has_privileges_of(table.owner) { error.with_hint(hint) } else { error })
    }

    /// Keeps those of a table's rows that the policies for all of `commands` show to the role.
    pub(super) fn visible_rows(
        &mut self,
        table: &Table,
        mut rows: Plan,
        role: Option<Oid>,
        commands: &[PolicyCommand],
    ) -> SqlResult<Plan> {
        let Some(principal) = self.restricted(table, role)? else { return Ok(rows) };
        mark_policies(&mut rows);
        let parts: Vec<_> = commands.iter().map(|command| (*command, Part::Using)).collect();
        for test in tests(&principal, table, &parts) {
            rows = self.passing(table, rows, role, &test)?;
        }
        Ok(rows.under_barrier())
    }

    /// Adds the SELECT policies to `rows`, which those for `command` have filtered already. The columns stay the same.
    pub(super) fn selectable_rows(
        &mut self,
        table: &Table,
        mut rows: Plan,
        role: Option<Oid>,
        command: Option<PolicyCommand>,
    ) -> SqlResult<Plan> {
        let Some(principal) = self.restricted(table, role)? else { return Ok(rows) };
        let mut parts = Vec::from_iter(command.map(|command| (command, Part::Using)));
        let (row, applied) = (rows.row_ids(), tests(&principal, table, &parts).len());
        parts.push((PolicyCommand::Select, Part::Using));
        for test in &tests(&principal, table, &parts)[applied..] {
            rows = self.passing(table, rows, role, test)?;
        }
        self.late.supply(&mut rows);
        Ok(rows.with_row(&row))
    }

    /// The checks of one kind of row that a statement writes.
    pub(super) fn policy_checks(
        &mut self,
        table: &Table,
        role: Option<Oid>,
        row: CheckedRow,
        parts: &[(PolicyCommand, Part)],
    ) -> SqlResult<Vec<PolicyCheck>> {
        let Some(principal) = self.restricted(table, role)? else { return Ok(Vec::new()) };
        let check = |test: Test<'_>| {
            let id = self.new_cte();
            let fields = stored_fields(table).into_iter().map(|field| self.with_stored_type(field)).collect();
            let rows = self.ids.define(Node::WorkingTable { id }, fields);
            let passing = RowQuery { id, plan: Box::new(self.passing(table, rows, role, &test)?) };
            Ok(PolicyCheck { row, policy: test.name.map(str::to_owned), passing })
        };
        tests(&principal, table, parts).into_iter().map(check).collect()
    }

    fn passing(&mut self, table: &Table, rows: Plan, role: Option<Oid>, test: &Test<'_>) -> SqlResult<Plan> {
        let (mut conditions, mut subqueries) = (Vec::new(), Vec::new());
        for (policy, stored) in &test.any_of {
            if self.expansion.policies.contains(policy) {
                let message = format!("infinite recursion detected in policy for relation \"{}\"", table.name);
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
            }
            self.catalog().check_policy_columns(stored)?;
            self.catalog().check_earlier_policy(table, stored)?;
            let written = syntax::parse_expression(&stored.text)?;
            self.expansion.policies.push(*policy);
            let bound = self.in_stored(stored, role, |it| it.policy_condition(table, &rows, &written, &mut subqueries));
            self.expansion.policies.pop();
            conditions.push(bound?);
        }
        let mut condition = match conditions.len() {
            0 => literal::boolean(false),
            1 => conditions.remove(0),
            _ => Expr::Or(conditions),
        };
        let row = rows.row_ids();
        Ok(apply_filter_subqueries(rows, &mut condition, &subqueries, &mut Applied::new(&self.ids))
            .filtered([condition])
            .with_row(&row))
    }

    /// Binds a condition over `rows`. Its subqueries are added to `subqueries`.
    pub(super) fn policy_condition(
        &mut self,
        table: &Table,
        rows: &Plan,
        written: &ast::Expr,
        subqueries: &mut Vec<PendingSubquery>,
    ) -> SqlResult<Expr> {
        let name = match self.referent(StoredQuery::POLICY_TABLE_NAME_POSITION) {
            Some(Referent::Column(ColumnUse { qualifier: Some(name), .. })) => name,
            _ => &table.name,
        };
        let name = ast::ObjectName::unqualified(ast::Name::new(name, StoredQuery::POLICY_TABLE_POSITION));
        let scope = Scope::of(self.relation_names(table, rows, &name, None)?);
        let (condition, level) = self.in_level(scope, Clause::Policy, |binder| {
            binder.level().pending.subqueries = std::mem::take(subqueries);
            let bound = binder.expr(written)?;
            binder.condition(bound, "POLICY", written.at)
        })?;
        *subqueries = level.pending.subqueries;
        Ok(condition)
    }
}
