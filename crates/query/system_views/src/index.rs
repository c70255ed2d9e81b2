//! `pg_index`.

use catalog::{IndexColumn, IndexDescriptor, IndexMethod, IndexState, OperatorClass, StoredExpr, TableDescriptor};
use types::{Oid, Row, SqlType};

use crate::VirtualContext;
use crate::candidates::Class;
use crate::node_tree::NodeTree;
use crate::row::{Int2Vector, OidVector, row};
use crate::selection::Selection;

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let classes: Vec<Class<'_>> = match selection.oids("indexrelid") {
        Some(oids) => oids.iter().filter_map(|oid| cx.class(*oid)).collect(),
        None => cx.relations_by_oid(selection, "indrelid").into_iter().flat_map(Class::with_indexes).collect(),
    };
    classes.into_iter().filter_map(|class| Some(one(cx, selection, class.table, class.index?))).collect()
}

fn one(cx: &VirtualContext<'_>, selection: &Selection<'_>, table: &TableDescriptor, index: &IndexDescriptor) -> Row {
    let columns = index.columns.iter().map(|part| part.column).chain(index.include.iter().copied());
    let key = |part: &IndexColumn| Key { table, part: *part, expression: index.expression(part) };
    let option = |part: &IndexColumn| i16::from(part.descending) | i16::from(part.nulls_first) << 1;
    row! { selection;
        indexrelid: index.oid,
        indrelid: table.oid,
        indnatts: (index.columns.len() + index.include.len()) as i16,
        indnkeyatts: index.columns.len() as i16,
        indisunique: index.unique || index.without_overlaps,
        indnullsnotdistinct: index.nulls_not_distinct,
        indisprimary: index.primary,
        indisexclusion: !index.exclusion.is_empty(),
        indimmediate: !index.deferrable,
        indisclustered: index.clustered,
        indisvalid: is_valid(cx, table, index) && !index.marked_invalid,
        indcheckxmin: index.state == IndexState::Newer,
        indisready: !index.marked_unready,
        indislive: true,
        indisreplident: table.replica_index == Some(index.oid),
        indkey: Int2Vector(columns.map(|id| table.column(id).map_or(0, |column| column.attnum)).collect()),
        indcollation: OidVector(index.columns.iter().map(|part| key(part).collation()).collect()),
        indclass: OidVector(index.columns.iter().map(|part| key(part).operator_class(index.method)).collect()),
        indoption: Int2Vector(index.columns.iter().map(option).collect()),
        indexprs: (!index.expressions.is_empty()).then_some(NodeTree::IndexKeys(index.oid)),
        indpred: index.predicate.as_ref().map(|_| NodeTree::IndexPredicate(index.oid)),
    }
}

/// An index of a partitioned table is valid once every partition has an index attached to it.
fn is_valid(cx: &VirtualContext<'_>, table: &TableDescriptor, index: &IndexDescriptor) -> bool {
    let partitions = table.partition_scheme().into_iter().flat_map(|scheme| scheme.partitions.iter());
    let mut partitions = partitions.filter_map(|partition| cx.catalog.table(partition.table));
    index.state != IndexState::WriteOnly
        && partitions.all(|partition| partition.indexes.iter().any(|own| own.parent == Some(index.oid)))
}

/// A part of an index or partition key.
pub(super) struct Key<'a> {
    pub table: &'a TableDescriptor,
    pub part: IndexColumn,
    pub expression: Option<&'a StoredExpr>,
}

impl Key<'_> {
    pub fn collation(&self) -> Oid {
        let of_expression =
            || self.expression.map(StoredExpr::ty).filter(|ty| ty.is_collatable()).map(|ty| ty.collation.oid());
        let of_column = || self.table.column(self.part.column).map(|column| column.collation_oid());
        let of_part = self.part.collation.map(|id| types::Collation::from_oid(id).oid());
        of_part.or_else(of_expression).or_else(of_column).unwrap_or_default()
    }

    /// The type of the index entries, if the operator class has one of its own.
    pub fn stored_type(&self, method: IndexMethod) -> Option<SqlType> {
        match SqlType::from(OperatorClass::by_oid(self.operator_class(method))?.key_type) {
            SqlType::ANYELEMENT => self.table.key_type(&self.part, self.expression).element(),
            ty => Some(ty).filter(|ty| ty.oid != Oid(0)),
        }
    }

    pub fn operator_class(&self, method: IndexMethod) -> Oid {
        let default = || OperatorClass::default_for(method, self.table.key_type(&self.part, self.expression));
        self.part.operator_class.or_else(|| default().map(|class| class.oid)).unwrap_or_default()
    }
}
