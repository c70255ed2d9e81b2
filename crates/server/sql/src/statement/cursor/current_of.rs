//! Fills in the key of the row that WHERE CURRENT OF refers to.

use catalog::Table;
use executor::write::require_same_row;
use functions::Expr;
use planner::bind::CurrentOf;
use sqlstate::{SqlError, SqlResult};
use txn::{Isolation, Snapshot};
use types::{Datum, Oid};

use super::changed_keys::includes;
use super::state::{Cursor, no_such_cursor};
use crate::statement::StatementContext;
use crate::statement::planning::Invocation;
use crate::statement::portal::Portal;
use crate::statement::snapshot::StatementSnapshot;

/// The row that a cursor is on.
struct CurrentRow {
    /// The values for the slots of the clause.
    key: Vec<Datum>,
    /// The snapshot in which the cursor has read the row, unless it has locked it.
    unlocked_in: Option<Snapshot>,
}

pub async fn fill_current_of(
    cx: &StatementContext,
    snapshot: &StatementSnapshot,
    invocation: &mut Invocation,
) -> SqlResult<()> {
    let Invocation { planned, slots, .. } = invocation;
    for clause in &planned.current_of {
        let name = match &clause.cursor {
            Expr::Const { value, .. } => value,
            Expr::Param { index, .. } => &slots[*index],
            _ => &Datum::Null,
        };
        let Datum::Text(name) = name.clone() else {
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "the cursor of WHERE CURRENT OF is null"));
        };
        let row = cx.session.portals.with(&name, |portal| current_row(cx, portal, &name, clause));
        let row = row.ok_or_else(|| no_such_cursor(&name))??;
        let (oid, key) = table_and_key(&clause.table, &row.key);
        if let (Some(of_cursor), Some(table)) = (row.unlocked_in, snapshot.catalog.table(oid))
            && snapshot.open.txn.isolation() == Isolation::ReadCommitted
        {
            cx.guard(require_same_row(&snapshot.executor(cx), table, key, of_cursor, snapshot.reads)).await?;
        }
        for (slot, value) in clause.slots.iter().zip(row.key) {
            slots[*slot] = value;
        }
    }
    Ok(())
}

/// The member and its own key if `table` is a hierarchy, and otherwise the table and `key`.
fn table_and_key<'k>(table: &Table, key: &'k [Datum]) -> (Oid, &'k [Datum]) {
    match key {
        [Datum::Record(key)]
            if let (true, [Datum::Oid(member), own @ ..]) = (table.is_hierarchy(), &key.fields[..]) =>
        {
            (Oid(*member), own)
        }
        _ => (table.oid, key),
    }
}

/// Fails if a write that has not been rolled back has changed the key of the cursor's row, or has given it to another row.
fn require_unchanged(cx: &StatementContext, cursor: &Cursor, key: &[Datum], table: &Table) -> SqlResult<()> {
    let (oid, values) = table_and_key(table, key);
    let first_write = cursor.changed_keys.lock().first_write(oid, values);
    if let Some((command, key)) = first_write
        && let Some(open) = cx.session.open()
        && open.txn.writes().write_since(command, &key)?.is_some()
    {
        return Err(SqlError::not_supported("WHERE CURRENT OF on a row whose primary key has changed or been reused")
            .with_hint("Make all changes of the row in one UPDATE, or name it by its new key."));
    }
    Ok(())
}

fn current_row(cx: &StatementContext, portal: &Portal, name: &str, clause: &CurrentOf) -> SqlResult<CurrentRow> {
    let invalid = |problem: &str| SqlError::new(sqlstate::INVALID_CURSOR_STATE, format!("cursor \"{name}\" {problem}"));
    if portal.is_held() {
        return Err(invalid("is held from a previous transaction"));
    }
    let (Some(cursor), Some(query)) = (&portal.cursor, &portal.described) else {
        return Err(invalid("is not a SELECT query"));
    };
    let table = &clause.table.name;
    let mut keys = query.cursor_keys.iter().filter(|key| includes(&key.table, &clause.table));
    let source = match (keys.next(), keys.next()) {
        (Some(key), None) if key.table.is_hierarchy() || !clause.table.is_hierarchy() => key,
        (Some(_), Some(_)) => {
            return Err(invalid(&format!("has multiple FOR UPDATE/SHARE references to table \"{table}\"")));
        }
        _ if query.locks => {
            return Err(invalid(&format!("does not have a FOR UPDATE/SHARE reference to table \"{table}\"")));
        }
        _ => return Err(invalid(&format!("is not a simply updatable scan of table \"{table}\""))),
    };
    let key = &cursor.current_row().ok_or_else(|| invalid("is not positioned on a row"))?[source.columns.clone()];
    // The partitioned table has no row id for the rows of such a partition.
    if key.iter().any(Datum::is_null) {
        return Err(SqlError::not_supported("WHERE CURRENT OF in a partition whose primary key its parent lacks"));
    }
    require_unchanged(cx, cursor, key, &source.table)?;
    let key = match key {
        // The key of a hierarchy is a member's OID followed by that member's key.
        [Datum::Record(key)] if source.table.is_hierarchy() && !clause.table.is_hierarchy() => match &key.fields[..] {
            [Datum::Oid(member), own @ ..] if *member == clause.table.oid.0 => own.to_vec(),
            _ => vec![Datum::Null; clause.slots.len()],
        },
        _ => key.to_vec(),
    };
    Ok(CurrentRow { key, unlocked_in: cursor.snapshot.filter(|_| !query.locks) })
}
