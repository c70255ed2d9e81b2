//! The fields in which releases before cluster version 4 store expressions and views as SQL text.
//!
//! They are still written, so that such a node can serve the same cluster. When such a node rewrites a descriptor it
//! drops the bound forms, and the text is converted again on load.

use types::{Collation, Oid};

use super::record::{Record, Value, fields, put_field, read_field, record};
use crate::descriptor::{
    CheckDescriptor, Choices, ColumnDescriptor, ColumnId, ObjectId, Reference, StoredExpr, StoredQuery,
};

/// The tag of a view's text, in which each relation has its current, qualified name.
const VIEW_TEXT: u64 = 1;
/// The tag of [`BoundQuery::is_bound`].
const IS_BOUND: u64 = 5;

struct ColumnText {
    default: Option<String>,
    /// The sequences that the default uses, unless it is an identity column.
    default_uses: Vec<Oid>,
}

struct CheckText {
    condition: String,
}

struct BoundQuery {
    text: String,
    references: Vec<Reference>,
    depends_on: Vec<ObjectId>,
    is_bound: bool,
    choices: Option<Choices>,
}

struct ViewDependencies {
    relations: Vec<RelationUse>,
}

struct RelationUse {
    object: Oid,
    column: Option<ColumnId>,
}

// Tag 8 of a column was the text of a generated column, which no release ever wrote.
fields!(ColumnText { 6 default, 7 default_uses });
fields!(CheckText { 3 condition });
fields!(BoundQuery { 3 references, 4 depends_on, 5 is_bound, 6 text, 7 choices });
fields!(ViewDependencies { 2 relations });
record!(RelationUse { 1 object, 2 column });

fn text_of(expr: &StoredExpr) -> String {
    expr.text().unwrap_or_default().to_owned()
}

/// The bound form if there is one, otherwise the text.
fn prefer_bound(bound: Option<StoredExpr>, text: Option<&str>) -> Option<StoredExpr> {
    bound.filter(|bound| bound.tree().is_some()).or_else(|| text.map(StoredExpr::from_text))
}

impl Value for ColumnDescriptor {
    fn encode(&self, out: &mut Vec<u8>) {
        self.write(out);
        let used = self.default.as_ref().filter(|_| self.identity.is_none());
        let default_uses = used.map(StoredExpr::relations).unwrap_or_default();
        ColumnText { default: self.default.as_ref().map(text_of), default_uses }.write(out);
    }

    fn decode(bytes: &[u8]) -> Option<ColumnDescriptor> {
        let mut column = ColumnDescriptor::read(bytes)?;
        column.ty = column.collation.map_or(column.ty, |oid| column.ty.with_collation(Collation::from_oid(oid)));
        column.default = prefer_bound(column.default, ColumnText::read(bytes)?.default.as_deref());
        Some(column)
    }
}

impl Value for CheckDescriptor {
    fn encode(&self, out: &mut Vec<u8>) {
        self.write(out);
        CheckText { condition: text_of(&self.condition) }.write(out);
    }

    fn decode(bytes: &[u8]) -> Option<CheckDescriptor> {
        let mut check = CheckDescriptor::read(bytes)?;
        check.condition = prefer_bound(Some(check.condition), Some(&CheckText::read(bytes)?.condition))?;
        Some(check)
    }
}

impl Value for StoredQuery {
    fn encode(&self, out: &mut Vec<u8>) {
        let StoredQuery { text, references, depends_on, is_bound, choices, .. } = self.clone();
        BoundQuery { text, references, depends_on, is_bound, choices }.write(out);
        put_field(VIEW_TEXT, self.legacy_text.as_ref().unwrap_or(&self.text), out);
        let relations = self.depends_on.iter().filter_map(|object| match *object {
            ObjectId::Relation(object) => Some(RelationUse { object, column: None }),
            ObjectId::Column { table, column } => Some(RelationUse { object: table, column: Some(column) }),
            _ => None,
        });
        ViewDependencies { relations: relations.collect() }.write(out);
    }

    fn decode(bytes: &[u8]) -> Option<StoredQuery> {
        if read_field(bytes, IS_BOUND)? {
            let BoundQuery { text, references, depends_on, choices, .. } = BoundQuery::read(bytes)?;
            return Some(StoredQuery { choices, ..StoredQuery::new(text, references, depends_on) });
        }
        let object = |used: RelationUse| match used.column {
            Some(column) => ObjectId::Column { table: used.object, column },
            None => ObjectId::Relation(used.object),
        };
        let depends_on = ViewDependencies::read(bytes)?.relations.into_iter().map(object).collect();
        Some(StoredQuery { is_bound: false, ..StoredQuery::new(read_field(bytes, VIEW_TEXT)?, Vec::new(), depends_on) })
    }
}
