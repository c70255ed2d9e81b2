//! The stored definition of a change feed. Field numbers are the format: add new ones, and never change one.

use std::collections::BTreeMap;

use bytes::Bytes;
use catalog::builtin::roles::{READ_ALL_DATA, WRITE_SERVER_FILES};
use catalog::{Catalog, Persistence, Principal, Privileges, Securable, Table};
use functions::Expr;
use prost::Message as _;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

#[derive(Clone, PartialEq, prost::Message)]
pub struct Feed {
    /// The role whose privileges the feed needs for as long as it runs.
    #[prost(uint32, tag = "1")]
    pub owner: u32,
    #[prost(message, repeated, tag = "2")]
    pub tables: Vec<FeedTable>,
    #[prost(message, required, tag = "3")]
    pub destination: Destination,
    /// The timestamp of the initial scan. The changes follow it.
    #[prost(fixed64, tag = "4")]
    pub start: u64,
    #[prost(bool, tag = "5")]
    pub skips_scan: bool,
    /// The interval of resolved timestamps, if they are sent.
    #[prost(uint64, optional, tag = "6")]
    pub resolved_ms: Option<u64>,
    /// True if a row that cannot be sent is left out. Otherwise the feed waits at that row.
    #[prost(bool, tag = "7")]
    pub skips_bad_rows: bool,
    /// True if its tables may have inheritance children that it does not list. Cluster version 10 adds it.
    #[prost(bool, tag = "8")]
    pub omits_children: bool,
}

/// A table with its partitions. The expressions are encoded [`catalog::StoredExpr`] trees over its rows.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FeedTable {
    #[prost(uint32, tag = "1")]
    pub oid: u32,
    #[prost(string, tag = "2")]
    pub topic: String,
    /// Empty for whichever columns the table has at the time of a change.
    #[prost(message, repeated, tag = "3")]
    pub columns: Vec<FeedColumn>,
    #[prost(bytes = "vec", optional, tag = "4")]
    pub filter: Option<Vec<u8>>,
    /// The composite types in the expressions, by the OIDs of their relations.
    #[prost(btree_map = "uint32, message", tag = "5")]
    pub row_types: BTreeMap<u32, Attributes>,
    /// The names that the columns in the expressions had when those were bound, by id.
    #[prost(btree_map = "uint32, string", tag = "6")]
    pub names: BTreeMap<u32, String>,
}

/// The attributes that a composite type had when the feed was created, in order.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Attributes {
    #[prost(uint32, repeated, tag = "1")]
    pub ids: Vec<u32>,
    /// The type was altered before its attributes were recorded, so it may have had more than these.
    #[prost(bool, tag = "2")]
    pub is_partial: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct FeedColumn {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub expr: Vec<u8>,
}

/// It holds secrets, so it is never listed or logged.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct Destination {
    #[prost(string, tag = "1")]
    pub url: String,
    /// A webhook's `Authorization` header.
    #[prost(string, optional, tag = "2")]
    pub authorization: Option<String>,
    /// A file of trusted CAs in the external directory, instead of the system's.
    #[prost(string, optional, tag = "3")]
    pub ca_file: Option<String>,
    #[prost(string, optional, tag = "4")]
    pub sasl_mechanism: Option<String>,
    #[prost(string, optional, tag = "5")]
    pub sasl_user: Option<String>,
    #[prost(string, optional, tag = "6")]
    pub sasl_password: Option<String>,
    /// The OAuth endpoint that exchanges the user and the password for a token.
    #[prost(string, optional, tag = "7")]
    pub sasl_token_url: Option<String>,
    #[prost(string, optional, tag = "8")]
    pub sasl_scope: Option<String>,
    /// A client certificate and its key, in the external directory.
    #[prost(string, optional, tag = "9")]
    pub cert_file: Option<String>,
    #[prost(string, optional, tag = "10")]
    pub key_file: Option<String>,
    /// The name of a codec of Kafka.
    #[prost(string, optional, tag = "11")]
    pub compression: Option<String>,
    /// A file of certificate revocation lists in the external directory.
    #[prost(string, optional, tag = "12")]
    pub crl_file: Option<String>,
    /// The extensions of OAUTHBEARER, as `key=value,…`.
    #[prost(string, optional, tag = "13")]
    pub sasl_extensions: Option<String>,
}

impl std::fmt::Debug for Destination {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Destination")
    }
}

impl Feed {
    pub(super) fn from_stored(details: Bytes) -> SqlResult<Feed> {
        Feed::decode(details).map_err(corrupt)
    }

    /// Its tables that exist under `catalog`.
    pub(super) fn tables_in<'c>(&self, catalog: &'c Catalog) -> Vec<&'c Table> {
        self.tables.iter().filter_map(|followed| catalog.table(Oid(followed.oid))).collect()
    }

    /// Fails unless the owner may send the rows of the tables that still exist. The privileges of today also apply to earlier
    /// changes, so a feed that is behind stops at once, and continues once they are granted again.
    pub fn check_privileges(&self, now: &Catalog) -> SqlResult<()> {
        let mut remaining = self.tables.iter().filter(|followed| now.table(Oid(followed.oid)).is_some());
        remaining.try_for_each(|followed| followed.readable(now, Oid(self.owner)).map(drop))?;
        // The membership does not depend on a database.
        if !now.principal(Oid(0), Oid(self.owner)).has_privileges_of(WRITE_SERVER_FILES) {
            let message = "the owner of the change feed lacks the privileges of the pg_write_server_files role";
            return Err(SqlError::permission_denied(message));
        }
        Ok(())
    }

    /// Fails if a table has rows in an inheritance child that the feed does not list. They cannot be sent as the parent's,
    /// because their keys may be equal.
    pub(super) fn check_children(&self, now: &Catalog) -> SqlResult<()> {
        let is_missing = |table: &&Table| {
            !matches!(table.persistence, Persistence::Temporary(_))
                && self.tables.iter().all(|it| it.oid != table.oid.0)
        };
        for parent in self.tables_in(now).into_iter().filter(|table| table.stores_rows() && !self.omits_children) {
            if let Some(child) = now.with_descendants(parent).into_iter().find(is_missing) {
                let message =
                    format!("the change feed has table \"{}\" without its child \"{}\"", parent.name, child.name);
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(
                    "Create a feed that lists the children too, or leave their rows out with the option omit_children.",
                ));
            }
        }
        Ok(())
    }

    /// Fails unless the owner may send a change of a table that has been dropped since. It has no grants any more, so those
    /// at the time of the change count.
    pub(super) fn check_dropped(&self, table: &Table, then: &Catalog, now: &Catalog) -> SqlResult<()> {
        let [then, now] = [then, now].map(|catalog| catalog.principal(table.database, Oid(self.owner)));
        let may_connect = now.has(&Securable::Database(table.database), Privileges::CONNECT);
        let may_read = require_access(&then, table).is_ok() || may_connect && now.has_privileges_of(READ_ALL_DATA);
        if may_read && (!then.is_subject_to_policies(table) || now.has_attribute(|role| role.bypass_rls)) {
            return Ok(());
        }
        let message = format!("permission denied for the last changes of the dropped table \"{}\"", table.name);
        Err(SqlError::permission_denied(message).with_hint("Give the feed to a superuser with ALTER CHANGEFEED."))
    }
}

impl FeedTable {
    /// Fails if the table is gone, or `role` may not read all of it.
    pub fn readable<'c>(&self, catalog: &'c Catalog, role: Oid) -> SqlResult<&'c Table> {
        let message = || format!("the table of topic \"{}\" does not exist", self.topic);
        let table = catalog.table(Oid(self.oid)).ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_TABLE, message()))?;
        let principal = catalog.principal(table.database, role);
        require_access(&principal, table)?;
        if principal.is_subject_to_policies(table) {
            let message = format!("a change feed would bypass the row-level security of table \"{}\"", table.name);
            return Err(SqlError::permission_denied(message));
        }
        Ok(table)
    }

    /// The expressions of its columns and of its filter.
    pub(super) fn expressions(&self) -> Vec<Expr> {
        let encoded = self.columns.iter().map(|column| &column.expr).chain(&self.filter);
        encoded.filter_map(|bytes| Expr::decode(bytes).ok()).collect()
    }
}

/// Fails unless the role has the privileges that a session needs to select from the table.
fn require_access(principal: &Principal<'_>, table: &Table) -> SqlResult<()> {
    principal.require(&Securable::Database(table.database), Privileges::CONNECT)?;
    principal.require(&Securable::Schema(table.schema), Privileges::USAGE)?;
    principal.require(&Securable::Relation(table.oid), Privileges::SELECT)
}

pub(super) fn corrupt<E>(_: E) -> SqlError {
    SqlError::new(sqlstate::DATA_CORRUPTED, "a change feed cannot be decoded")
}
