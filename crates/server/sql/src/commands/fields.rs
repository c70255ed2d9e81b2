//! The result columns that commands have in common.

use planner::plan::Field;
use types::SqlType;

pub(super) fn text_field(name: &str) -> Field {
    Field { name: name.to_owned(), ty: SqlType::TEXT, origin: None }
}
