//! What can be told about a plan without running it.

use functions::{Aggregate, Expr, Volatility};
use types::SqlType;

use super::expression::{is_volatile, may_run_statements, reads_last_value};
use super::{ApplyKind, Callee, JoinKind, Node, Plan, Scan, SetCall, SetExpr, WindowFunction};

impl Plan {
    pub fn width(&self) -> usize {
        self.fields.len()
    }

    pub fn types(&self) -> Vec<SqlType> {
        self.fields.iter().map(|field| field.ty).collect()
    }

    /// Whether any node writes or locks rows.
    pub fn has_effects(&self) -> bool {
        self.nodes().any(|node| node.is_write() || matches!(node, Node::LockRows { .. }))
    }

    /// Whether running the plan twice in one statement gives the same rows and has no side effect.
    pub fn is_repeatable(&self) -> bool {
        !self.has_effects() && !self.nodes().any(Node::is_volatile)
    }

    /// Whether any node calls a user function that may write, or see the writes of the running statement.
    pub fn may_run_statements(&self) -> bool {
        let is_volatile_routine =
            |call: &SetCall| matches!(&call.function, Callee::Routine(it) if it.volatility == Volatility::Volatile);
        self.nodes().any(|node| {
            let mut aggregates = node.aggregates().filter_map(|call| call.user.as_ref());
            node.any_expr(may_run_statements)
                || node.set_calls().any(is_volatile_routine)
                || aggregates.any(|user| user.finish.iter().chain([&user.transition]).any(may_run_statements))
        })
    }

    /// Whether an expression can tell how many rows a write of the same statement has got through.
    pub fn observes_writes(&self) -> bool {
        self.may_run_statements() || self.any_expr(reads_last_value)
    }

    /// Whether any node calls a user-defined function.
    pub fn calls_routine(&self) -> bool {
        self.nodes().any(|node| {
            node.any_expr(Expr::calls_routine)
                || node.set_calls().any(|call| matches!(call.function, Callee::Routine(_)))
                || node.aggregates().any(|call| call.user.is_some())
        })
    }
}

impl Node {
    pub fn is_write(&self) -> bool {
        matches!(self, Node::Modify(_))
    }

    /// The table scan of this node itself.
    pub fn scan(&self) -> Option<&Scan> {
        match self {
            Node::Scan(scan) => Some(scan),
            Node::LookupJoin { scan, .. } => Some(scan),
            _ => None,
        }
    }

    /// Whether this node itself calls a volatile function or samples at random.
    pub fn is_volatile(&self) -> bool {
        self.any_expr(is_volatile)
            || self.set_calls().any(|call| call.function.volatility() == Volatility::Volatile)
            || self
                .aggregates()
                .filter_map(|call| call.user.as_ref())
                .any(|user| user.finish.iter().chain(&user.inverse).chain([&user.transition]).any(is_volatile))
            || matches!(self, Node::Sample { sample, .. } if sample.seed.is_none())
    }

    pub(crate) fn set_calls(&self) -> impl Iterator<Item = &SetCall> {
        let (in_from, in_select): (&[SetCall], &[SetExpr]) = match self {
            Node::FunctionScan { calls, .. } => (calls, &[]),
            Node::ProjectSet { exprs, .. } => (&[], exprs),
            _ => (&[], &[]),
        };
        in_from.iter().chain(in_select.iter().filter_map(SetExpr::call))
    }

    pub(super) fn aggregates(&self) -> impl Iterator<Item = &Aggregate> {
        let (grouped, windowed) = match self {
            Node::Aggregate { aggregates, .. } => (&aggregates[..], &[][..]),
            Node::Window { calls, .. } => (&[][..], &calls[..]),
            _ => (&[][..], &[][..]),
        };
        grouped.iter().chain(windowed.iter().filter_map(|call| match &call.function {
            WindowFunction::Aggregate(aggregate) => Some(aggregate),
            WindowFunction::Builtin(_) => None,
        }))
    }
}

impl Callee {
    pub fn name(&self) -> &str {
        match self {
            Callee::Builtin(function) => functions::by_id(*function).map_or("?", |entry| entry.name),
            Callee::Routine(routine) => &routine.name,
        }
    }

    fn volatility(&self) -> Volatility {
        match self {
            Callee::Builtin(function) => {
                functions::by_id(*function).map_or(Volatility::Volatile, |entry| entry.volatility)
            }
            Callee::Routine(routine) => routine.volatility,
        }
    }
}

impl ApplyKind {
    /// The number of rows that decide the subquery's result, if it is bounded.
    pub fn rows_needed(&self) -> Option<u64> {
        match self {
            ApplyKind::Exists => Some(1),
            // A second row is an error.
            ApplyKind::Scalar => Some(2),
            _ => None,
        }
    }
}

impl SetExpr {
    pub fn width(&self) -> usize {
        self.call().map_or(1, |call| call.columns.len())
    }

    pub fn call(&self) -> Option<&SetCall> {
        match self {
            SetExpr::Set(call) => Some(call),
            SetExpr::Scalar(_) => None,
        }
    }
}

impl JoinKind {
    /// Whether a left row without a match has no effect on the output.
    pub fn drops_unmatched_left(self) -> bool {
        matches!(self, JoinKind::Inner | JoinKind::Right | JoinKind::Semi)
    }

    /// Whether a right row without a match has no effect on the output.
    pub fn drops_unmatched_right(self) -> bool {
        !matches!(self, JoinKind::Right | JoinKind::Full)
    }

    /// Whether the output has the columns of the right input.
    pub fn returns_right(self) -> bool {
        !matches!(self, JoinKind::Semi | JoinKind::Anti)
    }
}
