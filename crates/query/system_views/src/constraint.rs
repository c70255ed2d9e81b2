//! `pg_constraint`.

use std::cell::LazyCell;

use catalog::{
    Catalog, CheckDescriptor, ColumnId, ForeignKeyDescriptor, IndexDescriptor, ReferentialAction, Table,
    TableDescriptor, TypeDescriptor,
};
use functions::resolve::Resolver;
use types::{Oid, Row};

use crate::VirtualContext;
use crate::candidates::{in_oid_order, without_repeats};
use crate::node_tree::NodeTree;
use crate::row::row;
use crate::selection::Selection;

/// The columns that differ between the kinds of constraints.
#[derive(Default)]
struct Constraint<'a> {
    oid: Oid,
    name: &'a str,
    kind: char,
    deferrable: bool,
    deferred: bool,
    not_valid: bool,
    not_enforced: bool,
    period: bool,
    index: Oid,
    parent: Option<Oid>,
    inherited: bool,
    /// The number of parents that have a check.
    parents: usize,
    no_inherit: bool,
    columns: Vec<i16>,
    exclusion: Vec<Oid>,
    foreign_key: Option<&'a ForeignKeyDescriptor>,
}

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let is_selected = |constraint: &Constraint<'_>| {
        selection.admits_letter("contype", constraint.kind) && selection.admits_text("conname", constraint.name)
    };
    let mut rows = Vec::new();
    for table in tables(cx, selection).into_iter().filter(|table| selection.admits_oid("connamespace", table.schema)) {
        let constraints = of_table(cx.catalog, table).into_iter().filter(is_selected);
        rows.extend(constraints.map(|constraint| make(cx, selection, table.schema, Some(table), None, constraint)));
    }
    let admits_domains = selection.admits_letter("contype", 'c') || selection.admits_letter("contype", 'n');
    if admits_domains && ["conrelid", "confrelid", "conindid"].iter().all(|it| selection.admits_oid(it, Oid(0))) {
        for ty in cx.types().into_iter().filter(|ty| selection.admits_oid("contypid", ty.oid)) {
            let checks = ty.domain().into_iter().flat_map(|domain| &domain.checks).map(|found| check(None, found));
            rows.extend(checks.filter(is_selected).map(|it| make(cx, selection, ty.schema, None, Some(ty), it)));
        }
    }
    rows
}

/// The tables whose constraints may match.
fn tables<'a>(cx: &VirtualContext<'a>, selection: &Selection<'_>) -> Vec<&'a Table> {
    if let Some(oids) = selection.oids("oid") {
        in_oid_order(oids.iter().filter_map(|oid| cx.catalog.constraint(*oid)))
    } else if selection.oids("conrelid").is_some() {
        cx.relations_by_oid(selection, "conrelid")
    } else if let Some(oids) = selection.valid_oids("conindid").or(selection.valid_oids("confrelid")) {
        let targets = oids.iter().filter_map(|oid| cx.class(*oid));
        without_repeats(targets.flat_map(|target| cx.with_referencing_tables(target.table)))
    } else if selection.valid_oids("contypid").is_some() {
        Vec::new()
    } else {
        cx.constrained_relations(selection.filter("connamespace"), selection.filter("conname"))
    }
}

fn of_table<'a>(catalog: &Catalog, table: &'a TableDescriptor) -> Vec<Constraint<'a>> {
    let checks = table.checks.iter().map(|found| {
        let parents = catalog.parents_with_check(table, &found.name);
        Constraint { parents, inherited: found.inherited && parents > 0, ..check(Some(table), found) }
    });
    let keys = table.named_indexes().filter_map(|index| key(catalog, table, index));
    let foreign_keys = table.listed_foreign_keys().map(|key| foreign_key(catalog, table, key));
    let triggers = table.triggers.iter().filter_map(|trigger| {
        let (oid, name, deferrable, deferred) =
            (trigger.constraint?, &*trigger.name, trigger.deferrable, trigger.initially_deferred);
        Some(Constraint { oid, name, kind: 't', deferrable, deferred, no_inherit: true, ..Constraint::default() })
    });
    checks.chain(keys).chain(foreign_keys).chain(triggers).collect()
}

/// A key expression has the attribute number 0.
pub(super) fn attnums(table: &TableDescriptor, columns: impl IntoIterator<Item = ColumnId>) -> Vec<i16> {
    columns.into_iter().map(|id| table.attnum_of(id)).collect()
}

fn check<'a>(table: Option<&TableDescriptor>, check: &'a CheckDescriptor) -> Constraint<'a> {
    Constraint {
        oid: check.oid,
        name: &check.name,
        // pg_dump prints the definition of a check as it is, and so keeps a NOT NULL that is NOT VALID or NO INHERIT.
        kind: if check.is_plain_not_null() { 'n' } else { 'c' },
        not_valid: !check.validated,
        not_enforced: check.not_enforced,
        no_inherit: check.no_inherit,
        columns: table.map(|table| attnums(table, check.columns.iter().copied())).unwrap_or_default(),
        ..Constraint::default()
    }
}

fn key<'a>(catalog: &Catalog, table: &TableDescriptor, index: &'a IndexDescriptor) -> Option<Constraint<'a>> {
    let parent = index.parent.and_then(|parent| catalog.index(parent)?.1.constraint);
    Some(Constraint {
        oid: index.constraint?,
        name: &index.name,
        // pg_dump would drop WITHOUT OVERLAPS from a key, but prints the definition of an exclusion constraint as it is.
        kind: if index.primary && !index.without_overlaps {
            'p'
        } else if index.exclusion.is_empty() {
            'u'
        } else {
            'x'
        },
        deferrable: index.deferrable,
        deferred: index.initially_deferred,
        period: index.without_overlaps,
        index: index.oid,
        parent,
        inherited: parent.is_some(),
        no_inherit: parent.is_none(),
        columns: attnums(table, index.columns.iter().map(|part| part.column)),
        exclusion: index.exclusion.clone(),
        ..Constraint::default()
    })
}

fn foreign_key<'a>(catalog: &Catalog, table: &TableDescriptor, key: &'a ForeignKeyDescriptor) -> Constraint<'a> {
    let target = catalog.table(key.target);
    let index = target.and_then(|target| target.referenced_index(key));
    Constraint {
        oid: key.oid,
        name: &key.name,
        kind: 'f',
        deferrable: key.deferrable,
        deferred: key.initially_deferred,
        not_valid: !key.validated,
        not_enforced: key.not_enforced,
        period: key.period,
        index: index.map_or(Oid(0), |index| index.oid),
        parent: key.parent,
        inherited: key.parent.is_some(),
        no_inherit: key.parent.is_none() && table.stores_rows() && target.is_some_and(|target| target.stores_rows()),
        columns: attnums(table, key.columns.iter().copied()),
        foreign_key: Some(key),
        ..Constraint::default()
    }
}

fn make(
    cx: &VirtualContext<'_>,
    selection: &Selection<'_>,
    schema: Oid,
    table: Option<&Table>,
    domain: Option<&TypeDescriptor>,
    constraint: Constraint<'_>,
) -> Row {
    let key = constraint.foreign_key;
    let sides = key.and_then(|key| Some((table?, key, cx.catalog.table(key.target)?)));
    let equalities = LazyCell::new(|| sides.map(|(table, key, target)| equality_operators(cx, table, key, target)));
    let set_columns = sides.filter(|(_, key, _)| !key.delete_set_columns.is_empty());
    row! { selection;
        oid: constraint.oid,
        conname: constraint.name,
        connamespace: schema,
        contype: constraint.kind,
        condeferrable: constraint.deferrable,
        condeferred: constraint.deferred,
        convalidated: !constraint.not_valid,
        conrelid: table.map_or(Oid(0), |table| table.oid),
        contypid: domain.map_or(Oid(0), |domain| domain.oid),
        conindid: constraint.index,
        conparentid: constraint.parent.unwrap_or_default(),
        confrelid: key.map_or(Oid(0), |key| key.target),
        confupdtype: key.map_or(' ', |key| action(key.on_update)),
        confdeltype: key.map_or(' ', |key| action(key.on_delete)),
        confmatchtype: key.map_or(' ', |key| if key.match_full { 'f' } else { 's' }),
        conislocal: !constraint.inherited,
        coninhcount: i32::from(constraint.inherited).max(constraint.parents as i32),
        connoinherit: constraint.no_inherit,
        conkey: Some(constraint.columns).filter(|columns| !columns.is_empty()),
        confkey: sides.map(|(_, key, target)| attnums(target, key.target_columns.iter().copied())),
        conpfeqop: (*equalities).clone(),
        conppeqop: (*equalities).clone(),
        conffeqop: (*equalities).clone(),
        confdelsetcols: set_columns.map(|(table, key, _)| attnums(table, key.delete_set_columns.iter().copied())),
        conexclop: Some(constraint.exclusion).filter(|operators| !operators.is_empty()),
        conbin: (constraint.kind == 'c').then_some(NodeTree::Check(constraint.oid)),
        conenforced: !constraint.not_enforced,
        conperiod: constraint.period,
    }
}

/// The `=` between each referenced column and the referencing one.
fn equality_operators(cx: &VirtualContext<'_>, table: &Table, key: &ForeignKeyDescriptor, target: &Table) -> Vec<Oid> {
    let definitions = cx.catalog.definitions(cx.path);
    let find = |(own, theirs): (&ColumnId, &ColumnId)| {
        let (own, theirs) = (table.column(*own)?.ty, target.column(*theirs)?.ty);
        Resolver::new(&definitions).operator(None, "=", Some(theirs.oid), own.oid).ok().map(|found| found.operator.oid)
    };
    key.columns.iter().zip(&key.target_columns).filter_map(find).collect()
}

fn action(action: ReferentialAction) -> char {
    match action {
        ReferentialAction::NoAction => 'a',
        ReferentialAction::Restrict => 'r',
        ReferentialAction::Cascade => 'c',
        ReferentialAction::SetNull => 'n',
        ReferentialAction::SetDefault => 'd',
    }
}
