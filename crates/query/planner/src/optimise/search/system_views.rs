//! Paths of system views. A view generates all its rows, unless a condition or a join gives it keys by which it finds them.
//!
//! Views have no statistics, so their prices are those of a large catalog. Only the number of schemas is known. It decides
//! whether a name or a schema selects fewer objects.

use catalog::builtin::PG_CATALOG;
use catalog::{ColumnId, TableDescriptor};
use functions::Expr;

use super::cost::Cost;
use super::dispatch::Search;
use super::goal::Goal;
use super::memo::GroupId;
use super::parameters::is_parameterised;
use super::path::{Path, Paths, Step};
use super::view_cost::KeyCounts;
use crate::optimise::analysis::sargs::{Keys, Sarg, SargKind, conditions_of};
use crate::optimise::analysis::selectivity::{EQUALITY, VIRTUAL_ROWS};
use crate::optimise::analysis::slots::has_slot;
use crate::plan::view_request::{is_restrictable, restricted_column};
use crate::plan::{KeyBound, KeyMatch, Node, Plan, ViewKey, ViewLookup, ViewTest};

/// An input of a join with more estimated rows than this is taken to match most rows of a view.
const SELECTIVE_ROWS_MAX: f64 = VIRTUAL_ROWS / 2.0;

impl<'m> Search<'m> {
    pub fn view_paths(&self, group: GroupId, goal: &Goal) -> Paths<'m> {
        let (mut paths, plan) = (self.no_paths(goal), &self.memo.nodes[group]);
        let Node::VirtualScan { table, schemas, .. } = &plan.node else { unreachable!("the group is a view") };
        if goal.is_ordered() {
            return paths;
        }
        let mut keys = KeyCounts::default();
        for key in view_keys(plan, &goal.conditions).iter().filter(|key| key.test != ViewTest::NotNull) {
            let lookup = ViewLookup::of(table, key.column);
            // A join must not risk the whole view for each outer row.
            let is_reliable = match lookup {
                ViewLookup::Object | ViewLookup::Name => key.test == ViewTest::Equal,
                // The keys are sorted, so a name has been counted by now.
                ViewLookup::Schema => key.test == ViewTest::Equal && keys.selects_objects(),
                ViewLookup::Usually | ViewLookup::Never => false,
            };
            if is_reliable || !key.operands.iter().any(is_parameterised) {
                keys.add(lookup, key.operands.len().max(1) as f64);
            }
        }
        let filtered = self.memo.groups[group].rows * self.cx.estimator().of_all(&goal.conditions);
        // A pattern or an array on a key selects as few rows as an equality does.
        let rows = filtered.min(keys.objects() * VIRTUAL_ROWS * EQUALITY).max(1.0);
        let step = Step::View { group, conditions: goal.conditions.clone(), keys };
        paths.offer(Path::new(step, [], rows, Cost::default().upfront(keys.price(*schemas))));
        paths
    }

    /// The cost of an input of a hash join, if it is a view that gains by looking up the keys of the other input's `rows`.
    /// Each of the join's `keys` has the expression over `input` first.
    pub fn hinted_cost<'e>(
        &self,
        input: &Path,
        keys: impl Iterator<Item = (&'e Expr, &'e Expr)>,
        rows: f64,
    ) -> Option<Cost> {
        let Step::View { group, keys: own, .. } = &input.step else { return None };
        let (plan, mut hinted) = (&self.memo.nodes[*group], *own);
        let Node::VirtualScan { table, columns, schemas, .. } = &plan.node else { return None };
        for position in keys.filter_map(|(key, other)| plan.own_position(restricted_column(key, other)?)) {
            hinted.add(ViewLookup::of(table, columns[position]), rows);
        }
        let price = hinted.price(*schemas);
        (rows <= SELECTIVE_ROWS_MAX && price < own.price(*schemas)).then(|| Cost::default().upfront(price))
    }
}

/// Whether the plan is a view that looks its rows up by one of these parameters.
pub fn is_view_keyed_by(plan: &Plan, slots: &[usize]) -> bool {
    let Node::VirtualScan { table, .. } = &plan.node else { return false };
    view_keys(plan, &[]).iter().any(|key| {
        key.test == ViewTest::Equal
            && ViewLookup::of(table, key.column) < ViewLookup::Schema
            && key.operands.iter().any(|value| has_slot(value, slots))
    })
}

/// The keys among a view's own and `further` conditions, those of the narrowest lookups first.
pub fn view_keys(plan: &Plan, further: &[Expr]) -> Vec<ViewKey> {
    let Node::VirtualScan { table, columns, filter, .. } = &plan.node else { return Vec::new() };
    let conditions = || filter.iter().flat_map(conditions_of).chain(further);
    let parts = Keys::new(table, columns, &plan.ids);
    let mut keys: Vec<ViewKey> = parts.sargs(conditions(), 0).into_iter().filter_map(|it| key_of(&parts, it)).collect();
    let schemas = conditions().filter_map(|condition| visible_schema(table, &parts, condition));
    keys.extend(schemas.map(|column| ViewKey { column, test: ViewTest::OnSearchPath, operands: Vec::new() }));
    keys.sort_by_key(|key| ViewLookup::of(table, key.column));
    keys
}

fn key_of(parts: &Keys<'_>, Sarg { column, kind, .. }: Sarg) -> Option<ViewKey> {
    let (test, operands) = match kind {
        SargKind::Match(KeyMatch::Value(value)) => (ViewTest::Equal, vec![value]),
        SargKind::Match(KeyMatch::OneOf(values)) => (ViewTest::OneOf, values),
        SargKind::Match(KeyMatch::AnyOf(array)) => (ViewTest::AnyOf, vec![array]),
        SargKind::Bound(KeyBound::Like(pattern)) => (ViewTest::Like, vec![pattern]),
        SargKind::Bound(KeyBound::Regex(pattern)) => (ViewTest::Regex, vec![pattern]),
        SargKind::Bound(KeyBound::StartsWith(prefix)) => (ViewTest::StartsWith, vec![prefix]),
        SargKind::Bound(KeyBound::NotNull) => (ViewTest::NotNull, Vec::new()),
        SargKind::Match(_) | SargKind::Bound(_) => return None,
    };
    let is_key = (test == ViewTest::NotNull || is_restrictable(parts.type_of(column)?))
        && operands.iter().all(|operand| operand.ty().collation.is_deterministic());
    is_key.then_some(ViewKey { column, test, operands })
}

/// The column with the schema of a row's object, if the condition holds only for the objects that the search path finds.
fn visible_schema(view: &TableDescriptor, parts: &Keys<'_>, condition: &Expr) -> Option<ColumnId> {
    let Expr::Call { function, args, .. } = condition else { return None };
    let schema = match (view.name.as_str(), functions::by_id(*function)?.name) {
        ("pg_class", "pg_table_is_visible") => "relnamespace",
        ("pg_type", "pg_type_is_visible") => "typnamespace",
        _ => return None,
    };
    let argument = view.column(parts.key_part(args.first()?)?)?;
    view.column_named(schema).filter(|_| view.schema == PG_CATALOG && argument.name == "oid").map(|column| column.id)
}
