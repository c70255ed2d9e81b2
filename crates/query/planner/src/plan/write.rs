//! The plan node that changes rows.
//!
//! A *table row* has the table's visible columns in their order, followed by the hidden row id if there is one. The node
//! reads its inputs by position, so they keep all their columns, and its expressions refer to positions in the rows that
//! their comments name. Constraints, generated columns, indexes and triggers are not part of the node: the executor takes
//! them from the table's descriptor.

use catalog::{ColumnId, IndexColumn, IndexDescriptor, IndexMethod, Table, TableDescriptor, TriggerEvent};
use functions::Expr;
use functions::inverted::OperatorClass;
use keyspace::IndexId;
use smallvec::{SmallVec, smallvec};

use super::Plan;

/// INSERT, UPDATE, DELETE, MERGE, or the writes of a schema change.
#[derive(Clone, Debug)]
pub struct Modify {
    /// A table, or a view with INSTEAD OF triggers.
    pub table: Table,
    pub input: Plan,
    pub operation: Operation,
    /// WITH CHECK OPTION of the views that the statement writes through, innermost first.
    pub view_checks: Vec<ViewCheck>,
    /// The row-security policies that rows must satisfy.
    pub policy_checks: Vec<PolicyCheck>,
    /// Over the new table row (for DELETE, the old one) and the rest of the input row. With ON CONFLICT the rest is one
    /// boolean, true if the row was updated.
    pub returning: Vec<Expr>,
    pub location: LocationColumns,
    /// The role that computes the input, if it is not the one that stores the rows.
    pub input_role: Option<types::Oid>,
}

/// The positions, in the row that RETURNING reads, of the system columns that are known only once the row is stored.
#[derive(Clone, Copy, Debug, Default)]
pub struct LocationColumns {
    pub table_oid: Option<usize>,
    pub ctid: Option<usize>,
    /// The values for OLD and NEW: the `tableoid` of each, which is NULL if that row does not exist, and then the old table row.
    pub versions: Option<usize>,
}

#[derive(Clone, Debug)]
pub enum Operation {
    /// The input has the visible columns, with defaults filled in.
    Insert(Option<OnConflict>),
    /// The input row begins with the old table row. The values are over the input row.
    Update(Vec<Assignment>),
    /// The input row begins with the table row.
    Delete,
    /// The input row begins with the old table row, which is all NULL where the source row has no match. Its last column
    /// is the `int4` index of the action to take.
    Merge(Vec<MergeAction>),
    /// Fills new storage from the visible columns. Triggers, foreign keys and NOT VALID checks are ignored.
    Load,
    /// Writes the entries of one new index. The input has table rows.
    BuildIndex(IndexId),
}

#[derive(Clone, Debug)]
pub struct Assignment {
    /// The position in the table row.
    pub column: usize,
    pub value: Expr,
}

/// One WHEN clause of MERGE. Its expressions are over the input row.
#[derive(Clone, Debug)]
pub enum MergeAction {
    /// A value for each visible column.
    Insert(Vec<Expr>),
    Update(Vec<Assignment>),
    Delete,
}

#[derive(Clone, Debug)]
pub struct OnConflict {
    /// Empty for all unique indexes and exclusion constraints.
    pub arbiters: Vec<IndexId>,
    /// The terms of the conflict target's WHERE clause over a table row, if they have parameters. A partial index among
    /// `arbiters` then counts only in the executions whose values imply its predicate.
    pub conditions: Vec<Expr>,
    pub action: ConflictAction,
}

#[derive(Clone, Debug)]
pub enum ConflictAction {
    DoNothing,
    /// The expressions are over the existing table row followed by the proposed one (`excluded`).
    Update {
        assignments: Vec<Assignment>,
        condition: Option<Expr>,
    },
    /// DO UPDATE with subqueries. The query reads the existing row, the proposed row and an `int8` ordinal. For each row
    /// to update it returns the ordinal and the values of `columns`.
    UpdateByQuery {
        columns: Vec<usize>,
        query: RowQuery,
    },
}

#[derive(Clone, Debug)]
pub struct ViewCheck {
    pub view: String,
    /// Reads new table rows and returns those that the view would show.
    pub visible: RowQuery,
}

#[derive(Clone, Debug)]
pub struct PolicyCheck {
    pub row: CheckedRow,
    /// The name of a restrictive policy; `None` for the permissive ones together. For [`CheckedRow::ConflictingInView`] it is
    /// the name of the view.
    pub policy: Option<String>,
    /// Reads table rows and returns those that satisfy the policy.
    pub passing: RowQuery,
}

/// The rows that a [`PolicyCheck`] applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckedRow {
    Inserted,
    /// The new row of an update.
    Updated,
    /// The existing row that ON CONFLICT DO UPDATE is about to change.
    Conflicting,
    /// The same row, checked against the condition of a view through which the statement writes.
    ConflictingInView,
    /// The existing row that MERGE is about to update.
    MergeUpdates,
    /// The existing row that MERGE is about to delete.
    MergeDeletes,
}

/// A query over rows that the node supplies as the working table `id`.
#[derive(Clone, Debug)]
pub struct RowQuery {
    pub id: usize,
    pub plan: Box<Plan>,
}

impl Operation {
    /// The kinds of statement trigger that the operation fires, in the order of their BEFORE triggers.
    pub fn events(&self) -> SmallVec<[TriggerEvent; 3]> {
        use TriggerEvent::{Delete, Insert, Update};
        match self {
            Operation::Insert(None | Some(OnConflict { action: ConflictAction::DoNothing, .. })) => smallvec![Insert],
            Operation::Insert(Some(_)) => smallvec![Insert, Update],
            Operation::Update(_) => smallvec![Update],
            Operation::Delete => smallvec![Delete],
            Operation::Merge(actions) => {
                let event = |action: &MergeAction| match action {
                    MergeAction::Insert(_) => Insert,
                    MergeAction::Update(_) => Update,
                    MergeAction::Delete => Delete,
                };
                [Insert, Update, Delete]
                    .into_iter()
                    .filter(|it| actions.iter().any(|action| event(action) == *it))
                    .collect()
            }
            Operation::Load | Operation::BuildIndex(_) => SmallVec::new(),
        }
    }

    /// The positions of the columns that its updates assign.
    pub fn assigned_columns(&self) -> SmallVec<[usize; 8]> {
        let mut columns = SmallVec::new();
        match self {
            Operation::Update(assignments)
            | Operation::Insert(Some(OnConflict { action: ConflictAction::Update { assignments, .. }, .. })) => {
                columns.extend(assignments.iter().map(|assignment| assignment.column));
            }
            Operation::Insert(Some(OnConflict {
                action: ConflictAction::UpdateByQuery { columns: assigned, .. },
                ..
            })) => {
                columns.extend_from_slice(assigned);
            }
            Operation::Merge(actions) => {
                for action in actions {
                    if let MergeAction::Update(assignments) = action {
                        columns.extend(assignments.iter().map(|assignment| assignment.column));
                    }
                }
            }
            Operation::Insert(_) | Operation::Delete | Operation::Load | Operation::BuildIndex(_) => {}
        }
        columns
    }
}

impl Modify {
    /// A node without RETURNING and checks.
    pub fn new(table: Table, input: Plan, operation: Operation) -> Modify {
        Modify {
            table,
            input,
            operation,
            view_checks: Vec::new(),
            policy_checks: Vec::new(),
            returning: Vec::new(),
            location: LocationColumns::default(),
            input_role: None,
        }
    }

    /// The command's name in error messages.
    pub fn verb(&self) -> &'static str {
        match self.operation {
            Operation::Insert(_) | Operation::Load | Operation::BuildIndex(_) => "INSERT",
            Operation::Update(_) => "UPDATE",
            Operation::Delete => "DELETE",
            Operation::Merge(_) => "MERGE",
        }
    }

    /// The node's name in EXPLAIN, and its labelled details.
    pub fn explain(&self) -> (&'static str, Vec<(&'static str, String)>) {
        match &self.operation {
            Operation::Insert(Some(clause)) => {
                let resolution = if matches!(clause.action, ConflictAction::DoNothing) { "NOTHING" } else { "UPDATE" };
                ("Insert", vec![("Conflict Resolution", resolution.to_owned())])
            }
            Operation::Insert(None) | Operation::Load | Operation::BuildIndex(_) => ("Insert", Vec::new()),
            Operation::Update(_) => ("Update", Vec::new()),
            Operation::Delete => ("Delete", Vec::new()),
            Operation::Merge(_) => ("Merge", Vec::new()),
        }
    }

    /// The source of the rows, followed by the subplans.
    pub fn inputs(&self) -> impl Iterator<Item = &Plan> {
        let on_conflict = match &self.operation {
            Operation::Insert(Some(OnConflict { action: ConflictAction::UpdateByQuery { query, .. }, .. })) => {
                Some(query)
            }
            _ => None,
        };
        let queries = on_conflict.into_iter().chain(self.view_checks.iter().map(|check| &check.visible));
        let queries = queries.chain(self.policy_checks.iter().map(|check| &check.passing));
        std::iter::once(&self.input).chain(queries.map(|query| &*query.plan))
    }

    pub fn inputs_mut(&mut self) -> impl Iterator<Item = &mut Plan> {
        let on_conflict = match &mut self.operation {
            Operation::Insert(Some(OnConflict { action: ConflictAction::UpdateByQuery { query, .. }, .. })) => {
                Some(query)
            }
            _ => None,
        };
        let queries = on_conflict.into_iter().chain(self.view_checks.iter_mut().map(|check| &mut check.visible));
        let queries = queries.chain(self.policy_checks.iter_mut().map(|check| &mut check.passing));
        std::iter::once(&mut self.input).chain(queries.map(|query| &mut *query.plan))
    }

    /// Visits the node's own expressions.
    pub fn exprs<'p>(&'p self, visit: &mut dyn FnMut(&'p Expr)) {
        match &self.operation {
            Operation::Insert(Some(OnConflict {
                action: ConflictAction::Update { assignments, condition }, ..
            })) => {
                assignments.iter().map(|it| &it.value).chain(condition).for_each(&mut *visit);
            }
            Operation::Update(assignments) => assignments.iter().for_each(|it| visit(&it.value)),
            Operation::Merge(actions) => actions.iter().for_each(|action| match action {
                MergeAction::Insert(values) => values.iter().for_each(&mut *visit),
                MergeAction::Update(assignments) => assignments.iter().for_each(|it| visit(&it.value)),
                MergeAction::Delete => {}
            }),
            Operation::Insert(_) | Operation::Delete | Operation::Load | Operation::BuildIndex(_) => {}
        }
        self.returning.iter().for_each(visit);
    }

    pub fn exprs_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        match &mut self.operation {
            Operation::Insert(Some(OnConflict {
                action: ConflictAction::Update { assignments, condition }, ..
            })) => {
                assignments.iter_mut().map(|it| &mut it.value).chain(condition).for_each(&mut *visit);
            }
            Operation::Update(assignments) => assignments.iter_mut().for_each(|it| visit(&mut it.value)),
            Operation::Merge(actions) => actions.iter_mut().for_each(|action| match action {
                MergeAction::Insert(values) => values.iter_mut().for_each(&mut *visit),
                MergeAction::Update(assignments) => assignments.iter_mut().for_each(|it| visit(&mut it.value)),
                MergeAction::Delete => {}
            }),
            Operation::Insert(_) | Operation::Delete | Operation::Load | Operation::BuildIndex(_) => {}
        }
        self.returning.iter_mut().for_each(visit);
    }
}

/// The first column of a GIN index that has further ones, if that column is a scalar.
pub fn scalar_lead(table: &TableDescriptor, index: &IndexDescriptor) -> Option<ColumnId> {
    let [first, _, ..] = &index.columns[..] else { return None };
    let is_plain = index.method == IndexMethod::Gin && first.collation.is_none() && index.expression(first).is_none();
    (is_plain && inverted_classes(table, index).first() == Some(&OperatorClass::Scalar)).then_some(first.column)
}

/// The column by whose value an inverted index groups its entries. That column has no terms.
pub fn group_column(table: &TableDescriptor, index: &IndexDescriptor) -> Option<ColumnId> {
    if index.is_grouped || index.buckets.is_some() { scalar_lead(table, index) } else { None }
}

/// For an inverted index, the class that splits each key part into terms. Empty for an ordered index.
pub fn inverted_classes(table: &TableDescriptor, index: &IndexDescriptor) -> Vec<OperatorClass> {
    if matches!(index.method, IndexMethod::BTree | IndexMethod::Hash) || !index.exclusion.is_empty() {
        return Vec::new();
    }
    let class = |part: &IndexColumn| {
        let ty = index.expression(part).map(|it| it.ty()).or_else(|| Some(table.column(part.column)?.ty))?;
        let named = part.operator_class.and_then(catalog::OperatorClass::by_oid);
        let named = named.or_else(|| catalog::OperatorClass::default_for(index.method, ty));
        named.and_then(|class| OperatorClass::named(class.name)).or_else(|| OperatorClass::default_for(ty))
    };
    let classes: Vec<OperatorClass> = index.columns.iter().map(class).collect::<Option<_>>().unwrap_or_default();
    // A GiST index on ranges or scalars is stored as an ordered index.
    let is_ordered = match index.method {
        IndexMethod::Gin | IndexMethod::Hnsw | IndexMethod::IvfFlat => false,
        IndexMethod::Gist => classes.iter().all(|class| *class == OperatorClass::Scalar),
        _ => !classes.contains(&OperatorClass::Spatial),
    };
    if is_ordered { Vec::new() } else { classes }
}
