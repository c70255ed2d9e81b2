//! `pg_attribute` and `pg_attrdef`.

use catalog::{AclItem, Catalog, ColumnDescriptor, Identity, IndexDescriptor, StoredExpr, SystemColumn, Table};
use functions::Expr;
use types::{Datum, Oid, Row, SqlType, operators};

use crate::VirtualContext;
use crate::access::acl_array;
use crate::candidates::Class;
use crate::index::Key;
use crate::node_tree::NodeTree;
use crate::pg_type::{Layout, type_collation};
use crate::row::{array, row};
use crate::selection::Selection;

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut classes = match selection.oids("attrelid") {
        Some(oids) => oids.iter().filter_map(|oid| cx.class(*oid)).collect(),
        None => cx.classes(None, None),
    };
    // Few columns have an ACL, and `pg_dump` searches the whole view for them.
    if !selection.admits_null("attacl") {
        classes.retain(|class| class.table.granted_columns().next().is_some());
    }
    let mut out = Attributes { catalog: cx.catalog, selection, rows: Vec::new() };
    for Class { table, index } in classes {
        match index {
            Some(index) => out.add_index(table, index),
            None => out.add_table(cx, table),
        }
    }
    out.rows
}

struct Attributes<'a> {
    catalog: &'a Catalog,
    selection: &'a Selection<'a>,
    rows: Vec<Row>,
}

impl Attributes<'_> {
    fn add_table<'c>(&mut self, cx: &VirtualContext<'c>, table: &'c Table) {
        let (owner, table) = (table.oid, cx.layout(table));
        let acl = |column: &ColumnDescriptor| {
            table.granted_columns().find(|(id, _)| table.attnum_of(*id) == column.attnum).map(|(_, items)| items)
        };
        for system in SystemColumn::ALL.into_iter().rev().filter(|_| table.has_system_columns()) {
            let column = ColumnDescriptor::new(system.id(), system.attnum(), system.name(), system.ty());
            let column = ColumnDescriptor { not_null: true, ..column };
            self.add(owner, &column, 0, true, acl(&column));
        }
        for column in table.columns.iter().filter(|column| !column.hidden) {
            let parents = self.catalog.parents_with_column(table, &column.name);
            let is_local = parents == 0 || !column.inherited && table.partition_of.is_none();
            let is_flagged = !column.not_null && cx.shows_not_null(table, column);
            let identity = cx.identity_of(table, column);
            let not_null = column.not_null || is_flagged;
            let differs = is_flagged || identity != column.identity;
            let shown = differs.then(|| ColumnDescriptor { not_null, identity, ..column.clone() });
            self.add(owner, shown.as_ref().unwrap_or(column), parents, is_local, acl(column));
        }
    }

    fn add_index(&mut self, table: &Table, index: &IndexDescriptor) {
        let included = index.include.iter().map(|column| catalog::IndexColumn::new(*column));
        let parts = index.columns.iter().copied().chain(included);
        for ((part, name), attnum) in parts.zip(index_column_names(table, index)).zip(1..) {
            let (expression, source) = (index.expression(&part), table.column(part.column));
            let key = Key { table, part, expression };
            let stored = key.stored_type(index.method);
            let column = ColumnDescriptor {
                domain: source.and_then(|column| column.domain).filter(|_| stored.is_none()),
                statistics_target: index.statistics_target(&part),
                collation: Some(key.collation()),
                ..ColumnDescriptor::new(part.column, attnum, &name, stored.unwrap_or(table.key_type(&part, expression)))
            };
            self.add(index.oid, &column, 0, true, None);
        }
    }

    fn add(&mut self, owner: Oid, column: &ColumnDescriptor, parents: usize, is_local: bool, acl: Option<&[AclItem]>) {
        if !self.selection.admits_text("attname", &column.name) {
            return;
        }
        let ty = column.declared_type();
        let layout = Layout::of(self.catalog, ty);
        let missing = missing_text(self.catalog, column).filter(|_| !column.dropped);
        let is_array = ty.element().is_some() && !ty.entry().is_some_and(|entry| entry.is_vector());
        let hint = |name: &str| column.hints.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
        let initial = |value: Option<&str>| value?.chars().next();
        let options = column.hints.iter().filter(|(name, _)| !matches!(name.as_str(), "storage" | "compression"));
        let options = options.map(|(name, value)| format!("{name}={value}"));
        self.rows.push(row! { self.selection;
            attrelid: owner,
            attname: &column.name,
            atttypid: if column.dropped { Oid(0) } else { ty.oid },
            attstattarget: match column.dropped || column.attnum < 0 {
                true => self.selection.statistics_target(None, 0),
                false => self.selection.statistics_target(column.statistics_target, -1),
            },
            attlen: layout.len,
            attnum: column.attnum,
            attndims: self.selection.narrowed(column.dimensions.unwrap_or(is_array.into())),
            attcacheoff: -1,
            atttypmod: ty.typmod,
            attbyval: layout.by_value,
            attalign: layout.align,
            attstorage: match hint("storage") {
                Some("external") => 'e',
                Some("extended") => 'x',
                other => initial(other).unwrap_or(layout.storage),
            },
            attcompression: initial(hint("compression")).unwrap_or('\0'),
            attnotnull: column.not_null,
            atthasdef: has_default(column),
            atthasmissing: missing.is_some(),
            attidentity: match column.identity {
                Some(Identity::Always) => 'a',
                Some(Identity::ByDefault) => 'd',
                None => '\0',
            },
            attgenerated: if column.is_virtual { 'v' } else if column.generated.is_some() { 's' } else { '\0' },
            attisdropped: column.dropped,
            attislocal: is_local,
            attinhcount: self.selection.narrowed(parents as i32),
            attcollation: column.collation.unwrap_or_else(|| type_collation(self.catalog, ty)),
            attacl: acl.map(|items| acl_array(self.catalog, items)),
            attoptions: Some(options.collect::<Vec<_>>()).filter(|options| !options.is_empty()),
            attmissingval: missing.map(|text| array(SqlType::TEXT, vec![Datum::text(text.as_str())])),
        });
    }
}

/// The text of the value in rows that are older than the column.
fn missing_text<'a>(catalog: &'a Catalog, column: &'a ColumnDescriptor) -> Option<&'a String> {
    let Ok(Datum::Enum(value)) = column.missing_value() else { return column.missing.as_ref() };
    let mut labels = catalog.user_type(column.ty.oid)?.labels().iter();
    labels.find(|label| label.key[..] == *value.key()).map(|label| &label.name)
}

/// The name of an index column that is an expression: that of its function, or `expr`.
fn expression_name(expression: Option<&StoredExpr>) -> String {
    match expression.and_then(|expression| expression.to_expr().ok()) {
        Some(Expr::Routine { routine, .. }) => routine.name.clone(),
        Some(Expr::Coalesce { .. }) => "coalesce".to_owned(),
        Some(Expr::Call { function, .. }) if operators::by_function(function).is_none() => {
            functions::by_id(function).map_or("expr", |entry| entry.name).to_owned()
        }
        _ => "expr".to_owned(),
    }
}

/// An identity column has no row in `pg_attrdef`.
pub(super) fn has_default(column: &ColumnDescriptor) -> bool {
    !column.dropped && column.identity.is_none() && (column.default.is_some() || column.generated.is_some())
}

/// A default has no stored OID, so one is derived from its table and column.
pub(super) fn default_oid(table: Oid, attnum: i16) -> Oid {
    Oid(0x8000_0000 | (table.0.wrapping_mul(1601).wrapping_add(attnum as u32) & 0x7fff_ffff))
}

pub(super) fn defaults(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table, column: &ColumnDescriptor| {
        row! { selection;
            oid: default_oid(table.oid, column.attnum),
            adrelid: table.oid,
            adnum: column.attnum,
            adbin: NodeTree::Default(table.oid, column.attnum),
        }
    };
    let tables = cx.relations_by_oid(selection, "adrelid").into_iter();
    tables
        .flat_map(|table| table.columns.iter().filter(|it| has_default(it)).map(move |column| make(table, column)))
        .collect()
}

/// The names of the key parts and the included columns of an index.
pub(super) fn index_column_names(table: &Table, index: &IndexDescriptor) -> Vec<String> {
    let included = index.include.iter().map(|column| catalog::IndexColumn::new(*column));
    let mut names: Vec<String> = Vec::new();
    for part in index.columns.iter().copied().chain(included) {
        let source = table.column(part.column);
        let base = source.map_or_else(|| expression_name(index.expression(&part)), |column| column.name.clone());
        let numbered = (1..).map(|number| format!("{base}{number}"));
        let name = [base.clone()].into_iter().chain(numbered).find(|name| !names.contains(name)).unwrap_or_default();
        names.push(name);
    }
    names
}
