//! Admits a new session: its role and database must exist, accept connections and be below their connection limits.

use std::sync::Arc;

use super::{Server, Startup, neighbours};
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{Catalog, DatabaseDescriptor, RoleDescriptor};

/// How many sessions a role has, and how many a database has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SessionCounts {
    pub of_role: u64,
    pub of_database: u64,
}

pub(crate) fn identify<'c>(
    catalog: &'c Catalog,
    startup: &Startup,
) -> SqlResult<(&'c Arc<RoleDescriptor>, &'c Arc<DatabaseDescriptor>)> {
    let Startup { user, database, .. } = startup;
    let role = catalog.role(user);
    let role = role.ok_or_else(|| {
        SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, format!("role \"{user}\" does not exist"))
    })?;
    if !role.login {
        return Err(SqlError::new(
            sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
            format!("role \"{user}\" is not permitted to log in"),
        ));
    }
    let found = catalog.database(database);
    let found = found.ok_or_else(|| {
        SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{database}\" does not exist"))
    })?;
    if found.refuses_connections {
        return Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("database \"{database}\" is not currently accepting connections"),
        ));
    }
    Ok((role, found))
}

/// Counts the sessions of all nodes that respond. The new session must be registered already: as in PostgreSQL, two
/// logins that compete for the last slot may then both fail, but cannot both succeed. Superusers are exempt.
pub(crate) async fn check_connection_limits(
    server: &Server,
    role: &RoleDescriptor,
    database: &DatabaseDescriptor,
) -> SqlResult<()> {
    let of_role = u64::try_from(role.connection_limit).ok();
    let of_database = database.connection_limit.and_then(|limit| u64::try_from(limit).ok());
    if role.superuser || of_role.is_none() && of_database.is_none() {
        return Ok(());
    }
    let counts = neighbours::count_sessions(server, role.oid, database.oid).await;
    for (kind, name, count, limit) in
        [("role", &role.name, counts.of_role, of_role), ("database", &database.name, counts.of_database, of_database)]
    {
        if limit.is_some_and(|limit| count > limit) {
            return Err(SqlError::new(
                sqlstate::TOO_MANY_CONNECTIONS,
                format!("too many connections for {kind} \"{name}\""),
            ));
        }
    }
    Ok(())
}
