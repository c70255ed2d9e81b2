//! The time zone and the output styles with which buffered rows were computed.
//!
//! PostgreSQL formats each row of a query at once. The rows of a query that may restart are formatted later here, when its
//! functions may have changed these settings.

use std::collections::VecDeque;

use env::Reservation;
use executor::{Batch, Context};
use planner::plan::Field;
use sqlstate::SqlResult;
use types::{EvalContext, Settings};

use super::{Output, send_rows};

#[derive(Default)]
pub struct RowStyles {
    /// The number of consecutive rows that have each style.
    runs: VecDeque<(usize, Settings)>,
    charge: Option<Reservation>,
}

impl RowStyles {
    /// Adds rows that have just been computed.
    pub(super) fn record(&mut self, ctx: &Context, rows: usize) -> SqlResult<()> {
        let settings = ctx.shared.host.settings();
        if let Some((count, _)) = self.runs.back_mut().filter(|run| run.1 == *settings) {
            *count += rows;
            return Ok(());
        }
        self.charge.get_or_insert_with(|| ctx.reservation()).grow(size_of::<(usize, Settings)>())?;
        self.runs.push_back((rows, settings.clone()));
        Ok(())
    }

    /// Removes up to `rows_max` rows of one style, and returns their count and their context. Unrecorded rows get `present`.
    pub fn take<'a>(&'a mut self, rows_max: usize, present: EvalContext<'a>) -> (usize, EvalContext<'a>) {
        if self.runs.front().is_some_and(|run| run.0 == 0) {
            self.runs.pop_front();
        }
        let Some((left, settings)) = self.runs.front_mut() else { return (rows_max, present) };
        let count = rows_max.min(*left);
        *left -= count;
        (count, EvalContext { settings, ..present })
    }

    /// Sends the next rows.
    pub async fn send(
        &mut self,
        out: &mut dyn Output,
        fields: &[Field],
        rows: &Batch,
        present: &EvalContext<'_>,
    ) -> SqlResult<()> {
        let mut sent = 0;
        while sent < rows.len() {
            let (count, eval) = self.take(rows.len() - sent, *present);
            send_rows(out, fields, rows, sent..sent + count, &eval).await?;
            sent += count;
        }
        Ok(())
    }
}
