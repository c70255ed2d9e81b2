//! The storage parameters of row TTL.

use catalog::SqlResult;

use crate::ddl::Editor;

pub struct RowTtl;

pub fn check(_name: &str, _value: &str) -> SqlResult<bool> {
    Ok(false)
}

pub async fn check_tables(_editor: &Editor<'_>) -> SqlResult<()> {
    Ok(())
}
