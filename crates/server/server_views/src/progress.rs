//! `pg_stat_progress_copy` and `pg_stat_progress_create_index`, for the sessions of all nodes.

use catalog::builtin::roles::READ_ALL_STATS;
use gateway::monitoring;
use monitor::proto::{Progress, Session};
use system_views::Selection;
use system_views::row::row;
use types::{Oid, Row};

use crate::ViewContext;

/// The sessions whose progress the current role may see, and whose command is a COPY or is none.
async fn running(cx: &ViewContext<'_>, is_copy: bool) -> Vec<(Session, Progress)> {
    let principal = cx.catalog.principal(cx.database(), cx.user);
    let sees_all = principal.has_privileges_of(READ_ALL_STATS);
    let with_progress = |mut session: Session| {
        let progress = session.progress.take().filter(|it| it.command.starts_with("COPY") == is_copy)?;
        (sees_all || principal.has_privileges_of(Oid(session.user))).then_some((session, progress))
    };
    monitoring::sessions(cx.views).await.into_iter().filter_map(with_progress).collect()
}

pub(crate) async fn copy(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |(session, progress): (Session, Progress)| {
        row! { selection.relation;
            pid: session.id as i32,
            datid: Oid(session.database),
            datname: cx.name_of_database(Oid(session.database)),
            relid: Oid(progress.table),
            command: progress.command,
            type: "PIPE",
            bytes_processed: progress.bytes as i64,
            bytes_total: 0_i64,
            tuples_processed: progress.rows as i64,
            tuples_excluded: progress.rows_excluded as i64,
        }
    };
    running(cx, true).await.into_iter().map(make).collect()
}

/// Tables have no blocks, and the count of their rows is not known in advance.
pub(crate) async fn create_index(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |(session, progress): (Session, Progress)| {
        row! { selection.relation;
            pid: session.id as i32,
            datid: Oid(session.database),
            datname: cx.name_of_database(Oid(session.database)),
            relid: Oid(progress.table),
            index_relid: Oid(progress.index),
            command: progress.command,
            phase: "building index: scanning table",
            lockers_total: 0_i64,
            lockers_done: 0_i64,
            current_locker_pid: 0_i64,
            blocks_total: 0_i64,
            blocks_done: 0_i64,
            tuples_total: 0_i64,
            tuples_done: progress.rows as i64,
            partitions_total: 0_i64,
            partitions_done: 0_i64,
        }
    };
    running(cx, false).await.into_iter().map(make).collect()
}
