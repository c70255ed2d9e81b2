//! The values that variables and expressions have.

use std::sync::Arc;

use sqlstate::SqlError;
use types::{Datum, SqlType};

/// A value with its type. The type of a `record` names its columns.
#[derive(Clone, Debug)]
pub struct Value {
    pub datum: Datum,
    pub ty: SqlType,
}

impl Value {
    pub(super) const NULL: Value = Value { datum: Datum::Null, ty: SqlType::UNKNOWN };

    pub fn text(text: impl Into<Arc<str>>) -> Value {
        Value { datum: Datum::text(text), ty: SqlType::TEXT }
    }
}

pub(super) fn not_assigned(record: &str) -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("record \"{record}\" is not assigned yet"))
        .with_detail("The tuple structure of a not-yet-assigned record is indeterminate.")
}
