//! Finds the rows that a stored query converts to composite types, so that they can be printed with the current attributes.
//!
//! Every construct converts rows through [`Binder::try_coerce`], but a bound expression does not tell where it was written. The
//! query is therefore bound twice. The first pass finds the written rows that equal a converted one. The second pass tells those
//! apart by a label, which is an extra field with the row's position. The other rows get no label, because it would keep them from
//! matching a group key. Neither plan is run.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{RowConversions, WrittenRow};
use functions::Expr;
use sqlstate::SqlResult;
use syntax::ast::At;
use types::{Datum, Oid, SqlType};

use super::row::field_of;
use super::{Binder, Environment};

/// The rows that one pass has seen.
#[derive(Default)]
pub(super) struct RowTrace {
    /// The positions of the rows that get a label.
    labelled: BTreeSet<At>,
    written: BTreeMap<At, (WrittenRow, Expr)>,
    /// Each with the relation of its composite type.
    converted: Vec<(Expr, Oid)>,
    /// The constructors that are compared field by field. The operand of IN or BETWEEN may be converted as well.
    compared: BTreeSet<At>,
}

/// The conversions that `bind` makes.
pub(super) fn row_conversions<'a>(
    environment: Environment<'a>,
    bind: impl Fn(&mut Binder<'a>) -> SqlResult<()>,
) -> SqlResult<RowConversions> {
    let pass = |labelled: BTreeSet<At>| -> SqlResult<RowTrace> {
        let mut binder = Binder::recording(environment);
        binder.recorder.get_or_insert_default().rows = Some(RowTrace { labelled, ..RowTrace::default() });
        binder.run(|binder| bind(binder))?;
        Ok(binder.row_trace().map(std::mem::take).unwrap_or_default())
    };
    let mut trace = pass(BTreeSet::new())?;
    let candidates =
        trace.written.iter().filter(|(_, (_, row))| trace.converted.iter().any(|(other, _)| other.same_as(row)));
    let candidates: BTreeSet<At> = candidates.map(|(at, _)| *at).collect();
    if !candidates.is_empty() {
        trace = pass(candidates).unwrap_or(trace);
    }
    let mut found = RowConversions::default();
    for (row, relation) in &trace.converted {
        let Some(at) = label(row).filter(|at| !trace.compared.contains(at)) else {
            found.unprintable.insert(*relation);
            continue;
        };
        if let Some((_, other)) = found.rows.insert(at, (trace.written[&at].0.clone(), *relation))
            && other != *relation
        {
            found.unprintable.extend([other, *relation]);
        }
    }
    Ok(found)
}

fn label(row: &Expr) -> Option<At> {
    let Expr::Row { fields, ty } = row else { return None };
    match fields.get(ty.record_columns()?.len())? {
        Expr::Const { value: Datum::Oid(at), .. } => Some(*at),
        _ => None,
    }
}

impl Binder<'_> {
    fn row_trace(&mut self) -> Option<&mut RowTrace> {
        self.recorder.as_mut()?.rows.as_mut()
    }

    /// Notes the value that is written at `at`, if it is an anonymous row. Returns the expression that stands for it.
    pub(super) fn trace_row(&mut self, row: Expr, at: At, form: impl FnOnce() -> WrittenRow) -> Expr {
        let Some(trace) = self.row_trace() else { return row };
        let Some(columns) = row.ty().record_columns() else { return row };
        trace.written.insert(at, (form(), row.clone()));
        if !trace.labelled.contains(&at) {
            return row;
        }
        let fields = columns.iter().enumerate().map(|(index, (_, ty))| field_of(&row, index, *ty));
        let label = Expr::Const { value: Datum::Oid(at), ty: SqlType::OID };
        Expr::Row { fields: fields.chain([label]).collect(), ty: row.ty() }
    }

    /// The same for the value of a name, if it is a column whose fields have distinct names.
    pub(super) fn trace_column(&mut self, value: Expr, at: At) -> Expr {
        if self.row_trace().is_none() || !matches!(value, Expr::Column { .. } | Expr::Param { .. }) {
            return value;
        }
        let columns = value.ty().record_columns().unwrap_or_default();
        let names: Vec<String> = columns.iter().map(|(name, _)| name.to_string()).collect();
        let are_distinct = names.iter().collect::<BTreeSet<_>>().len() == names.len();
        if are_distinct { self.trace_row(value, at, || WrittenRow::Column(names)) } else { value }
    }

    pub(super) fn trace_conversion(&mut self, row: &Expr, to: SqlType) {
        let relation = self.tracked_composite(to).map(|table| table.oid);
        if let Some((trace, relation)) = self.row_trace().zip(relation)
            && row.ty().record_columns().is_some()
        {
            trace.converted.push((row.clone(), relation));
        }
    }

    pub(super) fn trace_comparison(&mut self, constructors: [At; 2]) {
        if let Some(trace) = self.row_trace() {
            trace.compared.extend(constructors);
        }
    }
}
