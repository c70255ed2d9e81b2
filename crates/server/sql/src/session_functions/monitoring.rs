//! The functions that read or reset statistics, or reload settings, on all nodes.

use catalog::{Privileges, Securable};
use env::BoxFuture;
use sqlstate::SqlResult;
use types::{Datum, FunctionId, Oid, SqlType};

use super::{Functions, flag, integer, oid};
use crate::monitor::proto::request::Kind;
use crate::monitor::proto::{ResetStatements, ResetUsage};
use crate::server_views;
use crate::services::monitoring::gather;

/// Calls `function`, whose `prosrc` is `source`; `None` if it is another function. No argument is NULL.
pub(super) fn call<'a>(
    session: &'a Functions,
    function: FunctionId,
    source: &'static str,
    args: &'a [Datum],
) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
    let at = || session.server.now_micros();
    let reset = match source {
        "pg_stat_statements" => return Some(Box::pin(statements(session, flag(args.first().as_ref(), true)))),
        "pg_reload_conf" => return Some(Box::pin(reload_settings(session, function))),
        "pg_stat_statements_reset" => {
            let (user, database, query_id) = (oid(&args[0]), oid(&args[1]), integer(&args[2]));
            Kind::ResetStatements(ResetStatements { user, database, query_id, at: at() })
        }
        "pg_stat_reset" => {
            let database = session.state.database.oid;
            let tables = session.catalog.relations(database).into_iter();
            let relations =
                tables.flat_map(|table| table.named_indexes().map(|index| index.oid.0).chain([table.oid.0]));
            Kind::ResetUsage(ResetUsage { relations: relations.collect(), database: database.0, at: at() })
        }
        "pg_stat_reset_single_table_counters" => {
            Kind::ResetUsage(ResetUsage { relations: vec![oid(&args[0])], database: 0, at: at() })
        }
        _ => return None,
    };
    Some(Box::pin(async move {
        require_execute(session, function)?;
        gather(session.server.views(), reset).await;
        Ok(Datum::text(""))
    }))
}

/// The rows of the view of the same name, as an array.
async fn statements(session: &Functions, shows_text: bool) -> SqlResult<Datum> {
    let rows = server_views::pg_stat_statements(session.server.views(), &session.principal(), shows_text).await;
    Ok(Datum::array(SqlType::RECORD, rows.into_iter().map(Datum::tuple).collect()))
}

async fn reload_settings(session: &Functions, function: FunctionId) -> SqlResult<Datum> {
    require_execute(session, function)?;
    session.server.reload_settings_everywhere().await.map(|()| Datum::Bool(true))
}

/// These functions affect every node, so they do not rely on the check of whichever statement or expression calls them.
fn require_execute(session: &Functions, function: FunctionId) -> SqlResult<()> {
    session.principal().require(&Securable::Routine(Oid(function.0)), Privileges::EXECUTE)
}
