//! The order in which the subcommands of one ALTER TABLE run.
//!
//! It is PostgreSQL's order and not the written one, so that `ADD PRIMARY KEY (b), DROP CONSTRAINT t_pkey` and
//! `ADD CHECK (b > 0), ADD COLUMN b int` work.

use syntax::ast::{AlterTableAction, ColumnChange, ColumnDefinition, TableConstraintKind};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pass {
    Drop,
    AlterType,
    AddColumn,
    SetExpression,
    SetNotNull,
    UseIndex,
    AddKey,
    AddOtherConstraint,
    Other,
}

#[derive(Clone, Copy)]
pub enum Step<'a> {
    Action(&'a AlterTableAction),
    /// The PRIMARY KEY and UNIQUE constraints in the definition of an added column.
    ColumnKeys(&'a ColumnDefinition),
    /// Its CHECK and REFERENCES constraints.
    ColumnConstraints(&'a ColumnDefinition),
}

/// Divides the subcommands into groups that run like consecutive statements.
///
/// Unlike in PostgreSQL, ATTACH and DETACH PARTITION can be part of a list. The other subcommands reach only the partitions that
/// stay, so they run after a partition has left and before one joins. SPLIT AT is in no group, because it follows them all.
pub fn groups(actions: &[AlterTableAction]) -> Vec<Vec<&AlterTableAction>> {
    let (mut before, mut others, mut after) = (Vec::new(), Vec::new(), Vec::new());
    let mut attached: Vec<&str> = Vec::new();
    for action in actions {
        match action {
            AlterTableAction::AttachPartition { partition, .. } => {
                attached.push(partition.name.as_str());
                after.push(action);
            }
            AlterTableAction::DetachPartition { partition, .. } if attached.contains(&partition.name.as_str()) => {
                after.push(action);
            }
            AlterTableAction::DetachPartition { .. } => before.push(action),
            AlterTableAction::SplitAt(_) => {}
            _ => others.push(action),
        }
    }
    [before, others, after].into_iter().filter(|group| !group.is_empty()).collect()
}

/// The steps in execution order, each with the position of its subcommand.
pub fn steps(actions: &[AlterTableAction]) -> Vec<(usize, Step<'_>)> {
    let mut steps = Vec::with_capacity(actions.len());
    for (position, action) in actions.iter().enumerate() {
        steps.push((pass_of(action), position, Step::Action(action)));
        if let AlterTableAction::AddColumn { column, .. } = action {
            steps.push((Pass::AddKey, position, Step::ColumnKeys(column)));
            steps.push((Pass::AddOtherConstraint, position, Step::ColumnConstraints(column)));
        }
    }
    steps.sort_by_key(|(pass, ..)| *pass);
    steps.into_iter().map(|(_, position, step)| (position, step)).collect()
}

fn pass_of(action: &AlterTableAction) -> Pass {
    match action {
        AlterTableAction::DropColumn { .. } | AlterTableAction::DropConstraint { .. } => Pass::Drop,
        AlterTableAction::AddColumn { .. } => Pass::AddColumn,
        AlterTableAction::AlterColumn { change, .. } => match change {
            ColumnChange::DropDefault
            | ColumnChange::DropNotNull
            | ColumnChange::DropIdentity { .. }
            | ColumnChange::DropExpression { .. } => Pass::Drop,
            ColumnChange::SetType { .. } => Pass::AlterType,
            ColumnChange::SetExpression(_) => Pass::SetExpression,
            ColumnChange::SetNotNull => Pass::SetNotNull,
            ColumnChange::SetDefault(_) | ColumnChange::AddIdentity { .. } => Pass::AddOtherConstraint,
            ColumnChange::SetIdentity { .. } | ColumnChange::Hint(_) => Pass::Other,
        },
        AlterTableAction::AddConstraint(constraint) => match constraint.kind {
            TableConstraintKind::NotNull { .. } => Pass::SetNotNull,
            TableConstraintKind::UsingIndex { .. } => Pass::UseIndex,
            TableConstraintKind::PrimaryKey { .. } | TableConstraintKind::Unique { .. } => Pass::AddKey,
            _ => Pass::AddOtherConstraint,
        },
        _ => Pass::Other,
    }
}
