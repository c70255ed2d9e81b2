//! Tests of the encoding, and of the decoding of older forms.

use keyspace::{IndexId, TableId};
use proptest::prelude::*;
use types::{Datum, SqlType, UserTypeKind, user_type};

use super::record::{Field, take_field};
use super::*;
use crate::testing;
use crate::upgrade::is_outdated;

const PUBLIC: Oid = Oid(2200);

fn number(value: i32) -> StoredExpr {
    StoredExpr::constant(Datum::Int4(value), SqlType::INT4)
}

/// A table with every kind of part.
fn table() -> TableDescriptor {
    let mut table = testing::table(Oid(16_400), PUBLIC, "t", &[("a", SqlType::INT4), ("b", SqlType::INT4)]);
    let column = StoredExpr::of_row(&table, Expr::Column { index: 1, ty: SqlType::INT4 });
    let condition = StoredExpr::new(Expr::IsNull { arg: Box::new(column.to_expr().unwrap()), negated: true });
    table.columns[0].default = Some(StoredExpr::next_value(Oid(16_401), SqlType::INT4));
    table.columns[1].generated = Some(number(2));
    table.checks.push(CheckDescriptor::new(Oid(16_402), "c", condition.clone()));
    let mut index = IndexDescriptor::new(IndexId(2), Oid(16_403), "i", Vec::new());
    let key = IndexColumn { operator_class: Some(Oid(1978)), ..IndexColumn::new(index.add_expression(column)) };
    table.indexes.push(IndexDescriptor {
        columns: vec![key],
        predicate: Some(condition),
        method: IndexMethod::Gin,
        ..index
    });
    table.foreign_keys.push(ForeignKeyDescriptor::new(
        Oid(16_404),
        "f",
        vec![ColumnId(1)],
        Oid(16_405),
        vec![ColumnId(3)],
    ));
    table.triggers.push(TriggerDescriptor::new(
        Oid(16_406),
        "g",
        TriggerTiming::After,
        vec![TriggerEvent::Update],
        Oid(16_407),
    ));
    table
}

fn query() -> Arc<StoredQuery> {
    let relation = Referent::Relation(RelationReference { oid: Oid(16_400), columns: vec![(ColumnId(1), "a".into())] });
    let depends_on =
        vec![ObjectId::Relation(Oid(16_400)), ObjectId::Column { table: Oid(16_400), column: ColumnId(1) }];
    Arc::new(StoredQuery::new("SELECT 1 FROM old".into(), vec![Reference { at: 14, target: relation }], depends_on))
}

fn samples() -> Vec<Descriptor> {
    let relation = |kind| TableDescriptor::empty(Oid(16_410), Oid(5), PUBLIC, "r", kind).into();
    let range = PartitionBound::Range { from: vec![RangeDatum::MinValue], to: vec![RangeDatum::Value(number(7))] };
    let bounds = [range, PartitionBound::Default, PartitionBound::Hash { modulus: 2, remainder: 0 }];
    let mut scheme = PartitionScheme::new(PartitionStrategy::Range, Vec::new(), Vec::new());
    bounds.into_iter().for_each(|bound| scheme.partitions.list(Partition { table: Oid(16_411), bound }));
    let label = EnumLabel { oid: Oid(16_421), name: "x".into(), key: vec![0, 255].into(), sort_order: 1.5 };
    let ty = |kind, definition| {
        TypeDescriptor::new(user_type(kind, Oid(16_420)).oid, Oid(5), PUBLIC, "ty", definition).into()
    };
    let routine = RoutineDescriptor {
        kind: RoutineKind::Aggregate(AggregateDefinition::new(Oid(177), Oid(23))),
        parameters: vec![Parameter { default: Some(number(1)), ..Parameter::new(Some("x"), ArgMode::InOut, Oid(23)) }],
        standard_body: Some(StandardBody { is_return: true, statements: vec![query()] }),
        ..RoutineDescriptor::new(Oid(16_430), Oid(5), PUBLIC, "f", Oid(23))
    };
    let conversion = CastConversion::Function(Oid(16_430));
    vec![
        table().into(),
        relation(RelationKind::View { query: query() }),
        relation(RelationKind::MaterializedView { storage: TableId(9), query: query(), populated: true }),
        relation(RelationKind::Partitioned(scheme)),
        relation(RelationKind::Composite),
        ty(UserTypeKind::Enum, TypeDefinition::Enum(vec![label])),
        ty(
            UserTypeKind::Domain,
            TypeDefinition::Domain(DomainDefinition { checks: table().checks, ..DomainDefinition::new(SqlType::INT4) }),
        ),
        routine.into(),
        CastDescriptor {
            oid: Oid(16_440),
            database: Oid(5),
            from: Oid(23),
            to: Oid(16),
            context: CastContext::Implicit,
            conversion,
        }
        .into(),
    ]
}

#[test]
fn descriptors_round_trip() {
    for descriptor in samples() {
        assert_eq!(Descriptor::decode(&descriptor.encode()), Some(descriptor));
    }
}

proptest! {
    #[test]
    fn damaged_bytes_cause_no_panic(sample in prop::sample::select(samples()), at: prop::sample::Index, byte: u8) {
        let mut bytes = sample.encode();
        let position = at.index(bytes.len());
        let _truncated = Descriptor::decode(&bytes[..position]);
        bytes[position] = byte;
        let _changed = Descriptor::decode(&bytes);
    }
}

/// A record without the fields after `last_tag`, which an older release did not have.
fn without_new_fields(mut record: &[u8], last_tag: u64) -> Vec<u8> {
    let mut out = Vec::new();
    while let Some((tag, body)) = take_field(&mut record) {
        if tag <= last_tag {
            bytes::Bytes::copy_from_slice(body).put(tag, &mut out);
        }
    }
    out
}

fn encoded(value: &impl Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.encode(&mut bytes);
    bytes
}

#[test]
fn the_text_of_version_2_is_read_and_kept_until_it_is_bound() {
    let mut table = table();
    assert!(!is_outdated(&table.clone().into()));
    let mut column = without_new_fields(&encoded(&table.columns[0]), 13);
    "1 + 1".to_owned().put(6, &mut column);
    table.columns[0] = ColumnDescriptor::decode(&column).unwrap();
    assert_eq!(table.columns[0].default, Some(StoredExpr::from_text("1 + 1")));
    let mut check = without_new_fields(&encoded(&table.checks[0]), 5);
    "b > 0".to_owned().put(3, &mut check);
    table.checks[0] = CheckDescriptor::decode(&check).unwrap();
    assert_eq!(table.checks[0].condition, StoredExpr::from_text("b > 0"));
    let descriptor = Descriptor::from(table);
    assert!(is_outdated(&descriptor));
    assert_eq!(Descriptor::decode(&descriptor.encode()), Some(descriptor));

    let mut view = Vec::new();
    "SELECT a FROM public.t".to_owned().put(1, &mut view);
    vec![(Oid(16_400), None), (Oid(16_400), Some(ColumnId(1)))].put(2, &mut view);
    let view = StoredQuery::decode(&view).unwrap();
    assert_eq!((view.text.as_str(), view.provenance), ("SELECT a FROM public.t", Provenance::Version2));
    assert_eq!(view.depends_on, query().depends_on);
}

#[test]
fn a_query_without_choices_is_of_version_7() {
    for provenance in [Provenance::Current, Provenance::Changed] {
        let new = StoredQuery { provenance, ..StoredQuery::clone(&query()) };
        let old = StoredQuery::decode(&without_new_fields(&encoded(&new), 6));
        assert_eq!(old, Some(StoredQuery { provenance: Provenance::Version7, ..new.clone() }));
        assert_eq!(StoredQuery::decode(&encoded(&new)), Some(new));
    }
}

#[test]
fn a_check_has_the_field_that_the_previous_release_requires() {
    assert_eq!(read_field(&encoded(&table().checks[0]), 3), Some(String::new()));
}

#[test]
fn a_field_of_a_later_version_is_skipped() {
    let schema = Descriptor::from(SchemaDescriptor::new(PUBLIC, Oid(5), "public", Oid(10)));
    let mut bytes = schema.encode();
    7_u32.put(99, &mut bytes);
    assert_eq!(Descriptor::decode(&bytes), Some(schema));
}

#[test]
fn another_format_and_a_missing_field_are_refused() {
    let mut bytes = Descriptor::from(DatabaseDescriptor::new(Oid(5), "db", Oid(10))).encode();
    assert_eq!(Descriptor::decode(&bytes[..2]), None, "it has no name and no OID");
    bytes[0] = FORMAT + 1;
    assert_eq!(Descriptor::decode(&bytes), None);
}
