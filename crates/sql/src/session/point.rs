//! The fast path for a query that reads one row by its primary key: one lookup, and no operators.
//!
//! A query that is alone in its transaction needs only a read timestamp, so no transaction state is created either. If
//! anything is unusual, the general path runs the statement from the start.

use std::sync::Arc;

use expr::{Datum, EvalContext, NoEnvironment, Row};
use txn::Visible;

use super::answer::Answer;
use super::extended::check_result_type;
use super::portal::Progress;
use super::prepared::{Planned, Prepared};
use super::run::{Limit, Started};
use super::{Output, Session};
use catalog::Retry;
use catalog::SqlResult;

impl Session {
    /// Executes a portal outside any transaction, with Sync following. False if the general path has to run it.
    pub(crate) async fn run_point(&mut self, name: &str, max_rows: u32, out: &mut dyn Output) -> SqlResult<bool> {
        // A transaction that locks a table treats a point read in progress as one that came before it.
        if self.server.table_locks.are_announced() {
            return Ok(false);
        }
        let portal = self.portal(name)?;
        if !matches!(portal.progress, Progress::NotStarted) || !portal.prepared.is_point_read() {
            return Ok(false);
        }
        let (prepared, promised) = (portal.prepared.clone(), portal.promised.clone());
        let params = std::mem::take(&mut portal.params);
        self.state.begin_query(&prepared.source, self.server.now_micros());
        let limit = self.limit();
        let read = match limit.run(self.read_point(&prepared, promised.as_deref(), &params)).await {
            Err(error) if error.0.retry == Retry::No => return self.end_statement(Err(error)).await,
            read => read.ok().flatten(),
        };
        let Some((planned, found)) = read else {
            self.portal(name)?.params = params;
            return Ok(false);
        };
        if found.is_some() {
            let active = self.state.active();
            out.rows(&planned.plan.fields, found.as_slice(), &EvalContext::new(&active.eval, &NoEnvironment)).await?;
        }
        self.set_progress(name, Progress::Done);
        self.state.end_query("idle", None, self.server.now_micros());
        self.report(out)?;
        match found {
            Some(_) if max_rows == 1 => out.suspended()?,
            Some(_) => out.complete("SELECT 1")?,
            None => out.complete("SELECT 0")?,
        }
        Ok(true)
    }

    /// The plan and its row. `None`: the statement is no point read under the current catalog, or its key is NULL.
    async fn read_point(
        &mut self,
        prepared: &Prepared,
        promised: Option<&Planned>,
        params: &[Datum],
    ) -> SqlResult<Option<(Arc<Planned>, Option<Row>)>> {
        let stamp = match self.prefetched.take() {
            Some(prefetched) => prefetched.stamp,
            None => self.server.config.txn.stamp().await?,
        };
        let catalog = self.server.catalogs.at(stamp, self.catalog.as_ref()).await?;
        let planned = self.plan(prepared, &catalog)?;
        self.catalog = Some(catalog);
        check_result_type(promised, &planned)?;
        let Some(point) = planned.point(prepared) else { return Ok(None) };
        let Some(key) = point.key(params)? else { return Ok(None) };
        let value = self.server.config.txn.read_one(stamp.at, &key).await?;
        let row = value.map(|value| point.row(&key, &value)).transpose()?;
        Ok(Some((planned, row)))
    }

    /// Runs a statement of an open transaction and returns its row count. `None`: the general path has to run it.
    pub(crate) async fn run_point_in_transaction(
        &mut self,
        started: &Started<'_>,
        params: &[Datum],
        answer: &mut Answer<'_>,
        limit: &Limit,
    ) -> SqlResult<Option<u64>> {
        let Started { prepared, open, planned, .. } = started;
        let Some(point) = planned.point(prepared) else { return Ok(None) };
        let Some(key) = point.key(params)? else { return Ok(None) };
        answer.begin_query(planned);
        let read = open.txn.get_many(std::slice::from_ref(&key), None, Visible::EarlierStatements, false);
        let Some(value) = limit.run(read).await?.pop().flatten() else { return Ok(Some(0)) };
        let (row, active) = (point.row(&key, &value)?, self.state.active());
        let eval = EvalContext::new(&active.eval, &NoEnvironment);
        limit.run(answer.rows(&planned.plan.fields, vec![row], &eval)).await?;
        Ok(Some(1))
    }
}
