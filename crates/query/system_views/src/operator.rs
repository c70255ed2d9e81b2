//! `pg_operator`, `pg_cast`, `pg_am`, `pg_opclass` and `pg_opfamily`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use catalog::builtin::{PG_CATALOG, ROOT};
use catalog::tsv::{lines, number};
use catalog::virtual_relations::{VirtualRelation, by_name};
use catalog::{IndexMethod, ObjectId, OperatorClass, OperatorDescriptor, ShellOperator};
use types::casts::{self, CastEntry};
use types::operators::{self, OperatorEntry};
use types::{CastMethod, Oid, Row};

use crate::VirtualContext;
use crate::pg_type::function;
use crate::row::{Fixed, row};
use crate::selection::Selection;

pub(super) fn operators(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    static BUILT_IN: LazyLock<Fixed> = LazyLock::new(|| {
        let relation = by_name(PG_CATALOG, "pg_operator").expect("pg_operator is a relation");
        let mut entries: Vec<_> = operators::all().iter().filter(|entry| entry.extension.is_none()).collect();
        entries.sort_by_key(|entry| entry.oid);
        Fixed::new(entries.into_iter().map(|entry| operator(relation, &describe(entry, PG_CATALOG))).collect())
    });
    let mut rows = BUILT_IN.rows(selection);
    let of_extensions =
        operators::all().iter().filter_map(|entry| Some(describe(entry, cx.extension_schema(entry.extension)?)));
    rows.extend(of_extensions.map(|found| operator(selection.relation, &found)));
    rows.extend(user_operators(cx).iter().map(|found| operator(selection.relation, found)));
    rows
}

/// The operators and their shells. The link to a commutator or negator holds in both directions, and ends when either operator is
/// dropped.
fn user_operators(cx: &VirtualContext<'_>) -> Vec<OperatorDescriptor> {
    let mut stored = Vec::new();
    for operator in cx.catalog.operators(cx.database()) {
        let shells = operator.shells.iter().filter(|shell| cx.catalog.schema_by_oid(shell.schema).is_some());
        stored.push(OperatorDescriptor::clone(operator));
        stored.extend(shells.map(|shell| describe_shell(shell, operator)));
    }
    let listed: BTreeSet<Oid> = stored.iter().map(|operator| operator.oid).collect();
    let exists = |oid: &Oid| listed.contains(oid) || operators::by_oid(*oid).is_some();
    let (mut commutators, mut negators) = (BTreeMap::new(), BTreeMap::new());
    for operator in stored.iter().rev() {
        commutators.extend(operator.commutator.map(|other| (other, operator.oid)));
        negators.extend(operator.negator.map(|other| (other, operator.oid)));
    }
    let linked = stored.into_iter().map(|operator| OperatorDescriptor {
        commutator: operator.commutator.filter(exists).or(commutators.get(&operator.oid).copied()),
        negator: operator.negator.filter(exists).or(negators.get(&operator.oid).copied()),
        ..operator
    });
    linked.collect()
}

fn describe_shell(shell: &ShellOperator, named_by: &OperatorDescriptor) -> OperatorDescriptor {
    let ShellOperator { oid, schema, name, left, right } = shell.clone();
    OperatorDescriptor {
        oid,
        database: named_by.database,
        schema,
        name,
        owner: named_by.owner,
        left,
        right,
        result: Oid(0),
        function: Oid(0),
        commutator: None,
        negator: None,
        restrict: None,
        join: None,
        hashes: false,
        merges: false,
        shells: Vec::new(),
    }
}

/// A built-in operator in the form of a user-defined one.
fn describe(entry: &OperatorEntry, schema: Oid) -> OperatorDescriptor {
    OperatorDescriptor {
        oid: entry.oid,
        database: Oid(0),
        schema,
        name: entry.name.to_owned(),
        owner: ROOT,
        left: entry.left,
        right: entry.right,
        result: entry.result,
        function: Oid(entry.function.0),
        commutator: entry.commutator,
        negator: entry.negator,
        restrict: Some(function(entry.restrict)),
        join: Some(function(entry.join)),
        hashes: entry.can_hash,
        merges: entry.can_merge,
        shells: Vec::new(),
    }
}

fn operator(relation: &VirtualRelation, operator: &OperatorDescriptor) -> Row {
    row! { relation;
        oid: operator.oid,
        oprname: &operator.name,
        oprnamespace: operator.schema,
        oprowner: operator.owner,
        oprkind: if operator.left.is_some() { 'b' } else { 'l' },
        oprcanmerge: operator.merges,
        oprcanhash: operator.hashes,
        oprleft: operator.left.unwrap_or_default(),
        oprright: operator.right,
        oprresult: operator.result,
        oprcom: operator.commutator.unwrap_or_default(),
        oprnegate: operator.negator.unwrap_or_default(),
        oprcode: operator.function,
        oprrest: operator.restrict.unwrap_or_default(),
        oprjoin: operator.join.unwrap_or_default(),
    }
}

pub(super) fn casts(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    static BUILT_IN: LazyLock<Vec<&CastEntry>> = LazyLock::new(casts::all);
    let function = |entry: &CastEntry| Oid(entry.function.map_or(0, |function| function.0));
    let make = |entry: CastEntry| {
        row! { selection;
            oid: entry.oid,
            castsource: entry.from,
            casttarget: entry.to,
            castfunc: function(&entry),
            castcontext: entry.context.letter(),
            castmethod: match entry.method {
                CastMethod::Function => 'f',
                CastMethod::InOut => 'i',
                CastMethod::Relabel | CastMethod::Array => 'b',
            },
        }
    };
    let exists = |ty: Oid| cx.catalog.builtin_schema(cx.database(), ObjectId::Type(ty).extension()).is_some();
    // pg_dump looks for the casts of every function.
    let wanted = selection.oids("castfunc");
    let built_in =
        BUILT_IN.iter().copied().filter(|entry| wanted.is_none_or(|oids| oids.binary_search(&function(entry)).is_ok()));
    let built_in = built_in.filter(|entry| exists(entry.from) && exists(entry.to)).copied();
    built_in.chain(cx.catalog.casts(cx.database()).into_iter().map(|cast| cast.entry())).map(make).collect()
}

/// The access methods of the installed extensions.
pub(super) fn added_methods(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |method: IndexMethod| {
        row! { selection; oid: method.oid(), amname: method.name(), amhandler: Oid(0), amtype: "i" }
    };
    cx.extension_schema(Some("vector"))
        .map_or(Vec::new(), |_| [IndexMethod::Hnsw, IndexMethod::IvfFlat].map(make).into())
}

pub(super) fn classes(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |class: &OperatorClass| {
        let schema = cx.catalog.builtin_schema(cx.database(), class.extension)?;
        Some(row! { selection;
            oid: class.oid,
            opcmethod: class.method.oid(),
            opcname: class.name,
            opcnamespace: schema,
            opcowner: ROOT,
            opcfamily: class.family,
            opcintype: class.input,
            opcdefault: class.is_default,
            opckeytype: class.key_type,
        })
    };
    OperatorClass::all().iter().filter(|class| selection.admits_oid("oid", class.oid)).filter_map(make).collect()
}

/// Each class of an extension has a family of its own.
pub(super) fn families(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |oid: Oid, method: Oid, name: &str, schema: Oid| {
        row! { selection; oid: oid, opfmethod: method, opfname: name, opfnamespace: schema, opfowner: ROOT }
    };
    let built_in = lines(include_str!("../data/opfamily.tsv"));
    let built_in = built_in.map(|line| make(Oid(number(line[0])), Oid(number(line[1])), line[2], PG_CATALOG));
    let of_class = |class: &OperatorClass| {
        Some(make(class.family, class.method.oid(), class.name, cx.extension_schema(class.extension)?))
    };
    built_in.chain(OperatorClass::all().iter().filter_map(of_class)).collect()
}
