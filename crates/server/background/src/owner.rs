//! The role as which a job works on a table: its owner.

use std::sync::Arc;

use catalog::{Catalog, DatabaseDescriptor, RoleDescriptor, TableDescriptor};
use gateway::Server;
use sql::session::JobSession;
use sqlstate::{SqlError, SqlResult};

/// A session of a table's owner, in the table's database.
pub async fn session_of_owner(
    server: &Arc<Server>,
    catalog: &Catalog,
    table: &TableDescriptor,
) -> SqlResult<JobSession> {
    let (user, database) = owner_and_database(catalog, table)?;
    let mut session = JobSession::open(server, user, database, &[]).await?;
    if !catalog.has_trusted_search_path(table) {
        session.run("SET search_path = ''").await?;
    }
    Ok(session)
}

/// The names of the table's owner and database.
pub fn login(catalog: &Catalog, table: &TableDescriptor) -> SqlResult<(String, String)> {
    owner_and_database(catalog, table).map(|(owner, database)| (owner.name.clone(), database.name.clone()))
}

pub fn owner_and_database<'c>(
    catalog: &'c Catalog,
    table: &TableDescriptor,
) -> SqlResult<(&'c Arc<RoleDescriptor>, &'c Arc<DatabaseDescriptor>)> {
    let found = catalog.role_by_oid(table.owner).zip(catalog.database_by_oid(table.database));
    found.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a table has no owner or no database"))
}
