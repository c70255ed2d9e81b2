//! The schemas in which unqualified names are looked up.

use sqlstate::SqlResult;
use types::Oid;

use super::Catalog;
use crate::builtin::{self, PG_CATALOG};
use crate::descriptor::{Privileges, Securable, TableDescriptor};
use crate::server_version::ServerVersion;

/// The alias of the session's temporary schema.
pub(super) const TEMPORARY_ALIAS: &str = "pg_temp";

/// The setting `search_path`, resolved in one database.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct SearchPath {
    pub database: Oid,
    /// The role on whose behalf names are resolved and statements are bound. `None` is the system, which may do anything.
    pub role: Option<Oid>,
    /// In lookup order. The temporary schema and `pg_catalog` come first unless the setting lists them.
    pub schemas: Vec<Oid>,
    /// The number of leading schemas that the setting does not list. Nothing is created in them.
    implicit: usize,
    /// The session's temporary schema, which is never searched for functions and operators.
    temporary: Option<Oid>,
    /// The setting lists `pg_temp` before any existing schema, so new objects are temporary.
    pub creates_temporary: bool,
    /// It decides which system relations are found, and which columns they have.
    pub version: ServerVersion,
}

impl SearchPath {
    /// Keeps the temporary schema from being searched implicitly. No schema can have this name.
    pub const NO_TEMPORARY: &str = "pg_no_temp";
    /// A setting under which only built-in objects are found, and not even temporary ones.
    pub const BUILT_IN_ONLY: &str = "pg_catalog, pg_no_temp";

    /// The path of an empty setting, under which only built-in objects need no schema.
    pub fn empty(database: Oid) -> SearchPath {
        SearchPath { database, schemas: vec![PG_CATALOG], implicit: 1, ..SearchPath::default() }
    }

    pub fn with_version(self, version: ServerVersion) -> SearchPath {
        SearchPath { version, ..self }
    }

    /// The existing schemas that the setting lists (`current_schemas(false)`).
    pub fn explicit(&self) -> &[Oid] {
        &self.schemas[self.implicit..]
    }

    /// The schema in which objects with unqualified names are created (`current_schema`).
    pub fn creation(&self) -> Option<Oid> {
        self.explicit().first().copied()
    }

    /// The schemas that are searched for functions and operators.
    pub fn permanent(&self) -> impl Iterator<Item = Oid> {
        self.schemas.iter().copied().filter(|schema| Some(*schema) != self.temporary)
    }
}

impl Catalog {
    /// Resolves the setting `search_path`. `"$user"` is the schema named after the user, and missing schemas are skipped.
    /// No privileges are checked on the result.
    pub fn search_path<S: AsRef<str>>(&self, database: Oid, user: &str, setting: &[S]) -> SearchPath {
        self.resolve_path(database, user, setting, |_| true)
    }

    /// The search path of a session's current role, without the schemas on which that role has no USAGE.
    pub fn search_path_of<S: AsRef<str>>(&self, database: Oid, role: Oid, setting: &[S]) -> SearchPath {
        let (principal, user) = (self.principal(database, role), self.role_by_oid(role).map_or("", |role| &role.name));
        let is_usable = |schema| principal.has(&Securable::Schema(schema), Privileges::USAGE);
        SearchPath { role: Some(role), ..self.resolve_path(database, user, setting, is_usable) }
    }

    /// The table's functions may rely on the default search path, but the owner of the database controls that. It must not make
    /// a job run its functions with the privileges of another role.
    pub fn has_trusted_search_path(&self, table: &TableDescriptor) -> bool {
        let database = self.database_by_oid(table.database);
        database.is_some_and(|database| self.principal(table.database, database.owner).has_privileges_of(table.owner))
    }

    /// Fails with 42501 if the qualifier of a name is a schema on which the path's role has no USAGE.
    pub fn check_schema_usage(&self, path: &SearchPath, qualifier: Option<&str>) -> SqlResult<()> {
        let (Some(role), Some(schema)) = (path.role, qualifier.and_then(|name| self.schema(path.database, name)))
        else {
            return Ok(());
        };
        self.principal(path.database, role).require(&Securable::Schema(schema.oid), Privileges::USAGE)
    }

    fn resolve_path<S: AsRef<str>>(
        &self,
        database: Oid,
        user: &str,
        setting: &[S],
        is_usable: impl Fn(Oid) -> bool,
    ) -> SearchPath {
        let temporary = self.temporary_schema();
        let mut path = SearchPath { database, temporary, ..SearchPath::default() };
        for name in setting.iter().map(S::as_ref) {
            path.creates_temporary |= name == TEMPORARY_ALIAS && path.schemas.is_empty();
            let schema = match name {
                "$user" => self.schema(database, user).filter(|schema| !builtin::is_builtin_schema(schema.oid)),
                name => self.schema(database, name),
            };
            let schema = schema.map(|schema| schema.oid);
            path.schemas.extend(schema.filter(|schema| !path.schemas.contains(schema) && is_usable(*schema)));
        }
        let temporary = temporary.filter(|_| setting.iter().all(|name| name.as_ref() != SearchPath::NO_TEMPORARY));
        for schema in [PG_CATALOG].into_iter().chain(temporary) {
            if !path.schemas.contains(&schema) {
                path.schemas.insert(0, schema);
                path.implicit += 1;
            }
        }
        path
    }
}
