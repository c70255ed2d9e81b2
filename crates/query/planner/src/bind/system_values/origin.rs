//! What a value owes to `ctid` and `xmin`, and the functions that accept such a value.

use sqlstate::{SqlError, SqlResult};

/// The built-in functions that only collect, select or print their arguments.
#[rustfmt::skip]
const CARRYING: &[&str] = &[
    "textcat", "anytextcat", "textanycat", "concat", "concat_ws", "format", "md5", "sha256", "quote_literal", "quote_nullable",
    "array_append", "array_prepend", "array_cat", "array_to_string", "unnest",
    "to_json", "to_jsonb", "row_to_json", "array_to_json", "jsonb_concat", "jsonb_delete",
    "json_strip_nulls", "jsonb_strip_nulls", "json_object_field", "jsonb_object_field", "json_object_field_text", "jsonb_object_field_text",
    "json_build_object", "jsonb_build_object", "json_build_array", "jsonb_build_array",
    "any_value", "array_agg", "string_agg", "json_agg", "jsonb_agg", "json_object_agg", "jsonb_object_agg",
    "lag", "lead", "first_value", "last_value", "nth_value",
    "checked_ctid", "checked_xmin",
];

/// The built-in functions whose results are right although their arguments are imitations.
const INDIFFERENT: &[&str] = &["count", "cardinality", "array_length", "pg_typeof", "compare_ctids", "ctid_position"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    #[default]
    Other,
    /// The `ctid` that the statement has read from a row.
    Ctid,
    /// A value that is computed from a `ctid`, or that is one in only some rows.
    FromCtid,
    /// `xmin`, or a value that is computed from it.
    Xmin,
    /// A transaction id, a value that is computed from one, or a remainder that may be its low half. It cannot be compared with
    /// `xmin`, which is its hash.
    TransactionId,
    /// A row whose fields are known.
    Row(Vec<Origin>),
}

impl Origin {
    /// The origin of a value that has these parts, or that is one of them.
    pub fn of_parts(parts: impl IntoIterator<Item = Origin>) -> Origin {
        parts.into_iter().fold(Origin::Other, |whole, part| match part {
            _ if whole.has_ctid() || part.has_ctid() => Origin::FromCtid,
            _ if !whole.is_other() || !part.is_other() => Origin::Xmin,
            _ if part.has_transaction_id() => Origin::TransactionId,
            _ => whole,
        })
    }

    /// The origins of the columns of several rows.
    pub fn of_union(rows: Vec<Vec<Origin>>) -> Vec<Origin> {
        let width = rows.first().map_or(0, Vec::len);
        (0..width).map(|column| Origin::of_parts(rows.iter().filter_map(|row| row.get(column).cloned()))).collect()
    }

    pub fn is_other(&self) -> bool {
        match self {
            Origin::Row(fields) => fields.iter().all(Origin::is_other),
            origin => matches!(origin, Origin::Other | Origin::TransactionId),
        }
    }

    pub fn has_transaction_id(&self) -> bool {
        match self {
            Origin::Row(fields) => fields.iter().any(Origin::has_transaction_id),
            origin => *origin == Origin::TransactionId,
        }
    }

    pub fn has_ctid(&self) -> bool {
        match self {
            Origin::Row(fields) => fields.iter().any(Origin::has_ctid),
            origin => matches!(origin, Origin::Ctid | Origin::FromCtid),
        }
    }

    /// The origin of the result, if this is that of the arguments of `function`. A user-defined function has no name here.
    pub fn through(self, function: Option<&str>) -> SqlResult<Origin> {
        match function {
            _ if self.is_other() => Ok(Origin::of_parts([self])),
            Some(name) if CARRYING.contains(&name) => Ok(self),
            Some(name) if INDIFFERENT.contains(&name) => Ok(Origin::Other),
            _ => Err(self.refusal()),
        }
    }

    /// Fails unless the value owes nothing to an imitation.
    pub fn forbid(&self) -> SqlResult<()> {
        if self.is_other() { Ok(()) } else { Err(self.refusal()) }
    }

    pub fn refusal(&self) -> SqlError {
        if self.has_ctid() {
            SqlError::not_supported("this use of ctid")
                .with_detail(
                    "A ctid identifies a row within one transaction, but says nothing about where it is stored.",
                )
                .with_hint("Use the primary key.")
        } else {
            SqlError::not_supported("this use of xmin")
                .with_detail("xmin identifies the writer of a row, and can only be returned or tested for equality.")
                .with_hint("Find changed rows by a timestamp column, or with logical replication or a change feed.")
        }
    }
}
