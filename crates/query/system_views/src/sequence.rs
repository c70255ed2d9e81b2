//! A sequence read as a table of one row.

use catalog::SequenceDescriptor;
use sqlstate::SqlResult;
use types::{Datum, Row};

use crate::VirtualContext;

/// `log_cnt` counts values that PostgreSQL has logged ahead to its WAL, so it is always 0 here.
pub(super) async fn row(cx: &VirtualContext<'_>, sequence: &SequenceDescriptor) -> SqlResult<Row> {
    let (last_value, is_called) = cx.host.sequence_state(sequence).await?;
    Ok(vec![Datum::Int8(last_value), Datum::Int8(0), Datum::Bool(is_called)])
}
