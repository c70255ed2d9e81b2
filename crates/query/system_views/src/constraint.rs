//! `pg_constraint`.

use std::borrow::Cow;
use std::cell::LazyCell;

use catalog::{
    Catalog, CheckDescriptor, ColumnId, ForeignKeyDescriptor, IndexDescriptor, NotNull, ReferentialAction, Table,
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
    name: Cow<'a, str>,
    kind: char,
    deferrable: bool,
    deferred: bool,
    not_valid: bool,
    not_enforced: bool,
    period: bool,
    index: Oid,
    parent: Option<Oid>,
    inherited: bool,
    /// The number of parents that have a check or a not-null constraint.
    parents: usize,
    no_inherit: bool,
    columns: Vec<i16>,
    exclusion: Vec<Oid>,
    foreign_key: Option<&'a ForeignKeyDescriptor>,
}

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let is_selected = |constraint: &Constraint<'_>| {
        selection.admits_letter("contype", constraint.kind) && selection.admits_text("conname", &constraint.name)
    };
    let mut rows = Vec::new();
    let lists_not_null = cx.is_version_18() && selection.admits_letter("contype", 'n');
    let tables = tables(cx, selection, lists_not_null).into_iter();
    for table in tables.filter(|table| selection.admits_oid("connamespace", table.schema)) {
        let not_nulls = if lists_not_null { cx.catalog.not_null_constraints(table) } else { Vec::new() };
        let not_nulls = not_nulls.into_iter().map(|found| not_null(table, found));
        let constraints = not_nulls.chain(of_table(cx, table)).filter(is_selected);
        rows.extend(constraints.map(|constraint| make(cx, selection, table.schema, Some(table), None, constraint)));
    }
    let admits_domains = selection.admits_letter("contype", 'c') || selection.admits_letter("contype", 'n');
    if admits_domains && ["conrelid", "confrelid", "conindid"].iter().all(|it| selection.admits_oid(it, Oid(0))) {
        for ty in cx.types().into_iter().filter(|ty| selection.admits_oid("contypid", ty.oid)) {
            let checks = ty.domain().into_iter().flat_map(|domain| &domain.checks).map(|found| check(None, found));
            let implied = ty.implied_not_null().filter(|_| lists_not_null);
            let implied =
                implied.map(|(oid, name)| Constraint { oid, name: name.into(), kind: 'n', ..Constraint::default() });
            let constraints = implied.into_iter().chain(checks).filter(is_selected);
            rows.extend(constraints.map(|it| make(cx, selection, ty.schema, None, Some(ty), it)));
        }
    }
    rows
}

/// The tables whose constraints may match.
fn tables<'a>(cx: &VirtualContext<'a>, selection: &Selection<'_>, lists_not_null: bool) -> Vec<&'a Table> {
    if let Some(oids) = selection.oids("oid") {
        let implying = |oid: Oid| cx.catalog.table(cx.catalog.implied_not_null(cx.database(), oid)?.oid());
        in_oid_order(oids.iter().filter_map(|oid| cx.catalog.constraint(*oid).or_else(|| implying(*oid))))
    } else if selection.oids("conrelid").is_some() {
        cx.relations_by_oid(selection, "conrelid")
    } else if let Some(oids) = selection.valid_oids("conindid").or(selection.valid_oids("confrelid")) {
        let targets = oids.iter().filter_map(|oid| cx.class(*oid));
        without_repeats(targets.flat_map(|target| cx.with_referencing_tables(target.table)))
    } else if selection.valid_oids("contypid").is_some() {
        Vec::new()
    } else if lists_not_null {
        cx.relations_with_not_null(selection.filter("connamespace"), selection.filter("conname"))
    } else {
        cx.constrained_relations(selection.filter("connamespace"), selection.filter("conname"))
    }
}

/// At version 18, the not-null constraints are left to the caller.
fn of_table<'a>(cx: &VirtualContext<'_>, table: &'a TableDescriptor) -> Vec<Constraint<'a>> {
    let catalog = cx.catalog;
    let checks = table.checks.iter().filter(|found| !(found.not_null && cx.is_version_18())).map(|found| {
        let parents = catalog.parents_with_check(table, &found.name);
        Constraint { parents, inherited: found.inherited && parents > 0, ..check(Some(table), found) }
    });
    let keys = table.named_indexes().filter_map(|index| key(cx, table, index));
    let foreign_keys = table.listed_foreign_keys().map(|key| foreign_key(catalog, table, key));
    let triggers = table.triggers.iter().filter_map(|trigger| {
        let (oid, name, deferrable, deferred) =
            (trigger.constraint?, Cow::Borrowed(&*trigger.name), trigger.deferrable, trigger.initially_deferred);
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
        name: Cow::Borrowed(check.name.as_str()),
        // At version 15, pg_dump keeps a NOT NULL that is NOT VALID or NO INHERIT only if it is listed as a check.
        kind: if check.is_plain_not_null() { 'n' } else { 'c' },
        not_valid: !check.validated,
        not_enforced: check.not_enforced,
        no_inherit: check.no_inherit,
        columns: table.map(|table| attnums(table, check.columns.iter().copied())).unwrap_or_default(),
        ..Constraint::default()
    }
}

fn not_null<'a>(
    table: &TableDescriptor,
    NotNull { oid, name, column, stored, parents }: NotNull<'_>,
) -> Constraint<'a> {
    Constraint {
        oid,
        name: name.into(),
        kind: 'n',
        not_valid: stored.is_some_and(|check| !check.validated),
        inherited: parents > 0 && (table.partition_of.is_some() || stored.is_none_or(|check| check.inherited)),
        parents,
        no_inherit: stored.is_some_and(|check| check.no_inherit),
        columns: vec![column.attnum],
        ..Constraint::default()
    }
}

fn key<'a>(cx: &VirtualContext<'_>, table: &TableDescriptor, index: &'a IndexDescriptor) -> Option<Constraint<'a>> {
    let parent = index.parent.and_then(|parent| cx.catalog.index(parent)?.1.constraint);
    // At version 15, pg_dump would drop WITHOUT OVERLAPS from a key, but prints an exclusion constraint as it is.
    let is_key = if index.without_overlaps { cx.is_version_18() } else { index.exclusion.is_empty() };
    Some(Constraint {
        oid: index.constraint?,
        name: Cow::Borrowed(index.name.as_str()),
        kind: match (is_key, index.primary) {
            (true, true) => 'p',
            (true, false) => 'u',
            (false, _) => 'x',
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
        name: Cow::Borrowed(key.name.as_str()),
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
        conname: &*constraint.name,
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
        coninhcount: selection.narrowed(i32::from(constraint.inherited).max(constraint.parents as i32)),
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
