//! Queries as the catalog stores them: the text, with each name in it bound to an object.
//!
//! The text never changes. A relation in it keeps the name and the column names that it had when the query was bound, as
//! if it had been given an alias with a column list. Renaming or adding a column therefore cannot change what any column
//! reference means (decision 28).

use syntax::ast::At;
use types::Oid;

use super::{ColumnId, ObjectId, StoredExpr};

#[derive(Clone, Debug, PartialEq)]
pub struct StoredQuery {
    /// The statement as its author wrote it. Positions count from its first byte.
    pub text: String,
    /// Sorted by position.
    pub references: Vec<Reference>,
    /// The user objects that the query uses: relations, the columns that it reads, routines, types and operators, and
    /// the primary key constraints that permit ungrouped columns. Sorted.
    pub depends_on: Vec<ObjectId>,
    /// False for a view of an earlier release that is not converted. Its text names each relation with its schema.
    pub is_bound: bool,
    /// The text for nodes of earlier releases. [`Catalog::encode`](crate::Catalog::encode) sets it.
    pub(crate) legacy_text: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Reference {
    /// The position of the first token of the possibly qualified name, of the literal, or of the star or its qualifier.
    pub at: At,
    pub target: Referent,
}

/// What a token of a stored query was bound to.
#[derive(Clone, Debug, PartialEq)]
pub enum Referent {
    Relation(RelationReference),
    /// The name of a function, aggregate or procedure.
    Routine(Oid),
    /// The name of a type. For `t[]` it is the element type.
    Type(Oid),
    Operator(Oid),
    Collation(Oid),
    /// A string literal or NULL, with the [`StoredExpr::constant`] that it became. This fixes the meaning of an enum
    /// label, a `regclass` name, or a date.
    Literal(StoredExpr),
    /// `*`, `t.*` or the keyword of `TABLE t`, with the columns that it stands for.
    Star(Vec<ColumnUse>),
    Column(ColumnUse),
    /// The name in `(value).name`: an attribute of a composite type or a column of a row type.
    Field {
        relation: Oid,
        column: ColumnId,
    },
}

/// A reference to a column of a FROM item. It is needed only to print the query.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnUse {
    /// The name or alias of the FROM item in the query; `None` for a column that JOIN USING merged.
    pub qualifier: Option<String>,
    /// The column's name in the query.
    pub name: String,
    /// The relation, if the FROM item is one.
    pub relation: Option<Oid>,
}

/// A relation in a FROM clause, or the target of a statement that writes.
#[derive(Clone, Debug, PartialEq)]
pub struct RelationReference {
    pub oid: Oid,
    /// The relation's visible columns when the query was bound, with their names then. The query sees no others.
    pub columns: Vec<(ColumnId, String)>,
}

impl StoredQuery {
    pub fn new(text: String, mut references: Vec<Reference>, mut depends_on: Vec<ObjectId>) -> StoredQuery {
        references.sort_by_key(|reference| reference.at);
        references.dedup_by_key(|reference| reference.at);
        depends_on.sort_unstable();
        depends_on.dedup();
        StoredQuery { text, references, depends_on, is_bound: true, legacy_text: None }
    }

    /// The position, which no token has, under which the implicit cast of the operand at `at` is a [`Referent::Type`].
    /// Such casts are needed only to print the query.
    pub fn cast_position(at: At) -> At {
        at | 1 << 30
    }

    /// What the token at a position was bound to.
    pub fn referent(&self, at: At) -> Option<&Referent> {
        let found = self.references.binary_search_by_key(&at, |reference| reference.at).ok()?;
        Some(&self.references[found].target)
    }
}
