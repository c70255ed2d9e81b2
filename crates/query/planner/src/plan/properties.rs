//! The properties of a plan that are known without running it.

use functions::{Aggregate, Volatility};
use types::SqlType;

use super::expression::{
    SET_CONFIG, calls_volatile_routine, is_set_config, is_volatile, reads_last_value, reads_settings,
};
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
    pub fn calls_volatile_routine(&self) -> bool {
        self.nodes().any(Node::calls_volatile_routine)
    }

    /// Like [`Plan::calls_volatile_routine`], but `set_config` counts too.
    pub fn may_run_statements(&self) -> bool {
        self.nodes().any(Node::may_run_statements)
    }

    pub fn calls_set_config(&self) -> bool {
        self.nodes().any(Node::calls_set_config)
    }

    /// Whether `set_config` may be called for each of several rows, unlike in `WITH s AS (SELECT set_config(…))`.
    pub fn repeats_set_config(&self) -> bool {
        let repeats = |node: &Node| match node {
            Node::Apply(apply) if !apply.bindings.is_empty() && apply.inner.calls_set_config() => true,
            Node::Append(_) | Node::Recursive { .. } => node.inputs().into_iter().any(Plan::calls_set_config),
            Node::FunctionScan { .. } => false,
            Node::Values { .. } | Node::Project { .. } => node.calls_set_config() && !node.returns_one_row(),
            _ => node.calls_set_config(),
        };
        self.calls_set_config() && self.nodes().any(repeats)
    }

    /// Whether the value of an expression may depend on how many rows the same statement has written so far.
    pub fn observes_writes(&self) -> bool {
        self.calls_volatile_routine() || self.any_expr(reads_last_value)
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

    /// See [`Plan::may_run_statements`].
    pub fn may_run_statements(&self) -> bool {
        self.calls_volatile_routine() || self.calls_set_config()
    }

    fn calls_volatile_routine(&self) -> bool {
        let is_volatile_call =
            |call: &SetCall| matches!(&call.function, Callee::Routine(it) if it.volatility == Volatility::Volatile);
        let mut aggregates = self.aggregates().filter_map(|call| call.user.as_ref());
        self.any_expr(calls_volatile_routine)
            || self.set_calls().any(is_volatile_call)
            || aggregates.any(|user| user.finish.iter().chain([&user.transition]).any(calls_volatile_routine))
    }

    fn calls_set_config(&self) -> bool {
        self.any_expr(|expr| expr.any(&mut is_set_config))
            || self.set_calls().any(|call| matches!(call.function, Callee::Builtin(SET_CONFIG)))
    }

    /// True only if the node returns exactly one row, whatever the tables contain.
    fn returns_one_row(&self) -> bool {
        let mut node = self;
        loop {
            node = match node {
                Node::Values { rows } => return rows.len() == 1,
                Node::Aggregate { keys, grouping_sets: None, .. } => return keys.is_empty(),
                Node::Project { input, .. } => &input.node,
                _ => return false,
            };
        }
    }

    /// Whether the work of this node itself may depend on the settings under which it is done.
    pub fn reads_settings(&self) -> bool {
        // The JSON aggregates print their arguments.
        let is_dependent =
            |call: &Aggregate| call.user.is_some() || matches!(call.ty.base(), SqlType::JSON | SqlType::JSONB);
        self.is_write()
            || self.any_expr(reads_settings)
            || self.set_calls().any(|call| call.function.volatility() != Volatility::Immutable)
            || self.aggregates().any(is_dependent)
    }

    /// The calls of this node itself that may return a set.
    pub fn set_calls(&self) -> impl Iterator<Item = &SetCall> {
        let (in_from, in_select): (&[SetCall], &[SetExpr]) = match self {
            Node::FunctionScan { calls, .. } => (calls, &[]),
            Node::ProjectSet { exprs, .. } => (&[], exprs),
            _ => (&[], &[]),
        };
        in_from.iter().chain(in_select.iter().filter_map(SetExpr::call))
    }

    pub(crate) fn aggregates(&self) -> impl Iterator<Item = &Aggregate> {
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
