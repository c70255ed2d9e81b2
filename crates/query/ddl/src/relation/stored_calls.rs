//! Decides whether the calls in a table's definition keep their meaning under another function with the same parameter types.
//!
//! An expression stores its arguments by position, and does not record which of them were written with names. A policy stores
//! its text, so its arguments are matched again whenever it is bound.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{Catalog, ObjectId, Parameter, RoutineDescriptor, RowTracer, StoredQuery, TableDescriptor};
use functions::resolve::is_polymorphic;
use functions::{Expr, Routine};
use planner::bind::TextConverter;

use super::row_type::expressions_of_table;

/// True if the calls of `old` in `table` also suit a function with the `new` parameters. All OIDs are those of `catalog`.
pub fn calls_fit(catalog: &Catalog, table: &TableDescriptor, old: &RoutineDescriptor, new: &[Parameter]) -> bool {
    let replacement = RoutineDescriptor { parameters: usable(&old.parameters, new), ..old.clone() };
    if replacement.parameters == old.parameters {
        return true;
    }
    let mut is_misread = |node: &Expr| match node {
        Expr::Routine { routine, .. } => routine.oid == old.oid && !call_fits(routine, old, &replacement),
        _ => false,
    };
    let mut copy = table.clone();
    let mut expressions = expressions_of_table(&mut copy).into_iter().filter_map(|(_, _, it)| it.to_expr().ok());
    if expressions.any(|expr| expr.any(&mut is_misread)) {
        return false;
    }
    // In a FROM clause, another name of a result column could hide a column of the table.
    let keeps_columns = output_names(old) == output_names(&replacement);
    let mut replaced = catalog.clone();
    replaced.put(catalog.base(), replacement.into());
    let binds = |catalog: &Catalog, condition: &Arc<StoredQuery>| {
        TextConverter.row_conversions(catalog, old.database, condition, None).is_ok()
    };
    let conditions = table.policies.iter().flat_map(|policy| policy.using.iter().chain(&policy.with_check));
    conditions
        .filter(|condition| condition.depends_on.contains(&ObjectId::Routine(old.oid)))
        .all(|condition| keeps_columns && (binds(&replaced, condition) || !binds(catalog, condition)))
}

fn output_names(routine: &RoutineDescriptor) -> BTreeSet<&str> {
    routine.outputs().filter_map(|parameter| parameter.name.as_deref()).collect()
}

/// The `old` parameters with the names and modes of the `new` ones, and without the defaults that have no equivalent there.
fn usable(old: &[Parameter], new: &[Parameter]) -> Vec<Parameter> {
    let mut parameters = old.to_vec();
    // Only the last inputs can have defaults.
    let mut keeps_default = true;
    for (own, new) in parameters.iter_mut().zip(new).rev() {
        (own.name, own.mode) = (new.name.clone(), new.mode);
        if own.is_input() {
            let defaults = own.default.as_ref().zip(new.default.as_ref());
            keeps_default &=
                defaults.is_some_and(|(then, now)| !is_polymorphic(own.ty) || then.ty().oid == now.ty().oid);
            own.default.take_if(|_| !keeps_default);
        }
    }
    parameters
}

fn call_fits(call: &Routine, old: &RoutineDescriptor, new: &RoutineDescriptor) -> bool {
    // The type of the call has the fields of a resulting record.
    let [then, now] = [old, new].map(|routine| routine.outputs().map(|it| (&it.name, it.ty)).collect::<Vec<_>>());
    if then.len() > 1 && then != now {
        return false;
    }
    old.inputs().zip(new.inputs()).enumerate().all(|(position, (then, now))| {
        if call.omits(position) {
            return now.default.is_some();
        }
        // A parameter may have a new name, but its former name must not belong to another one.
        let has_moved = then.name.is_some() && then.name != now.name && new.inputs().any(|it| it.name == then.name);
        // An argument that follows an omitted one is printed with its name.
        let needs_name = (0..position).any(|earlier| call.omits(earlier));
        !has_moved && (now.name.is_some() || !needs_name)
    })
}
