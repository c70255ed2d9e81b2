//! A sequence read as a table of one row.

use catalog::{SequenceDescriptor, SqlResult};
use expr::{Datum, Row};
use txn::SequenceState;

use super::VirtualContext;

pub(super) async fn state(cx: &VirtualContext<'_>, sequence: &SequenceDescriptor) -> SqlResult<SequenceState> {
    match cx.sequences {
        Some(sequences) => sequences.state(sequence).await,
        None => Ok(SequenceState::initial(sequence)),
    }
}

/// `log_cnt` counts values that PostgreSQL has logged ahead to its WAL, so it is always 0 here.
pub(super) async fn row(cx: &VirtualContext<'_>, sequence: &SequenceDescriptor) -> SqlResult<Row> {
    let SequenceState { last_value, is_called } = state(cx, sequence).await?;
    Ok(vec![Datum::Int8(last_value), Datum::Int8(0), Datum::Bool(is_called)])
}
