//! The answer to one statement on its way to the client.
//!
//! Rows of a statement that may have to run again (it locks or writes) are held until it has ended, however many they are:
//! as long as nothing has left, the server can run the statement again by itself (protocol.md, rule 21).

use std::sync::Arc;

use expr::{EvalContext, Row};
use txn::Scratch;

use super::Output;
use super::held::Held;
use super::prepared::Planned;
use catalog::SqlResult;
use planner::plan::Field;

pub(crate) struct Answer<'a> {
    out: &'a mut dyn Output,
    /// RowDescription comes before the rows (simple protocol), or went out at Describe.
    describes: bool,
    described: bool,
    holds: bool,
    held: Held,
    scratch: Option<Arc<dyn Scratch>>,
    has_left: bool,
    /// The rows are not sent at the end, but kept for a portal that is fetched with a row limit.
    stores: bool,
    /// The plan of a query that has begun to run.
    running: Option<Arc<Planned>>,
}

impl<'a> Answer<'a> {
    pub fn new(out: &'a mut dyn Output, describes: bool) -> Answer<'a> {
        Answer {
            out,
            describes,
            described: false,
            holds: false,
            held: Held::default(),
            scratch: None,
            has_left: false,
            stores: false,
            running: None,
        }
    }

    /// An answer whose rows are kept for [`Answer::take_stored`].
    pub fn storing(out: &'a mut dyn Output, scratch: Option<Arc<dyn Scratch>>) -> Answer<'a> {
        Answer { holds: true, scratch, stores: true, ..Answer::new(out, false) }
    }

    /// All rows of the statement, if they are to be stored instead of sent.
    pub(crate) fn take_stored(&mut self) -> Option<Held> {
        self.stores.then(|| std::mem::take(&mut self.held))
    }

    /// A query begins to run. PostgreSQL describes its rows now, before any error; here that waits until it is certain that
    /// the query is not planned again.
    pub fn begin_query(&mut self, planned: &Arc<Planned>) {
        if self.describes {
            self.running = Some(planned.clone());
        }
    }

    /// The statement has failed: sends the RowDescription that is still due.
    pub fn fail(&mut self) -> SqlResult<()> {
        match self.running.take() {
            Some(planned) => self.describe(&planned.plan.fields),
            None => Ok(()),
        }
    }

    /// Rows are held from here on, in `scratch` if they are many.
    pub fn hold(&mut self, scratch: Option<Arc<dyn Scratch>>) {
        (self.holds, self.scratch) = (true, scratch);
    }

    pub fn out(&mut self) -> &mut dyn Output {
        self.out
    }

    /// Can the statement run again as if nothing had happened?
    pub fn may_start_over(&self) -> bool {
        !self.has_left
    }

    /// Forgets what is held.
    pub fn start_over(&mut self) {
        assert!(!self.has_left, "rows that have left cannot be taken back");
        self.held = Held::default();
        self.running = None;
    }

    pub fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// `eval` says how values look.
    pub async fn rows(&mut self, fields: &[Field], rows: Vec<Row>, eval: &EvalContext<'_>) -> SqlResult<()> {
        if !self.holds {
            return self.send(fields, &rows, eval).await;
        }
        self.held.push(rows, self.scratch.as_ref())
    }

    /// The statement has come to its end: describes it and sends what is held.
    pub async fn release(&mut self, fields: &[Field], eval: &EvalContext<'_>) -> SqlResult<()> {
        loop {
            let rows = self.held.pop()?;
            self.send(fields, &rows, eval).await?;
            if self.held.is_empty() {
                return Ok(());
            }
        }
    }

    /// COPY has started to talk to the client, or something else that cannot be taken back.
    pub fn leave(&mut self) {
        self.has_left = true;
    }

    fn describe(&mut self, fields: &[Field]) -> SqlResult<()> {
        if self.describes && !self.described {
            self.described = true;
            self.out.fields(fields)?;
        }
        Ok(())
    }

    async fn send(&mut self, fields: &[Field], rows: &[Row], eval: &EvalContext<'_>) -> SqlResult<()> {
        self.describe(fields)?;
        if !rows.is_empty() {
            self.has_left = true;
            self.out.rows(fields, rows, eval).await?;
        }
        Ok(())
    }
}
