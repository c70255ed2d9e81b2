//! `pg_replication_slots` and `pg_stat_replication`: replication slots and their consumers.

use changes::Lsn;
use changes::publish::{Holder, Slot};
use sqlstate::SqlResult;
use system_views::Selection;
use system_views::row::row;
use types::{Oid, Row};

use crate::ViewContext;

/// `pg_replication_slots` or `pg_stat_replication`.
pub(crate) async fn rows(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let Some(service) = cx.views.jobs.get().map(|service| &service.changes) else { return Ok(Vec::new()) };
    let (slots, now) = changes::publish::list(service).await?;
    if selection.relation.table.name == "pg_stat_replication" {
        return Ok(slots.iter().filter_map(|slot| sender(cx, selection, slot, slot.holder_at(now)?)).collect());
    }
    let retention = (service.retention)().await?;
    let row = |slot: &Slot| {
        row! { selection.relation;
            slot_name: &slot.name,
            plugin: &slot.plugin,
            slot_type: "logical",
            datoid: Oid(slot.database),
            database: cx.name_of_database(Oid(slot.database)),
            temporary: slot.is_temporary,
            active: slot.holder_at(now).is_some(),
            active_pid: slot.holder_at(now).map(|holder| holder.session.cast_signed()),
            restart_lsn: (!slot.is_lost).then(|| slot.confirmed_lsn().to_datum()),
            confirmed_flush_lsn: slot.confirmed_lsn().to_datum(),
            wal_status: slot.status(now, retention),
            safe_wal_size: slot.safe_distance(now, retention),
            two_phase: false,
            conflicting: false,
            invalidation_reason: slot.is_lost.then_some("wal_removed"),
            failover: slot.has_failover,
            synced: false,
        }
    };
    Ok(slots.iter().map(row).collect())
}

/// `None` unless the session is streaming.
fn sender(cx: &ViewContext<'_>, selection: &Selection<'_>, slot: &Slot, holder: &Holder) -> Option<Row> {
    Some(row! { selection.relation;
        pid: holder.session.cast_signed(),
        usesysid: Oid(holder.user),
        usename: cx.name_of_role(Oid(holder.user)),
        application_name: &holder.application,
        state: "streaming",
        sent_lsn: Lsn(holder.sent?).to_datum(),
        write_lsn: slot.confirmed_lsn().to_datum(),
        flush_lsn: slot.confirmed_lsn().to_datum(),
        replay_lsn: slot.confirmed_lsn().to_datum(),
        sync_priority: 0_i32,
        sync_state: "async",
    })
}
