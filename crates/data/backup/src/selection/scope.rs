//! The part of a backup that a restore asks for.

use std::collections::BTreeMap;
use std::fmt;

use sqlstate::{SqlError, SqlResult};
use types::NAME_BYTES_MAX;

/// With neither a database nor a table, the whole cluster.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Scope {
    #[prost(message, optional, tag = "1")]
    pub(super) database: Option<DatabaseScope>,
    #[prost(message, optional, tag = "2")]
    pub(super) table: Option<TableScope>,
    /// The user accepts another cluster's OIDs in the values that cannot be replaced.
    #[prost(bool, tag = "3")]
    pub keeps_oids: bool,
    /// The name of the cluster's role that replaces each of these roles of the backup.
    #[prost(btree_map = "string, string", tag = "4")]
    pub(super) roles: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct DatabaseScope {
    #[prost(string, tag = "1")]
    pub source: String,
    #[prost(string, tag = "2")]
    pub target: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct TableScope {
    #[prost(message, required, tag = "1")]
    pub source: TableName,
    #[prost(message, required, tag = "2")]
    pub target: TableName,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct TableName {
    #[prost(string, tag = "1")]
    pub database: String,
    #[prost(string, tag = "2")]
    pub schema: String,
    #[prost(string, tag = "3")]
    pub name: String,
}

impl Scope {
    pub fn cluster() -> Scope {
        Scope::default()
    }

    pub(crate) fn is_cluster(&self) -> bool {
        self.database.is_none() && self.table.is_none()
    }

    /// The database of the backup that has the restored objects.
    pub(super) fn source_database(&self) -> Option<&str> {
        let of_table = self.table.as_ref().map(|table| table.source.database.as_str());
        self.database.as_ref().map(|database| database.source.as_str()).or(of_table)
    }

    /// Each of `pairs` has the form `old=new`.
    pub fn map_roles(&mut self, pairs: &[String]) -> SqlResult<()> {
        for pair in pairs {
            let malformed =
                || SqlError::invalid_parameter(format!("role mapping \"{pair}\" is not of the form old=new"));
            let (old, new) = pair.split_once('=').ok_or_else(malformed)?;
            if self.roles.insert(checked(old.trim())?, checked(new.trim())?).is_some() {
                return Err(SqlError::invalid_parameter(format!("role \"{}\" is mapped twice", old.trim())));
            }
        }
        Ok(())
    }

    /// Fails if the options do not fit the scope.
    pub fn check(&self) -> SqlResult<()> {
        if !self.roles.is_empty() && self.is_cluster() {
            return Err(SqlError::invalid_parameter(
                "roles can be mapped only in the restore of a database or a table",
            ));
        }
        Ok(())
    }

    pub fn database(name: &str, new_name: Option<&str>) -> SqlResult<Scope> {
        let target = checked(new_name.unwrap_or(name))?;
        Ok(Scope { database: Some(DatabaseScope { source: name.to_owned(), target }), ..Scope::default() })
    }

    /// Names have up to three parts, and `new_name` may have none. The source is by default in the schema `public` of the
    /// session's database. The target is by default in the session's database, with the source's schema and name.
    pub fn table(name: &[&str], new_name: &[&str], session_database: &str) -> SqlResult<Scope> {
        let source = TableName::completed(name, [session_database, "public", ""])?;
        let target = TableName::completed(new_name, [session_database, &source.schema, &source.name])?;
        Ok(Scope { table: Some(TableScope { source, target }), ..Scope::default() })
    }
}

impl TableName {
    fn completed<'a>(parts: &[&'a str], mut defaults: [&'a str; 3]) -> SqlResult<TableName> {
        let Some(omitted) = defaults.len().checked_sub(parts.len()) else {
            let message = format!("improper qualified name (too many dotted names): {}", parts.join("."));
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        };
        defaults[omitted..].copy_from_slice(parts);
        let [database, schema, name] = defaults.map(checked);
        Ok(TableName { database: database?, schema: schema?, name: name? })
    }
}

fn checked(name: &str) -> SqlResult<String> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        let message = format!("name \"{name}\" must have 1 to {NAME_BYTES_MAX} bytes");
        return Err(SqlError::new(sqlstate::INVALID_NAME, message));
    }
    Ok(name.to_owned())
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.database, self.schema, self.name)
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.database, &self.table) {
            (Some(DatabaseScope { source, target }), _) if source == target => write!(f, "database {source}"),
            (Some(DatabaseScope { source, target }), _) => write!(f, "database {source} as {target}"),
            (_, Some(TableScope { source, target })) if source == target => write!(f, "table {source}"),
            (_, Some(TableScope { source, target })) => write!(f, "table {source} as {target}"),
            (None, None) => f.write_str("the cluster"),
        }
    }
}
