//! Statistics objects in `pg_statistic_ext`, and their data in `pg_stats_ext` and `pg_stats_ext_exprs`.

use std::sync::Arc;

use catalog::{StatisticsDescriptor, Table};
use planner::statistics::{Combination, GroupStatistics, Members};
use types::{ArrayValue, Datum, EvalContext, Row, SqlType, WithDefinitions};

use crate::VirtualContext;
use crate::node_tree::NodeTree;
use crate::row::{Int2Vector, array, row};
use crate::selection::Selection;
use crate::statistics::with_distribution;

pub(super) fn objects(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |(object, table): (&StatisticsDescriptor, &Table)| {
        row! { selection;
            oid: object.oid,
            stxrelid: object.table,
            stxname: &object.name,
            stxnamespace: object.schema,
            stxowner: object.owner,
            stxstattarget: selection.statistics_target(object.target, -1),
            stxkeys: Int2Vector(attnums(object, table)),
            stxkind: kinds(object),
            stxexprs: (!object.expressions.is_empty()).then_some(NodeTree::StatisticsKeys(object.oid)),
        }
    };
    all(cx).into_iter().map(make).collect()
}

pub(super) fn groups(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let definitions = cx.catalog.definitions(cx.path);
    let environment = WithDefinitions(&definitions);
    let eval = EvalContext::new(EvalContext::detached().settings, &environment);
    let text =
        |value: &Datum, ty: SqlType| if value.is_null() { Datum::Null } else { Datum::text(value.describe(ty, &eval)) };
    let make = |(object, table): (&StatisticsDescriptor, &Table)| {
        let statistics = cx.host.statistics(table)?;
        let group = statistics.groups.iter().find(|group| statistics.is_group_of(group, object))?;
        // PostgreSQL numbers the expressions from -1 downwards.
        let numbers: Vec<i16> =
            attnums(object, table).into_iter().chain((1..=object.expressions.len() as i16).map(|it| -it)).collect();
        let list =
            |members: Members| members.positions().map(|at| numbers[at].to_string()).collect::<Vec<_>>().join(", ");
        let distinct = group.distinct.iter().map(|(members, count)| format!("\"{}\": {count}", list(*members)));
        let dependencies = group
            .dependencies
            .iter()
            .map(|it| format!("\"{} => {}\": {:.6}", list(it.from), numbers[it.to], it.degree));
        let (distinct, dependencies) = (braced(distinct.collect()), braced(dependencies.collect()));
        let names: Vec<Datum> =
            object.columns.iter().filter_map(|id| Some(Datum::text(table.column(*id)?.name.as_str()))).collect();
        Some(row! { selection;
            schemaname: cx.schema_name(table.schema),
            tablename: &table.name,
            statistics_schemaname: cx.schema_name(object.schema),
            statistics_name: &object.name,
            statistics_owner: cx.role_name(object.owner),
            attnames: (!names.is_empty()).then(|| array(SqlType::NAME, names)),
            exprs: cx.deparser().statistics_expressions(object.oid),
            kinds: kinds(object),
            inherited: false,
            n_distinct: distinct,
            dependencies: dependencies,
            most_common_vals: matrix(group, SqlType::TEXT, &text),
            most_common_val_nulls: matrix(group, SqlType::BOOL, &|value, _| Datum::Bool(value.is_null())),
            most_common_freqs: frequencies(group, |it| it.fraction),
            most_common_base_freqs: frequencies(group, |it| it.independent),
        })
    };
    readable(cx).into_iter().filter_map(make).collect()
}

pub(super) fn expressions(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for (object, table) in readable(cx) {
        let statistics = cx.host.statistics(table);
        for expr in &object.expressions {
            let names = row! { selection;
                schemaname: cx.schema_name(table.schema),
                tablename: &table.name,
                statistics_schemaname: cx.schema_name(object.schema),
                statistics_name: &object.name,
                statistics_owner: cx.role_name(object.owner),
                expr: cx.deparser().expression(expr, table),
            };
            rows.push(match statistics.as_ref().and_then(|it| Some((it.expression(expr)?, it.rows))) {
                Some((known, table_rows)) => with_distribution(names, selection, known, table_rows),
                None => names,
            });
        }
    }
    rows
}

fn all<'a>(cx: &VirtualContext<'a>) -> Vec<(&'a StatisticsDescriptor, &'a Table)> {
    let objects = cx.catalog.statistics_objects(cx.database()).into_iter();
    objects.filter_map(|object| Some((&**object, cx.catalog.table(object.table)?))).collect()
}

/// As in PostgreSQL, only the owner of a table sees the data, and not under row security.
fn readable<'a>(cx: &VirtualContext<'a>) -> Vec<(&'a StatisticsDescriptor, &'a Table)> {
    let (principal, mut objects) = (cx.catalog.principal(cx.database(), cx.user), all(cx));
    objects.retain(|(object, table)| {
        principal.has_privileges_of(table.owner) && principal.may_see_values(table, &object.used_columns())
    });
    objects
}

fn attnums(object: &StatisticsDescriptor, table: &Table) -> Vec<i16> {
    object.columns.iter().map(|id| table.column(*id).map_or(0, |column| column.attnum)).collect()
}

fn kinds(object: &StatisticsDescriptor) -> Vec<char> {
    object.kinds.iter().map(|kind| kind.letter()).chain((!object.expressions.is_empty()).then_some('e')).collect()
}

fn braced(items: Vec<String>) -> Option<String> {
    (!items.is_empty()).then(|| format!("{{{}}}", items.join(", ")))
}

/// An array with a line for each common combination.
fn matrix(group: &GroupStatistics, element: SqlType, make: &dyn Fn(&Datum, SqlType) -> Datum) -> Option<Datum> {
    let values = group.common.iter().flat_map(|it| it.values.iter().zip(&group.members));
    let elements: Vec<Datum> = values.map(|(value, (_, ty))| make(value, *ty)).collect();
    let dimensions = vec![(group.common.len() as i32, 1), (group.members.len() as i32, 1)];
    (!elements.is_empty()).then(|| Datum::Array(Arc::new(ArrayValue { element, dimensions, elements })))
}

fn frequencies(group: &GroupStatistics, of: fn(&Combination) -> f64) -> Option<Datum> {
    (!group.common.is_empty()).then(|| array(SqlType::FLOAT8, group.common.iter().map(of).map(Datum::Float8).collect()))
}
