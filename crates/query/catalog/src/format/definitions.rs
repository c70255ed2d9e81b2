//! The encoding of columns, checks and stored queries, whose decoders mark the forms that [`crate::upgrade`] converts.

use types::{Collation, Oid};

use super::record::{Record, Value, fields, put_field, read_field, record};
use crate::descriptor::{
    CheckDescriptor, Choices, ColumnDescriptor, ColumnId, ObjectId, Provenance, Reference, StoredExpr, StoredQuery,
};

/// The tags of the SQL text that cluster version 2 stored instead of bindings. Tags 7 and 8 of a column are reserved.
const DEFAULT_TEXT: u64 = 6;
const CHECK_TEXT: u64 = 3;
const VIEW_TEXT: u64 = 1;
/// The tag of the [`RelationUse`]s of such a view.
const VIEW_RELATIONS: u64 = 2;
/// The tag of a column's collation, if that is the linguistic default of its database.
const DEFAULT_COLLATION: u64 = 50;
/// The tag of [`BoundQuery::is_bound`].
const IS_BOUND: u64 = 5;

struct BoundQuery {
    text: String,
    references: Vec<Reference>,
    depends_on: Vec<ObjectId>,
    is_bound: bool,
    choices: Option<Choices>,
    is_changed: bool,
}

struct RelationUse {
    object: Oid,
    column: Option<ColumnId>,
}

fields!(BoundQuery { 3 references, 4 depends_on, 5 is_bound, 6 text, 7 choices, 8 is_changed });
record!(RelationUse { 1 object, 2 column });

/// The bound form if there is one, otherwise the text.
fn prefer_bound(bound: Option<StoredExpr>, text: Option<String>) -> Option<StoredExpr> {
    bound.filter(|bound| bound.tree().is_some()).or_else(|| text.as_deref().map(StoredExpr::from_text))
}

impl Value for ColumnDescriptor {
    fn encode(&self, out: &mut Vec<u8>) {
        self.write(out);
        if let Some(text) = self.default.as_ref().and_then(StoredExpr::text) {
            put_field(DEFAULT_TEXT, &text.to_owned(), out);
        }
        if self.ty.collation.is_linguistic_default() {
            put_field(DEFAULT_COLLATION, &self.ty.collation.id(), out);
        }
    }

    fn decode(bytes: &[u8]) -> Option<ColumnDescriptor> {
        let mut column = ColumnDescriptor::read(bytes)?;
        let collation = column.collation.or(read_field::<Option<Oid>>(bytes, DEFAULT_COLLATION)?);
        column.ty = collation.map_or(column.ty, |oid| column.ty.with_collation(Collation::from_oid(oid)));
        column.default = prefer_bound(column.default, read_field(bytes, DEFAULT_TEXT)?);
        Some(column)
    }
}

impl Value for CheckDescriptor {
    fn encode(&self, out: &mut Vec<u8>) {
        self.write(out);
        // The previous release requires this field, but ignores it beside a bound condition.
        put_field(CHECK_TEXT, &self.condition.text().unwrap_or_default().to_owned(), out);
    }

    fn decode(bytes: &[u8]) -> Option<CheckDescriptor> {
        let mut check = CheckDescriptor::read(bytes)?;
        check.condition = prefer_bound(Some(check.condition), read_field(bytes, CHECK_TEXT)?)?;
        Some(check)
    }
}

impl Value for StoredQuery {
    fn encode(&self, out: &mut Vec<u8>) {
        let StoredQuery { text, references, depends_on, choices, provenance } = self.clone();
        let is_changed = provenance == Provenance::Changed;
        let choices = (is_changed || provenance == Provenance::Current).then_some(choices);
        BoundQuery { text, references, depends_on, is_bound: true, choices, is_changed }.write(out);
    }

    fn decode(bytes: &[u8]) -> Option<StoredQuery> {
        if read_field(bytes, IS_BOUND)? {
            let BoundQuery { text, references, depends_on, choices, is_changed, .. } = BoundQuery::read(bytes)?;
            let provenance = match choices {
                None => Provenance::Version7,
                Some(_) if is_changed => Provenance::Changed,
                Some(_) => Provenance::Current,
            };
            let choices = choices.unwrap_or_default();
            return Some(StoredQuery { choices, provenance, ..StoredQuery::new(text, references, depends_on) });
        }
        let object = |used: RelationUse| match used.column {
            Some(column) => ObjectId::Column { table: used.object, column },
            None => ObjectId::Relation(used.object),
        };
        let depends_on = read_field::<Vec<RelationUse>>(bytes, VIEW_RELATIONS)?.into_iter().map(object).collect();
        let query = StoredQuery::new(read_field(bytes, VIEW_TEXT)?, Vec::new(), depends_on);
        Some(StoredQuery { provenance: Provenance::Version2, ..query })
    }
}
