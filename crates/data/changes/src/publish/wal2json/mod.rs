//! The output plugin `wal2json`: the changes of the tables of a database as JSON, in its formats 1 and 2.

mod columns;
mod json;
mod options;

use std::sync::Arc;

use catalog::Table;
use executor::change_notes::LogicalMessage;
use keyspace::Timestamp;
use sqlstate::SqlResult;
use types::{Oid, Row};

use self::columns::{Columns, List};
use self::json::{Json, Layout};
use self::options::Options;
use super::plugin::{Messages, Origin, Plugin, PluginOptions, commit_time, xid};
use crate::Lsn;
use crate::stream::{Selection, TextStyle, Truncated};

type Members = Vec<(String, Json)>;

pub(super) struct Wal2Json {
    options: Arc<Options>,
    style: TextStyle,
    layout: Layout,
    /// The array of the current transaction has an element.
    has_changes: bool,
}

fn member(name: &str, value: Json) -> (String, Json) {
    (name.to_owned(), value)
}

impl Wal2Json {
    pub fn new(database: Oid, options: &PluginOptions, style: TextStyle) -> SqlResult<Wal2Json> {
        let options = Arc::new(Options::parse(database, options)?);
        Ok(Wal2Json {
            layout: Layout::new(options.is_pretty && !options.is_format_2),
            options,
            style,
            has_changes: false,
        })
    }

    /// Those of the named facts about a transaction that the options ask for.
    fn facts(&self, names: &[&str], at: Timestamp, lsn: Lsn) -> Members {
        let include = &self.options.include;
        let fact = |name: &str| match name {
            "xid" if include.xids => Some(Json::literal(xid(at))),
            "timestamp" if include.timestamp => Some(Json::string(&commit_time(at, &self.style))),
            "origin" if include.origin => Some(Json::literal(0)),
            "lsn" if include.lsn => Some(Json::string(&lsn.to_string())),
            "nextlsn" if include.lsn => Some(Json::string(&Lsn::after(at).to_string())),
            _ => None,
        };
        names.iter().filter_map(|name| Some(member(name, fact(name)?))).collect()
    }

    /// The members with which every change begins.
    fn head(&self, kind: &str, origin: Origin<'_>, table: Option<&Table>) -> Members {
        let mut members = vec![member("kind", Json::string(kind))];
        if self.options.is_format_2 {
            members = vec![member("action", Json::string(&kind[..1].to_ascii_uppercase()))];
            members.extend(self.facts(&["xid", "timestamp", "origin", "lsn"], origin.at, origin.lsn));
        }
        let schema = table.filter(|_| self.options.include.schemas).map(|it| origin.catalog.schema_name(it.schema));
        members.extend(schema.map(|schema| member("schema", Json::string(schema))));
        members.extend(table.map(|table| member("table", Json::string(&table.name))));
        members
    }

    /// The BEGIN or COMMIT of format 2.
    fn boundary(&self, action: &str, at: Timestamp) -> Vec<u8> {
        let mut members = vec![member("action", Json::string(action))];
        members.extend(self.facts(&["xid", "timestamp", "origin", "lsn", "nextlsn"], at, Lsn(at.0)));
        if self.options.include.transaction { self.layout.print(&Json::Object(members), 0).into() } else { Vec::new() }
    }

    /// A transaction of format 1, up to the start of its array.
    fn open(&self, mut members: Members) -> Vec<u8> {
        members.push(member("change", Json::literal('[')));
        self.layout.open(&members, 0).into()
    }

    /// The white space before a part of a transaction of format 1.
    fn line(&self, depth: usize) -> String {
        format!("{}{}", if self.options.writes_chunks { "" } else { self.layout.newline }, self.layout.indent(depth))
    }

    fn change(&mut self, members: Members) -> Vec<u8> {
        let object = self.layout.print(&Json::Object(members), 2);
        if self.options.is_format_2 {
            return object.into();
        }
        let comma = if std::mem::replace(&mut self.has_changes, true) { "," } else { "" };
        format!("{}{comma}{object}", self.line(2)).into()
    }
}

impl Plugin for Wal2Json {
    fn selection(&self) -> Arc<dyn Selection> {
        self.options.clone()
    }

    fn is_binary(&self) -> bool {
        false
    }

    fn joins_transactions(&self) -> bool {
        !self.options.is_format_2 && !self.options.writes_chunks
    }

    fn begin(&self, at: Timestamp) -> Vec<u8> {
        if self.options.is_format_2 {
            return self.boundary("B", at);
        }
        self.open(self.facts(&["xid", "nextlsn", "timestamp", "origin"], at, Lsn(at.0)))
    }

    fn commit(&mut self, at: Timestamp) -> Vec<u8> {
        if self.options.is_format_2 {
            return self.boundary("C", at);
        }
        self.has_changes = false;
        format!("{}]{}}}", self.line(1), self.layout.newline).into()
    }

    fn row(
        &mut self,
        origin: Origin<'_>,
        table: &Table,
        old: Option<&Row>,
        new: Option<&Row>,
        is_split: bool,
    ) -> SqlResult<Messages> {
        let kind = old.map_or("insert", |_| new.map_or("delete", |_| "update"));
        let (options, action) = (&*self.options, if is_split { "update" } else { kind });
        if !options.sends_action(action) || action != "insert" && !table.has_identity() {
            return Ok(Vec::new());
        }
        let (mut members, key) = (self.head(kind, origin, Some(table)), new.or(old).filter(|_| options.include.pk));
        let lists = match options.is_format_2 {
            true => [(List::New, "columns", new), (List::Identity, "identity", old), (List::PrimaryKey, "pk", key)],
            false => [(List::New, "column", new), (List::PrimaryKey, "pk", key), (List::Identity, "key", old)],
        };
        self.style.with_context(origin.catalog, table.database, |ctx| -> SqlResult<()> {
            let columns = Columns { options, catalog: origin.catalog, table, ctx };
            for (list, name, row) in lists {
                let Some(row) = row else { continue };
                match list {
                    _ if options.is_format_2 => members.push(member(name, columns.objects(list, row)?)),
                    List::New => members.extend(columns.arrays(list, name, row)?),
                    List::PrimaryKey if table.named_indexes().all(|index| !index.primary) => {}
                    List::PrimaryKey => members.push(member("pk", Json::Object(columns.arrays(list, name, row)?))),
                    List::Identity => members.push(member("oldkeys", Json::Object(columns.arrays(list, name, row)?))),
                }
            }
            Ok(())
        })?;
        Ok(vec![self.change(members)])
    }

    /// Format 1 has no truncations.
    fn truncate(&mut self, origin: Origin<'_>, tables: &[Truncated]) -> SqlResult<Messages> {
        if !self.options.is_format_2 || !self.options.sends_action("truncate") {
            return Ok(Vec::new());
        }
        let mut messages = Vec::new();
        for Truncated { table, catalog, .. } in tables {
            let head = self.head("truncate", Origin { catalog, ..origin }, Some(table));
            messages.push(self.change(head));
        }
        Ok(messages)
    }

    fn message(&mut self, origin: Origin<'_>, message: &LogicalMessage) -> SqlResult<Messages> {
        if !self.options.sends_prefix(&message.prefix) {
            return Ok(Vec::new());
        }
        let mut members = self.head("message", origin, None);
        for (name, value) in &mut members {
            if !message.is_transactional && matches!(name.as_str(), "xid" | "timestamp" | "origin") {
                *value = Json::literal("null");
            }
        }
        members.extend([
            member("transactional", Json::literal(message.is_transactional)),
            member("prefix", Json::string(&message.prefix)),
            member("content", Json::string(&String::from_utf8_lossy(&message.content))),
        ]);
        if message.is_transactional || self.options.is_format_2 {
            return Ok(vec![self.change(members)]);
        }
        Ok(vec![[self.open(Vec::new()), self.change(members), self.commit(origin.at)].concat()])
    }
}
