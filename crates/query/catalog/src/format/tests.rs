//! Tests of the encoding, and of its compatibility with the text fields of earlier releases.

use keyspace::{IndexId, TableId};
use proptest::prelude::*;
use types::{Datum, SqlType, UserTypeKind, user_type};

use super::record::{Field, take_field};
use super::*;
use crate::testing;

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
    let partitions = bounds.map(|bound| Partition { table: Oid(16_411), bound }).to_vec();
    let scheme =
        PartitionScheme { partitions, ..PartitionScheme::new(PartitionStrategy::Range, Vec::new(), Vec::new()) };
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

/// A record as an earlier release writes it back: without the fields after `last_tag`.
fn without_new_fields(mut record: &[u8], last_tag: u64) -> Vec<u8> {
    let mut out = Vec::new();
    while let Some((tag, body)) = take_field(&mut record) {
        if tag <= last_tag {
            bytes::Bytes::copy_from_slice(body).put(tag, &mut out);
        }
    }
    out
}

fn fields_of(record: &[u8], tag: u64) -> Vec<bytes::Bytes> {
    read_field(record, tag).unwrap()
}

#[test]
fn earlier_releases_find_text_with_current_names() {
    let view = TableDescriptor::empty(Oid(16_410), Oid(5), PUBLIC, "v", RelationKind::View { query: query() });
    let catalog = testing::catalog(Oid(5), &[(PUBLIC, "public")], vec![table()]);

    let record = &catalog.encode(&table().into())[2..];
    let column = without_new_fields(&fields_of(record, 7)[0], 13);
    assert_eq!(read_field(&column, 7), Some(vec![Oid(16_401)]));
    assert_eq!(
        ColumnDescriptor::decode(&column).unwrap().default,
        Some(StoredExpr::from_text("nextval('16401'::regclass)"))
    );
    let check = CheckDescriptor::decode(&without_new_fields(&fields_of(record, 11)[0], 5)).unwrap();
    assert_eq!(check.condition, StoredExpr::from_text("(b IS NOT NULL)"));

    let kind = &fields_of(&catalog.encode(&view.into())[2..], 6)[0];
    let old = StoredQuery::decode(&without_new_fields(&kind[1..], 2)).unwrap();
    assert_eq!((old.text.as_str(), old.is_bound), (" SELECT 1\n   FROM public.t", false));
    assert_eq!(old.depends_on, query().depends_on);
}

#[test]
fn a_query_that_an_earlier_release_rewrites_loses_only_its_choices() {
    for operators in [Vec::new(), vec![(7, Oid(16_450))]] {
        let choices = Some(Choices { operators, ..Choices::default() });
        let (new, mut bytes) = (StoredQuery { choices, ..StoredQuery::clone(&query()) }, Vec::new());
        new.encode(&mut bytes);
        assert_eq!(StoredQuery::decode(&bytes), Some(new));
        assert_eq!(StoredQuery::decode(&without_new_fields(&bytes, 6)).map(Arc::new), Some(query()));
    }
}

#[test]
fn only_new_features_need_version_4() {
    let mut plain = table();
    (plain.columns[1].generated, plain.triggers) = (None, Vec::new());
    plain.indexes.truncate(1);
    assert_eq!(Descriptor::from(plain).required_version(), None);
    let versions: Vec<_> = samples().iter().map(Descriptor::required_version).collect();
    assert_eq!(versions, [Some(4), None, Some(4), Some(4), Some(4), Some(4), Some(4), Some(4), Some(4)]);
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
