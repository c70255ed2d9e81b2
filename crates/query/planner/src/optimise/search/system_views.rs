//! Paths of system views. A view generates all its rows, unless an equality gives it a key by which it can look them up.

use catalog::builtin::CAIRN;
use catalog::{ColumnId, TableDescriptor};
use functions::Expr;
use types::SqlType;

use super::cost::Cost;
use super::dispatch::Search;
use super::goal::Goal;
use super::memo::GroupId;
use super::parameters::is_parameterised;
use super::path::{Path, Paths, Step};
use crate::optimise::analysis::sargs::{Keys, conditions_of};
use crate::optimise::analysis::slots::has_slot;
use crate::plan::{Node, Plan};

/// Generating the rows for one key, and all rows. Views have no statistics, so the second price is that of a large catalog.
const LOOKUP: f64 = 10.0;
const WHOLE_VIEW: f64 = 10_000.0;

/// A hash join passes at most so many OIDs to a view.
const HINTED_KEYS_MAX: f64 = 32.0;

/// For which values of a column a view finds its rows without generating the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lookup {
    Always,
    /// Some values, such as 0, take the whole view. A join must not risk that for each outer row.
    Usually,
    Never,
}

/// This describes the generators of the crate `system_views`. Only costs depend on it.
fn lookup_by(view: &TableDescriptor, column: ColumnId) -> Lookup {
    let Some(column) = view.column(column).filter(|_| view.schema != CAIRN) else { return Lookup::Never };
    match (view.name.as_str(), column.name.as_str()) {
        ("pg_am" | "pg_collation" | "pg_language" | "pg_opclass" | "pg_proc" | "pg_tablespace", "oid")
        | ("pg_attrdef", "adrelid")
        | ("pg_attribute", "attrelid")
        | ("pg_authid" | "pg_roles", "oid" | "rolname")
        | ("pg_class", "oid" | "relname")
        | ("pg_constraint", "oid" | "conrelid")
        | ("pg_description" | "pg_shdescription", "objoid")
        | ("pg_enum", "enumtypid")
        | ("pg_index", "indexrelid" | "indrelid")
        | ("pg_indexes" | "pg_tables", "tablename")
        | ("pg_inherits", "inhrelid" | "inhparent")
        | ("pg_namespace", "oid" | "nspname")
        | ("pg_partitioned_table", "partrelid")
        | ("pg_policy", "polrelid")
        | ("pg_rewrite", "oid" | "ev_class")
        | ("pg_sequence", "seqrelid")
        | ("pg_trigger", "oid" | "tgrelid")
        | ("pg_type", "oid" | "typname")
        | ("pg_views", "viewname")
        | ("columns" | "key_column_usage" | "table_constraints" | "tables" | "views", "table_name") => Lookup::Always,
        ("pg_class", "reltype")
        | ("pg_constraint", "confrelid" | "conindid" | "contypid")
        | ("pg_depend", "objid" | "refobjid") => Lookup::Usually,
        _ => Lookup::Never,
    }
}

impl<'m> Search<'m> {
    pub fn view_paths(&self, group: GroupId, view: &TableDescriptor, goal: &Goal) -> Paths<'m> {
        let mut paths = self.no_paths(goal);
        if goal.is_ordered() {
            return paths;
        }
        let equalities = view_lookups(&self.memo.nodes[group], &goal.conditions);
        let is_keyed = equalities.iter().any(|(column, value)| match lookup_by(view, *column) {
            Lookup::Always => true,
            Lookup::Usually => !is_parameterised(value),
            Lookup::Never => false,
        });
        let rows = (self.memo.groups[group].rows * self.cx.estimator().of_all(&goal.conditions)).max(1.0);
        let cost = Cost::default().upfront(if is_keyed { LOOKUP } else { WHOLE_VIEW });
        paths.offer(Path::new(Step::View { group, conditions: goal.conditions.clone(), is_keyed }, [], rows, cost));
        paths
    }

    /// The cost of an input of a hash join, if it is a view that looks up the OIDs of the other input's `rows`. The
    /// executor passes those of the first of the join's `keys` that is an OID column.
    pub fn hinted_cost<'e>(&self, input: &Path, mut keys: impl Iterator<Item = &'e Expr>, rows: f64) -> Option<Cost> {
        let Step::View { group, is_keyed: false, .. } = &input.step else { return None };
        let plan = &self.memo.nodes[*group];
        let Node::VirtualScan { table, columns, .. } = &plan.node else { return None };
        let id = keys.find_map(|key| match key {
            Expr::Column { index, ty } if *ty == SqlType::OID => Some(*index),
            _ => None,
        })?;
        let is_key = lookup_by(table, columns[plan.own_position(id)?]) != Lookup::Never;
        (is_key && rows <= HINTED_KEYS_MAX).then(|| Cost::default().upfront(rows * LOOKUP))
    }
}

/// Whether the plan is a view that looks its rows up by one of these parameters.
pub fn is_view_keyed_by(plan: &Plan, slots: &[usize]) -> bool {
    let Node::VirtualScan { table, .. } = &plan.node else { return false };
    let equalities = view_lookups(plan, &[]);
    equalities.iter().any(|(column, value)| lookup_by(table, *column) != Lookup::Never && has_slot(value, slots))
}

/// The equalities among a view's own and `further` conditions, those on keys first. They must still be tested.
pub fn view_lookups(plan: &Plan, further: &[Expr]) -> Vec<(ColumnId, Expr)> {
    let Node::VirtualScan { table, columns, filter, .. } = &plan.node else { return Vec::new() };
    let (keys, mut equalities) = (Keys::new(table, columns, &plan.ids), Vec::<(ColumnId, Expr)>::new());
    for sarg in keys.sargs(filter.iter().flat_map(conditions_of).chain(further), 0) {
        if let Some(value) = sarg.value()
            && let Some(ty) = keys.type_of(sarg.column)
            && (value.ty().base() == ty.base() || ty == SqlType::OID || ty.is_string())
            && !equalities.iter().any(|(known, _)| *known == sarg.column)
        {
            equalities.push((sarg.column, value.clone()));
        }
    }
    equalities.sort_by_key(|(column, _)| lookup_by(table, *column));
    equalities
}
