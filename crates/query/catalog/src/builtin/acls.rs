//! The privileges that built-in objects have until GRANT or REVOKE changes them.

use std::borrow::Cow;

use types::{FunctionId, Oid};

use super::{CAIRN, ROOT, is_builtin_schema, relation, roles};
use crate::descriptor::{Acl, AclClass, AclItem, PUBLIC_ROLE, Privileges, Securable, TableDescriptor};

/// The relations that only superusers may read, as in PostgreSQL. Most can hold secrets or users' data.
const PRIVATE: [&str; 18] = [
    "_pg_foreign_data_wrappers",
    "_pg_foreign_servers",
    "_pg_foreign_table_columns",
    "_pg_foreign_tables",
    "_pg_user_mappings",
    "pg_authid",
    "pg_config",
    "pg_file_settings",
    "pg_hba_file_rules",
    "pg_ident_file_mappings",
    "pg_largeobject",
    "pg_replication_origin_status",
    "pg_shadow",
    "pg_statistic",
    "pg_statistic_ext_data",
    "pg_user_mapping",
    "sql_parts",
    "transforms",
];

/// The relations of `pg_catalog` that need `pg_read_all_stats`.
const MEMORY_VIEWS: [&str; 4] =
    ["pg_aios", "pg_backend_memory_contexts", "pg_shmem_allocations", "pg_shmem_allocations_numa"];

/// The relations of `cairn` that every role may read. The others show keys and statements of all roles.
const PUBLIC_IN_CAIRN: [&str; 5] = ["branches", "fast_paths", "nodes", "settings", "tenant_members"];

pub fn initial(object: &Securable) -> Acl {
    let with =
        |class: AclClass, grant: Option<AclItem>| Acl::of(class.default_items(ROOT).into_iter().chain(grant).collect());
    match *object {
        Securable::Schema(oid) if is_builtin_schema(oid) => {
            with(AclClass::Schema, Some(AclItem::new(PUBLIC_ROLE, ROOT, Privileges::USAGE)))
        }
        Securable::Relation(oid) => {
            relation(oid).map(|table| with(AclClass::Table, readers(table))).unwrap_or_default()
        }
        Securable::Routine(oid) if let Some(others) = callers(FunctionId(oid.0)) => {
            Acl::of([ROOT].iter().chain(others).map(|role| AclItem::new(*role, ROOT, Privileges::EXECUTE)).collect())
        }
        _ => Acl::default(),
    }
}

/// The ACL in effect for a built-in object whose ACL was changed to `stored`.
///
/// Earlier releases reserved the private functions for superusers whatever their ACLs, so a GRANT stored the default items,
/// which begin with one for PUBLIC. That item must not take effect. A deliberate grant to PUBLIC follows the owner's item.
pub(crate) fn changed<'a>(object: &Securable, stored: &'a Acl) -> Cow<'a, Acl> {
    match (object, stored.items.as_deref()) {
        (Securable::Routine(oid), Some(items @ [first, second, ..]))
            if (first.grantee, second.grantee) == (PUBLIC_ROLE, ROOT) && is_private(FunctionId(oid.0)) =>
        {
            Cow::Owned(Acl::of(items[1..].to_vec()))
        }
        _ => Cow::Borrowed(stored),
    }
}

/// True for a built-in function that PUBLIC may not execute at first.
pub fn is_private(function: FunctionId) -> bool {
    callers(function).is_some()
}

/// The roles besides its owner that may execute a private function, as in PostgreSQL; `None` for any other function.
fn callers(function: FunctionId) -> Option<&'static [Oid]> {
    match functions::by_id(function)?.name {
        "pg_get_backend_memory_contexts" | "pg_get_shmem_allocations" => Some(&[roles::READ_ALL_STATS]),
        "pg_ls_archive_statusdir"
        | "pg_ls_logdir"
        | "pg_ls_logicalmapdir"
        | "pg_ls_logicalsnapdir"
        | "pg_ls_replslotdir"
        | "pg_ls_tmpdir"
        | "pg_ls_waldir" => Some(&[roles::MONITOR]),
        "bt_index_check"
        | "bt_index_parent_check"
        | "gin_index_check"
        | "lo_export"
        | "lo_import"
        | "pg_backup_start"
        | "pg_backup_stop"
        | "pg_config"
        | "pg_create_restore_point"
        | "pg_current_logfile"
        | "pg_hba_file_rules"
        | "pg_ident_file_mappings"
        | "pg_log_backend_memory_contexts"
        | "pg_ls_dir"
        | "pg_promote"
        | "pg_read_binary_file"
        | "pg_read_file"
        | "pg_reload_conf"
        | "pg_replication_origin_advance"
        | "pg_replication_origin_create"
        | "pg_replication_origin_drop"
        | "pg_replication_origin_oid"
        | "pg_replication_origin_progress"
        | "pg_replication_origin_session_is_setup"
        | "pg_replication_origin_session_progress"
        | "pg_replication_origin_session_reset"
        | "pg_replication_origin_session_setup"
        | "pg_replication_origin_xact_reset"
        | "pg_replication_origin_xact_setup"
        | "pg_rotate_logfile"
        | "pg_show_all_file_settings"
        | "pg_show_replication_origin_status"
        | "pg_stat_file"
        | "pg_stat_have_stats"
        | "pg_stat_reset"
        | "pg_stat_reset_replication_slot"
        | "pg_stat_reset_shared"
        | "pg_stat_reset_single_function_counters"
        | "pg_stat_reset_single_table_counters"
        | "pg_stat_reset_slru"
        | "pg_stat_reset_subscription_stats"
        | "pg_stat_statements_reset"
        | "pg_switch_wal"
        | "pg_wal_replay_pause"
        | "pg_wal_replay_resume"
        | "pgstattuple_count"
        | "verify_heapam" => Some(&[]),
        _ => None,
    }
}

fn readers(table: &TableDescriptor) -> Option<AclItem> {
    let name = table.name.as_str();
    let is_for_monitoring =
        if table.schema == CAIRN { !PUBLIC_IN_CAIRN.contains(&name) } else { MEMORY_VIEWS.contains(&name) };
    let grantee = if is_for_monitoring { roles::READ_ALL_STATS } else { PUBLIC_ROLE };
    (!PRIVATE.contains(&name)).then(|| AclItem::new(grantee, ROOT, Privileges::SELECT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_of_an_earlier_release_does_not_open_a_private_function_to_public() {
        let function = |name| Securable::Routine(Oid(functions::by_name(name)[0].id.0));
        let acl =
            |roles: &[Oid]| Acl::of(roles.iter().map(|to| AclItem::new(*to, ROOT, Privileges::EXECUTE)).collect());
        let (old, new) = (acl(&[PUBLIC_ROLE, ROOT, roles::MONITOR]), acl(&[ROOT, PUBLIC_ROLE]));
        assert_eq!(*changed(&function("pg_stat_reset"), &old), acl(&[ROOT, roles::MONITOR]));
        assert_eq!(*changed(&function("pg_stat_reset"), &new), new);
        assert_eq!(*changed(&function("pi"), &old), old);
    }
}
