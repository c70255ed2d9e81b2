//! Tests that hold for every system view, those of the catalog and those of the server.

use catalog::{
    Catalog, CheckDescriptor, ColumnDescriptor, ServerVersion, StoredExpr, builtin, testing, virtual_relations,
};
use planner::plan::view_request::Restriction;
use types::{Datum, Oid, SqlType};

use super::*;

const DB: Oid = Oid(16_384);
const PUBLIC: Oid = Oid(2200);

fn catalog() -> Catalog {
    let table = testing::table(Oid(16_400), PUBLIC, "item", &[("id", SqlType::INT4), ("name", SqlType::TEXT)]);
    let mut table = testing::with_primary_key(table, Oid(16_410), &["id"]);
    table.columns[1].default = Some(StoredExpr::constant(Datum::text("x"), SqlType::TEXT));
    table.checks.push(CheckDescriptor::new(
        Oid(16_420),
        "always",
        StoredExpr::constant(Datum::Bool(true), SqlType::BOOL),
    ));
    testing::catalog(DB, &[(PUBLIC, "public")], vec![table])
}

/// Restrictions that `value` passes, each with a test of the values that pass it.
fn restrictions(value: &Datum) -> Vec<(Restriction, Box<dyn Fn(&Datum) -> bool + '_>)> {
    let is_value = || Box::new(|other: &Datum| other.is_identical(value)) as Box<dyn Fn(&Datum) -> bool + '_>;
    let missing = if let Datum::Oid(_) = value { Datum::Oid(999_999) } else { Datum::text("no such name") };
    let mut all = vec![
        (Restriction::Listed(vec![value.clone()]), is_value()),
        (Restriction::Joined(vec![missing, value.clone(), Datum::Null, value.clone()]), is_value()),
    ];
    if let Datum::Text(text) = value {
        let prefix: String = text.chars().take(2).collect();
        all.push((Restriction::Matching(text.to_string()), is_value()));
        all.push((
            Restriction::Prefix(prefix.clone()),
            Box::new(move |other| matches!(other, Datum::Text(other) if other.starts_with(&prefix))),
        ));
    }
    all
}

/// A restriction must select the same rows through an index as it would by filtering, also if no other column is built.
#[test]
fn every_relation_is_supported_or_refused_and_its_lookups_are_complete() {
    ServerVersion::ALL.into_iter().for_each(check_relations);
}

fn check_relations(version: ServerVersion) {
    let (catalog, views) = (catalog(), Views::default());
    let path = catalog.search_path(DB, "root", &["public"]).with_version(version);
    let host = ServerViews::without_session(&views);
    let cx = VirtualContext { catalog: &catalog, path: &path, user: Oid(10), host: &host };
    for relation in virtual_relations::all() {
        let table = &relation.layout_in(version).table;
        let select = |request: &ViewRequest| futures::executor::block_on(system_views::rows(&cx, table.oid, request));
        let all = match select(&ViewRequest::default()) {
            Ok(all) => all,
            Err(error) => {
                assert_eq!(error.state(), sqlstate::FEATURE_NOT_SUPPORTED, "{}", table.name);
                continue;
            }
        };
        let Some(last) = all.last() else { continue };
        let is_key = |column: &ColumnDescriptor| [SqlType::OID, SqlType::NAME, SqlType::CHAR].contains(&column.ty);
        for (position, column) in table.columns.iter().enumerate().filter(|(_, column)| is_key(column)) {
            if !matches!(last[position], Datum::Oid(_) | Datum::Text(_)) {
                continue;
            }
            for (restriction, passes) in restrictions(&last[position]) {
                let restrictions = vec![(column.id, restriction.clone())];
                let found = select(&ViewRequest { columns: Some(vec![column.id]), restrictions }).unwrap();
                let expected = all.iter().filter(|row| passes(&row[position])).count();
                assert_eq!(found.len(), expected, "{}.{} {restriction:?}", table.name, column.name);
            }
        }
    }
}

#[test]
fn only_the_requested_columns_are_built() {
    let (catalog, views) = (catalog(), Views::default());
    let path = catalog.search_path(DB, "root", &["public"]);
    let host = ServerViews::without_session(&views);
    let cx = VirtualContext { catalog: &catalog, path: &path, user: Oid(10), host: &host };
    let table = &virtual_relations::by_name(builtin::PG_CATALOG, "pg_class").unwrap().table;
    let id = |name: &str| table.column_named(name).unwrap().id;
    let request =
        ViewRequest { columns: Some(vec![id("relkind")]), ..ViewRequest::equal(id("relname"), Datum::text("item")) };
    let rows = futures::executor::block_on(system_views::rows(&cx, table.oid, &request)).unwrap();
    let [row] = &rows[..] else { panic!("one relation has the name") };
    let built = table.columns.iter().zip(row).filter(|(_, value)| !value.is_null());
    assert_eq!(built.map(|(column, _)| column.name.as_str()).collect::<Vec<_>>(), ["relname", "relkind"]);
}
