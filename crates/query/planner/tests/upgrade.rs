//! Tests of the conversion of descriptors that older releases wrote. `node/tests/catalog_upgrade.rs` tests it on a running node.

use std::sync::Arc;

use catalog::{
    Catalog, Choices, Deparser, Descriptor, DomainDefinition, IndexColumn, IndexDescriptor, ObjectId, Provenance,
    Referent, RelationKind, SearchPath, StoredExpr, StoredQuery, TableDescriptor, TypeDefinition, TypeDescriptor,
    testing, upgrade,
};
use keyspace::{IndexId, Timestamp};
use planner::bind::{Definition, Environment, TextConverter, bind_definition, bind_stored_query, bind_view};
use types::{KeyFormat, Oid, SqlType, UserTypeKind};

const DATABASE: Oid = Oid(16_384);
const PUBLIC: Oid = Oid(2200);
const TABLE: Oid = Oid(16_400);
const VIEW: Oid = Oid(16_410);

fn table(columns: &[(&str, SqlType)]) -> TableDescriptor {
    testing::table(TABLE, PUBLIC, "t", columns)
}

fn catalog_of(table: TableDescriptor) -> Catalog {
    let mut catalog = testing::catalog(DATABASE, &[(PUBLIC, "public")], vec![table]);
    catalog.set_row_tracer(&TextConverter);
    catalog
}

fn path(catalog: &Catalog) -> SearchPath {
    catalog.search_path(DATABASE, "root", &["public"])
}

fn new_query(catalog: &Catalog, source: &str) -> StoredQuery {
    bind_view(Environment::new(catalog, &path(catalog), source)).unwrap().1
}

/// A query without the bindings that version 8 added.
fn of_version_7(mut query: StoredQuery) -> StoredQuery {
    query.references.retain(|reference| (reference.at as usize) < query.text.len());
    for reference in &mut query.references {
        let Referent::Star(columns) = &mut reference.target else { continue };
        for column in columns {
            column.qualifier = column.qualifier.take().filter(|name| !StoredQuery::is_join_qualifier(name));
        }
    }
    StoredQuery { choices: Choices::default(), provenance: Provenance::Version7, ..query }
}

fn view(oid: Oid, name: &str, query: StoredQuery) -> Descriptor {
    TableDescriptor::empty(oid, DATABASE, PUBLIC, name, RelationKind::View { query: Arc::new(query) }).into()
}

fn load(catalog: &mut Catalog, descriptors: &[Descriptor]) {
    descriptors.iter().for_each(|descriptor| catalog.put(Timestamp(2), descriptor.clone()));
    upgrade::convert(catalog, &TextConverter, descriptors.iter());
}

/// Loads the view `v`, and returns its converted query.
fn converted(catalog: &mut Catalog, query: StoredQuery) -> Arc<StoredQuery> {
    load(catalog, &[view(VIEW, "v", query)]);
    catalog.table(VIEW).unwrap().query().unwrap().clone()
}

fn print(catalog: &Catalog, query: &StoredQuery) -> String {
    Deparser::new(catalog, &path(catalog)).query(query, &[]).unwrap()
}

#[test]
fn the_text_of_version_2_is_bound() {
    let mut table = table(&[("a", SqlType::INT4), ("b", SqlType::INT4)]);
    table.database = DATABASE;
    table.columns[0].default = Some(StoredExpr::from_text("length(gen_random_bytes(2))"));
    table.columns[1].default = Some(StoredExpr::from_text("no_such_function()"));
    let text = |text: &str, used| StoredQuery {
        provenance: Provenance::Version2,
        ..StoredQuery::new(text.to_owned(), Vec::new(), vec![ObjectId::Relation(used)])
    };
    let mut catalog = catalog_of(table.clone());
    load(&mut catalog, &[table.into(), view(VIEW, "v", text("SELECT a FROM public.t", TABLE))]);

    let table = catalog.table(TABLE).unwrap();
    let default = table.columns[0].default.as_ref().unwrap();
    assert_eq!(default.to_expr().unwrap().ty(), SqlType::INT4);
    assert_eq!(**catalog.table(VIEW).unwrap().query().unwrap(), new_query(&catalog, "SELECT a FROM public.t"));
    assert_eq!(upgrade::changed_objects(&catalog), ["default value for column b of table public.t in database cairn"]);
}

#[test]
fn a_view_with_columns_of_one_name_is_printed_like_a_new_one() {
    let mut catalog = catalog_of(table(&[("a", SqlType::INT4), ("b", SqlType::INT4)]));
    for source in [
        "select * from (select a, b as a from t) s",
        "select * from t x(b)",
        "select * from (select 1 as c, 2 as c, 3 as b) s join t using (b)",
        "select * from t full join t u using (a), t v",
    ] {
        let new = new_query(&catalog, source);
        let old = of_version_7(new.clone());
        assert_ne!(print(&catalog, &old), print(&catalog, &new), "{source}");
        let loaded = converted(&mut catalog, old);
        assert_eq!(print(&catalog, &loaded), print(&catalog, &new), "{source}");
        assert_eq!(loaded.provenance, Provenance::Current, "{source}");
    }
}

#[test]
fn a_row_keeps_its_attributes() {
    let mut table = table(&[("a", SqlType::BOOL), ("b", SqlType::INT4)]);
    let source = "select row(true, 1)::t, w::t from (select true as p, 2 as q) w";
    let old = of_version_7(new_query(&catalog_of(table.clone()), source));
    (table.columns[0].dropped, table.columns[0].drop_version) = (true, Some(8));
    table.add_column("c", SqlType::DATE);

    let mut catalog = catalog_of(table);
    let loaded = converted(&mut catalog, old);
    assert_eq!(loaded.provenance, Provenance::Current);
    let printed = print(&catalog, &loaded);
    assert!(printed.contains("ROW(1, NULL)::t") && printed.contains("ROW(w.q, NULL)"), "{printed}");
    // By position, the integer would have to become a date.
    bind_stored_query(&loaded, Environment::new(&catalog, &path(&catalog), "")).unwrap();
}

#[test]
fn a_view_that_no_longer_binds_is_named() {
    // Such a view cannot be created, so it is bound before its column gets the domain.
    let mut table = table(&[("a", SqlType::INT4_ARRAY)]);
    let then = catalog_of(table.clone());
    let oid = types::user_type(UserTypeKind::Domain, Oid(16_420)).oid;
    table.columns[0].domain = Some(oid);
    let mut now = catalog_of(table);
    let domain = TypeDefinition::Domain(DomainDefinition::new(SqlType::INT4_ARRAY));
    now.put(Timestamp(1), TypeDescriptor::new(oid, DATABASE, PUBLIC, "list", domain).into());

    for source in ["select array[a, a] from t", "select array(select a from t)"] {
        let loaded = converted(&mut now, of_version_7(new_query(&then, source)));
        let bound = bind_stored_query(&loaded, Environment::new(&now, &path(&now), ""));
        assert!(bound.is_err_and(|error| error.state() == sqlstate::FEATURE_NOT_SUPPORTED), "{source}");
        assert_eq!(upgrade::changed_objects(&now), ["view public.v in database cairn"], "{source}");
    }
}

#[test]
fn an_index_on_a_changed_function_is_named_until_it_is_rebuilt() {
    for (key, key_format, is_named) in [
        ("abbrev(host)", KeyFormat::Untyped, true),
        ("abbrev(host)", KeyFormat::Typed, false),
        ("to_tsvector('turkish', body)", KeyFormat::Untyped, true),
        ("to_tsvector('english', body)", KeyFormat::Untyped, false),
        ("replace(body, 'a', 'b')", KeyFormat::Untyped, false),
    ] {
        let mut table = table(&[("host", SqlType::INET), ("body", SqlType::TEXT)]);
        let (catalog, written) = (catalog_of(table.clone()), syntax::parse_expression(key).unwrap());
        let path = path(&catalog);
        let bound = bind_definition(&written, Definition::IndexKey(&table), Environment::new(&catalog, &path, key));
        let mut index =
            IndexDescriptor { key_format, ..IndexDescriptor::new(IndexId(2), Oid(16_401), "i", Vec::new()) };
        let column = index.add_expression(StoredExpr::of_row(&table, bound.unwrap()));
        index.columns.push(IndexColumn::new(column));
        table.indexes.push(index);
        let expected = is_named.then_some("index public.i in database cairn");
        assert_eq!(upgrade::changed_objects(&catalog_of(table)), expected.as_slice(), "{key}");
    }
}
