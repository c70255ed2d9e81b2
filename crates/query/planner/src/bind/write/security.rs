//! The privileges that a write needs, and the policies that restrict it.
//!
//! A write through a view needs its privileges twice: the user needs them on the view, and the view's owner on the relation
//! below. SELECT is needed, and SELECT policies apply, only if the statement reads a column of its target.

use catalog::{PolicyCommand, Privileges, TriggerEvent};
use sqlstate::SqlResult;
use types::Oid;

use super::target::Target;
use crate::bind::Binder;
use crate::bind::policy::Part;
use crate::plan::Plan;
use crate::plan::write::{CheckedRow, Operation, PolicyCheck};

impl Binder<'_> {
    /// Notes an assignment to a visible column of the relation that the statement names.
    pub(super) fn assigns_column(&mut self, target: &Target, mut ordinal: usize, privilege: Privileges) {
        let relations = target.views.iter().map(|view| &view.view).chain([&target.table]);
        for (depth, (relation, mention)) in relations.zip(&target.mentions).enumerate() {
            let Some(column) = relation.visible_columns().nth(ordinal) else { return };
            self.needs.add_column(*mention, privilege, column.attnum);
            let Some(below) = target.views.get(depth).and_then(|view| view.base_columns[ordinal]) else { return };
            ordinal = below;
        }
    }

    /// To be called once all clauses of the statement have been bound.
    pub(super) fn require_write_privileges(&mut self, target: &Target, operation: &Operation) -> SqlResult<()> {
        let privileges = operation.events().into_iter().map(|event| match event {
            TriggerEvent::Insert => Privileges::INSERT,
            TriggerEvent::Update => Privileges::UPDATE,
            TriggerEvent::Delete | TriggerEvent::Truncate => Privileges::DELETE,
        });
        // A MERGE without actions only reads.
        let privileges = privileges.reduce(|a, b| a | b).unwrap_or(Privileges::SELECT);
        target.mentions.iter().for_each(|mention| self.needs.add(*mention, privileges));
        if self.needs.is_read(target.mentions[0]) {
            target.mentions.iter().for_each(|mention| self.needs.add(*mention, Privileges::SELECT));
            return Ok(());
        }
        target.mentions.iter().for_each(|mention| self.needs.forget_reads(*mention));
        if target.event != TriggerEvent::Insert && self.restricted(&target.table, self.role_at_table(target))?.is_some()
        {
            self.unread_targets.insert(target.at);
        }
        Ok(())
    }

    fn role_at_table(&self, target: &Target) -> Option<Oid> {
        self.needs.role(target.mentions[target.views.len()])
    }

    pub(super) fn visible_target_rows(
        &mut self,
        target: &Target,
        rows: Plan,
        command: Option<PolicyCommand>,
    ) -> SqlResult<Plan> {
        let reads = (!self.unread_targets.contains(&target.at)).then_some(PolicyCommand::Select);
        let commands: Vec<_> = command.into_iter().chain(reads).collect();
        self.visible_rows(&target.table, rows, self.role_at_table(target), &commands)
    }

    /// The checks of the rows that policies do not simply hide. A statement that reads its target may not write a row
    /// that it could not select.
    pub(super) fn write_policy_checks(
        &mut self,
        target: &Target,
        operation: &Operation,
    ) -> SqlResult<Vec<PolicyCheck>> {
        use {CheckedRow as Row, PolicyCommand as Command};
        let is_read = self.needs.is_read(target.mentions[0]);
        let mut kinds = Vec::new();
        for event in operation.events() {
            match (event, operation) {
                (TriggerEvent::Insert, Operation::Merge(_)) => kinds.push((Row::Inserted, Command::Insert, false)),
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
