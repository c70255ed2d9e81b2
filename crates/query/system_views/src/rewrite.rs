//! `pg_rewrite`. The only rules are those by which PostgreSQL defines views.

use catalog::Table;
use planner::bind;
use planner::plan::Field;
use types::{Oid, Row};

use crate::VirtualContext;
use crate::class::relkind;
use crate::row::row;
use crate::selection::Selection;

/// Marks the OID of a view's rule, which is derived from the view's own.
const RULE_BITS: u32 = 0xc000_0000;

pub(super) fn rule_oid(view: Oid) -> Oid {
    Oid(RULE_BITS | view.0)
}

pub fn view_of_rule(rule: Oid) -> Oid {
    Oid(rule.0 ^ RULE_BITS)
}

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |view: &Table| {
        row! { selection;
            oid: rule_oid(view.oid),
            rulename: "_RETURN",
            ev_class: view.oid,
            ev_type: '1',
            ev_enabled: 'O',
            is_instead: true,
            ev_qual: "<>",
            ev_action: action(cx, view),
        }
    };
    let of_rules = || Some(selection.oids("oid")?.iter().copied().map(view_of_rule).collect());
    let relations: Vec<&Table> = match selection.oids("ev_class").map(<[Oid]>::to_vec).or_else(of_rules) {
        Some(oids) => {
            let classes = oids.into_iter().filter_map(|oid| cx.class(oid)).filter(|class| class.index.is_none());
            classes.map(|class| class.table).filter(|it| cx.has_schema(it.schema)).collect()
        }
        None => cx.all_relations().collect(),
    };
    relations.into_iter().filter(|table| matches!(relkind(table), 'v' | 'm')).map(make).collect()
}

/// The part of PostgreSQL's query tree that says which table column each view column shows. PostgREST parses it to find
/// the keys of a view.
fn action(cx: &VirtualContext<'_>, view: &Table) -> String {
    let bind = |query| bind::bind_stored_query(query, bind::Environment::new(cx.catalog, cx.path, "")).ok();
    let fields = view.query().and_then(bind).map(|bound| bound.plan.result_fields().to_vec()).unwrap_or_default();
    let entry = |(number, field): (usize, &Field)| {
        let (table, column) = field.origin.unwrap_or_default();
        format!("{{TARGETENTRY :resno {number} :resorigtbl {table} :resorigcol {column}}}")
    };
    let entries: Vec<String> = (1..).zip(&fields).map(entry).collect();
    let list = if entries.is_empty() { "<>".to_owned() } else { format!("({})", entries.join(" ")) };
    format!("({{QUERY :targetList {list}}})")
}
