//! The output plugin `pgoutput`: the messages of PostgreSQL's logical replication protocol, versions 1 to 3.
//!
//! Transactions are sent only after their commit, which every version allows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::BufMut;
use catalog::quote::split_identifiers;
use catalog::{Catalog, ColumnId, IndexDescriptor, PublicationDescriptor, PublishedAction, Table, builtin};
use executor::change_notes::LogicalMessage;
use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};
use types::datetime::from_unix_ms;
use types::{EvalContext, Oid, Row};

use super::plugin::{Messages, Origin, Plugin, PluginOptions, flag, needs_old_row, xid};
use super::route::{Route, SentColumn};
use crate::Lsn;
use crate::stream::{Selection, TextStyle, Truncated};

const VERSION_MAX: u32 = 4;

/// Types from this OID on differ between servers, so their names are sent.
const FIRST_UNSTABLE_OID: u32 = 10_000;

/// The publications that the consumer has named. One that does not exist at some time includes nothing then.
struct Publications {
    database: Oid,
    names: Vec<String>,
}

impl Publications {
    fn find<'c>(&self, catalog: &'c Catalog) -> Vec<&'c PublicationDescriptor> {
        self.names.iter().filter_map(|name| catalog.publication(self.database, name)).map(Arc::as_ref).collect()
    }
}

impl Selection for Publications {
    fn tables(&self, catalog: &Catalog) -> SqlResult<Vec<Table>> {
        let publications = self.find(catalog);
        let is_published = |table: &&Table| publications.iter().any(|it| catalog.published(it, table).is_some());
        Ok(catalog.relations(self.database).into_iter().filter(is_published).cloned().collect())
    }

    /// A subscriber cannot have a constraint on columns that it neither receives nor computes.
    fn enforces(&self, catalog: &Catalog, table: &Table, index: &IndexDescriptor) -> bool {
        let Ok(Some(route)) = Route::new(catalog, &self.find(catalog), table) else { return true };
        let is_known = |id: &ColumnId| {
            let is_sent = |name: &str| route.columns.iter().any(|sent| sent.column.name == name);
            index.include.contains(id) || table.column(*id).is_none_or(|it| it.generated.is_some() || is_sent(&it.name))
        };
        index.used_columns().iter().all(is_known)
    }

    fn is_of_publications(&self) -> bool {
        true
    }

    fn notes(&self) -> Option<Oid> {
        Some(self.database)
    }
}

pub(super) struct PgOutput {
    publications: Arc<Publications>,
    is_binary: bool,
    sends_messages: bool,
    style: TextStyle,
    /// The catalog for which `routes` and `described` hold. The timestamps of phases are not unique under an older release's oracle.
    catalog: Weak<Catalog>,
    /// Each with whether its table had the full identity, which a stream may give it for some changes.
    routes: BTreeMap<Oid, (bool, Option<Arc<Route>>)>,
    /// The tables whose Relation message has been sent, each with a route that the last such message fits.
    described: BTreeMap<Oid, Arc<Route>>,
}

impl PgOutput {
    pub fn new(database: Oid, options: &PluginOptions, style: TextStyle) -> SqlResult<PgOutput> {
        let (mut version, mut names, mut is_binary, mut seen) = (0, Vec::new(), false, BTreeSet::new());
        let mut sends_messages = false;
        let invalid = |message: &str| SqlError::invalid_parameter(message);
        for (name, value) in options {
            if !seen.insert(name) {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options"));
            }
            let text = value.as_deref().unwrap_or_default();
            let not_boolean = || SqlError::new(sqlstate::SYNTAX_ERROR, format!("{name} requires a Boolean value"));
            let is_on = || flag(value.as_deref()).ok_or_else(not_boolean);
            match name.as_str() {
                "proto_version" => version = text.parse().map_err(|_| invalid("invalid proto_version"))?,
                "publication_names" => {
                    let syntax = || SqlError::new(sqlstate::INVALID_NAME, "invalid publication_names syntax");
                    names = split_identifiers(text, ',').map_err(|_| syntax())?;
                }
                "binary" => is_binary = is_on()?,
                "messages" => sends_messages = is_on()?,
                // These options are accepted and ignored, because transactions are sent only after their commit.
                "streaming" if text.eq_ignore_ascii_case("parallel") => {}
                "streaming" | "two_phase" => is_on().map(drop)?,
                "origin" if text.eq_ignore_ascii_case("any") => {}
                "origin" => return Err(SqlError::not_supported(format!("pgoutput with origin = {text}"))),
                _ => return Err(invalid(&format!("unrecognized pgoutput option: {name}"))),
            }
        }
        check_version(version)?;
        if names.is_empty() {
            return Err(invalid("publication_names parameter missing"));
        }
        let (publications, (routes, described)) = (Arc::new(Publications { database, names }), Default::default());
        Ok(PgOutput { publications, is_binary, sends_messages, style, catalog: Weak::new(), routes, described })
    }

    fn route(&mut self, catalog: &Arc<Catalog>, table: &Table) -> SqlResult<Option<Arc<Route>>> {
        if !std::ptr::eq(self.catalog.as_ptr(), Arc::as_ptr(catalog)) {
            (self.catalog, self.routes, self.described) = (Arc::downgrade(catalog), BTreeMap::new(), BTreeMap::new());
        }
        match self.routes.get(&table.oid) {
            Some((is_full, route)) if *is_full == table.has_full_identity() => return Ok(route.clone()),
            Some(_) => self.described.clear(),
            None => {}
        }
        let route = Route::new(catalog, &self.publications.find(catalog), table)?.map(Arc::new);
        self.routes.insert(table.oid, (table.has_full_identity(), route.clone()));
        Ok(route)
    }

    /// The Type and Relation messages that must precede the first change of a table. A root without a replica identity has
    /// that of the changed partition, so it is described again when a partition with another key follows.
    fn describe(&mut self, catalog: &Catalog, route: &Arc<Route>) -> SqlResult<Messages> {
        let (table, mut messages) = (&route.target, Vec::new());
        let previous = self.described.insert(table.oid, route.clone());
        if previous.is_some_and(|previous| Arc::ptr_eq(&previous, route) || previous.has_same_key(route)) {
            return Ok(messages);
        }
        let mut relation = header(b'R', table.oid);
        self.put_qualified(&mut relation, catalog, table.schema, &table.name)?;
        relation.put_u8(table.identity_letter() as u8);
        relation.put_u16(route.columns.len() as u16);
        for SentColumn { column, is_key, .. } in &route.columns {
            let declared = column.declared_type();
            // A domain has the name of its base type, and an array of a domain has its own.
            let identity = catalog.type_identity(table.database, catalog.base_type(declared).oid);
            if let Some((schema, name)) = identity.filter(|_| declared.oid.0 >= FIRST_UNSTABLE_OID) {
                let mut message = header(b'Y', declared.oid);
                self.put_qualified(&mut message, catalog, schema, &name)?;
                messages.push(message);
            }
            relation.put_u8(u8::from(*is_key));
            self.put_name(&mut relation, &column.name)?;
            relation.put_u32(declared.oid.0);
            relation.put_i32(declared.typmod);
        }
        messages.push(relation);
        Ok(messages)
    }

    fn put_qualified(&self, out: &mut Vec<u8>, catalog: &Catalog, schema: Oid, name: &str) -> SqlResult<()> {
        self.put_name(out, if schema == builtin::PG_CATALOG { "" } else { catalog.schema_name(schema) })?;
        self.put_name(out, name)
    }

    fn put_name(&self, out: &mut Vec<u8>, name: &str) -> SqlResult<()> {
        let start = out.len();
        out.put_slice(name.as_bytes());
        self.style.encoding.encode(out, start)?;
        out.put_u8(0);
        Ok(())
    }

    /// An update that takes a row into the filter is an insert, and one that takes it out is a delete.
    fn row_message(
        &self,
        route: &Route,
        table: &Table,
        (old, new): (Option<&Row>, Option<&Row>),
        is_split: bool,
        ctx: &EvalContext<'_>,
    ) -> SqlResult<Option<Vec<u8>>> {
        let action = match (old, new) {
            _ if is_split => PublishedAction::Update,
            (None, _) => PublishedAction::Insert,
            (_, None) => PublishedAction::Delete,
            _ => PublishedAction::Update,
        };
        let is_included = |row: Option<&Row>| row.map_or(Ok(false), |row| route.includes(action, row, ctx));
        let (has_old, has_new) = (is_included(old)?, is_included(new)?);
        let (kind, old, new) = match (old.filter(|_| has_old), new.filter(|_| has_new)) {
            _ if action != PublishedAction::Insert && !table.has_identity() => return Ok(None),
            (None, Some(new)) => (b'I', None, Some(new)),
            (Some(old), Some(new)) => (b'U', Some(old).filter(|_| needs_old_row(table, old, new)), Some(new)),
            (Some(old), None) => (b'D', Some(old), None),
            _ => return Ok(None),
        };
        let mut message = header(kind, route.target.oid);
        let old = old.map(|old| (if route.target.has_full_identity() { b'O' } else { b'K' }, old));
        for (tag, row) in old.into_iter().chain(new.map(|new| (b'N', new))) {
            self.put_tuple(&mut message, tag, route, row, ctx)?;
        }
        Ok(Some(message))
    }

    fn put_tuple(&self, out: &mut Vec<u8>, tag: u8, route: &Route, row: &Row, ctx: &EvalContext<'_>) -> SqlResult<()> {
        out.put_u8(tag);
        out.put_u16(route.columns.len() as u16);
        for SentColumn { column, position, is_in_old_row, .. } in &route.columns {
            let value = &row[*position];
            if value.is_null() || tag != b'N' && !is_in_old_row {
                out.put_u8(b'n');
                continue;
            }
            out.put_u8(if self.is_binary { b'b' } else { b't' });
            out.put_u32(0);
            let start = out.len();
            if self.is_binary {
                value.to_binary(column.ty, ctx, out)?;
            } else {
                value.to_text_bytes(column.ty, ctx, out)?;
                self.style.encoding.encode(out, start)?;
            }
            let length = (out.len() - start) as u32;
            out[start - size_of::<u32>()..start].copy_from_slice(&length.to_be_bytes());
        }
        Ok(())
    }
}

impl Plugin for PgOutput {
    fn selection(&self) -> Arc<dyn Selection> {
        self.publications.clone()
    }

    fn is_binary(&self) -> bool {
        true
    }

    fn check(&self, catalog: &Catalog) -> SqlResult<()> {
        let Publications { database, names } = &*self.publications;
        names.iter().try_for_each(|name| catalog.require_publication(*database, name).map(drop))
    }

    fn message(&mut self, origin: Origin<'_>, message: &LogicalMessage) -> SqlResult<Messages> {
        if !self.sends_messages {
            return Ok(Vec::new());
        }
        let mut out = vec![b'M', u8::from(message.is_transactional)];
        out.put_u64(origin.lsn.0);
        self.put_name(&mut out, &message.prefix)?;
        out.put_u32(message.content.len() as u32);
        out.put_slice(&message.content);
        Ok(vec![out])
    }

    fn begin(&self, at: Timestamp) -> Vec<u8> {
        let mut message = vec![b'B'];
        message.put_u64(at.0);
        message.put_i64(from_unix_ms(at.unix_ms()));
        message.put_u32(xid(at));
        message
    }

    fn commit(&mut self, at: Timestamp) -> Vec<u8> {
        let mut message = vec![b'C', 0];
        message.put_u64(at.0);
        message.put_u64(Lsn::after(at).0);
        message.put_i64(from_unix_ms(at.unix_ms()));
        message
    }

    fn row(
        &mut self,
        Origin { catalog, .. }: Origin<'_>,
        table: &Table,
        old: Option<&Row>,
        new: Option<&Row>,
        is_split: bool,
    ) -> SqlResult<Messages> {
        let Some(route) = self.route(catalog, table)? else { return Ok(Vec::new()) };
        let encode = |ctx: &EvalContext<'_>| self.row_message(&route, table, (old, new), is_split, ctx);
        let Some(message) = self.style.with_context(catalog, table.database, encode)? else { return Ok(Vec::new()) };
        let mut messages = self.describe(catalog, &route)?;
        messages.push(message);
        Ok(messages)
    }

    /// Without a change note, as from an older release, a partitioned table counts as truncated if all its partitions are.
    fn truncate(&mut self, _: Origin<'_>, tables: &[Truncated]) -> SqlResult<Messages> {
        let truncated: BTreeSet<Oid> = tables.iter().map(|it| it.table.oid).collect();
        let is_empty = |table: &Table| !table.stores_rows() || truncated.contains(&table.oid);
        let (mut messages, mut seen, mut targets) = (Vec::new(), BTreeSet::new(), Vec::new());
        for Truncated { table, catalog, parents } in tables {
            let is_truncated = |target: &Table| match parents {
                Some(parents) => target.oid == table.oid || parents.contains(&target.oid),
                None => catalog.partition_tree(target).into_iter().all(is_empty),
            };
            if let Some(route) = self.route(catalog, table)?.filter(|route| route.publishes(PublishedAction::Truncate))
                && seen.insert(route.target.oid)
                && is_truncated(&route.target)
            {
                messages.extend(self.describe(catalog, &route)?);
                targets.push(route.target.oid);
            }
        }
        if !targets.is_empty() {
            let mut message = vec![b'T'];
            message.put_u32(targets.len() as u32);
            message.put_u8(0);
            targets.iter().for_each(|target| message.put_u32(target.0));
            messages.push(message);
        }
        Ok(messages)
    }
}

fn header(kind: u8, object: Oid) -> Vec<u8> {
    let mut message = Vec::with_capacity(128);
    message.put_u8(kind);
    message.put_u32(object.0);
    message
}

fn check_version(version: u32) -> SqlResult<()> {
    let supported = match version {
        0 => "1 or higher".to_owned(),
        1..=VERSION_MAX => return Ok(()),
        _ => format!("{VERSION_MAX} or lower"),
    };
    let message = format!("client sent proto_version={version} but we only support protocol {supported}");
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
}
