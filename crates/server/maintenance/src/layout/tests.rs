//! Tests of how a layout follows the changes of the catalog.

use catalog::testing::{catalog, table, with_primary_key};
use catalog::{Buckets, DescriptorKind, RelationKind, TableDescriptor, TableRewrite, Tenancy};
use types::{Oid, SqlType};

use super::*;

fn keyed(oid: u32, colocate_with: Option<u32>) -> TableDescriptor {
    let table = table(Oid(oid), Oid(2200), &format!("t{oid}"), &[("id", SqlType::INT4)]);
    TableDescriptor { colocate_with: colocate_with.map(Oid), ..with_primary_key(table, Oid(oid * 100), &["id"]) }
}

/// The table while a job copies it to new `storage` with tenants.
fn being_declared(table: TableDescriptor, storage: u64) -> TableDescriptor {
    let mut target = TableDescriptor { kind: RelationKind::Table { storage: TableId(storage) }, ..table.clone() };
    let home = target.columns[0].id;
    target.tenancy = Some(Tenancy { tenant_table: Oid(1_001), home, is_direct: true, buckets: 7, tenant_column: None });
    target.indexes[0].buckets = Some(Buckets { column: home, count: 7, has_directory: false });
    let rewrite = TableRewrite {
        job: 1,
        target: Arc::new(target),
        values: Default::default(),
        settings: Vec::new(),
        sequences: Vec::new(),
        uses: Vec::new(),
        relations_hash: None,
        began_at: None,
    };
    TableDescriptor { rewrite: Some(Arc::new(rewrite)), ..table }
}

#[test]
fn the_new_storage_of_tenants_is_a_group_while_it_is_filled() {
    let tables = [1_001, 1_002].map(|oid| being_declared(keyed(oid, None), u64::from(oid) + 2_000));
    let mut catalog = catalog(Oid(5), &[], Vec::new());
    tables.into_iter().for_each(|table| catalog.put(Timestamp(2), table.into()));
    let members = [3_001, 3_002].map(|storage| index_span(TableId(storage), IndexId::PRIMARY));
    let layout = Layout::new(&catalog, true);
    assert_eq!(layout.groups(None).map(|group| &group.members[..]).collect::<Vec<_>>(), [&members[..]]);
}

fn contents(layout: &Layout) -> Vec<Vec<Span>> {
    let maps = [&layout.ruled, &layout.used, &layout.keyless];
    let spans = maps.map(|map| map.iter().map(|(span, ())| span.clone()).collect::<Vec<Span>>());
    spans.into_iter().chain(layout.members.iter().map(|(_, group)| group.members.clone())).collect()
}

#[test]
fn an_updated_layout_equals_a_new_one() {
    let mut state = 1_u64;
    let mut below = |bound: u32| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as u32 % bound
    };
    let mut catalog = catalog(Oid(5), &[], Vec::new());
    let mut layout = Layout::new(&catalog, true);
    for step in 2..2_000 {
        let (oid, target) = (1_001 + below(8), 1_001 + below(10));
        let mut changed = keyed(oid, Some(target));
        match below(8) {
            0 => changed.options.push(("replicas".to_owned(), "5".to_owned())),
            1 => changed.kind = RelationKind::Table { storage: TableId(2_000 + step) },
            2 => changed = table(Oid(oid), Oid(2200), &changed.name, &[]),
            3 | 4 => changed = being_declared(changed, 5_000 + step),
            _ => {}
        }
        match below(6) {
            0 => catalog.remove(DescriptorKind::Relation, Oid(oid)),
            _ => catalog.put(Timestamp(step), changed.into()),
        }
        if below(2) == 0 {
            layout.update(&catalog);
            assert_eq!(contents(&layout), contents(&Layout::new(&catalog, true)), "at step {step}");
        }
    }
}

#[test]
fn a_change_leaves_the_other_groups_alone() {
    let pairs = (1_001..1_200).step_by(2).flat_map(|oid| [keyed(oid, None), keyed(oid + 1, Some(oid))]);
    let mut catalog = catalog(Oid(5), &[], pairs.collect());
    let mut layout = Layout::new(&catalog, true);
    let before = layout.version();
    catalog.put(Timestamp(2), TableDescriptor { database: Oid(5), ..keyed(1_500, Some(1_004)) }.into());
    catalog.set_base(Timestamp(2));
    layout.update(&catalog);
    assert_eq!(layout.groups(None).count(), 100);
    assert_eq!(layout.groups(Some(before)).map(|group| group.members.len()).collect::<Vec<_>>(), [3]);
}
