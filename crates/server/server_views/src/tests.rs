//! Tests that hold for every system view, those of the catalog and those of the server.

use catalog::{Catalog, CheckDescriptor, ColumnId, StoredExpr, testing, virtual_relations};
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

/// A condition must select the same rows through an index as it would by filtering.
#[test]
fn every_relation_is_supported_or_refused_and_its_lookups_are_complete() {
    let (catalog, views) = (catalog(), Views::default());
    let path = catalog.search_path(DB, "root", &["public"]);
    let host = ServerViews::without_session(&views);
    let cx = VirtualContext { catalog: &catalog, path: &path, user: Oid(10), host: &host };
    for relation in virtual_relations::all() {
        let table = &relation.table;
        let select = |selection: &[(ColumnId, Datum)]| {
            futures::executor::block_on(system_views::rows(&cx, table.oid, selection))
        };
        let all = match select(&[]) {
            Ok(all) => all,
            Err(error) => {
                assert_eq!(error.state(), sqlstate::FEATURE_NOT_SUPPORTED, "{}", table.name);
                continue;
            }
        };
        let Some(last) = all.last() else { continue };
        let keys =
            table.columns.iter().enumerate().filter(|(_, column)| [SqlType::OID, SqlType::NAME].contains(&column.ty));
        for (position, column) in keys.filter(|(position, _)| !last[*position].is_null()) {
            let filter = Selection { relation, pairs: &[(position, last[position].clone())] };
            let found = select(&[(column.id, last[position].clone())]).unwrap();
            assert_eq!(
                found.len(),
                all.iter().filter(|row| filter.holds(row)).count(),
                "{}.{}",
                table.name,
                column.name
            );
        }
    }
}
