//! `pg_proc` and `pg_aggregate`.

use std::sync::{Arc, LazyLock};

use catalog::builtin::{PG_CATALOG, ROOT};
use catalog::virtual_relations::{VirtualRelation, by_name};
use catalog::{AggregateDefinition, Language, Parallel, RoutineDescriptor};
use functions::{ArgMode, FunctionEntry, FunctionKind};
use types::{Oid, Row, aggregates};

use crate::node_tree::NodeTree;
use crate::row::{Fixed, OidVector, row};
use crate::selection::Selection;
use crate::{VirtualContext, language_oids, plpgsql};

/// `prosrc` of every aggregate.
const AGGREGATE_SOURCE: &str = "aggregate_dummy";

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    static BUILT_IN: LazyLock<Fixed> = LazyLock::new(|| {
        let relation = by_name(PG_CATALOG, "pg_proc").expect("pg_proc is a relation");
        let handlers = plpgsql::handlers();
        let mut entries: Vec<_> =
            functions::all().iter().filter(|entry| entry.extension.is_none()).chain(&handlers).collect();
        entries.sort_by_key(|entry| entry.id);
        Fixed::new(entries.into_iter().map(|entry| built_in(relation, entry, PG_CATALOG)).collect())
    });
    static OF_EXTENSIONS: LazyLock<Vec<&FunctionEntry>> =
        LazyLock::new(|| functions::all().iter().filter(|entry| entry.extension.is_some()).collect());
    let mut rows = BUILT_IN.rows(selection);
    let wanted = OF_EXTENSIONS
        .iter()
        .filter(|entry| selection.admits_oid("oid", Oid(entry.id.0)) && selection.admits_text("proname", entry.name));
    rows.extend(
        wanted.filter_map(|entry| Some(built_in(selection.relation, entry, cx.extension_schema(entry.extension)?))),
    );
    let routines = user_routines(cx, selection, "oid").into_iter();
    rows.extend(
        routines
            .filter(|routine| selection.admits_oid("pronamespace", routine.schema))
            .map(|routine| user(selection.relation, routine)),
    );
    rows
}

/// `column` has the OID of a routine.
fn user_routines<'a>(
    cx: &VirtualContext<'a>,
    selection: &Selection<'_>,
    column: &str,
) -> Vec<&'a Arc<RoutineDescriptor>> {
    let Some(oids) = selection.oids(column) else { return cx.routines_named(selection.filter("proname")) };
    oids.iter().filter_map(|oid| cx.catalog.routine(*oid)).filter(|routine| cx.has_schema(routine.schema)).collect()
}

fn language_oid(name: &str) -> Oid {
    language_oids().find(|(_, known)| *known == name).map_or(Oid(0), |(oid, _)| oid)
}

fn non_empty<T>(list: Vec<T>) -> Option<Vec<T>> {
    Some(list).filter(|list| !list.is_empty())
}

/// The name of a built-in function's language.
pub(super) fn language_of(entry: &FunctionEntry) -> &'static str {
    let is_sql = entry.source.strip_prefix("sql").is_some_and(|oid| oid.parse::<u32>().is_ok());
    match entry.extension {
        Some(_) => "c",
        None if is_sql => "sql",
        None => "internal",
    }
}

/// `prosrc` of a built-in function.
pub(super) fn source_of(entry: &FunctionEntry) -> &'static str {
    if entry.kind == FunctionKind::Aggregate { AGGREGATE_SOURCE } else { entry.source }
}

fn built_in(relation: &VirtualRelation, entry: &FunctionEntry, schema: Oid) -> Row {
    row! { relation;
        oid: Oid(entry.id.0),
        proname: entry.name,
        pronamespace: schema,
        proowner: ROOT,
        prolang: language_oid(language_of(entry)),
        procost: 1.0_f32,
        prorows: if entry.returns_set { 1000.0_f32 } else { 0.0 },
        provariadic: entry.variadic.unwrap_or_default(),
        prosupport: Oid(0),
        prokind: entry.kind.letter(),
        prosecdef: false,
        proleakproof: entry.leakproof,
        proisstrict: entry.strict,
        proretset: entry.returns_set,
        provolatile: entry.volatility.letter(),
        proparallel: entry.parallel,
        pronargs: entry.args.len() as i16,
        pronargdefaults: entry.defaults.len() as i16,
        prorettype: entry.result,
        proargtypes: OidVector(entry.args.to_vec()),
        proallargtypes: non_empty(entry.all_args.to_vec()),
        proargmodes: non_empty(entry.arg_modes.iter().map(|mode| mode.letter()).collect()),
        proargnames: non_empty(entry.arg_names.iter().map(|name| (*name).to_owned()).collect()),
        proargdefaults: (!entry.defaults.is_empty()).then(|| entry.defaults.join(", ")),
        prosrc: source_of(entry),
    }
}

fn user(relation: &VirtualRelation, routine: &RoutineDescriptor) -> Row {
    let parameters = || routine.parameters.iter();
    let has_modes = parameters().any(|parameter| parameter.mode != ArgMode::In);
    let has_names = parameters().any(|parameter| parameter.name.is_some());
    let defaults = parameters().filter(|parameter| parameter.default.is_some()).count();
    let variadic = parameters().find(|parameter| parameter.mode == ArgMode::Variadic);
    let is_aggregate = routine.aggregate().is_some();
    row! { relation;
        oid: routine.oid,
        proname: &routine.name,
        pronamespace: routine.schema,
        proowner: routine.owner,
        prolang: language_oid(if is_aggregate { Language::Internal } else { routine.language }.name()),
        procost: routine.cost.unwrap_or(routine.default_cost()),
        prorows: routine.rows.unwrap_or(routine.default_rows()),
        provariadic: variadic.map_or(Oid(0), |parameter| parameter.variadic_element()),
        prosupport: Oid(0),
        prokind: routine.function_kind().letter(),
        prosecdef: routine.security_definer,
        proleakproof: routine.leakproof,
        proisstrict: routine.strict,
        proretset: routine.returns_set,
        provolatile: routine.volatility.letter(),
        proparallel: match routine.parallel {
            Parallel::Safe => 's',
            Parallel::Restricted => 'r',
            Parallel::Unsafe => 'u',
        },
        pronargs: routine.inputs().count() as i16,
        pronargdefaults: defaults as i16,
        prorettype: routine.result,
        proargtypes: OidVector(routine.signature()),
        proallargtypes: has_modes.then(|| parameters().map(|parameter| parameter.ty).collect::<Vec<_>>()),
        proargmodes: has_modes.then(|| parameters().map(|parameter| parameter.mode.letter()).collect::<Vec<_>>()),
        proargnames: has_names.then(|| parameters().map(|it| it.name.clone().unwrap_or_default()).collect::<Vec<_>>()),
        proargdefaults: (defaults > 0).then_some(NodeTree::ArgumentDefaults(routine.oid)),
        prosrc: if is_aggregate { AGGREGATE_SOURCE } else if routine.standard_body.is_some() { "" } else { &routine.source },
        prosqlbody: routine.standard_body.as_ref().map(|_| NodeTree::Query(routine.oid)),
        proconfig: non_empty(routine.settings.iter().map(|(name, value)| format!("{name}={value}")).collect()),
    }
}

pub(super) fn aggregates(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let built_in = aggregates::all().into_iter().map(|entry| {
        let definition = AggregateDefinition {
            initial: Some(entry.initial.to_owned()).filter(|initial| !initial.is_empty()),
            finish: entry.finish.map(|function| Oid(function.0)),
            sort_operator: entry.sort_operator,
            ..AggregateDefinition::new(Oid(entry.transition.0), entry.state)
        };
        aggregate(selection.relation, Oid(entry.id.0), entry.kind, entry.direct_args as i16, &definition)
    });
    let routines = user_routines(cx, selection, "aggfnoid").into_iter();
    built_in
        .chain(
            routines
                .filter_map(|routine| Some(aggregate(selection.relation, routine.oid, 'n', 0, routine.aggregate()?))),
        )
        .collect()
}

fn aggregate(
    relation: &VirtualRelation,
    oid: Oid,
    kind: char,
    direct_args: i16,
    definition: &AggregateDefinition,
) -> Row {
    let moving = definition.moving.as_ref();
    row! { relation;
        aggfnoid: oid,
        aggkind: kind,
        aggnumdirectargs: direct_args,
        aggtransfn: definition.transition,
        aggfinalfn: definition.finish.unwrap_or_default(),
        aggcombinefn: definition.combine.unwrap_or_default(),
        aggserialfn: Oid(0),
        aggdeserialfn: Oid(0),
        aggmtransfn: moving.map_or(Oid(0), |it| it.transition),
        aggminvtransfn: moving.map_or(Oid(0), |it| it.inverse),
        aggmfinalfn: moving.and_then(|it| it.finish).unwrap_or_default(),
        aggfinalextra: definition.finish_extra,
        aggmfinalextra: moving.is_some_and(|it| it.finish_extra),
        aggfinalmodify: 'r',
        aggmfinalmodify: 'r',
        aggsortop: definition.sort_operator.unwrap_or_default(),
        aggtranstype: definition.state_type,
        aggtransspace: 0,
        aggmtranstype: moving.map_or(Oid(0), |it| it.state_type),
        aggmtransspace: 0,
        agginitval: definition.initial.as_ref(),
        aggminitval: moving.and_then(|it| it.initial.as_ref()),
    }
}
