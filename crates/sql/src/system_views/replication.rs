//! Publications, replication slots and their consumers.

use catalog::SqlResult;
use expr::Row;

use super::VirtualContext;
use super::row::Equal;

pub(super) async fn rows(_: &VirtualContext<'_>, _: &Equal<'_>) -> SqlResult<Vec<Row>> {
    Ok(Vec::new())
}
