//! Collects the statistics and sessions of all nodes, as the messages of `proto/monitor.proto`.
//!
//! Nothing here needs a quorum. A node that does not respond promptly is left out.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use env::BoxFuture;
use monitor::proto::request::Kind;
use monitor::proto::{ErrorCount, GroupUsage, IndexAdvice, Nothing, Period, Report, Request, Session};
use monitor::{EventLog, Totals};
use prost::Message;
use sqlstate::SqlError;

use crate::Server;
use crate::activity::Phase;
use crate::providers::Views;

/// The first byte of these requests and of their responses.
pub(crate) const FORMAT: u8 = 31;

/// The momentary state of a node's SQL layer, for metrics.
pub struct Load {
    /// By `pg_stat_activity.state`.
    pub sessions: Vec<(&'static str, u64)>,
    pub oldest_transaction: Duration,
    pub memory_bytes: usize,
    pub memory_bytes_max: usize,
    pub spilled_bytes: usize,
}

/// The reports of all nodes, this node's first.
pub fn gather(views: &Views, kind: Kind) -> BoxFuture<'_, Vec<Report>> {
    Box::pin(async move {
        let mut reports = vec![report(views, &kind)];
        if let Some(cluster) = &views.cluster {
            let responses = cluster.ask_all_sessions(framed(&Request { kind: Some(kind) })).await;
            reports
                .extend(responses.iter().filter_map(|response| Report::decode(response.strip_prefix(&[FORMAT])?).ok()));
        }
        reports
    })
}

/// The sessions of all nodes, by id.
pub async fn sessions(views: &Views) -> Vec<Session> {
    let reports = gather(views, Kind::Sessions(Nothing {})).await;
    let mut sessions: Vec<Session> = reports.into_iter().flat_map(|report| report.sessions).collect();
    sessions.sort_by_key(|session| session.id);
    sessions
}

/// Carries out a request on this node.
fn report(views: &Views, kind: &Kind) -> Report {
    let (mut report, sessions) = (Report::default(), views.sessions.as_ref());
    match kind {
        Kind::Statements(list) => report = views.statements.report(list.with_plan_texts),
        Kind::Sessions(_) => report.sessions = sessions.map(|sessions| sessions.activity()).unwrap_or_default(),
        Kind::Usage(list) => report.usage = views.usage.report(&list.tables),
        Kind::Databases(_) => report.databases = sessions.map(|sessions| sessions.databases()).unwrap_or_default(),
        Kind::ResourceGroups(_) => report.resource_groups = views.resource_groups.usage(),
        Kind::ResetStatements(which) => views.statements.reset(which),
        Kind::ResetUsage(which) => {
            views.usage.reset(&which.relations);
            if let Some(sessions) = sessions.filter(|_| which.database != 0) {
                sessions.reset_database(types::Oid(which.database), which.at);
            }
        }
    }
    report
}

fn framed(message: &impl Message) -> Bytes {
    [vec![FORMAT], message.encode_to_vec()].concat().into()
}

impl Server {
    /// `request` is what follows [`FORMAT`].
    pub(crate) fn answer_monitoring(&self, request: &[u8]) -> Bytes {
        let kind = Request::decode(request).ok().and_then(|request| request.kind);
        kind.map(|kind| framed(&report(self.views(), &kind))).unwrap_or_default()
    }

    /// The counts of all sessions that this node has had since it started.
    pub fn totals(&self) -> Totals {
        let mut sum = Totals::default();
        self.sessions.totals().values().for_each(|totals| sum.add(totals));
        sum
    }

    /// The errors that clients have received, by the class of their SQLSTATE.
    pub fn errors_by_class(&self) -> BTreeMap<String, u64> {
        self.errors.lock().clone()
    }

    /// Counts an error of the statement `query_id`. If it is due for a line in the log, returns it with the number of its kind
    /// that have had none.
    pub fn count_error(&self, error: &SqlError, query_id: Option<i64>) -> Option<(ErrorCount, u64)> {
        // An XX000 with which an extension refuses a value must not raise the alert for internal errors.
        let class = if error.0.is_data_error { sqlstate::DATA_EXCEPTION } else { error.state() };
        *self.errors.lock().entry(class.chars().take(2).collect()).or_default() += 1;
        let counted = ErrorCount::of(error, query_id, self.config.env.wall_ms());
        self.period.lock().count_error(counted.clone());
        let omitted = self.error_log.lock().admit(&counted)?;
        Some((counted, omitted))
    }

    pub fn events(&self) -> &EventLog {
        &self.events
    }

    /// What this node's statements have done since the last call. The caller sets the interval.
    pub fn take_period(&self) -> Period {
        let mut period = std::mem::take(&mut *self.period.lock());
        period.add(Period { statements: self.statement_statistics.take_recent(), ..Period::default() });
        period
    }

    /// The indexes on `table` that this node's statements lack. `None` if the node has no statistics of the table.
    pub fn index_advice(&self, table: types::Oid) -> Option<Vec<IndexAdvice>> {
        let catalog = self.catalogs.newest()?;
        let table = catalog.table(table)?;
        let (statistics, _) = self.statistics.get(table)?;
        Some(self.statement_statistics.index_advice(table, &statistics))
    }

    pub fn resource_group_usage(&self) -> Vec<GroupUsage> {
        self.resource_groups.usage()
    }

    pub fn load_now(&self) -> Load {
        let (phases, now) = (self.sessions.phases(), self.now_micros());
        let count = |wanted: Phase| phases.iter().filter(|(phase, _)| *phase == wanted).count() as u64;
        let oldest = phases.iter().filter_map(|(_, transaction_start)| *transaction_start).min().unwrap_or(now);
        Load {
            sessions: Phase::ALL.map(|phase| (phase.name(), count(phase))).into(),
            oldest_transaction: Duration::from_micros(u64::try_from(now - oldest).unwrap_or(0)),
            memory_bytes: self.config.memory.used_bytes(),
            memory_bytes_max: self.config.memory.limit_bytes(),
            spilled_bytes: self.spill_quota.used_bytes(),
        }
    }
}
