//! Queries as the catalog stores them: the text, with each name in it bound to an object.
//!
//! The text never changes. A relation in it keeps the name and the column names that it had when the query was bound, as
//! if it had been given an alias with a column list. Renaming or adding a column therefore cannot change what any column
//! reference means (decision 28).

use syntax::ast::At;
use types::Oid;

use super::{CastDescriptor, ColumnId, ObjectId, StoredExpr, TableDescriptor};

#[derive(Clone, Debug, PartialEq)]
pub struct StoredQuery {
    /// The statement as its author wrote it. Positions count from its first byte.
    pub text: String,
    /// Sorted by position.
    pub references: Vec<Reference>,
    /// The user objects that the query uses: relations, the columns that it reads, routines, types and operators, and
    /// the primary key constraints that permit ungrouped columns. Sorted.
    pub depends_on: Vec<ObjectId>,
    pub choices: Choices,
    pub provenance: Provenance,
}

/// Which release has bound a stored query. Only the [conversion](crate::upgrade) depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provenance {
    /// This release, or an older one with the same result.
    Current,
    /// An older release, under which the query may have had another meaning.
    Changed,
    /// The query is not converted yet, and has only its text and the relations and columns that it depends on.
    Version2,
    /// The query is not converted yet, and has no choices.
    Version7,
}

const JOIN_QUALIFIER_BYTES: usize = 64;

/// What the binder chose beyond one [`Referent`] for each token.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Choices {
    /// The operators of users and extensions, sorted by position. A token such as BETWEEN or USING may have several.
    pub operators: Vec<(At, Oid)>,
    /// Copies of the user-defined casts that the query applies. They outlive DROP CAST, so their own OIDs are 0.
    pub casts: Vec<CastDescriptor>,
    /// The constraints that ON CONFLICT names.
    pub constraints: Vec<(At, Oid)>,
    /// The composite types to which rows are converted.
    pub row_types: Vec<RelationReference>,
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
    /// The name or alias of the FROM item in the query. A column that JOIN USING merged has none, or a
    /// [`StoredQuery::join_qualifier`] if its name is ambiguous.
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
    /// The text of a policy's condition does not name its table, so the table is recorded at this position.
    pub const POLICY_TABLE_POSITION: At = At::MAX;
    /// The position of a [`Referent::Column`] whose qualifier is the name that this table had.
    pub const POLICY_TABLE_NAME_POSITION: At = At::MAX / 2;

    /// Whether the row at `at` begins with ROW.
    pub fn has_row_keyword(&self, at: At) -> bool {
        self.text.get(at as usize..).is_some_and(|text| text.starts_with(['r', 'R']))
    }

    pub fn new(text: String, mut references: Vec<Reference>, mut depends_on: Vec<ObjectId>) -> StoredQuery {
        references.sort_by_key(|reference| reference.at);
        references.dedup_by_key(|reference| reference.at);
        depends_on.sort_unstable();
        depends_on.dedup();
        StoredQuery { text, references, depends_on, choices: Choices::default(), provenance: Provenance::Current }
    }

    /// The position, which no token has, under which the implicit cast of the operand at `at` is a [`Referent::Type`].
    /// Such casts are needed only to print the query. The type `unknown` marks a literal that is printed without a type.
    pub fn cast_position(at: At) -> At {
        at | 1 << 30
    }

    /// The position, which no token has, of a [`Referent::Relation`] for the composite type of a value that `(row).*` or a function
    /// in FROM expands at `at`. Any other function of ROWS FROM has its columns there, as a [`Referent::Star`].
    pub fn expansion_position(at: At) -> At {
        At::MAX - at
    }

    /// The position, which no token has, of a [`Referent::Literal`] whose token has another binding already. The operand of
    /// BETWEEN may be read as two types, and the literal after WHEN shares its position with an operator.
    pub fn second_position(at: At) -> At {
        at | 3 << 29
    }

    /// The position of a [`Referent::Star`] with all columns of the FROM item that is named at `at`. It is recorded only if
    /// some of them share a name, and is needed only to print the query.
    pub fn namesakes_position(at: At) -> At {
        StoredQuery::second_position(at)
    }

    /// The position of a [`Referent::Star`] with the columns that the NATURAL join at `at` merges. It is needed only to print
    /// the query.
    pub fn common_columns_position(at: At) -> At {
        StoredQuery::second_position(at)
    }

    /// The position of a [`Referent::Column`] without a name for the whole row `schema.table.*` at `at`.
    pub fn whole_row_position(at: At) -> At {
        StoredQuery::second_position(at)
    }

    /// The relation of the whole row at `at`, if one was recorded for its schema.
    pub fn whole_row_relation(&self, at: At) -> Option<Oid> {
        let Referent::Column(row) = self.referent(StoredQuery::whole_row_position(at))? else { return None };
        row.relation
    }

    /// Stands for the join at `at`, which has no name. It is longer than any identifier.
    pub fn join_qualifier(at: At) -> String {
        format!("{at:0JOIN_QUALIFIER_BYTES$}")
    }

    pub fn is_join_qualifier(qualifier: &str) -> bool {
        qualifier.len() == JOIN_QUALIFIER_BYTES
    }

    /// The table, if the text is the condition of a policy.
    pub fn policy_table(&self) -> Option<Oid> {
        let Referent::Relation(table) = self.referent(StoredQuery::POLICY_TABLE_POSITION)? else { return None };
        Some(table.oid)
    }

    /// Whether the query converts a row to a composite type that passes `test`.
    pub fn may_convert_to(&self, test: impl Fn(&RelationReference) -> bool) -> bool {
        self.choices.row_types.iter().any(test)
    }

    /// The constraint that is named at a position.
    pub fn constraint(&self, at: At) -> Option<Oid> {
        self.choices.constraints.iter().find(|named| named.0 == at).map(|named| named.1)
    }

    /// The attributes that the `width` fields of a row fill, when the query converts it to the composite type of `table`. They
    /// are those that the type had when the query was bound.
    pub fn row_attributes(&self, table: &TableDescriptor, width: usize) -> Option<Vec<ColumnId>> {
        let bound = self.choices.row_types.iter().find(|bound| bound.oid == table.oid)?;
        Some(bound.columns.get(..width)?.iter().map(|(id, _)| *id).collect())
    }

    /// What the token at a position was bound to.
    pub fn referent(&self, at: At) -> Option<&Referent> {
        let found = self.references.binary_search_by_key(&at, |reference| reference.at).ok()?;
        Some(&self.references[found].target)
    }
}
