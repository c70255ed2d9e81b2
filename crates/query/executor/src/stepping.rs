//! Keeps batching invisible when settings change while a plan runs.
//!
//! PostgreSQL takes a row through all streaming nodes, and to the client, before it computes the next. Two rules have that effect:
//!
//! * A node that may change settings returns one row at a time if a node above it reads them.
//! * A node that reads settings computes only the rows that are consumed before anything above it may change them.
//!
//! Both limit a node's [`Step`] and leave the [`Demand`] on its input alone, so rows are still read in pages. A plan that changes
//! no settings, and whose consumer cannot either, is not affected.

use catalog::{TriggerDescriptor, TriggerEvent, TriggerTiming};
use planner::plan::expression::has_fixed_text;
use planner::plan::write::Operation;
use planner::plan::{Node, Plan, SetKind};

use crate::demand::Demand;

/// What a whole plan does with settings.
#[derive(Clone, Copy, Default)]
pub struct SettingUse {
    reads: bool,
    may_change: bool,
    /// The plan itself calls `set_config`. Few routines and triggers change settings, so they do not justify extra requests.
    calls_set_config: bool,
    affects_output: bool,
    locks_rows: bool,
}

impl SettingUse {
    pub fn of(plan: &Plan) -> SettingUse {
        let may_change = plan.nodes().any(may_change);
        SettingUse {
            reads: plan.nodes().any(Node::reads_settings),
            may_change,
            calls_set_config: may_change && plan.calls_set_config(),
            affects_output: !plan.fields.iter().all(|field| has_fixed_text(field.ty)),
            locks_rows: plan.nodes().any(|node| matches!(node, Node::LockRows { .. })),
        }
    }

    pub fn reads(self) -> bool {
        self.reads
    }

    /// Whether running the plan may change the text form of its results.
    pub fn may_change_output(self) -> bool {
        self.affects_output && self.may_change
    }
}

/// What the consumers of a part of a plan do with settings.
#[derive(Clone, Default)]
pub struct Stepping {
    plan: SettingUse,
    are_read: bool,
    /// The number of rows that they take before they may change settings.
    unchanged_for: Demand,
}

/// How far one operator may compute ahead of its consumer. The default has no limit.
#[derive(Clone, Default)]
pub struct Step {
    limit: Demand,
    /// The results of one input batch must be returned before the next batch is read.
    pub ends_with_batch: bool,
    /// Results that were computed ahead or cached become invalid if settings change.
    pub watches_settings: bool,
}

impl Step {
    /// The most rows to compute now.
    pub fn rows(&self) -> usize {
        self.limit.rows()
    }

    pub fn is_limited(&self) -> bool {
        !self.limit.is_always_all()
    }
}

impl Stepping {
    pub fn new(plan: SettingUse, unchanged_for: Demand) -> Stepping {
        Stepping { plan, are_read: plan.affects_output, unchanged_for }
    }

    /// The step of the root of `plan`, and the stepping of its inputs. `None` if settings cannot change.
    pub fn enter(&self, plan: &Plan) -> Option<(Step, Stepping)> {
        if !self.may_change() {
            return None;
        }
        let node = &plan.node;
        let reads = holds_for_each_row(node, Node::reads_settings);
        let changes = self.plan.may_change && holds_for_each_row(node, may_change);
        let limit = if changes && self.are_read {
            Demand::at_most(1)
        } else if reads {
            self.unchanged_for.clone()
        } else {
            Demand::default()
        };
        let step = Step { limit, ends_with_batch: self.splits_batches(), watches_settings: reads };
        let mut inputs =
            if is_blocking(node) { Stepping { plan: self.plan, ..Stepping::default() } } else { self.clone() };
        // The readers of a CTE are not above it in the plan.
        inputs.are_read |= reads || matches!(node, Node::With { .. }) && self.plan.reads;
        if changes {
            inputs.unchanged_for = Demand::at_most(1);
        }
        inputs.allow_batches_for(std::iter::once(node));
        Some((step, inputs))
    }

    /// Lets rows be computed ahead if one of `consumers` is a join, or would otherwise need a request for each.
    pub fn allow_batches_for<'p>(&mut self, mut consumers: impl Iterator<Item = &'p Node>) {
        let needs_batches = |consumer: &Node| match consumer {
            Node::Join(_) | Node::LookupJoin { .. } => true,
            Node::Apply(apply) => !apply.bindings.is_empty() && apply.inner.nodes().any(|node| node.scan().is_some()),
            // A cursor locks only the rows that it fetches in any case.
            Node::LockRows { .. } => self.plan.may_change,
            Node::Modify(modify) => !matches!(modify.operation, Operation::Insert(_)) || !may_change(consumer),
            _ => false,
        };
        if self.may_change_above() && !self.plan.calls_set_config && consumers.any(needs_batches) {
            self.unchanged_for = Demand::default();
        }
    }

    pub fn may_change(&self) -> bool {
        self.plan.may_change || self.may_change_above()
    }

    pub fn may_change_above(&self) -> bool {
        !self.unchanged_for.is_always_all()
    }

    pub fn is_change_certain(&self) -> bool {
        self.plan.calls_set_config
    }

    /// Whether batches are split only as a precaution, against a change of settings that is unlikely.
    pub fn splits_as_precaution(&self) -> bool {
        self.splits_batches() && !self.plan.calls_set_config && !self.plan.locks_rows
    }

    fn splits_batches(&self) -> bool {
        self.plan.may_change && self.are_read
    }
}

/// Tests a node, and the subquery that it runs for each row.
fn holds_for_each_row(node: &Node, test: fn(&Node) -> bool) -> bool {
    test(node) || matches!(node, Node::Apply(apply) if !apply.bindings.is_empty() && apply.inner.nodes().any(test))
}

/// The new values of an update are computed in the `Modify` node, so only the triggers of an insertion concern other nodes.
fn may_change(node: &Node) -> bool {
    let precedes_insertion = |trigger: &TriggerDescriptor| {
        trigger.for_each_row && trigger.timing != TriggerTiming::After && trigger.events.contains(&TriggerEvent::Insert)
    };
    node.may_run_statements()
        || matches!(node, Node::Modify(modify)
            if matches!(modify.operation, Operation::Insert(_)) && modify.table.triggers.iter().any(precedes_insertion))
}

/// Whether the node computes a result from many input rows.
fn is_blocking(node: &Node) -> bool {
    matches!(
        node,
        Node::Sort { .. }
            | Node::Aggregate { .. }
            | Node::SetOperation { kind: SetKind::Intersect | SetKind::Except, .. }
    )
}
