//! Collects the statistics and sessions of all nodes, as the messages of `proto/monitor.proto`.
//!
//! Nothing here needs a quorum. A node that does not respond promptly is left out.

use std::time::Duration;

use bytes::Bytes;
use env::BoxFuture;
use monitor::Totals;
use monitor::proto::request::Kind;
use monitor::proto::{IndexAdvice, Nothing, Report, Request, Session};
use prost::Message;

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
        Kind::Tenants(_) => report.tenants = views.tenants.report(),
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

    /// The indexes on `table` that this node's statements lack. `None` if the node has no statistics of the table.
    pub fn index_advice(&self, table: types::Oid) -> Option<Vec<IndexAdvice>> {
        let catalog = self.catalogs.newest()?;
        let table = catalog.table(table)?;
        let (statistics, _) = self.statistics.cache.get(table)?;
        Some(self.monitor.statements.index_advice(table, &statistics))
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
            spilled_bytes: self.workers.spill_quota.used_bytes(),
        }
    }
}
