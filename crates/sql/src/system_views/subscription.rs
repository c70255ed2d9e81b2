//! `pg_subscription`, and the views of the subscriptions' progress.

use catalog::SqlResult;
use expr::Row;

use super::VirtualContext;
use super::row::Equal;

pub(super) async fn rows(_cx: &VirtualContext<'_>, _equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    Ok(Vec::new())
}
