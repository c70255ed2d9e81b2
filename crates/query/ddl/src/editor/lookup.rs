//! Resolution of the names in a DDL statement, and the choice of a schema for a new object.

use catalog::{ObjectId, OnCommit, Persistence, RelationKind, SchemaDescriptor, Table, TableDescriptor, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Name, ObjectName};
use types::{Oid, SqlType};

use crate::Editor;

/// Where a new relation goes.
pub struct Destination {
    pub schema: Oid,
    pub persistence: Persistence,
}

impl Editor<'_> {
    pub fn database(&self) -> Oid {
        self.path.database
    }

    /// A name may be qualified with the current database only.
    pub fn check_database(&self, name: &ObjectName) -> SqlResult<()> {
        let Some(database) = &name.database else { return Ok(()) };
        if self.catalog.database_by_oid(self.database()).is_some_and(|current| current.name == database.text) {
            return Ok(());
        }
        Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cross-database references are not implemented: \"{name}\""),
        ))
    }

    /// The schema name that qualifies `name`. That schema must exist, and the role must have USAGE on it.
    pub fn qualifier<'n>(&self, name: &'n ObjectName) -> SqlResult<Option<&'n str>> {
        self.check_database(name)?;
        let schema = schema_of(name);
        schema.map(|schema| self.schema_named(schema)).transpose()?;
        self.catalog.check_schema_usage(&self.path, schema)?;
        Ok(schema)
    }

    pub fn schema_named(&self, name: &str) -> SqlResult<Oid> {
        let schema = self.catalog.schema(self.database(), name).map(|schema| schema.oid);
        schema.ok_or_else(|| SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")))
    }

    pub fn schema_name(&self, schema: Oid) -> &str {
        self.catalog.schema_name(schema)
    }

    // ---- new objects ----

    /// The schema of a new object. The temporary schema is created on its first use.
    pub async fn creation_schema(&mut self, name: &ObjectName) -> SqlResult<Oid> {
        self.check_database(name)?;
        if self.names_temporary_schema(name) {
            return self.temporary_schema().await;
        }
        let schema = match schema_of(name) {
            Some(schema) => self.schema_named(schema)?,
            None => self.default_schema()?,
        };
        if builtin::is_builtin_schema(schema) {
            return Err(SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                format!("permission denied to create \"{name}\""),
            )
            .with_detail("System catalog modifications are currently disallowed."));
        }
        self.require_create(schema)?;
        Ok(schema)
    }

    pub fn default_schema(&self) -> SqlResult<Oid> {
        self.path
            .creation()
            .ok_or_else(|| SqlError::new(sqlstate::INVALID_SCHEMA_NAME, "no schema has been selected to create in"))
    }

    /// The schema and persistence of a new relation. Either can imply the other.
    pub async fn destination(&mut self, name: &ObjectName, written: ast::Persistence) -> SqlResult<Destination> {
        let schema = match written {
            ast::Persistence::Temporary if name.schema.is_none() => self.temporary_schema().await?,
            _ => self.creation_schema(name).await?,
        };
        let persistence = match (written, Some(schema) == self.catalog.temporary_schema()) {
            (ast::Persistence::Unlogged, true) => {
                return Err(SqlError::new(
                    sqlstate::INVALID_TABLE_DEFINITION,
                    "only temporary relations may be created in temporary schemas",
                ));
            }
            (ast::Persistence::Temporary, false) => {
                return Err(SqlError::new(
                    sqlstate::INVALID_TABLE_DEFINITION,
                    "cannot create temporary relation in non-temporary schema",
                ));
            }
            (_, true) => Persistence::Temporary(OnCommit::PreserveRows),
            (ast::Persistence::Unlogged, false) => Persistence::Unlogged,
            (ast::Persistence::Permanent, false) => Persistence::Permanent,
        };
        Ok(Destination { schema, persistence })
    }

    fn names_temporary_schema(&self, name: &ObjectName) -> bool {
        schema_of(name).map_or(self.path.creates_temporary, |schema| schema == "pg_temp")
    }

    async fn temporary_schema(&mut self) -> SqlResult<Oid> {
        self.require_temporary()?;
        if let Some(schema) = self.catalog.temporary_schema() {
            return Ok(schema);
        }
        // The OID is unique in the cluster, so it also serves as the number in the schema's name.
        let oid = self.oid().await?;
        self.save(SchemaDescriptor::temporary(oid, self.database(), oid.0, self.cx.user));
        Ok(oid)
    }

    /// A relation without columns, owned by the current role. Fails if its name is taken.
    pub async fn new_relation(
        &self,
        destination: &Destination,
        name: &str,
        kind: RelationKind,
    ) -> SqlResult<TableDescriptor> {
        self.check_free(destination.schema, name)?;
        let mut relation = TableDescriptor::empty(self.oid().await?, self.database(), destination.schema, name, kind);
        (relation.owner, relation.persistence) = (self.cx.user, destination.persistence);
        if relation.row_type().is_some() {
            self.check_type_free(destination.schema, name).map_err(|error| {
                error.with_hint(
                    "A relation has an associated type of the same name, so you must use a name that doesn't conflict \
                     with any existing type.",
                )
            })?;
        }
        Ok(relation)
    }

    /// Fails with 42P07 if the schema has a relation or index with this name.
    pub fn check_free(&self, schema: Oid, name: &str) -> SqlResult<()> {
        match self.catalog.name_in(schema, name) {
            None => Ok(()),
            Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))),
        }
    }

    /// Fails with 42710 if the schema has a type with this name.
    pub fn check_type_free(&self, schema: Oid, name: &str) -> SqlResult<()> {
        match self.catalog.any_type_in(self.database(), schema, name).map(SqlType::from) {
            // The generated name of an array type does not conflict with a new type.
            Some(ty) if ty.element().is_none() => {
                Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")))
            }
            _ => Ok(()),
        }
    }

    /// True, after a notice, if IF NOT EXISTS applies to a new relation.
    pub fn skips_existing(&self, schema: Oid, name: &str, if_not_exists: bool) -> SqlResult<bool> {
        match self.check_free(schema, name) {
            Ok(()) => Ok(false),
            Err(error) => self.skip_or_fail(if_not_exists, error).map(|()| true),
        }
    }

    // ---- existing relations ----

    /// A relation of any kind. Fails with 42P01 if there is none.
    pub fn relation(&self, name: &ObjectName) -> SqlResult<Table> {
        self.qualifier(name)?;
        let table = self.find_relation(name).ok_or_else(|| no_relation(name))?;
        table.check_supported()?;
        Ok(table)
    }

    /// A relation that the statement changes, which excludes the system catalogs.
    pub fn user_relation(&self, name: &ObjectName) -> SqlResult<Table> {
        let table = self.relation(name)?;
        if matches!(table.kind, RelationKind::Virtual) {
            let message = format!("permission denied: \"{}\" is a system catalog", table.name);
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
        }
        Ok(table)
    }

    /// [`Editor::user_relation`] for a statement that can have IF EXISTS.
    pub fn relation_or_skip(&self, name: &ObjectName, if_exists: bool) -> SqlResult<Option<Table>> {
        match self.user_relation(name) {
            Err(error) if if_exists && is_missing(&error) => self.skip_or_fail(true, no_relation(name)).map(|()| None),
            found => found.map(Some),
        }
    }

    pub fn find_relation(&self, name: &ObjectName) -> Option<Table> {
        self.catalog.resolve_relation(&self.path, schema_of(name), name.name.as_str()).cloned()
    }

    /// The table and the OID of the index with this name.
    pub fn find_index(&self, name: &ObjectName) -> SqlResult<Option<(Table, Oid)>> {
        self.check_database(name)?;
        let found = self.catalog.index_by_name(&self.path, schema_of(name), name.name.as_str());
        Ok(found.map(|(table, index)| (table.clone(), index.oid)))
    }

    /// The current descriptor of a relation that is known to exist.
    pub fn table(&self, oid: Oid) -> Table {
        self.catalog.table(oid).expect("the statement has resolved the relation").clone()
    }

    /// A copy of [`Editor::table`] to change and save.
    pub fn edit_table(&self, oid: Oid) -> TableDescriptor {
        TableDescriptor::clone(&self.table(oid))
    }

    /// The sequences that the table's columns own.
    pub fn owned_sequences(&self, table: &TableDescriptor) -> Vec<Table> {
        let owned = table.visible_columns().flat_map(|column| self.catalog.owned_sequences(table.oid, column.id));
        owned.cloned().collect()
    }

    /// An object as PostgreSQL's messages call it.
    pub fn describe(&self, object: ObjectId) -> String {
        self.deparser().describe(object)
    }

    /// Fails with an error about a missing or duplicate object, unless IF [NOT] EXISTS turns it into a notice.
    pub fn skip_or_fail(&self, may_skip: bool, error: SqlError) -> SqlResult<()> {
        if !may_skip {
            return Err(error);
        }
        let mut notice = SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, format!("{}, skipping", error.0.message));
        if !is_missing(&error) && error.state() != sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE {
            notice.0.state = error.0.state;
        }
        self.notice_error(notice);
        Ok(())
    }
}

pub fn schema_of(name: &ObjectName) -> Option<&str> {
    name.schema.as_ref().map(Name::as_str)
}

/// A dotted list of identifiers as the name of an object.
pub fn object_name(names: &[Name]) -> ObjectName {
    let mut names = names.iter().rev().cloned();
    let name = names.next().expect("the grammar yields at least one identifier");
    ObjectName { name, schema: names.next(), database: names.next() }
}

/// The inverse of [`object_name`].
pub fn dotted_names(name: ObjectName) -> Vec<Name> {
    name.database.into_iter().chain(name.schema).chain([name.name]).collect()
}

/// Names the schema in the error for a name that is taken.
pub fn in_schema(mut error: SqlError, schema: &str) -> SqlError {
    error.0.message += &format!(" in schema \"{schema}\"");
    error
}

pub fn no_relation(name: &ObjectName) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", shown(name)))
}

/// A name as PostgreSQL's messages show it: with its schema if that was written.
pub fn shown(name: &ObjectName) -> String {
    match &name.schema {
        Some(schema) => format!("{schema}.{}", name.name),
        None => name.name.text.clone(),
    }
}

/// True for the errors that IF EXISTS suppresses.
pub fn is_missing(error: &SqlError) -> bool {
    use sqlstate::{
        INVALID_CATALOG_NAME, INVALID_SCHEMA_NAME, UNDEFINED_COLUMN, UNDEFINED_FUNCTION, UNDEFINED_OBJECT,
        UNDEFINED_TABLE,
    };
    [INVALID_CATALOG_NAME, INVALID_SCHEMA_NAME, UNDEFINED_COLUMN, UNDEFINED_FUNCTION, UNDEFINED_OBJECT, UNDEFINED_TABLE]
        .contains(&error.state())
}

/// The error for a statement that does not apply to this kind of relation.
pub fn wrong_relation_kind(message: String, relation: &TableDescriptor) -> SqlError {
    let kind = if relation.partition_scheme().is_some() { "partitioned table" } else { relation.kind_name() };
    SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message)
        .with_detail(format!("This operation is not supported for {kind}s."))
}
