//! The privileges that a write needs, and the policies that restrict it.
//!
//! A write through a view needs its privileges twice: the user needs them on the view, and the view's owner on the relation
//! below. SELECT is needed, and SELECT policies apply, only if the statement reads a column of its target.

use catalog::{PolicyCommand, Privileges, TriggerEvent};
use sqlstate::SqlResult;
use types::Oid;

use super::target::Target;
use crate::bind::Binder;
use crate::bind::late_columns::input_with;
use crate::bind::policy::Part;
use crate::plan::write::{CheckedRow, Operation, PolicyCheck};
use crate::plan::{Node, Plan, deeper};

impl Binder<'_> {
    /// Notes an assignment to a visible column of the relation that the statement names.
    pub(super) fn assigns_column(&mut self, target: &Target, mut ordinal: usize, privilege: Privileges) {
        let (table, named) = (target.relation().oid, target.relation().visible_columns().nth(ordinal));
        self.depend_on(named.map(|column| catalog::ObjectId::Column { table, column: column.id }));
        let relations = target.views.iter().map(|view| &view.view).chain([&target.table]);
        for (depth, (relation, mention)) in relations.zip(&target.mentions).enumerate() {
            let Some(column) = relation.visible_columns().nth(ordinal) else { return };
            self.findings.needs.add_column(*mention, privilege, column.attnum);
            let Some(below) = target.views.get(depth).and_then(|view| view.base_columns[ordinal]) else { return };
            ordinal = below;
        }
    }

    /// To be called once all clauses of the statement have been bound.
    pub(super) fn require_write_privileges(&mut self, target: &Target, operation: &Operation) {
        let privileges = operation.events().into_iter().map(|event| match event {
            TriggerEvent::Insert => Privileges::INSERT,
            TriggerEvent::Update => Privileges::UPDATE,
            TriggerEvent::Delete | TriggerEvent::Truncate => Privileges::DELETE,
        });
        // A MERGE without actions only reads.
        let privileges = privileges.reduce(|a, b| a | b).unwrap_or(Privileges::SELECT);
        target.mentions.iter().for_each(|mention| self.findings.needs.add(*mention, privileges));
        if self.findings.needs.is_read(target.mentions[0]) {
            target.mentions.iter().for_each(|mention| self.findings.needs.add(*mention, Privileges::SELECT));
        } else {
            target.mentions.iter().for_each(|mention| self.findings.needs.forget_reads(*mention));
        }
    }

    pub(super) fn role_at_table(&self, target: &Target) -> Option<Oid> {
        self.findings.needs.role(target.mentions[target.views.len()])
    }

    /// Hides the rows of the target that the role may not select, if the statement has turned out to read it.
    pub(super) fn apply_select_policies(
        &mut self,
        target: &Target,
        input: &mut Plan,
        operation: &Operation,
    ) -> SqlResult<()> {
        let command = match operation {
            Operation::Update(_) => Some(PolicyCommand::Update),
            Operation::Delete => Some(PolicyCommand::Delete),
            Operation::Merge(_) => None,
            Operation::Insert(_) | Operation::Load | Operation::BuildIndex(_) => return Ok(()),
        };
        let role = self.role_at_table(target);
        if self.findings.needs.is_read(target.mentions[0]) && self.restricted(&target.table, role)?.is_some() {
            let mut restrict = |rows: Plan| self.selectable_rows(&target.table, rows, role, command);
            let is_restricted = below_lowest_barrier(input, target.old_row[0], &mut restrict)?;
            assert!(is_restricted, "the rows of a restricted table pass through a barrier");
        }
        Ok(())
    }

    /// The checks of the rows that policies do not simply hide. A statement that reads its target may not write a row
    /// that it could not select.
    pub(super) fn write_policy_checks(
        &mut self,
        target: &Target,
        operation: &Operation,
        has_returning: bool,
    ) -> SqlResult<Vec<PolicyCheck>> {
        use {CheckedRow as Row, PolicyCommand as Command};
        let is_read = self.findings.needs.is_read(target.mentions[0]);
        let mut kinds = Vec::new();
        for event in operation.events() {
            match (event, operation) {
                (TriggerEvent::Insert, Operation::Merge(_)) => {
                    kinds.push((Row::Inserted, Command::Insert, is_read && has_returning))
                }
                (TriggerEvent::Insert, _) => kinds.push((Row::Inserted, Command::Insert, is_read)),
                (TriggerEvent::Update, Operation::Insert(_)) => {
                    kinds.push((Row::Conflicting, Command::Update, is_read))
                }
                (TriggerEvent::Update, Operation::Merge(_)) => kinds.push((Row::MergeUpdates, Command::Update, false)),
                (TriggerEvent::Delete, Operation::Merge(_)) => kinds.push((Row::MergeDeletes, Command::Delete, false)),
                _ => {}
            }
            if event == TriggerEvent::Update {
                kinds.push((Row::Updated, Command::Update, is_read));
            }
        }
        let mut checks = Vec::new();
        for (row, command, must_be_visible) in kinds {
            let part = if matches!(row, Row::Inserted | Row::Updated) { Part::WithCheck } else { Part::Using };
            let visible = must_be_visible.then_some((Command::Select, Part::Using));
            let parts: Vec<_> = [(command, part)].into_iter().chain(visible).collect();
            checks.extend(self.policy_checks(&target.table, self.role_at_table(target), row, &parts)?);
        }
        Ok(checks)
    }
}

/// Replaces the input of the lowest barrier that the column `id` passes through. Returns false if there is none.
fn below_lowest_barrier(
    plan: &mut Plan,
    id: usize,
    replace: &mut dyn FnMut(Plan) -> SqlResult<Plan>,
) -> SqlResult<bool> {
    let is_barrier = matches!(plan.node, Node::Barrier { .. });
    let Some(input) = input_with(&mut plan.node, id) else { return Ok(false) };
    if deeper(|| below_lowest_barrier(input, id, replace))? {
        return Ok(true);
    }
    if is_barrier {
        *input = replace(input.take())?;
    }
    Ok(is_barrier)
}
