//! `pg_stat_activity`, `pg_stat_ssl` and `cairn.sessions`: the sessions of all nodes, and what they wait for.

use catalog::builtin::roles::READ_ALL_STATS;
use gateway::waits::WaitGraph;
use gateway::{Phase, monitoring, waits};
use keyspace::TxnId;
use monitor::KeyNames;
use monitor::proto::Session;
use peers::{OwnerRow, WaitRow};
use sqlstate::SqlResult;
use system_views::Selection;
use system_views::row::{array, inet, row};
use types::{Datum, EvalContext, Oid, Row, SqlType};

use crate::ViewContext;
use crate::locks::Locked;

/// Waits are requested only if another session is active.
async fn sessions_and_waits(cx: &ViewContext<'_>) -> SqlResult<(Vec<Session>, Vec<WaitRow>)> {
    let sessions = monitoring::sessions(cx.views).await;
    let may_wait = sessions.iter().any(|session| is_active(session) && session.id != cx.session);
    Ok((sessions, if may_wait { waits::all(cx.views).await? } else { Vec::new() }))
}

pub(crate) async fn activity(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let (sessions, waits) = sessions_and_waits(cx).await?;
    let graph = WaitGraph::new(&waits, []);
    let make = |session: Session| {
        let wait = match is_active(&session) {
            true if session.is_queued => Some(("IPC", "ResourceGroup")),
            true => graph.waits_of(owner_of(&session)).next().map(|wait| ("Lock", Locked::at(&wait.key).kind())),
            false => Some(("Client", "ClientRead")),
        };
        row! { selection.relation;
            datid: Oid(session.database),
            datname: cx.name_of_database(Oid(session.database)),
            pid: session.id as i32,
            usesysid: Oid(session.user),
            usename: cx.name_of_role(Oid(session.user)),
            application_name: session.application_name,
            client_addr: session.client_address.and_then(|address| address.parse().ok()).map(inet),
            client_port: session.client_port,
            backend_start: Datum::TimestampTz(session.session_start),
            xact_start: session.transaction_start.map(Datum::TimestampTz),
            query_start: session.query_start.map(Datum::TimestampTz),
            state_change: Datum::TimestampTz(session.state_change),
            wait_event_type: wait.map(|(kind, _)| kind),
            wait_event: wait.map(|(_, event)| event),
            state: session.state,
            query_id: session.query_id,
            query: session.query,
            backend_type: "client backend",
        }
    };
    Ok(sessions.into_iter().map(make).collect())
}

pub(crate) async fn sessions(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let (sessions, waits) = sessions_and_waits(cx).await?;
    let graph = WaitGraph::new(&waits, sessions.iter().map(owner_of));
    let names = KeyNames::new(cx.catalog);
    let make = |session: Session| {
        let blockers = graph.blockers(owner_of(&session)).into_iter().map(|id| Datum::Int4(id as i32)).collect();
        let wanted = graph.waits_of(owner_of(&session)).next().map(|wait| match Locked::at(&wait.key) {
            Locked::Table(oid) => format!("table {}", cx.catalog.table(oid).map_or("?", |table| &table.name)),
            Locked::Advisory(name) => format!("advisory lock {name}"),
            Locked::Row(key) => format!("row {}", names.name(key)),
        });
        row! { selection.relation;
            node_id: session.node,
            session_id: session.id as i32,
            user_name: cx.name_of_role(Oid(session.user)),
            database_name: cx.name_of_database(Oid(session.database)),
            application_name: session.application_name,
            client_address: session.client_address,
            state: session.state,
            statement: session.query,
            queryid: session.query_id,
            statement_started: session.query_start.map(Datum::TimestampTz),
            transaction_started: session.transaction_start.map(Datum::TimestampTz),
            transaction_id: Some(session.transaction).filter(|id| *id != 0),
            blocked_by: array(types::SqlType::INT4, blockers),
            waiting_for: wanted,
            resource_group: session.resource_group,
        }
    };
    Ok(sessions.into_iter().map(make).collect())
}

/// As in PostgreSQL, a role sees only the sessions whose details it may see in `pg_stat_activity`.
pub(crate) async fn ssl(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let sessions = monitoring::sessions(cx.views).await;
    let reader = cx.reader();
    let is_visible = |it: &&Session| reader.has_privileges_of(READ_ALL_STATS) || reader.has_privileges_of(Oid(it.user));
    let number = |digits: &str| Datum::parse(digits, SqlType::NUMERIC, &EvalContext::detached()).ok();
    let make = |session: &Session| {
        let tls = session.tls.as_ref();
        row! { selection.relation;
            pid: session.id as i32,
            ssl: tls.is_some(),
            version: tls.map(|tls| tls.version.as_str()),
            cipher: tls.map(|tls| tls.cipher.as_str()),
            bits: tls.map(|tls| tls.bits),
            client_dn: tls.and_then(|tls| tls.client_dn.as_deref()),
            client_serial: tls.and_then(|tls| tls.client_serial.as_deref()).and_then(number),
            issuer_dn: tls.and_then(|tls| tls.issuer_dn.as_deref()),
        }
    };
    sessions.iter().filter(is_visible).map(make).collect()
}

/// No session uses GSSAPI.
pub(crate) async fn gssapi(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |pid: u32| {
        row! { selection.relation; pid: pid as i32, gss_authenticated: false, encrypted: false, credentials_delegated: false }
    };
    monitoring::sessions(cx.views).await.into_iter().map(|session| make(session.id)).collect()
}

fn owner_of(session: &Session) -> OwnerRow {
    OwnerRow { session: session.id, txn: TxnId(session.transaction), advisory: TxnId(session.advisory_owner) }
}

fn is_active(session: &Session) -> bool {
    session.state == Phase::Active.name()
}
