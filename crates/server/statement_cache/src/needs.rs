//! What a plan needs in order to run, and which of that each shortcut provides.
//!
//! A shortcut lists what it allows. A kind of node or a built-in function that is added later needs the general path until it is
//! classified otherwise.

use catalog::TableUses;
use functions::Expr;
use planner::plan::{Callee, KeyMatch, KeyRange, KeyRanges, Node, Plan};
use types::FunctionId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The ranges' leaders. Only a query of global tables does without them.
    Leaders,
    /// A consistent snapshot. Only a query that computes its result from one row, which it names by its key, does without one.
    Snapshot,
    /// Row locks, which every write takes too.
    Locks,
    /// More of the client's session than its role and settings, in a way that a retry undoes or repeats.
    Session,
    /// Something that no shortcut provides, such as the transaction's id or the state of the cluster.
    GeneralPath,
}

/// A way to run a statement with fewer requests between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortcut {
    /// A speculative transaction that needs no validation (protocol.md, rule 73).
    GlobalRead,
    /// Rule 63.
    UndatedRead,
    /// Rule 54.
    Forwarding,
    /// Rule 71.
    Speculation,
}

impl Shortcut {
    const fn provides(self) -> Needs {
        use Need::{Leaders, Locks, Session, Snapshot};
        Needs::all(match self {
            Shortcut::GlobalRead => &[Snapshot, Session],
            Shortcut::UndatedRead => &[Leaders],
            Shortcut::Forwarding => &[Leaders, Snapshot, Locks],
            Shortcut::Speculation => &[Leaders, Snapshot, Locks, Session],
        })
    }
}

/// A set of [`Need`]s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Needs(pub(crate) u8);

impl Needs {
    /// What is assumed of a statement that has no plan yet.
    pub(crate) const USUAL: Needs = Needs::all(&[Need::Leaders, Need::Snapshot]);

    const fn all(mut needs: &[Need]) -> Needs {
        let mut bits = 0;
        while let [need, rest @ ..] = needs {
            (bits, needs) = (bits | 1 << *need as u8, rest);
        }
        Needs(bits)
    }

    /// `of_builtin` classifies a built-in function. Triggers, the bodies of routines, and a table's checks are no part of the
    /// plan, so their calls are checked again as they run.
    pub(crate) fn of(plan: &Plan, tables: &TableUses, of_builtin: fn(FunctionId) -> Option<Need>) -> Needs {
        let mut needs = Needs::default();
        for node in plan.nodes() {
            needs.add(of_node(node));
            for call in node.set_calls() {
                needs.add(match call.function {
                    Callee::Builtin(function) => of_builtin(function),
                    Callee::Routine(_) => Some(Need::Session),
                });
            }
            node.exprs(&mut |expr| {
                expr.walk(&mut |part| match part {
                    Expr::Routine { .. } => needs.add(Some(Need::Session)),
                    _ => needs.add(part.builtin_function().and_then(of_builtin)),
                });
            });
        }
        let mut stored = tables.iter().filter(|(table, _)| table.stores_rows()).peekable();
        let is_global = stored.peek().is_some() && stored.all(|(table, _)| table.is_global());
        needs.add((!is_global).then_some(Need::Leaders));
        needs.add((!reads_one_row(plan)).then_some(Need::Snapshot));
        needs
    }

    pub(crate) fn add(&mut self, need: Option<Need>) {
        self.0 |= Needs::all(need.as_slice()).0;
    }

    pub fn contains(self, need: Need) -> bool {
        self.0 & Needs::all(&[need]).0 != 0
    }

    /// True if the shortcut provides all of them.
    pub fn allow(self, shortcut: Shortcut) -> bool {
        self.0 & !shortcut.provides().0 == 0
    }
}

/// What the node itself needs, without its expressions.
fn of_node(node: &Node) -> Option<Need> {
    match node {
        Node::Scan(_) | Node::LookupJoin { .. } => node.scan()?.lock.is_some().then_some(Need::Locks),
        Node::LockRows { .. } | Node::Modify(_) => Some(Need::Locks),
        // No validation covers what a system view or a sequence shows.
        Node::VirtualScan { .. } => Some(Need::GeneralPath),
        Node::Values { .. }
        | Node::FunctionScan { .. }
        | Node::Filter { .. }
        | Node::Barrier { .. }
        | Node::Sample { .. }
        | Node::Project { .. }
        | Node::ProjectSet { .. }
        | Node::Join(_)
        | Node::Apply(_)
        | Node::Aggregate { .. }
        | Node::Window { .. }
        | Node::Sort { .. }
        | Node::Limit { .. }
        | Node::Distinct { .. }
        | Node::Append(_)
        | Node::SetOperation { .. }
        | Node::Recursive { .. }
        | Node::WorkingTable { .. }
        | Node::With { .. }
        | Node::CteScan { .. }
        | Node::InitPlan { .. } => None,
    }
}

fn reads_one_row(mut plan: &Plan) -> bool {
    loop {
        // A stable function may read further rows, or the time of the transaction.
        if plan.node.reads_settings() || plan.node.any_expr(executor::may_wait) {
            return false;
        }
        match &plan.node {
            Node::Project { input, .. } | Node::Filter { input, .. } | Node::Limit { input, .. } => plan = input,
            Node::Scan(scan) => {
                let KeyRanges::Some(ranges) = &scan.ranges else { return false };
                let mut keys = [scan.table.primary(), scan.table.row_key()].into_iter().flatten();
                let ([KeyRange { equal, .. }], Some(key)) = (&ranges[..], keys.find(|key| key.id == scan.index)) else {
                    return false;
                };
                return scan.lock.is_none()
                    && equal.len() >= key.columns.len()
                    && equal.iter().all(|part| matches!(part, KeyMatch::Value(_)));
            }
            _ => return false,
        }
    }
}
