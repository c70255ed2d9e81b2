//! The catalog's part of CREATE and ALTER SUBSCRIPTION.

use catalog::{SqlError, SqlResult};
use syntax::ast::{AlterSubscription, CreateSubscription};

use crate::ddl::Editor;

pub async fn create(_editor: &mut Editor<'_>, _create: &CreateSubscription) -> SqlResult<()> {
    Err(SqlError::not_supported("CREATE SUBSCRIPTION"))
}

pub async fn alter(_editor: &mut Editor<'_>, _alter: &AlterSubscription) -> SqlResult<()> {
    Err(SqlError::not_supported("ALTER SUBSCRIPTION"))
}
