//! The description that each module gives of its types.

use crate::binary::Input;
use crate::{Datum, EvalContext, SqlType};
use sqlstate::SqlResult;

/// How the values of a module's type are created. The functions ignore the type's modifier.
pub(crate) struct CustomType {
    pub is: fn(SqlType) -> bool,
    /// PostgreSQL's input function.
    pub parse: fn(&str, SqlType, &EvalContext<'_>) -> SqlResult<Datum>,
    /// PostgreSQL's receive function.
    pub receive: fn(&mut Input<'_>, SqlType, &EvalContext<'_>) -> SqlResult<Datum>,
    /// Reads the stored form, if that is not the binary form.
    pub load: Option<fn(&[u8], SqlType) -> Option<Datum>>,
    /// Whether the type has a B-tree operator class.
    pub ordered: bool,
}
