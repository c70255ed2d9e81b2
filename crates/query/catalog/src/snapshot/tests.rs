//! Tests of lookups, layers, dependencies and plan validity.

use keyspace::{IndexId, TableId};
use types::SqlType;

use super::*;
use crate::descriptor::*;
use crate::testing;

const DB: Oid = Oid(16_384);
const PUBLIC: Oid = Oid(2200);
const SHOP: Oid = Oid(16_400);

fn catalog() -> Catalog {
    testing::catalog(
        DB,
        &[(PUBLIC, "public"), (SHOP, "shop")],
        vec![
            testing::table(Oid(16_401), PUBLIC, "t", &[("a", SqlType::INT4)]),
            testing::table(Oid(16_402), SHOP, "t", &[("a", SqlType::TEXT)]),
            testing::with_primary_key(
                testing::table(Oid(16_403), SHOP, "item", &[("id", SqlType::INT8)]),
                Oid(16_500),
                &["id"],
            ),
        ],
    )
}

fn found(catalog: &Catalog, path: &[&str], schema: Option<&str>, name: &str) -> Option<u32> {
    let path = catalog.search_path(DB, "root", path);
    catalog.resolve_relation(&path, schema, name).map(|table| table.oid.0)
}

#[test]
fn the_first_schema_of_the_path_that_has_the_name_wins() {
    let catalog = catalog();
    assert_eq!(found(&catalog, &["public", "shop"], None, "t"), Some(16_401));
    assert_eq!(found(&catalog, &["shop", "public"], None, "t"), Some(16_402));
    assert_eq!(found(&catalog, &["public"], None, "item"), None);
    assert_eq!(found(&catalog, &["nowhere"], None, "t"), None);
    assert_eq!(found(&catalog, &["public"], Some("shop"), "item"), Some(16_403));
    assert_eq!(found(&catalog, &["public"], Some("nowhere"), "item"), None);
}

#[test]
fn visibility_is_what_the_path_would_find() {
    let catalog = catalog();
    let path = catalog.search_path(DB, "root", &["$user", "public", "shop"]);
    assert_eq!(path.creation(), Some(PUBLIC), "there is no schema root");
    assert!(catalog.is_visible(&path, PUBLIC, "t"));
    assert!(!catalog.is_visible(&path, SHOP, "t"), "public's t hides it");
    assert!(catalog.is_visible(&path, SHOP, "item"));
}

#[test]
fn a_descriptor_that_is_replaced_leaves_no_name_behind() {
    let mut catalog = catalog();
    let mut renamed = TableDescriptor::clone(catalog.table(Oid(16_403)).unwrap());
    renamed.name = "article".into();
    renamed.indexes[0].name = "article_pkey".into();
    catalog.put(Timestamp(7), Descriptor::Relation(Arc::new(renamed)));
    assert_eq!(found(&catalog, &["shop"], None, "item"), None);
    assert_eq!(found(&catalog, &["shop"], None, "article"), Some(16_403));
    let path = catalog.search_path(DB, "root", &["shop"]);
    assert_eq!(catalog.index_by_name(&path, None, "article_pkey").map(|(table, _)| table.oid), Some(Oid(16_403)));
    assert!(catalog.resolve_relation(&path, None, "article_pkey").is_none(), "an index is not a table");

    catalog.remove(DescriptorKind::Relation, Oid(16_403));
    assert!(catalog.index(Oid(16_500)).is_none() && catalog.constraint(Oid(16_501)).is_none());
    assert!(catalog.index_by_name(&path, None, "article_pkey").is_none());
    assert_eq!(catalog.relations(DB).len(), 2);
}

#[test]
fn own_changes_follow_to_another_base() {
    let mut own = catalog();
    own.remove_own(DescriptorKind::Relation, Oid(16_401));
    own.put_own(Descriptor::Relation(Arc::new(testing::table(Oid(16_600), PUBLIC, "mine", &[]))));
    assert_eq!(own.version(), None);

    let mut base = catalog();
    base.put(Timestamp(9), Descriptor::Relation(Arc::new(testing::table(Oid(16_700), PUBLIC, "theirs", &[]))));
    base.set_base(Timestamp(9));
    let moved = own.rebase(&base);
    assert_eq!(found(&moved, &["public"], None, "t"), None, "dropped here");
    assert_eq!(found(&moved, &["public"], None, "mine"), Some(16_600));
    assert_eq!(found(&moved, &["public"], None, "theirs"), Some(16_700));
    assert_eq!((moved.base(), moved.version()), (Timestamp(9), None));
}

#[test]
fn an_older_version_shows_old_relations_and_own_changes() {
    let then = catalog();
    let mut now = catalog();
    now.set_base(Timestamp(9));
    // Other transactions renamed a table, created one under its old name, and dropped a third.
    let mut renamed = TableDescriptor::clone(now.table(Oid(16_403)).unwrap());
    renamed.name = "article".into();
    now.put(Timestamp(9), Descriptor::Relation(Arc::new(renamed)));
    now.put(Timestamp(9), Descriptor::Relation(Arc::new(testing::table(Oid(16_700), SHOP, "item", &[]))));
    now.remove(DescriptorKind::Relation, Oid(16_402));
    // This transaction adds an index.
    let mut indexed = TableDescriptor::clone(now.table(Oid(16_401)).unwrap());
    let index = IndexDescriptor { id: IndexId(7), oid: Oid(16_701), name: "i".into(), ..indexed.indexes[0].clone() };
    indexed.indexes.push(index);
    now.put_own(Descriptor::Relation(Arc::new(indexed)));

    let shown = now.shown_at(&then);
    assert_eq!((shown.base(), shown.version()), (then.base(), None));
    assert_eq!(found(&shown, &["shop"], None, "item"), Some(16_403));
    assert_eq!(found(&shown, &["shop"], None, "article"), None);
    assert!(shown.table(Oid(16_402)).is_some() && shown.table(Oid(16_700)).is_some());
    let states = |catalog: &Catalog| catalog.table(Oid(16_401)).unwrap().indexes.iter().map(|i| i.state).collect();
    let states: [Vec<IndexState>; 2] = [states(&shown), states(&shown.rebase(&now_committed()))];
    assert_eq!(states[0], [IndexState::Public, IndexState::Newer]);
    assert_eq!(states[1], [IndexState::Public, IndexState::Public], "DDL sees the real state");
}

#[test]
fn changes_that_are_shown_step_by_step_equal_those_shown_at_once() {
    let then = catalog();
    let edit = |catalog: &mut Catalog, oid: u32, change: fn(&mut TableDescriptor)| {
        let mut table = TableDescriptor::clone(catalog.table(Oid(oid)).unwrap());
        change(&mut table);
        catalog.put_own(table.into());
    };
    let create = |catalog: &mut Catalog, oid: u32, name: &str| {
        let table = testing::table(Oid(oid), PUBLIC, name, &[("a", SqlType::INT4)]);
        catalog.put_own(testing::with_primary_key(table, Oid(oid + 1), &["a"]).into());
    };
    let add_index = |table: &mut TableDescriptor| {
        let index = IndexDescriptor { id: IndexId(7), oid: Oid(16_701), name: "i".into(), ..table.indexes[0].clone() };
        table.indexes.push(index);
    };
    let steps: [&dyn Fn(&mut Catalog); 8] = [
        &|catalog| edit(catalog, 16_401, add_index),
        &|catalog| edit(catalog, 16_402, |table| table.columns[0].not_null = true),
        &|catalog| create(catalog, 16_600, "parent"),
        &|catalog| create(catalog, 16_610, "root"),
        &|catalog| edit(catalog, 16_402, |table| table.partition_of = Some(Oid(16_600))),
        &|catalog| edit(catalog, 16_600, |table| table.partition_of = Some(Oid(16_610))),
        &|catalog| edit(catalog, 16_610, |table| table.name = "renamed".into()),
        &|catalog| catalog.remove_own(DescriptorKind::Relation, Oid(16_401)),
    ];
    let (mut plain, mut shown) = (then.clone(), then.clone());
    for step in steps {
        let mut changed = shown.rebase(&then);
        assert!(changed.descriptors().eq(plain.descriptors()));
        step(&mut changed);
        step(&mut plain);
        shown = changed.shown_at(&then);
        assert!(shown.descriptors().eq(plain.shown_as_whole(&then).descriptors()));
    }
    assert!(!shown.table(Oid(16_610)).unwrap().newer_constraints.is_empty());
}

fn now_committed() -> Catalog {
    let mut catalog = catalog();
    catalog.set_base(Timestamp(9));
    catalog
}

#[test]
fn renaming_a_schema_keeps_what_is_in_it() {
    let mut catalog = catalog();
    let renamed = SchemaDescriptor::new(SHOP, DB, "store", Oid(10));
    catalog.put(Timestamp(8), Descriptor::Schema(Arc::new(renamed)));
    assert_eq!(found(&catalog, &["public"], Some("store"), "item"), Some(16_403));
    assert_eq!(found(&catalog, &["public"], Some("shop"), "item"), None);
    assert_eq!(catalog.table(Oid(16_403)).and_then(|t| t.storage()), Some(TableId(16_403)));
}

/// The reads of resolving `name` under the search path `public, shop`.
fn reads_of(catalog: &Catalog, name: &str) -> CatalogReads {
    let recording = catalog.recording();
    found(&recording, &["extra", "public", "shop"], None, name);
    recording.reads()
}

fn changed(change: impl FnOnce(&mut Catalog), catalog: &Catalog) -> Catalog {
    let mut catalog = catalog.clone();
    change(&mut catalog);
    catalog
}

#[test]
fn reads_stay_valid_until_an_object_or_a_lookup_changes() {
    let catalog = catalog();
    let reads = reads_of(&catalog, "item");
    let create = |name: &'static str| {
        move |catalog: &mut Catalog| catalog.put_own(testing::table(Oid(16_600), PUBLIC, name, &[]).into())
    };
    let alter = |oid| {
        move |catalog: &mut Catalog| catalog.put_own(TableDescriptor::clone(catalog.table(Oid(oid)).unwrap()).into())
    };
    let schema = SchemaDescriptor::new(Oid(16_601), DB, "extra", Oid(10));
    assert!(reads.is_valid(&changed(create("other"), &catalog)));
    assert!(reads.is_valid(&changed(alter(16_401), &catalog)));
    assert!(!reads.is_valid(&changed(alter(16_403), &catalog)), "the table changed");
    assert!(!reads.is_valid(&changed(create("item"), &catalog)), "another table hides it");
    assert!(!reads.is_valid(&changed(|catalog| catalog.put_own(schema.into()), &catalog)), "the search path changed");
    assert!(reads.is_valid(&catalog));
}

#[test]
fn temporary_objects_outlive_their_transaction_and_are_never_own_changes() {
    let base = catalog();
    let mut session = base.clone();
    session.put_own(SchemaDescriptor::temporary(Oid(16_600), DB, 7, Oid(10)).into());
    session.put_own(testing::table(Oid(16_601), Oid(16_600), "t", &[]).into());
    assert!(!session.has_own_changes());
    assert!(!reads_of(&base, "t").is_valid(&session));
    session.remove_own(DescriptorKind::Relation, Oid(16_403));

    let next = session.after_commit().rebase(&base);
    assert_eq!(found(&next, &["public"], None, "t"), Some(16_601));
    assert_eq!(found(&next, &["public", "pg_temp"], None, "t"), Some(16_401));
    assert_eq!(found(&next, &["public"], Some("pg_temp"), "t"), Some(16_601));
    assert_eq!(next.search_path(DB, "root", &["public"]).creation(), Some(PUBLIC));
    assert!(next.table(Oid(16_403)).is_some(), "permanent objects come from the base");
}

#[test]
fn the_dependency_graph_follows_changes() {
    let mut catalog = catalog();
    let mut child = testing::table(Oid(16_600), PUBLIC, "child", &[("item", SqlType::INT8)]);
    child.foreign_keys.push(ForeignKeyDescriptor::new(
        Oid(16_601),
        "key",
        vec![ColumnId(1)],
        Oid(16_403),
        vec![ColumnId(1)],
    ));
    catalog.put_own(child.into());
    let key = ObjectId::Constraint { table: Oid(16_600), constraint: Oid(16_601) };
    let depends = |catalog: &Catalog, on| catalog.dependents(on).iter().any(|edge| edge.dependent == key);
    let (table, index) = (ObjectId::Relation(Oid(16_403)), ObjectId::Index { table: Oid(16_403), index: Oid(16_500) });
    assert!(depends(&catalog, table) && depends(&catalog, index));
    assert!(!depends(&catalog, ObjectId::Relation(Oid(16_401))));

    catalog.remove_own(DescriptorKind::Relation, Oid(16_600));
    assert!(!depends(&catalog, table) && !depends(&catalog, index));
}

fn oids(tables: Vec<&Table>) -> Vec<u32> {
    tables.iter().map(|table| table.oid.0).collect()
}

#[test]
fn listings_have_the_objects_of_one_database_name_or_storage() {
    let mut catalog = catalog();
    let elsewhere = TableDescriptor { database: Oid(16_900), ..testing::table(Oid(16_902), Oid(16_901), "t", &[]) };
    catalog.put(Timestamp(2), elsewhere.into());
    assert_eq!(oids(catalog.relations(DB)), [16_401, 16_402, 16_403]);
    assert_eq!(oids(catalog.relations_by_name(DB, NameMatch::Exact("t"))), [16_401, 16_402]);
    assert_eq!(oids(catalog.relations_by_name(DB, NameMatch::Exact("item_pkey"))), [16_403]);
    assert_eq!(oids(catalog.relations_by_name(DB, NameMatch::Prefix("it"))), [16_403]);
    assert_eq!(oids(catalog.relations_by_name(DB, NameMatch::Prefix(""))), [16_401, 16_402, 16_403]);
    assert!(catalog.relations_by_name(DB, NameMatch::Exact("it")).is_empty());
    assert_eq!(oids(catalog.relations_by_constraint_name(DB, NameMatch::Exact("item_pkey"))), [16_403]);
    assert!(catalog.has_constraint_named(SHOP, "item_pkey") && !catalog.has_constraint_named(PUBLIC, "item_pkey"));

    let kind = RelationKind::Table { storage: TableId(7) };
    let moved = TableDescriptor { schema: PUBLIC, kind, ..TableDescriptor::clone(catalog.table(Oid(16_403)).unwrap()) };
    catalog.put(Timestamp(3), moved.into());
    assert!(catalog.relation_with_storage(TableId(16_403)).is_none());
    assert_eq!(catalog.relation_with_storage(TableId(7)).map(|table| table.oid), Some(Oid(16_403)));
    assert!(catalog.has_constraint_named(PUBLIC, "item_pkey") && !catalog.has_constraint_named(SHOP, "item_pkey"));
}

#[test]
fn a_mark_follows_its_descriptor() {
    let mut catalog = catalog();
    let plain = TableDescriptor::clone(catalog.table(Oid(16_402)).unwrap());
    let options = vec![("replicas".to_owned(), "5".to_owned())];
    catalog.put(Timestamp(2), TableDescriptor { options, ..plain.clone() }.into());
    assert_eq!(oids(catalog.marked_relations(Mark::PlacementRules).collect()), [16_402]);
    assert_eq!(catalog.marked(Mark::Jobs).count(), 0);
    catalog.put(Timestamp(3), plain.into());
    assert_eq!(catalog.marked(Mark::PlacementRules).count(), 0);
    assert_eq!(oids(catalog.relations_by_storage(TableId(16_402)).map(|(_, table)| table).collect()), [16_402, 16_403]);
}

#[test]
fn a_difference_has_exactly_the_changed_descriptors() {
    let table = |oid: u32| testing::table(Oid(oid), PUBLIC, &format!("t{oid}"), &[]);
    let mut earlier = catalog();
    (20_000..20_600).step_by(2).for_each(|oid| earlier.put_own(table(oid).into()));
    // The changes fall at every position of the maps' nodes.
    for oid in (20_000..20_500).step_by(2) {
        let mut later = earlier.clone();
        later.put_own(TableDescriptor { row_security: true, ..table(oid) }.into());
        later.put_own(table(oid + 33).into());
        later.remove_own(DescriptorKind::Relation, Oid(oid + 64));
        let (before, after) = (earlier.descriptor_set(), later.descriptor_set());
        let oid_of = |descriptor: Option<&Descriptor>| descriptor.map(|it| it.oid().0);
        let diff: Vec<_> = before.diff(&after).map(|(old, new)| (oid_of(old), oid_of(new))).collect();
        assert_eq!(diff, [(Some(oid), Some(oid)), (None, Some(oid + 33)), (Some(oid + 64), None)]);
        assert_eq!(later.changed_since(&earlier).len(), 3);
        assert_eq!(oids(later.relations_changed_since(&earlier)), [oid, oid + 33]);
    }
}
