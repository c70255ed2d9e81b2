//! PostgreSQL's predefined roles, with its OIDs.

use std::sync::{Arc, LazyLock};

use types::Oid;

use super::ROOT;
use crate::descriptor::{Membership, RoleDescriptor};

pub const CHECKPOINT: Oid = Oid(4544);
pub const CREATE_SUBSCRIPTION: Oid = Oid(6304);
/// Its only member is, implicitly, the owner of the current database.
pub const DATABASE_OWNER: Oid = Oid(6171);
pub const EXECUTE_SERVER_PROGRAM: Oid = Oid(4571);
pub const MAINTAIN: Oid = Oid(6337);
pub const MONITOR: Oid = Oid(3373);
pub const READ_ALL_DATA: Oid = Oid(6181);
pub const READ_ALL_SETTINGS: Oid = Oid(3374);
pub const READ_ALL_STATS: Oid = Oid(3375);
pub const READ_SERVER_FILES: Oid = Oid(4569);
pub const SIGNAL_BACKEND: Oid = Oid(4200);
pub const STAT_SCAN_TABLES: Oid = Oid(3377);
pub const WRITE_ALL_DATA: Oid = Oid(6182);
pub const WRITE_SERVER_FILES: Oid = Oid(4570);

const NAMES: [(Oid, &str); 16] = [
    (DATABASE_OWNER, "pg_database_owner"),
    (READ_ALL_DATA, "pg_read_all_data"),
    (WRITE_ALL_DATA, "pg_write_all_data"),
    (MONITOR, "pg_monitor"),
    (READ_ALL_SETTINGS, "pg_read_all_settings"),
    (READ_ALL_STATS, "pg_read_all_stats"),
    (STAT_SCAN_TABLES, "pg_stat_scan_tables"),
    (READ_SERVER_FILES, "pg_read_server_files"),
    (WRITE_SERVER_FILES, "pg_write_server_files"),
    (EXECUTE_SERVER_PROGRAM, "pg_execute_server_program"),
    (SIGNAL_BACKEND, "pg_signal_backend"),
    (CHECKPOINT, "pg_checkpoint"),
    (MAINTAIN, "pg_maintain"),
    (CREATE_SUBSCRIPTION, "pg_create_subscription"),
    // These two permit nothing, because `reserved_connections` is 0 and there are no autovacuum workers.
    (Oid(4550), "pg_use_reserved_connections"),
    (Oid(6392), "pg_signal_autovacuum_worker"),
];

pub fn all() -> &'static [Arc<RoleDescriptor>] {
    static ROLES: LazyLock<[Arc<RoleDescriptor>; 16]> = LazyLock::new(|| {
        NAMES.map(|(oid, name)| {
            let mut role = RoleDescriptor::new(oid, name);
            if oid == MONITOR {
                let membership = |role| Membership::new(role, ROOT);
                role.member_of = [READ_ALL_SETTINGS, READ_ALL_STATS, STAT_SCAN_TABLES].map(membership).into();
            }
            Arc::new(role)
        })
    });
    &*ROLES
}

pub fn by_oid(oid: Oid) -> Option<&'static Arc<RoleDescriptor>> {
    all().iter().find(|role| role.oid == oid)
}
