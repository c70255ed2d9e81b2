//! Resolves the names in a DDL statement to objects, and names objects in messages.

use catalog::{Catalog, Deparser, ObjectId, RelationKind, SearchPath, Table, TableDescriptor};
use functions::ExprDefinitions;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Name, ObjectName};
use types::{Definitions, Oid, SqlType};

/// A catalog as seen through a search path.
#[derive(Clone, Copy)]
pub struct Lookup<'e> {
    pub(super) catalog: &'e Catalog,
    pub(super) path: &'e SearchPath,
}

impl<'e> Lookup<'e> {
    /// A name may be qualified with the current database only.
    pub fn check_database(self, name: &ObjectName) -> SqlResult<()> {
        let Some(database) = &name.database else { return Ok(()) };
        if self.catalog.database_by_oid(self.path.database).is_some_and(|current| current.name == database.text) {
            return Ok(());
        }
        Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cross-database references are not implemented: \"{name}\""),
        ))
    }

    /// The schema name that qualifies `name`. That schema must exist, and the role must have USAGE on it.
    pub fn qualifier(self, name: &ObjectName) -> SqlResult<Option<&str>> {
        self.check_database(name)?;
        let schema = schema_of(name);
        schema.map(|schema| self.schema_named(schema)).transpose()?;
        self.catalog.check_schema_usage(self.path, schema)?;
        Ok(schema)
    }

    pub fn schema_named(self, name: &str) -> SqlResult<Oid> {
        let schema = self.catalog.schema(self.path.database, name).map(|schema| schema.oid);
        schema.ok_or_else(|| SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")))
    }

    pub fn default_schema(self) -> SqlResult<Oid> {
        self.path
            .creation()
            .ok_or_else(|| SqlError::new(sqlstate::INVALID_SCHEMA_NAME, "no schema has been selected to create in"))
    }

    /// Fails with 42P07 if the schema has a relation or index with this name.
    pub fn check_free(self, schema: Oid, name: &str) -> SqlResult<()> {
        match self.catalog.name_in(schema, name) {
            None => Ok(()),
            Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))),
        }
    }

    /// Fails with 42710 if the schema has a type with this name.
    pub fn check_type_free(self, schema: Oid, name: &str) -> SqlResult<()> {
        match self.catalog.any_type_in(self.path.database, schema, name).map(SqlType::from) {
            // The generated name of an array type does not conflict with a new type.
            Some(ty) if ty.element().is_none() => {
                Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")))
            }
            _ => Ok(()),
        }
    }

    /// A relation of any kind. Fails with 42P01 if there is none.
    pub fn relation(self, name: &ObjectName) -> SqlResult<Table> {
        self.qualifier(name)?;
        let table = self.find_relation(name).ok_or_else(|| no_relation(name))?;
        table.check_supported()?;
        Ok(table)
    }

    /// A relation that the statement changes, which excludes the system catalogs.
    pub fn user_relation(self, name: &ObjectName) -> SqlResult<Table> {
        let table = self.relation(name)?;
        if matches!(table.kind, RelationKind::Virtual) {
            let message = format!("permission denied: \"{}\" is a system catalog", table.name);
            return Err(SqlError::permission_denied(message));
        }
        Ok(table)
    }

    pub fn find_relation(self, name: &ObjectName) -> Option<Table> {
        self.catalog.resolve_relation(self.path, schema_of(name), name.name.as_str()).cloned()
    }

    /// The table and the OID of the index with this name.
    pub fn find_index(self, name: &ObjectName) -> SqlResult<Option<(Table, Oid)>> {
        self.check_database(name)?;
        let found = self.catalog.index_by_name(self.path, schema_of(name), name.name.as_str());
        Ok(found.map(|(table, index)| (table.clone(), index.oid)))
    }

    /// An object as PostgreSQL's messages call it.
    pub fn describe(self, object: ObjectId) -> String {
        self.deparser().describe(object)
    }

    /// The sequences that the table's columns own.
    pub fn owned_sequences(self, table: &TableDescriptor) -> Vec<Table> {
        let owned = table.visible_columns().flat_map(|column| self.catalog.owned_sequences(table.oid, column.id));
        owned.cloned().collect()
    }

    pub fn definitions(self) -> impl ExprDefinitions + 'e {
        self.catalog.definitions(self.path)
    }

    pub fn deparser(self) -> Deparser<'e> {
        Deparser::new(self.catalog, self.path)
    }

    /// The name of a type in a message.
    pub fn type_name(self, ty: Oid) -> String {
        self.definitions().describe_type(ty)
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

/// The error for a statement that does not apply to this kind of relation.
pub fn wrong_relation_kind(message: String, relation: &TableDescriptor) -> SqlError {
    let kind = if relation.partition_scheme().is_some() { "partitioned table" } else { relation.kind_name() };
    SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message)
        .with_detail(format!("This operation is not supported for {kind}s."))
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
