//! The result columns that commands have in common.

use expr::SqlType;
use planner::plan::Field;

pub(super) fn text_field(name: &str) -> Field {
    Field { name: name.to_owned(), ty: SqlType::TEXT, origin: None }
}
